"""Determines whether a client is still waiting for its response, so that its write is not executed after it has gone.

A closed connection settles the question. Two cases leave it open:

- The client has sent FIN. It may have closed the connection, or only its own half, as ``nc`` and ``socat`` do.
- This process or its machine was paused, so the client's FIN may have been lost.

The server then *probes* the client by sending the first byte of the response early, which is the same for every
response. A client that is waiting notices nothing, and the kernel of one that has gone resets the connection.
"""

from __future__ import annotations

import asyncio
import select
import socket
from math import inf
from typing import TYPE_CHECKING, Final

from ...framework.errors import ClientGone
from .receiving import RequestReceiver

if TYPE_CHECKING:
    from collections.abc import Callable

    from .busy_poll import BusyPoll
    from .head_cache import HeadCache
    from .http_request import HttpRequest
    from .outbox import Outbox

_RESPONSE_PREFIX: Final = b"HTTP/1.1 "
_PROBE_WAIT_SECONDS = 0.1  # for the reset to arrive
_RESET_CHECKS = 7  # during that wait, so that a reset is noticed within about two round trips
_PROBE_VALID_SECONDS = 1.0
_CLOSE_EVENTS: Final[int] = getattr(select, "POLLRDHUP", select.POLLHUP)  # only Linux has the former


def has_peer_closed(descriptor: int) -> bool:
    """Return whether the kernel has received FIN or a reset on a socket, even if the event loop has not seen it yet."""
    poller = select.poll()
    poller.register(descriptor, _CLOSE_EVENTS)
    return bool(poller.poll(0))


class ClientPresence(RequestReceiver):
    """The layer of a connection that implements ``ClientConnection``.

    ``half_closed`` is true if the client has sent FIN and may be waiting for responses. ``exceeded_timeout`` is the
    timeout in seconds for which the current request was cancelled, or 0. ``on_abandoned`` is called when the client
    disconnects or that timeout expires.
    """

    __slots__ = (
        "_probed_after_fin",
        "_probed_at",
        "_request",
        "exceeded_timeout",
        "half_closed",
        "on_abandoned",
        "outbox",
    )

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        head_cache: HeadCache,
        busy_poll: BusyPoll,
        outbox: Outbox,
        behind_proxy: tuple[str, int] | None,
    ) -> None:
        super().__init__(loop, head_cache, busy_poll, behind_proxy)
        self.outbox = outbox
        self.half_closed = False
        self.exceeded_timeout = 0.0
        self.on_abandoned: Callable[[], object] | None = None
        self._request: HttpRequest | None = None  # the request that is being handled
        self._probed_at = -inf
        self._probed_after_fin = False

    @property
    def _was_paused(self) -> bool:
        """Whether this process may have been paused since the client sent the current request."""
        raise NotImplementedError

    @property
    def _has_fin(self) -> bool:
        return self.half_closed or has_peer_closed(self.descriptor)

    @property
    def disconnected(self) -> bool:
        """Whether the client has closed the connection, or its own half of it."""
        return self.transport is None or self.half_closed

    def connection_lost(self, exc: BaseException | None) -> None:
        super().connection_lost(exc)
        self._abandon_request()

    def eof_received(self) -> bool:
        """Handle EOF from the client, and return whether to keep the connection open for outstanding responses."""
        self.outbox.flush()  # it may hold a response
        awaits_response = self._parser.between_requests and (self.next_request is not None or self.is_handling)
        self.half_closed = awaits_response and not (self._discarding or self.file < 0)
        if self.half_closed and self.on_abandoned is not None:
            self._probe()
        return self.half_closed

    def _abandon_request(self) -> None:
        callback, self.on_abandoned = self.on_abandoned, None
        if callback is not None:
            callback()

    def require_waiting(self) -> None:
        """Raise ClientGone if it is known that the client will not receive the result of the current request."""
        if self._request is None or self.exceeded_timeout or self.transport is None or self.transport.is_closing():
            raise ClientGone

    async def confirm_waiting(self) -> None:
        """Like ``require_waiting``, but consult the kernel, and probe the client if there is any doubt."""
        self.require_waiting()
        has_fin = self._has_fin
        is_in_doubt = has_fin or self._was_paused
        if not is_in_doubt and self._probed_at == -inf:
            return
        # A probe says nothing about a FIN that arrives after it.
        is_probe_valid = (
            has_fin == self._probed_after_fin and self.loop.time() <= self._probed_at + _PROBE_VALID_SECONDS
        )
        if is_in_doubt and not is_probe_valid:
            self._probe()
        if (remaining := self._probed_at + _PROBE_WAIT_SECONDS - self.loop.time()) > 0:
            await asyncio.sleep(remaining)
        if is_in_doubt:
            self._close_if_reset()
        self.require_waiting()
        expired_during_wait = remaining > 0 and self.loop.time() > self._probed_at + _PROBE_VALID_SECONDS
        if expired_during_wait or (not has_fin and self._has_fin):
            await self.confirm_waiting()

    def _probe(self) -> None:
        """Send the next byte of the response, and close the connection if that provokes a reset."""
        request, transport = self._request, self.transport
        if request is None or transport is None:
            return
        has_fin = self._has_fin
        if request.early_bytes >= len(_RESPONSE_PREFIX) - (0 if has_fin else 1):  # the last byte is kept for a FIN
            return
        self._probed_after_fin = has_fin
        self.outbox.flush()  # the responses to earlier requests
        transport.write(_RESPONSE_PREFIX[request.early_bytes :][:1])
        request.early_bytes += 1
        self._probed_at = self.loop.time()
        self._close_if_reset()  # on the same machine, the reset has already arrived
        for halvings in range(_RESET_CHECKS):
            self.loop.call_later(_PROBE_WAIT_SECONDS / 2**halvings, self._close_if_reset)

    def _close_if_reset(self) -> None:
        """The event loop does not report a reset by itself, because it stops reading at EOF."""
        if (transport := self.transport) is not None and not transport.is_closing():
            connected = transport.get_extra_info("socket")
            if connected is None or connected.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                transport.abort()
