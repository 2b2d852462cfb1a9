"""gRPC over an HTTP/2 connection: the server's calls to a plugin, and the plugin's calls back to the server.

``grpcio`` cannot be used, because its TLS library rejects the P-521 certificates that plugins present.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextvars import ContextVar
from enum import IntEnum
from typing import Any
from urllib.parse import quote, unquote
from weakref import WeakSet

from hpack import NeverIndexedHeaderTuple

from ..common.errors import CaveauError, forget_traceback
from ..framework.formats.protobuf import Message
from .http2 import Connection, Headers, Stream
from .proto import Method

type Handlers = Mapping[Method[Any, Any], Callable[[Any], Awaitable[Message]]]
"""The methods of a service. Each handler takes its method's request message, and returns the response message."""

MAX_MESSAGE_BYTES = 32 << 20
"""The limit for a message from a plugin."""

_PREFIX_BYTES = 5  # before each message: a compression flag, and the length
_MAX_STATUS_MESSAGE_LENGTH = 2000
_CALL_ID_HEADER = b"snapshot_id"  # the only metadata that the SDK copies from a request to its storage calls
_RESPONSE_HEADERS = ((b":status", b"200"), (b"content-type", b"application/grpc"))
_log = logging.getLogger(__name__)

parent_call_id: ContextVar[str] = ContextVar("parent_call_id", default="")
"""In a handler: the ``call_id`` of the call that the plugin is working on. Empty with older versions of the SDK."""


class Status(IntEnum):
    """The gRPC status codes that are used here."""

    OK = 0
    UNKNOWN = 2
    DEADLINE_EXCEEDED = 4
    RESOURCE_EXHAUSTED = 8
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14


class RpcError(Exception):
    """A call that did not produce a response. ``code`` is its gRPC status code."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code = code


async def call[RequestT: Message, ResponseT: Message](
    connection: Connection,
    method: Method[RequestT, ResponseT],
    request: RequestT,
    timeout_seconds: float,
    *,
    multiplex_id: str = "",
    call_id: str = "",
) -> ResponseT:
    """Make a unary call. A timeout or the cancellation of the caller also cancels the call in the plugin.

    ``multiplex_id`` selects an instance in a multiplexed plugin. For ``call_id``, see ``parent_call_id``. Raises
    RpcError, and ValueError if the response is malformed.
    """
    try:
        async with asyncio.timeout(timeout_seconds):
            stream = await connection.open_stream(_request_headers(method.path, multiplex_id, call_id))
            try:
                await send_message(stream, request, end_stream=True)
                response = await _receive_last_message(stream)
            finally:
                stream.close()
    except TimeoutError:
        raise RpcError(Status.DEADLINE_EXCEEDED, f"no response within {timeout_seconds:g} seconds") from None
    except ConnectionError as error:
        raise RpcError(Status.UNAVAILABLE, str(error)) from None
    status = stream.headers.get(b"grpc-status")
    if status is None:
        raise RpcError(Status.INTERNAL, "the response has no status")
    if status != b"0" or response is None:
        details = unquote(stream.headers.get(b"grpc-message", b"").decode(errors="replace"))
        raise RpcError(int(status) if status.isdigit() else Status.UNKNOWN, details or "the response is empty")
    return method.response.decode(response)


async def start_streaming_call(connection: Connection, method: Method[Any, Any]) -> Stream:
    """Start a call whose messages are exchanged with ``send_message`` and ``receive_messages``. Raises
    ConnectionError."""
    return await connection.open_stream(_request_headers(method.path))


async def send_message(stream: Stream, message: Message, *, end_stream: bool = False) -> None:
    await stream.send_data(_length_prefixed(message), end_stream=end_stream)


async def receive_messages(stream: Stream) -> AsyncIterator[bytes]:
    """Yield serialized messages until the peer has finished. Raises RpcError and ConnectionError."""
    buffer = bytearray()
    while data := await stream.receive():
        buffer += data
        while len(buffer) >= _PREFIX_BYTES:
            size = int.from_bytes(buffer[1:_PREFIX_BYTES])
            if buffer[0]:
                raise RpcError(Status.INTERNAL, "a message is compressed")
            if size > MAX_MESSAGE_BYTES:
                raise RpcError(Status.RESOURCE_EXHAUSTED, f"a message is larger than {MAX_MESSAGE_BYTES >> 20} MiB")
            if len(buffer) < _PREFIX_BYTES + size:
                break
            message = bytes(memoryview(buffer)[_PREFIX_BYTES : _PREFIX_BYTES + size])
            del buffer[: _PREFIX_BYTES + size]
            yield message
    if buffer:
        raise RpcError(Status.INTERNAL, "a message is truncated")


class Service:
    """Serves unary methods on any number of connections."""

    def __init__(self, handlers: Handlers) -> None:
        self._methods = {method.path: (method, handler) for method, handler in handlers.items()}
        self._connections = WeakSet[Connection]()

    def create_connection(self) -> Connection:
        """Return the asyncio protocol for a new connection."""
        connection = Connection(self._serve_call)
        self._connections.add(connection)
        return connection

    def close(self) -> None:
        """Close all connections, which cancels their calls."""
        for connection in [*self._connections]:
            connection.close()

    async def _serve_call(self, stream: Stream) -> None:
        """Handle one gRPC call from a plugin. Exceptions are reported as the gRPC status in the trailers."""
        path = stream.headers.get(b":path", b"").decode(errors="replace")
        parent_call_id.set(stream.headers.get(_CALL_ID_HEADER, b"").decode(errors="replace"))
        response, status, details = b"", int(Status.OK), ""
        try:
            request = await _receive_last_message(stream)
            if path not in self._methods:
                raise RpcError(Status.UNIMPLEMENTED, f"this server has no method {path}")
            method, handler = self._methods[path]
            response = _length_prefixed(await handler(method.request.decode(request or b"")))
        except RpcError as error:
            status, details = error.code, str(error)
        except (CaveauError, ValueError) as error:
            status, details = Status.UNKNOWN, str(error)
            forget_traceback(error)
        except Exception:
            _log.exception("the request %s of a plugin failed", path)
            status, details = Status.INTERNAL, "internal error; the server's log has the details"
        trailers = [(b"grpc-status", b"%d" % status)]
        if details:
            escaped = quote(details[:_MAX_STATUS_MESSAGE_LENGTH], safe=" :/,.()'", errors="replace")
            trailers.append((b"grpc-message", escaped.encode()))
        stream.send_headers(_RESPONSE_HEADERS)
        await stream.send_data(response)
        stream.send_headers(trailers, end_stream=True)


async def _receive_last_message(stream: Stream) -> bytes | None:
    """Read a stream to its end, and return its message, or None if it has none."""
    last_message = None
    async for message in receive_messages(stream):
        last_message = message
    return last_message


def _length_prefixed(message: Message) -> bytes:
    """Serialize a message with gRPC framing: an uncompressed flag byte and a four-byte length, followed by the
    payload.
    """
    serialized = message.encode()
    return b"\x00%b%b" % (len(serialized).to_bytes(4), serialized)


def _request_headers(path: str, multiplex_id: str = "", call_id: str = "") -> Headers:
    """Return the HTTP/2 headers for a call to the gRPC method ``path``. If given, ``multiplex_id`` selects the plugin
    instance, and ``call_id`` identifies this call.
    """
    headers = [
        (b":method", b"POST"), (b":scheme", b"https"), (b":path", path.encode()), (b":authority", b"localhost"),
        (b"content-type", b"application/grpc"), (b"te", b"trailers"),
    ]  # fmt: skip
    if multiplex_id:
        headers.append((b"multiplex_id", multiplex_id.encode()))
    if call_id:  # each value is used once, and would only fill the header compression table
        headers.append(NeverIndexedHeaderTuple(_CALL_ID_HEADER, call_id.encode()))
    return headers
