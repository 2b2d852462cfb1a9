"""Batches the small responses of one event loop iteration."""

import asyncio


class Outbox:
    """Collects the small responses of one event loop iteration, and sends them together at its end.

    Sending a response wakes the client. That costs far more if the client's CPU is asleep than if it is still busy with
    the previous response.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._pending: list[tuple[asyncio.Transport, bytes]] = []

    def enqueue(self, transport: asyncio.Transport, data: bytes) -> None:
        """Queue ``data`` to be written to ``transport`` at the end of this event loop iteration."""
        if not self._pending:
            self._loop.call_soon(self.flush)
        self._pending.append((transport, data))

    @property
    def has_pending(self) -> bool:
        """Whether any responses are queued."""
        return bool(self._pending)

    def flush(self) -> None:
        """Write all queued responses."""
        pending, self._pending = self._pending, []
        for transport, data in pending:
            if not transport.is_closing():
                transport.write(data)
