"""The SQLite file of a state machine: its schema, and how to create, rename and delete it safely."""

import os
import sqlite3
import struct
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from threading import Thread

from ....common.errors import StoreError
from ....common.host.files import sync_path
from ...sqlite_file import digest
from ...sqlite_file.large_files import truncate_and_close
from ...sqlite_file.schema import CREATE, FORMAT, version
from ..interface import Configuration
from ..log import commands

APPLICATION_ID = 0x43415652  # "CAVR", for SQLite's application_id
_SCHEMA = (
    # Has one row during a restore: the index at which it began, and the last index that is staged.
    "CREATE TABLE staged (k TEXT PRIMARY KEY, v BLOB NOT NULL) WITHOUT ROWID",
    "CREATE TABLE about (position BLOB NOT NULL, installed INTEGER NOT NULL, members BLOB NOT NULL,"
    " members_index INTEGER NOT NULL)",
    f"PRAGMA application_id = {APPLICATION_ID}",
)
POSITION = struct.Struct(">QQ")  # index and term
_IN_USE_POLL_INTERVAL_SECONDS = 0.5


def generation_path(directory: Path, generation: int) -> Path:
    """Return the path of the state file with this generation number."""
    return directory / f"state-{generation:016x}.sqlite3"


def create(path: Path, index: int) -> None:
    """Create an empty state machine at ``index``, replacing any file at ``path``."""
    remove(path)
    create_empty(path)
    initialize(path, index, Configuration())


def initialize(path: Path, index: int, configuration: Configuration) -> None:
    """Turn an empty file, or the unpacked entries of a snapshot, into a state machine at ``index``."""
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute("PRAGMA journal_mode = WAL")
        connection.execute("PRAGMA synchronous = FULL")
        connection.execute("BEGIN IMMEDIATE")
        for statement in _SCHEMA if version(connection) else (*CREATE, *_SCHEMA):
            connection.execute(statement)
        connection.execute(
            "INSERT INTO about VALUES (?, ?, ?, ?)",
            (POSITION.pack(index, 0), 0, *configuration_columns(configuration)),
        )
        for statement in digest.create_statements(digest.RAFT_POSITION):
            connection.execute(statement)
        connection.execute("COMMIT")


def check(path: Path, connection: sqlite3.Connection) -> None:
    """Raise StoreError if the database belongs to another application or to a newer version of Caveau."""
    ((application,),) = connection.execute("PRAGMA application_id")
    if application != APPLICATION_ID or version(connection) > FORMAT:
        origin = "a database of another application" if application != APPLICATION_ID else "from a newer Caveau"
        raise StoreError(f"{path} is {origin}")


def create_empty(path: Path) -> None:
    """Create an empty file with mode 0600. SQLite itself would follow the umask."""
    os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600))


def rename_durably(path: Path, target: Path) -> None:
    """Rename a file durably. Its last connection must be closed, so that all data is in this file."""
    sync_path(path)
    path.rename(target)
    sync_path(target.parent)


def remove(path: Path) -> None:
    """Delete a database file, with its WAL, shared-memory and journal files."""
    for suffix in ("", "-wal", "-shm", "-journal"):
        path.with_name(path.name + suffix).unlink(missing_ok=True)


def discard(path: Path, in_use: Callable[[], object] = lambda: False) -> None:
    """Unlink a database now, and free its disk space in the background as soon as ``in_use`` returns a false value."""
    descriptor = os.open(path, os.O_RDWR | os.O_CLOEXEC)
    remove(path)

    def free_space() -> None:
        while in_use():
            time.sleep(_IN_USE_POLL_INTERVAL_SECONDS)
        truncate_and_close(descriptor)

    Thread(target=free_space, name="old state", daemon=True).start()


def configuration_columns(configuration: Configuration) -> tuple[bytes, int]:
    """Return the values of the columns ``members`` and ``members_index`` of the table ``about``."""
    return commands.encode_configuration(configuration), configuration.index
