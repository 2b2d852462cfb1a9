"""Transactions on a physical store: optimistic and pipelined, in a single event loop. A commit waits only for
transactions that have precedence (see ``conflict_queue``).

The value of a key can be in three places. The *physical store* contains ciphertext. The *cache* contains decrypted
values that are durable. *Pending* contains the changes of commits in progress, which were passed to the physical store
but may not be durable yet, with the old and the new value. The physical store may already return either of them, so
pending keys are never read from it.

Read-only requests see the old values until the commit is durable. If a key was overwritten without being read first,
its old value is unknown, and readers wait for the commit. Transactions read the new values and can build on them. This
is safe because the physical store keeps the order of batches, and if one fails, all later ones fail too.

Every commit has a sequence number. A transaction sees the state after one of them, ``_start``. If it reads a key that
was changed later, it moves on to the current state, provided that everything it has read is still unchanged there.
Otherwise it raises Conflict. Handlers therefore never see a mixture of two states, even if they are going to run again.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping

from ...common.errors import Conflict, InvalidRequest, NeedsLeader, RequestTooLarge, Sealed, Unavailable
from ...framework.metrics import Metrics
from ...framework.storage import Physical
from .cache import Watch, unchanged
from .commits import Commits
from .conflict_queue import QUEUED, ConflictQueue
from .pending_commit import error_for_waiter
from .reading import Cipher
from .transaction import LARGE_VALUE_BYTES, Transaction

__all__ = ["MAX_ATTEMPTS", "Cipher", "Store", "Transaction", "Watch", "unchanged"]


MAX_ATTEMPTS = 50
"""The number of times that ``Store.run`` attempts a transaction that keeps conflicting."""
_UNQUEUED_ATTEMPTS = 3
"""The number of attempts that start immediately. Later ones wait in the conflict queue."""


class Store(Commits):
    """The encrypted store, with transactions. It is also the view for read-only requests (``DurableView``)."""

    def __init__(
        self,
        physical: Physical,
        cipher: Cipher,
        cache_bytes: int = 64 << 20,
        metrics: Metrics | None = None,
        *,
        follows: bool = False,
    ) -> None:
        """Create a store on ``physical``, which the caller opens and closes.

        ``cache_bytes`` is the size of the cache of decrypted entries. ``follows`` means that this is a standby: another
        node writes, and its changes are reported through ``invalidate``.
        """
        super().__init__(physical, cipher, cache_bytes, metrics or Metrics())
        self._key_limit: int = getattr(physical, "key_limit", 0)
        self._commit_limit: int = getattr(physical, "commit_limit", 0)
        self._admit: Callable[[], None] | None = getattr(physical, "admit", None)
        self._is_standby = follows
        self._closed: type[Unavailable] | None = None
        self._conflict_queue = ConflictQueue()
        self.before_commit: Callable[[Transaction], None] | None = None  # may add to a transaction that writes
        self.observe_commit: Callable[[Transaction], None] = lambda txn: None  # may only add callbacks to it

    @property
    def physical(self) -> Physical:
        return self._physical

    def begin(self) -> Transaction:
        """Start a transaction. Pass it to ``commit``, or to ``end`` if it is not to be committed.

        Raises NeedsLeader on a node that is not active.
        """
        if self._is_standby:
            raise NeedsLeader
        txn = Transaction(self, self._sequence)
        self._active[txn] = None
        return txn

    def end(self, txn: Transaction) -> None:
        """Discard ``txn``. Nothing of it is stored unless it was committed. Can be called twice."""
        self._active.pop(txn, None)
        if txn.rank:
            self._conflict_queue.end(txn)
        txn._callbacks = []  # they refer to the request, which refers to ``txn``
        if self._history:
            self._history.trim(next(iter(self._active))._start if self._active else None)

    async def run[*Ts, T](
        self, handler: Callable[[Transaction, *Ts], Awaitable[T]], attempts: int = MAX_ATTEMPTS, *args: *Ts
    ) -> T:
        """Run ``handler(txn, *args)`` in a transaction and commit it. After a Conflict, run it again in a new one.

        If the handler raises an error, nothing is stored, and the error is raised as soon as everything that the
        handler had read is durable. Raises Unavailable after ``attempts`` conflicts in a row.
        """
        release: Callable[[], None] | None = None
        try:
            for attempt in range(attempts):
                if attempt == _UNQUEUED_ATTEMPTS:
                    release = await self._conflict_queue.acquire()
                txn = self.begin()
                if attempt >= _UNQUEUED_ATTEMPTS:
                    self._conflict_queue.promote(txn, QUEUED)
                try:
                    try:
                        result = await handler(txn, *args)
                    except Conflict:
                        raise
                    except Exception:
                        txn.rollback()
                        await self.commit(txn)
                        raise
                    await self.commit(txn)
                    return result
                except Conflict:
                    continue
                finally:
                    self.end(txn)
        finally:
            if release is not None:
                release()
        raise Unavailable(
            f"gave up after {attempts} attempts because of conflicts with concurrent writes; try again later"
        )

    async def change(self, entries: Mapping[str, bytes | None]) -> None:
        """Write entries in a new transaction. A value of None deletes its key."""

        async def work(txn: Transaction) -> None:
            for key, value in entries.items():
                if value is None:
                    txn.delete(key)
                else:
                    txn.put(key, value)

        await self.run(work)

    async def remove(self, *keys: str) -> None:
        """Delete entries in a transaction of their own."""
        await self.change(dict.fromkeys(keys))

    async def commit(self, txn: Transaction) -> None:
        """Store the writes of ``txn`` atomically, and return when they are durable and visible.

        Without writes (or after ``rollback``), return when everything it has read is durable.

        Raises Conflict if something it has read was changed in the meantime; nothing is stored then, and it has to run
        again. Raises StoreError if the physical store failed. If the caller is cancelled, a batch that was already
        passed to the physical store is still stored.
        """
        if txn not in self._active:
            raise RuntimeError("this transaction has already ended")
        if not txn.writes:
            self.end(txn)
            await self._await_dependencies(txn)
            return
        try:
            if self.before_commit is not None:
                self.before_commit(txn)
            self.observe_commit(txn)
            if self._commit_limit and sum(map(len, filter(None, txn._writes.values()))) > self._commit_limit:
                raise RequestTooLarge(f"a request can write at most {self._commit_limit >> 20} MiB to this storage")
            encrypted = await self._encrypt_large(txn) if txn._large else {}
            if self._conflict_queue.preceding:
                await self._conflict_queue.give_way(txn, txn._writes)
            if self._pending_commits and self._pending_commits[0].done.done():
                self._settle()
            # Nothing may suspend between here and the physical store's commit().
            if self._closed is not None:
                raise self._closed
            if not self._reads_are_current(txn):
                raise Conflict("another request changed data that this request has read")
            if self._key_limit:
                self._check_key_lengths(txn._writes)
            if self._admit is not None:
                self._admit()
            pending_commit = self._start_commit(txn, encrypted)
        finally:
            self.end(txn)
        if not pending_commit.settled:
            await pending_commit.finished()
        if pending_commit.error is not None:
            raise error_for_waiter(pending_commit.error)

    async def _encrypt_large(self, txn: Transaction) -> dict[str, bytes]:
        """Encrypt the large values of ``txn`` in a worker thread, and return their ciphertexts by key."""
        return {
            key: await self._cipher.encrypt_large(key, value)
            for key, value in txn._writes.items()
            if value is not None and len(value) > LARGE_VALUE_BYTES
        }

    def close(self, reason: type[Unavailable] = Sealed) -> None:
        """Reject all further commits with ``reason``.

        Another ``Store`` may soon use the same physical store, and would not see the changes of a request that is still
        running here.
        """
        self._closed = self._closed or reason

    def _check_key_lengths(self, keys: Iterable[str]) -> None:
        """Raise InvalidRequest if a key is longer than the physical store allows."""
        for key in keys:
            if len(key) * 4 > self._key_limit and len(key.encode()) > self._key_limit:
                raise InvalidRequest(
                    "the path is too long: a storage key, including the server's internal prefix, must not exceed "
                    f"{self._key_limit} bytes"
                )

    def _reads_are_current(self, txn: Transaction) -> bool:
        """Return whether everything that ``txn`` has read is unchanged in the current state."""
        history, start = self._history, txn._start
        return start == self._sequence or not (
            history.changed(txn._reads, start) or history.listings_changed(txn._windows, start)
        )

    def _extend(self, txn: Transaction) -> None:
        """Advance the snapshot of ``txn`` to the current state. Raises Conflict if something it has read has
        changed.
        """
        if not self._reads_are_current(txn):
            raise Conflict("another request changed data that this request has read")
        txn._start = self._sequence
        if txn in self._active:
            del self._active[txn]  # it becomes the newest
            self._active[txn] = None
