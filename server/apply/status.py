"""How the server differs from a folder that it watches."""

from __future__ import annotations

from typing import Any, Literal

from ...framework.clock import moment, rfc3339
from ...framework.records import dataclass

State = Literal["waiting", "same", "different", "failing"]


@dataclass(frozen=True, slots=True)
class Kept:
    """An object that no file describes, and that is not deleted yet, for a reason or until a time."""

    name: str
    reason: str
    until: float = 0.0  # seconds since the epoch

    def shown(self) -> dict[str, str]:
        return {"name": self.name, "deleted_after": moment(int(self.until)), "reason": self.reason}

    def __str__(self) -> str:
        return f"{self.name}: {self.reason or f'it will be deleted after {rfc3339(int(self.until))}'}"


@dataclass(slots=True, kw_only=True)
class FolderStatus:
    """Times are in seconds since the epoch, or 0."""

    path: str
    mode: str
    namespace: str = ""
    state: State = "waiting"
    checked: float = 0.0
    changed: float = 0.0  # when the changes were found
    by_hand: bool = False  # whether the server has changed, and not the files
    unchanged: int = 0
    changes: tuple[dict[str, Any], ...] = ()  # the last ones that were made, or in the mode ``report`` would be
    kept: tuple[Kept, ...] = ()
    problems: tuple[str, ...] = ()

    @property
    def differences(self) -> int:
        """The number of objects that differ and are not mended."""
        return len(self.kept) + (len(self.changes) if self.mode == "report" and self.state == "different" else 0)

    def shown(self) -> dict[str, Any]:
        return {
            "path": self.path,
            "mode": self.mode,
            "state": self.state,
            "last_checked": moment(self.checked),
            "last_changed": moment(self.changed),
            "changed_by_hand": self.by_hand,
            "unchanged": self.unchanged,
            "changes": list(self.changes),
            "deletions": [each.shown() for each in self.kept],
            "problems": list(self.problems),
        }
