"""Checks the files of ``sqlite`` storage before a server opens them.

A database that is missing or older than its commit counter may be the result of a failing disk. However, it is also
what an operator gets by deleting the file or by restoring it from a backup. The server therefore starts, and raises the
alarm. It fails to start only if a file is damaged.
"""

import logging
import os

from ...common.host.files import sync_path
from ...common.host.paths import exists
from ..location import Location, RepairNeeded
from ..sqlite_file.wal import has_wal, wal_path
from .alarm import ALARM_FILE_NAME, Alarm
from .commit_counter import find_loss
from .replacement import finish_replacement

_log = logging.getLogger("caveau.storage.repair.sqlite_files")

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
        _keep_orphaned_wal(location)


def _keep_orphaned_wal(location: Location) -> None:
    """Move the WAL of a missing database aside. SQLite would delete it when it creates the new database."""
    if has_wal(location.path):
        (directory := location.side_file(_ORPHANED_DIRECTORY_NAME)).mkdir(mode=0o700, exist_ok=True)
        sync_path(directory.parent)
        wal_path(location.path).rename(wal_path(directory / location.path.name))
        sync_path(directory)
    # With a counter, a crash while the database is being created would look like damage.
    os.truncate(location.side_file("lock"), 0)
