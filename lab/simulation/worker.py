"""Worker threads in simulated time."""

import asyncio
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import override

from ...storage.raft.worker import Task, Worker

_THREAD_HANDOFF_SECONDS = 5e-5  # for handing a task to a thread and getting its result
_POLL_INTERVAL_SECONDS = 0.001


class Stopwatch:
    """Counts in ``took`` the simulated seconds for which the current callback or task has blocked."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self.took = 0.0

    def clock(self) -> float:
        """Return the current time, including the time for which the caller has blocked."""
        return self.loop.time() + self.took

    def take_elapsed(self) -> float:
        """Return ``took`` and reset it to 0."""
        took, self.took = self.took, 0.0
        return took


@dataclass(slots=True)
class _Job:
    task: Task | None  # until it has started
    future: asyncio.Future[object] | None
    result: object = None
    error: Exception | None = None
    finished_at: float = 0.0
    head_start: float = 0.0


class SimulatedWorker(Worker):
    """Runs tasks one after another in simulated time, so a queued task never runs if the process is killed first.

    A task executes in one piece, but its result is delivered only when the disk would have finished. It starts after
    ``delay()`` seconds, and only when ``ready()`` is true. ``head_start()`` is the part of its duration that passes
    before it executes, so that a crash in that time can still prevent its effects. ``lag()`` delays its result.
    """

    def __init__(
        self, stopwatch: Stopwatch, ready: Callable[[], bool] = lambda: True, delay: Callable[[], float] = lambda: 0.0
    ) -> None:
        self.ready, self.delay = ready, delay
        self.head_start: Callable[[], float] = lambda: 0.0
        self.lag: Callable[[], float] = lambda: 0.0
        self._stopwatch = stopwatch
        self._loop = stopwatch.loop
        self._jobs: deque[_Job] = deque()

    @override
    def submit(self, task: Task) -> asyncio.Future[object]:
        future: asyncio.Future[object] = self._loop.create_future()
        self._add(_Job(task, future))
        return future

    @override
    def submit_detached(self, task: Task) -> None:
        self._add(_Job(task, None))

    def run_ahead(self, is_enough: Callable[[], bool] = lambda: False) -> None:
        """Execute queued tasks now, for a caller that blocks on them. Their results are delivered as usual."""
        for job in list(self._jobs):
            if not is_enough():
                self._execute(job)

    def run_current(self) -> None:
        """Execute the task that is in progress now, if there is one."""
        if self._jobs:
            self._execute(self._jobs[0])

    @override
    def stop(self) -> None:
        self.run_ahead()

    def _add(self, job: _Job) -> None:
        self._jobs.append(job)
        if len(self._jobs) == 1:
            self._schedule_next()

    def _schedule_next(self) -> None:
        self._jobs[0].head_start = self.head_start()
        if seconds := self.delay() + self._jobs[0].head_start:
            self._loop.call_later(seconds, self._run_next)
        else:
            self._run_next()

    def _run_next(self) -> None:
        job = self._jobs[0]
        if job.task is not None and not self.ready():
            self._loop.call_later(_POLL_INTERVAL_SECONDS, self._run_next)
            return
        self._execute(job)
        self._loop.call_at(job.finished_at - job.head_start + self.lag(), self._deliver)

    def _execute(self, job: _Job) -> None:
        """Call the task of a job that has not started yet."""
        task, job.task = job.task, None
        if task is None:
            return
        stopwatch = self._stopwatch
        before = stopwatch.take_elapsed()
        try:
            job.result = task()
        except Exception as error:
            job.error = error
        job.finished_at = self._loop.time() + before + stopwatch.take_elapsed() + _THREAD_HANDOFF_SECONDS
        stopwatch.took = before

    def _deliver(self) -> None:
        """Resolve the future of the first job, and start the next job."""
        job = self._jobs.popleft()
        if job.future is not None and not job.future.cancelled():
            if job.error is None:
                job.future.set_result(job.result)
            else:
                job.future.set_exception(job.error)
        if self._jobs:
            self._schedule_next()
