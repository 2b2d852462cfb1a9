"""Measure a server with 100,000 certificates and a CRL of 10,000 entries: its memory, and KV v2 reads while one client
keeps forcing that CRL to be rebuilt.

    python benchmarks/pki.py
    python benchmarks/pki.py --quick    # 1,000 certificates and 100 entries
"""

import json
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from math import nan
from pathlib import Path
from statistics import median

from cryptography import x509
from engine import READ, main, prepare_reads, repeating, slowdown_rows
from load import MANY_CONNECTIONS, Load, run
from report import Row
from servers import Server, caveau

MAX_MEMORY_MIB = 150
ISSUE_PARAMS = {"common_name": "app.example.com", "ttl": "24h"}


@dataclass(frozen=True, slots=True)
class Plan:
    rounds: int
    seconds: int
    stored: int
    revoked: int


FULL = Plan(rounds=5, seconds=5, stored=100_000, revoked=10_000)
QUICK = Plan(rounds=1, seconds=3, stored=1_000, revoked=100)


def writer(server: Server) -> Callable[..., dict[str, str]]:
    """Return a function that writes to a path of the PKI mount and returns the response data."""

    def write(path: str, **body: object) -> dict[str, str]:
        response: dict[str, dict[str, str]] = server.client.write_data(f"pki/{path}", data=body)
        return response["data"]

    return write


def prepare(server: Server) -> Load:
    """Mount the engine, generate a root CA, and return the load that issues certificates."""
    server.client.sys.enable_secrets_engine("pki", config={"max_lease_ttl": "87600h"})
    write = writer(server)
    write("root/generate/internal", common_name="Example Root", key_type="ec", ttl="87600h")
    write("roles/app", allow_any_name=True, key_type="ec")
    return Load("issue", "POST", "/v1/pki/issue/app", keys=0, body=json.dumps(ISSUE_PARAMS))


def fill(server: Server, issue: Load, plan: Plan) -> None:
    """Store at least as many certificates as planned, and revoke some of them."""
    with ThreadPoolExecutor(MANY_CONNECTIONS) as threads:
        for _ in threads.map(lambda _: revoke_one(server), range(plan.revoked)):
            pass
    stored = float(plan.revoked)
    while stored < plan.stored:
        stored += run(server, server.client.token, issue, MANY_CONNECTIONS, plan.seconds).rate * plan.seconds


def revoke_one(server: Server) -> None:
    """Issue a certificate and revoke it."""
    write = writer(server)
    write("revoke", serial_number=write("issue/app", **ISSUE_PARAMS)["serial_number"])


def build_crl(server: Server, least: int) -> None:
    """Revoke one more certificate and fetch the CRL, which forces a rebuild."""
    revoke_one(server)
    revoked = len(x509.load_der_x509_crl(server.client.adapter.get("/v1/pki/crl").content))
    if revoked <= least:
        raise RuntimeError(f"the CRL has only {revoked} certificates")


def measure_large_ca(server: Server, plan: Plan) -> list[Row]:
    """Measure the memory of a server with many certificates, and how CRL rebuilds affect other requests."""
    issue = prepare(server)
    prepare_reads(server)
    fill(server, issue, plan)
    build = partial(build_crl, server, plan.revoked)
    build()
    memory = server.memory()[0] / 2**20
    idle, busy = [], []
    for _ in range(plan.rounds):
        idle.append(run(server, server.client.token, READ, MANY_CONNECTIONS, plan.seconds).p99)
        with repeating(build):
            busy.append(run(server, server.client.token, READ, MANY_CONNECTIONS, plan.seconds).p99)
    where = f"memory with {plan.stored} certificates, {plan.revoked} revoked"
    return [
        Row(where, "MiB", memory, nan, MAX_MEMORY_MIB, absolute=True),
        *slowdown_rows([median(idle), nan], [median(busy), nan], "CRLs are built", target=None),
    ]


def measure(plan: Plan, directory: Path, workers: int) -> list[Row]:
    """Run the benchmark on fresh storage under ``directory`` and return the medians of the rounds."""
    server = Server(caveau(workers), directory / "caveau")
    try:
        server.start()
        server.initialise()
        server.unseal()
        return measure_large_ca(server, plan)
    finally:
        server.stop()


if __name__ == "__main__":
    sys.exit(main("pki", measure, FULL, QUICK, workers=0))
