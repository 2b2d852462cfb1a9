"""Searches consecutive seeds for violations of Raft's guarantees, or replays one seed on the lab's timeline."""

from __future__ import annotations

import argparse
import sys
from collections import Counter
from pathlib import Path

from caveau.lab.traced_raft import TracedRaft

from .bugs import BUGS
from .simulator import simulate

_VOTERS = 3, 5, 3, 1  # a number of choices that shares no factor with that of the fault profiles


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=1, help="how many seeds to run")
    parser.add_argument("--page", type=Path, help="where to write the timeline of the last run")
    parser.add_argument("--bug", choices=BUGS, help="a bug to introduce on purpose")
    options = parser.parse_args(arguments)
    counts, failures = Counter(), 0
    for seed in range(options.seed, options.seed + options.seeds):
        world = simulate(seed, _VOTERS[seed % len(_VOTERS)], raft_class=BUGS.get(options.bug, TracedRaft))
        counts += world.counts + Counter(terms=len(world.invariants.leaders))
        if world.violations:
            failures += 1
            replay = f"--seed {seed} --page timeline.html" + (f" --bug {options.bug}" if options.bug else "")
            print(f"{world.describe()}\n    to replay it: {replay}", flush=True)
    if options.page:
        world.write_timeline(options.page)
    print(f"{failures} of {options.seeds} runs failed")
    print(", ".join(f"{name} {number}" for name, number in sorted(counts.items())))
    return min(failures, 1)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
