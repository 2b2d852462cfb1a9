"""Checks every file of a stopped server's storage, without changing any except SQLite's -shm index.

SQLite has no checksums for its pages, so a flipped bit inside a value is found only by decrypting the entry.
"""

import sqlite3
from pathlib import Path
from typing import override

from ...common.host.paths import exists
from ...common.records import record_class
from ..location import Location, file_errors
from ..raft.state_machine.base import INITIAL_INDEX
from ..raft.state_machine.state_file import APPLICATION_ID
from ..sqlite_file import digest
from ..sqlite_file.schema import SQLITE_APPLICATION_ID
from ..sqlite_file.wal import read_only, read_wal, wal_path
from . import commit_counter, raft_files
from .bad_blocks import find_unreadable
from .header import has_damaged_header
from .replacement import is_interrupted

UNREADABLE = "the disk cannot read some of its blocks"


@record_class(frozen=True, slots=True)
class Finding:
    """A problem in one file."""

    file: Path
    description: str
    needed: bool = True
    """Whether the server needs the affected data. If so, a single node needs ``caveau operator repair``."""

    @override
    def __str__(self) -> str:
        return f"{self.file}: {self.description}"


def check_files(path: Path) -> list[Finding]:
    """Check the storage at ``path``, which is a data directory or the database file of ``sqlite`` storage.

    A torn write that a crash left behind is not a finding. This blocks while it reads all data. Raises StoreInUse if a
    server is using the storage, and StoreError if there is no storage or the files are not accessible.
    """
    with file_errors(path), (location := Location.find(path)).locked():
        return check_location(location)


def check_location(location: Location) -> list[Finding]:
    """Check storage whose lock the caller holds. Raises OSError and sqlite3.Error if it is not accessible."""
    if is_interrupted(location):
        description = "a repair was interrupted, and the next start completes it"
        return [Finding(location.directory, description, needed=False)]
    # This also raises the error for a missing permission, which SQLite's error would make look like damage.
    if unreadable := find_unreadable(location):
        return [Finding(file, UNREADABLE) for file in unreadable]
    return _check_raft(location) if location.is_raft else _check_sqlite(location)


def _check_sqlite(location: Location) -> list[Finding]:
    database = location.database
    findings = _check_database(database, SQLITE_APPLICATION_ID)
    if not findings and (loss := commit_counter.find_loss(location)):
        file = wal_path(database) if read_wal(database).dropped_commits else database
        findings.append(Finding(file, loss.description.removeprefix(f"{file}: ")))
    return findings


def _check_raft(location: Location) -> list[Finding]:
    database, log = location.database, raft_files.read_log(location)
    position = raft_files.read_position(database)
    findings = _check_database(database, APPLICATION_ID)
    needed = not log.has_everything_after(position.applied if position else INITIAL_INDEX)
    for damage in log.damage:
        file = location.directory / damage.name
        findings.append(Finding(file, damage.description, needed and not damage.corrected))
    if raft_files.has_outdated_wal(database, position):
        findings.append(Finding(wal_path(database), "it has changed", needed=False))
        position = raft_files.read_position(database, with_wal=False)
    if not any(finding.needed for finding in findings) and (loss := raft_files.find_loss(location, position, log)):
        findings.append(Finding(location.directory, loss))
    return findings


def _check_database(database: Path, application_id: int) -> list[Finding]:
    """Run SQLite's integrity check."""
    if not exists(database):
        return [Finding(database, "it is missing")]
    try:
        with read_only(database) as connection:
            ((verdict,),) = connection.execute("PRAGMA integrity_check(1)")
            if verdict == "ok" and has_damaged_header(database, connection, application_id):
                verdict = "its header or its schema has changed"
            elif verdict == "ok" and not digest.matches(connection):
                verdict = digest.MISMATCH
    except (sqlite3.Error, UnicodeDecodeError) as error:
        verdict = str(error)
    if verdict == "ok":
        return []
    return [Finding(database, verdict.splitlines()[-1])]
