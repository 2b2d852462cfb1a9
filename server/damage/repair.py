"""Runs the repair engine on a running server. Damaged files need ``caveau operator repair`` instead."""

import asyncio
import base64
import logging
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

import orjson

from ...common.errors import StoreError
from ...common.host.files import sync_path, write_private
from ...framework.repair import RepairResult, Risk
from ...framework.storage import View
from ...storage.damage.replacement import new_damaged_directory
from ...storage.encryption.barrier import HANDOVER, KEYRING, ROOT, Barrier
from ...storage.location import file_errors, location_of
from ...storage.seals.shamir import ShamirSeal
from ...storage.sqlite_file.data_file import HasDataFile
from ...storage.sqlite_file.digest import of_value
from ...storage.transactions.store import MAX_ATTEMPTS, Transaction
from ..mounts.layout import TOKEN_SALT_KEY
from ..seal.root_key import SEAL_CONFIG, SHAMIR_KEY, STORED_ROOT, UNENCRYPTED_KEYS
from ..seal.unseal import SealCore
from .engine import RepairEngine, Step, UncachedView
from .lost_tokens import TOKEN_KEY
from .monitor import StorageMonitor

if TYPE_CHECKING:
    from ..namespaces.shared import SharedServices
    from .lost_writes import LostWrites

_log = logging.getLogger("caveau.server.integrity.repair")

_REPLACED_PREFIX, _REPLACED_FILE_NAME = "core/replaced/", "entries.jsonl"
_ACTIONS: Final = {
    RepairResult.REPAIRED: "repaired",
    RepairResult.REVOKED: "revoked",
    RepairResult.OLDER: "restored",
    RepairResult.REBUILT: "rebuilt",
    RepairResult.DISCARDED: "discarded",
    RepairResult.LOST: "withheld",
    RepairResult.DETACHED: "detached",
}
"""The API's names of the results. Only ``repaired`` is sure to have lost nothing. ``withheld`` is still damaged."""


class _RunningServer:
    """The ``Target`` of the engine. Each step is a transaction."""

    def __init__(
        self,
        namespaces: SharedServices,
        lost_writes: LostWrites,
        exact: Mapping[str, bytes],
        older: Mapping[str, bytes],
        allow_older: Collection[str],
    ) -> None:
        self._namespaces, self._barrier = namespaces, namespaces.barrier
        self._exact, self._older, self._allow_older = exact, older, allow_older
        self._lost_writes, self._has_raised_alarm = lost_writes, False
        self.view = UncachedView(self._barrier.physical, self._barrier.decrypt)
        self._saved_in: Path | None = None
        self.intact: dict[str, bytes] = {}
        self.restored: set[tuple[str, bytes]] = set()
        """The keys and ciphertexts of the copies that were used. An index entry has no value, so it needs none."""

    def exact_copy(self, key: str) -> bytes:
        if key == TOKEN_SALT_KEY:  # like the keyring, it is still in memory
            return self._barrier.encrypt(key, self._namespaces.tokens.salt)
        return self._exact.get(key, b"")

    def older_copy(self, key: str) -> bytes:
        return self._older.get(key, b"")

    def may_be_missing(self, key: str) -> bool:
        return False

    def allows_older(self, key: str, risk: Risk) -> bool:
        return key in self._allow_older

    async def raise_alarm(self) -> None:
        if not self._has_raised_alarm:
            await self._lost_writes.raise_alarm(self._namespaces.clock.time())
            self._has_raised_alarm = True

    def restore(self, storage: View, key: str, ciphertext: bytes) -> None:
        storage.put(key, value := self._barrier.decrypt(key, ciphertext))
        self.intact[key] = ciphertext
        if value:
            self.restored.add((key, ciphertext))

    def rewrite(self, storage: View, key: str, value: bytes) -> None:
        storage.put(key, value)

    async def run(self, key: str, step: Step) -> RepairResult | None:
        async def attempt(txn: Transaction) -> RepairResult | None:
            txn.replacing = key
            await txn.get(key)  # so that a concurrent write to the entry is not overwritten
            stored, result = await self._barrier.physical.get(key), await step(txn)
            if stored is not None and result not in (None, RepairResult.LOST):
                await self._keep_copy(txn, key, stored)
            if result is not None:
                await self._namespaces.tokens.by_entity.reset(txn)
            if result is RepairResult.REVOKED and (token := TOKEN_KEY.fullmatch(key)):  # without waiting for its expiry
                await self._namespaces.tokens.trees.revoke(txn, token[2])
            return result

        result = await self._namespaces.store.run(attempt, MAX_ATTEMPTS)
        self._namespaces.expiry_index.invalidate("/".join(key.split("/")[:2]) + "/")  # something may be due now
        return result

    async def _keep_copy(self, txn: Transaction, key: str, ciphertext: bytes) -> None:
        """Save what is about to be replaced, like an offline repair. Without local files, the store keeps it."""
        if (location := location_of(self._barrier.physical)) is None:
            txn.put(_REPLACED_PREFIX + base64.urlsafe_b64encode(key.encode()).decode(), ciphertext)
            return

        def append() -> None:
            with file_errors(location.directory):
                if self._saved_in is None:
                    self._saved_in = new_damaged_directory(location)
                    write_private(self._saved_in / _REPLACED_FILE_NAME, b"")
                with (self._saved_in / _REPLACED_FILE_NAME).open("ab") as file:
                    file.write(orjson.dumps({"key": key, "value": base64.b64encode(ciphertext).decode()}) + b"\n")
                for path in (self._saved_in / _REPLACED_FILE_NAME, self._saved_in, location.directory):
                    sync_path(path)

        await asyncio.to_thread(append)


async def repair_entries(
    seal: SealCore,
    monitor: StorageMonitor,
    namespaces: SharedServices,
    lost_writes: LostWrites,
    older_entries: Mapping[str, bytes],
    *,
    allow_older: Collection[str],
    discard: bool,
    on_skipped: Callable[[str], None],
) -> dict[str, str]:
    """Repair the entries that are known to be lost, and return what was done to each, by storage key.

    ``older_entries`` are ciphertexts from a snapshot. Without any, the newest scheduled snapshot on disk is used, and
    ``on_skipped`` receives the reason for each one that is unusable.
    """
    from .copies import IDENTIFYING_KEYS, find_copies  # Few servers ever need it, and it loads the Raft log.

    barrier, results = seal.barrier, dict[str, RepairResult]()
    damaged = {finding.subject for finding in barrier.health.findings("entry")}
    if SEAL_CONFIG in damaged and await monitor.seal_check.repair_config():
        results[SEAL_CONFIG] = RepairResult.REPAIRED
    if lost_keys := damaged & {KEYRING, ROOT, HANDOVER}:
        await barrier.rewrite_keys()
        results |= dict.fromkeys(lost_keys, RepairResult.REPAIRED)
    keys = sorted(damaged - UNENCRYPTED_KEYS - {ROOT, HANDOVER})
    identity = None if older_entries else {key: await barrier.physical.get(key) for key in IDENTIFYING_KEYS}
    exact, older = await asyncio.to_thread(find_copies, barrier.physical, keys, identity, on_skipped)
    older |= older_entries
    if (unseal_key := older.pop(SHAMIR_KEY, None)) and await _is_current_unseal_key(barrier, unseal_key):
        exact[SHAMIR_KEY] = unseal_key
    target = _RunningServer(namespaces, lost_writes, exact, older, allow_older)
    # The unseal key is needed for every rotation of the root key, and nothing would create it again. An operator who
    # passes a snapshot that has a policy expects to get the policy back, not to lose its deny rules.
    engine = RepairEngine(target, namespaces.clock.time(), {*keys} - {SHAMIR_KEY, *older_entries} if discard else ())
    before = {key: await barrier.physical.get(key) for key in keys}
    await engine.replace(await engine.restore_exactly(keys))
    # The commits have subtracted the damaged values from the digest, instead of those that were once added.
    error = sum(of_value(target.intact[key]) - of_value(before[key]) for key in before.keys() & target.intact)
    if error and isinstance(barrier.physical, HasDataFile):
        await barrier.physical.reset_digest(error)
    results |= {
        key: result
        for key, result in engine.results.items()
        if result is not RepairResult.LOST or key in engine.withheld
    }
    if STORED_ROOT in damaged:
        async with seal.lock:
            await seal.root_key.replace()
        results[STORED_ROOT] = RepairResult.REPAIRED
    monitor.forget_links(results)
    actions = {key: _ACTIONS[result] for key, result in results.items()}
    # Clients expect this action for every value that they have passed, even if it is an exact copy.
    passed = (key for key, _ in target.restored & older_entries.items())
    actions |= {key: "restored" for key in passed if results.get(key) is RepairResult.REPAIRED}
    for key, result in results.items():
        if result is not RepairResult.LOST:
            _log.warning("the damaged entry at %r was %s", key, actions[key])
    return actions


async def _is_current_unseal_key(barrier: Barrier, entry: bytes) -> bool:
    """Return whether ``entry``, an encrypted ``SHAMIR_KEY``, has the unseal key that wraps the stored root key.

    A snapshot from before a rekey has the previous unseal key. If that key were restored, it would wrap the next root
    key. The replaced key shares would then unseal the server again, and the current ones would not.
    """
    try:
        await ShamirSeal(barrier.decrypt(SHAMIR_KEY, entry)).unwrap(await barrier.physical.get(STORED_ROOT) or b"")
    except StoreError:
        return False
    return True
