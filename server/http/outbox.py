"""Batches the small responses of one event loop iteration."""

from __future__ import annotations

import asyncio

from .busy_poll import BusyPoll


class Outbox:
    """Collects the small answers of one turn of the event loop, and sends them together at its end.

    Sending an answer wakes up the client. This costs far more if the client's processor is asleep than if it is still
    busy with the previous answer: a third of the total time under load.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, busy_poll: BusyPoll) -> None:
        self._loop = loop
        self._awake = busy_poll
        self._waiting: list[tuple[asyncio.Transport, bytes]] = []

    def post(self, transport: asyncio.Transport, text: bytes) -> None:
        if not self._waiting:
            self._loop.call_soon(self.flush)
        self._waiting.append((transport, text))

    @property
    def waits(self) -> bool:
        return bool(self._waiting)

    def flush(self) -> None:
        waiting, self._waiting = self._waiting, []
        for transport, text in waiting:
            if not transport.is_closing():
                transport.write(text)
        if len(waiting) == 1:
            self._awake.answered()
