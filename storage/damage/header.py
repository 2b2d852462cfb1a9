"""Checks whether an SQLite file can be opened as a store: its header, its schema, and whether it is really empty."""

import sqlite3
from contextlib import suppress
from pathlib import Path

from ...common.errors import InvalidRequest
from ..sqlite_file import digest
from ..sqlite_file.schema import FORMAT, has_expected_schema, version
from ..sqlite_file.wal import read_only, read_page_from_wal

_PLAUSIBLE_LATER_FORMATS = range(FORMAT + 1, FORMAT + 4)
"""Any other unknown format number is taken for damage."""
_FIXED_FIELDS = {  # by offset: https://sqlite.org/fileformat.html#the_database_header
    18: (b"\x02\x02", b"\x01\x01"),  # journal mode
    20: (b"\0",),  # reserved bytes in each page
    52: (bytes(4),),  # auto-vacuum
    56: ((1).to_bytes(4), bytes(4)),  # text encoding
}


def reject_later_version(database: Path) -> None:
    """Raise InvalidRequest if a later version wrote the store. A repair would drop what this version does not know."""
    with suppress(sqlite3.Error, UnicodeDecodeError), read_only(database) as connection:
        if _is_from_later_version(connection):
            raise InvalidRequest(f"{database} was written by a newer Caveau: repair it with that version")


def _is_from_later_version(connection: sqlite3.Connection) -> bool:
    return version(connection) in _PLAUSIBLE_LATER_FORMATS


def has_damaged_header(database: Path, connection: sqlite3.Connection, application_id: int) -> bool:
    """Return whether the header or the schema of a store that nobody is using has changed."""
    if _is_from_later_version(connection):
        return False
    with database.open("rb") as file:
        header = file.read(100)
    return not (
        # A power cut during a checkpoint can tear the header. SQLite then uses the page that is still in the WAL.
        (_has_fixed_fields(header) or _has_fixed_fields(read_page_from_wal(database, 1)))
        and connection.execute("PRAGMA application_id").fetchone() == (application_id,)
        and 1 <= version(connection) <= FORMAT
        and has_expected_schema(connection)
    )


def _has_fixed_fields(header: bytes) -> bool:
    return all(header.startswith(values, offset) for offset, values in _FIXED_FIELDS.items())


def only_looks_empty(database: Path) -> bool:
    """Return whether a store has had entries although SQLite finds none, as after a dropped write of its root page.

    A server would offer to initialize such a store, which would overwrite the entries. Raises OSError.
    """
    with suppress(sqlite3.Error, UnicodeDecodeError), read_only(database) as connection:
        if connection.execute("SELECT 1 FROM kv LIMIT 1").fetchone() is None:
            return connection.execute("PRAGMA quick_check(1)").fetchone() != ("ok",) or not digest.matches(connection)
    return False
