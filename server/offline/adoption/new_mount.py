"""Writes a mount's data to the new store during a migration."""

from collections.abc import Awaitable, Callable

import orjson

from ....framework.batches import Batcher
from ....framework.storage import View
from ....storage.physical.walk import key_batches
from ....storage.transactions.prefix import PrefixView
from ...access.expiry.lease_index import escape
from .old_namespace import OldNamespace
from .old_server import OldMountData


class NewMountWriter:
    """A buffered writer that implements ``NewMount`` of ``framework/adoption.py``. ``prefix`` is the new storage
    prefix.
    """

    def __init__(self, old: OldNamespace, prefix: str, point: str) -> None:
        self._old, self._store, self._report = old, old.tenant.store, old.report
        self._prefix = prefix
        self._api_path = old.tenant.namespace.path + point
        self._pending = Batcher[tuple[str, bytes]]()
        self._written = 0

    async def put(self, key: str, value: bytes) -> None:
        """Buffer an entry, and flush if the batch is full. A key that is not valid UTF-8 is skipped and reported."""
        if not key.isascii() and any("\ud800" <= character <= "\udfff" for character in key):
            self.warn("", f"skipped an entry whose name is not valid UTF-8: {key!a}")
            return
        if self._pending.add((self._prefix + key, value), len(value)):
            await self.flush()

    async def flush(self) -> None:
        """Write the buffered entries in one transaction, and report the progress."""
        if entries := dict(self._pending.take()):
            async with self._old.transaction() as txn:
                for key, value in entries.items():
                    txn.put(key, value, new=True)
            self._written += len(entries)
            self._report.progress(self._api_path, self._written)

    async def run[T](self, work: Callable[[View], Awaitable[T]]) -> T:
        """Flush, then run ``work`` in a transaction on the mount's new storage and return its result."""
        await self.flush()
        return await self._store.run(lambda txn: work(PrefixView(txn, self._prefix)))

    def warn(self, what: str, why: str) -> None:
        """Report that a path within the mount was not migrated, or only partly, and why."""
        self._report.warn(self._api_path + what, why)

    async def count(self, kind: str, read: int, *folders: str) -> None:
        """Report how many objects of a kind were read, and how many entries the new store has in ``folders``."""
        written = [await self.count_below(folder) for folder in folders]
        self._report.count_all(kind, self._api_path, read, sum(written))

    async def count_below(self, folder: str = "") -> int:
        """Return the number of entries in a folder of the new mount, at any depth."""
        await self.flush()
        return sum([len(keys) async for keys in key_batches(self._store, self._prefix + folder)])


async def preserve_unsupported_mount(old: OldNamespace, mount: OldMountData, reason: str) -> None:
    """Preserve the data of a mount that this version cannot use, so that a later version can enable it.

    See ``namespaces/kept_mounts.py``. The storage layout is:

        namespaces/<id>/adopted/<uuid>/mount          the old mount table entry, and whether Vault wrote it
        namespaces/<id>/adopted/<uuid>/data/<key>     a data entry, with the slashes in its key escaped
    """
    api_path = old.tenant.namespace.path + mount.point
    writer = NewMountWriter(old, f"{old.tenant.namespace.prefix}adopted/{mount.uuid}/", mount.point)
    await writer.put("mount", orjson.dumps({"entry": dict(mount.entry), "is_vault": mount.is_vault}))
    for key in mount.keys(""):
        if (value := mount.get(key)) is not None:
            await writer.put(f"data/{escape(key)}", value)
    await writer.flush()
    old.report.preserved[api_path] = reason
