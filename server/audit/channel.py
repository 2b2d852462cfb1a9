"""Runs an audit device. Entries that arrive during a write form the next group.

Each device has a thread, because a write may take long. But handing a group to a thread takes more processor time than
writing it to a file, so the event loop does this itself while the disk is quick.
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
_BACKLOG: Final = 32 << 20  # bytes that can wait for a slow device, if requests do not wait for it
_CLOSE_SECONDS: Final = 3.0

_MOST_AT_ONCE: Final = 256 << 10  # bytes that the event loop writes; this takes 0.1 ms
_REST: Final = 300
"""After the event loop has waited t seconds for a disk, only the thread writes for this number times t squared. So all
requests may have to wait for 0.1 seconds every 3 seconds, but for a whole second only once in five minutes.

On an ext4 that gets 30 MB of entries a second, about three writes a minute wait, for up to 0.1 seconds. With a much
longer rest, the thread would write most of the time there, and the server would answer a quarter fewer requests.
"""


class Group:
    """Entries that the device at ``path`` writes together. ``error`` is the reason if that failed, else empty."""

    __slots__ = ("answered", "asked", "done", "entries", "error", "path", "size", "waiters")

    def __init__(self, path: str) -> None:
        self.path = path
        self.entries: list[bytes] = []
        self.asked = self.answered = 0  # number of entries for requests, and for responses
        self.size = 0
        self.waiters: list[asyncio.Future[None]] = []
        self.done = False
        self.error = ""

    def settle(self, error: str) -> None:
        self.done, self.error = True, error
        for waiter in self.waiters:
            if not waiter.done():
                waiter.set_result(None)
        self.waiters.clear()


class Channel:
    """A device with its thread and its queue. All methods run on the event loop, except those in the section on the
    thread."""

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
        self._performing = 0  # number of calls of ``perform`` that the thread has not finished
        self._rests_until = 0.0  # perf_counter until which only the thread writes
        self._began = 0.0  # perf_counter when the device got the current group
        self._timer: asyncio.TimerHandle | None = None
        self._thread = threading.Thread(target=self._run, name=f"audit {path}", daemon=True)
        self._thread.start()

    def post(self, request: bytes, response: bytes, counts: bool = True) -> Group:
        """Queue the entries of a request and its response for the next ``start``. One of them may be empty. The
        returned group will have the result. ``counts``: whether the metrics include them."""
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

    def _refused(self, why: str, request: bytes, response: bytes) -> Group:
        self.lost += bool(request) + bool(response)
        group = Group(self.path)
        group.settle(why)
        return group

    def start(self, *, may_wait: bool = False) -> None:
        """Write the queued entries, now or after the current group. ``may_wait``: the event loop may write them, and
        would wait if the disk hangs."""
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
        """Write a group on the event loop, unless it could take long. Returns whether it is written."""
        write: Callable[[Sequence[bytes]], bool] | None = getattr(self.device, "write_at_once", None)
        if write is None or self.failure or self._performing or group.size > _MOST_AT_ONCE:
            return False
        began = perf_counter()
        if began < self._rests_until:
            return False
        slept = _times_slept()
        try:
            written = write(group.entries)
        except Exception:  # the thread tries again, and reports the error
            written = False
        spent = perf_counter() - began
        if _times_slept() != slept:
            self._rests_until = began + spent + _REST * spent**2
            if spent > 1:
                _log.warning("audit device %s: all requests had to wait %.1f seconds for a write", self.path, spent)
        if written:
            self._finished(group, "", spent)
        return written

    def _check(self) -> None:
        """Check the time limit. A single timer covers many groups."""
        self._timer = None
        if self._writing is None or self._hung:
            return
        left = self._began + LIMIT_SECONDS - perf_counter()
        if left > 0:
            self._timer = self._loop.call_later(left, self._check)
        else:
            self._overdue()

    def _overdue(self) -> None:
        """The device hangs. Requests no longer wait for it until it responds again."""
        self._hung = True
        self.fail(f"it did not finish within {LIMIT_SECONDS:g} seconds")
        for group in (self._writing, self._filling):
            if group is not None and not group.done:
                self.lost += len(group.entries)
                group.settle(self.failure)
        self._filling = None

    def _finished(self, group: Group, error: str, spent: float) -> None:
        self._writing, self._hung = None, False
        self._requests.observe_equal(spent, group.asked)
        self._responses.observe_equal(spent, group.answered)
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

    def fail(self, why: str) -> None:
        """Record that the device fails, until it works again."""
        if not self.failure:
            _log.error("audit device %s fails: %s", self.path, why)
        self.failure = why

    # Methods of the thread

    def _run(self) -> None:
        while (work := self._work.get()) is not None:
            if isinstance(work, Group):
                self._write(work)
            else:
                work()

    def _write(self, group: Group) -> None:
        began = perf_counter()
        error = _attempt(lambda: self.device.write(group.entries))
        self._tell(self._finished, group, error, perf_counter() - began)

    def _end(self) -> None:
        _attempt(self.device.close)

    def _tell(self, callback: Callable[..., None], *args: object) -> None:
        try:
            self._loop.call_soon_threadsafe(callback, *args)
        except RuntimeError:  # the loop has ended, so nothing waits for this
            return

    async def perform(self, work: Callable[[], None]) -> str:
        """Run ``work`` on the device's thread, between two groups. Returns the reason if it failed."""
        done: asyncio.Future[str] = self._loop.create_future()

        def settle(error: str) -> None:
            self._performing -= 1
            if not done.done():
                done.set_result(error)

        self._performing += 1
        self._work.put(lambda: self._tell(settle, _attempt(work)))
        try:
            async with asyncio.timeout(LIMIT_SECONDS):
                return await done
        except TimeoutError:
            return f"it did not finish within {LIMIT_SECONDS:g} seconds"

    async def close(self) -> None:
        """Write the remaining entries, and end the thread. A device that hangs is abandoned with its thread."""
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
    """How often this thread has waited, except for a processor: on a busy machine, every 200th write is interrupted.
    Always 0 where the system does not count it."""
    slept = 0
    if sys.platform == "linux":
        slept = resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw
    return slept


def _attempt(work: Callable[[], None]) -> str:
    try:
        work()
    except OSError as error:
        return problem(error)
    except Exception as error:  # third-party devices can raise anything
        _log.exception("an audit device raised an unexpected exception")
        return type(error).__name__
    return ""
