"""The expiry index on disk, and in memory, the time of the next expiry in each namespace.

An entry is the key ``sys/expire/<milliseconds, 12 hex digits>.<kind>.<id>`` of a namespace. It is written in the same
transaction as the object that expires, so the two are always consistent. With thousands of namespaces, most have
nothing due at any given moment. The times in memory show which ones do, without a read from the store.

Entries are processed by ``Clock.earliest``, so a jump ahead makes none of them due while the time is in doubt. An entry
that is written meanwhile, such as for the revocation of a lease, must not wait for that. Its value is the time at which
it was written, and it is processed by the system time.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial

from ....common.clock import Clock
from ....common.records import record_class
from ....framework.storage import View
from ....framework.toolkit.intact_reads import get_intact
from ....storage.transactions.store import Store, Transaction
from ....storage.transactions.transaction import on_commit
from ...mounts.layout import ROOT

ExpiryHandler = Callable[[Transaction, str], Awaitable[None]]
"""Expires the object with this id in the given transaction. Does nothing if it no longer exists or has been extended
(``is_due``)."""

_NEVER_MS = 1 << 48  # milliseconds since the epoch, later than any entry
_PAGE_SIZE = 1000
_RECENT_SECONDS = 60.0  # bounds the entries that each pass reads while the time is in doubt


@record_class(frozen=True, slots=True)
class DueEntry:
    """A due entry of the expiry index. ``when`` is in seconds since the epoch, with millisecond precision."""

    key: str
    kind: str
    id: str
    when: float

    @classmethod
    def parse(cls, root: str, name: str) -> DueEntry:
        """Parse the entry that is listed as ``name`` under the key prefix ``root``. A damaged name has no kind."""
        try:
            timestamp, kind, id_ = name.split(".", 2)
            return cls(root + name, kind, id_, int(timestamp, 16) / 1000)
        except ValueError:
            return cls(root + name, "", "", 0.0)


def is_due(when: float, now: float) -> bool:
    """Return whether something that expires at ``when`` is due at ``now``, at the index's millisecond precision."""
    return _ms(when) <= _ms(now)


def expiry_prefix(prefix: str) -> str:
    """Return the key prefix of the expiry entries of the namespace with the storage ``prefix``."""
    return f"{prefix}sys/expire/"


def entry_key(prefix: str, when: float, kind: str, id_: str) -> str:
    """Return the storage key of an entry. ``id_`` must not contain a slash."""
    return f"{prefix}sys/expire/{_ms(when):012x}.{kind}.{id_}"


class ExpiryIndex:
    """The expiry index of all namespaces, by the prefix of their keys. ``wakeup`` is set when something becomes due."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.wakeup = asyncio.Event()
        # a lower bound of each namespace's first expiry; omits the root namespace and those not yet checked
        self._first_expiry_ms: dict[str, int] = {}

    def add(self, view: View, prefix: str, when: float, kind: str, id_: str) -> None:
        """Record that something expires at ``when`` (seconds since the epoch), in the namespace with ``prefix``."""
        view.put(entry_key(prefix, when, kind, id_), _stamp(self.clock.time()) if self.clock.doubt() else b"", new=True)
        if prefix != ROOT.prefix:
            on_commit(view, partial(self._lower_first_expiry, prefix, _ms(when)))

    async def due_despite_doubt(self, store: Store, prefix: str) -> AsyncIterator[str]:
        """Yield the names of the entries that were written while the time is in doubt, and have just become due."""
        root, now, trusted = expiry_prefix(prefix), self.clock.time(), _stamp(self.clock.earliest())
        after, end = f"{_ms(now - _RECENT_SECONDS):012x}", f"{_ms(now) + 1:012x}"
        while self.clock.doubt() and (names := [n for n in await store.list(root, after, _PAGE_SIZE) if n < end]):
            for after in names:
                if (await get_intact(store, root + after) or b"") > trusted:
                    yield after
            await asyncio.sleep(0)  # let requests run

    def remove(self, view: View, prefix: str, when: float, kind: str, id_: str) -> None:
        """Remove an entry, because the expiry has changed or has been processed."""
        view.delete(entry_key(prefix, when, kind, id_))

    def may_have_due(self, prefix: str, now: float) -> bool:
        """Return whether a namespace may have due entries, without reading storage. Always true for the root
        namespace.
        """
        return self._first_expiry_ms.get(prefix, 0) <= _ms(now)

    async def has_due(self, store: Store, prefix: str, now: float) -> bool:
        """Check in storage whether a namespace has due entries, and cache the time of its first one."""
        self._first_expiry_ms[prefix] = _NEVER_MS  # commits during the check lower it again
        try:
            names = await store.list(expiry_prefix(prefix), limit=1)
        except BaseException:
            self.invalidate(prefix)
            raise
        if names:
            self._lower_first_expiry(prefix, round(DueEntry.parse("", names[0]).when * 1000))
        return self.may_have_due(prefix, now)

    async def entries_before(self, store: Store, prefix: str, end: float) -> AsyncIterator[DueEntry]:
        """Yield the entries of a namespace before ``end``, in chronological order."""
        after, limit = "", f"{_ms(end):012x}"
        while names := await store.list(expiry_prefix(prefix), after, _PAGE_SIZE):
            for after in names:
                if after >= limit:
                    return
                yield DueEntry.parse(expiry_prefix(prefix), after)
            await asyncio.sleep(0)  # let requests run

    def invalidate(self, prefix: str) -> None:
        """Drop the cached first expiry of a namespace, because it is unknown or the namespace was deleted."""
        self._first_expiry_ms.pop(prefix, None)

    def _lower_first_expiry(self, prefix: str, first: int) -> None:
        """Lower the cached first expiry of a namespace to ``first`` (milliseconds), if that is earlier."""
        if first < self._first_expiry_ms.get(prefix, 0):
            self._first_expiry_ms[prefix] = first


def _stamp(seconds: float) -> bytes:
    """Encode a time so that it sorts like the keys of the index."""
    return b"%012x" % _ms(seconds)


def _ms(seconds: float) -> int:
    return int(seconds * 1000)
