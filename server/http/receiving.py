"""The receiving side of an HTTP connection, which turns incoming data into requests."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, cast, override

from ..config import ListenerConfig
from .client_socket import ClientSocket
from .http_request import HttpRequest, RequestConnection
from .parsing import BadHttp, RequestParser
from .request_body import NO_BODY, RequestBody

if TYPE_CHECKING:
    from .head_cache import HeadCache

_LINGER_SECONDS = 10.0
"""How long the rest of a request is read and discarded, so that the client receives its last response."""
_MAX_LINGER_SECONDS = 60.0  # the overall limit if data keeps arriving


class RequestReceiver(ClientSocket):
    """Parses incoming data into requests, one at a time. Pipelined data is buffered, and reading pauses meanwhile.

    ``is_handling`` is true while a request is being handled. ``next_request`` is the next one, or an error to respond
    with.
    """

    __slots__ = (
        "_arriving_since", "_body", "_discarding", "_head_cache", "_parser", "_switched_to", "_unread",
        "_waiter", "is_handling", "next_request",
    )  # fmt: skip

    def __init__(
        self, loop: asyncio.AbstractEventLoop, head_cache: HeadCache, behind_proxy: tuple[str, int] | None
    ) -> None:
        super().__init__(loop, behind_proxy)
        self._head_cache = head_cache
        self.is_handling = False
        self.next_request: HttpRequest | BadHttp | None = None
        self._parser = RequestParser()
        self._unread = b""  # data that arrived after the next request
        self._arriving_since = 0.0  # when the current request started to arrive, or 0
        self._body: RequestBody = NO_BODY  # the body of the last request
        self._discarding = False  # whether further data is ignored, because no more requests will be handled
        self._switched_to: Callable[[bytes], object] | None = None
        self._waiter: asyncio.Future[None] | None = None

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Set up the connection, and start the timeout for receiving its first request."""
        super().connection_made(transport)
        self._arriving_since = self.loop.time()

    @override
    def connection_lost(self, exc: BaseException | None) -> None:
        """Fail any read of the request body with ConnectionResetError, signal EOF to an upgraded protocol, and wake the
        task that is waiting for a request.
        """
        super().connection_lost(exc)
        self._body.set_exception(ConnectionResetError("the client has closed the connection"))
        if self._switched_to is not None:
            self._switched_to(b"")
        self._wake()

    @override
    def data_received(self, data: bytes) -> None:
        """Turn incoming bytes into a request, from the head cache if possible, or pass them to the upgraded protocol.
        Malformed HTTP is rejected.
        """
        if self.idle and (cached_request := self._head_cache.lookup(data, cast("RequestConnection", self))) is not None:
            self._arriving_since = 0.0
            self.set_next_request(cached_request)
        elif self._switched_to is not None:
            self._switched_to(data)
        elif not self._discarding:
            try:
                self._parse(data)
            except BadHttp as error:
                self._reject(error)

    def _parse(self, data: bytes) -> None:
        """Parse at most one request, and buffer any data after it until it has been handled. Raises BadHttp if it is
        malformed.
        """
        parser = self._parser
        first = parser.between_requests
        if first and (self.next_request is not None or self.is_handling):
            self._buffer_unread(data)
            return
        request, rest = parser.feed(data, cast("RequestConnection", self))
        if parser.between_requests:
            self._arriving_since = 0.0
        elif not self._arriving_since:
            self._arriving_since = self.loop.time()
        if rest:
            self._buffer_unread(rest)
        if request is not None:
            self._body = request.content
            if first and parser.between_requests and not rest:
                self._head_cache.store(data, request)
            self.set_next_request(request)

    def _buffer_unread(self, data: bytes) -> None:
        """Buffer pipelined data, and pause reading until it is processed."""
        self._unread += data
        if self.transport is not None:
            self.transport.pause_reading()

    def process_buffered(self) -> None:
        """Resume reading after a response, starting with any buffered data."""
        if self._unread and self.transport is not None:
            rest, self._unread = self._unread, b""
            self.transport.resume_reading()
            self.data_received(rest)

    def switch_protocol(self, receiver: Callable[[bytes], object]) -> None:
        """Pass all further data to ``receiver``, because the connection was upgraded from HTTP.

        When the client disconnects, ``receiver`` is called with empty bytes.
        """
        self._switched_to = receiver
        self.process_buffered()

    def _reject(self, error: BadHttp) -> None:
        """Ignore all further data and report ``error``: as the next response, or to the reader of an incomplete
        body.
        """
        self._discarding, self._arriving_since = True, 0.0
        if self._body.is_eof():
            self.set_next_request(error)
        else:
            self._body.set_exception(error)

    # Waiting for requests

    def set_next_request(self, request: HttpRequest | BadHttp) -> None:
        """Make a request, or a parse error, the next one to handle, and wake the connection's task."""
        self.next_request = request
        self._wake()

    def wait_for_request(self) -> asyncio.Future[None]:
        """Return a future that resolves when the next request arrives or the client disconnects."""
        self._waiter = self.loop.create_future()
        return self._waiter

    def _wake(self) -> None:
        """Wake the task that is waiting for the next request, if there is one."""
        if self._waiter is not None:
            if not self._waiter.done():
                self._waiter.set_result(None)
            self._waiter = None

    @property
    def idle(self) -> bool:
        """Whether the connection is waiting for a request, and none of it has arrived."""
        return self._waiter is not None and self._parser.between_requests and not self._discarding

    @property
    def busy(self) -> bool:
        """Whether a request is arriving, queued or being handled."""
        return self.is_handling or self.next_request is not None or not self._parser.between_requests

    def check_read_timeout(self, now: float, limits: ListenerConfig) -> None:
        """Enforce the read timeouts: close a connection that has sent nothing, or respond with 408 to a partial
        request.
        """
        limit = limits.http_read_timeout
        if self._parser.body is None:
            limit = limits.http_read_header_timeout or limit
        if self._arriving_since and limit and now - self._arriving_since > limit:
            if self._parser.between_requests:
                self.close()  # the client has sent nothing
            else:
                self._reject(BadHttp(408, f"the request took more than {limit:g} seconds to arrive"))

    # After the last request

    async def discard_body(self) -> bool:
        """Read and discard the rest of the last request's body. Returns whether it arrived completely in time."""
        body, time = self._body, self.loop.time
        deadline = time() + _MAX_LINGER_SECONDS
        try:
            async with asyncio.timeout(_LINGER_SECONDS) as limit:
                while not body.is_eof():
                    await body.readany()
                    limit.reschedule(min(time() + _LINGER_SECONDS, deadline))
        except Exception:  # a timeout or an invalid body
            self._arriving_since = 0.0
        return body.is_eof()

    async def linger(self) -> None:
        """Half-close the connection and discard incoming data for a while, if the client is still sending.

        Closing immediately would reset the connection and lose the last response (RFC 9112, section 9.6). TLS handles
        this itself.
        """
        transport = self.transport
        still_sending = self._discarding or self._unread or self._arriving_since
        if transport is None or not still_sending or not transport.can_write_eof():
            return
        self._discarding, self._arriving_since = True, 0.0
        transport.write_eof()
        transport.resume_reading()
        with suppress(TimeoutError):
            async with asyncio.timeout(_LINGER_SECONDS):
                await self.wait_for_request()
