"""Saves the whole store as a snapshot file."""

import asyncio
import logging
from collections.abc import AsyncGenerator, Callable
from contextlib import suppress
from functools import cached_property, partial
from typing import Any

from ... import __version__
from ...common.clock import rfc3339
from ...common.errors import DamagedFile, Sealed, StoreError, UnsupportedPath
from ...framework.problems import MAX_PROBLEMS_PER_KIND
from ...framework.storage import Snapshots
from ...framework.toolkit.intact_reads import decrypt_intact
from ...storage.damage.scrub import Scrub
from ...storage.damage.snapshot_survey import Survey, survey
from ...storage.encryption.barrier import Barrier, CorruptEntry
from ...storage.location import location_of
from ...storage.snapshot_file import incomplete_reason
from ...storage.snapshots import Scratch
from ...storage.snapshots.archive import SUMS_KEY
from ...storage.sqlite_file.data_file import HasDataFile, StoredRows
from ..seal.root_key import UNENCRYPTED_KEYS
from ..seal.unseal import SealCore
from .comparison import (
    encrypt_like,
)
from .local_directories import directory_id
from .state_copy import StateCopy, open_in_thread, run_to_end, stream_archive

_log = logging.getLogger("caveau.server.snapshots.server_snapshots")


class ServerSnapshots:
    def __init__(self, seal: SealCore, is_sealed: Callable[[], bool]) -> None:
        self._seal, self._is_sealed = seal, is_sealed

    @property
    def store(self) -> Snapshots:
        """The physical store. Raises UnsupportedPath if it does not support snapshots."""
        store = self._seal.physical
        if not isinstance(store, Snapshots):
            raise UnsupportedPath(
                f'storage "{self._seal.storage_type}" does not support snapshots: use "raft", "sqlite" or "postgresql"'
            )
        return store

    @cached_property
    def scratch(self) -> Scratch:
        location = location_of(self.store)  # scripts expect no subdirectory next to an ``sqlite`` file
        return Scratch(self.store.scratch, removes_root=location is not None and not location.is_raft)

    async def save(self) -> tuple[dict[str, Any], AsyncGenerator[bytes]]:
        """Take a snapshot, and return its metadata and a stream of its file.

        The snapshot has the state at the time of this call, without later commits. All entries are verified first. If
        any are damaged, the metadata marks the snapshot as incomplete. Raises StoreError, InvalidRequest or Sealed.
        """
        barrier, store = self._seal.barrier, self.store
        if self._is_sealed():
            raise Sealed
        await barrier.check_keyring()
        await barrier.health.heal()
        self._check_can_unseal()
        file = store.data_file() if isinstance(store, HasDataFile) else None
        active_key, seal_sums = barrier.keyring.active_term.key, _sums_sealer(barrier)
        rows = await self._open_rows()
        try:
            contents, damaged_pages, commits = await run_to_end(partial(_verify_rows, rows, barrier))
            for key in contents.damaged[:MAX_PROBLEMS_PER_KIND]:
                with suppress(DamagedFile):
                    await barrier.check_entry(key)
            if damaged_pages:
                await Scrub(barrier, UNENCRYPTED_KEYS, throttled=False).check_file()
            await barrier.health.heal()
            if contents.damaged:  # The rows may have entries of a term that is committed, but not in use yet.
                await barrier.wait_for_key_change()
        except BaseException:
            asyncio.get_running_loop().run_in_executor(None, rows.close)
            raise
        is_healed = isinstance(store, HasDataFile) and store.data_file() != file
        # A restore replaces the data and then the keys, so intact rows may have been checked with the wrong keys.
        has_other_keys = self._is_sealed() or barrier.keyring.active_term.key != active_key
        if (contents.damaged or damaged_pages) and (is_healed or has_other_keys):
            await asyncio.to_thread(rows.close)
            return await self.save()
        meta = self._describe(rows, contents, damaged_pages, commits)
        if reason := incomplete_reason(meta):
            _log.warning("%s; run `caveau operator verify`", reason)
        return meta, stream_archive(rows, contents, meta, seal_sums)

    async def save_suspended(self) -> tuple[dict[str, Any], AsyncGenerator[bytes]]:
        """Like ``save``, for a suspended server. Nothing is healed, because that would wait for the seal lock."""
        barrier = self._seal.barrier
        await barrier.check_keyring()
        self._check_can_unseal()
        seal_sums, rows = _sums_sealer(barrier), await self._open_rows()
        try:
            contents, damaged_pages, commits = await run_to_end(partial(_verify_rows, rows, barrier))
        except BaseException:
            asyncio.get_running_loop().run_in_executor(None, rows.close)
            raise
        meta = self._describe(rows, contents, damaged_pages, commits)
        return meta, stream_archive(rows, contents, meta, seal_sums)

    def _check_can_unseal(self) -> None:
        """Raise CorruptEntry if a snapshot could never be unsealed."""
        for key in UNENCRYPTED_KEYS:
            if self._seal.barrier.health.has("entry", key):
                raise CorruptEntry(key)

    def _describe(
        self, rows: StoredRows, contents: Survey, damaged_pages: bool, commits: dict[str, int]
    ) -> dict[str, Any]:
        """Return the metadata of a snapshot."""
        seal = self._seal
        meta: dict[str, Any] = {
            "time": rfc3339(seal.clock.time()),
            "index": rows.index,
            "storage": seal.storage_type,
            "caveau": __version__,
            "cluster_id": seal.hooks.cluster()["cluster_id"],
        }
        if commits:  # tells ``operator repair`` whether the snapshot is newer than the files that it salvages
            meta["commits"] = commits
        if location := location_of(self.store):  # see ``rollback.py``
            meta["directory"] = directory_id(location)
        if contents.damaged or damaged_pages:
            meta |= {"incomplete": True, "damaged_entries": len(contents.damaged), "damaged_pages": damaged_pages}
        return meta

    async def _open_rows(self) -> StoredRows:
        """Open the current state, which the caller must close.

        The state is normally copied first, because a slow download from the store's own file would keep SQLite from
        reusing its WAL. If the disk has no room for a copy, or the copy fails, the store's file is read after all.
        """
        store = self.store
        if not isinstance(store, HasDataFile):
            return await self._copy_state()
        try:
            return await self._copy_state()
        except (StoreError, OSError) as error:
            _log.warning("the snapshot is read directly from the store, which could not be copied: %s", error)
        return await open_in_thread(store.stored_rows)

    async def _copy_state(self) -> StoredRows:
        """Copy the state to a temporary file, and open that."""
        copy: StoredRows | None = None
        try:
            async with self.scratch.directory() as directory:
                path = directory / "state.sqlite3"
                index = await self.store.snapshot(str(path))
                copy = await open_in_thread(lambda: StateCopy(path, index))
        except BaseException:
            if copy is not None:
                copy.close()
            raise
        return copy


def _verify_rows(rows: StoredRows, barrier: Barrier) -> tuple[Survey, bool, dict[str, int]]:
    """Return the contents, whether pages are damaged, and the commit counter. This blocks."""
    return survey(rows, barrier.decrypt, UNENCRYPTED_KEYS), rows.has_damaged_pages(), rows.commit_counter()


def _sums_sealer(barrier: Barrier) -> Callable[[bytes], bytes]:
    """Return a function that encrypts a snapshot's checksums, and raises StoreError if the present keys are gone."""
    probe = barrier.encrypt(SUMS_KEY, b"")

    def seal_sums(sums: bytes) -> bytes:
        if decrypt_intact(barrier.decrypt, SUMS_KEY, probe) is None:
            raise StoreError("a restore has replaced the encryption keys during the snapshot: take it again")
        return encrypt_like(probe, barrier, SUMS_KEY, sums)  # the snapshot lacks the term of a later rotation

    return seal_sums
