"""The retries of the client that ``apply``, ``export`` and ``operator copy`` share."""

import asyncio
from contextlib import closing

import pytest
from caveau.cli.http.async_api import HttpApi
from caveau.cli.http.client import Client
from caveau.cli.http.settings import Settings
from caveau.cli.http.transport import parse_address
from caveau.server.apply.api import ApiError

from ..stub import StubResponse, serving


def list_after(failures, monkeypatch):
    monkeypatch.setattr("caveau.cli.http.async_api.retry_delay", lambda *_: 0)
    responses = [*(StubResponse(status, {"errors": ["no"]}) for status in failures), StubResponse(404, {"errors": []})]
    with serving(*responses) as stub, closing(HttpApi(Client(Settings(parse_address(stub.address))))) as api:
        return asyncio.run(api.list("secret/empty"))


def test_a_request_outlasts_a_tight_rate_limit(monkeypatch):
    assert list_after([429] * 20, monkeypatch) == {}


@pytest.mark.parametrize("failures", [[429] * 40, [503]])
def test_the_retries_end(failures, monkeypatch):
    with pytest.raises(ApiError):
        list_after(failures, monkeypatch)


@pytest.mark.parametrize("retry_after", ["", "60", "3600"])
def test_a_permanent_rate_limit_is_retried_for_at_most_five_minutes(retry_after, monkeypatch):
    delays = []

    async def sleep(seconds):
        delays.append(seconds)

    monkeypatch.setattr(asyncio, "sleep", sleep)
    responses = [StubResponse(429, {"errors": ["no"]}, headers={"Retry-After": retry_after})] * 40
    with serving(*responses) as stub, closing(HttpApi(Client(Settings(parse_address(stub.address))))) as api:
        with pytest.raises(ApiError):
            asyncio.run(api.list("secret/empty"))
        assert 120 < sum(delays) <= 300
