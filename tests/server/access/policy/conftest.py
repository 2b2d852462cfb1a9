"""A real OpenBao server, shared by all policy tests."""

from collections.abc import Iterator

import pytest
from caveau.tests.support.peers import Server, bao_server


@pytest.fixture(scope="session")
def bao() -> Iterator[Server]:
    with bao_server() as server:
        yield server
