"""Compare the PKI engines of Caveau and OpenBao on this machine.

    python benchmarks/pki.py
    python benchmarks/pki.py --quick    # a minute

OpenBao uses Raft storage and all CPUs. Caveau runs without worker processes, because they only serve reads and issuing
is a write.

With 32 connections, it issues certificates with EC keys, signs CSRs and sends OCSP requests. It then measures Caveau's
memory with 100,000 stored certificates and a CRL of 10,000 entries (1,000 and 100 with --quick), and KV v2 reads while
one client keeps forcing that CRL to be rebuilt.
"""

from __future__ import annotations

import base64
import json
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from math import nan
from pathlib import Path
from statistics import median
from urllib.parse import quote

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp
from cryptography.x509.oid import NameOID
from engine import READ, main, prepare_reads, repeating, slowdown_rows
from load import MANY_CONNECTIONS, NAMES, Load, alternating, run
from report import Row
from servers import CAVEAU, OPENBAO, Product, Server, caveau

SIGN_RSA, SIGN_EC = "sign, RSA key", "sign, EC key"
"""CSRs with 2048-bit RSA keys are the default of cert-manager and openssl."""

TARGETS = {"issue": None, SIGN_RSA: None, SIGN_EC: None, "OCSP": 3.0}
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


def prepare(server: Server) -> dict[str, Load]:
    """Mount the engine, generate a root CA, and return the loads by name."""
    server.client.sys.enable_secrets_engine("pki", config={"max_lease_ttl": "87600h"})
    write = writer(server)
    write("root/generate/internal", common_name="Example Root", key_type="ec", ttl="87600h")
    write("roles/app", allow_any_name=True, key_type="ec")
    write("roles/sign", allow_any_name=True, key_type="any")
    issued = write("issue/app", **ISSUE_PARAMS)
    leaf, root = (x509.load_pem_x509_certificate(issued[name].encode()) for name in ("certificate", "issuing_ca"))
    ocsp_request = ocsp.OCSPRequestBuilder().add_certificate(leaf, root, hashes.SHA1()).build()
    encoded_request = quote(base64.b64encode(ocsp_request.public_bytes(Encoding.DER)).decode(), safe="")
    return {
        "issue": Load("issue", "POST", "/v1/pki/issue/app", keys=0, body=json.dumps(ISSUE_PARAMS)),
        SIGN_RSA: signing_load(SIGN_RSA, rsa.generate_private_key(65537, 2048)),
        SIGN_EC: signing_load(SIGN_EC, ec.generate_private_key(ec.SECP256R1())),
        "OCSP": Load("OCSP", "GET", f"/v1/pki/ocsp/{encoded_request}", keys=0),
    }


def signing_load(name: str, key: rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey) -> Load:
    """Return a load that signs a CSR for ``key``."""
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, ISSUE_PARAMS["common_name"])])
    request = x509.CertificateSigningRequestBuilder().subject_name(subject).sign(key, hashes.SHA256())
    body = {"csr": request.public_bytes(Encoding.PEM).decode(), **ISSUE_PARAMS}
    return Load(name, "POST", "/v1/pki/sign/sign", keys=0, body=json.dumps(body))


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
    issue = prepare(server)["issue"]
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
    with ExitStack() as cleanup:

        def start_server(product: Product, name: str) -> Server:
            server = Server(product, directory / name)
            cleanup.callback(server.stop)
            server.start()
            server.initialise()
            server.unseal()
            return server

        servers = [start_server(product, product.name) for product in (caveau(workers), OPENBAO)]
        loads = {server.name: prepare(server) for server in servers}
        samples: dict[tuple[str, str], list[tuple[float, float, float]]] = {}
        for round_ in range(plan.rounds):
            for name in TARGETS:
                for server in alternating(servers, round_):
                    before = server.cpu_seconds()
                    sample = run(server, server.client.token, loads[server.name][name], MANY_CONNECTIONS, plan.seconds)
                    spent = (server.cpu_seconds() - before) / (sample.rate * plan.seconds)
                    samples.setdefault((name, server.name), []).append((sample.rate, sample.p99 / 1e3, spent * 1e6))
        for server in servers:
            server.stop()
        many = measure_large_ca(start_server(CAVEAU, "many"), plan)

    rows = []
    for name, target in TARGETS.items():
        rate, p99, spent = zip(
            *(map(median, zip(*samples[name, product_name], strict=True)) for product_name in NAMES), strict=True
        )
        label = f"{name}, {MANY_CONNECTIONS} conn"
        rows.append(Row(f"{label}: throughput", "req/s", *rate, target, at_least=True))
        rows.append(Row(f"{label}: p99", "ms", *p99))
        rows.append(Row(f"{label}: CPU time", "us/req", *spent))
    return rows + many


if __name__ == "__main__":
    sys.exit(main("pki", measure, FULL, QUICK, workers=0))
