"""Searches for lives that break a rule of backups, or replays one, in the current commit or in a release."""

import argparse
import gc
import json
import logging
import os
import sys
from pathlib import Path

from caveau.tests.life_model.machine import Search
from caveau.tests.life_model.run import live_before_upgrade, replay, run_in_release, transit_server


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", default="0")
    parser.add_argument("--seconds", type=float, default=300)
    parser.add_argument("--replay", type=Path, help="a file with a printed sequence")
    parser.add_argument("--release", help="a name in tests/support/released.py, 0a7b2df2 or later")
    parser.add_argument("--before-upgrade", type=json.loads, help=argparse.SUPPRESS)
    options = parser.parse_args()
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # Otherwise each start of a release compiles it again.
    if options.release:
        return run_in_release(options.release, *sys.argv[1:], "--release=")
    logging.disable(logging.CRITICAL)
    if options.before_upgrade:
        return live_before_upgrade(*options.before_upgrade)
    gc.freeze()  # Otherwise each collection scans all imported modules.
    with transit_server() as address:
        if options.replay:
            violations = replay(json.loads(options.replay.read_text()), address)
            print(*violations.values(), sep="\n\n")
        else:
            search = Search(address, upgrades=options.release is None)
            search.explore_for(options.seed, options.seconds)
            print(f"{dict(search.counts)}, with {len(violations := search.violations)} kinds of violations")
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main())
