"""Measure KV v2 reads with 32 connections while one client keeps generating RSA-4096 keys, next to OpenBao.

    python benchmarks/transit.py            # about two minutes
    python benchmarks/transit.py --quick    # a few seconds

OpenBao uses all CPUs by default. Caveau runs with one worker process for each CPU but one.
"""

import os
import sys
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median
from uuid import uuid4

from engine import READ, main, prepare_reads, repeating, slowdown_rows
from load import MANY_CONNECTIONS, NAMES, alternating, run
from report import Row
from servers import OPENBAO, Server, caveau


@dataclass(frozen=True, slots=True)
class Plan:
    rounds: int
    seconds: int


FULL = Plan(rounds=5, seconds=4)
QUICK = Plan(rounds=1, seconds=1)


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
            prepare_reads(server)
            server.client.sys.enable_secrets_engine("transit")
        idle, busy = ({name: list[float]() for name in NAMES} for _ in range(2))
        for round_ in range(plan.rounds):
            for server in alternating(servers, round_):
                read = partial(run, server, server.client.token, READ, MANY_CONNECTIONS, plan.seconds)
                idle[server.name].append(read().p99)
                with repeating(partial(make_key, server)):
                    busy[server.name].append(read().p99)
    return slowdown_rows(
        *([median(each[name]) for name in NAMES] for each in (idle, busy)), "RSA-4096 keys are generated"
    )


if __name__ == "__main__":
    sys.exit(main("transit", measure, FULL, QUICK, workers=len(os.sched_getaffinity(0)) - 1))
