"""Keeps two entries from sharing a row of the table ``large``, where overwriting one would delete the other's value.

SQLite gives a new row the highest ID plus one. After the disk has lost a write, an entry may still refer to that ID.
A counter could lose a write too, so the IDs are random: SQLite picks 62 random bits once a table has a row with the
highest possible ID (https://sqlite.org/autoinc.html). That row belongs to no entry. It is part of the format, and
needs no change to the schema.

A new copy is filled before it gets the row, because appending is faster.
"""
# ruff: noqa: S608 - the statements are built from constants

import logging
import sqlite3

from . import digest

_log = logging.getLogger("caveau.storage.row_ids")

_HIGHEST_ID = 2**63 - 1
_SEPARATED = "x'01'"
"""The value of that row once no entries share a row. Until then it is empty, which adds nothing to the digest."""
_SEPARATE_SQL = (
    # Only the keys could tell to whom a shared value belongs, so each entry gets a copy. For all but one of them it
    # does not decrypt, and they are reported as damaged. SQLite reads all values before it writes the first.
    "INSERT INTO entries SELECT k, large.v FROM kv CROSS JOIN large ON id = kv.v"
    " WHERE kv.v IN (SELECT v FROM kv WHERE typeof(v) = 'integer' GROUP BY v HAVING count(*) > 1)"
)


def use_random_ids(connection: sqlite3.Connection) -> None:
    """Switch a store to random IDs, and separate the entries that share a row. A full disk or damage postpones this.

    It reads the table ``kv`` once, and later calls read one row. Nobody else may be writing to the store.
    """
    try:
        if connection.execute(f"SELECT 1 FROM large WHERE id = {_HIGHEST_ID} AND v = {_SEPARATED}").fetchone():
            return
        # This is committed first, because a damaged store needs it most, and the search may fail there.
        connection.execute(f"INSERT OR IGNORE INTO large VALUES ({_HIGHEST_ID}, x'')")
        connection.execute("PRAGMA temp_store = MEMORY")  # a container may have no room for temporary files
        connection.execute("BEGIN IMMEDIATE")
        with digest.unchanged(connection):
            connection.execute(_SEPARATE_SQL)
        connection.execute(f"UPDATE large SET v = {_SEPARATED} WHERE id = {_HIGHEST_ID}")
        connection.execute("COMMIT")
    except sqlite3.DatabaseError as error:
        connection.rollback()
        _log.warning("failed to convert the storage of large values; the next start tries again: %s", error)
