"""Verifies a copy of the state machine before it is sent to another node or installed."""

import sqlite3
import time
from collections.abc import Callable
from pathlib import Path

from ....common.errors import DamagedFile, StoreError
from ...sqlite_file import digest

EntryCheck = Callable[[str, bytes], None]
"""Takes the key and the value of an entry, and raises StorageDamaged if they do not belong together."""

_ENTRIES_PER_YIELD = 50


def check_structure(path: Path, state: sqlite3.Connection) -> None:
    """Check the pages and the digest. Raises DamagedFile that names ``path``, and sqlite3.Error."""
    ((verdict,),) = state.execute("PRAGMA integrity_check(1)")
    if verdict != "ok":
        raise DamagedFile(path, f"{path} is damaged: SQLite reports: {verdict.splitlines()[-1]}")
    if not digest.matches(state):
        raise digest.DigestMismatch(path)


def check_entries(
    path: Path, state: sqlite3.Connection, check: EntryCheck, should_continue: Callable[[], bool]
) -> None:
    """Pass every entry to ``check``, because SQLite has no checksums. Raises StorageDamaged and sqlite3.Error, or
    StoreError if ``should_continue`` returns False."""
    query = "SELECT typeof(k) = 'text' AND typeof(v) = 'blob', CAST(k AS BLOB), CAST(v AS BLOB) FROM entries"
    for count, (has_valid_types, key, value) in enumerate(state.execute(query), 1):
        if not has_valid_types or key.decode(errors="replace").encode() != key:
            raise DamagedFile(path, f"{path} is damaged: an entry has an invalid key or no value")
        check(key.decode(), value)
        if count % _ENTRIES_PER_YIELD == 0:
            time.sleep(0)  # release the GIL, so that requests do not wait for it
            if not should_continue():
                raise StoreError("the store was closed during the operation")
