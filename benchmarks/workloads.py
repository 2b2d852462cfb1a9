"""The workloads of the main benchmark, and the data that they need."""

import json
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, replace
from functools import partial
from http.client import HTTPConnection
from typing import Any

from load import MANY_CONNECTIONS, READ, SECRET, WRITE, Load, run
from servers import Server, enable_kv_v2

_SECRET_COUNT = 2000
_TOKEN_COUNT = 199  # a prime, so that a token reads every secret before it repeats a request
_FIELD_COUNT = 50
_WRITER_COUNT = 16
_POLICY = 'path "kv2/*" { capabilities = ["create", "read", "update", "list"] }'


@dataclass(frozen=True, slots=True)
class Deployment:
    """The running nodes of one product, with service tokens and the body of an AppRole login."""

    leader: Server
    nodes: list[Server]
    tokens: list[str]
    login: dict[str, str]

    def cpu_seconds(self) -> float:
        return sum(node.cpu_seconds() for node in self.nodes)


@dataclass(frozen=True, slots=True)
class Workload:
    """``run`` loads a deployment for some seconds, and returns the number of operations and their rate."""

    name: str
    run: Callable[[Deployment, int], tuple[int, float]]


def deploy(leader: Server, nodes: list[Server]) -> Deployment:
    """Mount KV v2 and AppRole, and create the credentials."""
    client = leader.client
    if not client.sys.list_enabled_audit_devices()["data"]:
        raise RuntimeError(f"{leader.name} has no audit device")
    enable_kv_v2(leader, "kv2")
    client.sys.create_or_update_policy("bench", _POLICY)
    client.sys.enable_auth_method("approle")
    approle = client.auth.approle
    approle.create_or_update_approle("bench", token_policies=["bench"], token_ttl="2h")
    login = {
        "role_id": approle.read_role_id("bench")["data"]["role_id"],
        "secret_id": approle.generate_secret_id("bench")["data"]["secret_id"],
    }
    with closing(leader.connect()) as connection:
        return Deployment(leader, nodes, [_log_in(connection, login) for _ in range(_TOKEN_COUNT)], login)


def add_secrets(server: Server) -> None:
    """Write the secrets that ``SINGLE_NODE`` reads. They all differ, so that no cache can treat them as one."""
    secrets = {f"app/{number}": SECRET | {"password": f"{number:040}"} for number in range(_SECRET_COUNT)}
    secrets["environment"] = {f"VARIABLE_{number}": f"{number:040}" for number in range(_FIELD_COUNT)}

    def write(offset: int) -> None:
        with closing(server.connect()) as connection:
            for path in list(secrets)[offset::_WRITER_COUNT]:
                _request(connection, "POST", f"kv2/data/{path}", server.client.token, {"data": secrets[path]})

    with ThreadPoolExecutor(_WRITER_COUNT) as threads:
        list(threads.map(write, range(_WRITER_COUNT)))


def _request(connection: HTTPConnection, method: str, path: str, token: str = "", body: object = None) -> Any:
    headers = {"X-Vault-Token": token} if token else {}
    connection.request(method, f"/v1/{path}", None if body is None else json.dumps(body), headers)
    response = connection.getresponse()
    if response.status != 200:
        raise RuntimeError(f"{method} {path} returned {response.status}: {response.read()!r}")
    return json.load(response)


def _log_in(connection: HTTPConnection, login: dict[str, str]) -> str:
    return str(_request(connection, "POST", "auth/approle/login", body=login)["auth"]["client_token"])


def _start_applications(deployment: Deployment, seconds: int) -> tuple[int, float]:
    """Repeat what an application does when it starts: connect, log in, read its secret and disconnect."""
    began, count = time.perf_counter(), 0
    while (elapsed := time.perf_counter() - began) < seconds:
        with closing(deployment.leader.connect()) as connection:
            _request(connection, "GET", "kv2/data/environment", _log_in(connection, deployment.login))
        count += 1
    return count, count / elapsed


def _wrk(load: Load, deployment: Deployment, seconds: int, connections: int = 1, tokens: int = 1) -> tuple[int, float]:
    sample = run(deployment.leader, " ".join(deployment.tokens[:tokens]), load, connections, seconds)
    return sample.requests, sample.rate


SINGLE_NODE = (
    Workload(
        f"One token reads one secret, {MANY_CONNECTIONS} connections",
        partial(_wrk, replace(READ, keys=1), connections=MANY_CONNECTIONS),
    ),
    Workload(
        f"{_TOKEN_COUNT} tokens read {_SECRET_COUNT:,} secrets, {MANY_CONNECTIONS} connections",
        partial(_wrk, replace(READ, keys=_SECRET_COUNT), connections=MANY_CONNECTIONS, tokens=_TOKEN_COUNT),
    ),
    Workload(f"One client: handshake, AppRole login, read {_FIELD_COUNT} fields", _start_applications),
    Workload(
        f"List {_SECRET_COUNT:,} keys, 4 connections",
        partial(_wrk, Load("KV v2 list", "GET", "/v1/kv2/metadata/app?list=true", keys=0), connections=4),
    ),
    Workload("One client, a new connection for each read", partial(_wrk, replace(READ, keys=1, reconnects=True))),
)
CLUSTER_WRITE = Workload("One client writes to three nodes, without TLS", partial(_wrk, WRITE))
