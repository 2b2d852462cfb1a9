"""Compare the startup time and the idle memory of the dev servers of Caveau and OpenBao.

    python benchmarks/startup.py            # about a minute
    python benchmarks/startup.py --quick    # one round

README.md in this directory describes what is measured and how.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from dataclasses import replace
from pathlib import Path
from statistics import median

from load import alternating
from machine import describe_machine
from report import Row, format_table
from servers import CAVEAU, OPENBAO, Product, Server, anonymous_memory, process_tree_cpu_seconds

_ROUNDS = 9
_SETTLE_SECONDS = 3.0
_UNITS = {"first response": "ms", "CPU time until then": "ms", "idle PSS": "MiB", "idle RSS": "MiB",
          "idle private memory": "MiB"}  # fmt: skip


def dev_server(product: Product, directory: Path) -> Server:
    """Return a dev server that has not been started. Its configuration file is empty."""
    server = Server(replace(product, config=lambda data, port: ""), directory)
    flags = "-dev", "-dev-no-store-token", f"-dev-listen-address=127.0.0.1:{server.port}"
    server.product = replace(server.product, command=(*product.command, *flags))
    return server


def measure_start(server: Server) -> list[float]:
    """Start and stop the server once, and return its figures in the order of ``_UNITS``."""
    try:
        seconds = server.start()
        cpu_seconds = process_tree_cpu_seconds(server.pid)
        time.sleep(_SETTLE_SECONDS)
        sizes = *server.memory(), anonymous_memory(server.pid)
    finally:
        server.stop()
    return [seconds * 1000, cpu_seconds * 1000, *(size / 2**20 for size in sizes)]


def measure(servers: list[Server], rounds: int) -> list[Row]:
    """Start the servers alternately, and return the medians of their figures."""
    samples: dict[str, list[list[float]]] = {server.name: [] for server in servers}
    for round_ in range(rounds):
        for server in alternating(servers, round_):
            samples[server.name].append(measure_start(server))
    rows = []
    for index, (name, unit) in enumerate(_UNITS.items()):
        caveau, openbao = (median(sample[index] for sample in samples[server.name]) for server in servers)
        rows.append(Row(name, unit, caveau, openbao))
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description="Compare the startup time and idle memory of Caveau and OpenBao.")
    parser.add_argument("--quick", action="store_true", help="run only one round")
    parser.add_argument("--dir", type=Path, metavar="DIR", help="put the stores under DIR, on a disk")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="caveau-bench-", dir=options.dir) as directory:
        print("  ".join(f"{name}={value}" for name, value in describe_machine(Path(directory)).items()))
        servers = [dev_server(product, Path(directory, product.name)) for product in (CAVEAU, OPENBAO)]
        rows = measure(servers, 1 if options.quick else _ROUNDS)
    print(format_table(rows))


if __name__ == "__main__":
    main()
