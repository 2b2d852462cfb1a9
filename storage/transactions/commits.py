"""Tracks commits in flight, which become visible to readers as soon as the physical store has made them durable."""

import asyncio
from collections import deque
from collections.abc import Callable, Collection
from time import perf_counter

from ...common.errors import Conflict, DamagedFile, StoreError, StoreUnreachable
from ...framework.metrics import Metrics
from ...framework.storage import Batch, Physical
from .cache import MISSING
from .history import History
from .pending_commit import PendingCommit, PendingKey
from .reading import Cipher, DurableView
from .transaction import Transaction


class Commits(DurableView):
    """Makes batches durable in the order of the calls, and keeps a history of the changes."""

    def __init__(self, physical: Physical, cipher: Cipher, cache_bytes: int, metrics: Metrics) -> None:
        super().__init__(physical, cipher, cache_bytes, metrics)
        self._puts, self._deletes = metrics.timing("barrier.put"), metrics.timing("barrier.delete")
        self._pending_commits: deque[PendingCommit] = deque()
        self._sequence = 0
        self._has_aborted = False  # whether any commit has failed
        self._active: dict[Transaction, None] = {}  # ordered by _start, the oldest first
        self._history = History()  # the changes since the oldest active _start
        self.on_change: Callable[[Collection[str] | None], None] | None = None
        """Called with the keys that have changed (None: any key may have changed), before anyone can see the change."""

    def invalidate(self, keys: Collection[str] | None = None) -> None:
        """Invalidate ``keys`` (None: all keys) after another writer, such as the Raft leader, has changed them.

        Cached values are dropped, and transactions that have read them are retried.
        """
        self._sequence += 1
        self._announce(keys)
        if keys is None:
            self.cache.clear()
            self._history.invalidate_all(self._sequence)
            stale = list(self._loads)
        else:
            stale = list(keys)
            self.health.clear_entries(stale)
            for key in stale:
                self.cache.discard(key)
            self._record_change(stale, stale)
        for key in stale:
            self._invalidate_read(key)
        for scan in self._scans:
            scan.stale = scan.stale or keys is None or any(key.startswith(scan.prefix) for key in stale)

    def _announce(self, keys: Collection[str] | None) -> None:
        self._listings.invalidate(keys)
        if self.on_change is not None:
            self.on_change(keys)

    def _start_commit(self, txn: Transaction, encrypted: Batch) -> PendingCommit:
        """Encrypt the writes of ``txn`` and pass them to the physical store. ``encrypted`` has those already
        encrypted.
        """
        writes = txn._writes
        if encrypted:
            plaintexts = {key: value for key, value in writes.items() if key not in encrypted}
            batch = {**self._cipher.encrypt_batch(plaintexts), **encrypted}
        else:
            batch = self._cipher.encrypt_batch(writes)
        if batch:
            done: asyncio.Future[None] = asyncio.ensure_future(self._physical.commit(batch))
        else:
            done = asyncio.get_running_loop().create_future()
            done.set_result(None)
        self._sequence += 1
        pending_commit = PendingCommit(self._sequence, writes, txn._callbacks, done)
        pending, scans, loads = self._pending, self._scans, self._loads
        del self._active[txn]
        created_or_deleted: list[str] | None = [] if self._active else None  # only needed by concurrent transactions
        for key, value in writes.items():
            entry = pending.get(key)
            if entry is not None:
                before = entry.new
                entry.new, entry.pending_commit = value, pending_commit
            else:
                before = txn._reads.get(key, MISSING)
                if before is MISSING:
                    before = self.cache.get(key)
                pending[key] = PendingKey(before, value, pending_commit)
                for scan in scans:
                    if before is not MISSING and key.startswith(scan.prefix):
                        scan.present.setdefault(key, before is not None)
            if created_or_deleted is not None and (before is MISSING or (before is None) != (value is None)):
                created_or_deleted.append(key)
            if loads:
                self._invalidate_read(key)
        if created_or_deleted is not None:
            self._history.record(self._sequence, [*writes], created_or_deleted)  # the values must not be kept
        shares_future = bool(self._pending_commits) and self._pending_commits[-1].done is done
        self._pending_commits.append(pending_commit)
        if done.done():
            self._settle()
        if not pending_commit.settled and not shares_future:
            done.add_done_callback(self._on_commit_done)
        return pending_commit

    def _on_commit_done(self, done: asyncio.Future[None]) -> None:
        """Handle the completion of a commit in the physical store."""
        _commit_error(done)  # mark the error as retrieved, even if an earlier failure has aborted this commit
        self._settle()

    def _settle(self) -> None:
        """Make durable commits visible and run their callbacks, in commit order, up to the first one still in
        flight.
        """
        pending, cache, scans = self._pending, self.cache, self._scans
        while self._pending_commits and self._pending_commits[0].done.done():
            pending_commit = self._pending_commits[0]
            error = _commit_error(pending_commit.done)
            if error is not None:
                self._abort(error)
                return
            self._pending_commits.popleft()
            self._announce(pending_commit.writes)
            if pending_commit.writes:
                self.health.clear("writes")
                self.health.clear_entries(pending_commit.writes)
            deleted = 0
            for key, value in pending_commit.writes.items():
                entry = pending[key]
                if entry.pending_commit is pending_commit:
                    del pending[key]
                else:
                    entry.old = value
                if value is None:
                    deleted += 1
                    cache.discard(key)  # deleted keys are rarely read, and there are many of them
                else:
                    cache.update_if_cached(key, value)  # a value that nobody has read yet need not be cached
                for scan in scans:
                    if key.startswith(scan.prefix):
                        scan.present[key] = value is not None
            elapsed = perf_counter() - pending_commit.started_at
            self._puts.observe_equal(elapsed, len(pending_commit.writes) - deleted)
            if deleted:
                self._deletes.observe_equal(elapsed, deleted)
            for callback in pending_commit.callbacks:
                try:
                    callback()
                except Exception as callback_error:
                    asyncio.get_running_loop().call_exception_handler(
                        {"message": "a callback of a committed transaction failed", "exception": callback_error}
                    )
            pending_commit.settle(None)

    def _abort(self, error: BaseException) -> None:
        """Fail all commits in flight after one has failed, as the physical store's contract requires.

        The durable state becomes the current state again, and transactions that have read the lost changes conflict.
        """
        failed, self._has_aborted = list(self._pending_commits), True
        self._pending_commits.clear()
        self._pending.clear()
        self._sequence += 1
        lost_keys = {key: None for pending_commit in failed for key in pending_commit.writes}
        self._announce(lost_keys)  # the outcome may be unknown, so the keys may have changed
        for scan in self._scans:
            scan.stale = True
        for key in lost_keys:
            self.cache.discard(key)  # the outcome may be unknown, so read it again
        self._record_change(lost_keys, lost_keys)
        if isinstance(error, DamagedFile):
            self.health.report("file", error.path, str(error))
        # The other errors with status 503 come from a leader election or from overload, and not from the disk.
        if isinstance(error, StoreUnreachable) or (isinstance(error, StoreError) and error.status == StoreError.status):
            self.health.report("writes", detail=str(error))
        for pending_commit in failed:
            pending_commit.settle(error)

    async def _await_dependencies(self, txn: Transaction) -> None:
        """Wait until everything that ``txn`` has read is durable. Raises Conflict if some of it failed to commit."""
        pending_commit = txn._depends
        if pending_commit is None:
            return
        if not pending_commit.settled:
            await pending_commit.finished()
        if pending_commit.error is not None:
            raise Conflict("this request read data from a transaction that failed to commit") from pending_commit.error

    def _record_change(self, keys: Collection[str], created_or_deleted: Collection[str]) -> None:
        """Record changed keys for conflict detection, if any transaction is active."""
        if self._active:
            self._history.record(self._sequence, keys, created_or_deleted)


def _commit_error(done: asyncio.Future[None]) -> BaseException | None:
    """Return the exception of a completed commit future, a StoreError if it was cancelled, or None."""
    return StoreError("the commit was cancelled") if done.cancelled() else done.exception()
