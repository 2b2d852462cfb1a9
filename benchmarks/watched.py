"""Runs ``caveau`` and logs its stalls: ``python benchmarks/watched.py FILE server ...``.

FILE gets a line ``began took description`` for everything that takes longer than ``STALL_SECONDS``: an event loop
iteration, a worker task, a disk call, a read index or a commit, with its stack. Times are from ``time.monotonic``.
``asleep`` is the scheduling delay of an idle thread, which shows that the machine or the GIL was busy.
"""

import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import wraps
from pathlib import Path
from types import FrameType
from typing import Any

STALL_SECONDS = 0.03
_POLL_INTERVAL_SECONDS = 0.005
_CALLS = ("fsync", "fdatasync", "ftruncate", "unlink", "rename", "pwrite")
_MAX_STACK_DEPTH = 8


class StallMonitor:
    """Times operations and logs those that stall."""

    def __init__(self, path: str) -> None:
        self._file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        self._in_progress: dict[object, tuple[threading.Thread, float]] = {}  # thread and start time
        self._stacks: dict[object, str] = {}

    def log_if_slow(self, began: float, took: float, description: str) -> None:
        """Log an operation if it took at least ``STALL_SECONDS``."""
        if took >= STALL_SECONDS:
            os.write(self._file, f"{began:.3f} {took:.3f} {description}\n".encode())

    @contextmanager
    def time(self, description: str, thread: threading.Thread | None = None) -> Iterator[None]:
        """Time the block, and log it with the sampled stack of ``thread`` if it stalls."""
        key, began = object(), time.monotonic()
        self._in_progress[key] = thread or threading.current_thread(), began
        try:
            yield
        finally:
            del self._in_progress[key]
            self.log_if_slow(began, time.monotonic() - began, f"{description} {self._stacks.pop(key, '')}")

    def sample_stacks(self) -> None:
        """Loop forever, logging scheduling delays and sampling the stacks of slow operations."""
        while True:
            began = time.monotonic()
            time.sleep(_POLL_INTERVAL_SECONDS)
            now = time.monotonic()
            self.log_if_slow(began, now - began - _POLL_INTERVAL_SECONDS, "asleep")
            for key, (thread, since) in list(self._in_progress.items()):
                if now - since > STALL_SECONDS / 2 and key not in self._stacks:
                    self._stacks[key] = _stack(thread)

    def watch_event_loop(self, loop: Any) -> None:
        """Loop forever, timing how long the event loop takes to run a callback."""
        while True:
            ran = threading.Event()
            with self.time("loop", threading.main_thread()):
                loop.call_soon_threadsafe(ran.set)
                ran.wait()
            time.sleep(_POLL_INTERVAL_SECONDS)


def _stack(thread: threading.Thread) -> str:
    """Return the stack of a thread, innermost frame first, including kernel frames if they are readable."""
    frame: FrameType | None = sys._current_frames().get(thread.ident or 0)
    names: list[str] = []
    while frame is not None and len(names) < _MAX_STACK_DEPTH:
        names.append(f"{os.path.basename(frame.f_code.co_filename)}:{frame.f_lineno}:{frame.f_code.co_name}")
        frame = frame.f_back
    with suppress(OSError):
        kernel = Path(f"/proc/self/task/{thread.native_id}/stack").read_text().splitlines()
        names[:0] = [line.split()[1].partition("+")[0] for line in kernel][:_MAX_STACK_DEPTH]
    return " < ".join(names)


def _timed(watch: StallMonitor, call: Callable[..., Any], description: str) -> Callable[..., Any]:
    @wraps(call)
    def timed(*args: Any, **named: Any) -> Any:
        with watch.time(f"{description} on {threading.current_thread().name}"):
            return call(*args, **named)

    return timed


def main() -> None:
    watch = StallMonitor(sys.argv.pop(1))
    for call in _CALLS:
        setattr(os, call, _timed(watch, getattr(os, call), call))

    from caveau.storage.raft.consensus.proposals import Proposal
    from caveau.storage.raft.driver import Driver
    from caveau.storage.raft.worker import Worker

    submit, init, read_index, trace = Worker.submit, Worker.__init__, Driver.read_index, Proposal.trace

    def worker(self: Worker, name: str) -> None:
        init(self, name)
        if "background" not in name:
            threading.Thread(target=watch.watch_event_loop, args=(self._loop,), daemon=True).start()

    def timed_do(self: Worker, task: Any) -> Any:
        queued = time.monotonic()

        def timed() -> object:
            watch.log_if_slow(queued, time.monotonic() - queued, f"queue of {threading.current_thread().name}")
            with watch.time(f"task on {threading.current_thread().name}"):
                return task()

        return submit(self, timed)

    async def timed_read(self: Driver) -> int:
        began = time.monotonic()
        try:
            return await read_index(self)
        finally:
            watch.log_if_slow(
                began, time.monotonic() - began, f"read_index, {'leader' if self.is_leader else 'standby'}"
            )

    def timed_trace(self: Proposal, *args: Any) -> Any:
        result = trace(self, *args)
        watch.log_if_slow(time.monotonic() - result.total, result.total, f"commit {result}")
        return result

    Worker.__init__, Worker.submit = worker, timed_do  # type: ignore[method-assign]
    Driver.read_index, Proposal.trace = timed_read, timed_trace  # type: ignore[method-assign]
    threading.Thread(target=watch.sample_stacks, daemon=True).start()

    from caveau.__main__ import main as caveau

    sys.exit(caveau())


if __name__ == "__main__":
    main()
