"""The disk ID, which distinguishes a member's data directory from every other one that has had its node ID.

Raft's configuration records it (``Server.disk_id``), and the node's certificates state it.
"""

import hashlib
import logging
import secrets
import zlib
from contextlib import suppress
from pathlib import Path

from ...common.host.files import sync_path, write_private

_log = logging.getLogger(__name__)

DISK_ID_FILE_NAME = "disk-id"
PEER_CREDENTIALS_FILE_NAME = "peer.json"
IDENTITY_FILE_NAMES = (PEER_CREDENTIALS_FILE_NAME, DISK_ID_FILE_NAME)
"""The files that state the ID. Without them and a recorded ID, the node creates a new one when it starts."""
_ID_BYTES = 8


def derive_disk_id(public_key: str) -> str:
    """Return the ID for a join request. Its key is new for each admission, and the request's proof covers it."""
    return hashlib.sha256(public_key.encode()).digest()[:_ID_BYTES].hex()


def save_disk_id(directory: Path, disk_id: str) -> None:
    """Store the ID durably. Raises OSError."""
    write_private(directory / DISK_ID_FILE_NAME, _with_checksum(disk_id.encode()))
    sync_path(directory)


def read_disk_id(directory: Path) -> str:
    """Return the stored ID, or "" if the file is missing or damaged."""
    with suppress(OSError):
        content = (directory / DISK_ID_FILE_NAME).read_bytes()
        if content == _with_checksum(stored := content[: 2 * _ID_BYTES]):
            return stored.decode()
    return ""


def load_disk_id(directory: Path, recorded: str) -> str:
    """Return the directory's ID. ``recorded`` is the one in its own Raft configuration, and replaces a damaged file.

    A cluster's first node, the survivor of a recovery and a member from release 0.7.0 have neither, and get a new ID if
    it can be stored.
    """
    if stored := read_disk_id(directory):
        return stored
    disk_id = recorded or secrets.token_hex(_ID_BYTES)
    try:
        save_disk_id(directory, disk_id)
    except OSError as error:
        _log.warning("failed to write %s: %s", directory / DISK_ID_FILE_NAME, error.strerror)
        return recorded
    return disk_id


def _with_checksum(disk_id: bytes) -> bytes:
    return b"%b %08x\n" % (disk_id, zlib.crc32(disk_id))
