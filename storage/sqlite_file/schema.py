"""The tables in which an SQLite store keeps its entries, and the conversion of older stores.

``kv`` has a row for each key, with its value. A value of more than 800 bytes has a row of its own in ``large``, and
``kv`` has the ID of that row instead (see ``row_ids.py``). All others use the view ``entries``, in which every key has
its value. Inserting a row there writes it to the right place.

The reason is that a search in ``kv`` reads the whole row of every key with which it compares, and SQLite puts what is
longer than 1,000 bytes on additional pages. A search that met a value of 31 MB took 12 ms. In ``large``, a search
compares only numbers.
"""

import sqlite3

FORMAT = 2
"""SQLite's ``user_version`` of a store. A higher number means that a newer Caveau wrote it."""
SQLITE_APPLICATION_ID = 0x43415645
"""SQLite's ``application_id`` for ``sqlite`` storage: "CAVE"."""
KV = "CREATE TABLE kv (k TEXT PRIMARY KEY, v BLOB NOT NULL) WITHOUT ROWID"
LARGE = "CREATE TABLE large (id INTEGER PRIMARY KEY, v BLOB NOT NULL)"
ENTRIES = (
    "CREATE VIEW entries AS SELECT k,"
    " CASE typeof(v) WHEN 'integer' THEN (SELECT v FROM large WHERE id = kv.v) ELSE v END AS v FROM kv"
)

_TRIGGERS = (
    # A row with the value NULL deletes its key. This way, one statement can contain all the writes and deletions of a
    # group.
    "CREATE TRIGGER remove INSTEAD OF INSERT ON entries WHEN new.v IS NULL BEGIN DELETE FROM kv WHERE k = new.k; END",
    "CREATE TRIGGER put INSTEAD OF INSERT ON entries WHEN length(new.v) <= 800 BEGIN"
    " INSERT INTO kv VALUES (new.k, new.v) ON CONFLICT (k) DO UPDATE SET v = excluded.v; END",
    "CREATE TRIGGER put_large INSTEAD OF INSERT ON entries WHEN length(new.v) > 800 BEGIN"
    " INSERT INTO large (v) VALUES (new.v);"
    " INSERT INTO kv VALUES (new.k, last_insert_rowid()) ON CONFLICT (k) DO UPDATE SET v = excluded.v; END",
    # A row of ``large`` goes with the row of ``kv`` that refers to it.
    "CREATE TRIGGER replaced AFTER UPDATE ON kv WHEN typeof(old.v) = 'integer' BEGIN"
    " DELETE FROM large WHERE id = old.v; END",
    "CREATE TRIGGER removed AFTER DELETE ON kv WHEN typeof(old.v) = 'integer' BEGIN"
    " DELETE FROM large WHERE id = old.v; END",
)
CREATE = (KV, LARGE, ENTRIES, *_TRIGGERS, f"PRAGMA user_version = {FORMAT}")
REMOVE = ("DROP VIEW entries", "DROP TABLE kv", "DROP TABLE large")
"""Dropping the tables is much faster than deleting all rows, which runs a trigger for each."""

_CONVERT = (
    "DROP VIEW IF EXISTS batch",  # the view for writing in format 1
    LARGE,
    ENTRIES,
    *_TRIGGERS,
    # A list of the rows that must still be moved. Shorter ones can stay: they delay a search by less than 0.5 ms.
    "CREATE INDEX unmoved ON kv (k) WHERE length(v) > 1000000",
    f"PRAGMA user_version = {FORMAT}",
)
_NEXT_UNMOVED_ROW = "SELECT k, v FROM kv INDEXED BY unmoved WHERE length(v) > 1000000 LIMIT 1"


def version(connection: sqlite3.Connection) -> int:
    """Return the format version of a store."""
    ((number,),) = connection.execute("PRAGMA user_version")
    return int(number)


def has_expected_schema(connection: sqlite3.Connection) -> bool:
    """Return whether a store has the tables and triggers of its format."""
    expected = {KV} if version(connection) == 1 else {KV, LARGE, ENTRIES, *_TRIGGERS}
    return expected <= {sql for (sql,) in connection.execute("SELECT sql FROM sqlite_master")}


def convert(connection: sqlite3.Connection) -> None:
    """Convert a store of format 1, or continue a conversion that was interrupted. Nobody else may be using the store.

    In format 1, all values are in ``kv``. Those of more than 1 MB are moved to ``large``, one after the other, so that
    little additional space is needed. The others are moved when they are next written.
    """
    if version(connection) < FORMAT:
        run_in_transaction(connection, _CONVERT)
    if not connection.execute("SELECT 1 FROM sqlite_master WHERE name = 'unmoved'").fetchone():
        return
    while row := connection.execute(_NEXT_UNMOVED_ROW).fetchone():
        connection.execute("INSERT INTO entries VALUES (?, ?)", row)
        connection.execute("PRAGMA wal_checkpoint").fetchall()  # otherwise the WAL would grow with each row
    connection.execute("DROP INDEX unmoved")


def run_in_transaction(connection: sqlite3.Connection, statements: tuple[str, ...]) -> None:
    """Run all statements in one transaction."""
    connection.execute("BEGIN IMMEDIATE")
    try:
        for statement in statements:
            connection.execute(statement)
        connection.execute("COMMIT")
    except BaseException:
        connection.rollback()
        raise
