"""Saves the whole store as a snapshot file, and restores it."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Collection, Mapping
from contextlib import closing, suppress
from functools import cached_property, partial
from hmac import compare_digest
from pathlib import Path
from typing import Any

import orjson

from ... import __version__
from ...common.clock import rfc3339
from ...common.errors import DamagedFile, InvalidRequest, PermissionDenied, Sealed, StoreError, UnsupportedPath
from ...framework.listing import list_recursive
from ...framework.problems import MAX_PROBLEMS_PER_KIND
from ...framework.storage import Snapshots
from ...framework.toolkit.intact_reads import decrypt_intact
from ...storage.barrier import KEYRING, Barrier, CorruptEntry, WrongRootKey
from ...storage.data_file import HasDataFile, StoredRows
from ...storage.inmem import InmemStore
from ...storage.large_files import IncrementalSyncFile, check_free_space, remove_gradually
from ...storage.repair.location import location_of
from ...storage.scrub import Scrub
from ...storage.seals import WrongSealKey
from ...storage.snapshot_file import DATABASE, incomplete_reason
from ...storage.snapshots import Archive, Scratch, State
from ...storage.snapshots.archive import SUMS_KEY
from ...storage.snapshots.scratch import create_private_file, rejecting_if_full
from ...storage.snapshots.state import change_entries, open_reader, read_entries
from ...storage.snapshots.survey import Survey, survey
from ...storage.snapshots.verification import verify_snapshot
from ..lockdown.lockdown import LOCKDOWN_ID_KEY
from ..mounts.layout import ENTITY_INDEX_KEY, NO_NAMESPACES
from ..seal.root_key import SEAL_CONFIG, STORED_ROOT, UNENCRYPTED_KEYS
from ..seal.unseal import SealCore
from .comparison import (
    LOCKDOWN,
    DecryptedView,
    encrypt_for,
    encrypt_like,
    is_of_same_cluster,
    replaces_recovery_key,
    schedules_to_keep,
    undone_by,
)
from .hold import INSTANCE_KEY
from .local_copies import LocalCopies
from .local_directories import directory_id
from .lost_leases import LostLeases
from .records import CONFIG_PREFIX, Schedule, void_ledgers
from .restore_report import REPORT_KEY, RestoreReport
from .state_copy import StateCopy, open_in_thread, run_to_end, stream_archive
from .undo import save_undo

_log = logging.getLogger("caveau.server.snapshots.server_snapshots")

_LOCAL_ADDRESSES = "127.0.0.1", "::1", "::ffff:127.0.0.1"  # Istio's sidecar forwards remote clients from 127.0.0.6.

Authorize = Callable[[], Awaitable[None]]

NODE_DATA_PREFIX = "core/raft/"
NOT_RESTORED = dict.fromkeys((NO_NAMESPACES, REPORT_KEY, ENTITY_INDEX_KEY, INSTANCE_KEY, LOCKDOWN_ID_KEY))
"""Namespaces may have been created after the snapshot, and their clients must not be routed to the root namespace. The
report describes an earlier restore. The storage may have lost entries of the token index before the snapshot. A copy
must differ from its original, and the snapshot's lockdown must not delete the undo snapshot."""
_RESTORE_COPIES = 2
"""A local store writes restored data twice: to its log, and to its file."""
_OLD_SHARES_MESSAGE = (
    "the snapshot is using a different set of unseal keys: they were replaced after it was taken, and "
    "only the old keys can unseal it; if you have those, use the snapshot-force API to bypass this check"
)
_LOCKDOWN_MESSAGE = (
    "the snapshot is from before a lockdown, so the leaked keys and tokens would work again; to restore it anyway, "
    "use `caveau operator raft snapshot restore -force` (the snapshot-force API), and then repeat the lockdown"
)
_RECOVERY_KEY_MESSAGE = (
    "the snapshot has different recovery keys, which would work again, while the current ones would not; to restore it "
    "anyway, use `caveau operator raft snapshot restore -force` (the snapshot-force API), and then replace them with "
    "`caveau operator rekey -target=recovery`"
)
_KEPT_MESSAGE = (
    "The snapshot schedule %s keeps its current settings, because those in the snapshot would delete its files sooner."
)
_INCOMPLETE_ADVICE = (
    "restore a complete snapshot, or add -allow-incomplete to `caveau operator raft snapshot restore` "
    "(allow_incomplete=true in the API)"
)
_WRONG_SEAL_MESSAGE = (
    "the configured seal cannot decrypt the snapshot: restore it on a new server that is configured with "
    "the seal and key from the time of the snapshot"
)


class ServerSnapshots:
    def __init__(
        self,
        seal: SealCore,
        is_sealed: Callable[[], bool],
        is_leader: Callable[[], bool],
        suspend: Callable[[], Awaitable[None]],
        resume: Callable[[], Awaitable[None]],
        on_data_replaced: Callable[[], None],
        on_restored: Callable[[Mapping[str, Any]], Awaitable[None]],
        report: RestoreReport,
        ledger_lock: asyncio.Lock,
        kept_entries: Callable[[Mapping[str, Any]], Mapping[str, bytes]],
        unstored_abandoned: dict[str, bytes],
        copies: LocalCopies | None,
    ) -> None:
        """A restore replaces the data between the calls of ``suspend`` and ``resume``.

        ``on_restored`` then receives the metadata of the snapshot. For ``unstored_abandoned``, see ``LostLeases``.
        ``kept_entries`` returns what the server writes back into a snapshot of its cluster with this metadata. The
        schedules store no file while ``ledger_lock`` is held. Without ``copies``, a restore has no undo.
        """
        self._seal, self._is_sealed, self._is_leader = seal, is_sealed, is_leader
        self._suspend, self._resume = suspend, resume
        self._report, self._ledger_lock, self._kept_entries = report, ledger_lock, kept_entries
        self._unstored_abandoned, self._copies = unstored_abandoned, copies
        self._on_data_replaced, self._on_restored = on_data_replaced, on_restored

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

    async def undo_files(self) -> list[Path]:
        """Return the files with the data that restores have replaced on this node, newest first."""
        return [] if self._copies is None else await asyncio.to_thread(self._copies.undo_files)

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

    async def _save_suspended(self) -> tuple[dict[str, Any], AsyncGenerator[bytes]]:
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

    async def restore(
        self, content: AsyncIterator[bytes], authorize: Authorize | None, *, force: bool, allow_incomplete: bool = False
    ) -> list[str]:
        """Verify the snapshot in ``content``, replace the whole store with it, and return messages about the effects.

        Without ``force``, the snapshot must come from this server or its cluster, and must be newer than the last
        lockdown and the last change of the unseal or recovery keys. During the switch, the server responds as if it
        were sealed. It stays sealed if its keys do not match the restored data. Raises InvalidRequest, RequestTooLarge,
        Sealed or StoreError, in which case nothing is changed.

        ``authorize`` is called immediately before the switch, because an upload has no time limit and an older snapshot
        would undo the revocation of the caller's access. Without it, the server must still be uninitialized then.
        Without ``allow_incomplete``, a snapshot of damaged storage is rejected.
        """
        seal = self._seal
        async with self.scratch.directory() as directory:
            archive = await receive(content, directory / "snapshot")
            if force:
                unpacked = await verify_snapshot(archive, directory)
                await _check_seal(unpacked, seal.root_key.any_seal_unwraps, _WRONG_SEAL_MESSAGE)
            else:
                unpacked = await verify_snapshot(archive, directory, precheck=self._precheck_keys)
                try:
                    self._check_keys(unpacked)
                except InvalidRequest:
                    if not await self._is_of_this_cluster(unpacked):
                        raise
                # A rekey keeps the earlier terms: an older snapshot passes the other checks, but needs old shares.
                await _check_seal(unpacked, seal.root_key.current_seal_unwraps, _OLD_SHARES_MESSAGE)
            if not allow_incomplete:
                await self._check_complete(unpacked)
            undone = {} if authorize is None else await undone_by(unpacked, seal)
            if LOCKDOWN in undone and not force:
                raise InvalidRequest(_LOCKDOWN_MESSAGE)
            if not force and await replaces_recovery_key(unpacked, seal):
                raise InvalidRequest(_RECOVERY_KEY_MESSAGE)
            kept = [] if authorize is None else await schedules_to_keep(unpacked, seal)
            for schedule in kept:
                undone.pop(f"schedule {schedule.name}", None)
            await asyncio.to_thread(remove_gradually, archive)
            await asyncio.to_thread(self._check_space_for_restore, unpacked.state)
            lost = LostLeases(DecryptedView(seal.physical, seal.barrier), self._unstored_abandoned)
            async with self._ledger_lock:
                if authorize is None:
                    await self._initialize_from(unpacked)
                    undo = []
                else:
                    undo = await self._restore(unpacked, authorize, {**self._report.undone, **undone}, lost, kept)
            seal.barrier.health.clear_damage()
            await self._on_restored(unpacked.meta)
            _log.warning("all data was replaced with the snapshot taken at %r", unpacked.meta.get("time"))
            for schedule in kept:
                _log.warning(_KEPT_MESSAGE, schedule.name)
            if force:
                _log.warning("the server can now be unsealed only with the unseal keys from the time of the snapshot")
        if seal.sealed:
            await seal.auto_unseal()
        return [*undone.values(), *(_KEPT_MESSAGE % schedule.name for schedule in kept), *lost.warnings(), *undo]

    def _check_space_for_restore(self, state: Path, freed_bytes: int = 0) -> None:
        """Raise RequestTooLarge in advance, because a local store cannot give up halfway without failing others.

        ``freed_bytes`` is by how much the free space will have grown.
        """
        if isinstance(self.store, HasDataFile):
            with rejecting_if_full(state.parent):
                check_free_space(state, _RESTORE_COPIES * state.stat().st_size, freed_bytes)

    async def _check_complete(self, archive: Archive) -> None:
        """Raise InvalidRequest if a snapshot is marked as incomplete, or has an entry that does not decrypt.

        Earlier releases did not mark their snapshots. Their entries can be checked only if this server has their keys.
        """
        if reason := incomplete_reason(archive.meta):
            raise InvalidRequest(f"{reason}: {_INCOMPLETE_ADVICE}")
        try:
            self._check_keys(archive)
        except InvalidRequest, Sealed:
            return

        def find_damage() -> list[str]:
            with closing(StoredRows(open_reader(archive.state))) as rows:
                return survey(rows, self._seal.barrier.decrypt, UNENCRYPTED_KEYS).damaged

        if damaged := await run_to_end(find_damage):
            raise InvalidRequest(f"the snapshot has damaged entries ({len(damaged)}): {_INCOMPLETE_ADVICE}")

    async def _initialize_from(self, archive: Archive) -> None:
        """Switch the empty store to the state of a verified snapshot."""
        seal = self._seal
        await _prepare_state(archive, {})
        async with seal.lock:
            if await seal.initialized():
                raise InvalidRequest(
                    "the server was initialized while it was receiving the snapshot; nothing was restored"
                )
            if seal.hooks.on_initialize is not None:
                await seal.hooks.on_initialize()
            async with self.store.restoring(str(archive.state)) as switch:
                await switch()

    async def _restore(
        self, archive: Archive, authorize: Authorize, report: Mapping[str, str], lost: LostLeases, kept: list[Schedule]
    ) -> list[str]:
        """Switch the store to a verified snapshot, and return the message about its undo, if the server keeps one."""
        # These are part of the new data, because the switch may seal the server, the power may fail right after it,
        # and any node may be active next.
        plaintexts = {REPORT_KEY: orjson.dumps(report)} if report else {}
        if is_of_same_cluster(archive, self._seal):
            plaintexts |= self._kept_entries(archive.meta)
            plaintexts |= {CONFIG_PREFIX + schedule.name: schedule.dump() for schedule in kept}
        entries = await encrypt_for(archive, self._seal, plaintexts | await lost.compare(archive))
        # The snapshot's own marker stays valid only if this server, which knows what happened since, has it too.
        had_no_namespaces = await self._seal.physical.get(NO_NAMESPACES) is not None
        await _prepare_state(archive, entries, keep=(NO_NAMESPACES,) if had_no_namespaces else ())
        undo: list[str] = []

        async def save_and_switch() -> int:
            if had_no_namespaces and await self._seal.physical.get(NO_NAMESPACES) is None:
                raise InvalidRequest("a namespace was created during the restore, so nothing was restored: try again")
            # The server is suspended by now, so no acknowledged write is missing from the undo snapshot.
            if self._copies is not None:
                check_space = partial(self._check_space_for_restore, archive.state)
                undo.append(await save_undo(self._copies, self._save_suspended, check_space))
            return await lost.around(switch, stored=entries)

        async with self.store.restoring(str(archive.state)) as switch, self._seal.lock:
            if self._is_sealed():
                raise Sealed
            await authorize()
            await self._switch_data(save_and_switch, {} if entries else report)
        return undo

    async def _switch_data(self, switch: Callable[[], Awaitable[int]], unstored_report: Mapping[str, str]) -> None:
        """Suspend the server, switch the data and resume. Seal the server if its keys do not match the new data."""
        seal = self._seal
        node_entries = await self._read_node_entries()
        await self._suspend()
        try:
            await switch()
            self._on_data_replaced()
            seal.root_key.expire_health_check()  # an earlier key of the seal may have wrapped the snapshot's root key
            await self._report.hold(unstored_report)
        finally:
            try:
                await seal.barrier.reload()
                await self._restore_node_entries(node_entries)
                await self._resume()
            except WrongRootKey:
                _log.warning(
                    "the restored data uses different keys: unseal with the keys from the time of the snapshot"
                )
                await seal.close_barrier()
            except BaseException:
                await seal.close_barrier()
                raise

    async def _read_node_entries(self) -> dict[str, bytes]:
        """Return the decrypted entries about the cluster's nodes, which a restore must preserve."""
        store, barrier = self._seal.physical, self._seal.barrier
        encrypted = {key: await store.get(key) for key in await list_recursive(store, NODE_DATA_PREFIX)}
        return {
            key: barrier.decrypt(key, entry)
            for key, entry in encrypted.items()
            if entry is not None and not await barrier.check_entry(key)  # damage must not prevent a restore
        }

    async def _restore_node_entries(self, node_entries: dict[str, bytes]) -> None:
        store, barrier = self._seal.physical, self._seal.barrier
        deletions = dict.fromkeys(await list_recursive(store, NODE_DATA_PREFIX))
        encrypted = {key: barrier.encrypt(key, value) for key, value in node_entries.items()}
        if not deletions and not encrypted:
            return
        try:
            await store.commit({**deletions, **encrypted})
        except StoreError as error:
            if self._is_leader():
                raise
            _log.warning(
                "leadership was lost during the restore, so the node records are those from the snapshot: %s", error
            )

    def _precheck_keys(self, archive: Archive) -> None:
        """Like ``_check_keys``, but leave a snapshot with a term after the first to ``_is_of_this_cluster``."""
        # The earlier formats contain a database file, which SQLite must not open before it is authenticated.
        if DATABASE.encode() in archive.sums or int.from_bytes(archive.sealed[:4]) <= 1:
            self._check_keys(archive)

    async def _is_of_this_cluster(self, archive: Archive) -> bool:
        """Return whether the snapshot's own keyring authenticates it, and starts with this server's first key.

        A rotation or a new root key adds a term, which a server with older data lacks. The seal alone proves
        nothing, because it may also serve other clusters. Whoever has the first key can pass ``_check_keys`` anyway.
        """
        config, root, keyring = await asyncio.to_thread(read_entries, archive.state, SEAL_CONFIG, STORED_ROOT, KEYRING)
        root_key, barrier = self._seal.root_key, Barrier(InmemStore())
        with suppress(WrongSealKey, WrongRootKey, CorruptEntry, KeyError, TypeError, ValueError):  # malformed entries
            if not (config and root and keyring and await root_key.current_seal_unwraps(config, root)):
                return False
            await barrier.physical.commit({KEYRING: keyring})
            await barrier.unseal(await root_key.unwrap_other(root))
            has_first_key = compare_digest(barrier.keyring.terms[1].key, self._seal.barrier.keyring.terms[1].key)
            return has_first_key and barrier.decrypt(SUMS_KEY, archive.sealed) == archive.sums
        return False

    def _check_keys(self, archive: Archive) -> None:
        """Raise InvalidRequest unless this server's keyring decrypts the snapshot's sealed checksums."""
        if decrypt_intact(self._seal.barrier.decrypt, SUMS_KEY, archive.sealed) != archive.sums:
            raise InvalidRequest(
                "could not verify hash file, possibly the snapshot is using a different set of unseal keys; "
                "use the snapshot-force API to bypass this check"
            )

    async def check_uninitialized(self, peer: object) -> None:
        """Raise Sealed unless the server is uninitialized, when anyone may restore a snapshot, as anyone may initialize
        it.

        This is for a request that arrived while the server was sealed. Its token was not checked, so it must fail even
        if the server has been unsealed since. Raises Unavailable if the server is about to initialize itself, and
        PermissionDenied if it has lost its data and ``peer``, the other end of the socket, is not local.
        """
        if await self._seal.initialized():
            raise Sealed
        if not self._seal.accepts_snapshot:
            await self._seal.check_clients_may_initialize()
        elif not (isinstance(peer, tuple) and peer[0] in _LOCAL_ADDRESSES):
            # The server would unseal any old snapshot, with the passwords and tokens that have been revoked since.
            raise PermissionDenied(hint="this pod accepts a snapshot only through kubectl exec or kubectl port-forward")


async def _prepare_state(archive: Archive, entries: Mapping[str, bytes], keep: Collection[str] = ()) -> None:
    """Delete from an unpacked snapshot what must not be restored, except ``keep``, and add these encrypted entries."""
    state = await asyncio.to_thread(State, archive.state, is_verified=True)
    try:
        deletions = await void_ledgers(state)
    finally:
        await state.close()
    not_restored = {key: None for key in NOT_RESTORED if key not in keep}
    await asyncio.to_thread(change_entries, archive.state, {**not_restored, **deletions, **entries})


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


async def _check_seal(archive: Archive, can_unwrap: Callable[[bytes, bytes], Awaitable[bool]], message: str) -> None:
    """Raise InvalidRequest with ``message`` unless ``can_unwrap`` accepts the snapshot's seal config and root key."""
    config, root = await asyncio.to_thread(read_entries, archive.state, SEAL_CONFIG, STORED_ROOT)
    if config is None or root is None or not await can_unwrap(config, root):
        raise InvalidRequest(message)


async def receive(content: AsyncIterator[bytes], path: Path) -> Path:
    """Write the received data to a new file. Raises RequestTooLarge if the disk does not have enough space."""
    with (
        rejecting_if_full(path.parent),
        IncrementalSyncFile(await asyncio.to_thread(create_private_file, path)) as file,
    ):
        async for chunk in content:
            await asyncio.to_thread(file.write, chunk)
    return path
