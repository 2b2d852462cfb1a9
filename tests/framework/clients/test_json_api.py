"""Requests to the JSON APIs of other services."""

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from caveau.framework.clients.http_client import HttpClient
from caveau.framework.clients.json_api import ApiError, request_json


@pytest.mark.parametrize(("status", "reason"), [(200, "the body is not a JSON object"), (403, "some text")])
async def test_only_error_responses_are_quoted(status, reason):
    """Otherwise, the owner of a namespace could read from services that only the server can reach."""

    async def respond(request):
        return web.Response(status=status, text="some text")

    client = HttpClient(proxies=False)
    async with RawTestServer(respond) as service:
        with pytest.raises(ApiError, match=f"^Service returned {status}: {reason}$"):
            await request_json(client, "Service", "GET", str(service.make_url("/")))
    await client.close()
