"""The pytest plugin. It provides the fixture ``caveau`` without an import."""

from __future__ import annotations

import sys
from collections.abc import Iterator

import pytest

from .server import Server, VaultWouldRejectWarning, is_error

_CONFLICTING_VARIABLES = (
    "VAULT_AGENT_ADDR", "VAULT_NAMESPACE", "VAULT_PROXY_ADDR", "VAULT_URL",
    "BAO_ADDR", "BAO_AGENT_ADDR", "BAO_NAMESPACE", "BAO_PROXY_ADDR", "BAO_TOKEN",
)  # fmt: skip
"""Variables in a developer's shell that would send some clients to a real server, or to a missing namespace."""


def pytest_addoption(parser: pytest.Parser) -> None:
    """Register the options for the pytest configuration file."""
    parser.addini("caveau_command", "The command that runs Caveau. The variable CAVEAU_COMMAND overrides it.")
    parser.addini("caveau_flags", "Flags for the dev server, such as -dev-tls.", type="args")
    parser.addini(
        "caveau_seed", "JSON or YAML file that maps paths to secrets. They are loaded into the server for every test."
    )


@pytest.fixture(scope="session")
def caveau_server(pytestconfig: pytest.Config) -> Iterator[Server]:
    """Provide one server for the whole test run, with the secrets of ``caveau_seed``. It keeps what tests change."""
    with _start(pytestconfig) as server:
        yield server


@pytest.fixture
def caveau(caveau_server: Server) -> Iterator[Server]:
    """Provide a real, unsealed server, reset for each test. It has ``address``, ``token``, ``client``, ``seed`` and
    ``failing``."""
    # This is the process of ``caveau_server``, so that projects can prepare or replace that fixture.
    caveau_server.write("sys/dev/save", {})
    caveau_server.reset()
    yield caveau_server
    try:
        caveau_server.warn_if_vault_would_reject()
    finally:
        caveau_server.write("sys/dev/restore", {})


@pytest.fixture(autouse=True)
def _caveau_first(request: pytest.FixtureRequest) -> None:
    """Reset the server before the test's other fixtures run, because they may prepare it through ``caveau_server``.
    Likewise start a cluster, because they may replace the file system, as pyfakefs does."""
    if "caveau_cluster" in request.fixturenames and "fs" in request.fixturenames:
        request.getfixturevalue("caveau_cluster")
    if "caveau" in request.fixturenames and "caveau_server" in request.fixturenames:
        request.getfixturevalue("caveau")


@pytest.fixture(autouse=True)
def _caveau_warnings(request: pytest.FixtureRequest) -> Iterator[None]:
    """Show what Vault would reject with a test that uses ``caveau_server`` alone. ``caveau`` does that itself."""
    yield
    fixtures = getattr(request.node, "funcargs", None) or {}
    server = None if "caveau" in fixtures else fixtures.get("caveau_server")
    if isinstance(server, Server):  # a project may have an unrelated fixture of that name
        server.warn_if_vault_would_reject()


@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    """Fail a test that has just passed, if Vault would reject one of its requests and a filter makes that an error.

    Without such a filter, the warning waits for the teardown, because the test's mocks would see a request now.
    """
    if is_error(VaultWouldRejectWarning):
        for value in getattr(item, "funcargs", {}).values():
            if isinstance(value, Server):
                value.warn_if_vault_would_reject()


@pytest.fixture
def caveau_env(caveau: Server, monkeypatch: pytest.MonkeyPatch) -> Server:
    """Provide ``caveau``, and set ``VAULT_ADDR`` and ``VAULT_TOKEN`` for the test, so that clients find the server."""
    for name in _CONFLICTING_VARIABLES:
        monkeypatch.delenv(name, raising=False)
    for name, value in caveau.environment.items():
        monkeypatch.setenv(name, value)
    if "VAULT_CACERT" in caveau.environment and "hvac.v1" in sys.modules:  # hvac reads the variable when it is imported
        monkeypatch.setattr(sys.modules["hvac.v1"], "VAULT_CACERT", caveau.environment["VAULT_CACERT"], raising=False)
    return caveau


@pytest.fixture
def caveau_cluster(pytestconfig: pytest.Config) -> Iterator[Server]:
    """Provide a new three-node Raft cluster for one test. It has ``addresses`` and ``failover``."""
    with _start(pytestconfig, "-dev-three-node") as cluster:
        yield cluster


def _start(config: pytest.Config, *flags: str) -> Server:
    if seed := config.getini("caveau_seed"):
        flags += (f"-dev-seed={config.rootpath / seed}",)
    return Server(*flags, *config.getini("caveau_flags"), command=config.getini("caveau_command"))
