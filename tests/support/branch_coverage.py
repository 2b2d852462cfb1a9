"""Checks that deterministic tests cover every branch of the kernel, which server/kernel.toml declares.

As a pytest plugin (``CAVEAU_COVERAGE=1``), this module measures. As a program, it reports.

Only some tests count. Tracing all of them would slow CI down, and a branch that only a race in a cluster test or a
random example reaches would be covered in some runs and not in others. For the same reason, the result must not depend
on what a worker has run before: shared fixtures do not count, and each test starts with the kernel's caches empty.
"""

import sys
from collections.abc import Callable, Iterator
from functools import cache
from importlib import import_module
from pathlib import Path
from threading import RLock

import pytest
from caveau.tests.kernel.declaration import COVERED, MEASURED_TESTS, ROOT, counts_for_coverage, module_name
from coverage import Coverage

_PATHS = frozenset(ROOT / path for path in MEASURED_TESTS)
_MODULES = sorted(map(module_name, COVERED))


def _new_coverage(*, data_suffix: bool | None = True) -> Coverage:
    return Coverage(data_suffix=data_suffix, include=sorted(COVERED))


@cache
def _cache_clearers() -> list[Callable[[], None]]:
    values = (value for name in _MODULES for value in vars(import_module(name)).values())
    return [value.cache_clear for value in values if isinstance(value, type(_cache_clearers))]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--only-measured", action="store_true", help="run only the tests that count for branch coverage")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if config.getoption("only_measured") and collection_path.is_file():
        return collection_path not in _PATHS or None
    return None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.getoption("only_measured"):
        items[:] = filter(counts_for_coverage, items)


class _Tracer:
    """Measures while it is on. Each worker process has one, and writes its own data file.

    ``Coverage.start`` would tokenize the kernel again each time, which takes ten times as long as a typical test.
    """

    def __init__(self) -> None:
        self._coverage: Coverage | None = None
        self.is_on = False

    def switch(self, *, on: bool) -> None:
        if on and self._coverage is None:
            self._coverage = _new_coverage()
            self._coverage.start()
            # The tracers of all threads share a Lock, and blockbuster fails a test whose event loop has to wait for it.
            self._coverage._collector.data_lock = RLock()
        elif on and not self.is_on:
            self._coverage._collector.resume()
        elif self.is_on and not on:
            self._coverage._collector.pause()
        self.is_on = on

    def save(self) -> None:
        if self._coverage is not None:
            self._coverage.stop()
            self._coverage.save()


_tracer = _Tracer()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item) -> None:
    if counts := counts_for_coverage(item):
        for clear in _cache_clearers():
            clear()
    _tracer.switch(on=counts)


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef) -> Iterator[object]:
    """Do not trace a shared fixture, since a test that does not count might have been the first to need it."""
    if fixturedef.scope == "function" or not _tracer.is_on:
        return (yield)
    _tracer.switch(on=False)
    try:
        return (yield)
    finally:
        _tracer.switch(on=True)


def pytest_sessionfinish() -> None:
    _tracer.save()


def main() -> int:
    """Combine the data files, and report the lines and branches (``from->to``) that no test has reached."""
    imports = _new_coverage()
    with imports.collect():  # The tests ran with these modules already imported.
        for name in _MODULES:
            import_module(name)
    imports.save()
    combined = _new_coverage(data_suffix=None)
    combined.load()
    combined.combine()
    combined.save()
    if combined.report() < 100:
        print("The kernel has branches that no test covers. See 'Branch coverage' in docs/development/maintaining.md.")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
