"""A namespace of the old server, on its way to the same namespace here."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import asynccontextmanager
from itertools import islice
from typing import Any, TypeVar

from ...framework.adoption import reported
from ...framework.protobuf import Message
from ...framework.records import dataclass
from ...storage.store import Transaction
from ..namespaces.tenant import Tenant
from .old_server import OldData, OldServer
from .proto import Bucket
from .report import Report

T = TypeVar("T")
M = TypeVar("M", bound=Message)

_GROUP = 500


@dataclass(frozen=True, slots=True)
class OldNamespace:
    """``prefix`` is that of its keys in the old store, and ``tenant`` the namespace here. Methods take keys and paths
    within the namespace."""

    server: OldServer
    prefix: str
    tenant: Tenant
    report: Report

    def mounts(self) -> Iterator[OldData]:
        for table, folder in (("mounts", "logical"), ("auth", "auth")):
            for place in (f"core/{table}", f"core/local-{table}"):
                for entry in self._entries(place):
                    prefix = f"{self.prefix}{folder}/{entry['uuid']}/"
                    yield OldData(table, entry, self.server.is_vault, self.server, prefix)

    def _entries(self, place: str) -> Iterator[Mapping[str, Any]]:
        """A table is one entry with all mounts, or a folder with an entry for each."""
        if (whole := self.json(place)) is not None:
            yield from whole.get("entries") or ()
        for name in self.keys(f"{place}/"):
            if (entry := self.json(f"{place}/{name}")) is not None:
                yield entry

    def keys(self, folder: str) -> Iterator[str]:
        """All keys below a folder, at any depth, without the folder."""
        return (key.removeprefix(self.prefix + folder) for key in self.server.copy.keys(self.prefix + folder))

    def json(self, key: str) -> Any:
        """The value of an entry that is JSON; None if there is none."""
        return self.server.barrier.json(self.prefix + key)

    def message(self, message_class: type[M], key: str) -> M:
        """Decode an entry that is a Protocol Buffers message. A missing entry gives an empty message."""
        return message_class.decode(self.server.barrier.packed(self.prefix + key) or b"")

    def packed(self, message_class: type[M], key: str) -> Iterator[tuple[str, M]]:
        """Yield the IDs and the objects that are packed into one entry of the old identity mount."""
        return ((item.id, message_class.decode(item.message.value)) for item in self.message(Bucket, key).items)

    @asynccontextmanager
    async def changing(self) -> AsyncIterator[Transaction]:
        """A transaction that is committed at the end. There are no conflicts, as nothing else changes the store."""
        store = self.tenant.store
        txn = store.begin()
        try:
            yield txn
            await store.commit(txn)
        finally:
            store.end(txn)

    async def take_each(
        self, folder: str, path: str, take: Callable[[Transaction, str, Any], Awaitable[None]], *,
        read: Callable[[str], Any] | None = None,
    ) -> None:  # fmt: skip
        """Take over the entries of an old folder, which are at ``path`` in the API.

        ``take`` gets the name of an entry and its value, which is JSON unless ``read`` returns something else. Each
        entry has its own transaction. One that cannot be taken over is reported."""
        for name in self.keys(folder):
            with reported(self, f"{path}/{name}"):
                given = (read or self.json)(folder + name)
                async with self.changing() as txn:
                    await take(txn, name, given)
                self.took(path, 1)

    def took(self, path: str, entries: int) -> None:
        self.report.take(self.tenant.namespace.path + path, entries)

    def leave(self, path: str, why: str) -> None:
        self.report.leave(self.tenant.namespace.path + path, why)

    def end(self, path: str) -> None:
        self.report.end(self.tenant.namespace.path + path)


def groups(objects: Iterable[T]) -> Iterator[list[T]]:
    """Divide many objects into groups, each of which is written in one transaction."""
    rest = iter(objects)
    while group := list(islice(rest, _GROUP)):
        yield group
