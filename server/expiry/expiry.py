"""Processes due entries of the expiry index (``expiry_index``) with a number of workers.

Expiry must not slow down requests. Objects that only exist in the store are therefore expired in batches, with one
transaction for each. A transaction lets requests run after each slice of its work, and new ones only start as fast as
necessary to keep up.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from ...framework import tasks
from ...framework.errors import Sealed, StoreError, Unavailable
from ...framework.records import dataclass
from ...framework.slices import Slices
from ...framework.storage import View
from ...framework.tasks import wait_at_most
from ...storage.store import Store, Transaction
from .expiry_index import ExpiryIndex, entry_key, folder

End = Callable[[Transaction, str], Awaitable[None]]
"""Expires the object with this id in the given transaction. Does nothing if it no longer exists or has been extended
(``is_over``)."""

_log = logging.getLogger("caveau.server.expiry")
_BATCH = 128  # entries per read
_TOGETHER = 16  # entries per transaction
_AGAIN_SECONDS = 300
WORKERS, LANE, SHARED_LANE = 16, 12, 2
"""How many transactions can run at the same time: in total, in one lane, and in one shared lane."""
_PACE = 1500  # maximum number per second, unless they are late
_LATE_SECONDS = 60.0
_STEP_SECONDS = 0.004  # shorter pauses are skipped
_SLOW_SECONDS = 1.0  # after this time, a full lane is skipped
_PASSED = 4096  # entries skipped in one pass
_NONE: Mapping[str, float] = {}


@dataclass(frozen=True, slots=True)
class Due:
    """An entry of the index. ``when`` is in seconds since the epoch, with a precision of milliseconds."""

    key: str
    kind: str
    id: str
    when: float


Job = Callable[[Due], Awaitable[None]]
"""Expires an object in its own transactions, and deletes the entry's ``key`` in the last one."""


class Lane(NamedTuple):
    """Entries that depend on the same resource, such as another system. A ``shared`` lane depends only on the store, so
    several of its entries can expire in one transaction."""

    name: str
    shared: bool


class Expiry:
    """The expiry index of a namespace (``prefix`` is that of its keys), with a handler for each kind. ``enders`` run in
    a given transaction, and ``jobs`` manage their own. A kind can have both. The job is then used if the lane is not
    shared, or if the common transaction has failed."""

    def __init__(self, store: Store, prefix: str, expiry_index: ExpiryIndex) -> None:
        self._store = store
        self._prefix = prefix
        self._root = folder(prefix)
        self.enders: dict[str, End] = {}
        self.jobs: dict[str, Job] = {}
        # by kind: computes the key of an object's record from its id
        self.records: dict[str, Callable[[str], str]] = {}
        self._lane_selectors: dict[str, Callable[[Due], Lane]] = {}  # by kind
        self._expiry_index = expiry_index
        self._ending: dict[str, asyncio.Task[None]] = {}  # by key of the entry
        self._lanes: dict[str, dict[str, float]] = {}  # by name: the start times (of the loop) of current work
        self._next = ""  # the next pass begins after this entry, so that many blocked ones do not hide those behind
        self._failure: Exception | None = None
        self._starting = asyncio.Lock()  # so that two callers do not begin with the same entries
        self._room = asyncio.Event()

    def register(
        self,
        kind: str,
        *,
        end: End | None = None,
        job: Job | None = None,
        record_key: Callable[[str], str] | None = None,
        lane: Callable[[Due], Lane] | None = None,
    ) -> None:
        """Set the handlers for the entries of one kind, which needs ``end``, ``job`` or both. ``record_key`` returns
        the storage key of an object, so that it can be read ahead. By default, each kind has one ``lane``."""
        if end is not None:
            self.enders[kind] = end
        if job is not None:
            self.jobs[kind] = job
        if record_key is not None:
            self.records[kind] = record_key
        if lane is not None:
            self._lane_selectors[kind] = lane

    def lane(self, due: Due) -> Lane:
        """Return the lane in which an entry expires."""
        select = self._lane_selectors.get(due.kind)
        return Lane(due.kind, due.kind not in self.jobs) if select is None else select(due)

    def add(self, view: View, when: float, kind: str, id_: str) -> None:
        """Record that an object expires at ``when`` (seconds since the epoch)."""
        self._expiry_index.add(view, self._prefix, when, kind, id_)

    def remove(self, view: View, when: float, kind: str, id_: str) -> None:
        self._expiry_index.remove(view, self._prefix, when, kind, id_)

    def key(self, when: float, kind: str, id_: str) -> str:
        return entry_key(self._prefix, when, kind, id_)

    def wake(self) -> None:
        """Start the next pass now, because something is due."""
        self._expiry_index.soon.set()

    async def reap(self, now: float, most: int = 0, *, wait: bool = True) -> int:
        """Expire due objects, about ``most`` of them (0: all), as workers become free. Returns how many were tried.

        Objects that fail are retried later. Slow ones only delay others of the same ``lane``; without ``wait``, they
        continue in the background. Raises Unavailable and StoreError if the store is not reachable or the server is
        being sealed.
        """
        async with self._starting:
            tried = await self._start(now, most)
        if wait:
            while self._ending:
                await asyncio.wait(set(self._ending.values()))
            self._raise()
        return tried

    async def _start(self, now: float, most: int) -> int:
        limit = f"{int(now * 1000) + 1:012x}"
        first = after = self._next
        begun = passed = 0
        loop = asyncio.get_running_loop()
        started = loop.time()
        while passed < _PASSED:
            names = await self._store.list(self._root, after, limit=_BATCH)
            due = [name for name in names if name < limit]
            for lane, things in self._grouped(due):
                if not await self._has_room(lane):
                    passed += len(things)
                    continue
                self._raise()
                self._begin(lane, things, now)
                begun += len(things)
                # the transactions of a group commit end together; let requests run before the next ones
                await asyncio.sleep(0)
                early = started + begun / _PACE - loop.time()
                if early > _STEP_SECONDS and now - things[0].when < _LATE_SECONDS:
                    await asyncio.sleep(early)
                if 0 < most <= begun:
                    self._next = after
                    return begun
            if len(due) == _BATCH:
                after = names[-1]
            elif first:
                first = after = ""  # continue with the entries before the first one
            else:
                after = ""
                break
        self._next = after
        return begun

    def _grouped(self, names: Sequence[str]) -> Iterator[tuple[Lane, list[Due]]]:
        """Group entries, which are sorted by time, into batches that can expire together."""
        gathered: dict[Lane, list[Due]] = {}
        for name in names:
            key = self._root + name
            if key in self._ending:
                continue
            moment, kind, id_ = name.split(".", 2)
            due = Due(key, kind, id_, int(moment, 16) / 1000)
            lane = self.lane(due)
            things = gathered.setdefault(lane, [])
            things.append(due)
            if len(things) == _TOGETHER or not lane.shared:
                yield lane, gathered.pop(lane)
        yield from gathered.items()

    def _begin(self, lane: Lane, things: Sequence[Due], now: float) -> None:
        task = asyncio.create_task(self._end(lane, things, now), name=f"end {lane.name}")
        self._lanes.setdefault(lane.name, {})[things[0].key] = asyncio.get_running_loop().time()
        for due in things:
            self._ending[due.key] = task

    async def _has_room(self, lane: Lane) -> bool:
        """Wait for a free worker. Returns False if all workers of this lane are blocked."""
        width = SHARED_LANE if lane.shared else LANE
        while True:
            busy = self._lanes.get(lane.name, _NONE)
            if len(busy) < width and sum(map(len, self._lanes.values())) < WORKERS:
                return True
            if len(busy) >= width and next(iter(busy.values())) + _SLOW_SECONDS < asyncio.get_running_loop().time():
                return False
            self._room.clear()
            await wait_at_most(_SLOW_SECONDS, self._room)

    async def close(self) -> None:
        """Stop immediately. The remaining entries will be processed after the next unseal."""
        await tasks.end(*self._ending.values())

    def _raise(self) -> None:
        failure, self._failure = self._failure, None
        if failure is not None:
            raise failure

    async def _end(self, lane: Lane, things: Sequence[Due], now: float) -> None:
        try:
            if not lane.shared or not await self._end_together(things):
                for due in things:
                    await self._end_alone(due, now)
        except (Unavailable, StoreError) as error:
            self._failure = error
        finally:
            for due in things:
                del self._ending[due.key]
            busy = self._lanes[lane.name]
            del busy[things[0].key]
            if not busy:
                del self._lanes[lane.name]
            self._room.set()

    async def _end_together(self, things: Sequence[Due]) -> bool:
        """Expire all objects in one transaction. Returns False if that fails; nothing is changed then."""
        try:
            await self._store.read_ahead(self.records[due.kind](due.id) for due in things if due.kind in self.records)
            await self._store.run(partial(self._end_here, things=things))
        except (Sealed, StoreError):
            raise
        except Exception:  # caused by one of them, which will be found when each is tried alone
            return False
        return True

    async def _end_alone(self, due: Due, now: float) -> None:
        job = self.jobs.get(due.kind)
        try:
            if job is not None:
                await job(due)
            else:
                await self._store.run(partial(self._end_here, things=(due,)))
        except (Unavailable, StoreError):
            raise
        except Exception:
            _log.exception("expiring %s %s failed; it will be retried in %d seconds", due.kind, due.id, _AGAIN_SECONDS)
            await self._store.run(partial(self._postpone, due=due, until=now + _AGAIN_SECONDS))

    async def _end_here(self, txn: Transaction, things: Sequence[Due]) -> None:
        slices = Slices()
        for due in things:
            await self.enders[due.kind](txn, due.id)
            txn.delete(due.key)
            await slices.next()

    async def _postpone(self, txn: Transaction, due: Due, until: float) -> None:
        txn.delete(due.key)
        self.add(txn, until, due.kind, due.id)
