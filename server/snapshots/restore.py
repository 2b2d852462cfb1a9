"""Verifies a snapshot file, and replaces the whole store with it."""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping
from contextlib import closing, suppress
from functools import partial
from hmac import compare_digest
from pathlib import Path
from typing import Any

import orjson

from ...common.errors import InvalidRequest, PermissionDenied, Sealed, StoreError
from ...framework.listing import list_recursive
from ...storage.damage.snapshot_survey import survey
from ...storage.encryption.barrier import KEYRING, Barrier, CorruptEntry, WrongRootKey
from ...storage.inmem import InmemStore
from ...storage.seals import WrongSealKey
from ...storage.snapshot_file import DATABASE, incomplete_reason
from ...storage.snapshots import Archive, State
from ...storage.snapshots.archive import SUMS_KEY
from ...storage.snapshots.scratch import create_private_file, rejecting_if_full
from ...storage.snapshots.state import change_entries, open_reader, read_entries
from ...storage.snapshots.verification import verify_snapshot
from ...storage.sqlite_file.data_file import HasDataFile, StoredRows
from ...storage.sqlite_file.large_files import IncrementalSyncFile, check_free_space, remove_gradually
from ..lockdown.lockdown import LOCKDOWN_ID_KEY
from ..mounts.layout import ENTITY_INDEX_KEY, NO_NAMESPACES
from ..seal.root_key import SEAL_CONFIG, STORED_ROOT, UNENCRYPTED_KEYS
from ..seal.unseal import SealCore
from .comparison import (
    LOCKDOWN,
    DecryptedView,
    encrypt_for,
    has_keys_of,
    is_of_same_cluster,
    replaces_recovery_key,
    schedules_to_keep,
    undone_by,
)
from .hold import INSTANCE_KEY
from .local_copies import LocalCopies
from .lost_leases import LostLeases
from .records import CONFIG_PREFIX, Schedule, void_ledgers
from .restore_report import REPORT_KEY, RestoreReport
from .server_snapshots import ServerSnapshots
from .state_copy import run_to_end
from .undo import save_undo

_log = logging.getLogger("caveau.server.snapshots.server_snapshots")  # one name in sys/loggers for both directions

_LOCAL_ADDRESSES = "127.0.0.1", "::1", "::ffff:127.0.0.1"  # Istio's sidecar forwards remote clients from 127.0.0.6.

Authorize = Callable[[], Awaitable[None]]

_NODE_DATA_PREFIX = "core/raft/"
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


class SnapshotRestorer:
    def __init__(
        self,
        snapshots: ServerSnapshots,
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
        self._snapshots, self._seal, self._is_sealed, self._is_leader = snapshots, seal, is_sealed, is_leader
        self._suspend, self._resume = suspend, resume
        self._report, self._ledger_lock, self._kept_entries = report, ledger_lock, kept_entries
        self._unstored_abandoned, self._copies = unstored_abandoned, copies
        self._on_data_replaced, self._on_restored = on_data_replaced, on_restored

    async def undo_files(self) -> list[Path]:
        """Return the files with the data that restores have replaced on this node, newest first."""
        return [] if self._copies is None else await asyncio.to_thread(self._copies.undo_files)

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
        async with self._snapshots.scratch.directory() as directory:
            archive = await _receive(content, directory / "snapshot")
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
        if isinstance(self._snapshots.store, HasDataFile):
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
            async with self._snapshots.store.restoring(str(archive.state)) as switch:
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
                undo.append(await save_undo(self._copies, self._snapshots.save_suspended, check_space))
            return await lost.around(switch, stored=entries)

        async with self._snapshots.store.restoring(str(archive.state)) as switch, self._seal.lock:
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
        encrypted = {key: await store.get(key) for key in await list_recursive(store, _NODE_DATA_PREFIX)}
        return {
            key: barrier.decrypt(key, entry)
            for key, entry in encrypted.items()
            if entry is not None and not await barrier.check_entry(key)  # damage must not prevent a restore
        }

    async def _restore_node_entries(self, node_entries: dict[str, bytes]) -> None:
        store, barrier = self._seal.physical, self._seal.barrier
        deletions = dict.fromkeys(await list_recursive(store, _NODE_DATA_PREFIX))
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
        if not has_keys_of(archive, self._seal):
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


async def _check_seal(archive: Archive, can_unwrap: Callable[[bytes, bytes], Awaitable[bool]], message: str) -> None:
    """Raise InvalidRequest with ``message`` unless ``can_unwrap`` accepts the snapshot's seal config and root key."""
    config, root = await asyncio.to_thread(read_entries, archive.state, SEAL_CONFIG, STORED_ROOT)
    if config is None or root is None or not await can_unwrap(config, root):
        raise InvalidRequest(message)


async def _receive(content: AsyncIterator[bytes], path: Path) -> Path:
    """Write the received data to a new file. Raises RequestTooLarge if the disk does not have enough space."""
    with (
        rejecting_if_full(path.parent),
        IncrementalSyncFile(await asyncio.to_thread(create_private_file, path)) as file,
    ):
        async for chunk in content:
            await asyncio.to_thread(file.write, chunk)
    return path
