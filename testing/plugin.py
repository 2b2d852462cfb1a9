"""The pytest plugin. It provides the fixture ``caveau`` without an import."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from .server import Server


def pytest_addoption(parser: pytest.Parser) -> None:
    """Register the pytest ini option ``caveau_seed``, which names a file of secrets to load for every test."""
    parser.addini(
        "caveau_seed", "JSON or YAML file that maps paths to secrets. They are loaded into the server for every test."
    )


@pytest.fixture(scope="session")
def caveau_server(pytestconfig: pytest.Config) -> Iterator[Server]:
    """Provide one server for the whole test run, with the secrets of ``caveau_seed``."""
    from .server import Server

    seed = pytestconfig.getini("caveau_seed")
    with Server(*[f"-dev-seed={pytestconfig.rootpath / seed}"] if seed else []) as server:
        yield server


@pytest.fixture
def caveau(caveau_server: Server) -> Iterator[Server]:
    """Provide a real, unsealed server, reset after each test. It has ``address``, ``token``, ``client``, ``seed`` and
    ``failing``."""
    yield caveau_server
    caveau_server.reset()
