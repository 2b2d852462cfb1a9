"""A thread that runs blocking tasks for the event loop, one at a time and in order."""

import asyncio
from collections.abc import Callable
from queue import SimpleQueue
from threading import Thread

Task = Callable[[], object]


class Worker:
    """A worker thread for one event loop. An executor would double the cost of the handoff, which every commit pays."""

    def __init__(self, name: str) -> None:
        self._tasks: SimpleQueue[tuple[Task, asyncio.Future[object] | None] | None] = SimpleQueue()
        self._loop = asyncio.get_running_loop()
        self._thread = Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def submit(self, task: Task) -> asyncio.Future[object]:
        """Queue ``task``, and return a future for its result or exception."""
        future: asyncio.Future[object] = self._loop.create_future()
        self._tasks.put((task, future))
        return future

    def submit_detached(self, task: Task) -> None:
        """Queue a task whose result and exception are discarded. Thread-safe."""
        self._tasks.put((task, None))

    def stop(self) -> None:
        """Wait for the queued tasks, and stop the thread. Must not be called on the event loop."""
        self._tasks.put(None)
        self._thread.join()

    def _run(self) -> None:
        """Run tasks until ``stop``, and pass their results to the event loop."""
        while (item := self._tasks.get()) is not None:
            task, future = item
            try:
                result, error = task(), None
            except BaseException as raised:
                result, error = None, raised
            if future is None:
                continue
            try:
                self._loop.call_soon_threadsafe(_resolve, future, result, error)
            except RuntimeError:
                return  # the loop is closed, so nobody waits


def _resolve(future: asyncio.Future[object], result: object, error: BaseException | None) -> None:
    """Set the result or exception of ``future``, unless it was cancelled."""
    if future.cancelled():
        return
    if error is None:
        future.set_result(result)
    else:
        future.set_exception(error)
