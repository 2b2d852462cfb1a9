"""Generates load with wrk."""

import json
import os
import subprocess
from dataclasses import dataclass
from pathlib import Path

from servers import CAVEAU, OPENBAO, Server, enable_kv_v2

NAMES = (CAVEAU.name, OPENBAO.name)
KEYS = 1000
MANY_CONNECTIONS = 32
POLICY = (
    'path "kv1/*" { capabilities = ["create", "read", "update"] }\n'
    'path "kv2/*" { capabilities = ["create", "read", "update"] }\n'
)
SECRET = {"username": "app-production", "password": "p" * 40, "note": "n" * 100}  # 200 bytes as JSON
LUA = Path(__file__).parent / "wrk" / "load.lua"


@dataclass(frozen=True, slots=True)
class Load:
    """One kind of request. It is spread over ``keys`` paths below ``path``. If that is 0, it cycles through ``body``
    and ``extra_bodies``. With ``reconnects``, each request has its own connection.
    """

    name: str
    method: str
    path: str
    writes: bool = False
    keys: int = KEYS
    body: str | None = None
    extra_bodies: tuple[str, ...] = ()
    reconnects: bool = False
    headers: tuple[str, ...] = ()

    def arguments(self) -> list[str]:
        """Return the arguments for the wrk Lua script."""
        return [self.method, self.path, str(self.keys), *([self.body] if self.body else []), *self.extra_bodies]


KV1_READ = Load("KV v1 read", "GET", "/v1/kv1/app")
READ = Load("KV v2 read", "GET", "/v1/kv2/data/app")
WRITE = Load("KV v2 write", "POST", "/v1/kv2/data/app", writes=True, body=json.dumps({"data": SECRET}))


@dataclass(frozen=True, slots=True)
class Sample:
    """The result of one wrk run: requests per second, and latencies in microseconds."""

    rate: float
    p50: float
    p99: float
    requests: int


def prepare(server: Server) -> str:
    """Mount the engines, fill every key and return a service token whose policy allows the load."""
    client = server.client
    client.sys.enable_secrets_engine("kv", path="kv1", options={"version": "1"})
    enable_kv_v2(server, "kv2")
    client.sys.create_or_update_policy("bench", POLICY)
    for key in range(KEYS):
        client.secrets.kv.v1.create_or_update_secret(f"app/{key}", SECRET, method="POST", mount_point="kv1")
        client.secrets.kv.v2.create_or_update_secret(f"app/{key}", SECRET, mount_point="kv2")
    return str(client.auth.token.create(policies=["bench"], ttl="2h")["auth"]["client_token"])


def run(server: Server, token: str, load: Load, connections: int, seconds: int) -> Sample:
    """Load one server with wrk. Raises RuntimeError if any request failed.

    ``token`` can be several tokens, separated by spaces, which are used in turn.
    """
    process = subprocess.run(
        [
            "wrk",
            "-t1",
            f"-c{connections}",
            f"-d{seconds}s",
            "--timeout",
            "10s",
            *(["-H", "Connection: close"] if load.reconnects else []),
            *(f"-H{header}" for header in load.headers),
            "-s",
            str(LUA),
            server.address,
            "--",
            *load.arguments(),
        ],
        env={**os.environ, "VAULT_TOKEN": token},
        capture_output=True,
        text=True,
        check=True,
        timeout=seconds + 60,
    )
    result = json.loads(process.stderr.splitlines()[-1])
    if any(result["errors"].values()) or not result["requests"]:
        raise RuntimeError(f"{server.name}: {load.name} at {connections} connections failed: {result}")
    return Sample(result["requests"] / result["seconds"], result["p50_us"], result["p99_us"], result["requests"])


def alternating[Contender](servers: list[Contender], round_: int) -> list[Contender]:
    """Return the servers in an order that alternates every round, so that neither always finds the machine warm."""
    return servers if round_ % 2 == 0 else servers[::-1]
