"""Malformed requests are rejected with an appropriate status, never with a server error, and do no harm."""

import json

import pytest
from caveau.tests.support.peers import Server

from . import cases
from .cases import Case
from .wire import PeakMemory, RawResponse, exchange

MIB = 2**20
MAX_MEMORY_GROWTH_BYTES = 200 * MIB
"""The most that one malformed request may increase the server's memory use."""


def check_case(case: Case, server: Server, product: str) -> RawResponse:
    """Send the request of `case`, check its status and, for Caveau, its memory growth and error format. Return the
    response.
    """
    method = case.request.method if isinstance(case.request.method, str) else "GET"
    with PeakMemory(server.pid) as peak:
        response = exchange(server, [case.request.render(server)], method)
    assert response.status in case.allowed_statuses(product), response
    if product == "caveau":
        assert peak.growth_bytes < MAX_MEMORY_GROWTH_BYTES
        assert b"Traceback" not in response.body
        if response.status >= 400 and response.body and "json" in response.headers.get("content-type", ""):
            assert isinstance(json.loads(response.body)["errors"], list)
    return response


@pytest.mark.parametrize(
    "case",
    [
        pytest.param(case, id=f"{group}: {case.name}")
        for group in ("BODIES", "PATCHES", "PARAMETERS", "PATHS", "METHODS", "HEADERS", "PROTOCOL")
        for case in getattr(cases, group)
    ],
)
def test_rejected(case: Case, live: Server, product: str) -> None:
    response = check_case(case, live, product)
    assert "x-injected" not in response.headers


@pytest.mark.parametrize("case", [pytest.param(case, id=case.name) for case in cases.SEALED])
def test_rejected_while_sealed(case: Case, sealed: Server, product: str) -> None:
    check_case(case, sealed, product)
