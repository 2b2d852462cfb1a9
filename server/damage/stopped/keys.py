"""Recovers the entries that a server needs in order to unseal, and unseals the salvaged data with them."""

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import orjson

from ....common.errors import CaveauError, InvalidRequest, StorageDamaged, StoreError
from ....common.records import record_class
from ....framework.toolkit.intact_reads import decrypt_intact
from ....storage.damage.salvage import Salvage
from ....storage.encryption import shamir
from ....storage.encryption.barrier import HANDOVER, KEYRING, ROOT, Barrier, WrongRootKey
from ....storage.encryption.keyring import KEY_SIZE
from ....storage.inmem import InmemStore
from ....storage.raft.state_machine.unseal_copy import UnsealCopy
from ....storage.seals import LOCAL_SEAL_TYPES, WrongSealKey
from ....storage.seals.group import ServerSeal
from ....storage.seals.shamir import ShamirSeal
from ...seal.root_key import RECOVERY_KEY, SEAL_CONFIG, SHAMIR_KEY, STORED_ROOT, UNENCRYPTED_KEYS
from ...seal.shares import decode_share
from ..copies import FallbackSnapshot
from ..engine import TAG, is_same_write
from ..seal_config import parse_seal_config
from ..seal_entries import REQUIRED_KEYS
from .outcome import Outcome, RepairResult

Version = tuple[bytes, RepairResult | None]
"""A possible value of an entry, and what using it means. None stands for the stored value."""


class KeysDoNotFit(InvalidRequest):
    """Either the unseal keys or the seal are wrong, or every copy of the keyring is damaged."""


@record_class(frozen=True, slots=True)
class Credentials:
    """The configured auto-unseal seals, and a function that returns the unseal keys when given the threshold. It
    returns none if the operator has not provided them. ``read_recovery_shares`` does the same for the recovery keys,
    and is called only if the stored recovery key is lost, or with ``replaces_recovery_key``."""

    seals: Sequence[ServerSeal]
    read_shares: Callable[[int], Sequence[str]]
    read_recovery_shares: Callable[[int], Sequence[str]] = lambda threshold: ()
    replaces_recovery_key: bool = False


class KeyRecovery:
    """Repairs the keyring and the seal's entries in a ``Salvage``."""

    def __init__(self, salvage: Salvage, copy: UnsealCopy | None, snapshot: FallbackSnapshot, outcome: Outcome) -> None:
        self._salvage, self._snapshot, self._outcome = salvage, snapshot, outcome
        self._copied = _usable_rows(copy.rows, salvage) if copy else {}
        self._runner = asyncio.Runner()  # for the seals and the barrier; everything else here blocks

    def run(self, credentials: Credentials) -> Barrier | None:
        """Return the unsealed barrier, or None without credentials. Raises CaveauError for wrong or lost keys."""
        for key in sorted(UNENCRYPTED_KEYS - {RECOVERY_KEY}):
            self._recover_if_missing(key)
        if lost := [key for key in (KEYRING, STORED_ROOT) if self._salvage.get(key) is None]:
            raise StorageDamaged(
                f"the data cannot be decrypted, because neither the files nor a snapshot contain {' and '.join(lost)}. "
                "If you have a snapshot elsewhere, name it with -snapshot"
            )
        config = self._seal_config()
        seals, shares = credentials.seals, []
        if config["type"] == ShamirSeal.type if config else not seals:
            shares = [*map(decode_share, credentials.read_shares(config["threshold"] if config else 0))]
            seals = [ShamirSeal(_combine(shares))] if shares else []
        if not seals:
            if self._lacks_recovery_key(config):
                self._withhold_recovery_key()
            self._store_seal_config(config)
            return None
        with self._runner:
            try:
                barrier, seal = self._unseal(seals)
                self._repair_copies(barrier, shares)
                if not shares and (
                    credentials.replaces_recovery_key
                    or self._is_recovery_key_damaged(seal)
                    or self._lacks_recovery_key(config)
                ):
                    shares = self._recreate_recovery_key(seal, credentials, config)
            finally:
                for configured in credentials.seals:
                    self._runner.run(configured.close())
        config = {"version": 1, "type": seal.type, "shares": len(shares), "threshold": len(shares), **(config or {})}
        if shares:  # the threshold is the smallest number of shares that produces the key
            secret = _combine(shares)
            threshold = next(count for count in range(1, len(shares) + 1) if _combine(shares[:count]) == secret)
            config |= {"type": seal.type, "threshold": threshold, "shares": max(config["shares"], threshold)}
        self._store_seal_config(config)
        return barrier

    def _seal_config(self) -> dict[str, Any] | None:
        """Return the best seal configuration that is valid. It is not encrypted, so it cannot be authenticated."""
        for version in self._versions(SEAL_CONFIG):
            if config := parse_seal_config(version[0]):
                self._use(SEAL_CONFIG, version)
                return config
        return None

    def _recover_if_missing(self, key: str) -> None:
        stored = self._salvage.get(key)
        is_lost = not stored and (key in REQUIRED_KEYS or stored == b"" or self._salvage.may_be_missing(key))
        if is_lost and (version := next(self._versions(key), None)):
            self._use(key, version)

    def _versions(self, key: str) -> Iterator[Version]:
        """Yield the values that an entry may have, best first."""
        if stored := self._salvage.get(key):
            yield stored, None
        if key in self._copied:
            yield self._copied[key]
        if (value := self._snapshot.get(key)) is not None:
            yield value, RepairResult.OLDER

    def _use(self, key: str, version: Version) -> None:
        value, result = version
        if result is not None:
            self._salvage.put(key, value)
            self._outcome.results[key] = result
            self._outcome.is_uncertain |= result is not RepairResult.REPAIRED
            if result is RepairResult.OLDER:
                self._outcome.needs_consent.add(key)

    def _store_seal_config(self, config: dict[str, object] | None) -> None:
        if config is None:
            raise StorageDamaged("the seal configuration is lost: run the command with -config and the unseal keys")
        if config != parse_seal_config(self._salvage.get(SEAL_CONFIG) or b""):
            self._use(SEAL_CONFIG, (orjson.dumps(config), RepairResult.REPAIRED))

    def _unseal(self, seals: Sequence[ServerSeal]) -> tuple[Barrier, ServerSeal]:
        """Find the best root key and keyring that fit together, and store them."""
        unreachable: StoreError | None = None
        for seal in seals:
            for stored_root in self._versions(STORED_ROOT):
                try:
                    root_key = self._runner.run(seal.unwrap(stored_root[0]))
                except (CaveauError, ValueError, KeyError, TypeError) as error:
                    if stored_root[1] is None and isinstance(error, StoreError) and not isinstance(error, WrongSealKey):
                        unreachable = error
                    continue
                for keyring in self._versions(KEYRING):
                    if barrier := self._runner.run(_open_barrier(keyring[0], root_key)):
                        self._use(STORED_ROOT, stored_root)
                        self._use(KEYRING, keyring)
                        return barrier, seal
        raise unreachable or KeysDoNotFit(
            "these keys decrypt neither the stored keyring nor a copy of it. Check the unseal keys or the seal, or "
            "name a snapshot with -snapshot"
        )

    def _repair_copies(self, barrier: Barrier, shares: Sequence[bytes]) -> None:
        """Write the encrypted copies of the root key and the unseal key again."""
        copies = {ROOT: barrier.keyring.root_key} | ({SHAMIR_KEY: _combine(shares)} if shares else {})
        for key, plaintext in copies.items():
            if decrypt_intact(barrier.decrypt, key, self._salvage.get(key) or b"") != plaintext:
                self._use(key, (barrier.encrypt(key, plaintext), RepairResult.REPAIRED))
        handover = self._salvage.get(HANDOVER)
        if handover is not None and decrypt_intact(barrier.decrypt, HANDOVER, handover) is None:
            self._use(HANDOVER, (barrier.encrypt(HANDOVER, b""), RepairResult.REPAIRED))  # only running nodes need it
        if not shares:
            self._salvage.deleted.add(SHAMIR_KEY)  # a snapshot from before a seal migration still has it

    def _is_recovery_key_damaged(self, seal: ServerSeal) -> bool:
        """Return whether the seal cannot unwrap the stored recovery key.

        An older version is never used. The server unseals without this key, and shares from before a rekey could
        generate a root token.
        """
        try:
            if (stored := self._salvage.get(RECOVERY_KEY)) is not None:
                self._runner.run(seal.unwrap(stored))
        except (CaveauError, ValueError, KeyError, TypeError) as error:
            return seal.type in LOCAL_SEAL_TYPES or isinstance(error, WrongSealKey)  # another may only be unreachable
        return False

    def _lacks_recovery_key(self, config: dict[str, Any] | None) -> bool:
        """Return whether the seal configuration describes recovery shares, but no recovery key is stored."""
        has_shares = config is not None and config["type"] != ShamirSeal.type and config["shares"] > 0
        return has_shares and self._salvage.get(RECOVERY_KEY) is None

    def _withhold_recovery_key(self) -> None:
        self._salvage.put(RECOVERY_KEY, None)
        self._outcome.results[RECOVERY_KEY] = RepairResult.NEEDS_RECOVERY_SHARES

    def _recreate_recovery_key(
        self, seal: ServerSeal, credentials: Credentials, config: dict[str, Any] | None
    ) -> list[bytes]:
        """Store the recovery key that the operator's shares produce, and return the shares. Raises KeysDoNotFit.

        Nothing is left to verify them against. That grants nothing, because the operator can already decrypt all data.
        """
        # A configuration from a snapshot may have the threshold from before a rekey.
        is_current = self._outcome.results.get(SEAL_CONFIG) in (None, RepairResult.REPAIRED)
        threshold = config["threshold"] if config and is_current else 0
        shares = [*map(decode_share, credentials.read_recovery_shares(threshold))]
        if not (shares or credentials.replaces_recovery_key):
            self._withhold_recovery_key()
        elif len(shares) < max(threshold, 1) or len(secret := _combine(shares)) != KEY_SIZE:
            raise KeysDoNotFit("too few recovery keys were provided to recreate the stored recovery key")
        else:
            self._use(RECOVERY_KEY, (self._runner.run(seal.wrap(secret)), RepairResult.FROM_RECOVERY_SHARES))
        return shares


def _usable_rows(copied: Mapping[str, bytes], salvage: Salvage) -> dict[str, Version]:
    """Return the entries of the unseal copy that a repair may use.

    The server keeps the copy up to date, but a copy from a restored backup or an earlier release can be from
    another time. Its keys must not replace the current ones. So it is exact if the database has the same keyring or
    sealed root key, and ignored if it has only others. If the database has lost both, it counts as an older version.
    The recovery key is left out, because it can change while those two do not.
    """
    stored = {key: value for key in (KEYRING, STORED_ROOT) if (value := salvage.get(key)) and any(value[TAG])}
    has_same_keyring = is_same_write(stored.get(KEYRING, b""), copied.get(KEYRING, b""))
    is_current = has_same_keyring or stored.get(STORED_ROOT, b"") == copied.get(STORED_ROOT)
    if stored and not is_current:
        return {}
    return {
        key: (copied[key], RepairResult.REPAIRED if is_current else RepairResult.OLDER)
        for key in REQUIRED_KEYS
        if key in copied
    }


async def _open_barrier(keyring: bytes, root_key: bytes) -> Barrier | None:
    """Return a barrier that is unsealed with this encrypted keyring, or None if the root key does not decrypt it."""
    physical = InmemStore()
    await physical.open()
    await physical.commit({KEYRING: keyring})
    barrier = Barrier(physical)
    try:
        await barrier.unseal(root_key)
    except WrongRootKey:
        return None
    return barrier


def _combine(shares: Sequence[bytes]) -> bytes:
    return shares[0] if len(shares) == 1 else shamir.combine(list(shares))
