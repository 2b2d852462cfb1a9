"""A second copy of the entries that a node needs to unseal. A Raft node adds its ID, the configuration, and the entries
with which it reaches its peers.

Without these entries, one bad block would make all data undecryptable, and a cluster member could not request a good
state machine. They are stored exactly as in the database, so the copy contains no secret in plaintext. The file is
rewritten before a change to one of them is acknowledged.
"""

import hashlib
import logging
import sqlite3
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from glob import escape
from pathlib import Path
from typing import Self

import msgpack

from ....common.host.files import sync_path, write_private
from ....common.host.paths import list_directory
from ....common.records import record_class
from ...encryption.seal_keys import KEYRING, STORED_ROOT
from ...sqlite_file.digest import undoing_damage
from ...sqlite_file.schema import FORMAT
from ..interface import Configuration
from ..log import commands

_log = logging.getLogger(__name__)

UNSEAL_COPY = "unseal-copy"
_DIGEST_BYTES = hashlib.sha256().digest_size
_MAX_DAMAGED_BYTES = 2
_ROOT_KEY_ENTRIES = (KEYRING, STORED_ROOT)
"""One commit replaces both whenever the root key changes, as it does with each new unseal key or seal."""


@record_class(frozen=True, slots=True)
class UnsealCopy:
    """``state_format`` is the format of the state file from which the copy was taken."""

    node_id: str
    rows: Mapping[str, bytes]
    configuration: Configuration
    state_format: int = FORMAT

    @classmethod
    def load(cls, path: Path) -> Self | None:
        """Read the copy at ``path``. Returns None if it is missing, unreadable or damaged."""
        try:
            data = path.read_bytes()
        except OSError:
            return None
        digest, content = data[:_DIGEST_BYTES], data[_DIGEST_BYTES:]
        if hashlib.sha256(content).digest() != digest:
            return None
        stored = msgpack.unpackb(content)
        configuration = commands.decode_configuration(stored["members"], stored["members_index"])
        return cls(stored["node_id"], stored["rows"], configuration, stored["format"])

    @property
    def has_peers(self) -> bool:
        return len(self.configuration.servers) > 1

    def save(self, path: Path) -> None:
        """Durably replace the file, or delete it if there is nothing to keep. Raises OSError.

        No outdated copy remains, even if the write fails. Key shares from before a rekey would open such a copy, and a
        node that started over from it would reject the current shares.
        """
        with suppress(PermissionError):  # the leftovers of a crash must not keep an outdated copy in place
            for leftover in list_directory(path.parent, f"{escape(path.name)}.*.new"):
                leftover.unlink()
        if not (self.rows or self.has_peers):
            path.unlink(missing_ok=True)
            return
        content = msgpack.packb(
            {
                "node_id": self.node_id,
                "format": self.state_format,
                "members": commands.encode_configuration(self.configuration),
                "members_index": self.configuration.index,
                "rows": dict(self.rows),
            }
        )
        try:
            write_private(path, hashlib.sha256(content).digest() + content)
        except OSError:
            path.unlink(missing_ok=True)
            raise
        finally:
            sync_path(path.parent)

    def find_damaged_key(self, rows: Mapping[str, bytes]) -> str | None:
        """Compare the ``rows`` of a database with this copy, and return the key of the one that is damaged, if any.

        A difference alone proves nothing. The copy is outdated after a crash between the two writes, or in a directory
        of an earlier release. But a real change encrypts an entry again, which changes nearly all of its
        bytes, or it affects several entries.
        """
        changed = [key for key in self.rows if rows.get(key) != self.rows[key]]
        if len(changed) != 1 or not rows.keys() <= self.rows.keys():
            return None
        (key,) = changed
        copied, stored = self.rows[key], rows.get(key)
        if not isinstance(stored, bytes):  # the damage is in the key or in the type of the value
            return key
        changed_bytes = sum(a != b for a, b in zip(copied, stored, strict=False))
        return key if changed_bytes <= _MAX_DAMAGED_BYTES else None


class UnsealCopyFile:
    """Keeps the copy at ``path`` up to date with the entries at ``keys``. ``copy`` is its latest content, even if that
    could not be saved."""

    def __init__(self, path: Path, keys: Collection[str], node_id: str = "") -> None:
        self.path, self.keys, self._node_id = path, frozenset(keys), node_id
        self.copy: UnsealCopy | None = None

    def load(self) -> UnsealCopy | None:
        self.copy = UnsealCopy.load(self.path)
        return self.copy

    def reconcile(
        self, database: sqlite3.Connection, write: Callable[[dict[str, bytes]], object], configuration: Configuration
    ) -> None:
        """At startup, repair a damaged entry with ``write``, and bring the loaded copy up to date. Raises
        sqlite3.Error."""
        stored = read_rows(database, self.keys)
        if (copy := self.copy) is not None:
            if key := copy.find_damaged_key(stored):
                _log.warning("the entry %r was damaged, and is repaired from its second copy in %s", key, self.path)
                stored[key] = copy.rows[key]
                with undoing_damage(database):
                    write({key: stored[key]})
            # Unless the root key was replaced, a difference is probably damage, and the repair will need the copy. It
            # could also be a keyring that an earlier release has stored, which the same unseal keys open.
            copied = {key: copy.rows[key] for key in _ROOT_KEY_ENTRIES if key in copy.rows}
            if not all(stored.get(key) not in (None, value) for key, value in copied.items()):
                stored |= copied
        self.replace(stored, configuration)

    def update(self, changes: Mapping[str, bytes | None], configuration: Configuration) -> None:
        """Follow a commit. The copy is not read from the database again, so that it cannot pick up damage there."""
        self.replace({**(self.copy.rows if self.copy else {}), **changes}, configuration)

    def replace(self, rows: Mapping[str, bytes | None], configuration: Configuration) -> None:
        """Save the copy if it has changed. Errors are only logged, because the node works without it."""
        kept = {key: value for key in self.keys if (value := rows.get(key)) is not None}
        if (copy := UnsealCopy(self._node_id, kept, configuration)) != self.copy:
            self.copy = copy
            try:
                copy.save(self.path)
            except OSError as error:
                _log.warning("%s: failed to save the second copy of the keyring: %s", self.path, error.strerror)


def read_rows(connection: sqlite3.Connection, keys: Collection[str]) -> dict[str, bytes]:
    """Read those of ``keys`` that exist in a database. Raises sqlite3.Error."""
    query = "SELECT CAST(v AS BLOB) FROM entries WHERE k = ?"
    return {key: row[0] for key in sorted(keys) if (row := connection.execute(query, (key,)).fetchone())}
