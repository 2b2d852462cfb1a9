"""``python -m caveau.benchmarks.figure16``, the earlier form of ``caveau lab -figure16``."""

import argparse
from collections.abc import Sequence
from pathlib import Path

from ..lab.figure16 import DEFAULT_TRIALS, downtime_ms, reproduce

__all__ = ["downtime_ms", "main"]


def main(arguments: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--trials", type=int, default=DEFAULT_TRIALS, help="trials for each range")
    parser.add_argument("--disk-delay", default="0ms", help="extra latency of each disk sync")
    parser.add_argument("--plot", type=Path, help="image file to write")
    options = parser.parse_args(arguments)
    reproduce(options.trials, options.disk_delay, options.plot, print)


if __name__ == "__main__":
    main()
