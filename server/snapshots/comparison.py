"""Compares a snapshot with the running server, to name what a restore undoes besides the secrets."""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from hmac import compare_digest
from typing import override

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from ...common.errors import StoreError, existing
from ...framework.storage import Physical, ReadView
from ...framework.toolkit.intact_reads import decrypt_intact
from ...storage.encryption.barrier import ROOT as ROOT_KEY_ENTRY
from ...storage.encryption.barrier import Barrier, encrypt_entries
from ...storage.encryption.seal_keys import RECOVERY_KEY, SEAL_CONFIG, STORED_ROOT
from ...storage.snapshots import Archive, State
from ...storage.snapshots.archive import SUMS_KEY
from ...storage.snapshots.state import read_entries
from ..access.leases.lease import LOCKDOWN_TIME_KEY
from ..audit.devices import DEVICE_PREFIX, Entry
from ..mounts.layout import CLUSTER_KEY, ROOT, stored_namespaces
from ..mounts.mounts import stored_mounts
from ..seal.unseal import SealCore
from .accounts import MACHINE_AUTH_TYPES, revoked_entities, rotated_passwords, unconfirmed_revocations
from .records import CONFIG_PREFIX, Schedule

LOCKDOWN = "lockdown"
_MAX_NAMES = 20
_SENTENCES = {
    "machines": "These machines can log in again: {}.",
    "entities": (
        "These users and machines have the access of the snapshot again: {}. If you have offboarded, reset or locked "
        "out one of them since, repeat that."
    ),
    "passwords": (
        "These records have the snapshot's password, which has been replaced since: {}. Set each root password in its "
        "database, directory or broker, and write it to its config. Then rotate the others."
    ),
    "leftovers": "The directory has not confirmed the revocation of these accounts, so check them: {}.",
    "audit devices": (
        "These audit devices are gone, and have not logged the response to the restore: {}. Enable them again."
    ),
}


class DecryptedView(ReadView):
    """A view in which an entry that does not decrypt is absent. Damage must not prevent a restore."""

    def __init__(self, physical: Physical, barrier: Barrier) -> None:
        self._physical, self._barrier = physical, barrier

    @override
    async def get(self, key: str) -> bytes | None:
        entry = await self._physical.get(key)
        return None if entry is None else decrypt_intact(self._barrier.decrypt, key, entry)

    @override
    async def list(self, prefix: str = "", after: str = "", limit: int = 0) -> list[str]:
        return await self._physical.list(prefix, after, limit)


def has_keys_of(archive: Archive, seal: SealCore) -> bool:
    return decrypt_intact(seal.barrier.decrypt, SUMS_KEY, archive.sealed) == archive.sums


def is_of_same_cluster(archive: Archive, seal: SealCore) -> bool:
    """Return whether a verified snapshot is from the running server's cluster. This authenticates nothing."""
    return has_keys_of(archive, seal) or archive.meta.get("cluster_id") == seal.hooks.cluster()["cluster_id"]


async def undone_by(archive: Archive, seal: SealCore) -> dict[str, str]:
    """Return, by subject, a sentence for each thing that restoring a verified snapshot undoes."""
    undone: dict[str, str] = {}
    state = await asyncio.to_thread(State, archive.state, is_verified=True)
    try:
        has_its_keys = has_keys_of(archive, seal)
        barrier = seal.barrier if has_its_keys else await _own_barrier(state, seal)
        running, saved = DecryptedView(seal.physical, seal.barrier), DecryptedView(state, barrier)
        # The keys and machines of another cluster do not go back. They are what the owner restores its snapshot for.
        if is_same_cluster := is_of_same_cluster(archive, seal):
            last, saved_last = [float(await view.get(LOCKDOWN_TIME_KEY) or 0) for view in (running, saved)]
            # A lockdown adds an encryption key, which tells the order even if the clock was wrong.
            if last and last != saved_last and (has_its_keys or saved_last < last):
                undone[LOCKDOWN] = "A lockdown is undone, so the leaked keys and tokens work again. Repeat it."
            undone |= await _keys(archive, state, seal)
            undone |= _describe("machines", await _machine_names(saved) - await _machine_names(running))
            undone |= _describe("entities", await revoked_entities(running, saved))
            undone |= _describe("passwords", await rotated_passwords(running, saved))
            undone |= _describe("leftovers", await unconfirmed_revocations(running, saved))
        undone |= _describe("audit devices", await _lost_audit_devices(running, saved))
        undone |= await _schedules(running, saved, is_same_cluster)
    except StoreError as error:
        undone["comparison"] = f"Check the keys, schedules and machines, which could not be compared: {error}."
    finally:
        await state.close()
    return undone


async def schedules_to_keep(archive: Archive, seal: SealCore) -> list[Schedule]:
    """Return the running schedules that a restore keeps, because the snapshot's versions would delete their files."""
    if not is_of_same_cluster(archive, seal):  # its schedules have no record of these files
        return []
    state, kept = await asyncio.to_thread(State, archive.state, is_verified=True), []
    try:
        barrier = seal.barrier if has_keys_of(archive, seal) else await _own_barrier(state, seal)
        running, saved = DecryptedView(seal.physical, seal.barrier), DecryptedView(state, barrier)
        with suppress(StoreError):  # ``undone_by`` reports it
            for name in await running.list(CONFIG_PREFIX):
                current, restored = await running.get(CONFIG_PREFIX + name), await saved.get(CONFIG_PREFIX + name)
                if current and restored and await Schedule.load(restored).deletes_sooner_than(Schedule.load(current)):
                    kept.append(Schedule.load(current))
    finally:
        await state.close()
    return kept


async def encrypt_for(archive: Archive, seal: SealCore, plaintexts: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return entries that a verified snapshot's keyring decrypts, or none if the server has none of its keys."""
    state = await asyncio.to_thread(State, archive.state, is_verified=True)
    try:
        barrier = await _own_barrier(state, seal)
        # An entry that decrypts proves that both keyrings have its term. The first has the snapshot's active term. The
        # second is from the initialization, so its term is shared even if the histories have diverged since.
        for name in (ROOT_KEY_ENTRY, CLUSTER_KEY):
            if (entry := await state.get(name)) and decrypt_intact(barrier.decrypt, name, entry) is not None:
                return {key: encrypt_like(entry, barrier, key, value) for key, value in plaintexts.items()}
        return {}
    finally:
        await state.close()


def encrypt_like(entry: bytes, barrier: Barrier, key: str, plaintext: bytes) -> bytes:
    """Encrypt with the term of ``entry``, which the barrier must be able to decrypt, instead of the active term."""
    cipher = AESGCM(barrier.keyring.terms[int.from_bytes(entry[:4])].key)
    return existing(encrypt_entries(cipher, entry[:5], {key: plaintext})[key])


async def _own_barrier(state: State, seal: SealCore) -> Barrier:
    """Open the snapshot's keyring. If the seal cannot, the server's own decrypts at least the older entries."""
    with suppress(StoreError):
        barrier = Barrier(state)
        await barrier.unseal(await seal.root_key.unwrap_other(await state.get(STORED_ROOT) or b""))
        return barrier
    return seal.barrier


async def _keys(archive: Archive, state: State, seal: SealCore) -> dict[str, str]:
    config, root = await state.get(SEAL_CONFIG) or b"", await state.get(STORED_ROOT) or b""
    commands = {}
    if not await seal.root_key.current_seal_unwraps(config, root):
        commands["unseal key"] = "operator rekey"
    elif not seal.uses_shamir and not await _is_current_recovery_key(await state.get(RECOVERY_KEY), seal):
        commands["recovery key"] = "operator rekey -target=recovery"
    if root != await seal.physical.get(STORED_ROOT):
        commands["root key"] = "write -f sys/rotate/root"
    if int.from_bytes(archive.sealed[:4]) < seal.barrier.keyring.active:
        commands["encryption key"] = "operator rotate"
    return {
        name: f"The {name} of the snapshot has replaced the server's. For a new one, run `caveau {command}`."
        for name, command in commands.items()
    }


async def replaces_recovery_key(archive: Archive, seal: SealCore) -> bool:
    """Return whether a verified snapshot and the server both have a recovery key, and these differ."""
    (saved,) = await asyncio.to_thread(read_entries, archive.state, RECOVERY_KEY)
    if not (saved and await seal.physical.get(RECOVERY_KEY)):
        return False
    return not await _is_current_recovery_key(saved, seal)


async def _is_current_recovery_key(saved: bytes | None, seal: SealCore) -> bool:
    current = await seal.physical.get(RECOVERY_KEY)
    if saved and current and saved != current:  # each new root key wraps it again
        with suppress(StoreError):
            return compare_digest(await seal.mechanism.unwrap(saved), await seal.mechanism.unwrap(current))
    return saved == current


async def _schedules(running: ReadView, saved: ReadView, is_same_cluster: bool) -> dict[str, str]:
    before, after = {*await running.list(CONFIG_PREFIX)}, {*await saved.list(CONFIG_PREFIX)}
    changes = dict.fromkeys(before - after, "is gone, so its destination gets no more backups")
    for name in after:
        current, restored = await running.get(CONFIG_PREFIX + name), await saved.get(CONFIG_PREFIX + name)
        if name not in before and is_same_cluster:
            changes[name] = "is back"
        elif current and not restored:
            changes[name] = "has the settings of the snapshot"
        elif current and restored and (settings := Schedule.load(current).differences(Schedule.load(restored))):
            changes[name] = f"has the snapshot's {', '.join(settings)} again"
    return {f"schedule {name}": f"The snapshot schedule {name} {changes[name]}." for name in sorted(changes)}


async def _machine_names(view: ReadView) -> set[str]:
    return {
        f"{name} ({namespace.path}{mount.point})"
        for namespace in (ROOT, *await stored_namespaces(view))
        for mount in await stored_mounts(view, namespace.prefix)
        if mount.table == "auth" and mount.type in MACHINE_AUTH_TYPES
        for name in await view.list(f"{namespace.prefix}{mount.storage_prefix}role/")
    }


async def _lost_audit_devices(running: ReadView, saved: ReadView) -> set[str]:
    lost = {*await running.list(DEVICE_PREFIX)} - {*await saved.list(DEVICE_PREFIX)}
    devices = [Entry.load(raw) for name in lost if (raw := await running.get(DEVICE_PREFIX + name))]
    return {device.path for device in devices if not device.declared}  # The configuration adds the others again.


def _describe(kind: str, names: set[str]) -> dict[str, str]:
    text = ", ".join(sorted(names)[:_MAX_NAMES])
    if len(names) > _MAX_NAMES:
        text += f" and {len(names) - _MAX_NAMES} more"
    return {f"{kind} {text}": _SENTENCES[kind].format(text)} if names else {}
