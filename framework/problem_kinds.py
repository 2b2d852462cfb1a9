"""The kinds of problems that a server can have, and what an operator should do about each."""

from __future__ import annotations

from typing import Final, NamedTuple


class ProblemKind(NamedTuple):
    title: str
    advice: str
    status_field: str = ""
    """The field of ``sys/health`` and ``sys/seal-status`` that is true while there is such a problem."""
    metric: str = ""
    """The name of a gauge that counts only this kind."""
    active_only: bool = False
    """Whether only the active node does the work, so that a node forgets the problem when it is no longer active."""


_VERIFY = "Run `caveau operator verify` to see how to fix it."

KINDS: Final[dict[str, ProblemKind]] = {
    # Each kind of storage/health.py is here with the prefix "storage_".
    "storage_entry": ProblemKind("Stored data is damaged", _VERIFY, "storage_damaged", "storage.damaged_entries"),
    "storage_file": ProblemKind("A storage file is damaged", _VERIFY, "storage_damaged", "storage.damaged_files"),
    "storage_writes": ProblemKind(
        "Writes are failing",
        "Check that the disk has free space and is writable, or that the database is reachable.",
        "storage_writes_failing",
        "storage.writes_failing",
    ),
    "storage_lost_writes": ProblemKind(
        "Writes may have been lost", _VERIFY, "storage_writes_lost", "storage.writes_lost"
    ),
    "storage_backup": ProblemKind(
        "Backups are failing",
        "Fix the target, and save the snapshot schedule again to retry immediately.",
        "backup_failing",
        "storage.backups_failing",
    ),
    # Other storage problems
    "storage_incomplete": ProblemKind("Stored data is missing", _VERIFY, "storage_damaged", "storage.damaged_entries"),
    "storage_stopped": ProblemKind(
        "This node has stopped writing",
        "Fix the cause. Restart the node if it does not resume.",
        "storage_writes_failing",
        "storage.writes_failing",
    ),
    "storage_scrub": ProblemKind(
        "The storage could not be verified", "Fix the cause, and then run `caveau operator verify`."
    ),
    # The node
    "clock": ProblemKind(
        "The time is in doubt",
        "Correct the system time. If it is right, run `caveau write -f sys/clock/confirm`.",
        "time_in_doubt",
    ),
}
