"""The index of service tokens by entity: ``sys/token/entity/<entity id>/<token key>`` in each namespace.

A store of 0.1.0 has no index, and damage can remove entries from it. The first use in a namespace therefore migrates
it: a scan finds the tokens without an entry, and a background task adds their entries and records the namespace as
complete. Readers use the result of the scan meanwhile, so no revocation waits for a write, or fails with one.

A repair and a restore delete the record. Readers ignore entries whose token no longer exists.
"""

import asyncio
from collections.abc import AsyncIterator, Iterable, Sequence
from functools import partial

import orjson

from ....common.records import record_class
from ....framework.concurrency import tasks
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.storage import ReadView, View
from ....framework.toolkit.intact_reads import IntactView, get_intact, is_stored
from ....storage.health import StorageHealth
from ....storage.transactions.store import Store
from ....storage.transactions.transaction import on_commit
from ...mounts.layout import ENTITY_INDEX_KEY, token_namespace_prefix
from .entry import TokenEntry

_PAGE_SIZE = 500
_BATCH_SIZE = 64  # entries per transaction
_RETRY_SECONDS, _MAX_RETRY_SECONDS = 5.0, 300.0


@record_class(slots=True)
class _Scan:
    prefix: str
    resets: int  # how many had happened when it began
    unindexed: dict[str, list[str]]  # token keys, by entity ID
    has_skipped_tokens: bool = False  # because they are damaged


class EntityIndex:
    """Finds the keys of an entity's tokens. Only the active node may read it, because others miss the resets."""

    def __init__(self, health: StorageHealth) -> None:
        self._health = health
        self._scans: dict[str, _Scan] = {}  # by namespace prefix
        self._unstored = asyncio.Queue[_Scan]()
        self._scanning = asyncio.Lock()
        self._resets = 0

    def add(self, view: View, token: TokenEntry) -> None:
        if token.entity_id:
            view.put(_index_key(token), b"", new=True)

    def remove(self, view: View, token: TokenEntry) -> None:
        if token.entity_id:
            view.delete(_index_key(token))

    async def keys(self, store: ReadView, prefix: str, entity_ids: Iterable[str]) -> list[str]:
        """Return the keys of the tokens of these entities in the namespace with this ``prefix``. Some of the tokens may
        no longer exist."""
        await self.complete(store, prefix)
        return [key for entity_id in entity_ids async for key in self.walk(store, prefix, entity_id)]

    async def walk(self, view: ReadView, prefix: str, entity_id: str) -> AsyncIterator[str]:
        """Yield the keys of an entity's tokens, without the unindexed ones unless ``complete`` was called."""
        # This is copied first, because the migration may add an entry to a page that has already been read.
        scan = self._scans.get(prefix)
        unindexed = dict.fromkeys(scan.unindexed.get(entity_id, ()) if scan else ())
        after = ""
        while keys := await view.list(_folder(prefix, entity_id), after, _PAGE_SIZE):
            for after in keys:
                unindexed.pop(after, None)
                yield after
        for key in unindexed:
            yield key

    # The migration

    async def complete(self, store: ReadView, prefix: str) -> None:
        """Find the tokens of a namespace that are missing from the index. It may read all tokens, but never writes."""
        if self._is_scanned(prefix):
            return
        if prefix in await _load_migrated(store) and not self._may_have_lost_entries:
            return
        async with self._scanning:
            while not self._is_scanned(prefix):
                view, resets = IntactView(store), self._resets
                unindexed = await _find_unindexed(view, prefix)
                has_skipped = any(key.startswith(_tokens_folder(prefix)) for key in view.skipped)
                self._scans[prefix] = scan = _Scan(prefix, resets, unindexed, has_skipped)
                if not (view.skipped or self._may_have_lost_entries):
                    self._unstored.put_nowait(scan)

    def may_lack_tokens(self, prefix: str) -> bool:
        """Return whether ``complete`` has met a damaged token, which may be missing from the index of any entity."""
        return self._is_scanned(prefix) and self._scans[prefix].has_skipped_tokens

    def _is_scanned(self, prefix: str) -> bool:
        return prefix in self._scans and self._scans[prefix].resets == self._resets

    @property
    def _may_have_lost_entries(self) -> bool:
        return self._health.damaged or self._health.has("lost_writes")

    async def reset(self, txn: View) -> None:
        """Make the migration run again in all namespaces, because entries may be lost."""

        def outdate_scans() -> None:
            self._resets += 1  # the scans are kept, because a revocation in progress relies on them

        txn.delete(ENTITY_INDEX_KEY)
        on_commit(txn, outdate_scans)

    async def work(self, store: Store) -> None:
        """Store the results of scans, in the background on the active node."""
        job, problem = store.problems.job("maintenance", "token index"), "failed to update the index of tokens"
        while True:
            store_scan = partial(self._store_scan, store, await self._unstored.get())
            await tasks.retry_until_success(store_scan, problem, _RETRY_SECONDS, _MAX_RETRY_SECONDS, job=job)

    async def _store_scan(self, store: Store, scan: _Scan) -> None:
        for entity_id, keys in scan.unindexed.items():
            for start in range(0, len(keys), _BATCH_SIZE):
                await store.run(partial(_add_entries, scan.prefix, entity_id, keys[start : start + _BATCH_SIZE]))
        await store.run(partial(self._record, scan))  # last, so that an interrupted migration runs again
        scan.unindexed = {}

    async def _record(self, scan: _Scan, txn: View) -> None:
        prefixes = await _load_migrated(txn)  # a later reset conflicts with this read
        if scan.resets == self._resets:
            txn.put(ENTITY_INDEX_KEY, orjson.dumps({"prefixes": sorted({*prefixes, scan.prefix})}))


async def _load_migrated(view: ReadView) -> list[str]:
    """Return the prefixes of the namespaces whose index is complete.

    Only the field ``prefixes`` counts. A repair may have removed entries without updating any other field.
    """
    record: dict[str, list[str]] = orjson.loads(await get_intact(view, ENTITY_INDEX_KEY) or b"{}")
    return record.get("prefixes", [])


async def _find_unindexed(view: ReadView, prefix: str) -> dict[str, list[str]]:
    """Return the keys of the tokens that are missing from the index, by entity ID."""
    missing: dict[str, list[str]] = {}
    folder, after, yielder = _tokens_folder(prefix), "", CooperativeYield()
    while keys := await view.list(folder, after, _PAGE_SIZE):
        for key in keys:
            if (raw := await view.get(folder + key)) is not None:
                token = TokenEntry.load(key, raw)
                if token.entity_id and await view.get(_index_key(token)) is None:
                    missing.setdefault(token.entity_id, []).append(key)
            await yielder.maybe_yield()
        after = keys[-1]
    return missing


async def _add_entries(prefix: str, entity_id: str, keys: Sequence[str], txn: View) -> None:
    """Index those of the tokens that have not been deleted since the scan."""
    for key in keys:
        if await is_stored(txn, _tokens_folder(prefix) + key):
            txn.put(_folder(prefix, entity_id) + key, b"")


def _tokens_folder(prefix: str) -> str:
    return f"{prefix}sys/token/id/"


def _folder(prefix: str, entity_id: str) -> str:
    return f"{prefix}sys/token/entity/{entity_id}/"


def _index_key(token: TokenEntry) -> str:
    return _folder(token_namespace_prefix(token.key), token.entity_id) + token.key
