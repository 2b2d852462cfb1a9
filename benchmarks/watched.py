"""``caveau`` as it is, in a process that notes what held it up: ``python benchmarks/watched.py FILE server ...``.

FILE gets a line ``began took what`` for everything that took longer than ``LONG``: a turn of the event loop, a task of
a worker, a call to the disk, a current read and a commit, with the functions that were at work; times of
``time.monotonic``. ``asleep`` is a thread that only sleeps: when it is late, the machine or Python's lock was busy.
"""

from __future__ import annotations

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

LONG = 0.03
_LOOK = 0.005
_CALLS = ("fsync", "fdatasync", "ftruncate", "unlink", "rename", "pwrite")
_DEPTH = 8


class Watch:
    def __init__(self, path: str) -> None:
        self._file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        self._under_way: dict[object, tuple[threading.Thread, float]] = {}  # since when
        self._at_work: dict[object, str] = {}

    def note(self, began: float, took: float, what: str) -> None:
        if took >= LONG:
            os.write(self._file, f"{began:.3f} {took:.3f} {what}\n".encode())

    @contextmanager
    def time(self, what: str, thread: threading.Thread | None = None) -> Iterator[None]:
        key, began = object(), time.monotonic()
        self._under_way[key] = thread or threading.current_thread(), began
        try:
            yield
        finally:
            del self._under_way[key]
            self.note(began, time.monotonic() - began, f"{what} {self._at_work.pop(key, '')}")

    def look(self) -> None:
        """For ever: see what is late, and what it is doing."""
        while True:
            began = time.monotonic()
            time.sleep(_LOOK)
            now = time.monotonic()
            self.note(began, now - began - _LOOK, "asleep")
            for key, (thread, since) in list(self._under_way.items()):
                if now - since > LONG / 2 and key not in self._at_work:
                    self._at_work[key] = _stack(thread)

    def turns(self, loop: Any) -> None:
        """For ever: how long the event loop takes to come round."""
        while True:
            came = threading.Event()
            with self.time("loop", threading.main_thread()):
                loop.call_soon_threadsafe(came.set)
                came.wait()
            time.sleep(_LOOK)


def _stack(thread: threading.Thread) -> str:
    """The functions it is in, the innermost first; those of the kernel too, if that tells us."""
    frame: FrameType | None = sys._current_frames().get(thread.ident or 0)
    names: list[str] = []
    while frame is not None and len(names) < _DEPTH:
        names.append(f"{os.path.basename(frame.f_code.co_filename)}:{frame.f_lineno}:{frame.f_code.co_name}")
        frame = frame.f_back
    with suppress(OSError):
        kernel = Path(f"/proc/self/task/{thread.native_id}/stack").read_text().splitlines()
        names[:0] = [line.split()[1].partition("+")[0] for line in kernel][:_DEPTH]
    return " < ".join(names)


def _timed(watch: Watch, call: Callable[..., Any], what: str) -> Callable[..., Any]:
    @wraps(call)
    def timed(*args: Any, **named: Any) -> Any:
        with watch.time(f"{what} on {threading.current_thread().name}"):
            return call(*args, **named)

    return timed


def main() -> None:
    watch = Watch(sys.argv.pop(1))
    for call in _CALLS:
        setattr(os, call, _timed(watch, getattr(os, call), call))

    from caveau.storage.raft.consensus.proposals import Proposal
    from caveau.storage.raft.driver import Driver
    from caveau.storage.raft.worker import Worker

    do, begin, read_index, trace = Worker.submit, Worker.__init__, Driver.read_index, Proposal.trace

    def worker(self: Worker, name: str) -> None:
        begin(self, name)
        if "background" not in name:
            threading.Thread(target=watch.turns, args=(self._loop,), daemon=True).start()

    def timed_do(self: Worker, task: Any) -> Any:
        queued = time.monotonic()

        def timed() -> object:
            watch.note(queued, time.monotonic() - queued, f"queue of {threading.current_thread().name}")
            with watch.time(f"task on {threading.current_thread().name}"):
                return task()

        return do(self, timed)

    async def timed_read(self: Driver) -> int:
        began = time.monotonic()
        try:
            return await read_index(self)
        finally:
            watch.note(began, time.monotonic() - began, f"read_index, {'leader' if self.is_leader else 'standby'}")

    def timed_trace(self: Proposal, *args: Any) -> Any:
        made = trace(self, *args)
        watch.note(time.monotonic() - made.total, made.total, f"commit {made}")
        return made

    Worker.__init__, Worker.submit = worker, timed_do  # type: ignore[method-assign]
    Driver.read_index, Proposal.trace = timed_read, timed_trace  # type: ignore[method-assign]
    threading.Thread(target=watch.look, daemon=True).start()

    from caveau.__main__ import main as caveau

    sys.exit(caveau())


if __name__ == "__main__":
    main()
