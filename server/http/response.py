"""HTTP/1.1 responses. A small one is sent in a single write, and a large one in pieces, as its client reads them."""

import asyncio
import contextlib
import json
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from email.utils import formatdate
from functools import lru_cache
from http import HTTPStatus
from typing import TYPE_CHECKING, override

import orjson

from ...common.clock import system_time
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.toolkit.large_responses import SMALL_RESPONSE_BYTES
from ..config import ListenerConfig
from .http_request import HTTP_1_0, HttpRequest

if TYPE_CHECKING:
    from .body_budget import HeldResponse

HSTS = "max-age=31536000; includeSubDomains"
_HSTS_NAME = "strict-transport-security"

OUTCOME = "X-Caveau-Outcome"
"""The header that tells a forwarding node or proxy whether it may send a request again after a 503."""
NOT_STARTED = "not-started"
"""The request was forwarded for another term or on an outdated connection, and it will never be executed."""
UNKNOWN = "unknown"
"""The request may have taken effect, so sending it again could undo a later write."""

_COMMON_HEADERS = (
    "Cache-Control: no-store\r\n"
    f"Strict-Transport-Security: {HSTS}\r\n"
    "X-Content-Type-Options: nosniff\r\n"
    "Server: Caveau\r\n"
)
"""The headers of every response. A response's own headers of the same name replace them."""
_JSON_CONTENT_TYPE = "Content-Type: application/json\r\n"
_COMMON_HEADER_NAMES = frozenset(
    line.partition(":")[0].lower() for line in (_JSON_CONTENT_TYPE + _COMMON_HEADERS).splitlines()
)
_CONTROL_CHARACTERS = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")  # RFC 9110 section 5.5
PIECE_BYTES = 64 << 10
_STREAM_WRITE_TIMEOUT_SECONDS = 10.0  # how long a stream waits for its client to read
_BODILESS_STATUSES = frozenset({204, 304})
_REDACTED_FIELDS = {
    "redact_addresses": ("leader_address", "leader_cluster_address", "api_addr"),
    "redact_cluster_name": ("cluster_name",),
    "redact_version": ("version", "caveau_version", "build_date"),
}
Handle = Callable[[HttpRequest, str], Awaitable["HttpResponse"]]
"""Handles a request that another node has forwarded. The second argument is the request ID."""


class HttpResponse:
    """An HTTP response with a ``status`` and a ``body``, which is JSON by default. ``headers`` extend the common
    ones.
    """

    __slots__ = ("body", "headers", "keep_alive", "status")

    def __init__(self, status: int, body: bytes = b"", headers: Mapping[str, str] | None = None) -> None:
        self.status = status
        self.body = body
        self.headers: dict[str, str] = dict(headers) if headers else {}
        self.keep_alive: bool | None = None

    def force_close(self) -> None:
        """Close the connection after this response."""
        self.keep_alive = False

    def try_enqueue(self, request: HttpRequest) -> bool:
        """Queue the response to be sent with the others from this event loop iteration.

        Returns False if it must be sent with ``send`` instead, because it is large or the last on its connection, or
        the client has not read the previous ones. Raises ConnectionError if the client has disconnected.
        """
        if len(self.body) > SMALL_RESPONSE_BYTES or request.protocol.writing_paused:
            return False
        text, transport = self._serialize(request), self._require_transport(request)
        if not self.keep_alive:
            return False
        request.protocol.outbox.enqueue(transport, text)
        return True

    async def send(self, request: HttpRequest) -> None:
        """Send the response, waiting if the client reads slowly. Raises ConnectionError if the client has
        disconnected.
        """
        if (size := len(self.body)) > SMALL_RESPONSE_BYTES and self.status not in _BODILESS_STATUSES:
            pieces = (self.body[start : start + PIECE_BYTES] for start in range(0, size, PIECE_BYTES))
            await self._send_pieces(request, size, pieces)
            return
        text, transport = self._serialize(request), self._require_transport(request)
        request.protocol.outbox.flush()  # send earlier pipelined responses first
        transport.write(text)
        if request.protocol.writing_paused:
            await request.protocol.drained()

    async def _send_pieces(self, request: HttpRequest, size: int, pieces: Iterable[bytes]) -> None:
        """Send the headers and a body of ``size`` bytes, taking each piece only when the client is ready for it."""
        transport, connection, yielder = self._require_transport(request), request.protocol, CooperativeYield()
        connection.outbox.flush()
        connection.limit_unsent_data()
        transport.write(self._serialize_head(request, f"Content-Length: {size}\r\n"))
        try:
            async with asyncio.timeout(connection.listener.http_write_timeout or None):
                for piece in () if request.method == "HEAD" else pieces:
                    if transport.is_closing():
                        raise ConnectionResetError("the client has closed the connection")
                    transport.write(piece)
                    await (connection.drained() if connection.writing_paused else yielder.maybe_yield())
        except TimeoutError:
            transport.abort()
            raise ConnectionResetError("timed out waiting for the client to read the response") from None

    def _serialize(self, request: HttpRequest) -> bytes:
        """Serialize the status line, headers and body."""
        if self.status in _BODILESS_STATUSES:
            return self._serialize_head(request, "")
        head = self._serialize_head(request, f"Content-Length: {len(self.body)}\r\n")
        return head if request.method == "HEAD" else head + self.body

    def _serialize_head(self, request: HttpRequest, framing: str) -> bytes:
        """Serialize the status line and headers. ``framing`` holds the header lines that delimit the body."""
        if self.keep_alive is None:
            self.keep_alive = request.keep_alive
        head, headers, listener = _head(self.status), self.headers, request.protocol.listener
        if listener.custom_response_headers:
            headers = _with_configured_hsts(headers, listener.response_headers(self.status))
        if headers:
            head = _merge_headers(head, headers)
        if not self.keep_alive:
            framing += "Connection: close\r\n"
        elif request.version == HTTP_1_0:
            framing += "Connection: keep-alive\r\n"
        request.response_started = True
        text = f"{head}{framing}Date: {_http_date(int(system_time()))}\r\n\r\n"
        return text.encode("utf-8", "surrogateescape")

    @staticmethod
    def _require_transport(request: HttpRequest) -> asyncio.Transport:
        """Return the request's transport. Raises ConnectionResetError if the connection is closed."""
        transport = request.protocol.transport
        if transport is None or transport.is_closing():
            raise ConnectionResetError("the client has closed the connection")
        return transport


class BudgetedResponse(HttpResponse):
    """A large response whose body is held in the memory budget."""

    __slots__ = ("_held",)

    def __init__(self, status: int, held: HeldResponse, headers: Mapping[str, str]) -> None:
        super().__init__(status, headers=headers)
        self._held = held

    @override
    def try_enqueue(self, request: HttpRequest) -> bool:
        return False

    @override
    async def send(self, request: HttpRequest) -> None:
        await self._send_pieces(request, self._held.size, self._held)


class StreamingResponse(HttpResponse):
    """A response with a streamed, chunked body (RFC 9112 section 7.1). The connection closes after it.

    While there is no data, ``pieces`` must periodically yield empty bytes, so that a disconnected client is detected.
    If it holds a resource, it must have been started, because closing an unstarted generator runs no ``finally``.
    """

    __slots__ = ("_pieces",)

    def __init__(self, status: int, pieces: AsyncIterator[bytes], headers: Mapping[str, str] | None = None) -> None:
        # This header makes nginx and similar proxies forward each chunk immediately instead of buffering.
        super().__init__(status, headers={**(headers or {}), "X-Accel-Buffering": "no"})
        self._pieces = pieces
        self.keep_alive = False

    @override
    def try_enqueue(self, request: HttpRequest) -> bool:
        return False

    @override
    async def send(self, request: HttpRequest) -> None:
        async with contextlib.aclosing(self._pieces):  # type: ignore[type-var]  # generators, all of them
            await self._stream(request)

    async def _stream(self, request: HttpRequest) -> None:
        """Send the headers, and then stream the body with flow control, in chunks unless the client uses HTTP/1.0.
        Raises ConnectionResetError if the client disconnects.
        """
        transport = self._require_transport(request)
        chunked = request.version != HTTP_1_0
        request.protocol.outbox.flush()
        transport.write(self._serialize_head(request, "Transfer-Encoding: chunked\r\n" if chunked else ""))
        async for piece in self._pieces:
            if transport.is_closing() or (request.protocol.half_closed and not piece):
                raise ConnectionResetError("the client has closed the connection")
            if piece:
                transport.write(b"%x\r\n%b\r\n" % (len(piece), piece) if chunked else piece)
                if request.protocol.writing_paused:
                    await self._wait_for_drain(request, transport)
        if chunked and not transport.is_closing():
            transport.write(b"0\r\n\r\n")

    async def _wait_for_drain(self, request: HttpRequest, transport: asyncio.Transport) -> None:
        """Wait until the client has received what was written. Raises ConnectionError if that takes too long."""
        try:
            async with asyncio.timeout(_STREAM_WRITE_TIMEOUT_SECONDS):
                await request.protocol.drained()
        except TimeoutError:
            transport.abort()
            raise ConnectionResetError("timed out waiting for the client to read the response") from None


@lru_cache(64)
def _head(status: int) -> str:
    phrase = HTTPStatus(status).phrase if status in HTTPStatus else ""  # callers of sys/health can choose any status
    headers = "Connection: Upgrade\r\nUpgrade: websocket\r\n" if status == 101 else _JSON_CONTENT_TYPE
    return f"HTTP/1.1 {status} {phrase}\r\n{headers}{_COMMON_HEADERS}"


@lru_cache(1)
def _http_date(now: int) -> str:
    return formatdate(now, usegmt=True)


def build_error_response(status: int, messages: list[str]) -> HttpResponse:
    """Build an error response in Vault's format, ``{"errors": [...]}``."""
    return HttpResponse(status, orjson.dumps({"errors": messages}) + b"\n")


def _with_configured_hsts(headers: dict[str, str], configured: Mapping[str, str]) -> dict[str, str]:
    """Return ``headers`` with the Strict-Transport-Security header of ``configured``, if it has one.

    A browser keeps the last value that it saw for the whole host name, so a single response with the default would undo
    the setting. The listener's other headers are only for the API, because they could break the UI.
    """
    hsts = {name: value for name, value in configured.items() if name.lower() == _HSTS_NAME}
    if not hsts:
        return headers
    return {name: value for name, value in headers.items() if name.lower() != _HSTS_NAME} | hsts


def _merge_headers(head: str, headers: Mapping[str, str]) -> str:
    """Add ``headers`` to a serialized head, replacing common headers of the same name.

    Raises ValueError for control characters, which could inject another header line.
    """
    replaced = {name.lower() for name in headers} & _COMMON_HEADER_NAMES
    if replaced:
        status, *lines = head.splitlines(keepends=True)
        head = status + "".join(line for line in lines if line.partition(":")[0].lower() not in replaced)
    for name, value in headers.items():
        if _CONTROL_CHARACTERS.search(name) or _CONTROL_CHARACTERS.search(value) or ":" in name:
            raise ValueError("a response header has a control character in it")
        if value or name.lower() != _HSTS_NAME:  # An empty value turns HSTS off, without affecting other services.
            head += f"{name}: {value}\r\n"
    return head


def redacted_fields(listener: ListenerConfig) -> frozenset[str]:
    """Return the fields of status responses whose values the listener hides."""
    return frozenset(key for setting, keys in _REDACTED_FIELDS.items() if getattr(listener, setting) for key in keys)


def redact_fields(fields: Mapping[str, object], hidden: frozenset[str]) -> dict[str, object]:
    """Return ``fields`` with empty values for those in ``hidden``, unless they are meant for a caller with a token."""
    return {key: "" if key in hidden and not fields.get("authenticated") else value for key, value in fields.items()}


def redact_json(body: bytes, hidden: frozenset[str]) -> bytes:
    """Return a serialized status response with empty values for the fields in ``hidden``, at any depth."""
    try:
        return json.dumps(json.loads(body, object_hook=lambda fields: redact_fields(fields, hidden))).encode()
    except ValueError:
        return body
