"""A namespace of the old server, paired with the new namespace that it is migrated to."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import asynccontextmanager
from typing import Any

from ....common.records import record_class
from ....framework.adoption import skip_on_error
from ....framework.formats.protobuf import Message
from ....storage.transactions.store import Transaction
from ...namespaces.tenant import Tenant
from .old_server import OldMountData, OldServer
from .proto import Bucket
from .report import Report


@record_class(frozen=True, slots=True)
class OldNamespace:
    """An old namespace and its migration target.

    ``prefix`` is its storage prefix in the old store, and ``tenant`` is the new namespace. Methods take keys and paths
    relative to the namespace.
    """

    server: OldServer
    prefix: str
    tenant: Tenant
    report: Report

    def mounts(self) -> Iterator[OldMountData]:
        """Yield the secrets engines and auth methods of the old namespace, including local ones."""
        for table, folder in (("mounts", "logical"), ("auth", "auth")):
            for table_key in (f"core/{table}", f"core/local-{table}"):
                for entry in self._mount_entries(table_key):
                    prefix = f"{self.prefix}{folder}/{entry['uuid']}/"
                    yield OldMountData(table, entry, self.server.is_vault, self.server, prefix)

    def _mount_entries(self, table_key: str) -> Iterator[Mapping[str, Any]]:
        """Yield the entries of a mount table, which is stored as one value or as a folder with a value per mount."""
        if (table := self.json(table_key)) is not None:
            yield from table.get("entries") or ()
        for name in self.keys(f"{table_key}/"):
            if (entry := self.json(f"{table_key}/{name}")) is not None:
                yield entry

    def keys(self, folder: str) -> Iterator[str]:
        """Yield all keys below a folder, at any depth, relative to the folder."""
        return (key.removeprefix(self.prefix + folder) for key in self.server.copy.keys(self.prefix + folder))

    def json(self, key: str) -> Any:
        """Return an entry decoded as JSON, or None if it does not exist."""
        return self.server.barrier.json(self.prefix + key)

    def read_message[M: Message](self, message_class: type[M], key: str) -> M:
        """Decode an entry that is a Protocol Buffers message. A missing entry gives an empty message."""
        return message_class.decode(self.server.barrier.get_decompressed(self.prefix + key) or b"")

    def read_bucket[M: Message](self, message_class: type[M], key: str) -> Iterator[tuple[str, M]]:
        """Yield the IDs and the objects that are packed into one entry of the old identity mount."""
        return ((item.id, message_class.decode(item.message.value)) for item in self.read_message(Bucket, key).items)

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[Transaction]:
        """Open a transaction that is committed on exit. It cannot conflict, because nothing else writes to the
        store.
        """
        store = self.tenant.store
        txn = store.begin()
        try:
            yield txn
            await store.commit(txn)
        finally:
            store.end(txn)

    async def migrate_each(
        self, folder: str, path: str, migrate: Callable[[Transaction, str, Any], Awaitable[None]], *,
        read: Callable[[str], Any] | None = None,
    ) -> None:  # fmt: skip
        """Migrate each entry of an old storage folder, whose API path is ``path``.

        ``migrate`` is called with a new transaction, the entry's name and its value. The value is decoded as JSON
        unless ``read`` is given. An entry that cannot be migrated is reported and skipped.
        """
        for name in self.keys(folder):
            with skip_on_error(self, f"{path}/{name}"):
                value = (read or self.json)(folder + name)
                async with self.transaction() as txn:
                    await migrate(txn, name, value)
                self.record_migrated(path, 1)

    def record_migrated(self, path: str, entries: int) -> None:
        self.report.record_migrated(self.tenant.namespace.path + path, entries)

    def warn(self, path: str, reason: str) -> None:
        """Report that the object at an API path was not migrated, or only partly."""
        self.report.warn(self.tenant.namespace.path + path, reason)

    def record_expired(self, path: str) -> None:
        """Record that the object at an API path had already expired, so it does not count as missing."""
        self.report.record_expired(self.tenant.namespace.path + path)
