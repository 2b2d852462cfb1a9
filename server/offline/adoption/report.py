"""The migration report that is shown to the operator."""

from collections.abc import Callable
from typing import Any

from ....common.clock import rfc3339
from ....common.errors import StoreError
from ....common.records import record_class

ProgressCallback = Callable[[str, int], None]
"""Called with the name of the current step and the number of entries that it has processed so far."""

_MAX_LISTED_MISSING = 10  # missing objects listed in an error message


@record_class(frozen=True, slots=True)
class MigrationWarning:
    """A warning about an object that was not migrated, or only partly. ``path`` is its API path."""

    path: str
    reason: str


@record_class(slots=True)
class Count:
    """How many objects of a kind the old server has, and how many of them were written."""

    read: int = 0
    written: int = 0


class Report:
    """Collects the results of a migration. ``progress`` is called as entries are processed."""

    def __init__(self, progress: ProgressCallback = lambda *_: None) -> None:
        self.progress = progress
        self.counts: dict[str, Count] = {}
        """Object counts by kind, such as ``tokens``."""
        self._warned_paths: set[str] = set()
        self._expired_paths: set[str] = set()
        self._missing: list[str] = []
        self.warnings: list[MigrationWarning] = []
        self.migrated: dict[str, int] = {}
        """The number of entries written, by mount path or by a category such as ``policies``."""
        self.preserved: dict[str, str] = {}
        """The mounts whose raw data is preserved because this version cannot use it: the reason, by path."""

        self.last_write = 0.0
        """When the old data was last written, in seconds since the epoch; 0 if it is unknown."""
        self.unseal_summary = ""
        """A sentence that explains how the new server is unsealed."""

    def warn(self, path: str, reason: str) -> None:
        """Report that the object at ``path`` was not migrated, or only partly."""
        self.warnings.append(MigrationWarning(path, reason))
        self._warned_paths.add(path)

    def record_expired(self, path: str) -> None:
        """Record that an object, such as a token, had already expired, so it does not count as missing."""
        self._expired_paths.add(path)

    def count(self, kind: str, path: str, *, present: bool) -> None:
        """Count an object of the old server, unless it had expired. ``present`` is whether the new store has it."""
        if path in self._expired_paths and not present:
            return
        count = self.counts.setdefault(kind, Count())
        count.read += 1
        count.written += present
        if not present and path not in self.preserved and path not in self._warned_paths:
            self._missing.append(path)

    def count_all(self, kind: str, mount_path: str, read: int, written: int) -> None:
        """Count all objects of a kind in a mount. Unwritten objects count as missing unless warnings explain them."""
        if not read:
            return
        count = self.counts.setdefault(kind, Count())
        count.read += read
        count.written += written
        if read - written > sum(path.startswith(mount_path) for path in self._warned_paths):
            self._missing.append(f"{read - written:,} of {read:,} {kind} in {mount_path}")

    def check_complete(self) -> None:
        """Raise StoreError if an object is missing from the new store and no warning explains why."""
        if self._missing:
            more = (
                f" and {len(self._missing) - _MAX_LISTED_MISSING:,} more"
                if len(self._missing) > _MAX_LISTED_MISSING
                else ""
            )
            raise StoreError(
                "objects were read from the old server but are missing in the new store: "
                f"{', '.join(self._missing[:_MAX_LISTED_MISSING])}{more}. This is a bug in Caveau. The "
                "old data is unchanged"
            )

    def record_migrated(self, path: str, entries: int) -> None:
        if entries:
            self.migrated[path] = self.migrated.get(path, 0) + entries

    def wire(self) -> dict[str, Any]:
        return {
            "last_write": rfc3339(self.last_write) if self.last_write else None,
            "opened_by": self.unseal_summary,
            "counts": {kind: {"read": count.read, "written": count.written} for kind, count in self.counts.items()},
            "taken_over": self.migrated,
            "in_part": [{"path": warning.path, "reason": warning.reason} for warning in self.warnings],
            "kept_for_later": self.preserved,
        }
