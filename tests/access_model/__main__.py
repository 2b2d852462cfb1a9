"""Searches for violations or replays a sequence, in the current commit or in a release."""

import argparse
import gc
import json
import logging
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import chdir
from pathlib import Path

from caveau.tests.access_model.manual import PAGE
from caveau.tests.access_model.run import describe, replay, shorten
from caveau.tests.access_model.search import Search
from caveau.tests.support import released


def _print(text):
    print(text, flush=True)


def _run_in_release(release, arguments):
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        released.unpack(folder, release)
        shutil.copytree(Path(__file__).parent, folder / "caveau/tests/access_model", dirs_exist_ok=True)
        shutil.copy(Path(__file__).parents[2] / PAGE, folder / "caveau" / PAGE)
        return subprocess.call([*released.python(folder), "-P", "-m", __package__, *arguments, "--release="])


def _show_step(choices, requests):
    _print(json.dumps(choices))
    for method, path, reply in requests:
        _print(f"    {method} {path}: {reply.status} {' '.join(reply.messages)}")


def _search(options):
    began = time.process_time()

    def report(violation, sequence):
        _print(f"After {time.process_time() - began:.0f} CPU seconds and {search.counts['steps']} steps:")
        _print(describe(violation, sequence))

    search = Search(report)
    search.explore_for(options.seed, options.seconds)
    _print(f"{dict(search.counts)} in {time.process_time() - began:.0f} CPU seconds")
    return search.violations


def _replay(options):
    violations = replay(json.loads(options.replay.read_text()))
    for finding in violations.values():
        violation, sequence = shorten(*finding)
        _print(describe(violation, sequence))
        replay(sequence, _show_step)
    return violations


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--seed", default="0")
    parser.add_argument("--release", help="a name in tests/support/released.py, 981a1fbcb or later")
    parser.add_argument("--replay", type=Path, help="a file with a printed sequence, to shorten and explain")
    options = parser.parse_args()
    if options.release:
        return _run_in_release(options.release, sys.argv[1:])
    logging.disable(logging.WARNING)
    gc.freeze()  # Otherwise each collection scans all imported modules.
    options.replay = options.replay and options.replay.absolute()
    with tempfile.TemporaryDirectory() as folder, chdir(folder):  # A lockdown leaves a file in the working directory.
        return 1 if (_replay if options.replay else _search)(options) else 0


if __name__ == "__main__":
    sys.exit(main())
