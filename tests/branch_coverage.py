"""Checks that deterministic tests cover every branch of the security core, which pyproject.toml defines.

As a pytest plugin (``-p caveau.tests.branch_coverage``), this module measures. As a program, it reports the result.

Only some tests count. Tracing all of them would slow CI down, and a branch that only a race in a cluster test or a
random example reaches would be covered in some runs and not in others. For the same reason, the result must not depend
on what a worker has run before: shared fixtures do not count, and each test starts with the core's caches empty.
"""

from __future__ import annotations

import shutil
import sys
from collections.abc import Callable, Iterator
from functools import cache
from importlib import import_module
from pathlib import Path

import pytest
from coverage import Coverage

MEASURED = """
    server/access server/clock server/identity server/pipeline server/seal
    server/http/test_client_presence.py server/test_self_revocation.py server/telemetry/test_tracing.py
    server/maintenance/integrity/test_damaged_entries.py server/maintenance/integrity/test_lost_mounts.py
    server/maintenance/integrity/test_older_versions.py server/maintenance/problems/test_jobs.py
    server/namespaces/test_intents.py server/namespaces/test_namespaces.py server/namespaces/test_server.py
    server/offline/repair/test_revoked_tokens.py server/offline/repair/test_unfinished_revocations.py
    server/sys/test_client_counting.py server/sys/test_grants.py server/sys/test_metrics.py server/sys/test_moves.py
    server/sys/test_policies.py server/sys/test_sealed_api.py server/test_saved_settings.py
    storage/raft/consensus storage/seals storage/test_barrier.py storage/test_barrier_at_rest.py
    storage/test_barrier_damage.py storage/test_keyring.py storage/test_shamir.py
""".split()  # noqa: SIM905
"""The directories and files below ``tests/`` whose tests count, unless they are slow, long or use Hypothesis."""

_PATHS = frozenset(Path(__file__).resolve().parent / name for name in MEASURED)

_coverage: Coverage | None = None


def _is_measured(item: pytest.Item) -> bool:
    if item.get_closest_marker("slow") or item.get_closest_marker("long"):
        return False
    is_random = getattr(getattr(item, "obj", None), "is_hypothesis_test", False)
    return not is_random and not _PATHS.isdisjoint((item.path, *item.path.parents))


def _core_modules(coverage: Coverage) -> list[str]:
    files = (file for pattern in coverage.config.run_include for file in Path().glob(pattern.replace("*", "**/*.py")))
    return [".".join(("caveau", *file.with_suffix("").parts)).removesuffix(".__init__") for file in sorted(files)]


@cache
def _cache_clearers(coverage: Coverage) -> list[Callable[[], None]]:
    values = (value for name in _core_modules(coverage) for value in vars(import_module(name)).values())
    return [value.cache_clear for value in values if isinstance(value, type(_cache_clearers))]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--only-measured", action="store_true", help="run only the tests that count for branch coverage")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if config.getoption("only_measured") and collection_path.is_file():
        return _PATHS.isdisjoint((collection_path, *collection_path.parents)) or None
    return None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.getoption("only_measured"):
        items[:] = filter(_is_measured, items)


def pytest_sessionstart() -> None:
    shutil.rmtree(Path(Coverage().config.data_file).parent, ignore_errors=True)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: object) -> Iterator[None]:
    """Trace a test that counts. Each worker process writes its own data file."""
    global _coverage
    try:
        if not _is_measured(item):
            return (yield)
        _coverage = _coverage or Coverage(data_suffix=True)
        for clear in _cache_clearers(_coverage):
            clear()
        with _coverage.collect():
            return (yield)
    finally:
        # A worker exits without calling a hook. After the last test of a group, ``nextitem`` is the session.
        if _coverage is not None and getattr(nextitem, "path", None) != item.path:
            _coverage.save()


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef) -> Iterator[object]:
    """Do not trace a shared fixture, since a test that does not count might have been the first to need it."""
    if fixturedef.scope == "function" or _coverage is None or Coverage.current() is not _coverage:
        return (yield)
    _coverage.stop()
    try:
        return (yield)
    finally:
        _coverage.start()


def main() -> int:
    """Combine the data files, and report the lines and branches (``from->to``) that no test has reached."""
    imports = Coverage(data_suffix=True)
    with imports.collect():  # The tests ran with these modules already imported.
        for name in _core_modules(imports):
            import_module(name)
    imports.save()
    combined = Coverage()
    combined.load()
    combined.combine()
    combined.save()
    if combined.report() < 100:
        print("The security core has branches that no test covers. See 'Branch coverage' in tests/README.md.")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
