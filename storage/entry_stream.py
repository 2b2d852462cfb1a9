"""A stream of entries, as in Vault's snapshots: each is a ``StorageEntry`` message, preceded by its length."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator

from ..framework.protobuf import Message, field
from ..framework.varint import decode_varint, encode_varint

_PART = 1 << 20
_LONGEST = 1 << 30


class StorageEntry(Message):
    key: bytes = field(1)
    value: bytes = field(2)


def _digits(number: str) -> str:
    """Return an SQL expression for the size in bytes of ``number`` as a protobuf varint."""
    return f"(1 + ({number} >> 7 > 0) + ({number} >> 14 > 0) + ({number} >> 21 > 0) + ({number} >> 28 > 0))"


_SIZE = (  # the LIMITs keep SQLite from computing the same lengths repeatedly
    f"SELECT sum(size + {_digits('size')}) FROM"  # noqa: S608 - only constants
    f" (SELECT 2 + k + {_digits('k')} + v + {_digits('v')} AS size FROM"
    " (SELECT length(CAST(k AS BLOB)) AS k, CASE typeof(v) WHEN 'integer'"
    " THEN (SELECT length(v) FROM large WHERE id = kv.v) ELSE length(v) END AS v FROM kv LIMIT -1) LIMIT -1)"
)


def size_of(state: sqlite3.Connection) -> int:
    """Return the size in bytes of the stream that ``encode_entries`` produces."""
    ((size,),) = state.execute(_SIZE)
    return int(size or 0)


def encoded(state: sqlite3.Connection) -> Iterator[bytes]:
    """Yield all entries of a store as a stream, in chunks of about a megabyte."""
    buffer: list[bytes] = []
    size = 0
    for key, value in state.execute("SELECT k, v FROM entries ORDER BY k"):
        entry = StorageEntry(key=key.encode(), value=value).encode()
        buffer += (encode_varint(len(entry)), entry)
        size += len(entry)
        if size >= _PART:
            yield b"".join(buffer)
            buffer, size = [], 0
    if buffer:
        yield b"".join(buffer)


def decoded(blocks: Iterable[bytes]) -> Iterator[tuple[bytes, bytes]]:
    """Yield the keys and values in a stream. Raises ValueError if it is malformed or truncated."""
    buffer = b""
    for block in blocks:
        buffer += block
        offset = 0
        while True:
            try:
                size, start = decode_varint(buffer, offset)
            except ValueError:
                break  # the length prefix is incomplete
            if size > _LONGEST:
                raise ValueError(f"an entry has {size} bytes")
            if start + size > len(buffer):
                break
            entry = StorageEntry.decode(buffer[start : start + size])
            yield entry.key, entry.value
            offset = start + size
        buffer = buffer[offset:]
    if buffer:
        raise ValueError("it ends within an entry")
