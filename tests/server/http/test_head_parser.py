"""Repeated headers and raw UTF-8 in the request line, which Vault accepts."""

import pytest
from caveau.server.http.connection import Server
from caveau.server.http.parsing import BadHttp, RequestParser
from caveau.tests.server.sockets import plain

pytestmark = pytest.mark.parametrize("size", [1, 2, 3, 7, 19, 100_000])


def parse(text, size):
    """Parse a request head that arrives in pieces of ``size`` bytes."""
    data, parser, connection = text.replace("\n", "\r\n").encode(), RequestParser(), Server(None, plain(), 1)()
    requests = [parser.feed(data[offset : offset + size], connection)[0] for offset in range(0, len(data), size)]
    return requests[-1]


async def test_the_first_value_of_a_harmless_header_counts(size):
    for name in ("Content-Type", "User-Agent", "Content-Location", "Content-Range", "Etag", "Max-Forwards", "Server"):
        request = parse(f"GET /a HTTP/1.1\n{name}: 1\nHost: h\n{name.upper()}: 2\n{name}: 3\nX-A: {name}: é\n\n", size)
        assert list(request.headers.items()) == [(name, "1"), ("Host", "h"), ("X-A", f"{name}: é")]


async def test_headers_that_affect_access_keep_every_value(size):
    """The code that evaluates these headers decides what a repetition means."""
    for name in ("X-Vault-Token", "Authorization", "X-Vault-Namespace", "X-Vault-Wrap-TTL", "X-Forwarded-For"):
        request = parse(f"GET /a HTTP/1.1\nHost: h\n{name}: 1\nUser-Agent: a\nUser-Agent: b\n{name}: 2\n\n", size)
        assert request.headers.getall(name) == ["1", "2"]


async def test_a_repeated_harmless_header_excuses_nothing_else(size):
    for lines, status in (
        ("Host: h\n", 400),
        ("Content-Length: 0\nContent-Length: 0\n", 400),
        ("Transfer-Encoding: chunked\nTransfer-Encoding: chunked\n", 400),
        ("Content-Length: 3\nTransfer-Encoding: chunked\n", 400),
        ("User-Agent: c\rContent-Length: 3\n", 400),
        ("User-Agent: \0\n", 400),
        (f"Content-Length: {'0' * 5000}\n", 400),
        (" folded\n", 400),
        ("User-Agent: c\n" * 200, 431),
        (f"User-Agent: {'c' * 40_000}\n", 431),
    ):
        with pytest.raises(BadHttp) as error:
            parse(f"PUT /a HTTP/1.1\nHost: h\nUser-Agent: a\nUser-Agent: b\n{lines}\n", size)
        assert error.value.status == status, lines[:50]


async def test_raw_utf8_is_the_same_as_its_percent_encoding(size):
    assert parse("LIST /é?q=日 HTTP/1.1\nHost: h\n\n", size).raw_path == "/%C3%A9?q=%E6%97%A5"
    for line in ("GÉT /a HTTP/1.1", "GET /a HTTP/1.1é", "GET /a\x01é HTTP/1.1"):
        with pytest.raises(BadHttp):
            parse(f"{line}\nHost: h\n\n", size)


async def test_heads_that_llhttp_alone_would_accept_are_rejected(size):
    targets = ("*", "http:///a", "http://:80/a", "http://h:x/a")
    for text, status in (
        *((f"GET {target} HTTP/1.1\nHost: h\n\n", 400) for target in targets),
        ("GET /a HTTP/1.1\n\n", 400),
        ("GET /a HTTP/1.1\nHost: h\nSec-WebSocket-Key1: a\n\n", 400),
        (f"GET /a HTTP/1.1\nEndless: {'a' * 34_000}", 431),
    ):
        with pytest.raises(BadHttp) as error:
            parse(text, size)
        assert error.value.status == status, text[:50]
