"""WebSockets (RFC 6455), for clients that prefer them to a streaming response."""

import asyncio
import base64
import hashlib
from collections.abc import AsyncIterator, Mapping
from typing import TYPE_CHECKING, Final, override

from .http_request import HTTP_1_1, HttpRequest
from .response import StreamingResponse

if TYPE_CHECKING:
    from websockets.protocol import Protocol

_HANDSHAKE_GUID: Final = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"  # section 1.3
_GOING_AWAY: Final = 1001  # section 7.4.1
_MAX_MESSAGE_BYTES: Final = 4096  # clients are not expected to send messages
_MAX_UNSENT_BYTES: Final = 1 << 20
_PING_SECONDS: Final = 30.0  # proxies close connections that are idle for longer


def accept(request: HttpRequest) -> str:
    """Return the Sec-WebSocket-Accept value for a valid opening handshake (section 4.2), or else an empty string."""
    headers = request.headers
    if (
        request.method != "GET"
        or request.version != HTTP_1_1
        or headers.get("Upgrade", "").strip().lower() != "websocket"
        or "upgrade" not in headers.get("Connection", "").lower()
        or headers.get("Sec-WebSocket-Version") != "13"
    ):
        return ""
    key = headers.get("Sec-WebSocket-Key", "").encode("utf-8", "surrogateescape")
    try:
        if len(base64.b64decode(key, validate=True)) != 16:
            return ""
    except ValueError:
        return ""
    return base64.b64encode(hashlib.sha1(key + _HANDSHAKE_GUID, usedforsecurity=False).digest()).decode()


class WebSocket(StreamingResponse):
    """A response that upgrades the connection to a WebSocket, and sends each of ``pieces`` as a text message."""

    __slots__ = ()

    def __init__(self, accepted: str, pieces: AsyncIterator[bytes], headers: Mapping[str, str]) -> None:
        super().__init__(101, pieces, {**headers, "Sec-WebSocket-Accept": accepted})

    @override
    async def _stream(self, request: HttpRequest) -> None:
        """Complete the upgrade, then send messages and keep-alive pings until the stream ends or the client
        disconnects.
        """
        websocket = await asyncio.to_thread(_create_protocol)
        transport, connection = self._require_transport(request), request.protocol

        def transmit() -> None:
            for data in websocket.data_to_send():
                if data:
                    transport.write(data)
                else:
                    transport.close()

        def receive(data: bytes) -> None:
            if data:
                websocket.receive_data(data)
            else:
                websocket.receive_eof()
            websocket.events_received()  # discard them: pings already have their pongs, and messages are ignored
            transmit()
            if not transport.is_closing() and transport.get_write_buffer_size() > _MAX_UNSENT_BYTES:
                transport.abort()  # the client sends pings, and does not read the pongs

        connection.outbox.flush()
        self.keep_alive = True  # the head must not say that the connection closes
        transport.write(self._serialize_head(request, ""))
        self.keep_alive = False
        connection.switch_protocol(receive)
        last_sent_at = connection.loop.time()
        async for piece in self._pieces:
            if transport.is_closing() or connection.half_closed:
                return
            if piece:
                websocket.send_text(piece)
            elif connection.loop.time() - last_sent_at > _PING_SECONDS:
                websocket.send_ping(b"")
            else:
                continue
            last_sent_at = connection.loop.time()
            transmit()
            if connection.writing_paused:
                await self._wait_for_drain(request, transport)
        if not transport.is_closing():
            websocket.send_close(_GOING_AWAY)
            transmit()


def _create_protocol() -> Protocol:
    """Create the server side of a sans-I/O WebSocket protocol."""
    from websockets.protocol import Protocol, Side  # slow to import, and few servers need it

    return Protocol(Side.SERVER, max_size=_MAX_MESSAGE_BYTES)
