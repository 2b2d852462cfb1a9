"""Reads of durable data, through the cache of decrypted entries."""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from itertools import filterfalse
from time import perf_counter
from typing import TYPE_CHECKING, Protocol, override

from ...common.errors import CorruptEntry, DamagedEntry, DamagedFile, NeedsLeader, ReadOnlyStorage
from ...framework.concurrency.cooperative_yield import LoopIterationBudget
from ...framework.metrics import Metrics
from ...framework.storage import Batch, Physical, ReadsAhead, ReadView
from ..damage.damaged_keys import find_hidden_entry, suspects_at_folder_edges
from ..encryption.barrier import Barrier
from ..health import health_of
from ..physical.listing import changes_under, key_range, merge_changes
from ..physical.walk import key_batches, list_keys
from ..sqlite_file.data_file import HasDataFile
from .cache import MISSING, Cache, Watch
from .listing_cache import ListingCache
from .pending_commit import PendingKey, PendingListing, PendingRead
from .transaction import LARGE_VALUE_BYTES, Names, validate_key

if TYPE_CHECKING:
    from .transaction import Transaction

_NAMES_PER_CHECK = 500


class Cipher(Protocol):
    """The part of the barrier that a store uses. The key is authenticated together with the value."""

    def encrypt_batch(self, writes: Batch) -> dict[str, bytes | None]: ...

    async def encrypt_large(self, key: str, value: bytes) -> bytes: ...

    def decrypt(self, key: str, ciphertext: bytes) -> bytes: ...


class DurableView(ReadView):
    """The view for read-only requests. It shows only durable data."""

    def __init__(self, physical: Physical, cipher: Cipher, cache_bytes: int, metrics: Metrics) -> None:
        self._gets, self._lists = metrics.timing("barrier.get"), metrics.timing("barrier.list")
        self._physical = physical
        self._cipher = cipher
        self.health = health_of(physical)
        self.problems = self.health.problems
        # A snapshot can be read with the server's barrier, but its damage is not the server's.
        self._barrier = cipher if isinstance(cipher, Barrier) and cipher.physical is physical else None
        self._file_store = physical if isinstance(physical, HasDataFile) else None
        self.restricts_access: Callable[[str], bool] = lambda key: False
        """Whether the entries at a key or prefix can restrict access, so that it is unsafe to overlook one."""
        self.belongs_to_engine: Callable[[str], bool] = lambda prefix: False
        """Whether a prefix is in the storage of a secrets engine or an auth method."""
        self.cache = Cache(cache_bytes)
        self._listings = ListingCache(cache_bytes >> 3)
        self._is_standby = False
        self._pending: dict[str, PendingKey] = {}
        self._loads: dict[str, PendingRead] = {}
        self._scans: set[PendingListing] = set()
        self._turn = LoopIterationBudget()

    @override
    async def get(self, key: str) -> bytes | None:
        """Return the durable value of ``key``, or None. Does not suspend if the value is cached."""
        while True:
            value: bytes | None = self.cache.get(key)
            if value is not MISSING:
                return value
            entry = self._pending.get(key)
            if entry is not None:
                if entry.old is MISSING:
                    await entry.pending_commit.finished()
                    continue
                old: bytes | None = entry.old
                return old
            # embedded stores never suspend, so a loop of reads would starve the event loop
            if self._turn.is_exhausted():
                await asyncio.sleep(0)
                continue
            load = self._loads.get(key)
            if load is None:
                load = self._loads[key] = PendingRead()
            load.readers += 1
            started = perf_counter()
            try:
                ciphertext = await self._fetch(key)
                if ciphertext is not None and len(ciphertext) > LARGE_VALUE_BYTES:
                    await asyncio.sleep(0)  # yield between the slow read and the slow decryption
            finally:
                load.readers -= 1
                if not load.readers and self._loads.get(key) is load:
                    del self._loads[key]
            if not load.stale:
                try:
                    value = None if ciphertext is None else self._cipher.decrypt(key, ciphertext)
                except CorruptEntry:
                    is_damaged = self._barrier is not None and await self._barrier.check_entry(key)
                    # If another node has the value, replacing the entry here would destroy that copy too.
                    if is_damaged and not self.health.can_fail_over():
                        raise DamagedEntry(key) from None
                    raise
                self.cache.put(key, value)
                self._gets.observe(perf_counter() - started)
                return value

    async def get_encrypted(self, key: str) -> bytes | None:
        """Return the durable entry as it is in the physical store, still encrypted."""
        while True:
            if (entry := self._pending.get(key)) is None:
                ciphertext = await self._fetch(key)
                if key not in self._pending:
                    return ciphertext
            else:
                await entry.pending_commit.finished()

    def watch(self, stored: Iterable[tuple[str, bytes | None]]) -> Watch:
        """Watch entries that were just read, to check later with ``unchanged`` whether they are still the same."""
        return [(self.cache.cell(key), raw) for key, raw in stored]

    async def read_ahead(self, keys: Iterable[str]) -> None:
        """Prefetch several keys into the cache in one batch, if the physical store supports that without blocking."""
        if not isinstance(self._physical, ReadsAhead):
            return
        loads = {
            key: self._loads.setdefault(key, PendingRead())
            for key in keys
            if key not in self.cache and key not in self._pending
        }
        if not loads:
            return
        for load in loads.values():
            load.readers += 1
        try:
            ciphertexts = await self._physical.read_ahead(list(loads))
        except DamagedFile:  # only the reads of the affected keys should fail
            return
        finally:
            for key, load in loads.items():
                load.readers -= 1
                if not load.readers and self._loads.get(key) is load:
                    del self._loads[key]
        for key, load in loads.items():
            if key in ciphertexts and not load.stale:
                with suppress(CorruptEntry):  # the read of this key will report it
                    self.cache.put(key, self._cipher.decrypt(key, ciphertexts[key]))

    @override
    async def list(self, prefix: str = "", after: str = "", limit: int = 0) -> Names:
        """List the durable children of ``prefix``, like ``ReadView.list``."""
        return await self._list(prefix, after, limit, None)

    async def list_tree(self, prefix: str) -> Names:
        """List the durable keys at any depth under ``prefix``, relative to it."""
        return await self._list(prefix, "", 0, None, deep=True)

    async def keys(self, prefix: str, after: str, limit: int) -> Sequence[str]:
        """Implement ``ListsKeys.keys``, ignoring commits in flight."""
        try:
            return await list_keys(self._physical, prefix, after, limit)
        except DamagedFile as error:
            self.health.report("file", error.path, str(error))
            raise

    def put(self, key: str, value: bytes, *, new: bool = False) -> None:
        """Raise ReadOnlyStorage, because only transactions can write."""
        raise ReadOnlyStorage("cannot write a storage entry in a read-only request")

    def delete(self, key: str) -> None:
        """Raise ReadOnlyStorage, because only transactions can write."""
        raise ReadOnlyStorage("cannot delete a storage entry in a read-only request")

    async def _fetch(self, key: str) -> bytes | None:
        """Read an encrypted entry from the physical store, after validating a non-ASCII key."""
        if not key.isascii():
            validate_key(key)
        try:
            entry = await self._physical.get(key)
            if entry is None:
                await self._check_absence(key)
        except DamagedFile as error:
            self.health.report("file", error.path, str(error))
            raise
        return entry

    async def _check_absence(self, key: str) -> None:
        """Raise StorageDamaged if ``key`` may have been missed because of damage."""
        if self._file_store is None:
            return
        await self._check_position(key, key, exact=True)
        if self.restricts_access(key):
            self.require_intact_file()
            if key.endswith("/"):  # A flipped bit can make a slash, so that a listing shows an entry as a folder.
                for name in await self._physical.list(key, limit=1):
                    await self.get(key + name)

    async def _check_deletion(self, key: str) -> None:
        """Raise StorageDamaged if deleting ``key`` may miss its entry because of damage."""
        try:
            await self._check_position(key, key, exact=True)
        except DamagedFile as error:
            self.health.report("file", error.path, str(error))
            raise

    def require_intact_file(self) -> None:
        """Raise DamagedFile if the store's file is known to be damaged, so that the absence of an entry proves nothing.

        A damaged page header can hide rows without a trace next to them. Only the check of the whole file notices that.
        """
        if self._file_store is not None and self.health.count("file"):
            for finding in self.health.findings("file"):
                if finding.subject == str(self._file_store.data_file()):
                    raise DamagedFile(finding.subject, finding.detail)

    async def _check_listing(self, prefix: str, after: str, names: Names) -> None:
        """Raise StorageDamaged if a damaged key may have made a listing start too late or end too early.

        A listing starts again after each folder.
        """
        await self._check_position(prefix, key_range(prefix, after)[0], exact=False)
        folders = [name for name in names[:-1] if name.endswith("/")] if "/" in "".join(names) else []
        for name in (*folders, *names[-1:]):
            if self._turn.is_exhausted():
                await asyncio.sleep(0)
            await self._check_position(prefix, key_range(prefix, name)[0], exact=False)

    async def _check_tree(self, prefix: str, names: Names) -> None:
        """Like ``_check_listing`` for each folder of a walk, in which the keys next to a subfolder are known."""
        await self._check_position(prefix, prefix, exact=False)
        for start in range(0, len(names), _NAMES_PER_CHECK):
            if self._turn.is_exhausted():
                await asyncio.sleep(0)
            for folder, neighbor in suspects_at_folder_edges(names[start : start + _NAMES_PER_CHECK + 1]):
                await self._check_neighbors(prefix + folder, [prefix + neighbor], exact=False)
        for name in names[-1:]:
            await self._check_position(prefix, f"{prefix}{name}\0", exact=False)

    async def _check_position(self, prefix: str, position: str, *, exact: bool) -> None:
        """Check the keys next to ``position``. Raises DamagedFile if they are out of order."""
        if self._barrier and self._file_store:
            await self._check_neighbors(prefix, self._file_store.neighbors(position), exact=exact)

    async def _check_neighbors(self, prefix: str, neighbors: Iterable[str], *, exact: bool) -> None:
        """Raise StorageDamaged if ``find_hidden_entry`` finds an entry with a damaged key."""
        barrier = self._barrier if self._file_store else None
        if barrier and (hidden := await find_hidden_entry(barrier, neighbors, prefix, exact=exact)):
            await barrier.check_entry(hidden)
            raise CorruptEntry(hidden)  # not DamagedEntry, because the value is intact and must not be skipped

    async def _list(self, prefix: str, after: str, limit: int, txn: Transaction | None, *, deep: bool = False) -> Names:
        """List the children of ``prefix``, retrying if a concurrent commit invalidates the result.

        With ``txn``, the listing includes commits in flight and the transaction's own writes. Otherwise it shows only
        durable data. With ``deep``, it has all keys in the subfolders, and ``after`` and ``limit`` are not supported.
        """
        if not prefix.isascii() or not after.isascii():
            validate_key(prefix + after)
        extra, is_cacheable = 0, txn is None and not after and not limit
        if is_cacheable and (names := self._listings.get(prefix, deep=deep)) is not None:
            return names
        while True:
            if self._turn.is_exhausted():
                await asyncio.sleep(0)
            pending = {k: e for k, e in self._pending.items() if k.startswith(prefix)}
            scan = PendingListing(prefix, {k: e.old is not None for k, e in pending.items() if e.old is not MISSING})
            txn_writes = {} if txn is None else changes_under(txn._writes, txn._sorted_writes, prefix)
            # Each changed key can remove at most one name. With that many extra names, enough remain. The margin grows
            # with each retry, so that a steady stream of commits cannot starve the listing.
            extra = max(len(pending) + len(txn_writes), 2 * extra)
            self._scans.add(scan)
            started = perf_counter()
            try:
                if deep:
                    names = await self._walk(prefix)
                else:
                    names = await self._physical.list(prefix, after, limit + extra if limit else 0)
                self._lists.observe(perf_counter() - started)
                # The check also fails for damage in a neighboring folder. That is acceptable for a client's listing,
                # which must not lack names silently, but it must not stop an unseal, a revocation or an expiry.
                if self.restricts_access(prefix) or (txn is None and self.belongs_to_engine(prefix)):
                    await (self._check_tree(prefix, names) if deep else self._check_listing(prefix, after, names))
                if txn is None:
                    await self._wait_for_blind_writes(prefix)
            except DamagedFile as error:
                self.health.report("file", error.path, str(error))
                raise
            finally:
                self._scans.discard(scan)
            if not scan.stale and (not limit or len(scan.present) + len(txn_writes) <= extra):
                break
            if deep and self._is_standby:  # Any of the leader's writes makes it stale, so a long walk might never end.
                raise NeedsLeader
        present = scan.present
        if is_cacheable and not present:
            self._listings.put(prefix, names, deep=deep)
        if txn is not None:
            for key, entry in self._pending.items():
                if key.startswith(prefix):
                    present[key] = entry.new is not None
                    txn._depends_on(entry.pending_commit)
            present.update(txn_writes)
        if deep and present:
            changed = {key.removeprefix(prefix): exists for key, exists in present.items()}
            return sorted([*filterfalse(changed.__contains__, names), *filter(changed.get, changed)])
        return await merge_changes(names, present, prefix, after, limit, partial(self._list, txn=txn))

    async def _walk(self, prefix: str) -> Names:
        """Return the physical store's keys at any depth under ``prefix``, relative to it."""
        names: Names = []
        async for keys in key_batches(self._physical, prefix):
            names += [key.removeprefix(prefix) for key in keys]
            if self._turn.is_exhausted():  # an embedded store never suspends
                await asyncio.sleep(0)
        return names

    async def _wait_for_blind_writes(self, prefix: str) -> None:
        """Wait for the commits in flight that write keys under ``prefix`` without having read them.

        A scan that has just finished may or may not include such a write, and the previous state of its key is unknown.
        Once the commit is durable, it records the new state in the ``PendingListing``. Commits that start during the
        wait cannot have affected the scan, so the wait is bounded even if such writes never stop.
        """
        blind = [e.pending_commit for k, e in self._pending.items() if e.old is MISSING and k.startswith(prefix)]
        if blind:
            await max(blind, key=lambda commit: commit.sequence).finished()

    def _invalidate_read(self, key: str) -> None:
        """Mark a read of ``key`` that is in flight as stale, so that its result is discarded."""
        load = self._loads.pop(key, None)
        if load is not None:
            load.stale = True
