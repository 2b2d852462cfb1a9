"""The contents of log entries. The first byte is the kind, and the rest is msgpack. Values are ciphertext."""

from __future__ import annotations

from enum import IntEnum
from itertools import chain
from typing import Any

import msgpack

from ....framework.errors import StoreError
from ....framework.storage import Batch
from ....framework.stored_record import from_stored
from ..interface import Configuration, Server


class Kind(IntEnum):
    """0 to 2 are defined by PySyncObj, which would unpickle an entry of kind 3."""

    BATCH = 0
    NOTHING = 1
    CONFIGURATION = 2
    STAGE = 4  # part of a state that is being restored; the first part has no rows
    RESTORE = 5  # the staged state replaces the current one
    DROP = 6  # the staged state is discarded


NOTHING = bytes([Kind.NOTHING])
RESTORE = bytes([Kind.RESTORE])
DROP = bytes([Kind.DROP])
LONGEST = 60 << 20
"""Maximum size of an entry in bytes: it has to fit into a message."""


def kind(command: bytes) -> Kind:
    """Raises StoreError."""
    try:
        return Kind(command[0])
    except ValueError:
        raise StoreError("a newer version of Caveau has written the log of this cluster: upgrade this node") from None


def batch(rows: Batch, of: Kind = Kind.BATCH) -> bytes:
    """Raises StoreError if the batch is too long."""
    command: bytes = bytes([of]) + msgpack.packb(list(chain.from_iterable(rows.items())))
    if len(command) > LONGEST:
        raise StoreError(f"{len(command)} bytes at once are more than the cluster takes ({LONGEST})")
    return command


def rows(command: bytes) -> dict[str, bytes | None]:
    flat = _unpack(command)
    return dict(zip(flat[::2], flat[1::2], strict=True))


def configuration(members: Configuration) -> bytes:
    servers = [[server.id, server.address, server.voter] for server in members.servers]
    return bytes([Kind.CONFIGURATION]) + bytes(msgpack.packb(servers))


def members(command: bytes, index: int) -> Configuration:
    """``index``: index of the entry. Raises StoredByNewer."""
    return Configuration(tuple(from_stored(Server, server) for server in _unpack(command)), index)


def _unpack(command: bytes) -> list[Any]:
    unpacked: list[Any] = msgpack.unpackb(memoryview(command)[1:])
    return unpacked
