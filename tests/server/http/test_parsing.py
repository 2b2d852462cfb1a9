"""Parsing of raw HTTP requests: which are accepted and how they are read, and which are rejected (RFC 9112)."""

import gzip
import json
import logging
import re

import pytest
from caveau.server.http.connection import Server
from caveau.server.http.http_request import HttpRequest
from caveau.server.http.parsing import BadHttp, RequestParser
from caveau.server.http.response import HttpResponse
from caveau.tests.server.sockets import both_loops, exchange, plain, serving


async def describe(request: HttpRequest) -> str:
    """Return the method, target and body of a request as one string."""
    return f"{request.method} {request.raw_path} {(await request.content.read()).decode('latin-1')}"


async def echo(request: HttpRequest) -> HttpResponse:
    return HttpResponse(200, (await describe(request)).encode())


async def parse_all(data: bytes, size: int) -> list[str]:
    """Feed ``data`` to the parser in pieces of ``size`` bytes, and describe the requests that it finds."""
    connection = Server(echo, plain(), 1)()
    parser, parsed = RequestParser(), []
    for offset in range(0, len(data), size):
        rest = data[offset : offset + size]
        while rest:
            request, rest = parser.feed(rest, connection)
            parsed += [request] if request else []
    return [await describe(request) for request in parsed]


def crlf(text: str) -> bytes:
    """Encode ``text`` with CRLF line endings."""
    return text.replace("\n", "\r\n").encode("latin-1")


LAST = crlf("GET /last HTTP/1.1\nHost: h\nConnection: close\n\n")


@pytest.mark.parametrize(
    ("request_", "expected"),
    [
        ("GET /a?b=c HTTP/1.1\nHost: h\n\n", "GET /a?b=c "),
        ("LIST /a HTTP/1.1\nHost: h\n\n", "LIST /a "),
        ("SCAN /a HTTP/1.1\nHost: h\n\n", "SCAN /a "),
        ("BREW /a HTTP/1.1\nHost: h\n\n", "BREW /a "),
        ("PUT /a HTTP/1.1\nHost: h\nContent-Length: 3\n\nabc", "PUT /a abc"),
        ("GET /a HTTP/1.1\nHost: h\nContent-Length: 3\n\nabc", "GET /a abc"),
        ("\n\nGET /a HTTP/1.1\nHost: h\n\n", "GET /a "),  # section 2.2
        ("GET http://other:80/a?b HTTP/1.1\nHost: h\n\n", "GET /a?b "),  # section 3.2.2
        ("LIST HTTPS://other HTTP/1.1\nHost: h\n\n", "LIST / "),
        ("GET http://other?b HTTP/1.1\nHost: h\n\n", "GET /?b "),
        ("OPTIONS * HTTP/1.1\nHost: h\n\n", "OPTIONS * "),
        ("GET /a HTTP/1.1\nHost: [::1]:8200\n\n", "GET /a "),
        ("GET /a HTTP/1.1\nHost:\n\n", "GET /a "),
        ("GET /a HTTP/1.0\nConnection: keep-alive\n\n", "GET /a "),
        ("GET /a HTTP/1.1\nHost: h\nUpgrade: websocket\nConnection: Upgrade\n\n", "GET /a "),
        ("PUT /a HTTP/1.1\nHost: h\nUpgrade: h2c\nConnection: Upgrade\nContent-Length: 3\n\nabc", "PUT /a abc"),
        ("PUT /a HTTP/1.1\nHost: h\nTransfer-Encoding: Chunked\n\n3\nabc\n00a;x=1\n0123456789\n0\n\n",
         "PUT /a abc0123456789"),
        ("PUT /a HTTP/1.1\nHost: h\nTransfer-Encoding: chunked\n\n1\na\n4\n\n\n\n0;x\nX-A: b\nX-B: c\n\n",
         "PUT /a a\r\n\r\n"),
    ],
)  # fmt: skip
async def test_accepted(request_, expected):
    """A request is parsed the same however it is fragmented, and does not affect its neighbours."""
    data = crlf(request_) * 2 + crlf("GET /last HTTP/1.1\nHost: h\n\n")
    for size in (1, 2, 7, len(data)):
        assert await parse_all(data, size) == [expected, expected, "GET /last "]


@pytest.mark.parametrize(
    ("request_", "status"),
    [
        ("GARBAGE\n\n", 400),
        ("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\n\n", 400),
        ("GET /a HTTP/1.1\n\n", 400),  # section 3.2
        ("GET /a HTTP/1.1\nHost: h\nHost: h\n\n", 400),
        ("GET /a HTTP/1.1\nHost: u@h\n\n", 400),
        ("GET /a HTTP/1.1\nHost: h\nbad header\n\n", 400),
        ("GET /a HTTP/1.1\nHost: h\nX-A : b\n\n", 400),  # section 5.1
        ("GET /a HTTP/1.1\nHost: h\nX-A: b\n c\n\n", 400),  # section 5.2
        ("CONNECT other:443 HTTP/1.1\nHost: other:443\n\n", 400),
        ("GET /a HTTP/9.9\nHost: h\n\n", 400),
        ("GET /a HTTP/2.0\nHost: h\n\n", 505),
        ("GET /a\n\n", 400),
        ("PUT /a HTTP/1.1\nHost: h\nUpgrade: h2c\nConnection: Upgrade\nTransfer-Encoding: chun\xe2\x84\xaaed\n\n0\n\n",
         501),  # with the Kelvin sign
        ("GET /a RTSP/1.0\nHost: h\n\n", 400),
        ("PUT /a HTTP/1.1\nHost: h\nTransfer-Encoding: chunked\n\n0\nX(A): b\n\n", 400),
        ("PUT /a HTTP/1.1\nHost: h\nTransfer-Encoding: chunked\n\n0\nX-A: \x0b\n\n", 400),
        ("PUT /a HTTP/1.1\nHost: h\nContent-Length: abc\n\n", 400),
        ("PUT /a HTTP/1.1\nHost: h\nContent-Length: 3\nContent-Length: 4\n\nabcd", 400),
        ("PUT /a HTTP/1.1\nHost: h\nContent-Length: 3\nTransfer-Encoding: chunked\n\n0\n\n", 400),  # section 6.3
        ("PUT /a HTTP/1.1\nHost: h\nTransfer-Encoding: gzip, chunked\n\n0\n\n", 501),  # section 6.1
        ("PUT /a HTTP/1.1\nHost: h\nTransfer-Encoding: chunked\n\n-7\nabc\n0\n\n", 400),
        ("PUT /a HTTP/1.1\nHost: h\nTransfer-Encoding: chunked\n\n3\nabcd\n0\n\n", 400),
        ("PUT /a HTTP/1.1\nHost: h\nTransfer-Encoding: chunked\n\n0\n" + "X-A: b\n" * 200 + "\n", 400),
        ("PUT /a HTTP/1.1\nHost: h\nExpect: a-miracle\nContent-Length: 3\n\nabc", 417),  # RFC 9110, section 10.1.1
        ("GET /" + "a" * 40_000 + " HTTP/1.1\nHost: h\n\n", 414),
        ("GET /a HTTP/1.1\nHost: h\nX-A: " + "a" * 40_000 + "\n\n", 431),
        ("GET /a HTTP/1.1\nHost: h\n" + "X-A: b\n" * 200 + "\n", 431),
    ],
)  # fmt: skip
@both_loops
async def test_rejected(request_, status, caplog):
    """The error includes a reason and follows the response to the preceding request. Nothing after it is read."""
    first = crlf("GET /first HTTP/1.1\nHost: h\n\n")
    with caplog.at_level(logging.DEBUG):
        async with serving(plain(), echo) as listener:
            responses = await exchange(listener, first + crlf(request_) + LAST)
    before, rejection = re.split(rb"HTTP/1\.1 (?=\d)", responses)[1:]
    assert before.endswith(b"GET /first ")
    head, _, body = rejection.partition(b"\r\n\r\n")
    assert head.startswith(b"%d " % status)
    assert b"Connection: close" in head
    assert b"Server: Caveau" in head
    assert [len(message) > 10 for message in json.loads(body)["errors"]] == [True]
    assert not [record for record in caplog.records if record.exc_info or record.levelno >= logging.WARNING]


@pytest.mark.parametrize("size", [1000, 16 << 10, 1 << 20])
async def test_which_line_is_too_long(size):
    with pytest.raises(BadHttp, match="request line"):
        await parse_all(crlf("GET /" + "a" * 40_000 + " HTTP/1.1\nHost: h\n\n"), size)
    with pytest.raises(BadHttp, match="header"):
        await parse_all(crlf("GET /" + "a" * 20_000 + " HTTP/1.1\nHost: h\nX-A: " + "a" * 40_000 + "\n\n"), size)


async def test_long_tokens_are_accepted():
    async with serving(plain(), echo) as listener:
        token = b"X-Vault-Token: " + b"a" * 30_000 + b"\r\nHost:"
        assert b" 200 " in (await exchange(listener, LAST.replace(b"Host:", token))).splitlines()[0]


async def test_bodies_are_not_decompressed():
    """A small body cannot become a big one in memory."""
    packed = gzip.compress(b"x" * 100_000)
    head = crlf(f"PUT /a HTTP/1.1\nHost: h\nContent-Encoding: gzip\nContent-Length: {len(packed)}\n\n")
    async with serving(plain(), echo) as listener:
        assert packed.decode("latin-1").encode() in await exchange(listener, head + packed + LAST)
