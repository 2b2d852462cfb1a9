"""Processes due entries of the expiry index (``expiry_index``) with a pool of workers.

Expiry must not slow down requests. Objects that exist only in storage are therefore expired in batches, with one
transaction per batch. Each transaction yields to requests regularly, and new transactions are rate limited unless
expiry falls behind.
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
(``is_due``)."""

_log = logging.getLogger("caveau.server.expiry")
_BATCH = 128  # entries per read
_TOGETHER = 16  # entries per transaction
_AGAIN_SECONDS = 300
WORKERS, LANE, SHARED_LANE = 16, 12, 2
"""How many transactions can run at the same time: in total, in one lane, and in one shared lane."""
_PACE = 1500  # rate limit, which does not apply to overdue entries
_LATE_SECONDS = 60.0
_STEP_SECONDS = 0.004  # shorter pauses are skipped
_SLOW_SECONDS = 1.0  # a full lane is skipped once its oldest task has run for this long
_PASSED = 4096  # per pass
_NONE: Mapping[str, float] = {}


@dataclass(frozen=True, slots=True)
class Due:
    """A due entry of the expiry index. ``when`` is in seconds since the epoch, with millisecond precision."""

    key: str
    kind: str
    id: str
    when: float


Job = Callable[[Due], Awaitable[None]]
"""Expires an object in its own transactions, and deletes the entry's ``key`` in the last one."""


class Lane(NamedTuple):
    """A concurrency group of entries that depend on the same resource, such as an external system.

    A ``shared`` lane depends only on storage, so several of its entries can expire in one transaction.
    """

    name: str
    shared: bool


class Expiry:
    """The expiration manager of the namespace with the storage ``prefix``, with handlers for each kind of entry.

    ``txn_handlers`` run in a transaction that is passed to them, and ``jobs`` manage their own. If a kind has both, the
    job is used when the lane is not shared or the batch transaction has failed.
    """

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
        self._ending: dict[str, asyncio.Task[None]] = {}  # by entry key
        # by lane name: the event loop time at which each running task started
        self._lanes: dict[str, dict[str, float]] = {}
        self._next = ""  # the next pass resumes after this entry, so that blocked entries cannot starve later ones
        self._failure: Exception | None = None
        self._starting = asyncio.Lock()  # prevents two callers from starting the same entries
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
        """Register the handlers for one kind of entry, which needs ``end``, ``job`` or both.

        ``record_key`` returns an object's storage key, so that it can be prefetched. ``lane`` selects the lane of an
        entry; by default, each kind has one lane.
        """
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

    async def reap(self, now: float, limit: int = 0, *, wait: bool = True) -> int:
        """Expire about ``limit`` due objects (0 for all) as workers become free, and return the number attempted.

        Failed objects are retried later, and slow ones delay only their own lane. Without ``wait``, the work continues
        in the background. Raises Unavailable or StoreError if storage is unreachable or the server is being sealed.
        """
        async with self._starting:
            attempted = await self._start(now, limit)
        if wait:
            while self._ending:
                await asyncio.wait(set(self._ending.values()))
            self._raise()
        return attempted

    async def _start(self, now: float, max_entries: int) -> int:
        """Scan the index once and start tasks for due entries, at a limited rate. Return the number of entries
        started.
        """
        cutoff = f"{int(now * 1000) + 1:012x}"
        first = after = self._next
        dispatched = skipped = 0
        loop = asyncio.get_running_loop()
        started = loop.time()
        while skipped < _PASSED:
            names = await self._store.list(self._root, after, limit=_BATCH)
            due = [name for name in names if name < cutoff]
            for lane, batch in self._grouped(due):
                if not await self._has_room(lane):
                    skipped += len(batch)
                    continue
                self._raise()
                self._begin(lane, batch, now)
                dispatched += len(batch)
                # The transactions of a group commit finish together, so let requests run before starting more.
                await asyncio.sleep(0)
                ahead_seconds = started + dispatched / _PACE - loop.time()
                if ahead_seconds > _STEP_SECONDS and now - batch[0].when < _LATE_SECONDS:
                    await asyncio.sleep(ahead_seconds)
                if 0 < max_entries <= dispatched:
                    self._next = after
                    return dispatched
            if len(due) == _BATCH:
                after = names[-1]
            elif first:
                first = after = ""  # wrap around to the entries before the cursor
            else:
                after = ""
                break
        self._next = after
        return dispatched

    def _grouped(self, names: Sequence[str]) -> Iterator[tuple[Lane, list[Due]]]:
        """Group entries, which are sorted by time, into batches that can expire together."""
        batches: dict[Lane, list[Due]] = {}
        for name in names:
            key = self._root + name
            if key in self._ending:
                continue
            timestamp, kind, id_ = name.split(".", 2)
            due = Due(key, kind, id_, int(timestamp, 16) / 1000)
            lane = self.lane(due)
            batch = batches.setdefault(lane, [])
            batch.append(due)
            if len(batch) == _TOGETHER or not lane.shared:
                yield lane, batches.pop(lane)
        yield from batches.items()

    def _begin(self, lane: Lane, batch: Sequence[Due], now: float) -> None:
        """Start a task that expires ``batch``, and count it as a worker of ``lane``."""
        task = asyncio.create_task(self._end(lane, batch, now), name=f"end {lane.name}")
        self._lanes.setdefault(lane.name, {})[batch[0].key] = asyncio.get_running_loop().time()
        for due in batch:
            self._ending[due.key] = task

    async def _has_room(self, lane: Lane) -> bool:
        """Wait for a free worker. Return False if the lane is full and its oldest task appears to be blocked."""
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
        """Raise and clear the storage error of a worker task, if there is one."""
        failure, self._failure = self._failure, None
        if failure is not None:
            raise failure

    async def _end(self, lane: Lane, batch: Sequence[Due], now: float) -> None:
        """Expire ``batch`` in one transaction if possible, otherwise one by one, and then release the worker."""
        try:
            if not lane.shared or not await self._end_together(batch):
                for due in batch:
                    await self._end_alone(due, now)
        except (Unavailable, StoreError) as error:
            self._failure = error
        finally:
            for due in batch:
                del self._ending[due.key]
            busy = self._lanes[lane.name]
            del busy[batch[0].key]
            if not busy:
                del self._lanes[lane.name]
            self._room.set()

    async def _end_together(self, batch: Sequence[Due]) -> bool:
        """Expire all objects in one transaction. Return False if that fails, in which case nothing has changed."""
        try:
            await self._store.read_ahead(self.records[due.kind](due.id) for due in batch if due.kind in self.records)
            await self._store.run(partial(self._end_here, things=batch))
        except (Sealed, StoreError):
            raise
        except Exception:  # the failing entry is identified when each is retried individually
            return False
        return True

    async def _end_alone(self, due: Due, now: float) -> None:
        """Expire a single object, and postpone it if its handler fails."""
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
        """Run the handler of each entry and delete its index key, within ``txn``."""
        yielder = Slices()
        for due in things:
            await self.enders[due.kind](txn, due.id)
            txn.delete(due.key)
            await yielder.next()

    async def _postpone(self, txn: Transaction, due: Due, until: float) -> None:
        txn.delete(due.key)
        self.add(txn, until, due.kind, due.id)
