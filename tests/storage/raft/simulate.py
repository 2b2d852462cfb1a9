"""Runs thousands of simulations: ``python tests/storage/raft/simulate.py NODES RUNS [FIRST_SEED]``."""

from __future__ import annotations

import sys
from collections import Counter
from pathlib import Path


def main(nodes: int, runs: int, first: int = 0) -> int:
    sys.path.insert(0, str(Path(__file__).parents[3]))
    from tests.storage.raft.simulator import simulate

    counts: Counter[str] = Counter()
    acknowledged = terms = failures = 0
    for seed in range(first, first + runs):
        try:
            world = simulate(seed, nodes)
        except Exception as error:
            failures += 1
            print(f"seed {seed}: {error!r}", flush=True)
            continue
        counts += world.counts
        acknowledged += len(world.acked)
        terms += len(world.leaders)
    print(f"{runs} runs of {nodes} nodes: {failures} failed; {acknowledged} writes acknowledged in {terms} terms")
    print(", ".join(f"{name} {count}" for name, count in sorted(counts.items())))
    return min(failures, 1)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
