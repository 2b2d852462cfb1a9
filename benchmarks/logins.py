"""Compare the login throughput of Caveau and OpenBao on this machine.

    python benchmarks/logins.py            # about four minutes
    python benchmarks/logins.py --quick    # half a minute
    python benchmarks/logins.py --pods 1000

It measures AppRole logins for service and batch tokens, and JWT logins of 100 users. The secret ID has unlimited uses,
because with a use limit OpenBao rejects nearly all of 32 concurrent logins. Rounds, storage and fairness are as in
README.md. With --pods, that many pods instead log in to Caveau concurrently with the Kubernetes auth method.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import resource
import sys
import tempfile
import time
from contextlib import ExitStack
from functools import cache
from pathlib import Path
from statistics import median

import aiohttp
import jwt
from caveau.tests.auth.kubernetes_api import kubernetes_api
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from load import MANY_CONNECTIONS, NAMES, Load, Sample, alternating, run
from machine import describe_machine
from report import Row, format_table
from servers import CAVEAU, OPENBAO, Server

SERVICE, BATCH = "approle login", "approle login, batch token"
JWTS = {"jwt login, RS256": "RS256", "jwt login, ES256": "ES256"}
USERS = 100


def prepare(server: Server) -> dict[str, Load]:
    """Enable the auth methods and return the loads by name. The loads contain IDs that this server issued."""
    client = server.client
    client.sys.enable_auth_method("approle")
    client.sys.create_or_update_policy("bench", 'path "kv/*" { capabilities = ["read"] }')
    loads = {}
    for name, kind in ((SERVICE, "service"), (BATCH, "batch")):
        path = f"auth/approle/role/{kind}"
        client.write_data(path, data={"token_policies": "bench", "token_ttl": "2h", "token_type": kind})
        ids = {"role_id": client.read(f"{path}/role-id")["data"]["role_id"]}
        ids["secret_id"] = client.write_data(f"{path}/secret-id")["data"]["secret_id"]
        loads[name] = Load(name, "POST", "/v1/auth/approle/login", writes=True, keys=0, body=json.dumps(ids))
    for name, algorithm in JWTS.items():
        path = f"auth/{algorithm}"
        public, bodies = signed_logins(algorithm)
        client.sys.enable_auth_method("jwt", path=algorithm)
        client.write_data(f"{path}/config", data={"jwt_validation_pubkeys": public})
        role = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": "vault", "token_policies": "bench"}
        client.write_data(f"{path}/role/job", data={**role, "token_ttl": "2h"})
        for body in bodies:  # the first login of a user creates their entity
            client.write_data(f"{path}/login", data=json.loads(body))
        first, *more = bodies
        loads[name] = Load(name, "POST", f"/v1/{path}/login", writes=True, keys=0, body=first, extra_bodies=tuple(more))
    return loads


@cache
def signed_logins(algorithm: str) -> tuple[str, tuple[str, ...]]:
    """Return a PEM public key and login request bodies with signed JWTs for different users."""
    key = rsa.generate_private_key(65537, 2048) if algorithm == "RS256" else ec.generate_private_key(ec.SECP256R1())
    form = serialization.PublicFormat.SubjectPublicKeyInfo
    public = key.public_key().public_bytes(serialization.Encoding.PEM, form).decode()
    now = int(time.time())
    claims = {
        "iss": "https://ci.example", "aud": "vault", "iat": now, "nbf": now, "exp": now + 7200, "sha": "0" * 40,
        "repository": "house/shop", "ref": "refs/heads/main", "environment": "production", "run_id": "1234567890",
    }  # fmt: skip
    tokens = (jwt.encode({**claims, "sub": f"user-{n}"}, key, algorithm) for n in range(USERS))
    return public, tuple(json.dumps({"role": "job", "jwt": token}) for token in tokens)


async def measure_pods(number: int, directory: Path) -> str:
    """Log in ``number`` pods concurrently and return a latency summary. Raises RuntimeError if a login fails."""
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    server = Server(CAVEAU, directory)
    with ExitStack() as cleanup:
        api = cleanup.enter_context(kubernetes_api())
        cleanup.callback(server.stop)
        server.start()
        server.initialise()
        server.unseal()
        client = server.client
        client.sys.enable_auth_method("kubernetes")
        reviewer = api.token("kube-system", "reviewer")
        config = {"kubernetes_host": api.address, "kubernetes_ca_cert": api.ca, "token_reviewer_jwt": reviewer}
        client.write_data("auth/kubernetes/config", data=config)
        role = {"bound_service_account_names": "*", "bound_service_account_namespaces": "shop"}
        client.write_data("auth/kubernetes/role/pod", data=role)
        tokens = [api.token("shop", f"pod-{n}") for n in range(number)]
        url, began, waited = f"{server.address}/v1/auth/kubernetes/login", time.perf_counter(), list[float]()

        async def login(session: aiohttp.ClientSession, token: str) -> None:
            async with session.post(url, json={"role": "pod", "jwt": token}) as response:
                if response.status != 200:
                    raise RuntimeError(f"pod login failed: {response.status} {await response.text()}")
            waited.append(time.perf_counter() - began)

        async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0)) as session:
            await asyncio.gather(*(login(session, token) for token in tokens))
    return f"{number} pods were served: median {median(waited):.1f} s, maximum {max(waited):.1f} s"


def measure(rounds: int, seconds: int, directory: Path) -> list[Row]:
    """Run the benchmark on fresh storage under ``directory`` and return the medians of the rounds."""
    with ExitStack() as cleanup:
        servers = [Server(product, directory / product.name) for product in (CAVEAU, OPENBAO)]
        for server in servers:
            cleanup.callback(server.stop)
            server.start()
            server.initialise()
            server.unseal()
        loads = {server.name: prepare(server) for server in servers}
        samples: dict[tuple[str, str], list[Sample]] = {}
        for round_ in range(rounds):
            for load in (SERVICE, BATCH, *JWTS):
                for server in alternating(servers, round_):
                    sample = run(server, "", loads[server.name][load], MANY_CONNECTIONS, seconds)
                    samples.setdefault((load, server.name), []).append(sample)
    rows = []
    for load in (SERVICE, BATCH, *JWTS):
        rate, p99 = ({name: median(getattr(s, figure) for s in samples[load, name]) for name in NAMES}
                     for figure in ("rate", "p99"))  # fmt: skip
        rows += [
            Row(f"{load}: throughput", "req/s", rate[CAVEAU.name], rate[OPENBAO.name]),
            Row(f"{load}: p99", "ms", p99[CAVEAU.name] / 1000, p99[OPENBAO.name] / 1000),
        ]
    return rows


def main() -> int:
    parser = argparse.ArgumentParser(description="Compare the login throughput of Caveau and OpenBao on this machine.")
    parser.add_argument("--quick", action="store_true", help="run 2 rounds of 1 s instead of 5 rounds of 4 s")
    parser.add_argument("--dir", type=Path, metavar="DIR", help="put the stores under DIR, on a disk")
    parser.add_argument("--pods", type=int, metavar="NUMBER", help="instead, log in this many pods concurrently")
    options = parser.parse_args()
    rounds, seconds = (2, 1) if options.quick else (5, 4)
    with tempfile.TemporaryDirectory(prefix="caveau-bench-", dir=options.dir) as directory:
        print("  ".join(f"{name}={value}" for name, value in describe_machine(Path(directory)).items()))
        if options.pods:
            print(asyncio.run(measure_pods(options.pods, Path(directory) / "pods")))
            return 0
        rows = measure(rounds, seconds, Path(directory))
    print(f"{MANY_CONNECTIONS} connections")
    print(format_table(rows))
    return 0


if __name__ == "__main__":
    sys.exit(main())
