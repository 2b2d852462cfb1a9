"""How the listeners of an agent reach the server."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from caveau.agent.proxy.upstream import Unreachable, Upstream
from caveau.cli.transport import TLS, parse_address
from caveau.tests.server.conftest import Authority
from caveau.tests.storage.raft.cluster import until
from multidict import CIMultiDict

ANSWER = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi"


class Answering:
    """A server that sends the same response (possibly empty) to every request, and records them in ``requests``."""

    def __init__(self, answer: str) -> None:
        self.answer = answer
        self.asked: list[str] = []
        self.address = ""

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                self.asked.append((await reader.readuntil(b"\r\n\r\n")).decode())
                writer.write(self.answer.encode())


@contextlib.asynccontextmanager
async def answering(response: str, tls: ssl.SSLContext | None = None) -> AsyncIterator[Answering]:
    stub = Answering(response)
    server = await asyncio.start_server(stub.serve, "127.0.0.1", 0, ssl=tls)
    stub.address = f"{'https' if tls else 'http'}://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    try:
        yield stub
    finally:
        server.close()


@contextlib.asynccontextmanager
async def reaching(server: Answering, tls: TLS | None = None, **options: Any) -> AsyncIterator[Upstream]:
    upstream = Upstream(parse_address(server.address), tls or TLS(), **{"attempts": 1, **options})
    try:
        yield upstream
    finally:
        await upstream.close()


async def test_all_lines_of_a_header_are_passed_on() -> None:
    async with answering(ANSWER) as server, reaching(server) as sender:
        await sender.send("POST", "/v1/a", CIMultiDict([("X-Vault-MFA", "a:1"), ("X-Vault-MFA", "b:2")]), "", b"{}")
    assert "X-Vault-MFA: a:1\r\nX-Vault-MFA: b:2\r\n" in server.asked[0]


async def test_the_redirect_of_a_standby_is_followed_with_the_token() -> None:
    async with answering(ANSWER) as active:
        redirect = f"HTTP/1.1 307 Temporary Redirect\r\nLocation: {active.address}/v1/a\r\nContent-Length: 0\r\n\r\n"
        async with answering(redirect) as standby, reaching(standby) as sender:
            reply = await sender.send("POST", "/v1/a", {}, "the-token", b"{}")
        assert (reply.status, reply.body) == (200, b"hi")
        assert active.asked[0].startswith("POST /v1/a ")
        assert "X-Vault-Token: the-token" in active.asked[0]


async def test_a_request_that_takes_too_long_is_not_sent_again() -> None:
    async with answering("") as server, reaching(server, attempts=3, timeout=0.1) as sender:
        with pytest.raises(Unreachable):
            await sender.send("POST", "/v1/a", {}, "", b"")
        await until(lambda: bool(server.asked))  # a busy machine may read the request after the timeout
        assert len(server.asked) == 1


async def test_the_http_proxy_of_the_environment_is_used(monkeypatch: pytest.MonkeyPatch) -> None:
    direct = "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n"
    async with answering(direct) as server, answering(ANSWER) as proxy, reaching(server) as sender:
        monkeypatch.setenv("VAULT_PROXY_ADDR", proxy.address.replace("//", "//me:secret@"))
        assert (await sender.send("GET", "/v1/a", {}, "", b"")).body == b"hi"
        assert proxy.asked[0].startswith(f"GET {server.address}/v1/a ")
        assert "Proxy-Authorization: Basic bWU6c2VjcmV0" in proxy.asked[0]


@pytest.fixture
def authorities(tmp_path: Path) -> tuple[Authority, Authority]:
    return Authority(tmp_path, "old"), Authority(tmp_path, "new")


@pytest.fixture
def tls(authorities: tuple[Authority, Authority]) -> ssl.SSLContext:
    """A server TLS context with a certificate from the new CA."""
    context, pair = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH), authorities[1].issue("server")
    context.load_cert_chain(pair.cert, pair.key)
    return context


async def test_replaced_certificates_are_read(authorities: tuple[Authority, Authority], tls: ssl.SSLContext) -> None:
    trusted, new = (ca.pem for ca in authorities)
    async with answering(ANSWER, tls) as server, reaching(server, TLS(ca_cert=str(trusted))) as sender:
        with pytest.raises(Unreachable):
            await sender.send("GET", "/v1/a", {}, "", b"")
        await asyncio.to_thread(new.replace, trusted)
        assert (await sender.send("GET", "/v1/a", {}, "", b"")).body == b"hi"
