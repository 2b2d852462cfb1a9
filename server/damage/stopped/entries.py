"""Finds the salvaged entries that are damaged or missing, and runs the repair engine on them."""

import asyncio
import sys
from collections.abc import Mapping
from contextlib import suppress
from itertools import chain, filterfalse, islice

from ....common.clock import system_time
from ....framework.repair import Risk
from ....framework.storage import View
from ....framework.toolkit.intact_reads import decrypt_intact
from ....storage.damage.damaged_keys import original_key
from ....storage.damage.salvage import KeyRange, Salvage
from ....storage.encryption.barrier import HANDOVER, KEYRING, ROOT, Barrier
from ....storage.migration_marker import MARKER_KEY
from ...access.tokens.entry import TokenEntry
from ...access.tokens.tokens import BATCH_GENERATION_KEY
from ...audit.anomalies.watcher import STORAGE_PREFIX as ANOMALIES_PREFIX
from ...clock.timekeeper import CLOCK_KEY
from ...mounts.entry_names import EntryNames
from ...mounts.layout import ENTITY_INDEX_KEY
from ...namespaces import deletions
from ...namespaces.lost_mounts import owner_keys
from ...seal.root_key import RECOVERY_KEY, SHAMIR_KEY, UNENCRYPTED_KEYS
from ...snapshots.hold import INSTANCE_PREFIX
from ...snapshots.records import STATUS_PREFIX, is_ledger_key
from ..copies import FallbackSnapshot
from ..engine import MAX_KEY_SEARCHES, RepairEngine, Step, UncachedView
from ..links.scan import referenced_records
from ..lost_tokens import TOKEN_KEY
from .outcome import Outcome, RepairResult

PLACEHOLDER = b"lost in a repair"
"""The value of an entry that may have been deleted on purpose, or may be lost. It does not decrypt."""
_UNVERIFIABLE_KEYS = {*UNENCRYPTED_KEYS, MARKER_KEY}
_BOOKKEEPING_PREFIXES = (STATUS_PREFIX, CLOCK_KEY, ANOMALIES_PREFIX, KEYRING, ENTITY_INDEX_KEY, INSTANCE_PREFIX)
"""The server writes these without any request, so they are no reason to prefer a repair to a restore. The keyring
changes with its count of encryptions."""


class _Ciphertexts:
    def __init__(self, salvage: Salvage) -> None:
        self._salvage = salvage

    async def get(self, key: str) -> bytes | None:
        return self._salvage.get(key)

    async def list(self, prefix: str, after: str, limit: int) -> list[str]:
        return await self._salvage.table.list(prefix, after, limit)


class _SalvageView(UncachedView):
    """The salvaged entries as a ``View``."""

    def __init__(self, salvage: Salvage, barrier: Barrier) -> None:
        super().__init__(_Ciphertexts(salvage), barrier.decrypt)
        self._salvage, self._barrier = salvage, barrier

    async def list_tree(self, prefix: str) -> list[str]:
        return [key.removeprefix(prefix) for key in self._salvage.table.keys(prefix, "", sys.maxsize - 1)]

    def put(self, key: str, value: bytes, *, new: bool = False) -> None:
        self._salvage.put(key, self._barrier.encrypt(key, value))

    def delete(self, key: str) -> None:
        self._salvage.put(key, None)


class EntryRecovery:
    """Repairs the entries of a ``Salvage``, and is the ``Target`` of the engine.

    It assumes the owner's consent, and lists in the outcome what needs it. With ``withholds_older``, it assumes the
    consent only for the entries without which the server would not unseal. ``copied`` are those in the unseal copy.
    """

    def __init__(
        self,
        salvage: Salvage,
        snapshot: FallbackSnapshot,
        copied: Mapping[str, bytes],
        barrier: Barrier,
        outcome: Outcome,
        *,
        withholds_older: bool,
    ) -> None:
        self._salvage, self._snapshot, self._copied, self._outcome = salvage, snapshot, copied, outcome
        self._withholds_older = withholds_older
        self._writable = _SalvageView(salvage, barrier)
        self.view: UncachedView = self._writable
        self._rewritten: dict[str, bytes] = {}

    def recover(self) -> None:
        salvage, snapshot, outcome = self._salvage, self._snapshot, self._outcome
        self._correct_garbled_keys()
        for key in filter(salvage.may_be_missing, self._copied.keys() - _UNVERIFIABLE_KEYS):
            salvage.put(key, PLACEHOLDER)
        damaged = [
            key
            for key, value in salvage.entries()
            if not (key in _UNVERIFIABLE_KEYS or self.view.is_intact(key, value))
        ]
        if not (damaged or salvage.gaps or salvage.matches_digest() is False):
            engine = RepairEngine(self, system_time())
            asyncio.run(engine.replace(()))  # an earlier repair may have left records without their links
            outcome.results |= engine.results
            return
        snapshot.unpack()  # this blocks, so it must not happen on the event loop
        engine = RepairEngine(self, self._newest_token_time() or system_time())  # this machine's clock may be wrong
        lost = asyncio.run(engine.restore_exactly(damaged))
        self._locate_damage(lost)
        for key in (missing := self._find_missing()):
            salvage.put(key, PLACEHOLDER)
        has_newer_writes = self._differs_from_snapshot({*lost, *missing, *outcome.results})
        asyncio.run(engine.replace([*lost, *missing]))
        for key, value in self._rewritten.items():
            self._writable.put(key, value)
        outcome.results |= engine.results
        outcome.names = asyncio.run(EntryNames.load(self.view))
        if has_newer_writes or engine.withheld:  # a restore would bring back the versions that the owner has rejected
            return
        unfilled = (
            key
            for key, result in engine.results.items()
            if result not in (RepairResult.REPAIRED, RepairResult.OLDER, RepairResult.REBUILT)
            and not is_ledger_key(key)  # a restore does not keep it either
        )
        if any(self.view.is_intact(key, self.older_copy(key)) for key in unfilled):
            outcome.worse_because = "it would keep nothing newer, and would lose tokens or other entries"

    # The target of the engine

    def exact_copy(self, key: str) -> bytes:
        return self._copied.get(key, b"")

    def older_copy(self, key: str) -> bytes:
        return self._snapshot.get(key) or b""

    def may_be_missing(self, key: str) -> bool:
        return self._salvage.may_be_missing(key)

    def allows_older(self, key: str, risk: Risk) -> bool:
        if is_allowed := risk is Risk.ESSENTIAL or not self._withholds_older:
            self._outcome.needs_consent.add(key)
        return is_allowed

    def restore(self, storage: View, key: str, ciphertext: bytes) -> None:
        self._salvage.put(key, ciphertext)

    def rewrite(self, storage: View, key: str, value: bytes) -> None:
        # Until the digest is checked, the exact copy must stay. Otherwise, every deleted entry would seem to be lost.
        self._rewritten[key] = value

    async def run(self, key: str, step: Step) -> RepairResult | None:
        return await step(self._writable)

    async def raise_alarm(self) -> None:
        self._outcome.is_uncertain = True

    # What the files have lost

    def _correct_garbled_keys(self) -> None:
        salvage = self._salvage
        for key, value in islice(salvage.garbled.items(), MAX_KEY_SEARCHES):
            if (original := original_key(self.view.decrypt, key, value)) and salvage.may_be_missing(original):
                salvage.put(original, value)
                self._outcome.results[original] = RepairResult.REPAIRED

    def _locate_damage(self, lost: list[str]) -> None:
        """Update the gaps, now that the exact copies are in place. ``lost`` are the entries that remain damaged."""
        salvage, matches = self._salvage, self._salvage.matches_digest()
        # Unless the snapshot confirms the key of a damaged entry, that key may be what is left of another one.
        unconfirmed = [key for key in lost if salvage.get(key) != PLACEHOLDER and self._snapshot.get(key) is None]
        if matches and not unconfirmed:
            salvage.gaps = []
        elif matches is False and not salvage.gaps:
            salvage.lost_writes.append("the entries do not match their digest")
            # Unless a damaged or rewritten entry explains the difference, any entry may have vanished.
            results = self._outcome.results
            if not (lost or (results and results.keys() <= {ROOT, HANDOVER, SHAMIR_KEY, RECOVERY_KEY})):
                salvage.gaps = [KeyRange()]
        if KeyRange() not in salvage.gaps:
            salvage.gaps = sorted({*salvage.gaps, *map(salvage.range_around, unconfirmed)})

    def _find_missing(self) -> set[str]:
        """Return the keys that have existed at some time, and that may be absent only because of the damage."""
        salvage = self._salvage
        if not salvage.gaps:
            return set()
        known = {key for gap in salvage.gaps for key in self._snapshot.keys_between(*gap)}
        # These may be newer than the snapshot. Without them, data would be unreachable, and batch tokens valid again.
        known |= {owner for key, _ in salvage.entries() for owner in owner_keys(key)}
        known.add(BATCH_GENERATION_KEY)
        for key, value in salvage.entries():
            referenced = referenced_records(key, decrypt_intact(self.view.decrypt, key, value))
            known.update(filter(salvage.may_be_missing, referenced))
        # The old record of a disabled mount would delete the data of that mount, which may have been restored since.
        return {
            key
            for key in known - _UNVERIFIABLE_KEYS
            if salvage.may_be_missing(key) and not key.startswith(deletions.FOLDER)
        }

    def _differs_from_snapshot(self, lost: set[str]) -> bool:
        """Return whether the files have kept a write or a deletion that the snapshot lacks."""
        salvage, snapshot = self._salvage, self._snapshot
        deleted = (key for key in snapshot.keys_between(*KeyRange()) if salvage.get(key) is None)
        written = (key for key, value in salvage.entries() if key not in lost and value != snapshot.get(key))
        changed = chain(written, filterfalse(salvage.may_be_missing, deleted))
        return any(not key.startswith(_BOOKKEEPING_PREFIXES) for key in changed)

    def _newest_token_time(self) -> float:
        newest = 0.0
        for key, value in self._salvage.entries():
            if (match := TOKEN_KEY.fullmatch(key)) and (raw := decrypt_intact(self.view.decrypt, key, value)):
                with suppress(ValueError, TypeError):
                    newest = max(newest, TokenEntry.load(match[2], raw).creation_time)
        return newest
