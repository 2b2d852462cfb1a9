"""Reads the data of Vault and OpenBao servers from a snapshot, a stopped server's directory or a database.

``open_copy`` copies the encrypted entries to a temporary file that allows random access, whatever the source was.
``OldBarrier`` decrypts them. The old data is never modified.
"""

from .barrier import OldBarrier, WrongKeys, combine_unseal_key, unwrap_root_key
from .blobs import OpensOldData, decrypt_with_seals
from .copy import EntryCopy, open_copy
from .raft_log import replay
from .sources import read_old_entries
from .stores import FileSource, OldStore, PostgresqlTable, old_store_from_config
from .unreadable import Unreadable

__all__ = [
    "EntryCopy",
    "FileSource",
    "OldBarrier",
    "OldStore",
    "OpensOldData",
    "PostgresqlTable",
    "Unreadable",
    "WrongKeys",
    "combine_unseal_key",
    "decrypt_with_seals",
    "old_store_from_config",
    "open_copy",
    "read_old_entries",
    "replay",
    "unwrap_root_key",
]
