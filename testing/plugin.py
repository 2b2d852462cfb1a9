"""The pytest plugin. It provides the fixture ``caveau`` without an import."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from .server import Server

_CONFLICTING_VARIABLES = (
    "VAULT_AGENT_ADDR", "VAULT_NAMESPACE", "VAULT_PROXY_ADDR", "VAULT_URL",
    "BAO_ADDR", "BAO_AGENT_ADDR", "BAO_NAMESPACE", "BAO_PROXY_ADDR", "BAO_TOKEN",
)  # fmt: skip
"""Variables in a developer's shell that would send some clients to a real server, or to a missing namespace."""


def pytest_addoption(parser: pytest.Parser) -> None:
    """Register the pytest ini option ``caveau_seed``, which names a file of secrets to load for every test."""
    parser.addini(
        "caveau_seed", "JSON or YAML file that maps paths to secrets. They are loaded into the server for every test."
    )


@pytest.fixture(scope="session")
def caveau_server(pytestconfig: pytest.Config) -> Iterator[Server]:
    """Provide one server for the whole test run, with the secrets of ``caveau_seed``."""
    from .server import Server

    with Server(*_seed_flags(pytestconfig)) as server:
        yield server


@pytest.fixture
def caveau(caveau_server: Server) -> Iterator[Server]:
    """Provide a real, unsealed server, reset after each test. It has ``address``, ``token``, ``client``, ``seed`` and
    ``failing``."""
    yield caveau_server
    caveau_server.reset()


@pytest.fixture
def caveau_env(caveau: Server, monkeypatch: pytest.MonkeyPatch) -> Server:
    """Provide ``caveau``, and set ``VAULT_ADDR`` and ``VAULT_TOKEN`` for the test, so that clients find the server."""
    for name in _CONFLICTING_VARIABLES:
        monkeypatch.delenv(name, raising=False)
    for name, value in caveau.environment.items():
        monkeypatch.setenv(name, value)
    return caveau


@pytest.fixture
def caveau_cluster(pytestconfig: pytest.Config) -> Iterator[Server]:
    """Provide a new three-node Raft cluster for one test. It has ``addresses`` and ``failover``."""
    from .server import Server

    with Server("-dev-three-node", *_seed_flags(pytestconfig)) as cluster:
        yield cluster


def _seed_flags(config: pytest.Config) -> list[str]:
    seed = config.getini("caveau_seed")
    return [f"-dev-seed={config.rootpath / seed}"] if seed else []
