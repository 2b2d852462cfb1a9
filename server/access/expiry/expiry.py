"""Processes due entries of the expiry index (``expiry_index``) with a pool of workers.

Expiry must not slow down requests. Objects that exist only in storage are therefore expired in batches, with one
transaction per batch. Each transaction yields to requests regularly, and new transactions are rate limited unless
expiry falls behind.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from ....common.errors import Sealed, StorageDamaged, StoreError, Unavailable
from ....framework import problems
from ....framework.concurrency import tasks
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.concurrency.tasks import wait_at_most
from ....framework.storage import View
from ....storage.transactions.store import Store, Transaction
from .backlog import Backlog
from .expiry_index import DueEntry, ExpiryHandler, ExpiryIndex, entry_key, expiry_prefix

_PAGE_SIZE = 128  # entries per read
_BATCH_SIZE = 16  # entries per transaction
_RETRY_SECONDS = 300
MAX_WORKERS, MAX_LANE_WORKERS, MAX_SHARED_LANE_WORKERS = 16, 12, 2
"""How many transactions can run at the same time: in total, in one lane, and in one shared lane."""
_MAX_ENTRIES_PER_SECOND = 1500  # rate limit, which does not apply to overdue entries
_OVERDUE_SECONDS = 60.0
_MIN_PAUSE_SECONDS = 0.004  # shorter pauses are skipped
_SLOW_SECONDS = 1.0  # a full lane is skipped once its oldest task has run for this long
_MAX_SKIPPED_ENTRIES = 4096  # per pass
_NO_TASKS: Mapping[str, float] = {}


Job = Callable[[DueEntry], Awaitable[None]]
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
        self._root = expiry_prefix(prefix)
        self.txn_handlers: dict[str, ExpiryHandler] = {}
        self.jobs: dict[str, Job] = {}
        # by kind: computes the key of an object's record from its id
        self.record_keys: dict[str, Callable[[str], str]] = {}
        self._lane_selectors: dict[str, Callable[[DueEntry], Lane]] = {}  # by kind
        self._expiry_index = expiry_index
        self._tasks: dict[str, asyncio.Task[None]] = {}  # by entry key
        # by lane name: the event loop time at which each running task started
        self._lanes: dict[str, dict[str, float]] = {}
        self._cursor = ""  # the next pass resumes after this entry, so that blocked entries cannot starve later ones
        self._backlog = Backlog(store, self._root)
        self._failure: Exception | None = None
        self._dispatch_lock = asyncio.Lock()  # prevents two callers from starting the same entries
        self._worker_freed = asyncio.Event()
        # In a store of 0.4.0, some deadlines have a second entry of this kind. The first one suffices.
        self.register("early", job=lambda due: store.remove(due.key))

    def register(
        self,
        kind: str,
        *,
        end: ExpiryHandler | None = None,
        prepare: ExpiryHandler | None = None,
        job: Job | None = None,
        record_key: Callable[[str], str] | None = None,
        lane: Callable[[DueEntry], Lane] | None = None,
    ) -> None:
        """Register the handlers for one kind of entry, which needs ``end``, ``job`` or both.

        ``record_key`` returns an object's storage key, so that it can be prefetched. ``lane`` selects the lane of an
        entry; by default, each kind has one lane. With ``prepare``, many overdue objects expire as a ``Backlog``.
        """
        if end is not None:
            self.txn_handlers[kind] = end
            if prepare is not None:
                self._backlog.register(kind, prepare, end)
        if job is not None:
            self.jobs[kind] = job
        if record_key is not None:
            self.record_keys[kind] = record_key
        if lane is not None:
            self._lane_selectors[kind] = lane

    def lane(self, due: DueEntry) -> Lane:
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
        self._expiry_index.wakeup.set()

    async def reap(self, now: float, limit: int = 0, *, wait: bool = True) -> int:
        """Expire about ``limit`` due objects (0 for all) as workers become free, and return the number attempted.

        Failed objects are retried later, and slow ones delay only their own lane. Without ``wait``, the work continues
        in the background. Raises Unavailable or StoreError if storage is unreachable or the server is being sealed.
        """
        async with self._dispatch_lock:
            attempted = await self._dispatch_due(now, limit) + await self._dispatch_despite_doubt()
        if wait:
            while self._tasks:
                await asyncio.wait(set(self._tasks.values()))
            self._raise_failure()
        return attempted

    async def _dispatch_due(self, now: float, max_entries: int) -> int:
        """Scan the index once and start tasks for due entries, at a limited rate. Return the number of entries
        started.
        """
        cutoff = f"{int(now * 1000) + 1:012x}"
        first = after = self._cursor
        dispatched = skipped = 0
        loop = asyncio.get_running_loop()
        started = loop.time()
        while skipped < _MAX_SKIPPED_ENTRIES:
            if self._backlog:
                attempted = await self._backlog.work(max_entries)
                if max_entries:
                    return dispatched + attempted
                first = after = ""  # the backlog has left its entries at the beginning of the index
            names = await self._store.list(self._root, after, limit=_PAGE_SIZE)
            if len(names) == _PAGE_SIZE and await self._backlog.load(after, names[-1], now - _OVERDUE_SECONDS):
                continue
            due = [name for name in names if name < cutoff]
            for lane, batch in self._group_into_batches(due):
                if not await self._wait_for_worker(lane):
                    skipped += len(batch)
                    continue
                self._raise_failure()
                self._start_worker(lane, batch, now)
                dispatched += len(batch)
                # The transactions of a group commit finish together, so let requests run before starting more.
                await asyncio.sleep(0)
                ahead_seconds = started + dispatched / _MAX_ENTRIES_PER_SECOND - loop.time()
                if ahead_seconds > _MIN_PAUSE_SECONDS and now - batch[0].when < _OVERDUE_SECONDS:
                    await asyncio.sleep(ahead_seconds)
                if 0 < max_entries <= dispatched:
                    self._cursor = after
                    return dispatched
            if len(due) == _PAGE_SIZE:
                after = names[-1]
            elif first:
                first = after = ""  # wrap around to the entries before the cursor
            else:
                after = ""
                break
        self._cursor = after
        return dispatched

    async def _dispatch_despite_doubt(self) -> int:
        """Start tasks for the due entries that do not wait until the time is trusted, and return their number."""
        index, dispatched = self._expiry_index, 0
        names = [name async for name in index.due_despite_doubt(self._store, self._prefix)]
        for lane, batch in self._group_into_batches(names):
            if await self._wait_for_worker(lane):
                self._start_worker(lane, batch, index.clock.time())
                dispatched += len(batch)
        return dispatched

    def _group_into_batches(self, names: Sequence[str]) -> Iterator[tuple[Lane, list[DueEntry]]]:
        """Group entries, which are sorted by time, into batches that can expire together."""
        batches: dict[Lane, list[DueEntry]] = {}
        for name in names:
            key = self._root + name
            if key in self._tasks:
                continue
            due = DueEntry.parse(self._root, name)
            if not due.kind:  # its key is damaged, and is kept so that it can be repaired
                continue
            lane = self.lane(due)
            batch = batches.setdefault(lane, [])
            batch.append(due)
            is_full = len(batch) >= (_PAGE_SIZE if self._backlog.has_covered(name) else _BATCH_SIZE)
            if is_full or not lane.shared:
                yield lane, batches.pop(lane)
        yield from batches.items()

    def _start_worker(self, lane: Lane, batch: Sequence[DueEntry], now: float) -> None:
        task = asyncio.create_task(self._run_worker(lane, batch, now), name=f"end {lane.name}")
        self._lanes.setdefault(lane.name, {})[batch[0].key] = asyncio.get_running_loop().time()
        for due in batch:
            self._tasks[due.key] = task

    async def _wait_for_worker(self, lane: Lane) -> bool:
        """Wait for a free worker. Return False if the lane is full and its oldest task appears to be blocked."""
        width = MAX_SHARED_LANE_WORKERS if lane.shared else MAX_LANE_WORKERS
        while True:
            busy = self._lanes.get(lane.name, _NO_TASKS)
            if len(busy) < width and sum(map(len, self._lanes.values())) < MAX_WORKERS:
                return True
            if len(busy) >= width and next(iter(busy.values())) + _SLOW_SECONDS < asyncio.get_running_loop().time():
                return False
            self._worker_freed.clear()
            await wait_at_most(_SLOW_SECONDS, self._worker_freed)

    async def close(self) -> None:
        """Stop immediately. The remaining entries will be processed after the next unseal."""
        await tasks.cancel_and_wait(*self._tasks.values())

    @property
    def is_idle(self) -> bool:
        """Whether all work that was started has succeeded."""
        return not self._tasks and self._failure is None

    def _raise_failure(self) -> None:
        """Raise and clear the storage error of a worker task, if there is one."""
        failure, self._failure = self._failure, None
        if failure is not None:
            raise failure

    async def _run_worker(self, lane: Lane, batch: Sequence[DueEntry], now: float) -> None:
        """Expire ``batch`` in one transaction if possible, otherwise one by one, and then release the worker."""
        try:
            with self._job(batch[0]).running("a revocation, rotation or other scheduled job"):
                if not lane.shared or not await self._expire_batch(batch):
                    for due in batch:
                        await self._expire_one(due, now)
        except (Unavailable, StoreError) as error:
            self._failure = error
        finally:
            for due in batch:
                del self._tasks[due.key]
            busy = self._lanes[lane.name]
            del busy[batch[0].key]
            if not busy:
                del self._lanes[lane.name]
            self._worker_freed.set()

    async def _expire_batch(self, batch: Sequence[DueEntry]) -> bool:
        """Expire all objects in one transaction. Return False if that fails, in which case nothing has changed."""
        try:
            await self._store.read_ahead(
                self.record_keys[due.kind](due.id) for due in batch if due.kind in self.record_keys
            )
            await self._store.run(partial(self._expire_in_txn, batch=batch))
        except StorageDamaged:
            return False
        except Sealed, StoreError:
            raise
        except Exception:  # the failing entry is identified when each is retried individually
            return False
        for due in batch:
            self._job(due).clear()
        return True

    async def _expire_one(self, due: DueEntry, now: float) -> None:
        """Expire a single object, and postpone it if its handler fails."""
        job = self.jobs.get(due.kind)
        try:
            if job is not None:
                await job(due)
            else:
                await self._store.run(partial(self._expire_in_txn, batch=(due,)))
        except Exception as error:
            if isinstance(error, Unavailable | StoreError) and not isinstance(error, StorageDamaged):
                raise
            self._job(due).fail(
                f"expiring {due.kind} {due.id} failed; it will be retried in {_RETRY_SECONDS:.0f} seconds",
                error,
                severe=True,
            )
            await self._store.run(partial(self._postpone, due=due, until=now + _RETRY_SECONDS))
        else:
            self._job(due).clear()

    def note_progress(self, due: DueEntry) -> None:
        """Record that the job of an entry has finished a step, so that it is not reported as overdue."""
        self._job(due).note_progress()

    def _job(self, due: DueEntry) -> problems.Job:
        return self._store.problems.job("expiry", f"{self._prefix}{due.kind}/{due.id}")

    async def _expire_in_txn(self, txn: Transaction, batch: Sequence[DueEntry]) -> None:
        """Run the handler of each entry and delete its index key, within ``txn``."""
        yielder = CooperativeYield()
        for due in batch:
            await self.txn_handlers[due.kind](txn, due.id)
            txn.delete(due.key)
            await yielder.maybe_yield()

    async def _postpone(self, txn: Transaction, due: DueEntry, until: float) -> None:
        txn.delete(due.key)
        self.add(txn, until, due.kind, due.id)
