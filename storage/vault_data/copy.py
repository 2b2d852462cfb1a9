"""A temporary SQLite copy of an old server's entries, still encrypted, that allows random access."""

import sqlite3
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from ...framework.batches import BATCH_ENTRIES, in_batches, row_size
from .unreadable import Unreadable


class EntryCopy:
    """The keys and encrypted values of the old server's store. Keys are slash-separated paths."""

    def __init__(self, file: Path) -> None:
        self._database = sqlite3.connect(file, isolation_level=None)
        self._database.executescript(
            "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA cache_size = -16384;"
            "CREATE TABLE entries (key BLOB PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID"
        )

    def close(self) -> None:
        self._database.close()

    def fill(self, entries: Iterable[tuple[str, bytes]], progress: Callable[[int], None] = lambda _: None) -> int:
        """Add entries and return their number. Raises Unreadable if the copy cannot be written.

        ``progress`` is called periodically with the number added so far.
        """
        added = 0
        for batch in in_batches(((_encode_key(key), value) for key, value in entries), row_size):
            self._insert_batch(batch)
            progress(added := added + len(batch))
        return added

    def _insert_batch(self, batch: list[tuple[bytes, bytes]]) -> None:
        try:
            self._database.execute("BEGIN")
            self._database.executemany("INSERT OR REPLACE INTO entries VALUES (?, ?)", batch)
            self._database.execute("COMMIT")
        except sqlite3.OperationalError as error:
            raise Unreadable(
                f"the temporary copy cannot be written: {error}. Set TMPDIR to a directory with enough free space"
            ) from None

    def put(self, key: str, value: bytes) -> None:
        self._database.execute("INSERT OR REPLACE INTO entries VALUES (?, ?)", (_encode_key(key), value))

    def delete(self, key: str) -> None:
        self._database.execute("DELETE FROM entries WHERE key = ?", (_encode_key(key),))

    def get(self, key: str) -> bytes | None:
        """Return the still encrypted value of ``key``, or None if it does not exist."""
        row = self._database.execute("SELECT value FROM entries WHERE key = ?", (_encode_key(key),)).fetchone()
        return None if row is None else bytes(row[0])

    def keys(self, prefix: str = "") -> Iterator[str]:
        """Yield all keys that start with ``prefix``, in order."""
        low, after = _encode_key(prefix), b""
        high = low + b"\xff"  # no key has this byte: they are UTF-8
        while True:
            query = "SELECT key FROM entries WHERE key >= ? AND key > ? AND key < ? ORDER BY key LIMIT ?"
            rows = self._database.execute(query, (low, after, high, BATCH_ENTRIES)).fetchall()
            for (key,) in rows:
                yield key.decode(errors="surrogateescape")
            if len(rows) < BATCH_ENTRIES:
                return
            after = rows[-1][0]

    def names(self, prefix: str = "") -> list[str]:
        """List the children of a folder. Each subfolder appears once, with a trailing slash."""
        children: list[str] = []
        low = _encode_key(prefix)
        high = low + b"\xff"
        while True:
            query = "SELECT key FROM entries WHERE key >= ? AND key < ? ORDER BY key LIMIT 1"
            row = self._database.execute(query, (low, high)).fetchone()
            if row is None:
                return children
            name, slash, _ = row[0][len(_encode_key(prefix)) :].partition(b"/")
            children.append((name + slash).decode(errors="surrogateescape"))
            # The next key after this one, or after all that is in the folder: "0" follows "/".
            low = _encode_key(prefix) + (name + b"0" if slash else name + b"\0")


def _encode_key(key: str) -> bytes:
    return key.encode(errors="surrogateescape")


@contextmanager
def open_copy(
    entries: Iterable[tuple[str, bytes]],
    directory: Path | None = None,
    progress: Callable[[int], None] = lambda _: None,
) -> Iterator[EntryCopy]:
    """Copy entries to a temporary file in ``directory`` (default: the system's), which is deleted after the block.

    The file needs as much space as the entries.
    """
    with TemporaryDirectory(dir=directory, prefix="caveau-") as temporary:
        copy = EntryCopy(Path(temporary) / "entries")
        try:
            copy.fill(entries, progress)
            yield copy
        finally:
            copy.close()
