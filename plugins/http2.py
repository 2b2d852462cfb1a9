"""Connects the ``h2`` library to asyncio, for both ends of an HTTP/2 connection.

``h2`` does the framing and header compression, checks the protocol, and accounts for flow control. This module waits
for flow control windows, and passes each stream's data to the task that reads it.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, cast, override

from h2 import events
from h2.config import H2Configuration
from h2.connection import ConnectionInputs, H2Connection, H2ConnectionStateMachine
from h2.errors import ErrorCodes
from h2.exceptions import NoAvailableStreamIDError, ProtocolError
from h2.settings import SettingCodes, Settings

from ..framework.concurrency.tasks import Group

type Headers = Sequence[tuple[bytes, bytes]]
type StreamHandler = Callable[[Stream], Coroutine[Any, Any, None]]

MAX_INBOUND_STREAMS = 256
STREAM_WINDOW_BYTES = 1 << 20
_CONNECTION_WINDOW_BYTES = 1 << 24
_MAX_HEADER_LIST_BYTES = 1 << 16
_PING_ACK_DELAY_SECONDS = 0.05
_PING_FRAME_BYTES = 17
_MAX_BYTES_PER_STEP = 1 << 18  # framing and encrypting a large message in one step would block the event loop


class _DrainingStateMachine(H2ConnectionStateMachine):
    """Lets open streams finish after a GOAWAY frame (RFC 9113, section 6.8). ``h2`` would reject all further frames."""

    @override
    def process_input(self, input_: ConnectionInputs) -> list[events.Event]:
        return [] if input_ is ConnectionInputs.RECV_GOAWAY else super().process_input(input_)


class Stream:
    """A request and its response. ``headers`` has the headers and trailers received so far."""

    def __init__(self, connection: Connection, stream_id: int) -> None:
        self.id = stream_id
        self.headers: dict[bytes, bytes] = {}
        self._connection = connection
        self._unread = deque[events.DataReceived]()
        self._readable = asyncio.Event()
        self._peer_finished = False
        self._error = ""  # why the stream was closed, once it is
        self._handler: asyncio.Task[None] | None = None

    def send_headers(self, headers: Headers, *, end_stream: bool = False) -> None:
        """Send response headers or trailers. Does nothing if the stream is closed."""
        if not self._error:
            self._connection._h2.send_headers(self.id, headers, end_stream=end_stream)
            self._connection._schedule_flush()

    async def send_data(self, data: bytes, *, end_stream: bool = False) -> None:
        """Send data as fast as flow control allows. If the stream is closed, the rest is dropped: the peer may have
        responded early, so it is ``receive`` that reports whether the exchange failed."""
        connection, h2 = self._connection, self._connection._h2
        offset = last_pause = 0
        while offset < len(data) and not self._error:
            size = min(h2.local_flow_control_window(self.id), h2.max_outbound_frame_size, _MAX_BYTES_PER_STEP)
            if size <= 0 or connection._writing_paused:
                await connection._wait_for_capacity()
                continue
            h2.send_data(self.id, data[offset : offset + size], end_stream=end_stream and offset + size >= len(data))
            connection._schedule_flush()
            offset += size
            if offset - last_pause >= _MAX_BYTES_PER_STEP:
                last_pause = offset
                await asyncio.sleep(0)

    async def receive(self) -> bytes:
        """Return the next piece of data, or b"" once the peer has finished. Raises ConnectionError if the stream was
        reset or the connection lost before that."""
        while True:
            while self._unread:
                event = self._unread.popleft()
                self._connection._acknowledge(event)
                if event.data:
                    return event.data
            if self._peer_finished:
                return b""
            if self._error:
                raise ConnectionError(self._error)
            self._readable.clear()
            await self._readable.wait()

    def close(self) -> None:
        """Release the stream. If it is still open in either direction, it is reset, which cancels the peer's work."""
        connection = self._connection
        h2_stream = connection._h2.streams.get(self.id)
        if not self._error and h2_stream is not None and not h2_stream.closed:
            connection._h2.reset_stream(self.id, ErrorCodes.CANCEL)
            connection._schedule_flush()
        self._error = self._error or "the stream is closed"
        while self._unread:
            connection._acknowledge(self._unread.popleft())
        connection._remove(self)

    def _abort(self, reason: str) -> None:
        """Fail the stream because of the peer or the connection, and cancel its handler."""
        self._error = self._error or reason
        self._readable.set()
        if self._handler is not None:
            self._handler.cancel()


class Connection(asyncio.Protocol):
    """With a ``handler``, this is a server, which runs it in a new task for each stream. Otherwise it is a client."""

    def __init__(self, handler: StreamHandler | None = None) -> None:
        is_client = handler is None
        self._handler = handler
        # h2 closes the whole connection if a header value starts or ends with a space, as gRPC's error messages may.
        # Its checks protect proxies; here, received headers are only looked up by name, and ``rpc`` builds the others.
        self._h2 = H2Connection(
            H2Configuration(
                client_side=is_client,
                validate_inbound_headers=False,
                normalize_inbound_headers=False,
                validate_outbound_headers=False,
                normalize_outbound_headers=False,
            )
        )
        self._h2.state_machine = _DrainingStateMachine()
        self._h2.local_settings = Settings(
            client=is_client,
            initial_values={
                SettingCodes.ENABLE_PUSH: 0,
                SettingCodes.INITIAL_WINDOW_SIZE: STREAM_WINDOW_BYTES,
                SettingCodes.MAX_CONCURRENT_STREAMS: MAX_INBOUND_STREAMS,
                SettingCodes.MAX_HEADER_LIST_SIZE: _MAX_HEADER_LIST_BYTES,
            },
        )
        self._transport: asyncio.Transport | None = None
        self._streams: dict[int, Stream] = {}
        self._handlers = Group()
        self._capacity_changed = asyncio.Event()
        self._writing_paused = self._flush_scheduled = False
        self._close_reason = ""  # set as soon as no more streams can be opened

    @property
    def is_open(self) -> bool:
        """Whether new streams can be opened."""
        return self._transport is not None and not self._close_reason and not self._transport.is_closing()

    async def open_stream(self, headers: Headers) -> Stream:
        """Start a request, once the peer's limit of concurrent streams allows it. The caller must close the stream.
        Raises ConnectionError."""
        while self.is_open and len(self._streams) >= self._h2.remote_settings.max_concurrent_streams:
            await self._wait_for_capacity()
        if not self.is_open:
            raise ConnectionError(self._close_reason or "the connection is closed")
        try:
            stream_id = self._h2.get_next_available_stream_id()
        except NoAvailableStreamIDError:
            self._close_reason = "the connection has run out of stream IDs"
            raise ConnectionError(self._close_reason) from None
        self._h2.send_headers(stream_id, headers)
        self._schedule_flush()
        stream = self._streams[stream_id] = Stream(self, stream_id)
        return stream

    def close(self, reason: str = "the connection was closed") -> None:
        """Close the connection immediately, and fail all of its streams."""
        self._close_reason = self._close_reason or reason
        transport, self._transport = self._transport, None
        for stream in self._streams.values():
            stream._abort(self._close_reason)
        self._capacity_changed.set()
        if transport is not None:
            transport.abort()

    # Callbacks of asyncio

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start the HTTP/2 connection: send the initial settings, and enlarge the connection's flow-control window."""
        self._transport = cast(asyncio.Transport, transport)  # uvloop's transports have a different base class
        self._h2.initiate_connection()
        self._h2.increment_flow_control_window(_CONNECTION_WINDOW_BYTES - self._h2.inbound_flow_control_window)
        self._flush()

    @override
    def connection_lost(self, error: Exception | None) -> None:
        """Drop the lost transport, and close the connection with its streams."""
        self._transport = None
        self.close()

    @override
    def pause_writing(self) -> None:
        self._writing_paused = True

    @override
    def resume_writing(self) -> None:
        """Wake the senders that are waiting, now that the transport's write buffer has drained."""
        self._writing_paused = False
        self._capacity_changed.set()

    @override
    def data_received(self, data: bytes) -> None:
        """Parse incoming HTTP/2 frames, send the protocol's replies, and dispatch the resulting events. A protocol
        error closes the connection.
        """
        if self._transport is None:
            return
        self._flush()  # so that the output below is only the reaction to this data
        try:
            received_events = self._h2.receive_data(data)
        except (ProtocolError, ValueError) as error:
            self._flush()  # h2 has queued a GOAWAY frame with the error code
            self.close(f"the peer does not speak HTTP/2: {error}")
            return
        if output := self._h2.data_to_send():
            # Go estimates the bandwidth with a PING after every call, unless one is outstanding. Acknowledging it late
            # saves those frames and their writes.
            pings = sum(isinstance(event, events.PingReceived) for event in received_events)
            if len(output) == pings * _PING_FRAME_BYTES:
                asyncio.get_running_loop().call_later(_PING_ACK_DELAY_SECONDS, self._write, output)
            else:
                self._write(output)
        for event in received_events:
            self._handle_event(event)

    def _handle_event(self, event: events.Event) -> None:
        """Apply one ``h2`` event: accept a new stream, pass headers, data, an end or a reset to its stream, wake
        blocked senders, or handle GOAWAY.
        """
        stream = self._streams.get(getattr(event, "stream_id", 0))
        match event:
            case events.RequestReceived():
                self._accept_stream(event)
            case events.ResponseReceived() | events.TrailersReceived() if stream is not None:
                stream.headers.update(cast(Headers, event.headers))
            case events.DataReceived() if stream is not None:
                stream._unread.append(event)
                stream._readable.set()
            case events.DataReceived():  # the stream is closed, but the data counts against the connection's window
                self._acknowledge(event)
            case events.StreamEnded() if stream is not None:
                stream._peer_finished = True
                stream._readable.set()
            case events.StreamReset() if stream is not None:
                stream._abort(f"the call was cancelled (HTTP/2 error {int(event.error_code or 0)})")
                self._capacity_changed.set()
            case events.WindowUpdated() | events.RemoteSettingsChanged():
                self._capacity_changed.set()
            case events.ConnectionTerminated():
                self._handle_goaway(event)

    def _accept_stream(self, event: events.RequestReceived) -> None:
        """Create a stream for an incoming request and start its handler. Ignore the request if there is no handler."""
        if self._handler is None or self._transport is None:
            return
        stream = self._streams[event.stream_id] = Stream(self, event.stream_id)
        stream.headers.update(cast(Headers, event.headers))
        stream._handler = self._handlers.spawn(self._handler(stream))
        stream._handler.add_done_callback(lambda _: stream.close())  # also if it is cancelled before it starts

    def _handle_goaway(self, event: events.ConnectionTerminated) -> None:
        """Stop opening streams, and fail those that the peer will not process. The others may still finish."""
        details = (event.additional_data or b"")[:200].decode(errors="replace")
        self._close_reason = details or "the peer closed the connection"
        if self._handler is None:
            for stream in self._streams.values():
                if stream.id > (event.last_stream_id or 0):
                    stream._abort(self._close_reason)
        self._capacity_changed.set()
        if not self._streams:
            self.close()

    def _remove(self, stream: Stream) -> None:
        """Forget a closed stream. After a GOAWAY frame, the last one closes the connection."""
        self._streams.pop(stream.id, None)
        stream._handler = None
        self._capacity_changed.set()
        if self._close_reason and not self._streams:
            self._flush()
            self.close()

    def _acknowledge(self, event: events.DataReceived) -> None:
        """Let the peer send more. This happens when data is read, so the windows limit how much is buffered."""
        if self._transport is not None:
            self._h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            self._schedule_flush()

    async def _wait_for_capacity(self) -> None:
        """Wait until a window, the number of streams or the state of the transport changes. Callers check again."""
        self._capacity_changed.clear()
        await self._capacity_changed.wait()

    def _schedule_flush(self) -> None:
        """Send the frames that are queued in this step of the event loop in a single write."""
        if not self._flush_scheduled:
            self._flush_scheduled = True
            asyncio.get_running_loop().call_soon(self._flush)

    def _flush(self) -> None:
        """Write the frames that ``h2`` has queued to the transport."""
        self._flush_scheduled = False
        if data := self._h2.data_to_send():
            self._write(data)

    def _write(self, data: bytes) -> None:
        if self._transport is not None and not self._transport.is_closing():
            self._transport.write(data)
