"""Checks the files of ``sqlite`` storage before a server opens them.

A database that is missing or older than its commit counter may be the result of a failing disk. However, it is also
what an operator gets by deleting the file or by restoring it from a backup. The server therefore starts, and raises the
alarm. It fails to start only if a file is damaged.
"""

from __future__ import annotations

import logging
import os
import shutil
import sqlite3
from contextlib import suppress

from ...framework.host.files import sync_path
from ...framework.host.paths import exists, is_directory
from ..sqlite_wal import has_wal, read_only, wal_path
from .alarm import ALARM_FILE_NAME, Alarm
from .commit_counter import find_loss
from .location import Location, RepairNeeded
from .replacement import finish_replacement

_log = logging.getLogger(__name__)

_ORPHANED_DIRECTORY_NAME = "orphaned"


def prepare_sqlite(location: Location) -> None:
    """Raise the alarm if commits are missing. The caller holds the lock. Raises RepairNeeded and OSError."""
    finish_replacement(location)
    if (loss := find_loss(location)) is None:
        return
    if loss.is_damage:
        raise RepairNeeded(location, loss.description)
    is_new = not (exists(location.path) and location.path.stat().st_size)
    alarm = Alarm.after(None if is_new else Alarm.load(location), cause=loss.description)
    try:
        alarm.save(location.side_file(ALARM_FILE_NAME))
    except OSError as error:  # a server with a full disk can still serve reads
        _log.error("%s. Failed to record that writes may have been lost: %s", loss.description, error)
    if is_new:
        _keep_orphaned_files(location)


def _orphaned_location(location: Location) -> Location:
    return Location(location.side_file(_ORPHANED_DIRECTORY_NAME) / location.path.name, is_raft=False)


def _keep_orphaned_files(location: Location) -> None:
    """Move the WAL and the commit counter of a missing database to where a repair can read them.

    SQLite would delete the WAL when it creates the new database.
    """
    orphaned, lock = _orphaned_location(location), location.side_file("lock")
    orphaned.directory.mkdir(mode=0o700, exist_ok=True)
    shutil.copy(lock, orphaned.side_file("lock"))
    if has_wal(location.path):
        wal_path(location.path).rename(wal_path(orphaned.path))
    else:  # one from an earlier time belongs to another database
        wal_path(orphaned.path).unlink(missing_ok=True)
    sync_path(orphaned.directory)
    os.truncate(lock, 0)  # with a counter, a crash while the database is being created would look like damage


def files_to_salvage(location: Location) -> Location:
    """Return ``location``, or the remains of its missing database if the new database is still empty."""
    if not location.is_raft and is_directory((orphaned := _orphaned_location(location)).directory):
        with suppress(sqlite3.Error, UnicodeDecodeError), read_only(location.path) as connection:
            if connection.execute("SELECT 1 FROM kv LIMIT 1").fetchone() is None:
                return orphaned
    return location
