"""Measure the cost of audit logging: throughput with a file audit device, relative to throughput without one.

    python benchmarks/audit.py              # 5 rounds of 3 s per cell
    python benchmarks/audit.py --quick      # 2 rounds of 1 s

One server is loaded alternately with the device enabled and disabled. Other processes on the machine disturb the rates,
so the server's CPU time per request is reported too.
"""

import argparse
import sys
import tempfile
from pathlib import Path
from statistics import median

from load import KV1_READ, MANY_CONNECTIONS, READ, WRITE, Load, prepare, run
from servers import CAVEAU, Server

TARGET = 0.6  # of the throughput of KV reads at 32 connections
CELLS: tuple[tuple[Load, int], ...] = tuple(
    (load, count) for load in (KV1_READ, READ, WRITE) for count in (1, MANY_CONNECTIONS)
)


def measure(server: Server, log: Path, rounds: int, seconds: int) -> dict[tuple[str, int, bool], list[list[float]]]:
    """Return the rate and the CPU microseconds per request of every run, keyed by (load, connections, audited)."""
    token = prepare(server)
    results: dict[tuple[str, int, bool], list[list[float]]] = {}
    for round_ in range(rounds):
        for audited in (False, True) if round_ % 2 == 0 else (True, False):
            if audited:
                server.client.sys.enable_audit_device("file", path="file", options={"file_path": str(log)})
            for load, connections in CELLS:
                before = server.cpu_seconds()
                sample = run(server, token, load, connections, seconds)
                spent = (server.cpu_seconds() - before) / (sample.rate * seconds) * 1e6
                results.setdefault((load.name, connections, audited), []).append([sample.rate, spent])
            if audited:
                server.client.sys.disable_audit_device("file")
                log.unlink()
    return results


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="run 2 rounds of 1 s per measurement")
    parser.add_argument("--check", action="store_true", help="exit with status 1 if the target is missed")
    options = parser.parse_args()
    rounds, seconds = (2, 1) if options.quick else (5, 3)
    with tempfile.TemporaryDirectory() as directory:
        server = Server(CAVEAU, Path(directory) / "caveau")
        try:
            server.start()
            server.initialise()
            server.unseal()
            results = measure(server, Path(directory) / "audit.log", rounds, seconds)
        finally:
            server.stop()
    missed = False
    print(f"{'':<28} {'without':>9} {'with':>9} {'ratio':>6}   CPU us per request")
    for load, connections in CELLS:
        (plain, plain_us), (audited, audited_us) = (
            (median(sample[0] for sample in results[load.name, connections, on]),
             median(sample[1] for sample in results[load.name, connections, on]))
            for on in (False, True)
        )  # fmt: skip
        ratio = audited / plain
        missed = missed or (not load.writes and connections == MANY_CONNECTIONS and ratio < TARGET)
        name = f"{load.name}, {connections} conn"
        print(f"{name:<28} {plain:>9.0f} {audited:>9.0f} {ratio:>6.2f}   {plain_us:.0f} -> {audited_us:.0f}")
    print(
        f"target: read throughput ratio of {TARGET:.2f} at {MANY_CONNECTIONS} connections; "
        f"{'missed' if missed else 'met'}"
    )
    return 1 if missed and options.check else 0


if __name__ == "__main__":
    sys.exit(main())
