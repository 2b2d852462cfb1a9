"""Engines that implement their own protocol, with raw bodies, custom error responses and HEAD."""

import pytest
from caveau.common.errors import InvalidRequest
from caveau.framework import Engine, NoParams, Request, Response, head, read, update
from caveau.server.mounts.mounts import MountEntry
from caveau.tests.server.harness import enable
from caveau.tests.server.overhttp import serving


class TeapotError(InvalidRequest):
    response = Response(status=418, body=b"teapot", content_type="text/plain", headers={"X-Cup": "1"})


class Echo(Engine):
    """An engine that echoes request bodies."""

    @update("echo", auth=False)
    async def echo(self, req: Request, p: NoParams) -> Response:
        """Return the request body, or reject the request if the body is empty."""
        req.storage.put("last", req.body)
        if not req.body:
            raise TeapotError
        return Response(body=req.body, content_type="application/ocsp-response")

    @head("echo", auth=False)
    @read("echo", auth=False)
    async def last(self, req: Request, p: NoParams) -> Response:
        """Return the last body in a header, with status 200 for HEAD and 204 for GET."""
        last = await req.storage.get("last")
        return Response(status=200 if req.op == "header" else 204, headers={"X-Last": str(last)})


@pytest.fixture
async def http(server):
    server.core.core_engines["echo"] = Echo
    await enable(server.tenant, MountEntry.new("echo/", "echo"))
    async with serving(server) as client:
        yield client


async def test_bodies_errors_and_head(http):
    response = await http.request(
        "POST", "/v1/echo/echo", b"0\x82\xff{", token="", content_type="application/ocsp-request"
    )
    assert (response.status, response.body) == (200, b"0\x82\xff{")
    assert response.headers["content-type"] == "application/ocsp-response"
    response = await http.request("POST", "/v1/echo/echo", b"", token="")
    assert (response.status, response.body, response.headers["x-cup"]) == (418, b"teapot", "1")
    for verb, status in (("GET", 204), ("HEAD", 200)):  # The rejected request stored nothing.
        response = await http.request(verb, "/v1/echo/echo", token="")
        assert (response.status, response.headers["x-last"]) == (status, str(b"0\x82\xff{"))
    assert (
        (await http.request("POST", "/v1/echo/echo", b"0\x82", token="")).errors[0].startswith("failed to decode JSON")
    )
