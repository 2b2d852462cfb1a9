"""A second copy of the entries that a cluster member needs to unseal and to reach its peers, with its ID and the
configuration.

Without these entries, a node with a damaged state machine could not request a good one. They are stored exactly as in
the state machine, so the copy contains no secret in plaintext. The file is rewritten only when one of them changes.
"""

from __future__ import annotations

import hashlib
import sqlite3
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Self

import msgpack

from ....framework.files import sync_path, write_private
from ....framework.records import dataclass
from ...schema import FORMAT
from ..interface import Configuration
from ..log import commands

UNSEAL_COPY = "unseal-copy"
_DIGEST_BYTES = hashlib.sha256().digest_size
_MAX_DAMAGED_BYTES = 2


@dataclass(frozen=True, slots=True)
class UnsealCopy:
    """``state_format`` is the format of the state file from which the copy was taken."""

    node_id: str
    rows: Mapping[str, bytes]
    configuration: Configuration
    state_format: int = FORMAT

    @classmethod
    def load(cls, directory: Path) -> Self | None:
        """Read the copy in ``directory``. Returns None if it is missing, unreadable or damaged."""
        try:
            data = (directory / UNSEAL_COPY).read_bytes()
        except OSError:
            return None
        digest, content = data[:_DIGEST_BYTES], data[_DIGEST_BYTES:]
        if hashlib.sha256(content).digest() != digest:
            return None
        stored = msgpack.unpackb(content)
        configuration = commands.decode_configuration(stored["members"], stored["members_index"])
        return cls(stored["node_id"], stored["rows"], configuration, stored["format"])

    def save(self, directory: Path) -> None:
        """Durably replace the file, or delete it if the node has no peers. Raises OSError.

        No outdated copy remains, even if the write fails. Key shares from before a rekey would open such a copy, and a
        node that started over from it would reject the current shares.
        """
        path = directory / UNSEAL_COPY
        for leftover in directory.glob(f"{UNSEAL_COPY}.*"):  # from a write that a crash has interrupted
            leftover.unlink()
        if len(self.configuration.servers) < 2:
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
            sync_path(directory)

    def find_damaged_key(self, rows: Mapping[str, bytes]) -> str | None:
        """Compare the ``rows`` of a state file with this copy, and return the key of the one that is damaged, if any.

        A difference alone proves nothing. The copy is outdated after a crash between the two writes, or after an older
        version has used the directory. But a real change encrypts an entry again, which changes nearly all of its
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


def read_rows(connection: sqlite3.Connection, keys: Collection[str]) -> dict[str, bytes]:
    """Read those of ``keys`` that exist in a state file. Raises sqlite3.Error."""
    query = "SELECT CAST(v AS BLOB) FROM entries WHERE k = ?"
    return {key: row[0] for key in sorted(keys) if (row := connection.execute(query, (key,)).fetchone())}
