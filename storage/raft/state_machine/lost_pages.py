"""Finds recent writes that the state file lacks although its position says that they were applied.

A disk that drops a flush can keep some pages of a checkpoint and lose others. SQLite does not notice that, and an old
version of an entry still decrypts. Only the log shows that the entry was overwritten or deleted.
"""

import sqlite3
from collections.abc import Iterable

from ..log import commands
from ..log.commands import EntryKind
from ..log.wal import Entry
from .unseal_copy import read_rows

_MAX_ROWS, _MAX_BYTES = 1000, 2 << 20
"""How far back the log is compared. This covers the last two checkpoints, without delaying the startup."""
_NONCE_END = 17  # see ``storage/encryption/barrier.py``


def find_outdated_rows(state: sqlite3.Connection, newest_first: Iterable[Entry]) -> dict[str, bytes | None]:
    """Return the latest rows of the applied entries ``newest_first`` that differ in ``state``. Raises sqlite3.Error.

    A value that begins like the logged one is the same write. If it is damaged, decrypting it reports that.
    """
    latest: dict[str, bytes | None] = {}
    size_bytes = 0
    for entry in newest_first:
        size_bytes += len(entry.command)
        if entry.command == commands.RESTORE or size_bytes > _MAX_BYTES or len(latest) > _MAX_ROWS:
            break
        if entry.command[0] == EntryKind.BATCH:
            for key, value in commands.decode_batch(entry.command).items():
                latest.setdefault(key, value)
    stored = read_rows(state, latest)
    return {key: value for key, value in latest.items() if _beginning(value) != _beginning(stored.get(key))}


def _beginning(value: bytes | None) -> bytes | None:
    return value and value[:_NONCE_END]
