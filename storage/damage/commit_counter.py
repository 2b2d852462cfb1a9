"""Detects that ``sqlite`` storage has lost commits.

Each commit increments a counter in the database. Once the commit is durable, the counter is copied into the lock file,
without an fsync. After a crash that copy can be behind the database, but it is never ahead unless commits were lost.
"""

import os
import sqlite3
import struct
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

from ...common.host.paths import exists
from ..location import Location
from ..sqlite_file.schema import SQLITE_APPLICATION_ID
from ..sqlite_file.table import is_corruption
from ..sqlite_file.wal import WalContents, describe_foreign_wal, has_wal, read_only, read_wal, wal_path
from .header import has_damaged_header, only_looks_empty

CREATE_COUNTER = (
    "CREATE TABLE IF NOT EXISTS commits (store INTEGER NOT NULL, count INTEGER NOT NULL)",
    "INSERT INTO commits SELECT random(), 0 WHERE NOT EXISTS (SELECT 1 FROM commits)",
    # A row without a key counts the commit, so that a commit can remain a single statement.
    "CREATE TRIGGER IF NOT EXISTS count_commit INSTEAD OF INSERT ON entries WHEN new.k IS NULL BEGIN"
    " UPDATE commits SET count = count + 1; END",
)
READ_COUNTER = "SELECT store, count, (SELECT rootpage FROM sqlite_master WHERE name = 'kv') FROM commits"
_RECORD = struct.Struct("<qqI")


class CommitCounter(NamedTuple):
    """The random ID of a store, and the number of its commits. ``kv_root``, the root page of the table ``kv``, is
    reserved: commits copy it, and nothing uses it."""

    store: int
    commits: int
    kv_root: int

    def write(self, lock: int) -> None:
        """Copy the counter into the lock file. A failure is ignored, because the copy is allowed to be behind."""
        record = _RECORD.pack(*self)
        with suppress(OSError):
            os.pwrite(lock, record + crc32(record).to_bytes(4), 0)

    @classmethod
    def recorded(cls, location: Location) -> CommitCounter | None:
        """Return the copy in the lock file, or None if there is no intact one."""
        try:
            data = location.side_file("lock").read_bytes()
        except OSError:
            return None
        record, checksum = data[: _RECORD.size], data[_RECORD.size :]
        return cls(*_RECORD.unpack(record)) if data and checksum == crc32(record).to_bytes(4) else None

    def commits_since(self, stored: tuple[object, ...]) -> int:
        """Return how many commits a database lacks whose table ``commits`` has the row ``stored``."""
        store, commits = stored
        return max(self.commits - commits, 0) if store == self.store and isinstance(commits, int) else 0


class Loss(NamedTuple):
    """Missing commits. Unless ``is_damage``, the files are intact, and an operator may have replaced or deleted one."""

    description: str
    is_damage: bool


def read_counter(database: Path, *, with_wal: bool = True) -> tuple[int, int] | None:
    """Return the ID and the number of commits of a database that nobody is using, or None if they are unreadable."""
    with suppress(sqlite3.Error, UnicodeDecodeError), read_only(database, with_wal=with_wal) as connection:
        match connection.execute("SELECT store, count FROM commits").fetchone():
            case [int(store), int(commits)]:
                return store, commits
    return None


def has_foreign_wal(database: Path, wal: WalContents) -> bool:
    """Return whether ``wal`` does not continue the database. SQLite would combine their pages without noticing.

    A WAL starts again only after all its commits are in the database file, so that file can lack no more commits than
    the WAL has.
    """
    in_wal = wal.accepted().commits
    if not (in_wal and (own := read_counter(database, with_wal=False)) and (last := read_counter(database))):
        return False
    is_other_store = (own[0] ^ last[0]).bit_count() > 1  # not merely a flipped bit
    return is_other_store or not -wal.dropped_commits <= last[1] - own[1] <= in_wal


def find_loss(location: Location) -> Loss | None:
    """Return how an ``sqlite`` store has lost acknowledged commits, if it has. Changes no file. Raises OSError."""
    database, recorded = location.path, CommitCounter.recorded(location)
    if not (exists(database) and database.stat().st_size):
        state = "empty" if exists(database) else "missing"
        had_data = recorded is not None or has_wal(database)
        return Loss(f"{database}: the file had data, and is now {state}", is_damage=False) if had_data else None
    if recorded is None and exists(Path(f"{database}-journal")) and not has_wal(database):
        return None  # only a new database has this journal, with which SQLite undoes its interrupted first write
    if has_foreign_wal(database, wal := read_wal(database)):
        return Loss(describe_foreign_wal(database), is_damage=True)
    # Each commit is synced before the next one starts, so a crash can tear only the last one.
    if (dropped := wal.dropped_commits) > 1:
        description = f"{wal_path(database)}: the file is damaged, and SQLite would drop its last {dropped} commits"
        return Loss(description, is_damage=True)
    if only_looks_empty(database):
        return Loss(f"{database}: the file is damaged, and its entries cannot be reached", is_damage=True)
    try:
        with read_only(database) as connection:
            if recorded and has_damaged_header(database, connection, SQLITE_APPLICATION_ID):
                return Loss(f"{database}: its header or its schema is damaged", is_damage=True)
            stored = connection.execute("SELECT store, count FROM commits").fetchone()
            if not (recorded and stored and (lost := recorded.commits_since(stored))):
                return None
            # A disk that drops some writes leaves pages from different times, whereas a backup is consistent.
            is_damage = dropped > 0 or connection.execute("PRAGMA integrity_check(1)").fetchone() != ("ok",)
    except (sqlite3.Error, UnicodeDecodeError) as error:  # SQLite's message can quote the damaged schema
        if isinstance(error, UnicodeDecodeError) or is_corruption(error) or "unsupported file format" in str(error):
            return Loss(f"{database}: the file is damaged or is not a database", is_damage=True)
        return None  # an earlier release wrote the store, or opening it will report the error
    return Loss(f"{database}: the file has gone back in time, and lacks {lost} acknowledged commits", is_damage)
