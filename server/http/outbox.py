"""Batches the small responses of one event loop iteration."""

from __future__ import annotations

import asyncio

from .busy_poll import BusyPoll


class Outbox:
    """Collects the small responses of one event loop iteration, and sends them together at its end.

    Sending a response wakes the client. That costs far more if the client's CPU is asleep than if it is still busy with
    the previous response: a third of the total time under load.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, busy_poll: BusyPoll) -> None:
        self._loop = loop
        self._awake = busy_poll
        self._waiting: list[tuple[asyncio.Transport, bytes]] = []

    def post(self, transport: asyncio.Transport, data: bytes) -> None:
        """Queue ``data`` to be written to ``transport`` at the end of this event loop iteration."""
        if not self._waiting:
            self._loop.call_soon(self.flush)
        self._waiting.append((transport, data))

    @property
    def waits(self) -> bool:
        """Whether any responses are queued."""
        return bool(self._waiting)

    def flush(self) -> None:
        """Write all queued responses. If there is only one, busy polling may start for its client's next request."""
        pending, self._waiting = self._waiting, []
        for transport, data in pending:
            if not transport.is_closing():
                transport.write(data)
        if len(pending) == 1:
            self._awake.answered()
