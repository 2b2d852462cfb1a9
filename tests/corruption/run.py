"""Runs many cases of the corruption test, and prints the table for benchmarks/README.md.

    python -m caveau.tests.corruption.run --cases 1000 --openbao-cases 100

The cases are divided evenly among the setups. ``--keep`` saves the damaged files and the logs of each failed case.
"""

import argparse
import signal
import sys
import tempfile
from collections import Counter
from pathlib import Path

from .case import OUTCOMES, Case
from .deployment import Deployment
from .faults import FAULTS

SETUPS = {"one Raft node": ("raft", 1), "three Raft nodes": ("raft", 3), "sqlite": ("sqlite", 1)}


def seeds_of(setup, setups, cases, first_seed=0):
    """Return the seeds of one setup. Consecutive seeds have different faults."""
    count = len(range(list(setups).index(setup), cases, len(setups)))
    return range(first_seed, first_seed + count)


def run_setup(product, setup, seeds, options):
    """Run the cases of one setup, print those that break a guarantee of Caveau, and return all results."""
    results = []
    with tempfile.TemporaryDirectory(prefix="caveau-corruption-") as directory:
        deployment = Deployment(product, *SETUPS[setup], Path(directory), has_schedule=not options.no_schedule)
        deployment.prepare()
        for seed in seeds:
            case = Case(
                deployment, seed, fault=options.fault, seconds=options.timeout, has_second_fault=options.two_faults
            )
            results.append(result := case.run())
            has_failed = result.violations and product == "caveau"
            if has_failed or options.verbose:
                print(f"{product}, {setup}, {result}", file=sys.stderr, flush=True)
            if has_failed and options.keep:
                keep(options.keep / f"{setup.replace(' ', '-')}-{seed}", case, deployment)
    return results


def keep(directory, case, deployment):
    """Save what is needed to study a failed case. The key and the token belong to the discarded test server."""
    notes = "\n".join([str(case.result), deployment.key, deployment.token, *case.result.transcript])
    for name, data in (case.damaged_files | {"notes.txt": notes.encode()}).items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(data)


def format_table(results, *, by_fault):
    """Return a Markdown table with the number of cases for each outcome."""
    rows = [["Server", "Cases", *(outcome.capitalize() for outcome in OUTCOMES)], ["---"] * (len(OUTCOMES) + 2)]
    for server, server_results in results.items():
        groups = {}
        for result in server_results:
            groups.setdefault(f"{server}, {result.fault}" if by_fault else server, []).append(result.outcome)
        for label, outcomes in groups.items():
            counts = Counter(outcomes)
            rows.append([label, len(outcomes), *(counts[outcome] for outcome in OUTCOMES)])
    return "\n".join(f"| {' | '.join(map(str, row))} |" for row in rows)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cases", type=int, default=1000)
    parser.add_argument("--openbao-cases", type=int, default=0)
    parser.add_argument("--first-seed", type=int, default=0)
    parser.add_argument("--setup", action="append", choices=SETUPS, help="by default, all")
    parser.add_argument("--fault", choices=FAULTS, help="by default, all")
    parser.add_argument("--no-schedule", action="store_true", help="single nodes have no snapshot schedule")
    parser.add_argument("--two-faults", action="store_true", help="a single Raft node then loses its state file")
    parser.add_argument("--timeout", type=float, default=30.0, help="seconds until a server counts as unusable")
    parser.add_argument("--by-fault", action="store_true", help="print a row for each fault")
    parser.add_argument("--keep", type=Path, metavar="DIRECTORY")
    parser.add_argument("--verbose", action="store_true", help="print every case")
    options = parser.parse_args()
    results, failures = {}, 0
    for product, title, cases in (("caveau", "Caveau", options.cases), ("bao", "OpenBao", options.openbao_cases)):
        setups = [setup for setup in options.setup or SETUPS if product == "caveau" or setup != "sqlite"]
        for setup in setups:
            if seeds := seeds_of(setup, setups, cases, options.first_seed):
                done = results[f"{title}, {setup}"] = run_setup(product, setup, seeds, options)
                failures += sum(bool(result.violations) for result in done if product == "caveau")
    print(format_table(results, by_fault=options.by_fault))
    print(f"\n{failures} cases broke a guarantee of Caveau")
    return min(failures, 1)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers are stopped
    sys.exit(main())
