"""Deletes the data of removed mounts and namespaces.

With ``keep_deleted_for``, the data of a mount is kept for a while, so that the mount can be restored.

The transaction that removes one also records its storage prefix at ``core/deletions/<id>``. From then on, no request
reaches that prefix. Small amounts of data are deleted before the response is sent, and larger ones in the background,
one prefix at a time. The active node resumes this after a crash.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import replace

from ...common.clock import Clock, rfc3339
from ...common.errors import StoreError
from ...common.records import record_class
from ...framework import View
from ...framework.concurrency import tasks
from ...framework.storage import ReadView
from ...framework.stored_record import StoredRecord
from ...framework.toolkit.folder import Folder
from ...storage.transactions.prefix_deletion import delete_prefix
from ...storage.transactions.store import MAX_ATTEMPTS, Store, Transaction
from ..access.expiry.expiry_index import DueEntry
from ..mounts.mounts import MountEntry

_log = logging.getLogger("caveau.server.deletions")
FOLDER = "core/deletions/"
KIND = "deletion"
"""The kind of entries in the expiry index for mounts that can no longer be restored."""
_MAX_SYNC_DELETIONS = 1000  # entries that are deleted before the response is sent
_RETRY_SECONDS, _MAX_RETRY_SECONDS = 5.0, 300.0  # backoff between attempts


@record_class(frozen=True, slots=True)
class Deletion(StoredRecord):
    """A pending deletion of all storage keys under the prefix ``folder``.

    ``path`` is the path of the former namespace, or of the former mount including its namespace. ``type`` is the mount
    type, or ``namespace``. ``time`` is when it was removed, in seconds since the epoch. Until ``until``, the mount can
    be restored from ``entry``, its serialized mount table entry.
    """

    id: str
    folder: str
    path: str
    type: str
    time: float
    until: float = 0.0
    entry: str = ""

    @property
    def mount(self) -> MountEntry:
        """The entry of a mount that can be restored."""
        return MountEntry.load(self.entry.encode())

    def describe(self, *, restorable: bool) -> dict[str, str]:
        """Return the deletion in API format. ``restorable`` is whether the caller's namespace can restore the mount."""
        data = {"path": self.path, "type": self.type, "removed": rfc3339(self.time)}
        if self.entry and restorable:
            data |= {"mount": self.mount.point, "restorable_until": rfc3339(self.until)}
        return data


class Deletions(Folder[Deletion]):
    """The unfinished deletions of all namespaces."""

    def __init__(self, store: Store, clock: Clock) -> None:
        super().__init__(FOLDER, Deletion)
        self._store = store
        self._clock = clock
        self._wakeup = asyncio.Event()
        self.delete_grants: Callable[[Deletion], Awaitable[None]]
        """Deletes the KV grants in a mount that can no longer be restored. ``Namespaces`` sets this."""

    def add(
        self, view: View, id_: str, folder: str, path: str, type_: str, *, until: float = 0.0, entry: str = ""
    ) -> None:
        """Record a deletion. Call ``begin`` after the commit."""
        deletion = Deletion(id_, folder, path, type_, self._clock.time(), until, entry)
        self.put(view, id_, deletion, new=True)

    async def restorable(self, view: ReadView, id_: str) -> Deletion | None:
        """Return the deletion with this ID if its mount can still be restored, otherwise None."""
        deletion = await self.get(view, id_)
        return deletion if deletion is not None and deletion.until > self._clock.time() else None

    def mark_unrestorable(self, view: View, deletion: Deletion) -> None:
        """Record that a mount cannot be restored any more, so that its data can be deleted."""
        self.put(view, deletion.id, replace(deletion, until=0.0, entry=""))

    async def all(self, view: ReadView) -> list[Deletion]:
        """Return all pending deletions, oldest first."""
        return sorted([deletion async for _, deletion in self.items(view)], key=lambda deletion: deletion.time)

    async def begin(self, id_: str) -> bool:
        """Delete the data now if there is little, and otherwise in the background. Returns whether it is deleted."""
        try:
            if await self._delete(id_, _MAX_SYNC_DELETIONS):
                return True
        except StoreError as error:
            _log.warning("data of a removed mount could not be deleted; this will be retried: %s", error)
        self._wakeup.set()
        return False

    async def expire(self, due: DueEntry) -> None:
        """Delete the data of a mount that can no longer be restored."""
        await self._store.remove(due.key)
        await self.begin(due.id)

    async def work(self) -> None:
        """Process pending deletions in the background until cancelled, retrying with backoff."""
        while True:
            self._wakeup.clear()
            await tasks.retry_until_success(
                self._delete_all,
                "data of removed mounts could not be deleted",
                _RETRY_SECONDS,
                _MAX_RETRY_SECONDS,
                job=self._store.problems.job("cleanup", "removed mounts"),
            )
            await self._wakeup.wait()

    async def _delete_all(self) -> None:
        """Delete the data of every pending deletion whose retention period is over."""
        for deletion in await self.all(self._store):
            if not self._clock.is_due(deletion.until + self._clock.doubt()):
                continue
            label = f"{deletion.type} at {deletion.path}"
            _log.info("deleting the data of the removed %s in the background", label)
            await self._delete(deletion.id)
            _log.info("finished deleting the data of the removed %s", label)

    async def _delete(self, id_: str, limit: int = 0) -> bool:
        """Delete up to ``limit`` entries (0 for all) of a deletion. Return False if some remain."""
        deletion = await self._store.run(self._claim, MAX_ATTEMPTS, id_)
        if deletion is None:
            return True
        await self.delete_grants(deletion)
        if not await delete_prefix(self._store, deletion.folder, limit):
            return False
        await self._store.remove(FOLDER + id_)
        return True

    async def _claim(self, txn: Transaction, id_: str) -> Deletion | None:
        """Mark a deletion as no longer restorable and return it. Return None if it is missing or still retained."""
        deletion = await self.get(txn, id_)
        if deletion is None or not self._clock.is_due(deletion.until):
            return None
        if deletion.entry:
            self.mark_unrestorable(txn, deletion)
        return deletion
