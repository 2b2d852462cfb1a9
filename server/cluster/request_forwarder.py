"""Forwards requests to the active node, over a connection that only cluster members can open.

The HTTP request and its response are forwarded unchanged. Headers are added to the request, which the active node
trusts because a member sends them: the client's address, its certificates, the request ID, so that the audit logs of
both nodes show the same ID, the leadership term in which the request is valid, and its time limit. Only the active node
knows when stopping a write would lose keys, so it enforces that limit.
"""

import asyncio
import base64
import math
import socket
import struct
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final, Protocol, cast

from multidict import CIMultiDict, CIMultiDictProxy

from ...common.errors import NoActiveNode, NotActive, OutcomeUnknown, StoreError, Unavailable
from ...common.records import record_class
from ...framework import Response
from ..access.requests.request import LogicalRequest
from ..config import ListenerConfig
from ..config.directives import settings_when_forwarded
from ..http import response_memory
from ..http.connection import Server
from ..http.http_request import HttpRequest
from ..http.response import NOT_STARTED, OUTCOME, Handle, HttpResponse, build_error_response
from .standby_routing import READ_OPERATIONS

if TYPE_CHECKING:
    from .node import ClusterNode


_CLIENT_HEADER, _CERTIFICATES_HEADER, _REQUEST_ID_HEADER, _TERM_HEADER = (
    "X-Caveau-Client",
    "X-Caveau-Client-Certificate",
    "X-Caveau-Request-Id",
    "X-Caveau-Term",
)
_LIMIT_HEADER = "X-Caveau-Limit-Ms"
_FORWARDING_HEADERS: Final = frozenset(
    name.lower() for name in (_CLIENT_HEADER, _CERTIFICATES_HEADER, _REQUEST_ID_HEADER, _TERM_HEADER, _LIMIT_HEADER)
)
_LOGIN_LISTENER_PREFIX: Final = "/login-listener"
"""Precedes the path of a request from a login listener. A node that does not know login listeners would ignore a header
and serve the request, but it returns 404 for this path."""
_LOGIN_LISTENER_HEADER: Final = "X-Caveau-Login-Listener"  # in a response: the active node has understood the prefix
_MAX_NUMBER_DIGITS = 20
_HOP_BY_HOP_HEADERS: Final = frozenset(
    {"connection", "content-length", "expect", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade"}
)
"""Headers that apply only to a single connection, and are not forwarded (RFC 9110, section 7.6.1)."""
_CONNECT_TIMEOUT_SECONDS = 3.0
_RESPONSE_GRACE_SECONDS = 90.0  # beyond the time limit, for an active node that is frozen or cut off
_UPLOAD_TIMEOUT_SECONDS = 3600.0  # for the response to a request with a streamed body
_IDLE_SECONDS = 30.0  # an idle connection is not reused after this time; the server keeps it open longer
_MAX_IDLE_CONNECTIONS = 64
_MAX_HEAD_BYTES = 1 << 20
_MAX_CONNECTIONS = 4096  # accepted from other nodes
_DRAIN_SECONDS = 10.0
_RESET_GRACE_SECONDS = 2.0  # for the previous active node to finish its requests
_LINGER_ZERO: Final = struct.pack("ii", 1, 0)  # the value of SO_LINGER (socket(7)): on, with a timeout of 0


def forwarded_listener_config(config: ListenerConfig) -> ListenerConfig:
    """Return the listener settings for forwarded requests. Checks that the original listener has made, such as size
    limits, are disabled.
    """
    settings = settings_when_forwarded(ListenerConfig)
    return replace(config, **settings, forwarded=True, http_idle_timeout=4 * _IDLE_SECONDS)


FORWARDED_LISTENER: Final = forwarded_listener_config(ListenerConfig())


class LeaderConnector(Protocol):
    """Connects to the process that handles forwarded requests."""

    async def connect_to_leader[P: asyncio.BaseProtocol](
        self, protocol: Callable[[], P]
    ) -> tuple[asyncio.Transport, P]:
        """Connect to the leader. Returns the same as ``loop.create_connection``. Raises OSError and StoreError."""


@record_class(slots=True, eq=False)
class _Connection:
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter
    idle_since: float  # loop time at which it became idle
    generation: int  # the forwarder's generation when it was opened
    used: bool = False


class RequestForwarder:
    """Forwards requests to the active node. On the active node, accepts them."""

    def __init__(self, connector: LeaderConnector) -> None:
        self._connector = connector
        self._server: Server | None = None
        self._idle: list[_Connection] = []
        self._busy: set[_Connection] = set()
        self._connecting: set[asyncio.Timeout] = set()
        self._generation = 0

    def reset(self, *, graceful: bool) -> None:
        """Close the connections to the previous active node after a leader change.

        With ``graceful``, in-flight requests get a moment to finish, as they can after a leadership transfer.
        """
        self._generation += 1
        for attempt in self._connecting:
            if not attempt.expired():
                attempt.reschedule(0.0)  # time out immediately
        self._close_idle()
        if not graceful:
            self._abort(self._busy)
        elif self._busy:
            asyncio.get_running_loop().call_later(_RESET_GRACE_SECONDS, self._abort, self._busy.copy())

    def _close_idle(self) -> None:
        for connection in self._idle:
            connection.writer.transport.abort()
        self._idle.clear()  # only now, because Python warns about a writer that is dropped while it is open

    def _abort(self, connections: set[_Connection]) -> None:
        """Abort those of ``connections`` that still have a request in flight."""
        for connection in connections & self._busy:
            _reset_connection(connection)

    async def send(self, request: HttpRequest, logical_request: LogicalRequest, term: int | None = None) -> Response:
        """Forward a request, for the leader of ``term`` only, and return the response even if it is an error.

        A read is retried if a reused connection fails. Raises NoActiveNode if the request was not started and can be
        sent again. If no response arrives, raises OutcomeUnknown, or Unavailable for a read.
        """
        raw_request, stream = _serialize_request(request, logical_request, term), logical_request.content
        client, is_write = request.protocol, logical_request.op not in READ_OPERATIONS
        had_no_limit, expect_body = client.has_no_limit, request.method != "HEAD"
        seconds = client.listener.max_request_duration + _RESPONSE_GRACE_SECONDS
        while True:
            connection = await (self._acquire_connection() if stream is None else self._connect())
            client.has_no_limit = had_no_limit or is_write
            reserve, reservation = partial(_reserve, request, logical_request), request.reservation
            try:
                async with asyncio.timeout(seconds if stream is None else _UPLOAD_TIMEOUT_SECONDS):
                    response = await self._exchange(connection, raw_request, stream, reserve, expect_body=expect_body)
            except (OSError, EOFError, TimeoutError, ValueError) as error:
                if is_write:
                    raise OutcomeUnknown("the active node did not respond") from error
                # The active node may have aborted its response as stalled while this node waited for memory.
                if connection.used or request.reservation is not reservation:
                    continue
                raise Unavailable("the active node did not respond, and nothing was read; try again") from error
            finally:
                client.has_no_limit = had_no_limit
            if response.status == 503 and response.headers.get(OUTCOME) == NOT_STARTED and stream is None:
                self._close_idle()  # each of them would cost another attempt
                raise NoActiveNode
            return _from_login_listener(response) if logical_request.login_listener else response

    async def _acquire_connection(self) -> _Connection:
        loop = asyncio.get_running_loop()
        while self._idle:
            connection = self._idle.pop()
            if loop.time() - connection.idle_since < _IDLE_SECONDS and not connection.reader.at_eof():
                return connection
            connection.writer.transport.abort()
        return await self._connect()

    async def _connect(self) -> _Connection:
        """Open a connection to the active node, and retry if the leader changes meanwhile. Raises NoActiveNode."""
        loop = asyncio.get_running_loop()
        while True:
            generation, reader = self._generation, asyncio.StreamReader(limit=_MAX_HEAD_BYTES)
            protocol = partial(asyncio.StreamReaderProtocol, reader)
            try:
                async with asyncio.timeout(_CONNECT_TIMEOUT_SECONDS) as attempt:
                    self._connecting.add(attempt)
                    try:
                        transport, stream_protocol = await self._connector.connect_to_leader(protocol)
                    finally:
                        self._connecting.discard(attempt)
            except (OSError, TimeoutError, StoreError) as error:
                if generation != self._generation:
                    continue
                raise NoActiveNode from error
            if generation == self._generation:
                return _Connection(
                    reader, asyncio.StreamWriter(transport, stream_protocol, reader, loop), loop.time(), generation
                )
            transport.abort()  # it is connected to the previous active node

    async def _exchange(
        self,
        connection: _Connection,
        raw_request: bytes,
        request_stream: AsyncIterator[bytes] | None,
        reserve: Callable[[int, CIMultiDict[str], int], Awaitable[None] | None],
        *,
        expect_body: bool,
    ) -> Response:
        """Send a serialized request and return the response, then release or abort the connection.

        ``request_stream`` is a streamed request body, and the response may arrive before it ends. ``expect_body`` is
        false for HEAD. Raises OSError, EOFError or ValueError, or the error of ``reserve``.
        """
        reader, writer = connection.reader, connection.writer
        self._busy.add(connection)
        keep_open = False
        sending: asyncio.Task[None] | None = None
        try:
            writer.write(raw_request)
            await writer.drain()
            if request_stream is not None:
                sending = asyncio.create_task(_send_chunks(writer, request_stream))
            raw = await reader.readuntil(b"\r\n\r\n")
            status, headers = _parse_response_head(raw)
            if headers.get("transfer-encoding") == "chunked":
                keep_open = True  # until the stream ends
                await anext(chunks := self._read_chunks(connection))
                return Response(status=status, stream=chunks, headers=_end_to_end_headers(headers))
            length = int(headers.get("content-length", 0))
            if (waiting := reserve(status, headers, length)) is not None:
                transport = cast("asyncio.Transport", writer.transport)
                transport.pause_reading()  # the body stays on the active node meanwhile
                await waiting
                if not transport.is_closing():
                    transport.resume_reading()
            content = await reader.readexactly(length) if expect_body else bytes(length)  # HEAD only reports the length
            if headers.get("connection") != "close" and sending is None:
                keep_open = True
                self._release_connection(connection)
            return Response(status=status, body=content, headers=_end_to_end_headers(headers))
        except asyncio.LimitOverrunError as error:
            raise ValueError("the response headers are too large") from error
        finally:
            if sending is not None:
                sending.cancel()
            if not keep_open:
                self._drop_connection(connection)

    def _release_connection(self, connection: _Connection) -> None:
        """Return a connection to the pool, or abort it if it is stale or the pool is full."""
        self._busy.discard(connection)
        connection.used, connection.idle_since = True, asyncio.get_running_loop().time()
        reusable = connection.generation == self._generation and not connection.writer.transport.is_closing()
        if reusable and len(self._idle) < _MAX_IDLE_CONNECTIONS:
            self._idle.append(connection)
        else:
            connection.writer.transport.abort()

    def _drop_connection(self, connection: _Connection) -> None:
        self._busy.discard(connection)
        _reset_connection(connection)

    async def _read_chunks(self, connection: _Connection) -> AsyncIterator[bytes]:
        """Yield the chunks of a response (RFC 9112, section 7.1) as they arrive.

        Raises ConnectionResetError if the response is truncated, so that the client's response is visibly incomplete
        too.
        """
        reader = connection.reader
        try:
            yield b""  # for ``_exchange``: from here on, closing the generator drops the connection
            while True:
                reading = asyncio.ensure_future(reader.readline())
                try:
                    while not (await asyncio.wait({reading}, timeout=1.0))[0]:
                        yield b""  # no data yet: lets the caller check whether the client is still there
                finally:
                    reading.cancel()
                size = int(reading.result().strip() or b"x", 16)
                if not size:
                    return
                yield (await reader.readexactly(size + 2))[:-2]
        except (OSError, EOFError, ValueError) as error:
            raise ConnectionResetError(
                "the active node closed the connection before the response was complete"
            ) from error
        finally:
            self._drop_connection(connection)

    # On the active node

    def serve(self, cluster: ClusterNode) -> None:
        """Start accepting forwarded requests on the cluster port. A sender that is no longer a member gets 503."""

        async def handle(request: HttpRequest) -> HttpResponse:
            transport = request.protocol.transport
            if transport is not None and cluster.is_outdated(transport):
                response = build_error_response(503, ["the active node has a new cluster certificate; try again"])
                response.headers[OUTCOME] = NOT_STARTED  # so a member sends it again, on a new connection
                response.force_close()
                return response
            # Not 403, which would make clients discard their tokens. The sender was a member until a moment ago.
            rejection = (
                503,
                ["the node that received the request is no longer a member of the cluster: use another node"],
            )
            try:
                is_member = transport is not None and cluster.find_member(transport) is not None
            except StoreError:
                is_member, rejection = False, (503, NotActive().messages)
            if is_member:
                return await handle_forwarded_request(request, cluster.handle_forwarded)
            response = build_error_response(*rejection)
            response.force_close()
            return response

        self._server = Server(handle, FORWARDED_LISTENER, _MAX_CONNECTIONS)
        self._server.start()
        cluster.set_forwarding_protocol(self._server)

    async def close(self) -> None:
        """Let the accepted requests finish, then close all forwarding connections."""
        if self._server is not None:
            await self._server.drain(_DRAIN_SECONDS)
        self.reset(graceful=False)


def _from_login_listener(response: Response) -> Response:
    """Return the response to a request from a login listener. Raises Unavailable if the active node is too old."""
    if response.status == 404 and _LOGIN_LISTENER_HEADER not in response.headers:
        raise Unavailable("the active node runs a version without login listeners: finish the upgrade of the cluster")
    response.headers = {name: value for name, value in response.headers.items() if name != _LOGIN_LISTENER_HEADER}
    return response


def _reserve(
    request: HttpRequest, logical_request: LogicalRequest, status: int, headers: CIMultiDict[str], size: int
) -> Awaitable[None] | None:
    """Apply and remove the active node's headers about memory, and reserve it if the response can wait."""
    is_anonymous = headers.popone(response_memory.ANONYMOUS, "") or status >= 400  # errors never have the header
    logical_request.outcome.authorized = bool(logical_request.token) and not is_anonymous
    if not headers.popone(response_memory.REPEATABLE, ""):
        return None
    owner = response_memory.presumed_owner(logical_request)
    return response_memory.reserve(request, owner, logical_request.remote_address, size)


def _reset_connection(connection: _Connection) -> None:
    """Reset a connection and discard its unsent data. Otherwise the request could still be delivered after a network
    partition heals, when its client has been told that it failed.
    """
    transport = connection.writer.transport
    if not transport.is_closing() and (connected := transport.get_extra_info("socket")) is not None:
        with suppress(OSError):  # the socket of a TLS transport can be closed before the transport is
            connected.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER_ZERO)
    transport.abort()


def _serialize_request(request: HttpRequest, logical_request: LogicalRequest, term: int | None) -> bytes:
    """Serialize a request for forwarding, without hop-by-hop headers and with the forwarding headers."""
    body = request.body
    prefix = _LOGIN_LISTENER_PREFIX if logical_request.login_listener else ""
    lines = [f"{request.method} {prefix}{request.raw_path} HTTP/1.1"]
    lines += [
        f"{name}: {value}"
        for name, value in request.headers.items()
        if (lower_name := name.lower()) not in _HOP_BY_HOP_HEADERS and lower_name not in _FORWARDING_HEADERS
    ]
    if "Host" not in request.headers:  # HTTP/1.0 does not require it
        lines.append("Host: ")
    lines.append(f"{_LIMIT_HEADER}: {math.ceil(request.protocol.listener.max_request_duration * 1000)}")
    peer = request.protocol.peername
    port = peer[1] if isinstance(peer, tuple) else 0
    lines.append(f"{_CLIENT_HEADER}: {logical_request.remote_address} {port}")
    if logical_request.peer_certificates:
        encoded = ",".join(base64.b64encode(certificate).decode() for certificate in logical_request.peer_certificates)
        lines.append(f"{_CERTIFICATES_HEADER}: {encoded}")
    lines.append(f"{_REQUEST_ID_HEADER}: {logical_request.id}")
    if term is not None:
        lines.append(f"{_TERM_HEADER}: {term}")
    if logical_request.content is not None:
        lines.append("Transfer-Encoding: chunked")
    elif body:
        lines.append(f"Content-Length: {len(body)}")
    return "\r\n".join([*lines, "", ""]).encode("utf-8", "surrogateescape") + body


async def _send_chunks(writer: asyncio.StreamWriter, chunks: AsyncIterator[bytes]) -> None:
    """Send a body with chunked encoding (RFC 9112, section 7.1). Abort the connection if ``chunks`` fails."""
    try:
        async for chunk in chunks:
            if chunk:
                writer.write(b"%x\r\n%b\r\n" % (len(chunk), chunk))
                await writer.drain()
        writer.write(b"0\r\n\r\n")
    except Exception:
        writer.transport.abort()


def _parse_response_head(raw: bytes) -> tuple[int, CIMultiDict[str]]:
    """Parse the status code and headers of a response. Raises ValueError."""
    first, *lines = raw.decode("utf-8", "surrogateescape").split("\r\n")
    headers: CIMultiDict[str] = CIMultiDict()
    for line in filter(None, lines):
        name, _, value = line.partition(":")
        headers.add(name, value.strip())
    return int(first.partition(" ")[2][:3]), headers


def _end_to_end_headers(headers: CIMultiDict[str]) -> dict[str, str]:
    """Return the response headers to pass on to the client: all except hop-by-hop headers and ``Date``."""
    return {
        name: value for name, value in headers.items() if name.lower() not in _HOP_BY_HOP_HEADERS and name != "Date"
    }


def _parse_number(text: str) -> int | None:
    """Parse a forwarding header. Returns None if it is missing or malformed."""
    return int(text) if text.isdecimal() and len(text) <= _MAX_NUMBER_DIGITS else None


async def handle_forwarded_request(request: HttpRequest, handle: Handle) -> HttpResponse:
    """Handle a forwarded request as if the client had sent it to this node, by restoring its address, certificates and
    request ID.
    """
    headers = request.headers
    address, _, port = headers.get(_CLIENT_HEADER, "").rpartition(" ")  # a client on a Unix socket has no address
    certificates = tuple(
        base64.b64decode(encoded) for encoded in headers.get(_CERTIFICATES_HEADER, "").split(",") if encoded
    )
    request.protocol.set_client(address, int(port or 0), certificates)
    request_id = headers.get(_REQUEST_ID_HEADER, "")
    request.term = _parse_number(headers.get(_TERM_HEADER, ""))
    request.protocol.forwarded_limit = (_parse_number(headers.get(_LIMIT_HEADER, "")) or 0) / 1000
    request.headers = CIMultiDictProxy(
        CIMultiDict((name, value) for name, value in headers.items() if name.lower() not in _FORWARDING_HEADERS)
    )
    if not request.raw_path.startswith(_LOGIN_LISTENER_PREFIX):
        return await handle(request, request_id)
    request.raw_path, request.from_login_listener = request.raw_path.removeprefix(_LOGIN_LISTENER_PREFIX), True
    response = await handle(request, request_id)
    response.headers[_LOGIN_LISTENER_HEADER] = "true"
    return response
