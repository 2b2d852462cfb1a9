"""Queues and writes the entries of one audit device. Entries that arrive during a write form the next group.

Each device has a thread, because a write can block. However, handing a group to a thread costs more CPU time than
writing it to a file, so the event loop writes directly as long as the disk is fast.
"""

from __future__ import annotations

import asyncio
import logging
import queue
import resource
import sys
import threading
from collections.abc import Callable, Sequence
from time import perf_counter
from typing import Final

from ...framework.files import problem
from ...framework.metrics import Metrics
from .device import Device

_log = logging.getLogger(__name__)

LIMIT_SECONDS: Final = 4.0
"""How long a device may take to write a group. After that, requests that wait for it fail. A request waits for at most
two groups."""
_BACKLOG: Final = 32 << 20  # bytes queued for a slow device that requests do not wait for
_CLOSE_SECONDS: Final = 3.0

_MOST_AT_ONCE: Final = 256 << 10  # largest write on the event loop; it takes 0.1 ms
_REST: Final = 300
"""After the event loop has blocked on a disk for t seconds, inline writes are suspended for this factor times t
squared. All requests may thus stall for 0.1 seconds every 3 seconds, but for a whole second only once in five minutes.

On ext4 with 30 MB of entries per second, about three writes a minute block, for up to 0.1 seconds. With a much longer
backoff, the thread would do most of the writing there, and throughput would drop by a quarter.
"""


class Group:
    """Entries that the device at ``path`` writes together. ``error`` is the reason if the write failed, otherwise
    empty.
    """

    __slots__ = ("answered", "asked", "done", "entries", "error", "path", "size", "waiters")

    def __init__(self, path: str) -> None:
        self.path = path
        self.entries: list[bytes] = []
        self.asked = self.answered = 0  # number of request entries and of response entries
        self.size = 0
        self.waiters: list[asyncio.Future[None]] = []
        self.done = False
        self.error = ""

    def settle(self, error: str) -> None:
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
        self._work: queue.SimpleQueue[Group | Callable[[], None] | None] = queue.SimpleQueue()
        self._filling: Group | None = None
        self._writing: Group | None = None
        self._hung = False
        self._performing = 0  # unfinished calls of ``run_on_thread``
        self._rests_until = 0.0  # perf_counter before which inline writes are suspended
        self._began = 0.0  # perf_counter when the device got the current group
        self._timer: asyncio.TimerHandle | None = None
        self._thread = threading.Thread(target=self._run, name=f"audit {path}", daemon=True)
        self._thread.start()

    def post(self, request: bytes, response: bytes, counts: bool = True) -> Group:
        """Queue a request entry and a response entry, either of which may be empty, for the next ``flush``.

        Returns the group that will hold the result. It has already failed if the device hangs or its queue is full.
        ``counts`` selects whether the entries are included in the metrics.
        """
        group = self._filling
        if group is None:
            if self._hung:
                return self._refused(self.failure, request, response)
            group = self._filling = Group(self.path)
        elif group.size > _BACKLOG and self._writing is not None:
            return self._refused("it is too slow, and its queue is full", request, response)
        if request:
            group.entries.append(request)
            group.asked += counts
        if response:
            group.entries.append(response)
            group.answered += counts
        group.size += len(request) + len(response)
        return group

    def _refused(self, reason: str, request: bytes, response: bytes) -> Group:
        """Count the entries as lost, and return a group that has already failed with ``reason``."""
        self.lost += bool(request) + bool(response)
        group = Group(self.path)
        group.settle(reason)
        return group

    def start(self, *, may_wait: bool = False) -> None:
        """Start writing the queued entries, now or after the current group.

        If ``may_wait`` is true, the event loop may write them itself, at the risk of blocking if the disk hangs.
        """
        group = self._filling
        if group is None or self._writing is not None:
            return
        self._filling = None
        if may_wait and self._write_at_once(group):
            return
        self._writing = group
        self._began = perf_counter()
        if self._timer is None:
            self._timer = self._loop.call_later(LIMIT_SECONDS, self._check)
        send: Callable[[Sequence[bytes], Callable[[str], None]], None] | None = getattr(self.device, "send", None)
        if send is None:
            self._work.put(group)
        else:
            send(group.entries, lambda error: self._finished(group, error, perf_counter() - self._began))

    def _write_at_once(self, group: Group) -> bool:
        """Try to write a group directly on the event loop, unless that could block. Returns whether it was written."""
        write: Callable[[Sequence[bytes]], bool] | None = getattr(self.device, "write_at_once", None)
        if write is None or self.failure or self._performing or group.size > _MOST_AT_ONCE:
            return False
        started_at = perf_counter()
        if started_at < self._rests_until:
            return False
        switches_before = _times_slept()
        try:
            written = write(group.entries)
        except Exception:  # the thread retries and reports the error
            written = False
        elapsed = perf_counter() - started_at
        if _times_slept() != switches_before:
            self._rests_until = started_at + elapsed + _REST * elapsed**2
            if elapsed > 1:
                _log.warning("audit device %s: all requests had to wait %.1f seconds for a write", self.path, elapsed)
        if written:
            self._finished(group, "", elapsed)
        return written

    def _check(self) -> None:
        """Fail the current write if it has timed out, and otherwise rearm the timer. One timer serves many groups."""
        self._timer = None
        if self._writing is None or self._hung:
            return
        remaining = self._began + LIMIT_SECONDS - perf_counter()
        if remaining > 0:
            self._timer = self._loop.call_later(remaining, self._check)
        else:
            self._overdue()

    def _overdue(self) -> None:
        """Mark the device as hung and fail its pending groups. Requests do not wait for it until it responds again."""
        self._hung = True
        self.fail(f"it did not finish within {LIMIT_SECONDS:g} seconds")
        for group in (self._writing, self._filling):
            if group is not None and not group.done:
                self.lost += len(group.entries)
                group.settle(self.failure)
        self._filling = None

    def _finished(self, group: Group, error: str, elapsed: float) -> None:
        """Handle a completed write: update the metrics and the device's health, complete the group, and start the
        next.
        """
        self._writing, self._hung = None, False
        self._requests.observe_equal(elapsed, group.asked)
        self._responses.observe_equal(elapsed, group.answered)
        if error:
            self.fail(error)
        elif self.failure:
            _log.warning("audit device %s works again; it has lost %d entries", self.path, self.lost)
            self.failure = ""
        if not group.done:
            if error:
                self.lost += len(group.entries)
            group.settle(error)
        if self._filling is not None:
            self.start()

    def fail(self, reason: str) -> None:
        """Mark the device as failing until a write succeeds. Only the first failure is logged."""
        if not self.failure:
            _log.error("audit device %s fails: %s", self.path, reason)
        self.failure = reason

    # Methods that run on the writer thread

    def _run(self) -> None:
        """Write the queued groups and run the queued callables until None is queued."""
        while (work := self._work.get()) is not None:
            if isinstance(work, Group):
                self._write(work)
            else:
                work()

    def _write(self, group: Group) -> None:
        """Write a group to the device, and report the result to the event loop."""
        started_at = perf_counter()
        error = _attempt(lambda: self.device.write(group.entries))
        self._tell(self._finished, group, error, perf_counter() - started_at)

    def _end(self) -> None:
        _attempt(self.device.close)

    def _tell(self, callback: Callable[..., None], *args: object) -> None:
        """Schedule ``callback`` on the event loop from the writer thread."""
        try:
            self._loop.call_soon_threadsafe(callback, *args)
        except RuntimeError:  # the loop is closed, so nothing is waiting
            return

    async def perform(self, work: Callable[[], None]) -> str:
        """Run ``work`` on the writer thread, between two groups. Returns the error message, or an empty string on
        success.
        """
        done: asyncio.Future[str] = self._loop.create_future()

        def complete(error: str) -> None:
            self._performing -= 1
            if not done.done():
                done.set_result(error)

        self._performing += 1
        self._work.put(lambda: self._tell(complete, _attempt(work)))
        try:
            async with asyncio.timeout(LIMIT_SECONDS):
                return await done
        except TimeoutError:
            return f"it did not finish within {LIMIT_SECONDS:g} seconds"

    async def close(self) -> None:
        """Write the remaining entries and stop the thread. A hung device is abandoned together with its thread."""
        self.start()
        try:
            async with asyncio.timeout(_CLOSE_SECONDS):
                while (group := self._filling or self._writing) is not None and not group.done:
                    waiter = self._loop.create_future()
                    group.waiters.append(waiter)
                    await waiter
        except TimeoutError:
            self._overdue()
        if self._timer is not None:
            self._timer.cancel()
        self._work.put(self._end)
        self._work.put(None)
        await asyncio.to_thread(self._thread.join, _CLOSE_SECONDS)


def _times_slept() -> int:
    """Return how often this thread has blocked (voluntary context switches), or 0 on systems other than Linux.

    Preemption is not counted, because on a busy machine it interrupts one write in 200.
    """
    switches = 0
    if sys.platform == "linux":
        switches = resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw
    return switches


def _attempt(work: Callable[[], None]) -> str:
    """Call ``work``. Returns a description of the exception that it raised, or an empty string on success."""
    try:
        work()
    except OSError as error:
        return problem(error)
    except Exception as error:  # third-party devices can raise anything
        _log.exception("an audit device raised an unexpected exception")
        return type(error).__name__
    return ""
