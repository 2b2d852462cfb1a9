"""Stores the position of the server's clock with the data, and compares a standby's clock with the active node's.

The record is added to other commits, so an idle server writes nothing unless its clock jumps.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final, Self

from ...common.clock import JUMP_SECONDS, Clock
from ...common.errors import CaveauError
from ...framework.concurrency import tasks
from ...framework.storage import ReadView, View
from ...framework.toolkit.intact_reads import get_intact
from ...storage.transactions.store import Store, Transaction
from ...storage.transactions.transaction import on_commit
from .server_clock import ClockRecord, ServerClock

CLOCK_KEY: Final = "core/clock"
_PRECISION_SECONDS: Final = 60.0
_MAX_AGE_AT_SHUTDOWN_SECONDS: Final = 3600.0
_SHUTDOWN_TIMEOUT_SECONDS: Final = 1.0
_TICK_SECONDS: Final = 1.0
_SKEW_INTERVAL_SECONDS: Final = 10.0
_MAX_SKEW_SECONDS: Final = 10.0

LeaderTime = Callable[[], Awaitable[float | None]]
"""Returns the system time of the active node, or None if it is unknown."""


class Timekeeper:
    """Connects a ``ServerClock`` to the store. With any other clock, such as that of a test, it does nothing."""

    def __init__(self, clock: Clock) -> None:
        self._any_clock = clock
        self._clock = clock if isinstance(clock, ServerClock) else None
        self._record = ClockRecord()
        self._store: Store | None = None  # on the active node
        self._task: asyncio.Task[None] | None = None
        self.skew = 0.0
        """The seconds by which this standby's clock is ahead of the active node's, or 0 if that is unknown."""

    @property
    def stored_time(self) -> float:
        """About when the last commit was made, or 0."""
        return self._record.time

    async def open(self, store: Store, *, active: bool) -> None:
        """Compare the clock with the stored record. Call this before anything judges stored data by the time."""
        if self._clock is None:
            return
        self._record = record = await _load(store)
        self._clock.continue_from(record if record.time else ClockRecord(self._clock.time()))
        if active:
            store.before_commit = partial(self._add_record, self._clock)

    async def follow(self, view: ReadView) -> Self:
        """Read the record again, and adopt a setback, or a system time that the active node has stored as trusted."""
        if self._clock is not None:
            before, self._record = self._record, await _load(view)
            agrees = abs(self._clock.time() - self._record.time) < JUMP_SECONDS
            if self._record != before and (agrees or self._record.behind_since):
                self._clock.continue_from(self._record)
        return self

    def start(self, store: Store) -> None:
        """Record jumps of the clock in the background. Call this on the active node."""
        if self._clock is not None:
            self._store = store
            self._task = asyncio.create_task(self._record_jumps(store), name="timekeeper")

    def start_on_standby(self, leader_time: LeaderTime) -> None:
        """Measure the skew in the background."""
        if self._clock is not None:
            self._task = asyncio.create_task(self._watch_skew(self._clock, leader_time), name="clock skew")

    async def stop(self) -> None:
        """Stop watching, and update an old record, so that the next start does not mistake idleness for downtime."""
        await tasks.cancel_and_wait(self._task)
        with suppress(CaveauError, TimeoutError):
            async with asyncio.timeout(_SHUTDOWN_TIMEOUT_SECONDS):
                await self.tick(max_age=_MAX_AGE_AT_SHUTDOWN_SECONDS)
        self._store = self._task = None
        self.skew = 0.0

    def confirm(self, view: View) -> float:
        """Trust the system time after the commit, on all nodes and workers that agree with it. Return that time."""
        if self._clock is not None:
            self._put(view, ClockRecord(self._clock.time()))
            on_commit(view, self._clock.confirm)
        return self._any_clock.time()

    async def tick(self, max_age: float = float("inf")) -> None:
        """Store the record if a doubt has begun or ended, or if it is older than ``max_age``. Raises CaveauError."""
        if (clock := self._clock) is None or self._store is None:
            return

        async def save(txn: Transaction) -> None:
            self._put(txn, clock.record())

        new, old = clock.record(), self._record
        if (new.ahead_since, new.behind_since) != (old.ahead_since, old.behind_since) or new.time - old.time > max_age:
            await self._store.run(save)

    def skew_problems(self) -> dict[str, str]:
        if abs(self.skew) < _MAX_SKEW_SECONDS:
            return {}
        direction = "ahead of" if self.skew > 0 else "behind"
        return {"": f"this node's clock is {abs(self.skew):.0f} seconds {direction} the active node's"}

    async def _record_jumps(self, store: Store) -> None:
        job = store.problems.job("maintenance", "clock")
        while True:
            await asyncio.sleep(_TICK_SECONDS)
            message = "a jump of the clock could not be recorded"
            await tasks.retry_until_success(self.tick, message, _TICK_SECONDS, job=job)

    async def _watch_skew(self, clock: ServerClock, leader_time: LeaderTime) -> None:
        while True:
            time = await leader_time()
            self.skew = 0.0 if time is None else clock.time() - time
            # If only this node's clock was ahead and has been corrected, it must accept the cluster's tokens again.
            if time is not None and abs(self.skew) < _MAX_SKEW_SECONDS:
                clock.continue_from(self._record)
            await asyncio.sleep(_SKEW_INTERVAL_SECONDS)

    def _add_record(self, clock: ServerClock, txn: Transaction) -> None:
        """Add the record to a transaction that is about to be committed, if the stored one is outdated."""
        if abs(clock.time() - self._record.time) < _PRECISION_SECONDS:
            return  # nearly every commit, so it does not build a record
        current = clock.record()
        if abs(current.time - self._record.time) >= _PRECISION_SECONDS and not txn.has_written(CLOCK_KEY):
            self._put(txn, current)

    def _put(self, view: View, record: ClockRecord) -> None:
        view.put(CLOCK_KEY, record.dump())
        on_commit(view, partial(setattr, self, "_record", record))


async def _load(view: ReadView) -> ClockRecord:
    raw = await get_intact(view, CLOCK_KEY)
    return ClockRecord.load(raw) if raw else ClockRecord()
