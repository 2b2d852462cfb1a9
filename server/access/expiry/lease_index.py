"""An index of all leases: their ids on disk, and their number per mount in memory.

``sys/lease/id/<lease id>`` has the record of a lease. That of a token's lease is empty, or the token's key if another
server has issued the token: see ``server/access/tokens/entry.py``.
``sys/lease/irrevocable/`` lists irrevocable leases. A lease id is a path (``database/creds/web/<random>``), so the keys
have the same tree structure as the paths.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Hashable
from dataclasses import field

from ....common.errors import StoreError
from ....common.records import record_class
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.concurrency.tasks import shield
from ....framework.storage import View
from ....storage.transactions.store import Store
from ....storage.transactions.transaction import on_commit

PAGE_SIZE = 256


def escape(id_: str) -> str:
    """Encode a lease id or a prefix as a single segment of a storage key."""
    return id_.replace("%", "%25").replace("/", "%2F")


def unescape(name: str) -> str:
    return name.replace("%2F", "/").replace("%25", "%")


class LabelCounter:
    """Counts ids by label. ``counts`` is only complete after ``count`` has finished."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self._last_counted_id: str | None = None  # ids up to this one are counted; None if counting has not started
        # changes beyond that ID: the label of a new ID, or None for a removed one; None once counting is done
        self._pending_changes: dict[str, str | None] | None = {}

    async def count(self, stored: AsyncIterator[tuple[str, str]]) -> None:
        """Count all stored IDs, given as (ID, label) pairs in byte order. Call this only once.

        Concurrent changes to IDs that the scan has passed are counted immediately, and others at the end.
        """
        self._last_counted_id = ""
        assert self._pending_changes is not None
        yielder = CooperativeYield()
        async for id_, label in stored:
            self._last_counted_id = id_
            if id_ not in self._pending_changes:
                self.counts[label] += 1
            await yielder.maybe_yield()
        ahead, self._pending_changes = self._pending_changes, None
        self.counts.update(label for label in ahead.values() if label is not None)

    def record_change(self, id_: str, label: str, *, present: bool) -> None:
        """Count an ID that was added (``present``) or removed."""
        if self._last_counted_id is None:
            return
        if self._pending_changes is not None and (id_ in self._pending_changes or id_ > self._last_counted_id):
            self._pending_changes[id_] = label if present else None
        else:
            self.counts[label] += 1 if present else -1


@record_class(slots=True, eq=False)
class QuotaWatch:
    """Counts the leases of a mount to which a quota applies.

    These are the leases from one path below the mount, from all paths with a prefix if ``suffix`` ends with ``*``, or
    from logins with ``role``. An empty ``mount`` means all mounts.
    """

    mount: str
    suffix: str
    role: str
    tally: LabelCounter = field(default_factory=LabelCounter)
    counted: asyncio.Future[None] | None = None

    def covers(self, id_: str, role: str) -> bool:
        """Return whether the quota applies to a lease. ``role`` is the login role for a token's lease, otherwise
        empty.
        """
        if not id_.startswith(self.mount):
            return False
        if self.role:
            return role == self.role
        path = id_.rpartition("/")[0][len(self.mount) :]
        return path.startswith(self.suffix[:-1]) if self.suffix.endswith("*") else path == self.suffix

    @property
    def folder(self) -> str:
        """The folder with all of these leases: empty, or ending in a slash."""
        below = self.suffix[: self.suffix.rfind("/") + 1] if self.suffix.endswith("*") else f"{self.suffix}/"
        return self.mount if self.role else self.mount + below


class LeaseIndexes(dict[str, "LeaseIndex"]):
    """The lease indexes of all namespaces in use, by the prefix of their keys."""

    def __init__(self, store: Store) -> None:
        super().__init__()
        self._store = store

    def __missing__(self, prefix: str) -> LeaseIndex:
        index = self[prefix] = LeaseIndex(self._store, prefix)
        return index

    @property
    def total(self) -> int:
        """The number of all leases, including those of tokens, in the namespaces that were used since the unseal."""
        return sum(index.total for index in self.values())

    @property
    def irrevocable(self) -> int:
        return sum(index.irrevocable for index in self.values())

    def unwatch(self, quota: Hashable) -> None:
        for index in self.values():
            index.watches.pop(quota, None)


class LeaseIndex:
    """The lease ids of a namespace. ``lookup_mount`` returns the mount point of a lease id. ``role_of`` returns the
    role of the login for a token's lease id, if it had one."""

    def __init__(self, store: Store, prefix: str) -> None:
        self._store = store
        self._root = leases_prefix(prefix)
        self.mount_of: Callable[[str], str] = lambda id_: id_.partition("/")[0] + "/"
        self.role_of: Callable[[str], Awaitable[str]]
        self._irrevocable_prefix = f"{prefix}sys/lease/irrevocable/"
        self.irrevocable = 0
        self._counting = False  # whether counting has started
        self._by_mount = LabelCounter()
        self.watches: dict[Hashable, QuotaWatch] = {}

    def key(self, id_: str) -> str:
        return self._root + id_

    def add(self, view: View, id_: str, record: bytes = b"", role: str = "") -> None:
        """Add an id. It is counted after the commit. ``role`` is described at ``role_of``."""
        view.put(self._root + id_, record, new=True)
        self._count_on_commit(view, id_, role, present=True)

    def remove(self, view: View, id_: str, role: str = "") -> None:
        """Delete an id, which must exist in the transaction."""
        view.delete(self._root + id_)
        self._count_on_commit(view, id_, role, present=False)

    async def children(self, prefix: str) -> list[str]:
        """List the names directly below a path. Folders end in a slash."""
        return await self._store.list(self._root + (f"{prefix}/" if prefix else ""))

    async def walk(self, prefix: str = "") -> AsyncIterator[str]:
        """Yield all lease IDs below a path (empty, or ending in a slash) in byte order, reading them in pages."""
        pending: list[tuple[str, str | None]] = [(prefix, "")]  # IDs, and folders with the name after which to list
        while pending:
            path, after = pending.pop()
            if after is None:
                yield path
                continue
            names = await self._store.list(self._root + path, after, PAGE_SIZE)
            if len(names) == PAGE_SIZE:
                pending.append((path, names[-1]))
            pending += ((path + name, "" if name.endswith("/") else None) for name in reversed(names))

    # Counts

    @property
    def total(self) -> int:
        """The number of all leases, including those of tokens. It is incomplete until ``count_all`` has finished."""
        return self._by_mount.counts.total()

    def count(self, point: str) -> int:
        return self._by_mount.counts[point]

    @property
    def counts(self) -> dict[str, int]:
        return {point: number for point, number in self._by_mount.counts.items() if number}

    async def count_all(self) -> None:
        """Count all stored leases once, in the background of an unsealed server. Raises StoreError."""
        if self._counting:
            return
        self._counting = True
        try:
            self.irrevocable += len(await self._store.list(self._irrevocable_prefix))
            await self._by_mount.count((id_, self.mount_of(id_)) async for id_ in self.walk())
        except StoreError:
            # so that they are counted again
            self._counting, self.irrevocable, self._by_mount = False, 0, LabelCounter()
            raise

    def watched_count(self, quota: Hashable) -> int:
        watch = self.watches.get(quota)
        return watch.tally.counts[""] if watch else 0

    async def watch(self, quota: Hashable, mount: str, suffix: str, role: str) -> int:
        """Return the number of leases for a quota (see ``QuotaWatch``).

        The first call scans the stored leases. The count is then kept up to date as long as the quota exists.
        """
        watch = self.watches.get(quota)
        if watch is None:
            watch = self.watches[quota] = QuotaWatch(mount, suffix, role)
            watch.counted = asyncio.ensure_future(watch.tally.count(self._covered_ids(watch)))
        assert watch.counted is not None
        try:
            await shield(watch.counted)
        except StoreError:
            self.watches.pop(quota, None)  # so that they are counted again
            raise
        return watch.tally.counts[""]

    async def _covered_ids(self, watch: QuotaWatch) -> AsyncIterator[tuple[str, str]]:
        """Yield the stored lease IDs that ``watch`` covers, each with an empty label."""
        async for id_ in self.walk(watch.folder):
            if watch.covers(id_, await self.role_of(id_) if watch.role else ""):
                yield id_, ""

    def mark_irrevocable(self, view: View, id_: str) -> None:
        """Add a lease to the index of irrevocable leases, and increment their count."""
        view.put(self._irrevocable_prefix + escape(id_), b"")
        self._adjust_irrevocable_count(view, 1)

    def unmark_irrevocable(self, view: View, id_: str) -> None:
        """Remove a lease from the index of irrevocable leases, and decrement their count."""
        view.delete(self._irrevocable_prefix + escape(id_))
        self._adjust_irrevocable_count(view, -1)

    async def list_irrevocable(self, limit: int = 0) -> list[str]:
        """Return up to ``limit`` IDs of irrevocable leases (0 for all)."""
        return [unescape(name) for name in await self._store.list(self._irrevocable_prefix, limit=limit)]

    def _adjust_irrevocable_count(self, view: View, change: int) -> None:
        """Add ``change`` to the in-memory count of irrevocable leases when ``view`` commits, if counting is enabled."""

        def count() -> None:
            if self._counting:
                self.irrevocable += change

        on_commit(view, count)

    def _count_on_commit(self, view: View, id_: str, role: str, *, present: bool) -> None:
        """Update the mount and quota counts for an added or removed lease after the commit."""

        def count() -> None:
            self._by_mount.record_change(id_, self.mount_of(id_), present=present)
            for watch in self.watches.values():
                if watch.covers(id_, role):
                    watch.tally.record_change(id_, "", present=present)

        on_commit(view, count)


def leases_prefix(prefix: str) -> str:
    return f"{prefix}sys/lease/id/"
