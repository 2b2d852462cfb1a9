"""Shared code of the secrets engine benchmarks: the command line, and read latency under background work."""

import argparse
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from load import MANY_CONNECTIONS, SECRET, Load
from machine import describe_machine
from report import Row, format_table
from servers import Server, enable_kv_v2

READ = Load("KV v2 read", "GET", "/v1/kv/data/app", keys=0)
MAX_SLOWDOWN = 2.0  # p99 of reads under background work, relative to idle


def prepare_reads(server: Server) -> None:
    """Store the secret that ``READ`` reads."""
    enable_kv_v2(server, "kv")
    server.client.secrets.kv.v2.create_or_update_secret("app", SECRET, mount_point="kv")


@contextmanager
def repeating(work: Callable[[], object]) -> Iterator[None]:
    """Call ``work`` repeatedly in a thread for the duration of the block. Raises RuntimeError if it failed or never
    completed.
    """
    stop = threading.Event()
    done = []

    def repeat() -> None:
        while not stop.is_set():
            work()
            done.append(True)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
        if not thread.is_alive():
            raise RuntimeError("the background work failed")
    finally:
        stop.set()
        thread.join()
    if not done:
        raise RuntimeError("the background work never completed")


def slowdown_rows(idle: list[float], busy: list[float], work: str, target: float | None = MAX_SLOWDOWN) -> list[Row]:
    """Return the rows that compare the p99 of reads when idle and during ``work``. The inputs are microseconds per
    product.
    """
    slower = [during / before for during, before in zip(busy, idle, strict=True)]
    return [
        Row(f"{READ.name}, {MANY_CONNECTIONS} conn: p99", "ms", *(us / 1000 for us in idle)),
        Row(f"the same while {work}", "ms", *(us / 1000 for us in busy)),
        Row("ratio of the two", "x", *slower, target, absolute=True),
    ]


def main[Plan](
    name: str, measure: Callable[[Plan, Path, int], list[Row]], full: Plan, quick: Plan, workers: int
) -> int:
    """Run ``measure(plan, directory, workers)`` and print its rows. ``workers`` is the default of ``--workers``."""
    parser = argparse.ArgumentParser(description=f"Measure reads next to heavy work of the {name} engine.")
    parser.add_argument("--quick", action="store_true", help="run a shorter benchmark, with less reliable results")
    parser.add_argument("--dir", type=Path, metavar="DIR", help="put the stores under DIR, on a disk")
    parser.add_argument("--workers", type=int, default=workers, metavar="N", help="number of Caveau worker processes")
    parser.add_argument("--check", action="store_true", help="exit with status 1 if a target is missed")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="caveau-bench-", dir=options.dir) as directory:
        facts = describe_machine(Path(directory)) | {"worker_processes": options.workers}
        print("  ".join(f"{name}={value}" for name, value in facts.items()))
        rows = measure(quick if options.quick else full, Path(directory), options.workers)
    print(format_table(rows))
    return 1 if options.check and any(row.passed is False for row in rows) else 0
