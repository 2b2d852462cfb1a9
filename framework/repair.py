"""How an engine or auth method declares which of its entries a repair may take from a snapshot without asking.

``server/damage/engine.py`` has the rule.
"""

from collections.abc import Sequence
from enum import Enum, StrEnum, auto

from ..common.records import record_class
from .storage import ReadView, View


class Risk(Enum):
    """What could go wrong if a lost entry were replaced with an older version, or were absent."""

    RESTRICTS = auto()
    """Both could grant too much, so an older version needs the owner's consent. This is the default."""
    GRANTS = auto()
    """A repair treats this like ``RESTRICTS``."""
    DATA = auto()
    """A secret or a certificate, whose older version needs no consent."""
    ESSENTIAL = auto()
    """Like ``RESTRICTS``, but the server does not unseal while it is damaged, so it is deleted if there is no copy."""


class RepairResult(StrEnum):
    """What has become of a lost entry. The values are the headings of the report."""

    REPAIRED = "Repaired without loss"
    OLDER = "Restored to an earlier version, and possibly out of date"
    REBUILT = "Rebuilt from related entries"
    DETACHED = 'Mounts whose data is kept until you run "caveau write sys/deletions/UUID/restore path=PATH type=TYPE"'
    REVOKED = "Lost, and revoked with all batch tokens, child tokens or sessions that depend on them"
    DISCARDED = "Lost, and deleted"
    LOST = "Lost, and failing requests until you write them again or delete them"
    FROM_RECOVERY_SHARES = "Lost, and recreated from the recovery keys that you provided, which could not be verified"
    NEEDS_RECOVERY_SHARES = "Lost until you run this command with -config, and with your recovery keys in -keys-file"


@record_class(frozen=True, slots=True)
class LostEntry:
    """The argument of ``RepairRules.rebuild``."""

    storage: View
    key: str
    older: bytes | None
    existed: bool
    now: float


class RepairRules:
    """The rules for one area of the storage, such as a mount. All keys are relative to that area.

    The arguments are the prefixes of the keys with each ``Risk``. A repair calls only ``risk`` and ``reconcile``. The
    other methods exist for the plugins that override or call them.
    """

    def __init__(self, *, grants: Sequence[str] = (), data: Sequence[str] = (), essential: Sequence[str] = ()) -> None:
        self._prefixes = {Risk.GRANTS: tuple(grants), Risk.ESSENTIAL: tuple(essential), Risk.DATA: tuple(data)}

    def risk(self, key: str) -> Risk:
        return next((risk for risk, prefixes in self._prefixes.items() if key.startswith(prefixes)), Risk.RESTRICTS)

    async def reconcile(self, storage: ReadView, key: str, older: bytes | None, now: float) -> bytes | None:
        """Return the value to store instead of ``older``, if that would contradict intact entries, or else None.

        ``older`` is None for an entry that is being discarded.
        """
        return None

    async def missing(self, storage: ReadView, key: str) -> list[str]:
        return []

    async def rebuild(self, lost: LostEntry) -> RepairResult | None:
        return None

    async def discard(self, storage: View, key: str) -> None:
        storage.delete(key)
