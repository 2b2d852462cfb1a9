"""Runs file operations on a backup disk, which can block indefinitely, as a network share does while its NAS is off.

In the event loop's executor, such calls would use up the threads that all other work needs, and prevent the exit.
"""

import asyncio
import os
import sys
from collections.abc import Callable, Hashable
from concurrent.futures import Executor, Future
from contextlib import suppress
from functools import partial
from pathlib import Path
from threading import Lock, Thread
from typing import Any, override

_PROBE = "import os, sys; os.rmdir(os.path.join(sys.argv[1], '.caveau-probe'))"

_lock = Lock()
_waiting: dict[Hashable, list[tuple[Future[Any], Callable[[], object]]]] = {}
"""The calls of each queue that has a thread. This outlasts a seal, as a blocked thread does."""


async def call_on_disk[T](queue: Hashable, function: Callable[..., T], *arguments: object) -> T:
    """Call ``function`` in a thread, after the earlier calls of ``queue``, which usually is a directory.

    A cancellation returns immediately. However often the caller retries, a queue blocks at most one thread.
    """
    return await asyncio.get_running_loop().run_in_executor(_Queue(queue), function, *arguments)


class _Queue(Executor):
    def __init__(self, name: Hashable) -> None:
        self._name = name

    @override
    def submit[T](self, function: Callable[..., T], /, *arguments: Any, **options: Any) -> Future[T]:
        result = Future[T]()
        with _lock:
            if self._name not in _waiting:
                Thread(target=self._work, name="backup disk", daemon=True).start()
            earlier = [(future, call) for future, call in _waiting.get(self._name, ()) if not future.cancelled()]
            _waiting[self._name] = [*earlier, (result, partial(function, *arguments, **options))]
        return result

    def _work(self) -> None:
        while True:
            with _lock:
                if not _waiting[self._name]:
                    del _waiting[self._name]
                    return
                result, call = _waiting[self._name].pop(0)
            if result.set_running_or_notify_cancel():
                try:
                    result.set_result(call())
                except BaseException as error:
                    result.set_exception(error)


def wait_until_writable(directory: Path) -> None:
    """Block while the directory's file system is frozen.

    Not even SIGKILL ends a process while one of its threads waits for such a write. A child process therefore goes
    first, and tries to remove something that does not exist. It waits in the same way, but changes nothing.
    """
    import subprocess

    nearest = next(filter(os.path.isdir, (directory, *directory.parents)), directory)
    command, nowhere = [sys.executable, "-I", "-S", "-c", _PROBE, str(nearest)], subprocess.DEVNULL
    with suppress(OSError):  # the snapshot is more important than a quick exit
        subprocess.run(command, stdin=nowhere, stdout=nowhere, stderr=nowhere, check=False)  # noqa: S603
