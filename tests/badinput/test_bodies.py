"""Oversized bodies are rejected while they arrive, and numbers are either stored exactly or rejected."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from caveau.tests.support.peers import Server

from .cases import ONLY_CAVEAU, kv
from .wire import CLOSED, PeakMemory, Request, exchange

MIB = 2**20
LIMIT = 32 * MIB
"""The default `max_request_size`."""
SOCKET_BUFFER_BYTES = sum(int(Path(f"/proc/sys/net/ipv4/tcp_{name}mem").read_text().split()[-1]) for name in "rw")
"""The bytes that the kernel's send and receive buffers can hold after the server stops reading."""
BLOCK_BYTES = 64 * 1024


def request_head(server: Server, framing: str) -> bytes:
    return (
        f"POST /v1/secret/data/large HTTP/1.1\r\nHost: {server.netloc}\r\nX-Vault-Token: {server.token}\r\n"
        f"Content-Type: application/json\r\n{framing}\r\n\r\n"
    ).encode()


def with_content_length(server: Server, size: int) -> Iterator[bytes]:
    """Yield a request with a JSON body of `size` bytes and a Content-Length header."""
    start, end = b'{"data": {"a": "', b'"}}'
    yield request_head(server, f"Content-Length: {size}") + start
    filler = size - len(start) - len(end)
    for _ in range(filler // BLOCK_BYTES):
        yield b"a" * BLOCK_BYTES
    yield b"a" * (filler % BLOCK_BYTES) + end


def chunked(server: Server, size: int) -> Iterator[bytes]:
    """Yield a request with a chunked JSON body of about `size` bytes, whose size the server learns only by reading."""
    yield request_head(server, "Transfer-Encoding: chunked")
    yield b'10\r\n{"data": {"a": "\r\n'
    for _ in range(size // BLOCK_BYTES):
        yield b"%x\r\n" % BLOCK_BYTES + b"a" * BLOCK_BYTES + b"\r\n"
    yield b'3\r\n"}}\r\n0\r\n\r\n'


@pytest.mark.parametrize("framing", [with_content_length, chunked])
def test_100_mb_body_is_rejected_without_being_read(
    live: Server, framing: Callable[[Server, int], Iterator[bytes]], product: str
) -> None:
    with PeakMemory(live.pid) as peak:
        response = exchange(live, framing(live, 100 * MIB))
    # A client that is still sending may see the connection close before the response.
    assert response.status in (413, CLOSED)
    assert response.sent < min(LIMIT + SOCKET_BUFFER_BYTES, 100 * MIB)
    if product == "caveau":
        assert peak.growth_bytes < 3 * LIMIT


@ONLY_CAVEAU
def test_oversized_content_length_is_rejected_before_the_body(live: Server) -> None:
    response = exchange(live, [request_head(live, f"Content-Length: {100 * MIB}"), b"{"])
    assert response.status == 413
    assert json.loads(response.body)["errors"]


@ONLY_CAVEAU  # OpenBao converts integers to floats in KV v2.
@pytest.mark.parametrize("number", [2**53 + 1, -(2**63), 2**64, 10**30, 12345678901234567890123])
def test_large_integer_is_stored_exactly_or_rejected(live: Server, number: int) -> None:
    written = exchange(live, [kv(b'{"data": {"n": %d}}' % number).render(live)])
    if written.status == 200:
        read = exchange(live, [kv_read(live)])
        assert json.loads(read.body)["data"]["data"]["n"] == number
    else:
        assert written.status == 400


def kv_read(server: Server) -> bytes:
    return Request(target="/v1/secret/data/badinput").render(server)


def test_last_duplicate_json_key_wins(live: Server) -> None:
    written = exchange(live, [kv(b'{"data": {"a": "first"}, "data": {"a": "1", "a": "last"}}').render(live)])
    if written.status == 200:
        assert json.loads(exchange(live, [kv_read(live)]).body)["data"]["data"] == {"a": "last"}
    else:
        assert written.status == 400
