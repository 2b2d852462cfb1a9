"""Decides what replaces each lost entry, for ``operator verify -repair`` and for ``operator repair`` alike.

The first step that works is used:

1. The exact value: one flipped bit is corrected, or a copy of the last write is found.
2. The owner of the entry rebuilds it from the rest of its object.
3. An older version is used, if the owner has declared that this cannot grant access.
4. The entry stays damaged, so that the requests that depend on it fail.

See ``framework/repair.py`` for the declarations, and docs/backup.md for the contract.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple, Protocol

from ....framework.errors import CorruptEntry
from ....framework.records import dataclass
from ....framework.repair import Fate, LostEntry, Risk
from ....framework.storage import View
from ....storage.bit_flips import single_bit_variants
from ....storage.damaged_keys import original_key
from ....storage.prefix import PrefixView
from ...namespaces.lost_mounts import MOUNT_DATA_KEY, MOUNT_ENTRY_KEY
from .objects import Objects, UncachedView

PLACEHOLDER = b"lost in a repair"
"""The value of an entry that may have been deleted on purpose, or may be lost. It does not decrypt."""

_NONCE, TAG = slice(5, 17), slice(-16, None)  # of an entry, see ``storage/barrier.py``
_MAX_SEARCHED_BITS = 2_000_000
"""Limits the search for flipped bits in one repair. So many damaged entries have another cause."""

Step = Callable[[View], Awaitable[Fate | None]]


class Copy(NamedTuple):
    """A ciphertext that an entry has had, and what it means to use it. ``REPAIRED`` marks that of its last write."""

    value: bytes
    fate: Fate


class Target(Protocol):
    """The storage of a running or a stopped server. Without keys, ``view`` returns ciphertexts."""

    view: UncachedView
    has_keys: bool

    def copies(self, key: str) -> Sequence[Copy]:
        """Return the other versions of an entry, the likeliest first. They may be damaged too."""

    def restore(self, storage: View, key: str, ciphertext: bytes) -> None: ...

    async def run(self, key: str, step: Step) -> Fate | None:
        """Run ``step``, which replaces the entry at ``key``, atomically."""

    async def raise_alarm(self) -> None:
        """Record that a revocation or a restriction may be lost. This precedes the commit of the current step."""


@dataclass(frozen=True, slots=True)
class Choices:
    """The keys for which the operator accepts an older version, and those that may be deleted as a last resort."""

    allow_older: Collection[str] = ()
    discard: Collection[str] = ()


class RepairEngine:
    """One repair. Afterwards, ``fates`` has the result for each storage key."""

    def __init__(self, target: Target, now: float, choices: Choices) -> None:
        self._target, self._view, self._now, self._choices = target, target.view, now, choices
        self._objects = Objects()
        self._remaining_bits = _MAX_SEARCHED_BITS
        self._as_requested: set[str] = set()
        self.fates: dict[str, Fate] = {}
        self.withheld: set[str] = set()
        """The keys that are still damaged, although an older version exists."""

    async def repair(self, damaged: Iterable[str], incomplete: Mapping[str, str]) -> None:
        """Repair the entries that do not decrypt, and those in ``incomplete``, each with a key that needs it."""
        pending = dict(incomplete)
        for key in sorted(damaged):
            if fate := await self._target.run(key, partial(self._recover_exactly, key)):
                self.fates[key] = fate
            else:
                pending.setdefault(key, "")
        while pending:
            # The mounts come first, because they determine the rules for their data.
            for key in sorted(pending, key=lambda key: (not MOUNT_ENTRY_KEY.fullmatch(key), key)):
                if fate := await self._target.run(key, partial(self._replace_and_warn, key, pending[key])):
                    self.fates[key] = fate
            # An entry that is back may need others, as a revocation needs its line in the CRL.
            pending = {
                needed: key
                for key in pending
                if key in self.fates and self._target.has_keys
                for needed in await self._objects.confirmed_missing(self._view, key)
                if needed not in self.fates and needed not in pending
            }

    async def _recover_exactly(self, key: str, storage: View) -> Fate | None:
        stored = await self._view.stored.get(key)
        if stored is None or stored == PLACEHOLDER or self._view.is_intact(key, stored):
            return None
        exact = next((copy.value for copy in self._intact_copies(key) if is_same_write(stored, copy.value)), None)
        if exact is None and self._target.has_keys and self._remaining_bits > 0:
            self._remaining_bits -= 8 * min(len(stored), _MAX_SEARCHED_BITS // 16)
            if original := await asyncio.to_thread(original_key, self._view.decrypt, key.encode(), stored):
                if await self._view.stored.get(original) is None:  # otherwise the server has written a newer one
                    self._target.restore(storage, original, stored)
                storage.delete(key)
                return Fate.REPAIRED
            corrected = filter(partial(self._view.is_intact, key), single_bit_variants(stored))
            exact = await asyncio.to_thread(next, corrected, None)
        if exact is None:
            return None
        self._target.restore(storage, key, exact)
        return Fate.REPAIRED

    async def _replace_and_warn(self, key: str, needed_by: str, storage: View) -> Fate | None:
        fate = await self._replace(key, needed_by, storage)
        if fate not in (None, Fate.REPAIRED, Fate.REVOKED, Fate.LOST) and key not in self._as_requested:
            await self._target.raise_alarm()
        return fate

    async def _replace(self, key: str, needed_by: str, storage: View) -> Fate | None:
        """Replace an entry whose value is lost. Returns None if it turns out to be fine."""
        stored, copies = await self._view.stored.get(key), self._intact_copies(key)
        is_damaged = stored is not None and not self._view.is_intact(key, stored)
        if not (is_damaged or (needed_by and key in await self._objects.confirmed_missing(self._view, needed_by))):
            return None
        if copies and copies[0].fate is Fate.REPAIRED and copies[0].value != stored:
            self._target.restore(storage, key, copies[0].value)
            return Fate.REPAIRED
        if stored is not None and not is_damaged:  # it is out of date
            copies.insert(0, Copy(stored, Fate.OLDER))
        older, existed = next(iter(copies), None), stored != PLACEHOLDER
        rules, prefix = await self._objects.rules(self._view, key) if self._can_load_rules(key) else (None, "")
        own_storage, own_key = PrefixView(storage, prefix), key.removeprefix(prefix)
        if rules and self._target.has_keys:
            value = older and self._view.decrypt(key, older.value)
            with suppress(CorruptEntry):
                if fate := await rules.rebuild(LostEntry(own_storage, own_key, value, existed, self._now)):
                    return fate
        risk = rules.risk(own_key) if rules else Risk.RESTRICTS
        if older and (risk in (Risk.DATA, Risk.ESSENTIAL) or key in self._choices.allow_older):
            self._target.restore(storage, key, older.value)
            self._as_requested |= {key}.intersection(self._choices.allow_older)
            return Fate.OLDER
        if risk is Risk.ESSENTIAL or (risk is Risk.GRANTS and not existed):
            storage.delete(key)
            return Fate.DISCARDED
        if rules and key in self._choices.discard:
            if risk is not Risk.RESTRICTS:
                self._as_requested.add(key)
            await rules.discard(own_storage, own_key)
            return Fate.DISCARDED
        if older:
            self.withheld.add(key)
        elif risk is Risk.RESTRICTS and existed:
            # No copy confirms the key. If the key itself is damaged, the real entry seems absent.
            await self._target.raise_alarm()
        return Fate.LOST

    def _can_load_rules(self, key: str) -> bool:
        """Without keys, the mount table is unreadable, so the rules for the data of a mount are unknown."""
        return self._target.has_keys or not MOUNT_DATA_KEY.match(key)

    def _intact_copies(self, key: str) -> list[Copy]:
        return [copy for copy in self._target.copies(key) if self._view.is_intact(key, copy.value)]


def is_same_write(damaged: bytes, intact: bytes) -> bool:
    """Return whether two ciphertexts come from the same write. Each write has its own random nonce and its own tag."""
    return len(intact) > _NONCE.stop and any(damaged[part] == intact[part] for part in (_NONCE, TAG))
