"""The status of a watched directory: how the server differs from its files."""

from typing import Any, Literal, override

from ...common.clock import optional_rfc3339, rfc3339
from ...common.records import record_class

State = Literal["waiting", "same", "different", "failing"]


@record_class(frozen=True, slots=True)
class DeferredDeletion:
    """An undeclared object whose deletion is deferred, either for a ``reason`` or ``until`` a time."""

    name: str
    reason: str
    until: float = 0.0  # seconds since the epoch

    def to_dict(self) -> dict[str, str]:
        return {"name": self.name, "deleted_after": optional_rfc3339(int(self.until)), "reason": self.reason}

    @override
    def __str__(self) -> str:
        return f"{self.name}: {self.reason or f'it will be deleted after {rfc3339(int(self.until))}'}"


@record_class(slots=True, kw_only=True)
class WatchStatus:
    """The result of the latest comparison with a watched directory. Times are in seconds since the epoch, or 0."""

    path: str
    mode: str
    namespace: str = ""
    state: State = "waiting"
    checked: float = 0.0
    changed: float = 0.0  # when the changes were found
    is_drift: bool = False  # drift: the server changed, rather than the files
    unchanged: int = 0
    changes: tuple[dict[str, Any], ...] = ()  # the latest changes; in ``report`` mode they are only planned
    deferred: tuple[DeferredDeletion, ...] = ()
    problems: tuple[str, ...] = ()

    @property
    def differences(self) -> int:
        """The number of objects that differ and have not been reconciled."""
        return len(self.deferred) + (len(self.changes) if self.mode == "report" and self.state == "different" else 0)

    def to_dict(self) -> dict[str, Any]:
        """Return the status in the format of the API, with RFC 3339 timestamps."""
        return {
            "path": self.path,
            "mode": self.mode,
            "state": self.state,
            "last_checked": optional_rfc3339(self.checked),
            "last_changed": optional_rfc3339(self.changed),
            "changed_by_hand": self.is_drift,
            "unchanged": self.unchanged,
            "changes": list(self.changes),
            "deletions": [deletion.to_dict() for deletion in self.deferred],
            "problems": list(self.problems),
        }
