"""A pytest plugin that runs the collected tests against mutants.

The tests run once without a mutant, to learn which lines each one executes. Then a process is forked for each mutant.
It runs only the tests that execute the mutated statement, and exits at the first failure.
"""

import enum
import gc
import multiprocessing
import os
import signal
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from functools import _lru_cache_wrapper
from itertools import zip_longest
from pathlib import Path
from types import FunctionType

import coverage
import hypothesis
import pytest
from _pytest.runner import runtestprotocol
from caveau.tests.kernel.declaration import module_name
from caveau.tests.mutation.mutants import Mutant

_FORK = multiprocessing.get_context("fork")
_EXCLUDED_MARKERS = {"slow", "long", "peer", "timing"}
_HANG_SECONDS, _HANG_FACTOR = 5, 5  # A test hangs if it takes these seconds, plus this multiple of its usual time.


class Outcome(enum.IntEnum):
    NOT_REACHED = 0
    NOT_EXECUTED = 1
    KILLED = 2
    SURVIVED = 3


def mirrored_tests(module: str) -> list[Path]:
    """Return the test files that are named after a module, or else all those in the mirrored directory."""
    mirror = Path("tests", module).with_suffix("")
    while not (directory := sorted(mirror.parent.glob("test_*.py"))):  # auth/jwt/ has only tests/auth/test_jwt*.py
        mirror = mirror.parent
    return [file for file in directory if file.name.startswith(f"test_{mirror.name}")] or directory


class Runner:
    """Tries the mutants in order, and prints the survivors. ``outcomes`` is shared with the parent process."""

    def __init__(self, mutants: list[Mutant], jobs: int, measure_until: float) -> None:
        self.outcomes = _FORK.RawArray("b", len(mutants))
        self._pending = dict(enumerate(mutants))  # by the index in ``outcomes``
        self._jobs, self._measure_until = jobs, measure_until
        self._files = {path: str(Path(path).resolve()) for path in {mutant.path for mutant in mutants}}
        self._tests_by_line: defaultdict[tuple[str, int], list[pytest.Item]] = defaultdict(list)
        self._seconds: dict[pytest.Item, float] = {}  # of the tests that pass without a mutant
        self._kills: Counter[pytest.Item] = Counter()
        self._live: dict[type, list] = {FunctionType: [], _lru_cache_wrapper: [], ThreadPoolExecutor: []}
        self._in_trial = False

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection(self) -> None:
        """Use few examples, and do not shrink one that fails."""
        phases = [hypothesis.Phase.explicit, hypothesis.Phase.generate]
        hypothesis.settings.register_profile(
            "mutation",
            hypothesis.settings(),
            max_examples=30,
            phases=phases,
            suppress_health_check=hypothesis.HealthCheck,
        )
        hypothesis.settings.load_profile("mutation")

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> None:
        if self._in_trial and call.excinfo and not call.excinfo.errisinstance(pytest.skip.Exception):
            os._exit(1)  # a traceback takes longer to format than most tests take to run

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed:
            raise session.Interrupted("the tests cannot be collected")
        self._measure([t for t in session.items if _EXCLUDED_MARKERS.isdisjoint(m.name for m in t.iter_markers())])
        self._report_unexecuted()
        gc.unfreeze()
        for value in gc.get_objects():
            self._live.get(type(value), []).append(value)
        gc.freeze()  # or the collector would make each child copy most of the memory
        workers = [_FORK.Process(target=self._work, args=(job,)) for job in range(self._jobs)]
        for worker in workers:
            worker.start()
        for worker in workers:
            worker.join()
            session.testsfailed += bool(worker.exitcode)
        return True

    def _measure(self, tests: list[pytest.Item]) -> None:
        """Run the tests without a mutant, recording the duration and the executed lines of each."""
        tracer = coverage.Coverage(data_file=None, config_file=False, include=list(self._files.values()))
        tracer.set_option("run:core", "ctrace")  # the default of Python 3.14 cannot tell the tests apart
        tracer.set_option("run:disable_warnings", ["no-data-collected"])
        with tracer.collect():
            for number, (test, following) in enumerate(zip_longest(tests, tests[1:])):
                tracer.switch_context(str(number))
                started = time.monotonic()
                is_last = started > self._measure_until
                reports = runtestprotocol(test, log=False, nextitem=None if is_last else following)
                if all(report.passed for report in reports):
                    self._seconds[test] = time.monotonic() - started
                elif any(report.failed for report in reports):
                    print(f"ignored, because it fails without a mutant: {test.nodeid}")
                if is_last:
                    self._give_up(tests[number + 1 :])
                    break
        print(f"Using {len(self._seconds)} of {len(tests)} tests")
        data = tracer.get_data()
        for path, file in self._files.items():
            for line, contexts in data.contexts_by_lineno(file).items():
                self._tests_by_line[path, line] = [tests[int(context)] for context in contexts if context]

    def _give_up(self, tests: list[pytest.Item]) -> None:
        """Leave out the modules whose own tests are among ``tests``, because most of their survivors would be false."""
        files = {test.path for test in tests}
        left_out = {path for path in self._files if any(file.resolve() in files for file in mirrored_tests(path))}
        self._pending = {index: mutant for index, mutant in self._pending.items() if mutant.path not in left_out}
        print(f"Half of the time is up, so {len(tests)} tests and {len(left_out)} modules are left out")

    def _tests_for(self, mutant: Mutant) -> list[pytest.Item]:
        """Return the tests that execute a mutant: first those that have killed others, then the quickest."""
        tests = {test for line in mutant.lines for test in self._tests_by_line[mutant.path, line]}
        return sorted(filter(self._seconds.get, tests), key=lambda test: (-self._kills[test], self._seconds[test]))

    def _report_unexecuted(self) -> None:
        lines = defaultdict(set)
        for index, mutant in list(self._pending.items()):
            if not self._tests_for(mutant):
                self.outcomes[index] = Outcome.NOT_EXECUTED
                del self._pending[index]
                lines[mutant.path].add(mutant.node.lineno)
        for path in sorted(lines):
            print(f"not executed by any selected test: {path}:{','.join(map(str, sorted(lines[path])))}")

    def _work(self, job: int) -> None:
        for index, mutant in list(self._pending.items())[job :: self._jobs]:
            self.outcomes[index] = self._try(mutant)

    def _try(self, mutant: Mutant) -> Outcome:
        while killer := self._first_failure(mutant, self._tests_for(mutant)):
            # A test proves nothing if it fails in every forked process, or needs the tests before it.
            if self._kills[killer] or not self._first_failure(None, [killer]):
                self._kills[killer] += 1
                return Outcome.KILLED
            print(f"ignored, because it fails without a mutant: {killer.nodeid}")
            del self._seconds[killer]
        print(f"survived: {mutant}")
        return Outcome.SURVIVED

    def _first_failure(self, mutant: Mutant | None, tests: list[pytest.Item]) -> pytest.Item | None:
        """Run the tests in a forked process, and return the first one that fails or hangs."""
        position = _FORK.RawValue("i", -1)

        def run() -> None:
            self._in_trial = True
            if mutant:
                mutant.activate(self._live[FunctionType])
                for cache in self._live[_lru_cache_wrapper]:
                    if getattr(cache, "__module__", "") == module_name(mutant.path):
                        cache.cache_clear()
            for pool in self._live[ThreadPoolExecutor]:  # their threads do not exist after a fork
                pool.__init__(pool._max_workers)
            for descriptor in (1, 2):
                os.dup2(os.open(os.devnull, os.O_WRONLY), descriptor)
            for position.value, (test, following) in enumerate(zip_longest(tests, tests[1:])):
                signal.setitimer(signal.ITIMER_REAL, _HANG_SECONDS + _HANG_FACTOR * self._seconds[test])
                runtestprotocol(test, log=False, nextitem=following)
            position.value = len(tests)
            os._exit(0)

        process = _FORK.Process(target=run)
        process.start()
        process.join()
        if position.value < 0:
            raise RuntimeError(f"could not activate {mutant}")
        return tests[position.value] if position.value < len(tests) else None
