"""Global fixtures and hooks. No test may block the event loop, and none may be skipped in CI."""

import ctypes
import gc
import logging
import os
import signal
import sys
from collections.abc import Iterator
from typing import Any
from unittest.mock import patch

os.environ["CAVEAU_TRY_SETTINGS"] = "loopback"  # Tests save settings with made-up hosts.

import caveau.tests.support.quick_passwords  # noqa: F401 - importing it is enough
import pytest
from blockbuster import BlockBuster
from caveau.tests.support import forked_commands
from caveau.tests.support.dev_server import api, cli, webhook_settings  # noqa: F401 - fixtures
from caveau.tests.support.forked import start_helpers_with
from caveau.tests.support.postgresql import Cluster, cluster
from caveau.tests.support.rabbitmq import RabbitMq, rabbitmq_node
from caveau.tests.support.steps import step_limit  # noqa: F401 - a fixture
from hypothesis import settings
from hypothesis.internal.conjecture import providers
from hypothesis.internal.entropy import deterministic_PRNG

_PR_SET_DUMPABLE = 4
_PEER_FIXTURES = {"chromium", "kubernetes", "ldap", "postgresql", "rabbitmq", "radius", "ui"}

# No deadline, because the machine may be busy. Every run tries the same examples, unless it is given a seed.
settings.register_profile("busy", deadline=None, derandomize="--hypothesis-seed" not in " ".join(sys.argv))
settings.load_profile("busy")
# Hypothesis would also draw the constants of all imported modules, so the examples would depend on which other tests
# were collected.
providers.is_local_module_file = lambda path: False

# Otherwise every server that a test starts recompiles its code, which dominates its startup time.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False

# A shell's background jobs ignore SIGINT, and the processes that tests start would inherit that.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_configure(config: pytest.Config) -> None:
    for name in ("simulation.plugin", "support.openbao", "support.reports", "support.tools"):
        config.pluginmanager.import_plugin(f"caveau.tests.{name}")
    if os.environ.get("CAVEAU_COVERAGE"):
        config.pluginmanager.import_plugin("caveau.tests.support.branch_coverage")


def pytest_collection() -> None:
    """Disable garbage collection while pytest collects the tests.

    The collected objects live until the end, and scanning them takes a tenth of the run time.
    """
    gc.disable()


def pytest_collection_finish() -> None:
    with deterministic_PRNG():  # Hypothesis checks who refers to its new generator, and cannot see frozen objects.
        pass
    gc.freeze()
    gc.set_threshold(50_000)  # Each test creates a server and discards it, so most collections would find little.
    gc.enable()


def pytest_runtest_setup() -> None:
    """Undo ``hide_memory``, which an in-process server with a plugin directory calls. Later tests could otherwise read
    ``/proc/self`` only as root."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_DUMPABLE, 1, 0, 0, 0)


@pytest.hookimpl(tryfirst=True)  # before pytest evaluates -m
def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    for item in items:
        if not _PEER_FIXTURES.isdisjoint(item.fixturenames):
            item.add_marker("peer")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[Any]) -> Iterator[Any]:
    """Turn skipped tests into failures in CI, where all dependencies are expected to be installed."""
    report = yield
    # xdist aborts the run if a report has text that is not valid UTF-8, which some tests make the server log.
    report.sections = [(title, text.encode(errors="backslashreplace").decode()) for title, text in report.sections]
    if report.skipped and os.environ.get("CAVEAU_CI"):
        report.outcome = "failed"
        report.longrepr = f"skipped in CI: {report.longrepr}"
    return report


@pytest.fixture(scope="session")
def _blocking_calls() -> BlockBuster:
    """A detector for calls that Caveau's own code must not make on the event loop.

    Point reads of the embedded store are allowed on purpose (about 5 microseconds each).
    """
    detector = BlockBuster("caveau")
    for name in (
        "sqlite3.Cursor.execute",
        "sqlite3.Connection.execute",
        "sqlite3.Connection.executemany",
        "sqlite3.Cursor.fetchone",
        "sqlite3.Cursor.fetchall",
        "sqlite3.Cursor.executemany",
    ):
        detector.functions.pop(name, None)
    for function in detector.functions.values():
        # Modules may read files on import. Otherwise the first test to import one would fail.
        function.can_block_in("<frozen importlib._bootstrap>", {"_find_and_load"})
        # asyncpg reads the same files as libpq when it connects.
        function.can_block_in("asyncpg/connect_utils.py", {"_parse_connect_arguments"})
        function.can_block_in("pymongo/pool_options.py", {"get_container_env_info"})  # looks for one file
        function.can_block_in("framework/formats/cron.py", {"_time_zone"})  # reads one small file for each zone
        # Cached for the process, so only the first test to start or repair a server with another plugin would fail.
        function.can_block_in("server/process/parts.py", {"_load_factory"})
        function.can_block_in("server/damage/seal_config.py", {"is_known_seal_type"})
        function.can_block_in("framework/adoption.py", {"find_adopt_function"})  # runs before serving
        function.can_block_in("storage/raft/state_machine/overlay.py", {"add"})  # another thread locks it briefly
        function.can_block_in("server/process/memory_upkeep.py", {"check_swap", "tidy"})  # reads /proc and /sys
        function.can_block_in("tests/support/tools.py", {"_locate", "_problem", "_probe"})
        function.can_block_in("asyncio/runners.py", {"close"})  # joins a thread at shutdown
    return detector


@pytest.fixture(scope="module", autouse=True)
def _loop_never_blocks(_blocking_calls: BlockBuster) -> Iterator[None]:
    """Fail a test in which Caveau's own code makes a blocking call on the event loop.

    The fixture is module-scoped because activating the detector takes as long as a small test.
    """
    _blocking_calls.activate()
    yield
    _blocking_calls.deactivate()


@pytest.fixture(scope="session", autouse=True)
def _state_directory(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """A server without local storage would otherwise write its undo snapshots into the checkout."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("STATE_DIRECTORY", str(tmp_path_factory.mktemp("state")))
        yield


@pytest.fixture(scope="module", autouse=True)
def _default_log_level() -> None:
    """A server in this process sets the level, which would hide messages from the tests of a later file."""
    logging.getLogger("caveau").setLevel(logging.NOTSET)


@pytest.fixture(scope="module", autouse=True)
def _signals_stay_unblocked() -> Iterator[None]:
    """The servers of a later file would inherit a blocked SIGTERM, and the run would hang when it stops them."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, ())
    yield
    assert signal.pthread_sigmask(signal.SIG_SETMASK, before) == before, "a test has blocked signals in this process"


@pytest.fixture(scope="session", autouse=True)
def _forked_helpers() -> None:
    start_helpers_with(forked_commands.python())


@pytest.fixture
def real_helpers() -> Iterator[None]:
    """Makes servers start the snapshot verifier and the notification sender in a new interpreter, as for users."""
    start_helpers_with("")
    yield
    start_helpers_with(forked_commands.python())


@pytest.fixture(scope="session")
def postgresql() -> Iterator[Cluster]:
    """A PostgreSQL server. It extends Caveau's default connection timeout, which a busy machine can exceed."""
    defaults = "caveau.framework.clients.postgresql_url._NUMERIC_DEFAULTS"
    with patch.dict(defaults, connect_timeout=120), cluster() as server:
        yield server


@pytest.fixture(scope="session")
def kubernetes() -> Iterator[Any]:
    """A real Kubernetes API server on which Caveau has the permissions listed in its documentation."""
    from caveau.tests.support.kube_apiserver import kube_apiserver

    with kube_apiserver() as cluster:
        yield cluster


@pytest.fixture(scope="session")
def ldap(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    """An LDAP directory."""
    from caveau.tests.auth.directory import directory

    with directory(tmp_path_factory.mktemp("ldap")) as running:
        yield running


@pytest.fixture(scope="session")
def radius(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    """The port of a RADIUS server."""
    from caveau.tests.auth.radius_server import radius_server

    with radius_server(tmp_path_factory.mktemp("radius")) as port:
        yield port


@pytest.fixture(scope="session")
def rabbitmq() -> Iterator[RabbitMq]:
    """A RabbitMQ node."""
    with rabbitmq_node() as node:
        yield node
