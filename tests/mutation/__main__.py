"""Check that the tests notice mistakes in the lines that have changed since COMMIT, including uncommitted changes.

A mutant is one small change to a function in server/, storage/, auth/, engines/ or delivery/, such as a removed
call or a condition that is always false. It is killed if a test fails or hangs, and survives otherwise. Add a test for
each survivor that would harm a user. Survivors do not affect the exit status, because some change nothing that matters.

The tests are the files that mirror a changed module, the test files that have changed, and the mirrored directories,
without the tests marked slow, long, peer or timing. They first run in this order without a mutant, for at most half
of the time. The mutants are then tried in random order until the time is up, each with the tests that execute it.
Code that a test runs in another process is not mutated.

A mutant can disable the check of a path or an address, so prefer a disposable machine without network access.
"""

import argparse
import multiprocessing
import os
import random
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from contextlib import suppress
from pathlib import Path

import pytest
from caveau.tests.mutation.mutants import generate
from caveau.tests.mutation.runner import Outcome, Runner, mirrored_tests

_SOURCES = ("server/*.py", "storage/*.py", "auth/*.py", "engines/*.py", "delivery/*.py")
_TESTS = ":(glob)tests/**/test_*.py"


def _git(*arguments: str) -> list[str]:
    result = subprocess.run(["git", *arguments], stdout=subprocess.PIPE, text=True)
    if result.returncode:
        sys.exit(result.returncode)
    return result.stdout.split("\n")[:-1]


def _changed_lines(commit: str, *patterns: str) -> dict[str, set[int]]:
    """Return the numbers of the added and modified lines of each file. A file that was only moved has none."""
    changed = defaultdict(set)
    for line in _git("diff", "--no-ext-diff", "--no-color", "--dst-prefix=b/", "-M", "-U0", commit, "--", *patterns):
        if line.startswith("+++ b/"):
            path = line.removeprefix("+++ b/")
        elif (hunk := re.match(r"@@ \S+ \+(\d+),?(\d*)", line)) and (count := int(hunk[2] or 1)):
            changed[path].update(range(int(hunk[1]), int(hunk[1]) + count))
    for path in _git("ls-files", "--others", "--exclude-standard", "--", *patterns):
        changed[path].update(range(1, Path(path).read_text().count("\n") + 2))
    return changed


def _select_tests(commit: str, modules: list[str]) -> list[Path]:
    """Return the test files, starting with those that are most likely to execute the changed lines."""
    mirrors = [file for module in modules for file in mirrored_tests(module)]
    neighbours = [file for mirror in mirrors for file in sorted(mirror.parent.glob("test_*.py"))]
    return [*dict.fromkeys([*mirrors, *map(Path, _changed_lines(commit, _TESTS)), *neighbours])]


def _run_pytest(runner: Runner, tests: list[Path], directory: str) -> None:
    sys.stdout.reconfigure(line_buffering=True)  # the process may be killed
    os.setsid()  # so that all descendants can be killed when the time is up
    options = ["-qq", "--tb=short", "--capture=sys", "-pno:cacheprovider"]
    temporary_files = [f"--basetemp={directory}/t", "-otmp_path_retention_policy=failed"]
    sys.exit(pytest.main([*options, *temporary_files, *map(str, tests)], plugins=[runner]))


def main() -> int:
    parser = argparse.ArgumentParser("scripts/mutate", None, __doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("commit", metavar="COMMIT", help="mutate the lines that have changed since this commit")
    parser.add_argument("--minutes", type=float, default=20, help="the time limit of the whole run (default: 20)")
    parser.add_argument("--seed", type=int, default=0, help="decides the order, and thus the sample (default: 0)")
    parser.add_argument("--tests", nargs="+", type=Path, metavar="PATH", help="use these test files or directories")
    parser.add_argument("-j", "--jobs", type=int, default=os.cpu_count(), help="how many mutants run concurrently")
    options = parser.parse_args()
    deadline = time.monotonic() + 60 * options.minutes

    changed = _changed_lines(options.commit, *_SOURCES)
    mutants = [mutant for path, lines in sorted(changed.items()) for mutant in generate(path, lines)]
    random.Random(options.seed).shuffle(mutants)
    modules = [*dict.fromkeys(mutant.path for mutant in mutants)]
    print(f"{len(mutants)} mutants in {len(modules)} modules", flush=True)
    if not mutants:
        return 0

    runner = Runner(mutants, options.jobs, measure_until=deadline - 30 * options.minutes)
    tests = options.tests or _select_tests(options.commit, modules)
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory:
        process = multiprocessing.get_context("fork").Process(target=_run_pytest, args=(runner, tests, directory))
        process.start()
        with suppress(KeyboardInterrupt):
            process.join(deadline - time.monotonic())
        has_failed = bool(process.exitcode)
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.kill()  # in case it has no process group yet

    counts = Counter(runner.outcomes)
    tried = counts[Outcome.KILLED] + counts[Outcome.SURVIVED]
    print(
        f"Tried {tried} of {len(mutants)} mutants with seed {options.seed}: {counts[Outcome.KILLED]} killed, "
        f"{counts[Outcome.SURVIVED]} survived. Of the rest, {counts[Outcome.NOT_EXECUTED]} are not executed by any "
        f"selected test, and {counts[Outcome.NOT_REACHED]} were not reached."
    )
    return int(has_failed or counts[Outcome.NOT_REACHED] == len(mutants))


if __name__ == "__main__":
    sys.exit(main())
