"""The file with a node's state: its contents, and how to create a new one so that it survives a power failure."""

from __future__ import annotations

import os
import sqlite3
import struct
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from threading import Thread

from ....framework.errors import StoreError
from ....framework.files import sync_path
from ...copying import give_back
from ...schema import CREATE, FORMAT, version
from ..interface import Configuration
from ..log import commands

_APPLICATION = 0x43415652  # "CAVR", for SQLite's application_id
_CREATE = (
    *CREATE,
    # Has one row while a state is being staged: the entry at which it began, and the last entry that is staged.
    "CREATE TABLE staged (k TEXT PRIMARY KEY, v BLOB NOT NULL) WITHOUT ROWID",
    "CREATE TABLE about (position BLOB NOT NULL, installed INTEGER NOT NULL, members BLOB NOT NULL,"
    " members_index INTEGER NOT NULL)",
    f"PRAGMA application_id = {_APPLICATION}",
)
POSITION = struct.Struct(">QQ")  # index and term
_LOOK = 0.5  # seconds between checks whether an old state is still in use


def create(path: Path, index: int) -> None:
    """Create an empty state as of ``index``, replacing the file at ``path``."""
    remove(path)
    empty(path)
    with closing(sqlite3.connect(path, isolation_level=None)) as new:
        new.execute("PRAGMA journal_mode = WAL")
        new.execute("PRAGMA synchronous = FULL")
        new.execute("BEGIN IMMEDIATE")
        for statement in _CREATE:
            new.execute(statement)
        new.execute("INSERT INTO about VALUES (?, ?, ?, ?)", (POSITION.pack(index, 0), 0, *packed(Configuration())))
        new.execute("COMMIT")


def check(path: Path, connection: sqlite3.Connection) -> None:
    """Raise StoreError if this is not a file with Caveau's state."""
    ((application,),) = connection.execute("PRAGMA application_id")
    if application != _APPLICATION or version(connection) > FORMAT:
        what = "of another program" if application != _APPLICATION else "written by a newer Caveau"
        raise StoreError(f"{path} is {what}")


def empty(path: Path) -> None:
    """Create an empty file for the owner only. SQLite itself would follow the umask."""
    os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600))


def rename(path: Path, name: Path) -> None:
    """Rename a file durably. Its last connection must be closed, so that all data is in this file."""
    sync_path(path)
    path.rename(name)
    sync_path(name.parent)


def remove(path: Path) -> None:
    """Delete a file, and the files that SQLite has created next to it."""
    for suffix in ("", "-wal", "-shm", "-journal"):
        path.with_name(path.name + suffix).unlink(missing_ok=True)


def discard(path: Path, in_use: Callable[[], object] = lambda: False) -> None:
    """Delete a state. Its space is returned in the background, as soon as it is not ``in_use``."""
    descriptor = os.open(path, os.O_RDWR | os.O_CLOEXEC)
    remove(path)

    def close() -> None:
        while in_use():
            time.sleep(_LOOK)
        give_back(descriptor)

    Thread(target=close, name="old state", daemon=True).start()


def packed(members: Configuration) -> tuple[bytes, int]:
    """The members in the format of the table ``about``."""
    return commands.configuration(members), members.index
