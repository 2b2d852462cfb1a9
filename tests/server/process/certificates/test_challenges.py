"""The http-01 challenge port, which is publicly reachable while a certificate is being requested."""

import asyncio

import pytest
from caveau.server.config import ListenerConfig
from caveau.server.http.listeners import Listener
from caveau.server.process.certificates.challenges import ChallengeSolver


@pytest.mark.parametrize(
    ("request_line", "expected"),
    [
        (b"GET /.well-known/acme-challenge/abc HTTP/1.1", b"\r\n\r\nabc.print"),
        (b"GET /.well-known/acme-challenge/other HTTP/1.1", b"404 Not Found"),
        (b"GET", b"404 Not Found"), (b"", b"404 Not Found"),
    ],
)  # fmt: skip
async def test_http_01(request_line, expected):
    challenges = ChallengeSolver(Listener(ListenerConfig(address="127.0.0.1:0")), ["http-01", "tls-alpn-01"], http=True)
    assert await challenges.provision({"http-01": "abc"}, "a.example", "print") == "http-01"
    async with await asyncio.start_server(challenges._serve_http_challenge, "127.0.0.1", 0) as server:
        reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
        writer.write(request_line + b"\r\n\r\n")
        try:
            assert expected in await asyncio.wait_for(reader.read(), 60)
        finally:
            writer.close()
