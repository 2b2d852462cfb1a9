"""Tests with clients that misuse the connection: slow clients, abrupt disconnects and pipelined requests."""

import contextlib
import select
import socket
import struct
import time
from collections.abc import Iterator

import pytest
from caveau.tests.support.peers import BAO_CONFIG, CAVEAU_CONFIG, Server, bao_server_sealed, caveau_server_sealed

from .cases import ONLY_CAVEAU
from .wire import CLOSED, connect, read_response

HEADER_LIMIT_S, READ_LIMIT_S, IDLE_LIMIT_S = 1, 2, 2
TRUNCATED_BODY_STATUSES = {"caveau": (CLOSED, 400, 408), "bao": (500,)}
"""The allowed statuses for a request whose body is never completed."""
MAX_WAIT_SECONDS = 60
"""Long enough for every timeout to expire, even on a busy machine."""

LIMITS = f"""  http_read_header_timeout = "{HEADER_LIMIT_S}s"
  http_read_timeout = "{READ_LIMIT_S}s"
  http_idle_timeout = "{IDLE_LIMIT_S}s"
"""
HEALTH = b"GET /v1/sys/seal-status HTTP/1.1\r\nHost: localhost\r\n\r\n"


@pytest.fixture(scope="module")
def short_timeout_server(product: str) -> Iterator[Server]:
    """An uninitialised server whose listener has short timeouts."""
    start, config = {"caveau": (caveau_server_sealed, CAVEAU_CONFIG), "bao": (bao_server_sealed, BAO_CONFIG)}[product]
    with start(config.replace("  tls_disable = true\n", "  tls_disable = true\n" + LIMITS)) as server:
        yield server


def is_responsive(server: Server) -> bool:
    with connect(server) as connection:
        connection.sendall(HEALTH)
        return read_response(connection).status == 200


def send_slowly(connection: socket.socket, first: bytes) -> float:
    """Send `first`, then one byte every 50 ms. Return the seconds until the server responded or closed the
    connection.
    """
    start = time.monotonic()
    with contextlib.suppress(ConnectionError):
        connection.sendall(first)
        while time.monotonic() - start < MAX_WAIT_SECONDS + 1:
            if select.select([connection], [], [], 0.05)[0]:
                break
            connection.sendall(b"x")
    return time.monotonic() - start


@pytest.mark.timing
@pytest.mark.slow
def test_slow_headers_time_out(short_timeout_server: Server) -> None:
    with connect(short_timeout_server) as connection:
        waited = send_slowly(connection, b"GET /v1/sys/health HTTP/1.1\r\nHost: localhost\r\nX-Slow: ")
        assert HEADER_LIMIT_S / 2 < waited < MAX_WAIT_SECONDS
        assert read_response(connection).status in (CLOSED, 400, 408)


@pytest.mark.timing
@pytest.mark.slow
def test_slow_body_times_out(short_timeout_server: Server, product: str) -> None:
    with connect(short_timeout_server) as connection:
        waited = send_slowly(
            connection, b"PUT /v1/sys/unseal HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100000\r\n\r\n"
        )
        assert READ_LIMIT_S / 2 < waited < MAX_WAIT_SECONDS
        assert read_response(connection).status in TRUNCATED_BODY_STATUSES[product]


@pytest.mark.timing
@pytest.mark.slow
def test_silent_client_times_out(short_timeout_server: Server) -> None:
    with connect(short_timeout_server, timeout=MAX_WAIT_SECONDS) as connection:
        assert connection.recv(1) == b""


@pytest.mark.timing
@pytest.mark.slow
def test_a_connection_that_stays_idle_after_a_request_is_closed(short_timeout_server: Server) -> None:
    with connect(short_timeout_server, timeout=MAX_WAIT_SECONDS) as connection:
        connection.sendall(HEALTH)
        assert read_response(connection).status == 200
        assert connection.recv(1) == b""


def test_many_slow_clients_do_not_block_others(live: Server) -> None:
    with contextlib.ExitStack() as stack:
        slow = [stack.enter_context(connect(live)) for _ in range(300)]
        for connection in slow:
            connection.sendall(b"GET /v1/sys/health HTTP/1.1\r\nX-Slow: ")
        assert is_responsive(live)
        assert not select.select(slow, [], [], 0)[0]  # the server still waits for all of them
    assert is_responsive(live)


def test_server_survives_a_reset_in_the_middle_of_a_body(live: Server) -> None:
    for _ in range(50):
        with connect(live) as connection:
            connection.sendall(
                b"POST /v1/secret/data/x HTTP/1.1\r\nHost: localhost\r\nX-Vault-Token: root\r\n"
                b'Content-Length: 1000\r\n\r\n{"data": {"a": "'
            )
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # close with a reset
    assert is_responsive(live)


def test_client_disconnects_before_the_response(live: Server) -> None:
    for _ in range(50):
        with connect(live) as connection:
            connection.sendall(HEALTH)
    assert is_responsive(live)


def test_truncated_body_is_rejected(live: Server, product: str) -> None:
    with connect(live) as connection:
        connection.sendall(
            b"POST /v1/secret/data/x HTTP/1.1\r\nHost: localhost\r\nX-Vault-Token: root\r\n"
            b'Content-Length: 1000\r\n\r\n{"data": {"a": "'
        )
        connection.shutdown(socket.SHUT_WR)
        assert read_response(connection).status in TRUNCATED_BODY_STATUSES[product]


def test_pipelined_requests_all_get_a_response(live: Server) -> None:
    count = 500
    with connect(live) as connection:
        connection.sendall(HEALTH * count)
        received = b""
        while received.count(b"HTTP/1.1 200 ") < count or not received.endswith(b"\n"):
            chunk = connection.recv(2**16)
            assert chunk
            received += chunk
    assert received.count(b"HTTP/1.1 ") == count


def test_garbage_after_a_request_is_rejected_and_closes_the_connection(live: Server) -> None:
    with connect(live) as connection:
        connection.sendall(HEALTH + b"\x00\x01 garbage \xff\r\n\r\n" + HEALTH)
        received = b""
        with contextlib.suppress(ConnectionResetError):
            while chunk := connection.recv(2**16):
                received += chunk
    assert received.count(b"HTTP/1.1 200 ") <= 1
    assert b"HTTP/1.1 5" not in received


@ONLY_CAVEAU  # Go gives chunked encoding precedence, as the RFC permits, and keeps the connection open.
def test_smuggled_request_is_not_served(live: Server) -> None:
    """Request smuggling: the two framings disagree about where the first request ends (RFC 9112 section 6.3)."""
    hidden = b"GET /v1/secret/smuggled HTTP/1.1\r\nHost: localhost\r\nX-Vault-Token: root\r\n\r\n"
    with connect(live) as connection:
        connection.sendall(
            b"POST /v1/sys/seal-status HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n"
            b"Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n" % (5 + len(hidden)) + hidden
        )
        connection.shutdown(socket.SHUT_WR)
        received = b""
        with contextlib.suppress(ConnectionResetError):
            while chunk := connection.recv(2**16):
                received += chunk
    assert received.count(b"HTTP/1.1 ") <= 1
