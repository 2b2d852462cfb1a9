"""Compares our request framing with h11, an HTTP/1.1 parser that shares no code with ours or with llhttp.

Request smuggling needs two parsers that disagree about where a request ends. So for every request that we accept, h11
must find the same method, target, body and end, unless ``LENIENCIES`` explains why it rejects the request. We may
reject more than h11, because a rejection closes the connection.

``CAVEAU_FRAMING_STREAMS=100000`` runs longer, and ``CAVEAU_FRAMING_SEED`` selects other input.
"""

import os
import re
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from random import Random
from typing import NamedTuple

import h11
import pytest
from caveau.server.http.connection import Server
from caveau.server.http.head_cache import HeadCache
from caveau.server.http.parsing import BadHttp, RequestParser
from caveau.tests.server.sockets import plain

STREAMS = int(os.environ.get("CAVEAU_FRAMING_STREAMS", "2500"))
SEED = int(os.environ.get("CAVEAU_FRAMING_SEED", "1"))


class Parsed(NamedTuple):
    """A complete request. ``size`` is the number of bytes that it takes on the wire."""

    method: str
    target: str
    body: bytes
    size: int


class Leniency(NamedTuple):
    """Input that we accept and h11 rejects. After ``pattern`` is replaced, h11 must agree with us."""

    reason: str
    example: bytes
    pattern: bytes
    replacement: bytes | Callable[[re.Match[bytes]], bytes]


LENIENCIES = [
    Leniency(
        "Empty lines before a request are ignored, as RFC 9112 section 2.2 recommends.",
        b"\r\nGET / HTTP/1.1\r\nHost: h\r\n\r\n",
        rb"\A[\r\n]+",
        b"",
    ),
    Leniency(
        "Several spaces may separate the parts of the request line, as RFC 9112 section 3 allows.",
        b"GET  /  HTTP/1.1\r\nHost: h\r\n\r\n",
        rb"\A(\S+) +(\S+) +",
        rb"\1 \2 ",
    ),
    Leniency(
        "Non-ASCII bytes in the target are percent-encoded, because Vault accepts them.",
        b"GET /?a=\xc3\xa9 HTTP/1.1\r\nHost: h\r\n\r\n",
        rb"\A[^\n]*",
        lambda line: re.sub(rb"[\x80-\xff]", lambda byte: b"%%%02X" % ord(byte[0]), line[0]),
    ),
    Leniency(
        "Trailers are discarded, so the values of Content-Length and Transfer-Encoding in them are not checked.",
        b"PUT / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n0\r\nContent-Length: x\r\n\r\n",
        rb"(?i)(?<=\n)(content-length|transfer-encoding)(?=:[^\r]*\r\n(?:[^\r]+\r\n)*\r\n\Z)",  # in the last section
        rb"X-\1",
    ),
]

# Generating input

SMUGGLED = b"GET /smuggled HTTP/1.1\r\nHost: h\r\n\r\n"
BODIES = [b"", b"a", b"{}", b"\r\n", b"\r\n\r\n", b"0\r\n\r\n", b"5\r\nhello", b"\0\xff\n", b"x" * 26, SMUGGLED]
LENGTHS = [b"0%d", b"+%d", b"-%d", b"%d ", b"\t%d", b"%d\t", b"0x%d", b"%d.0", b"%d_0", b"%d,", b"%d 1", b"\x0b%d"]
CODINGS = [
    b"Chunked", b"chunked ", b"\tchunked", b"chunked\t", b"identity", b"gzip, chunked", b"chunked, gzip", b"",
    b"chunked, chunked", b"xchunked", b'"chunked"', b"chunked;q=1", b",chunked", b"\x0bchunked", b"chun\xe2\x84\xaaed",
]  # fmt: skip
CHUNK_SIZES = [b"%X", b"000%x", b"%016x", b"0x%x", b"+%x", b"-%x", b" %x", b"%x ", b"%x\t", b"0_%x", b"1%016x"]
EXTENSIONS = [b";a", b";a=b;c", b';a="b;c"', b";", b" ;a", b';a="\r\n"', b";a\nb", b";a\rb", b";\0", b";\x01\xff"]
TRAILERS = [
    b"X-A: b", b"X-A:", b"Content-Length: 5", b"Content-Length: x", b"Transfer-Encoding: chunked", b"X-A : b",
    b"Transfer-Encoding: gzip", b"X-A: b\r\n c", b" X-A: b", b"no colon", b"GET /a:b HTTP/1.1", b"X(A): b",
    b"X\xff: b", b"X-A: \x0b", b"X-A: b\x01", b"X-A: b\nX-B: c",
]  # fmt: skip
HEADERS = [
    b"X-A: b", b"X-A: b\r\n c", b"X-A: b\r\n\tContent-Length: 3", b"X-A: b\nContent-Length: 3", b"Host: other",
    b"X-A: b\rContent-Length: 3", b"Content-Length : 3", b"Content_Length: 3", b"Transfer-Encoding : chunked",
    b"Transfer-Encoding:\r\n chunked", b"Content-Length:\r\n 3", b"Content-Length: 3, 3", b"Content-Length:", b": b",
    b"Connection: close", b"Connection: keep-alive", b"Expect: 100-continue", b"X-A: \xff",
    b"User-Agent: a\r\nUser-Agent: b", b"Content-Type: a\r\nContent-Type: b\nContent-Length: 3",
]  # fmt: skip
NOISE = [b"", b"\r", b"\n", b"\r\n", b" ", b"\t", b"\0", b"\x0b", b"\x7f", b"\xff", b":", b";", b",", b"0", b"1", b"f"]


def usually(rng, usual, unusual):
    return usual if rng.random() < 0.85 else rng.choice(unusual)


def line_end(rng):
    return b"\r\n" if rng.random() < 0.98 else rng.choice([b"\n", b"\n", b"\r", b"\r\r\n", b"\n\r", b""])


def generate_chunked_body(rng):
    wire = b""
    for chunk in [*filter(None, rng.choices(BODIES, k=rng.randrange(3))), b""]:
        wire += usually(rng, b"%x", CHUNK_SIZES) % len(chunk) + usually(rng, b"", EXTENSIONS) + line_end(rng)
        wire += chunk + line_end(rng) if chunk else b""
    trailers = rng.choices(TRAILERS, k=rng.choice([0, 0, 0, 1, 1, 2]))
    return wire + b"".join(trailer + line_end(rng) for trailer in trailers) + line_end(rng)


def generate_request(rng):
    """Return a request that is often valid, and otherwise has one of the flaws that smuggling attacks use."""
    headers = [b"Host: h", *rng.choices(HEADERS, k=usually(rng, 0, [1, 1, 2]))]
    framing = usually(rng, rng.choice(["", "L", "T", "T"]), ["LL", "LT", "TT"])  # Content-Length, Transfer-Encoding
    body = generate_chunked_body(rng) if "T" in framing else rng.choice(BODIES) if framing else b""
    for header in framing:
        if header == "L":
            length = usually(rng, len(body), [0, 3, len(body) + 1, len(body) + 2**64])
            headers.append(b"Content-Length: " + usually(rng, b"%d", LENGTHS) % length)
        else:
            headers.append(b"Transfer-Encoding: " + usually(rng, b"chunked", CODINGS))
    if rng.random() < 0.3:  # llhttp skips some of its checks for upgrades
        headers += [b"Connection: Upgrade", rng.choice([b"Upgrade: websocket", b"Upgrade: h2c"])]
    rng.shuffle(headers)
    method = usually(rng, rng.choice([b"GET", b"POST", b"PUT", b"LIST"]), [b"HEAD", b"CONNECT", b"PRI", b"get"])
    version = usually(rng, b"HTTP/1.1", [b"HTTP/1.0", b"HTTP/1.0", b"HTTP/1.2", b"HTTP/0.9", b"RTSP/1.0"])
    lines = [b"%b /v1/%d %b" % (method, rng.randrange(10), version), *headers, b""]
    return usually(rng, b"", [b"\r\n", b"\n"]) + b"".join(line + line_end(rng) for line in lines) + body


def mutate(rng, data):
    """Insert, replace or delete a few bytes."""
    for _ in range(rng.choice([0, 0, 1, 1, 2])):
        position = rng.randrange(len(data))
        data = data[:position] + rng.choice(NOISE) + data[position + rng.randrange(2) :]
    return data


def split(rng, data):
    """Cut data into packets: single bytes, or at random positions."""
    count = len(data) - 1 if rng.random() < 0.1 else rng.randrange(1, 8)
    cuts = sorted(rng.sample(range(1, len(data)), count))
    return [data[start:end] for start, end in zip([0, *cuts], [*cuts, len(data)], strict=True)]


# The two parsers


def parse_with_caveau(packets, connection):
    """Return the complete requests, up to the first error or the request that closes the connection."""
    parser, requests, request, size = RequestParser(), [], None, 0
    for packet in packets:
        while packet:
            try:
                started, rest = parser.feed(packet, connection)
            except BadHttp:
                return requests
            request, size, packet = started or request, size + len(packet) - len(rest), rest
            if request is not None and parser.between_requests:
                requests.append(Parsed(request.method, request.raw_path, request.content.read_nowait(), size))
                if not request.keep_alive:
                    return requests
                request, size = None, 0
    return requests


def parse_with_h11(data):
    """Return the first request in ``data``, or None if it is incomplete. Raises h11.RemoteProtocolError."""
    parser, body = h11.Connection(h11.SERVER), b""
    parser.receive_data(data)
    while (event := parser.next_event()) is not h11.NEED_DATA:
        if isinstance(event, h11.Request):
            head = event
        elif isinstance(event, h11.Data):
            body += event.data
        else:
            assert isinstance(event, h11.EndOfMessage)
            return Parsed(head.method.decode(), head.target.decode(), body, len(data) - len(parser.trailing_data[0]))
    return None


def assert_h11_agrees(request, data):
    """Check the request that we have found at the start of ``data``. Returns whether h11 accepts it unchanged."""
    with suppress(h11.RemoteProtocolError):
        assert parse_with_h11(data) == request, data
        return True
    repaired = data[: request.size]
    for leniency in LENIENCIES:
        repaired = re.sub(leniency.pattern, leniency.replacement, repaired)
        with suppress(h11.RemoteProtocolError):
            assert parse_with_h11(repaired + data[request.size :]) == request._replace(size=len(repaired)), data
            return False
    pytest.fail(f"we accept {data[: request.size]}, and h11 rejects it for a reason that is not listed")


@pytest.fixture
async def connection():
    return Server(None, plain(), 1)()


async def test_pipelined_requests_have_the_same_boundaries_and_bodies_as_in_h11(connection):
    rng, agreed = Random(SEED), Counter()
    for _ in range(STREAMS):
        data = mutate(rng, b"".join(generate_request(rng) for _ in range(rng.randint(1, 4))))
        requests = parse_with_caveau([data], connection)
        assert parse_with_caveau(split(rng, data), connection) == requests, data
        for index, request in enumerate(requests):
            if assert_h11_agrees(request, data):
                is_chunked = b"chunked" in data[: request.size]
                agreed.update(pipelined=index > 0, chunked=is_chunked, sized=bool(request.body) and not is_chunked)
            data = data[request.size :]
    assert min(agreed[kind] for kind in ("pipelined", "chunked", "sized")) > STREAMS / 20  # rejecting all is no pass


async def test_the_head_cache_frames_requests_like_h11(connection):
    """The cache bypasses the parser for requests whose headers it has seen before."""
    rng, hits = Random(SEED), 0
    for _ in range(STREAMS):
        data, parser, cache = generate_request(rng), RequestParser(), HeadCache()
        try:
            request, rest = parser.feed(data, connection)
        except BadHttp:
            continue
        if request is None or rest or not parser.between_requests:
            continue
        cache.store(data, request)
        for packet in (data, data[:-1], data + SMUGGLED, mutate(rng, data), mutate(rng, data)):
            if (cached := cache.lookup(packet, connection)) is not None:
                assert_h11_agrees(Parsed(cached.method, cached.raw_path, cached.inline_body, len(packet)), packet)
                hits += 1
    assert hits > STREAMS / 20


@pytest.mark.parametrize("leniency", LENIENCIES, ids=lambda leniency: leniency.reason[:40])
async def test_each_listed_leniency_still_exists(leniency, connection):
    (request,) = parse_with_caveau([leniency.example], connection)
    assert re.search(leniency.pattern, leniency.example)
    assert not assert_h11_agrees(request, leniency.example)
