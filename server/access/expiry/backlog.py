"""Expires a large number of overdue objects in an order that limits disk writes.

Some of a token's storage keys sort by time, and the others by its random ID. Deleting them together would rewrite
several database pages for each token, whichever order the tokens are in. A backlog is therefore processed in two
passes, first by time and then by ID. In each pass, consecutive deletions share their pages.

The backlog is only an optimization. The index keeps an entry for each object until the regular pass deletes it, so that
pass completes whatever fails here or is interrupted.
"""

import logging
from collections.abc import Sequence

from ....common.errors import Sealed, StorageDamaged, StoreError
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....storage.transactions.store import MAX_ATTEMPTS, Store, Transaction
from .expiry_index import DueEntry, ExpiryHandler

_log = logging.getLogger("caveau.server.expiry")
_MAX_PAGES, _PAGE_SIZE = 100, 1000  # limits the entries that are held in memory
_BATCH_SIZE = 128  # objects per transaction

_Step = tuple[ExpiryHandler, str]
"""A handler, and the ID of the object to call it with."""


class Backlog:
    """The overdue objects of the index under the key prefix ``root``. It is false when no work remains."""

    def __init__(self, store: Store, root: str) -> None:
        self._store, self._root = store, root
        self._handlers: dict[str, tuple[ExpiryHandler, ExpiryHandler]] = {}  # by kind
        self._steps: list[_Step] = []  # in reverse order
        self._last_name = ""  # the last index entry that was loaded

    def __bool__(self) -> bool:
        return bool(self._steps)

    def register(self, kind: str, prepare: ExpiryHandler, expire: ExpiryHandler) -> None:
        """Include one kind of entry. ``prepare`` deletes the keys that sort by time, and ``expire`` the rest."""
        self._handlers[kind] = prepare, expire

    def has_covered(self, name: str) -> bool:
        """Return whether the index entry ``name`` is no later than the last one that was loaded."""
        return name <= self._last_name

    async def load(self, after: str, through: str, overdue_before: float) -> bool:
        """Load the overdue entries that follow ``after`` in the index, and return whether there is work to do.

        Does nothing unless the entry ``through`` is overdue and has not been loaded before.
        """
        if self.has_covered(through) or DueEntry.parse(self._root, through).when >= overdue_before:
            return False
        by_time, by_id, yielder = list[_Step](), list[_Step](), CooperativeYield()
        after = max(after, self._last_name)
        for _ in range(_MAX_PAGES):
            names = await self._store.list(self._root, after, _PAGE_SIZE)
            entries = (DueEntry.parse(self._root, name) for name in names)
            overdue = [due for due in entries if due.when < overdue_before]
            for due in overdue:
                after = due.key.removeprefix(self._root)
                if due.kind in self._handlers:
                    prepare, expire = self._handlers[due.kind]
                    by_time.append((prepare, due.id))
                    by_id.append((expire, due.id))
            if len(overdue) < _PAGE_SIZE:
                break
            await yielder.maybe_yield()
        by_id.sort(key=lambda step: step[1], reverse=True)
        self._steps, self._last_name = by_id + by_time[::-1], after
        return bool(self)

    async def work(self, limit: int) -> int:
        """Run about ``limit`` steps (0 for all), and return the number attempted. Raises Sealed and StoreError."""
        attempted = 0
        while self._steps and not 0 < limit <= attempted:
            batch = self._steps[-_BATCH_SIZE:][::-1]
            del self._steps[-_BATCH_SIZE:]
            attempted += len(batch)
            try:
                await self._store.run(_run_steps, MAX_ATTEMPTS, batch)
            except StorageDamaged:  # the regular pass expires the intact objects of this batch
                continue
            except Sealed, StoreError:
                raise
            except Exception as error:  # the regular pass retries each object individually, and logs its error
                _log.debug("failed to expire a batch of overdue objects: %s", error)
        return attempted


async def _run_steps(txn: Transaction, steps: Sequence[_Step]) -> None:
    yielder = CooperativeYield()
    for handler, id_ in steps:
        await handler(txn, id_)
        await yielder.maybe_yield()
