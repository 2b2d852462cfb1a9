"""Reads the data of Vault and OpenBao servers from a snapshot, a stopped server's directory or a database.

``open_copy`` copies the encrypted entries to a temporary file that allows random access, whatever the source was.
``OldBarrier`` decrypts them. The old data is never modified.
"""

from __future__ import annotations

from .barrier import OldBarrier, WrongKeys, root_key, unseal_key
from .blobs import OpensOldData, unsealed
from .copy import Copy, open_copy
from .raft_log import replay
from .sources import entries
from .stores import Files, OldStore, PostgresqlTable, configured
from .unreadable import Unreadable

__all__ = [
    "Copy",
    "Files",
    "OldBarrier",
    "OldStore",
    "OpensOldData",
    "PostgresqlTable",
    "Unreadable",
    "WrongKeys",
    "configured",
    "entries",
    "open_copy",
    "replay",
    "root_key",
    "unseal_key",
    "unsealed",
]
