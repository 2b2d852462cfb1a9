"""HTTP connections. Each has one task, which handles its requests sequentially.

There are no per-request timers. A connection records when it started waiting, and its server checks the timeouts of all
connections about once a second.
"""

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import override

from multidict import CIMultiDict, CIMultiDictProxy

from ...common.logs.floods import FloodSummary
from ..access.requests.request import InFlightRequest
from ..config import ListenerConfig
from . import response_memory
from .head_cache import HeadCache
from .http_request import HTTP_1_1, HttpRequest
from .outbox import Outbox
from .parsing import BadHttp
from .receiving import RequestReceiver
from .request_body import NO_BODY
from .response import HttpResponse, build_error_response

_log = logging.getLogger("caveau.server.connection")

Handler = Callable[[HttpRequest], Awaitable[HttpResponse]]

_NO_HEADERS: CIMultiDictProxy[str] = CIMultiDictProxy(CIMultiDict())
_HEAD_CACHE_TTL_SECONDS = 60.0
"""Seconds after which cached headers are discarded, because they contain tokens."""
_CANCEL_TIMEOUT_SECONDS = 0.1  # how long cancelled requests get to finish


class Connection(RequestReceiver):
    """One HTTP/1.1 connection.

    ``half_closed`` is true if the client has sent FIN and may be waiting for responses. ``started_at`` is the loop time
    at which the current request was started, and ``exceeded_timeout`` the timeout in seconds for which it was
    cancelled, or 0. ``has_no_limit`` exempts it from that timeout, such as while it streams data. ``forwarded`` counts
    the consecutive requests that another process has handled. ``closes_next`` makes the next response the last,
    with ``Connection: close``. ``on_idle`` is called with the connection after each response.
    """

    __slots__ = (
        "_idle_since", "_request", "_server", "_task", "closes_next", "exceeded_timeout", "forwarded",
        "forwarded_limit", "half_closed", "has_no_limit", "on_idle", "outbox", "request_id", "started_at",
    )  # fmt: skip

    def __init__(self, server: Server, behind_proxy: tuple[str, int] | None = None) -> None:
        super().__init__(server.loop, server.head_cache, behind_proxy)
        self.outbox = server.outbox
        self._server = server
        self._task: asyncio.Task[None] | None = None
        self._request: HttpRequest | None = None  # the request that is being handled
        self.started_at = self.exceeded_timeout = 0.0
        self.forwarded_limit = 0.0  # the ``max_request_duration`` of the node that has forwarded the request
        self._idle_since = 0.0  # when the last response was sent
        self.half_closed = self.has_no_limit = False
        self.on_idle: Callable[[Connection], object] | None = None
        self.forwarded = 0
        self.request_id = ""  # the id of the last request
        self.closes_next = False

    @property
    def listener(self) -> ListenerConfig:
        return self._server.config

    @property
    def remaining_seconds(self) -> float:
        """The time until the current request exceeds ``max_request_duration``."""
        max_duration = self.forwarded_limit or self.listener.max_request_duration or float("inf")
        return self.started_at + max_duration - self.loop.time()

    @property
    def disconnected(self) -> bool:
        """Whether the client has closed the connection. TCP does not distinguish that from closing only its half."""
        return self.transport is None or self.half_closed

    def reserve_memory(self, owner: str, address: str, size: int) -> Awaitable[None] | None:
        """Reserve memory for the response to the current request. See ``response_memory.reserve``."""
        return None if self._request is None else response_memory.reserve(self._request, owner, address, size)

    # Event loop callbacks

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start the task that serves this connection, and register it with the listener. Close it if the listener's
        connection limit is exceeded.
        """
        super().connection_made(transport)
        self._task = self.loop.create_task(self._serve())
        self._server.connections.add(self)
        if len(self._server.connections) > self._server.limit:
            self._server.log_refusal()
            self.close()

    @override
    def connection_lost(self, exc: BaseException | None) -> None:
        """Notify the listener that the connection has closed."""
        super().connection_lost(exc)
        assert self._task is not None
        self._server.disconnected(self, self._task)

    @override
    def eof_received(self) -> bool:
        """Handle EOF from the client, and return whether to keep the connection open for outstanding responses."""
        self.outbox.flush()  # it may hold a response
        awaits_response = self._parser.between_requests and (self.next_request is not None or self.is_handling)
        self.half_closed = awaits_response and not (self._discarding or self.file < 0)
        return self.half_closed

    # Request handling

    async def _serve(self) -> None:
        """Handle the requests on this connection sequentially, then close it."""
        try:
            while self.transport is not None:
                if self.next_request is None:
                    await self.wait_for_request()
                elif not await self._serve_next():
                    break
            self.outbox.flush()  # it may hold the last response
            if not self.half_closed:
                await self.linger()
        except Exception:
            _log.exception("failed to handle a request")
        finally:
            self._body = NO_BODY  # it refers to the connection
            if self.transport is not None:
                self.transport.close()

    async def _serve_next(self) -> bool:
        """Handle the next request and send its response. Returns whether the connection stays open."""
        request, self.next_request = self.next_request, None
        if type(request) is BadHttp:
            await self._send_error(request)
            return False
        assert isinstance(request, HttpRequest)
        self.is_handling, self.started_at, self._request = True, self.loop.time(), request
        try:
            try:
                response = await self._server.handler(request)
            except Exception as error:
                response = self._internal_error_response(request, error)
            finally:
                self._request = None
            if (
                self._discarding
                or self.closes_next
                or self._server.closing
                or (request.expects_continue and not request.content.is_eof())
            ):
                response.force_close()
            if not response.try_enqueue(request):
                await response.send(request)
        except ConnectionError:
            return False
        finally:
            self.is_handling, self.exceeded_timeout, self.has_no_limit = False, 0.0, False
            if request.held is not None:
                request.held.release()
        if not response.keep_alive or not (self._body.is_eof() or await self.discard_body()):
            return False
        self._idle_since = self.loop.time()
        if self.on_idle is not None:
            self.loop.call_soon(self.on_idle, self)
        if self._unread:
            self.outbox.flush()  # otherwise the responses to pipelined requests would pile up without backpressure
        self.process_buffered()
        return not self.half_closed or self.next_request is not None

    def _internal_error_response(self, request: HttpRequest, error: Exception) -> HttpResponse:
        """Log a handler's exception and build a 500 response.

        Raises ConnectionError if the client has disconnected, or if part of a response was already sent.
        """
        if isinstance(error, ConnectionError) and self.transport is None:  # the client has disconnected
            raise error
        _log.error("failed to handle a request", exc_info=error)
        if request.response_started:
            raise ConnectionError("the response has already started") from None
        response = build_error_response(500, ["internal error"])
        response.force_close()
        return response

    async def _send_error(self, error: BadHttp) -> None:
        """Send the error response for a malformed request, with ``Connection: close``."""
        response = build_error_response(error.status, error.messages)
        response.force_close()
        with suppress(ConnectionError):
            await response.send(HttpRequest("", "", _NO_HEADERS, HTTP_1_1, False, NO_BODY, self))

    # Methods for the server

    def cancel(self) -> asyncio.Task[None] | None:
        """Close the connection and cancel its request. Returns the task, which may take some time to finish."""
        self.close()
        if self._task is not None:
            self._task.cancel()
        return self._task

    def detach(self) -> int:
        """Close an idle connection and return a duplicate of its descriptor, so that another process can take it.

        Returns -1, and leaves the connection open, if it is busy, encrypted or proxied.
        """
        transport = self.transport
        if transport is None or self.file < 0 or self.proxied or not self.idle:
            return -1
        if self.outbox.has_pending or transport.get_write_buffer_size():
            return -1
        file = os.dup(self.file)
        self.close()
        return file

    def in_flight_request(self, now: float) -> InFlightRequest | None:
        """Describe the request being handled, or return None if there is none. ``now`` is in seconds since the
        epoch.
        """
        if (request := self._request) is None:
            return None
        return InFlightRequest(
            self.request_id,
            now - (self.loop.time() - self.started_at),
            "{}:{}".format(*self.peername[:2]) if isinstance(self.peername, tuple) else "",
            request.raw_path.partition("?")[0],
            request.method,
        )

    def reset_timeouts(self) -> None:
        """Restart all timeouts, because part of a long body has arrived."""
        self.started_at = self.loop.time()
        if self._arriving_since:
            self._arriving_since = self.started_at

    def check_timeouts(self, now: float, limits: ListenerConfig) -> None:
        """Check the timeouts, and close the connection or cancel its request if one is exceeded."""
        max_duration = self.forwarded_limit or limits.max_request_duration
        # Otherwise, while a disk hangs, clients that give up and retry would use up the listener's connections.
        is_exempt = self.has_no_limit and not self.disconnected
        is_cancellable = self._request is not None and not (self.exceeded_timeout or is_exempt)
        if is_cancellable and max_duration and now - self.started_at > max_duration and self._task is not None:
            self.exceeded_timeout = max_duration
            self._task.cancel()
        if self._arriving_since:
            self.check_read_timeout(now, limits)
        elif self.writing_paused and 0 < limits.http_write_timeout < now - self._slow_since:
            _log.debug("closed a connection whose client did not read its response")
            if self.transport is not None:
                self.transport.abort()
        elif self.idle and limits.idle_seconds and now - self._idle_since > limits.idle_seconds:
            self.close()


class Server:
    """The protocol factory of a listener, which tracks at most ``limit`` connections and enforces their timeouts.

    ``on_lost`` is called when a connection closes. While ``closing`` is true, each connection closes after its next
    response, which has ``Connection: close``.
    """

    def __init__(self, handler: Handler, config: ListenerConfig, limit: int) -> None:
        self.loop = asyncio.get_running_loop()
        self.handler = handler
        self.config = config
        self.limit = limit
        self.connections: set[Connection] = set()
        self.head_cache = HeadCache()
        self.outbox = Outbox(self.loop)
        self.on_lost: Callable[[], None] = lambda: None
        self.closing = False
        self._sweeper: asyncio.TimerHandle | None = None
        self._sweep_interval = _sweep_interval_for(config)
        self._cache_cleared_at = self.loop.time()
        self._refusals = FloodSummary(lambda count, _: _log.warning("%d more connections were refused", count), 10)

    def log_refusal(self) -> None:
        if self._refusals.admit():
            _log.warning("connection refused: the listener has reached its limit of %d connections", self.limit)

    def __call__(self, client: tuple[str, int] | None = None) -> Connection:
        """Create a connection. ``client`` is the real client's address if the peer is a proxy."""
        return Connection(self, client)

    def disconnected(self, connection: Connection, task: asyncio.Task[None]) -> None:
        """Handle a closed connection. It counts towards the limit until its task finishes."""
        task.add_done_callback(lambda _: self.connections.discard(connection))
        self.on_lost()

    def reconfigure(self, handler: Handler, config: ListenerConfig) -> None:
        """Switch to a new handler and listener configuration for all future requests."""
        self.head_cache.clear()
        self.handler, self.config, self._sweep_interval = handler, config, _sweep_interval_for(config)

    def start(self) -> None:
        """Schedule the next timeout sweep."""
        self._sweeper = self.loop.call_later(self._sweep_interval, self._sweep)

    def _sweep(self) -> None:
        """Enforce the timeouts of all connections, clear the head cache if it is due, and schedule the next sweep."""
        now = self.loop.time()
        for connection in tuple(self.connections):
            connection.check_timeouts(now, self.config)
        if now - self._cache_cleared_at > _HEAD_CACHE_TTL_SECONDS:
            self.head_cache.clear()
            self._cache_cleared_at = now
        self.start()

    async def drain(self, seconds: float) -> None:
        """Close idle connections immediately, busy ones after their response, and all of them after ``seconds``."""
        self.closing = True
        deadline = self.loop.time() + seconds
        while True:
            self.outbox.flush()
            busy = [connection for connection in self.connections if connection.busy]
            for connection in self.connections.difference(busy):
                connection.close()
            if not busy or self.loop.time() >= deadline:
                break
            await asyncio.sleep(0.02)
        if self._sweeper is not None:
            self._sweeper.cancel()
        tasks = [task for connection in tuple(self.connections) if (task := connection.cancel())]
        if tasks:
            await asyncio.wait(tasks, timeout=_CANCEL_TIMEOUT_SECONDS)


def _sweep_interval_for(config: ListenerConfig) -> float:
    """Return the sweep interval: a quarter of the shortest timeout, but at most one second."""
    limits = [
        config.http_read_header_timeout,
        config.http_read_timeout,
        config.http_write_timeout,
        config.max_request_duration,
        config.idle_seconds,
    ]
    return min([1.0, *(limit / 4 for limit in limits if limit)])
