"""How an engine or auth method declares what a repair may do with its storage.

``server/maintenance/integrity/engine.py`` applies these rules.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, StrEnum, auto

from .records import dataclass
from .storage import ReadView, View


class Risk(Enum):
    """What could go wrong if a lost entry were replaced with an older version, or were absent."""

    RESTRICTS = auto()
    """Both could grant too much, so the entry stays damaged. This is the default."""
    GRANTS = auto()
    """An older version could undo a revocation, but the absence of the entry grants nothing."""
    DATA = auto()
    """An older version is better than none."""
    ESSENTIAL = auto()
    """Like ``DATA``, but the server does not unseal while the entry is damaged, so the last resort is to delete it."""


class Fate(StrEnum):
    """What has become of a lost entry. The values are the headings of the report."""

    REPAIRED = "Repaired without loss"
    OLDER = "Restored to an earlier version, and possibly out of date"
    REBUILT = "Rebuilt from related entries: check the settings and deleted versions, or repeat the revocation"
    DETACHED = 'Mounts whose data is kept until you run "caveau write sys/deletions/UUID/restore path=PATH type=TYPE"'
    REVOKED = "Lost, which revokes all batch tokens, child tokens or sessions that depend on them"
    DISCARDED = "Lost, and deleted"
    LOST = "Lost, and failing requests until you write them again or delete them"
    FROM_RECOVERY_SHARES = "Lost, and recreated from the recovery keys that you provided, which could not be verified"
    NEEDS_RECOVERY_SHARES = "Lost until you run this command with -config, and with your recovery keys in -keys-file"
    # Other names, which plugins may use
    OBSOLETE = REPAIRED
    AMBIGUOUS = FROM_SNAPSHOT = REQUESTED = OLDER
    NEW_GENERATION = REVOCATION_RESTARTED = REVOKED
    RESET = WITHHELD = DISCARDED
    DENIED = LOST


@dataclass(frozen=True, slots=True)
class LostEntry:
    """An entry at ``key`` in ``storage`` that is damaged, missing or out of date.

    ``older`` is its best earlier value, if there is one. Unless it is known to have ``existed`` when the damage
    happened, it may have been deleted on purpose. ``now`` is in seconds since the epoch.
    """

    storage: View
    key: str
    older: bytes | None
    existed: bool
    now: float


class RepairRules:
    """The rules for one area of the storage, such as a mount. All keys are relative to that area.

    The arguments are the prefixes of the keys with each ``Risk``. Subclass this if an object spans several entries.
    """

    def __init__(self, *, grants: Sequence[str] = (), data: Sequence[str] = (), essential: Sequence[str] = ()) -> None:
        self._prefixes = {Risk.GRANTS: tuple(grants), Risk.ESSENTIAL: tuple(essential), Risk.DATA: tuple(data)}

    def risk(self, key: str) -> Risk:
        return next((risk for risk, prefixes in self._prefixes.items() if key.startswith(prefixes)), Risk.RESTRICTS)

    async def missing(self, storage: ReadView, key: str) -> list[str]:
        """Return the other keys of the object at ``key`` that are absent or out of date. Raises CorruptEntry."""
        return []

    async def rebuild(self, lost: LostEntry) -> Fate | None:
        """Write a lost entry again from the rest of its object, or return None to let its risk decide.

        This may raise CorruptEntry instead of returning None, as long as it has not written anything.
        """
        return None

    async def discard(self, storage: View, key: str) -> None:
        """Delete a lost entry at the operator's request, so that the rest of its object is usable."""
        storage.delete(key)
