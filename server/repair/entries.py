"""Verifies the salvaged entries, and decides what replaces each one that is damaged or missing."""

from __future__ import annotations

import re
from contextlib import suppress

from ...storage.barrier import Barrier, CorruptEntry
from ...storage.bit_flips import single_bit_variants, text_variants
from ...storage.repair.salvage import Salvage, is_text
from ..process.migration import MARKER_KEY
from ..seal.root_key import UNENCRYPTED_KEYS
from .outcome import Fate, Outcome
from .snapshots import FallbackSnapshot, is_same_write

PLACEHOLDER = b"lost in a repair"
"""The value of a lost entry that must not look absent. It does not decrypt, so requests that depend on it fail."""
_DENYING = re.compile(
    r"namespaces/[^/]+/(sys/policy/|identity/(?!mfa/method/|oidc/|invitation/|refresh-)"
    r"|auth/[^/]+/(crls?|denied|instance)/)"
)
"""Entries that restrict access. An older version could grant too much, and so could their absence: a policy may contain
a deny rule, and an entity may be disabled. ``denied`` and ``instance`` are the deny list and the access list of the AWS
auth method."""
_WITHHELD = re.compile(
    r"namespaces/[^/]+/(sys/token/id/|sys/cubbyhole/|auth/|core/auth/|identity/(oidc|invitation|refresh-grant)/"
    r"|logical/[^/]+/(otp|acme/eab)/)|core/(raft/(node|join-token)/|webhooks/|deletions/|first-start)"
)
"""Entries that grant access or trigger an action. An older version could undo a revocation, or make a one-time
credential valid again. Token roles are under ``auth/``."""
_UNVERIFIABLE_KEYS = {*UNENCRYPTED_KEYS, MARKER_KEY}
_MAX_SEARCHED_BITS = 2_000_000
"""Limits the search for flipped bits in one repair. So many damaged entries have another cause."""


class EntryRecovery:
    """Repairs the entries of a ``Salvage``. Without a ``barrier``, only those that are missing or unreadable."""

    def __init__(self, salvage: Salvage, snapshot: FallbackSnapshot, barrier: Barrier | None, outcome: Outcome) -> None:
        self._salvage, self._snapshot, self._barrier, self._outcome = salvage, snapshot, barrier, outcome
        self._remaining_bits = _MAX_SEARCHED_BITS
        self.has_corrected_key = False

    def run(self) -> None:
        salvage = self._salvage
        for key, value in list(salvage.unreadable.items()):
            if key not in _UNVERIFIABLE_KEYS:
                self._recover(key, value)
        for key, value in salvage.entries():
            if key not in _UNVERIFIABLE_KEYS and value != PLACEHOLDER and not self._is_intact(key, value):
                self._recover(key, value)
        if salvage.gaps or salvage.vanished:
            known_keys = {*salvage.earlier_keys(), *(key for gap in salvage.gaps for key in self._snapshot.keys(gap))}
            for key in sorted(known_keys - _UNVERIFIABLE_KEYS - self._outcome.fates.keys()):
                if salvage.may_be_missing(key) and salvage.earlier_versions(key)[:1] != [None]:
                    self._recover(key, None)

    def _is_intact(self, key: str, value: bytes) -> bool:
        if self._barrier is None:
            return any(value[-16:])  # a zeroed page leaves zeros in place of the authentication tag
        with suppress(CorruptEntry, UnicodeEncodeError):
            self._barrier.decrypt(key, value)
            return True
        return False

    def _recover(self, key: str, damaged: bytes | None) -> None:
        """Replace the entry at ``key``, whose stored value is ``damaged`` if it has one."""
        self._salvage.put(key, None)
        if damaged is not None and self._correct_flipped_bit(key, damaged):
            return
        value, fate = self._replacement(key, damaged) if is_text(key) else (None, Fate.LOST)
        self._salvage.put(key, value)
        self._outcome.fates[key] = fate

    def _correct_flipped_bit(self, key: str, damaged: bytes) -> bool:
        """Store the entry if flipping one bit of its key or value makes it decrypt, and return whether it does."""
        if self._barrier is None or self._remaining_bits < 0:
            return False
        self._remaining_bits -= 8 * min(len(damaged), _MAX_SEARCHED_BITS // 16)
        if original := next((variant for variant in text_variants(key) if self._is_intact(variant, damaged)), None):
            # The server could not see the entry, so it may have written a newer one or deleted it in the meantime.
            if self._salvage.get(original) is None and original not in self._salvage.deleted:
                self._salvage.put(original, damaged)
            self._outcome.fates[original], self.has_corrected_key = Fate.REPAIRED, True
            return True
        if value := next((variant for variant in single_bit_variants(damaged) if self._is_intact(key, variant)), None):
            self._salvage.put(key, value)
            self._outcome.fates[key] = Fate.REPAIRED
        return value is not None

    def _replacement(self, key: str, damaged: bytes | None) -> tuple[bytes | None, Fate]:
        """Return the best value for a lost entry that cannot widen access."""
        candidates = [(value, Fate.OLDER) for value in self._salvage.earlier_versions(key)]
        candidates.append((self._snapshot.get(key), Fate.FROM_SNAPSHOT))
        intact = [(value, fate) for value, fate in candidates if value is not None and self._is_intact(key, value)]
        for value, _ in intact:
            if damaged is not None and is_same_write(damaged, value):
                return value, Fate.REPAIRED
        if _DENYING.match(key):
            return PLACEHOLDER, Fate.DENIED
        if not intact:
            return None, Fate.LOST
        return (None, Fate.WITHHELD) if _WITHHELD.match(key) else intact[0]
