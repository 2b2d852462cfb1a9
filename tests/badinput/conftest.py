"""Fixtures that provide a running server for bad input and check after each test that it is still healthy."""

from collections.abc import Iterator

import hvac
import pytest
from caveau.tests.support.openbao import PRODUCTS
from caveau.tests.support.peers import Server, bao_server, bao_server_sealed, caveau_server, caveau_server_sealed

from .wire import Request, exchange


@pytest.fixture(scope="session", params=PRODUCTS)
def product(request: pytest.FixtureRequest) -> str:
    """The product under test. The tables also list OpenBao's statuses, which are checked against a real OpenBao."""
    name: str = request.param
    return name


@pytest.fixture(scope="session")
def _dev_server(product: str) -> Iterator[Server]:
    start = {"caveau": caveau_server, "bao": bao_server}[product]
    with start() as server:
        yield server
        if product == "caveau":  # A client error must not be logged as a server exception.
            _, marker, traceback = server.log.read_text(errors="replace").partition("Traceback")
            assert not marker, traceback[:2000]


@pytest.fixture
def live(_dev_server: Server) -> Iterator[Server]:
    """A dev server with the root token `root`. It must still be healthy after the test."""
    yield _dev_server
    health = exchange(_dev_server, [Request(target="/v1/sys/health").render(_dev_server)])
    assert health.status == 200


@pytest.fixture(scope="session")
def sealed(product: str) -> Iterator[Server]:
    """A sealed server that was initialised with three key shares and a threshold of two."""
    start = {"caveau": caveau_server_sealed, "bao": bao_server_sealed}[product]
    with start() as server:
        client = hvac.Client(url=server.address, token="")
        client.sys.initialize(3, 2)
        yield server
        assert client.sys.is_sealed()
        client.adapter.close()
