"""The reads and writes of one request, which ``Store.commit`` turns into one batch."""

from collections.abc import Callable, Collection
from itertools import islice
from typing import TYPE_CHECKING, Protocol

from ...common.errors import DamagedEntry, InvalidRequest
from ...framework.storage import ReadView
from .cache import MISSING, Cache
from .conflict_queue import REVOCATION, ConflictQueue
from .history import History, ListingWindow
from .pending_commit import PendingCommit, PendingKey
from .restricted import unrestricted

if TYPE_CHECKING:
    from ...framework.storage import View


Names = list[str]  # the class below has a method named list


LARGE_VALUE_BYTES = 1 << 20
"""Values larger than this many bytes are encrypted in a worker thread."""
_COPY_THRESHOLD_BYTES = 4096
_MAX_CHECKED_DELETIONS = 16  # a request that deletes more keys has found them in a listing


class TransactionSource(Protocol):
    """The internals of ``Store`` that a transaction reads from. They are private to this package."""

    cache: Cache
    _conflict_queue: ConflictQueue
    _pending: dict[str, PendingKey]
    _history: History
    _sequence: int
    _has_aborted: bool

    async def get(self, key: str) -> bytes | None: ...
    async def _list(self, prefix: str, after: str, limit: int, txn: Transaction | None, *, deep: bool) -> Names: ...
    async def _check_deletion(self, key: str) -> None: ...
    def _extend(self, txn: Transaction) -> None: ...


class Transaction:
    """The view of one request. Its reads see a single state of the store, and its own writes (``View``).

    Reads raise Conflict if that state no longer exists; see ``Store.run``.
    """

    __slots__ = (
        "_callbacks", "_depends", "_large", "_listing", "_reads", "_sorted_writes", "_start", "_store", "_unchecked",
        "_windows", "_writes", "is_login", "rank", "replacing",
    )  # fmt: skip

    def __init__(self, store: TransactionSource, start: int) -> None:
        self._store = store
        self._start = start
        self._reads: dict[str, bytes | None] = {}
        self._windows: list[ListingWindow] = []
        self._listing: ListingWindow | None = None  # the range of a listing in progress
        self.rank = 0  # see ``conflict_queue``
        self._writes: dict[str, bytes | None] = {}
        self._sorted_writes: list[str] = []  # see ``changes_under``
        self._unchecked: list[str] = []  # the keys that were deleted since the last ``check_deletions``
        self._callbacks: list[Callable[[], object]] = []
        self._large = False  # whether it has written a large value
        self._depends: PendingCommit | None = None  # the last batch in progress from which it has read
        self.is_login = False
        self.replacing = ""
        """The key of a damaged entry that reads as absent, so that this transaction can overwrite or delete it."""

    async def get(self, key: str) -> bytes | None:
        """Return the value of ``key``, or None, and add it to the read set. Raises Conflict if earlier reads are
        stale.
        """
        if key in self._writes:
            return self._writes[key]
        if key in self._reads and self._reads[key] is not MISSING:
            return self._reads[key]
        store = self._store
        while True:
            entry = store._pending.get(key)
            if entry is None:
                value = store.cache.get(key)
                if value is MISSING:
                    try:
                        value = await store.get(key)
                    except DamagedEntry:
                        # The caller may go on without the value. It must then conflict with a write that replaces it.
                        self._reads[key] = MISSING
                        if key == self.replacing:
                            return None
                        raise
            else:
                value = entry.new
                self._depends_on(entry.pending_commit)
            if store._sequence == self._start or store._history.last(key) <= self._start:
                self._reads[key] = value
                seen: bytes | None = value
                return seen
            store._extend(self)

    get_each = ReadView.get_each

    async def list(self, prefix: str = "", after: str = "", limit: int = 0) -> Names:
        """List the children of ``prefix``, and add the range to the read set. Raises Conflict if earlier reads are
        stale.
        """
        return await self._list(prefix, after, limit, deep=False)

    async def list_tree(self, prefix: str) -> Names:
        return await self._list(prefix, "", 0, deep=True)

    async def _list(self, prefix: str, after: str, limit: int, *, deep: bool) -> Names:
        store = self._store
        while True:
            self._listing = ListingWindow(prefix, after, None) if self.rank else None
            names = await store._list(prefix, after, limit, self, deep=deep)
            self._listing = None
            window = ListingWindow(prefix, after, names[-1] if limit and len(names) == limit else None)
            if not store._history.listings_changed([window], self._start):
                self._windows.append(window)
                return names
            store._extend(self)

    def put(self, key: str, value: bytes, *, new: bool = False) -> None:
        """Set ``key``. Raises InvalidRequest if the key is not valid UTF-8.

        With ``new``, the caller asserts that the key does not exist, so it counts as having been read as absent.
        """
        if not key.isascii():
            validate_key(key)
        if new and key not in self._writes:
            self._reads.setdefault(key, None)  # as if it had been read
        if len(value) < _COPY_THRESHOLD_BYTES:
            # Copy small values: an encoder's output can hold a much larger buffer (orjson: 4 KiB), and may be cached
            # for a long time.
            value = bytes(memoryview(value))
        elif len(value) > LARGE_VALUE_BYTES:
            self._large = True
        self._writes[key] = value

    def delete(self, key: str) -> None:
        """Buffer the deletion of ``key``, which takes effect in the store when the transaction commits."""
        if not key.isascii():
            validate_key(key)
        self._writes[key] = None
        self._unchecked.append(key)

    async def check_deletions(self) -> None:
        """Raise StorageDamaged if an entry that was deleted without being read is stored under a damaged key.

        The deletion would miss that entry, and a repair would later bring it back. Each subrequest calls this, so it
        looks only at the deletions that have not passed yet.
        """
        unread = (key for key in dict.fromkeys(self._unchecked) if self._writes[key] is None and key not in self._reads)
        for key in [*islice(unread, _MAX_CHECKED_DELETIONS)]:
            await self._store._check_deletion(key)
        self._unchecked.clear()

    def on_commit(self, callback: Callable[[], object]) -> None:
        """Call ``callback`` in the same step of the event loop in which the commit becomes visible, in the order of
        commits. Use this for data in memory that must match the store, such as the router's table."""
        self._callbacks.append(callback)

    def rollback(self) -> None:
        """Discard the writes and callbacks. What was read is kept: see ``Store.commit``."""
        self._writes.clear()
        self._sorted_writes.clear()
        self._unchecked.clear()
        self._callbacks.clear()

    @property
    def writes(self) -> bool:
        """Whether there is anything to commit."""
        return bool(self._writes or self._callbacks)

    @property
    def written_keys(self) -> Collection[str]:
        return self._writes.keys()

    def has_written(self, key: str) -> bool:
        """Return whether this transaction sets or deletes ``key``."""
        return key in self._writes

    def has_read_any(self, keys: Collection[str]) -> bool:
        """Return whether a commit that changes ``keys`` could conflict with this transaction."""
        windows = self._windows if self._listing is None else [*self._windows, self._listing]
        return any(key in self._reads or any(window.covers(key) for window in windows) for key in keys)

    def _depends_on(self, pending_commit: PendingCommit) -> None:
        """Record that this transaction has read from a commit in flight, and so must wait for it to be durable."""
        if self._depends is None or self._depends.sequence < pending_commit.sequence:
            self._depends = pending_commit


def on_commit(view: View, callback: Callable[[], object]) -> None:
    """Call ``callback`` when what was written to ``view`` is committed: see ``Transaction.on_commit``. All writable
    views of the whole store are transactions."""
    view = unrestricted(view)
    if isinstance(view, Transaction):
        view.on_commit(callback)


def mark_as_login(view: View) -> None:
    """Record that the writes to ``view`` are those of a login, which is no reason for a new snapshot."""
    view = unrestricted(view)
    if isinstance(view, Transaction):
        view.is_login = True


async def unsettled_names(view: ReadView, folder: str) -> Names:
    """Return the names in ``folder`` that ``view`` may see differently from a copy that ``on_commit`` maintains.

    These are the writes of the transaction and of commits in flight. Unlike a listing, they cause no conflicts, and
    their number does not depend on the size of the folder. A commit that failed may have been stored without its
    callbacks, so after that all names are returned too.
    """
    txn = unrestricted(view)
    if not isinstance(txn, Transaction):
        return await view.list(folder)
    stored = await view.list(folder) if txn._store._has_aborted else []
    changed = {key.removeprefix(folder) for key in (*txn._writes, *txn._store._pending) if key.startswith(folder)}
    return sorted(changed.union(stored))


def begin_revocation(view: View) -> None:
    """Let the transaction ``view`` win its conflicts, because it takes access away. Call this before it reads."""
    view = unrestricted(view)
    if isinstance(view, Transaction):
        view._store._conflict_queue.promote(view, REVOCATION)


def validate_key(key: str) -> None:
    """Raise InvalidRequest if ``key`` cannot be written as UTF-8. A lone surrogate would make a whole group fail."""
    try:
        key.encode()
    except UnicodeEncodeError:
        raise InvalidRequest("a path must be valid UTF-8 text") from None
