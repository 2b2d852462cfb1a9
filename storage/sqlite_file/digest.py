"""The digest of an SQLite store, which reveals entries that are missing, outdated or back after their deletion.

It is the sum of a number for each value, taken from the last four bytes of its GCM tag. Decryption finds all other
damage. Triggers keep the sum, so it needs no Python in a commit.

It is stored as the row ID of the one row that has the store's position. That is part of the format, and each
commit writes that page anyway. A new row ID of 1, as after VACUUM, means that there is no digest.
"""
# ruff: noqa: S608 - the statements are built from constants

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from ...common.errors import DamagedFile
from .schema import run_in_transaction

RAFT_POSITION, SQLITE_POSITION = "about", "commits"
"""The table that has the position, for each kind of storage."""
NO_DIGEST = 1
_PRIME = 4294967291  # the largest of 32 bits
MISMATCH = "its entries do not match their digest, so some are missing, outdated or damaged"


class DigestMismatch(DamagedFile):
    """The structure of the file is intact, but it does not have exactly the entries that were committed.

    Its ``path`` is a fixed name, because a finding about the file itself makes every read of a missing policy fail.
    """

    SUBJECT = "digest"

    def __init__(self, file: object) -> None:
        super().__init__(self.SUBJECT, f"{file}: {MISMATCH}. If this lasts, see `caveau operator repair -dry-run`")


def _number(value: str) -> str:
    # SQLite cannot convert bytes to a number, but the character codes of hexadecimal digits have only decimal digits.
    return f"(typeof({value}) = 'blob') * (CAST(hex(hex(substr({value}, -4))) AS INTEGER) % {_PRIME})"


_SUM = (
    f"SELECT coalesce(sum(CASE typeof(v) WHEN 'integer' THEN (SELECT {_number('v')} FROM large WHERE id = kv.v)"
    f" ELSE {_number('v')} END), 0) FROM kv"
)
_ADD, _SUBTRACT = f" + {_number('new.v')}", f" - {_number('old.v')}"
_CHANGES = {
    "digest_insert": ("INSERT ON kv", _ADD),
    "digest_update": ("UPDATE ON kv", _ADD + _SUBTRACT),
    "digest_delete": ("DELETE ON kv", _SUBTRACT),
    "digest_insert_large": ("INSERT ON large", _ADD),
    "digest_delete_large": ("DELETE ON large", _SUBTRACT),
}


def _triggers(table: str) -> list[str]:
    return [
        f"CREATE TRIGGER {name} AFTER {event} BEGIN UPDATE {table} SET rowid = rowid{change}"
        f" WHERE rowid = (SELECT max(rowid) FROM {table}) AND rowid != {NO_DIGEST}; END"
        for name, (event, change) in _CHANGES.items()
    ]


def reset_statement(table: str, error: int | None = None) -> str:
    """Return the statement that accepts the current entries. With ``error``, only if the digest is off by that much."""
    return f"UPDATE {table} SET rowid = ({_SUM})" + ("" if error is None else f" WHERE rowid = ({_SUM}) + {error:d}")


def create_statements(table: str) -> tuple[str, ...]:
    return (*(f"DROP TRIGGER IF EXISTS main.{name}" for name in _CHANGES), *_triggers(table), reset_statement(table))


def create_if_absent(connection: sqlite3.Connection, table: str) -> None:
    """Give a digest to a store that is new or from an earlier release. A full disk or damage only postpones this."""
    if stored(connection) is None:
        with suppress(sqlite3.DatabaseError):
            run_in_transaction(connection, create_statements(table))


def _position_table(connection: sqlite3.Connection) -> str | None:
    schema = {sql for (sql,) in connection.execute("SELECT sql FROM sqlite_master")}
    return next((table for table in (RAFT_POSITION, SQLITE_POSITION) if schema.issuperset(_triggers(table))), None)


def stored(connection: sqlite3.Connection) -> int | None:
    """Return the digest that the commits have left, or None if the store has none."""
    table = _position_table(connection)
    row = table and connection.execute(f"SELECT rowid FROM {table} WHERE rowid != {NO_DIGEST}").fetchone()
    return int(row[0]) if row else None


def compute(connection: sqlite3.Connection) -> int:
    return int(connection.execute(_SUM).fetchone()[0])


def of_value(value: object) -> int:
    return int(value[-4:].hex().upper().encode().hex() or 0) % _PRIME if isinstance(value, bytes) else 0


def matches(connection: sqlite3.Connection) -> bool:
    """Read all entries, and return whether they match the digest, if there is one. Commits may continue meanwhile."""
    table = _position_table(connection)
    return not (table and connection.execute(f"SELECT 1 FROM {table} WHERE rowid NOT IN (1, ({_SUM}))").fetchone())


@contextmanager
def undoing_damage(connection: sqlite3.Connection) -> Iterator[None]:
    """Keep the digest if the block's writes make the entries match it again. The triggers would count them twice."""
    before = stored(connection)
    yield
    if before is not None and compute(connection) == before:
        connection.execute(f"UPDATE {_position_table(connection)} SET rowid = ?", (before,))


@contextmanager
def unchanged(connection: sqlite3.Connection) -> Iterator[None]:
    """Keep the digest across writes that change no entry. The triggers count a row of ``large``, not its references."""
    before = stored(connection)
    yield
    if before is not None:
        connection.execute(f"UPDATE {_position_table(connection)} SET rowid = ?", (before,))
