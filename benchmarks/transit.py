"""Compare the transit engines of Caveau and OpenBao on this machine.

    python benchmarks/transit.py            # about eight minutes
    python benchmarks/transit.py --quick    # half a minute

OpenBao uses all CPUs by default. Caveau runs with one worker process for each CPU but one.

It encrypts, decrypts and signs 64 bytes with the most common key types, with 1 and with 32 connections. It then
measures KV v2 reads with 32 connections, both idle and while one client keeps generating RSA-4096 keys.
"""

from __future__ import annotations

import base64
import json
import os
import sys
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median
from uuid import uuid4

from engine import READ, main, prepare_reads, repeating, slowdown_rows
from load import MANY_CONNECTIONS, NAMES, Load, Sample, alternating, run
from report import Row
from servers import OPENBAO, Server, caveau

TEXT = base64.b64encode(b"x" * 64).decode()
BATCH = 100
TARGETS = {
    "encrypt": 4.0, "decrypt": 4.0, f"encrypt a batch of {BATCH}": 4.0, "sign ed25519": 4.0, "sign rsa-2048": 1.2,
}  # fmt: skip


@dataclass(frozen=True, slots=True)
class Plan:
    rounds: int
    seconds: int
    connections: tuple[int, ...]


FULL = Plan(rounds=5, seconds=4, connections=(1, MANY_CONNECTIONS))
QUICK = Plan(rounds=1, seconds=1, connections=(MANY_CONNECTIONS,))


def prepare(server: Server) -> dict[str, Load]:
    """Mount the engines, create the keys, and return the loads by name. The decrypt load uses this server's
    ciphertext.
    """
    client = server.client
    prepare_reads(server)
    client.sys.enable_secrets_engine("transit")
    for kind in ("aes256-gcm96", "ed25519", "rsa-2048"):
        client.write_data(f"transit/keys/{kind}", data={"type": kind})
    ciphertext = client.write_data("transit/encrypt/aes256-gcm96", data={"plaintext": TEXT})["data"]["ciphertext"]
    bodies = (
        ("encrypt/aes256-gcm96", {"plaintext": TEXT}),
        ("decrypt/aes256-gcm96", {"ciphertext": ciphertext}),
        ("encrypt/aes256-gcm96", {"batch_input": [{"plaintext": TEXT}] * BATCH}),
        ("sign/ed25519", {"input": TEXT}),
        ("sign/rsa-2048", {"input": TEXT}),
    )
    return {
        name: Load(name, "POST", f"/v1/transit/{path}", keys=0, body=json.dumps(body))
        for name, (path, body) in zip(TARGETS, bodies, strict=True)
    }


def make_key(server: Server) -> None:
    server.client.write_data(f"transit/keys/rsa-{uuid4()}", data={"type": "rsa-4096"})


def measure(plan: Plan, directory: Path, workers: int) -> list[Row]:
    """Run the benchmark on fresh storage under ``directory`` and return the medians of the rounds."""
    with ExitStack() as cleanup:
        servers = [Server(product, directory / product.name) for product in (caveau(workers), OPENBAO)]
        for server in servers:
            cleanup.callback(server.stop)
            server.start()
            server.initialise()
            server.unseal()
        loads = {server.name: prepare(server) for server in servers}
        samples: dict[tuple[str, int, str], list[Sample]] = {}

        def sample(server: Server, name: str, load: Load, connections: int) -> None:
            result = run(server, server.client.token, load, connections, plan.seconds)
            samples.setdefault((name, connections, server.name), []).append(result)

        for round_ in range(plan.rounds):
            for server in alternating(servers, round_):
                for connections in plan.connections:
                    for name in TARGETS:
                        sample(server, name, loads[server.name][name], connections)
                sample(server, "idle", READ, MANY_CONNECTIONS)
                with repeating(partial(make_key, server)):
                    sample(server, "busy", READ, MANY_CONNECTIONS)

    def figures(name: str, connections: int, figure: str) -> list[float]:
        return [median(getattr(s, figure) for s in samples[name, connections, server]) for server in NAMES]

    rows = []
    for name, target in TARGETS.items():
        for connections in plan.connections:
            label = f"{name}, {connections} conn"
            rows.append(
                Row(f"{label}: throughput", "req/s", *figures(name, connections, "rate"), target, at_least=True)
            )
            rows.append(Row(f"{label}: p99", "ms", *(us / 1000 for us in figures(name, connections, "p99"))))
    return rows + slowdown_rows(
        figures("idle", MANY_CONNECTIONS, "p99"),
        figures("busy", MANY_CONNECTIONS, "p99"),
        "RSA-4096 keys are generated",
    )


if __name__ == "__main__":
    sys.exit(main("transit", measure, FULL, QUICK, workers=len(os.sched_getaffinity(0)) - 1))
