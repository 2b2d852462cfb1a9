"""The body of a request, which can be read while it arrives."""

import asyncio
from typing import Self

_MAX_BUFFER_BYTES = 64 << 10
"""Reading from the client pauses while more than this many bytes are buffered."""
_CHUNK_OVERHEAD_BYTES = 64  # Python's memory overhead per chunk


class RequestBody:
    """A request body stream, with methods like those of ``aiohttp.StreamReader``. ``total_bytes`` counts received
    bytes.
    """

    __slots__ = ("_buffered_bytes", "_ended", "_error", "_paused", "_pieces", "_transport", "_waiter", "total_bytes")

    def __init__(self, transport: asyncio.Transport | None) -> None:
        """Create a body that arrives over ``transport``, or an empty one if that is None."""
        self._transport = transport
        self._pieces: list[bytes] = []
        self._buffered_bytes = 0  # size of the buffered chunks, including overhead
        self._ended = transport is None
        self._paused = False
        self._error: Exception | None = None
        self._waiter: asyncio.Future[None] | None = None
        self.total_bytes = 0

    def feed(self, data: bytes, *, ended: bool) -> None:
        """Append received data, pausing the transport if the buffer is full. ``ended`` marks the last part."""
        if data:
            self._pieces.append(data)
            self._buffered_bytes += len(data) + _CHUNK_OVERHEAD_BYTES
            self.total_bytes += len(data)
        self._ended = ended
        if not ended and self._buffered_bytes > _MAX_BUFFER_BYTES and self._transport is not None:
            self._paused = True
            self._transport.pause_reading()
        self._wake()

    def set_exception(self, error: Exception) -> None:
        """Make readers of the body raise ``error``. This has no effect on a complete body."""
        if not self._ended:
            self._error = error
            self._wake()

    def is_eof(self) -> bool:
        """Return whether the whole body has arrived."""
        return self._ended

    def at_eof(self) -> bool:
        """Return whether the whole body has arrived and been read."""
        return self._ended and not self._pieces

    def peek(self) -> bytes:
        """Return the buffered data without clearing it."""
        return b"".join(self._pieces)

    def read_nowait(self) -> bytes:
        """Return and clear the buffered data, and resume reading if it was paused."""
        data = self._pieces[0] if len(self._pieces) == 1 else b"".join(self._pieces)
        self._pieces.clear()
        self._buffered_bytes = 0
        if self._paused and self._transport is not None:
            self._paused = False
            self._transport.resume_reading()
        return data

    async def readany(self) -> bytes:
        """Wait for data and return it. Returns empty bytes at the end of the body."""
        while not (self._pieces or self._ended or self._error):
            await self._wait_for_data()
        if self._error is not None:
            raise self._error
        return self.read_nowait()

    async def wait_until_buffered(self) -> None:
        """Wait until the whole body has arrived or the buffer is full, without consuming anything."""
        while not (self._paused or self._ended or self._error):
            await self._wait_for_data()
        if self._error is not None:
            raise self._error

    async def _wait_for_data(self) -> None:
        """Wait until data, the end of the body or an error arrives."""
        self._waiter = asyncio.get_running_loop().create_future()
        try:
            await self._waiter
        finally:
            self._waiter = None

    async def read(self) -> bytes:
        return b"".join([piece async for piece in self])

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> bytes:
        if not (piece := await self.readany()):
            raise StopAsyncIteration
        return piece

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)


NO_BODY = RequestBody(None)
