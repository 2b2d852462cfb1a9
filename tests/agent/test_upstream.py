"""How the listeners of an agent reach the server."""

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
from caveau.agent.proxy.upstream import Unreachable, Upstream
from caveau.cli.http.transport import TLS, parse_address
from caveau.common.backoff import Backoff
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.waiting import eventually
from multidict import CIMultiDict

OK_RESPONSE = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi"


class StubServer:
    """A server that sends the same response (possibly empty) to every request, and records them in ``requests``."""

    def __init__(self, response: str) -> None:
        self.response = response
        self.requests: list[str] = []
        self.address = ""
        self.has_lost_connection = False

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                self.requests.append((await reader.readuntil(b"\r\n\r\n")).decode())
                writer.write(self.response.encode())
        self.has_lost_connection = True


@contextlib.asynccontextmanager
async def serve_response(response: str, tls: ssl.SSLContext | None = None) -> AsyncIterator[StubServer]:
    stub = StubServer(response)
    server = await asyncio.start_server(stub.serve, "127.0.0.1", 0, ssl=tls)
    stub.address = f"{'https' if tls else 'http'}://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    try:
        yield stub
    finally:
        server.close()


@contextlib.asynccontextmanager
async def open_upstream(server: StubServer, tls: TLS | None = None, **options: Any) -> AsyncIterator[Upstream]:
    upstream = Upstream(parse_address(server.address), tls or TLS(), **{"attempts": 1, **options})
    try:
        yield upstream
    finally:
        await upstream.close()


async def test_all_lines_of_a_header_are_passed_on() -> None:
    async with serve_response(OK_RESPONSE) as server, open_upstream(server) as sender:
        await sender.send("POST", "/v1/a", CIMultiDict([("X-Vault-MFA", "a:1"), ("X-Vault-MFA", "b:2")]), "", b"{}")
    assert "X-Vault-MFA: a:1\r\nX-Vault-MFA: b:2\r\n" in server.requests[0]


async def test_the_redirect_of_a_standby_is_followed_with_the_token() -> None:
    async with serve_response(OK_RESPONSE) as active:
        redirect = f"HTTP/1.1 307 Temporary Redirect\r\nLocation: {active.address}/v1/a\r\nContent-Length: 0\r\n\r\n"
        async with serve_response(redirect) as standby, open_upstream(standby) as sender:
            reply = await sender.send("POST", "/v1/a", {}, "the-token", b"{}")
        assert (reply.status, reply.body) == (200, b"hi")
        assert active.requests[0].startswith("POST /v1/a ")
        assert "X-Vault-Token: the-token" in active.requests[0]


async def test_a_request_that_times_out_is_not_retried() -> None:
    async with serve_response("") as server, open_upstream(server, attempts=3, timeout=0.1) as sender:
        with pytest.raises(Unreachable):
            await sender.send("POST", "/v1/a", {}, "", b"")
        await eventually(lambda: bool(server.requests))  # a busy machine may read the request after the timeout
        assert len(server.requests) == 1


@pytest.mark.parametrize(("headers", "attempts"), [({}, 2), ({"If-None-Match": "*"}, 1)])
async def test_a_412_is_retried_unless_the_object_exists(monkeypatch, headers, attempts):
    monkeypatch.setattr("caveau.agent.proxy.upstream._BACKOFF", Backoff(0, 0))
    failed = "HTTP/1.1 412 Precondition Failed\r\nContent-Length: 0\r\n\r\n"
    async with serve_response(failed) as server, open_upstream(server, attempts=2) as sender:
        assert (await sender.send("PUT", "/v1/a", headers, "", b"")).status == 412
        assert ["If-None-Match: *" in request for request in server.requests] == [bool(headers)] * attempts


@pytest.mark.parametrize(("method", "attempts"), [("PUT", 1), ("GET", 2)])
async def test_only_a_read_is_retried_after_an_unknown_outcome(monkeypatch, method, attempts):
    monkeypatch.setattr("caveau.agent.proxy.upstream._BACKOFF", Backoff(0, 0))
    unknown = "HTTP/1.1 503 Service Unavailable\r\nx-caveau-outcome: unknown\r\nContent-Length: 0\r\n\r\n"
    async with serve_response(unknown) as server, open_upstream(server, attempts=2) as sender:
        assert (await sender.send(method, "/v1/a", {}, "", b"")).status == 503
    assert len(server.requests) == attempts


@pytest.mark.parametrize(("header", "seconds"), [("5", 5), ("3600", 10)])
async def test_a_retry_waits_for_retry_after_for_up_to_ten_seconds(monkeypatch, header, seconds):
    sleep = AsyncMock()
    monkeypatch.setattr("caveau.agent.proxy.upstream.asyncio", SimpleNamespace(sleep=sleep))
    maintenance = f"HTTP/1.1 503 Service Unavailable\r\nRetry-After: {header}\r\nContent-Length: 0\r\n\r\n"
    async with serve_response(maintenance) as server, open_upstream(server, attempts=2) as sender:
        assert (await sender.send("GET", "/v1/a", {}, "", b"")).status == 503
    assert len(server.requests) == 2
    sleep.assert_awaited_once_with(seconds)


async def test_closing_an_unread_stream_closes_its_connection() -> None:
    endless = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
    async with serve_response(endless) as server, open_upstream(server) as sender:
        reply = await sender.send("GET", "/v1/sys/monitor", {}, "", b"")
        await reply.rest.aclose()
        await eventually(lambda: server.has_lost_connection)


async def test_the_http_proxy_of_the_environment_is_used(monkeypatch: pytest.MonkeyPatch) -> None:
    direct = "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n"
    async with serve_response(direct) as server, serve_response(OK_RESPONSE) as proxy, open_upstream(server) as sender:
        monkeypatch.setenv("VAULT_PROXY_ADDR", proxy.address.replace("//", "//me:secret@"))
        assert (await sender.send("GET", "/v1/a", {}, "", b"")).body == b"hi"
        assert proxy.requests[0].startswith(f"GET {server.address}/v1/a ")
        assert "Proxy-Authorization: Basic bWU6c2VjcmV0" in proxy.requests[0]


@pytest.fixture
def authorities(tmp_path: Path) -> tuple[CertificateAuthority, CertificateAuthority]:
    return CertificateAuthority(tmp_path, "old"), CertificateAuthority(tmp_path, "new")


@pytest.fixture
def tls(authorities: tuple[CertificateAuthority, CertificateAuthority]) -> ssl.SSLContext:
    """A server TLS context with a certificate from the new CA."""
    context, pair = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH), authorities[1].issue("server")
    context.load_cert_chain(pair.cert, pair.key)
    return context


async def test_replaced_certificates_are_read(
    authorities: tuple[CertificateAuthority, CertificateAuthority], tls: ssl.SSLContext
) -> None:
    trusted, new = (ca.pem for ca in authorities)
    async with serve_response(OK_RESPONSE, tls) as server, open_upstream(server, TLS(ca_cert=str(trusted))) as sender:
        with pytest.raises(Unreachable):
            await sender.send("GET", "/v1/a", {}, "", b"")
        await asyncio.to_thread(new.replace, trusted)
        assert (await sender.send("GET", "/v1/a", {}, "", b"")).body == b"hi"
