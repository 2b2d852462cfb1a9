"""The storage and the scheduled work of a component outside the kernel, which are limited like those of an engine."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass

from ....framework.storage import ReadView, View
from ....storage.transactions.prefix_deletion import delete_prefix
from ....storage.transactions.restricted import RestrictedView
from ....storage.transactions.store import Store
from ..expiry.expiry import Expiry
from .privileged import root_view
from .request import CoreRequest


class Area:
    """The entries with the given keys, and all entries below those that end in a slash. Its views use full keys,
    and can also read ``read_only``."""

    def __init__(self, store: Store, *keys: str, read_only: tuple[str, ...] = ()) -> None:
        self._store = store
        self._keys = keys, read_only
        self._view = RestrictedView(store, *self._keys)
        self.committed: ReadView = self._view
        """Reads outside any transaction."""

    def of(self, req: CoreRequest) -> View:
        """Return the area in the transaction of a request, if that has one."""
        return RestrictedView(root_view(req), *self._keys)

    async def list_tree(self, prefix: str) -> list[str]:
        """List the committed keys at any depth below ``prefix``, which ends in a slash, relative to it."""
        return await self._view.list_tree(prefix)

    def run[T](self, work: Callable[[View], Awaitable[T]]) -> Awaitable[T]:
        """Run ``work`` on the area in a new transaction, and retry it after a conflict."""
        return self._store.run(lambda txn: work(RestrictedView(txn, *self._keys)))

    async def change(self, entries: Mapping[str, bytes | None]) -> None:
        """Write entries in a new transaction. A value of None deletes its key."""
        await self._store.change({self._view.check(key): value for key, value in entries.items()})

    async def delete_prefix(self, prefix: str) -> None:
        """Delete all entries below ``prefix``, which ends in a slash, in small transactions."""
        await delete_prefix(self._store, self._view.check(prefix.removesuffix("/") + "/"))


@dataclass
class Schedule:
    """The entries of one kind in the expiry index, so that its holder cannot cancel the expiry of a token or lease.
    ``when`` is in seconds since the epoch."""

    _expiry: Expiry
    _kind: str

    def add(self, req: CoreRequest, when: float, id_: str) -> None:
        self._expiry.add(root_view(req), when, self._kind, id_)

    def remove(self, req: CoreRequest, when: float, id_: str) -> None:
        self._expiry.remove(root_view(req), when, self._kind, id_)
