"""Checkpoints SQLite's write-ahead log (WAL) on a connection separate from the writer's.

SQLite up to 3.51.2 can lose committed rows if a checkpoint starts on a fully checkpointed WAL just as another
connection commits: https://sqlite.org/wal.html#walresetbug. A checkpoint is therefore started only if there has been a
commit since the last one. With a single writer, and checkpoints only from here, the bug cannot occur: no commit
restarts the WAL while some of it remains to be checkpointed.
"""

import sqlite3
from pathlib import Path


class Checkpointer:
    """The only connection that checkpoints a database file.

    Methods raise sqlite3.Error. ``checkpoint`` must not be called from two threads concurrently.
    """

    def __init__(self, path: Path) -> None:
        """Create this before the first commit of the writing connection, which must have ``wal_autocheckpoint = 0``."""
        self.path = path
        self._connection = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
        self._connection.execute("PRAGMA checkpoint_fullfsync = ON")
        self._pages = 0, 0
        self._checkpointed_version = self._data_version()

    def checkpoint(self) -> tuple[int, int]:
        """Run a passive checkpoint if there has been a commit since the last one.

        Return the number of pages in the WAL at the latest checkpoint, and how many of them are in the database file.
        """
        if self._data_version() != self._checkpointed_version:
            ((_, *pages),) = self._connection.execute("PRAGMA wal_checkpoint(PASSIVE)")
            self._pages = pages[0], pages[1]
            self._checkpointed_version = self._data_version()
        return self._pages

    def empty_wal(self) -> None:
        """Checkpoint the whole WAL and truncate it, unless a reader still needs it. The writer must be idle."""
        self._connection.execute("PRAGMA busy_timeout = 0")  # a snapshot can read for minutes
        ((_, *pages),) = self._connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        self._pages = pages[0], pages[1]
        self._checkpointed_version = self._data_version()

    def _data_version(self) -> int:
        """Return SQLite's ``data_version``, which changes with each commit that writes something."""
        ((version,),) = self._connection.execute("PRAGMA data_version")
        return int(version)

    def close(self) -> None:
        self._connection.close()
