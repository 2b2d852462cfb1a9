"""The commands in log entries: one byte for the kind, followed by msgpack. Values are ciphertext."""

from enum import IntEnum
from itertools import chain
from typing import Any

import msgpack

from ....common.errors import StoreError
from ....framework.storage import Batch
from ....framework.stored_record import from_stored
from ..interface import Configuration, Server


class EntryKind(IntEnum):
    """The first byte of a command. PySyncObj defines 0 to 2, and 3 stays unused because it would unpickle it."""

    BATCH = 0
    NO_OP = 1
    CONFIGURATION = 2
    STAGE = 4  # a chunk of a snapshot that is being restored; an empty one starts the restore
    RESTORE = 5  # the staged snapshot replaces the state machine
    DROP = 6  # the staged snapshot is discarded


NO_OP = bytes([EntryKind.NO_OP])
RESTORE = bytes([EntryKind.RESTORE])
DROP = bytes([EntryKind.DROP])
MAX_COMMAND_BYTES = 60 << 20
"""An entry has to fit into one message."""
_DROPPED_DISKS = "dropped_disks?"


def kind_of(command: bytes) -> EntryKind:
    """Return the kind of a command. Raises StoreError if this version does not know it."""
    try:
        return EntryKind(command[0])
    except ValueError:
        raise StoreError("the Raft log was written by a newer version of Caveau: upgrade this node") from None


def encode_batch(rows: Batch, kind: EntryKind = EntryKind.BATCH) -> bytes:
    """Encode rows as a BATCH or STAGE command. Raises StoreError if it exceeds ``MAX_COMMAND_BYTES``."""
    command: bytes = bytes([kind]) + msgpack.packb(list(chain.from_iterable(rows.items())))
    if len(command) > MAX_COMMAND_BYTES:
        raise StoreError(f"a write of {len(command)} bytes exceeds the maximum Raft entry size ({MAX_COMMAND_BYTES})")
    return command


def decode_batch(command: bytes) -> dict[str, bytes | None]:
    """Return the rows of a BATCH or STAGE command. None stands for a deletion."""
    flat = _unpack(command)
    return dict(zip(flat[::2], flat[1::2], strict=True))


def encode_configuration(configuration: Configuration) -> bytes:
    """Encode the members as a CONFIGURATION command. The index is not included."""
    servers: list[list[object]] = []
    for server in configuration.servers:
        later: dict[str, object] = {"disk_id?": server.disk_id} if server.disk_id else {}
        if configuration.dropped_disks and not servers:  # the stored format has no place for them outside a member
            later[_DROPPED_DISKS] = configuration.dropped_disks
        servers.append([server.id, server.address, server.voter, *([later] if later else [])])
    return bytes([EntryKind.CONFIGURATION]) + bytes(msgpack.packb(servers))


def decode_configuration(command: bytes, index: int) -> Configuration:
    """Decode the CONFIGURATION command of the entry at ``index``. Raises StoredByNewer for fields of a later
    version."""
    servers = _unpack(command)
    dropped = (disk for server in servers for later in server[3:] for disk in later.get(_DROPPED_DISKS, ()))
    return Configuration(
        tuple(from_stored(Server, server) for server in servers), index, tuple((node, disk) for node, disk in dropped)
    )


def _unpack(command: bytes) -> list[Any]:
    """Parse the msgpack array that follows the kind."""
    unpacked: list[Any] = msgpack.unpackb(memoryview(command)[1:])
    return unpacked
