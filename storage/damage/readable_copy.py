"""Copies the readable entries of a stopped server, so that they can be decrypted without touching its files."""

import sqlite3
from pathlib import Path

from ...common.errors import DamagedFile
from ..location import Location
from ..snapshots.scratch import rejecting_if_full
from ..snapshots.state import State, build_state
from ..sqlite_file.data_file import StoredRows
from ..sqlite_file.wal import read_only


def copy_readable_rows(location: Location, target: Path) -> State:
    """Copy all rows that can be read to the new file ``target``, and open it.

    Raises DamagedFile, InvalidRequest or RequestTooLarge.
    """
    target.touch(0o600)
    try:
        with location.locked(), read_only(location.database) as reader:
            rows = StoredRows(reader)
            with rejecting_if_full(target.parent):  # which is no damage
                build_state(target, ((key.decode(errors="backslashreplace").encode(), value) for key, value in rows))
    except sqlite3.Error as error:
        raise DamagedFile(location.database, f"its entries cannot be read: {error}") from error
    return State(target)
