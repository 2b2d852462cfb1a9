"""Checks every file of a stopped server's storage, without changing any.

SQLite has no checksums for its pages, so a flipped bit inside a value is found only by decrypting the entry.
"""

from __future__ import annotations

import sqlite3
import struct
from enum import StrEnum
from pathlib import Path

from ...framework.errors import StoreError
from ...framework.records import dataclass
from ..raft.log.salvage import salvage_log
from ..raft.state_machine.base import INITIAL_INDEX
from ..raft.state_machine.state_file import POSITION
from ..sqlite_wal import read_only, read_wal, wal_path
from .location import Location


class FindingKind(StrEnum):
    DAMAGED = "damaged"  # the contents have changed, or are truncated
    MISSING = "missing"
    OUTDATED = "outdated"  # another file shows that this one had later writes


@dataclass(frozen=True, slots=True)
class Finding:
    """A problem in one file."""

    file: Path
    kind: FindingKind
    description: str
    needed: bool
    """Whether the server needs the affected data. If so, a single node needs ``caveau operator repair``."""
    keys: tuple[str, ...] = ()
    """The affected storage keys, as far as they are known."""

    def __str__(self) -> str:
        return f"{self.file}: {self.description}"


def check_files(path: Path) -> list[Finding]:
    """Check the storage at ``path``, which is a data directory or the database file of ``sqlite`` storage.

    A torn write that a crash left behind is not a finding. This blocks while it reads all data. Raises StoreInUse if a
    server is using the storage, and StoreError if there is no storage or the files are not accessible.
    """
    try:
        location = Location.find(path)
        with location.locked():
            return _check_raft(location) if location.is_raft else _check_sqlite(location)
    except OSError as error:
        raise StoreError(f"{error.filename or path}: {error.strerror}") from error


def _check_sqlite(location: Location) -> list[Finding]:
    findings = _check_database(location.database)
    if (dropped := read_wal(location.database).dropped_commits) > 1:
        description = f"it is damaged, and SQLite would drop {dropped} commits"
        findings.append(Finding(wal_path(location.database), FindingKind.DAMAGED, description, needed=True))
    return findings


def _check_raft(location: Location) -> list[Finding]:
    directory = location.directory
    log = salvage_log([file.name for file in directory.iterdir()], lambda name: (directory / name).read_bytes())
    findings = _check_database(location.database)
    try:
        with read_only(location.database) as state:
            ((position,),) = state.execute("SELECT position FROM about")
        applied = POSITION.unpack(position)[0]
    except (sqlite3.Error, ValueError, TypeError, struct.error):
        applied = INITIAL_INDEX
    needed = not log.has_everything_after(applied)
    for damage in log.damage:
        kind = FindingKind.MISSING if damage.missing else FindingKind.DAMAGED
        findings.append(Finding(directory / damage.name, kind, damage.description, needed and not damage.corrected))
    if needed and not findings and applied > INITIAL_INDEX:
        description = f"the Raft log does not continue from entry {applied}, which was applied last"
        findings.append(Finding(directory, FindingKind.OUTDATED, description, needed=True))
    return findings


def _check_database(database: Path) -> list[Finding]:
    """Run SQLite's integrity check."""
    if not database.exists():
        return [Finding(database, FindingKind.MISSING, "it is missing", needed=True)]
    try:
        with read_only(database) as connection:
            ((verdict,),) = connection.execute("PRAGMA integrity_check(1)")
    except (sqlite3.Error, UnicodeDecodeError) as error:
        verdict = str(error)
    if verdict == "ok":
        return []
    return [Finding(database, FindingKind.DAMAGED, f"SQLite reports: {verdict.splitlines()[-1]}", needed=True)]
