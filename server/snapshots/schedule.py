"""Automatic snapshots: their configuration and schedule.

A snapshot only counts as successful after a test: its file is unpacked as for a restore, its state is opened with the
root key, and every entry is decrypted. Then it is sent to its target, and the oldest snapshots there are deleted.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Iterator, Mapping
from dataclasses import field, replace
from time import perf_counter
from typing import Any

from ...framework import tasks
from ...framework.errors import CaveauError, InvalidRequest, existing
from ...framework.metrics import Metrics, Value, value
from ...framework.records import dataclass
from ...framework.storage import View
from ...framework.stored_record import StoredRecord
from ...storage.copying import Steady
from ...storage.snapshots.scratch import create
from ...storage.snapshots.trial import tried
from ...storage.store import Store
from ..seal.root_key import BEFORE_UNSEALING
from ..seal.unseal import SealCore
from .server_snapshots import ServerSnapshots
from .target import Target, file_name, prune, target

_log = logging.getLogger(__name__)

CONFIGS, STATUSES = "core/snapshots/config/", "core/snapshots/status/"
_RETRY = 300.0  # seconds after a failure, unless the interval is shorter
_LOOK = 60.0  # seconds between checks of the time, because the clock may be changed
_CLOCK_SECONDS = 600.0  # a machine without a battery needs the network to set its clock after a start


@dataclass(frozen=True, slots=True)
class Schedule(StoredRecord):
    name: str
    interval: int  # seconds
    retain: int
    file_prefix: str
    options: Mapping[str, Any] = field(repr=False)  # of the target, with their names in the API. They include secrets

    def target(self) -> Target:
        """The target of the snapshots. Raises InvalidRequest."""
        return target(self.options)

    def shares_with(self, other: Schedule) -> bool:
        """Whether one of the two deletes snapshots of the other."""
        if self.file_prefix != other.file_prefix or not (self.retain or other.retain):
            return False
        try:
            return self.target().url("") == other.target().url("")
        except InvalidRequest:  # the server's environment has no credentials any more
            return False


@dataclass(frozen=True, slots=True)
class Status(StoredRecord):
    """Times are in seconds since the epoch, and 0 means never. ``good`` is the end of the last successful snapshot."""

    due: float = 0.0
    started: float = 0.0
    ended: float = 0.0
    error: str = ""
    errors: int = 0
    url: str = ""
    good: float = 0.0

    def is_due(self, now: float, begun: float) -> bool:
        """Whether it is time for the next snapshot. ``begun``: when the server was unsealed.

        If the last one began later than ``now``, the clock was ahead, and so is ``due``. But soon after a start, the
        clock may be behind instead. If each start led to a snapshot, a few power failures would replace all old ones.
        """
        return self.due <= now or (now < self.started and not begun <= now < begun + _CLOCK_SECONDS)


class Schedules:
    """All schedules. They are used on the active node, from its unseal until it is sealed."""

    def __init__(self, whole: ServerSnapshots, seal: SealCore, metrics: Metrics) -> None:
        self._whole, self._seal, self._clock, self._metrics = whole, seal, seal.clock, metrics
        self._store: Store | None = None  # as long as the server is unsealed
        self.all: dict[str, Schedule] = {}
        self.statuses: dict[str, Status] = {}
        self.under_way: dict[str, tuple[float, str]] = {}  # start time and destination
        self._changed = asyncio.Event()
        self._begun = 0.0
        self._work: asyncio.Task[None] | None = None

    async def load(self, store: Store) -> None:
        """Load the schedules, before anyone can change them."""
        self._store = store
        for name in await store.list(CONFIGS):
            raw, status = await store.get(CONFIGS + name), await store.get(STATUSES + name)
            if raw is not None:
                self.all[name] = Schedule.load(raw)
                self.statuses[name] = Status.load(status) if status else Status()

    def start(self) -> None:
        """Start to take snapshots. The server is unsealed."""
        self._metrics.gauges("snapshots", self._gauges)
        self._begun = self._clock.time()
        self._work = asyncio.create_task(self._run(), name="scheduled snapshots")

    async def close(self) -> None:
        work, self._work = self._work, None
        await tasks.end(work)
        self._metrics.drop("snapshots")
        self.all, self.statuses, self.under_way, self._store = {}, {}, {}, None

    # Configuration

    async def set(self, view: View, schedule: Schedule) -> Status:
        """Store a schedule in a transaction. Call ``use`` after the commit."""
        view.put(CONFIGS + schedule.name, schedule.dump())
        status = replace(self.statuses.get(schedule.name, Status()), due=self._clock.time())
        view.put(STATUSES + schedule.name, status.dump())
        return status

    def use(self, schedule: Schedule, status: Status) -> None:
        self.all[schedule.name], self.statuses[schedule.name] = schedule, status
        self._changed.set()

    def forget(self, name: str) -> None:
        self.all.pop(name, None)
        self.statuses.pop(name, None)

    def find(self, name: str) -> Schedule:
        """Raises NotFound."""
        return existing(self.all.get(name))

    # Taking snapshots

    async def _run(self) -> None:
        while True:
            self._changed.clear()
            await self.take_due()
            pause = None
            if self.all:
                due = min(status.due for status in self.statuses.values())
                pause = min(max(due - self._clock.time(), 0.0), _LOOK)
            await tasks.wait_at_most(pause, self._changed)

    async def take_due(self) -> None:
        """Take all snapshots that are due, one after the other."""
        for name, schedule in list(self.all.items()):
            if self.all.get(name) is not schedule:  # changed or deleted while another snapshot was taken
                continue
            if self.statuses[name].is_due(self._clock.time(), self._begun):
                status = await self._take(schedule)
                if self.all.get(name) is schedule:
                    self.statuses[name] = status
                    assert self._store is not None
                    try:
                        await self._store.change({STATUSES + name: status.dump()})
                    except CaveauError as error:  # continue with the other schedules
                        _log.error("the status of the snapshot %r could not be stored: %s", name, error)

    async def _take(self, schedule: Schedule) -> Status:
        """Take a snapshot, and return its status. Failures are recorded there."""
        clock, before = self._clock, self.statuses[schedule.name]
        started, began = clock.time(), perf_counter()
        name = file_name(schedule.file_prefix, started)
        try:
            place = schedule.target()
            self.under_way[schedule.name] = started, place.url(name)
            await self._put(place, name)
        except Exception as error:
            _log.error("the snapshot %r failed: %s", schedule.name, error, exc_info=not isinstance(error, CaveauError))
            due = started + min(schedule.interval, _RETRY)
            return replace(
                before, due=due, started=started, ended=clock.time(), error=str(error), errors=before.errors + 1
            )
        finally:
            self.under_way.pop(schedule.name, None)
        self._metrics.observe("snapshot.auto", perf_counter() - began, name=schedule.name)
        _log.info("the snapshot %r was stored at %s", schedule.name, place.url(name))
        ended = clock.time()
        left = await self._prune(schedule, place, name)
        return Status(started + schedule.interval, started, ended, left, url=place.url(name), good=ended)

    async def _prune(self, schedule: Schedule, place: Target, newest: str) -> str:
        """Delete old snapshots. Returns the error if that fails, which does not affect the new snapshot."""
        try:
            if schedule.retain:
                await prune(place, self._clock, schedule.file_prefix, schedule.retain, newest)
        except Exception as error:
            _log.warning("old snapshots of %r could not be deleted: %s", schedule.name, error,
                         exc_info=not isinstance(error, CaveauError))  # fmt: skip
            return f"the snapshot is stored, but old ones could not be deleted: {error}"
        return ""

    async def _put(self, place: Target, name: str) -> None:
        async with self._whole.scratch.folder() as folder:
            path = folder / "snapshot"
            with Steady(await asyncio.to_thread(create, path)) as file:
                _, content = await self._whole.save()
                async with contextlib.aclosing(content):
                    async for piece in content:
                        await asyncio.to_thread(file.write, piece)
            root_key = self._seal.barrier.keyring.root_key
            await tried(path, folder, root_key=root_key, but=BEFORE_UNSEALING)
            await place.put(self._clock, name, path)

    def _gauges(self) -> Iterator[Value]:
        for name, status in self.statuses.items():
            yield value("snapshot.auto.last_good", status.good, name=name)
            yield value("snapshot.auto.consecutive_errors", float(status.errors), name=name)
