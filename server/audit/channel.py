"""Queues and writes the entries of one audit device. Entries that arrive during a write form the next group.

Each device has a thread, because even a write to the page cache blocks while the disk hangs.
"""

import asyncio
import logging
import queue
import threading
from collections.abc import Callable, Sequence
from time import perf_counter
from typing import Final

from ...common.host.files import describe_os_error
from ...framework.metrics import Metrics
from .device import Device

_log = logging.getLogger(__name__)

WRITE_TIMEOUT_SECONDS: Final = 4.0
"""How long a device may take to write a group. After that, requests that wait for it fail. A request waits for at most
two groups."""
_MAX_BACKLOG_BYTES: Final = 32 << 20  # bytes queued for a slow device that requests do not wait for
_CLOSE_TIMEOUT_SECONDS: Final = 3.0


class WriteGroup:
    """Entries that the device at ``path`` writes together. ``error`` is the reason if the write failed, otherwise
    empty.
    """

    __slots__ = ("done", "entries", "error", "path", "request_count", "response_count", "size", "waiters")

    def __init__(self, path: str) -> None:
        self.path = path
        self.entries: list[bytes] = []
        self.request_count = self.response_count = 0  # number of request entries and of response entries
        self.size = 0
        self.waiters: list[asyncio.Future[None]] = []
        self.done = False
        self.error = ""

    def complete(self, error: str) -> None:
        """Mark the group as done, with ``error`` as its result, and wake its waiters."""
        self.done, self.error = True, error
        for waiter in self.waiters:
            if not waiter.done():
                waiter.set_result(None)
        self.waiters.clear()


class Channel:
    """An audit device with its queue and its writer thread.

    Methods run on the event loop, except for those marked as running on the writer thread.
    """

    def __init__(self, path: str, device: Device, metrics: Metrics) -> None:
        self.path = path
        self.device = device
        name = f"audit.{path.replace('/', '-')}.log_"
        self._requests, self._responses = metrics.timing(f"{name}request"), metrics.timing(f"{name}response")
        self.failure = ""  # why the last group was not written; empty if it was
        self.lost = 0  # number of entries that this device did not record
        self._loop = asyncio.get_running_loop()
        self._work: queue.SimpleQueue[WriteGroup | Callable[[], None] | None] = queue.SimpleQueue()
        self._queued: WriteGroup | None = None
        self._writing: WriteGroup | None = None
        self._hung = False
        self._write_started_at = 0.0  # perf_counter when the device got the current group
        self._timer: asyncio.TimerHandle | None = None
        self._thread = threading.Thread(target=self._run, name=f"audit {path}", daemon=True)
        self._thread.start()

    def enqueue(self, request: bytes, response: bytes, counts: bool = True) -> WriteGroup:
        """Queue a request entry and a response entry, either of which may be empty, for the next ``flush``.

        Returns the group that will hold the result. It has already failed if the device hangs or its queue is full.
        ``counts`` selects whether the entries are included in the metrics.
        """
        group = self._queued
        if group is None:
            if self._hung:
                return self._drop_entries(self.failure, request, response)
            group = self._queued = WriteGroup(self.path)
        elif group.size > _MAX_BACKLOG_BYTES and self._writing is not None:
            return self._drop_entries("the device is too slow and its queue is full", request, response)
        if request:
            group.entries.append(request)
            group.request_count += counts
        if response:
            group.entries.append(response)
            group.response_count += counts
        group.size += len(request) + len(response)
        return group

    def _drop_entries(self, reason: str, request: bytes, response: bytes) -> WriteGroup:
        """Count the entries as lost, and return a group that has already failed with ``reason``."""
        self.lost += bool(request) + bool(response)
        group = WriteGroup(self.path)
        group.complete(reason)
        return group

    def flush(self) -> None:
        """Start writing the queued entries, now or after the current group."""
        group = self._queued
        if group is None or self._writing is not None:
            return
        self._queued, self._writing = None, group
        self._write_started_at = perf_counter()
        if self._timer is None:
            self._timer = self._loop.call_later(WRITE_TIMEOUT_SECONDS, self._check_timeout)
        send: Callable[[Sequence[bytes], Callable[[str], None]], None] | None = getattr(self.device, "send", None)
        if send is None:
            self._work.put(group)
        else:
            send(
                group.entries,
                lambda error: self._on_write_finished(group, error, perf_counter() - self._write_started_at),
            )

    def _check_timeout(self) -> None:
        """Fail the current write if it has timed out, and otherwise rearm the timer. One timer serves many groups."""
        self._timer = None
        if self._writing is None or self._hung:
            return
        remaining = self._write_started_at + WRITE_TIMEOUT_SECONDS - perf_counter()
        if remaining > 0:
            self._timer = self._loop.call_later(remaining, self._check_timeout)
        else:
            self._mark_hung()

    def _mark_hung(self) -> None:
        """Mark the device as hung and fail its pending groups. Requests do not wait for it until it responds again."""
        self._hung = True
        self.mark_failed(f"timed out after {WRITE_TIMEOUT_SECONDS:g} seconds")
        for group in (self._writing, self._queued):
            if group is not None and not group.done:
                self.lost += len(group.entries)
                group.complete(self.failure)
        self._queued = None

    def _on_write_finished(self, group: WriteGroup, error: str, elapsed: float) -> None:
        """Handle a completed write: update the metrics and the device's health, complete the group, and start the
        next.
        """
        self._writing, self._hung = None, False
        self._requests.observe_equal(elapsed, group.request_count)
        self._responses.observe_equal(elapsed, group.response_count)
        if error:
            self.mark_failed(error)
        elif self.failure:
            _log.warning("audit device %s has recovered; %d entries were lost", self.path, self.lost)
            self.failure = ""
        if not group.done:
            if error:
                self.lost += len(group.entries)
            group.complete(error)
        if self._queued is not None:
            self.flush()

    def mark_failed(self, reason: str) -> None:
        """Mark the device as failing until a write succeeds. Only the first failure is logged."""
        if not self.failure:
            _log.error("audit device %s is failing: %s", self.path, reason)
        self.failure = reason

    # Methods that run on the writer thread

    def _run(self) -> None:
        """Write the queued groups and run the queued callables until None is queued."""
        while (work := self._work.get()) is not None:
            if isinstance(work, WriteGroup):
                self._write(work)
            else:
                work()

    def _write(self, group: WriteGroup) -> None:
        """Write a group to the device, and report the result to the event loop."""
        started_at = perf_counter()
        error = _call_capturing_error(lambda: self.device.write(group.entries))
        self._call_on_loop(self._on_write_finished, group, error, perf_counter() - started_at)

    def _close_device(self) -> None:
        _call_capturing_error(self.device.close)

    def _call_on_loop(self, callback: Callable[..., None], *args: object) -> None:
        """Schedule ``callback`` on the event loop from the writer thread."""
        try:
            self._loop.call_soon_threadsafe(callback, *args)
        except RuntimeError:  # the loop is closed, so nothing is waiting
            return

    async def run_on_thread(self, work: Callable[[], None]) -> str:
        """Run ``work`` on the writer thread, between two groups. Returns the error message, or an empty string on
        success.
        """
        done: asyncio.Future[str] = self._loop.create_future()

        def complete(error: str) -> None:
            if not done.done():
                done.set_result(error)

        self._work.put(lambda: self._call_on_loop(complete, _call_capturing_error(work)))
        try:
            async with asyncio.timeout(WRITE_TIMEOUT_SECONDS):
                return await done
        except TimeoutError:
            return f"timed out after {WRITE_TIMEOUT_SECONDS:g} seconds"

    async def close(self) -> None:
        """Write the remaining entries and stop the thread. A hung device is abandoned together with its thread."""
        self.flush()
        try:
            async with asyncio.timeout(_CLOSE_TIMEOUT_SECONDS):
                while (group := self._queued or self._writing) is not None and not group.done:
                    waiter = self._loop.create_future()
                    group.waiters.append(waiter)
                    await waiter
        except TimeoutError:
            self._mark_hung()
        if self._timer is not None:
            self._timer.cancel()
        self._work.put(self._close_device)
        self._work.put(None)
        await asyncio.to_thread(self._thread.join, _CLOSE_TIMEOUT_SECONDS)


def _call_capturing_error(work: Callable[[], None]) -> str:
    """Call ``work``. Returns a description of the exception that it raised, or an empty string on success."""
    try:
        work()
    except OSError as error:
        return describe_os_error(error)
    except Exception as error:  # third-party devices can raise anything
        _log.exception("an audit device raised an unexpected exception")
        return type(error).__name__
    return ""
