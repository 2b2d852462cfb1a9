"""A raw-socket HTTP/1.1 client, for requests that client libraries would not send."""

import http.client
import select
import socket
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

from caveau.tests.support.peers import Server

CLOSED = 0
"""The pseudo-status for a connection that the server closed without a response."""


@dataclass(frozen=True, slots=True)
class Request:
    """A raw HTTP request. If set, `head` replaces the request line and headers, and `$TOKEN` in it becomes the root
    token.
    """

    method: str | bytes = "GET"
    target: str | bytes = "/v1/secret/data/x"
    body: bytes | None = None
    headers: tuple[tuple[str, str | bytes], ...] = ()
    head: bytes | None = None
    token: bool = True

    def render(self, server: Server) -> bytes:
        """Serialize the request for `server`."""
        token = server.token.encode()
        if self.head is not None:
            return self.head.replace(b"$TOKEN", token) + (self.body or b"")
        lines = [
            _to_bytes(self.method) + b" " + _to_bytes(self.target) + b" HTTP/1.1",
            b"Host: " + server.netloc.encode(),
        ]
        if self.token:
            lines.append(b"X-Vault-Token: " + token)
        if self.body is not None:
            lines.append(b"Content-Length: %d" % len(self.body))
        lines += [_to_bytes(name) + b": " + _to_bytes(value) for name, value in self.headers]
        return b"\r\n".join(lines) + b"\r\n\r\n" + (self.body or b"")


@dataclass(slots=True)
class RawResponse:
    """An HTTP response. `sent` is the number of request bytes that were sent before it arrived."""

    status: int
    headers: dict[str, str] = field(default_factory=dict)
    body: bytes = b""
    sent: int = 0


def exchange(server: Server, chunks: Iterable[bytes], method: str = "GET", timeout: float = 120) -> RawResponse:
    """Send `chunks` until they are exhausted or the server responds, then read one response."""
    sent = 0
    with connect(server, timeout) as connection:
        try:
            for chunk in chunks:
                if select.select([connection], [], [], 0)[0]:
                    break
                connection.sendall(chunk)
                sent += len(chunk)
        except BrokenPipeError, ConnectionResetError:
            pass  # The server may have responded before it closed the connection.
        response = read_response(connection, method)
    response.sent = sent
    return response


def connect(server: Server, timeout: float = 120) -> socket.socket:
    host, _, port = server.netloc.partition(":")
    return socket.create_connection((host, int(port)), timeout=timeout)


def read_response(connection: socket.socket, method: str = "GET") -> RawResponse:
    """Read one response. Its status is CLOSED if the connection closed or the response was malformed."""
    with http.client.HTTPResponse(connection, method=method) as response:
        try:
            response.begin()
            return RawResponse(response.status, {k.lower(): v for k, v in response.getheaders()}, response.read())
        except ConnectionError, http.client.HTTPException:
            return RawResponse(CLOSED)


@dataclass(slots=True)
class PeakMemory:
    """A context manager that measures the peak growth of a process's resident memory, in bytes."""

    pid: int
    growth_bytes: int = 0
    _before: int = 0

    def __enter__(self) -> Self:
        Path(f"/proc/{self.pid}/clear_refs").write_text("5")  # Reset the high-water mark.
        self._before = self._read_status_bytes("VmRSS")
        return self

    def __exit__(self, *_: object) -> None:
        self.growth_bytes = self._read_status_bytes("VmHWM") - self._before

    def _read_status_bytes(self, name: str) -> int:
        """Return a memory field of /proc/PID/status in bytes."""
        for line in Path(f"/proc/{self.pid}/status").read_text().splitlines():
            if line.startswith(name + ":"):
                return int(line.split()[1]) * 1024
        raise ProcessLookupError(self.pid)


def _to_bytes(value: str | bytes) -> bytes:
    return value.encode() if isinstance(value, str) else value
