"""A stream of entries, as in Vault's snapshots: each is a ``StorageEntry`` message, preceded by its length."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator

from ..framework.protobuf import Message, field
from ..framework.varint import decode_varint, encode_varint

_CHUNK_BYTES = 1 << 20
_MAX_ENTRY_BYTES = 1 << 30


class StorageEntry(Message):
    key: bytes = field(1)
    value: bytes = field(2)


def _varint_size_sql(number: str) -> str:
    """Return an SQL expression for the size in bytes of ``number`` as a protobuf varint."""
    return f"(1 + ({number} >> 7 > 0) + ({number} >> 14 > 0) + ({number} >> 21 > 0) + ({number} >> 28 > 0))"


_STREAM_SIZE_SQL = (  # the LIMITs keep SQLite from computing the same lengths repeatedly
    f"SELECT sum(size + {_varint_size_sql('size')}) FROM"  # noqa: S608 - only constants
    f" (SELECT 2 + k + {_varint_size_sql('k')} + v + {_varint_size_sql('v')} AS size FROM"
    " (SELECT length(CAST(k AS BLOB)) AS k, CASE typeof(v) WHEN 'integer'"
    " THEN (SELECT length(v) FROM large WHERE id = kv.v) ELSE length(v) END AS v FROM kv LIMIT -1) LIMIT -1)"
)


def stream_size(state: sqlite3.Connection) -> int:
    """Return the size in bytes of the stream that ``encode_entries`` produces."""
    ((size,),) = state.execute(_STREAM_SIZE_SQL)
    return int(size or 0)


def encode_entries(state: sqlite3.Connection) -> Iterator[bytes]:
    """Yield all entries of a store as a stream, in chunks of about a megabyte."""
    buffer: list[bytes] = []
    size = 0
    for key, value in state.execute("SELECT k, v FROM entries ORDER BY k"):
        entry = StorageEntry(key=key.encode(), value=value).encode()
        buffer += (encode_varint(len(entry)), entry)
        size += len(entry)
        if size >= _CHUNK_BYTES:
            yield b"".join(buffer)
            buffer, size = [], 0
    if buffer:
        yield b"".join(buffer)


def decode_entries(blocks: Iterable[bytes]) -> Iterator[tuple[bytes, bytes]]:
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
            if size > _MAX_ENTRY_BYTES:
                raise ValueError(f"an entry is too large: {size} bytes")
            if start + size > len(buffer):
                break
            entry = StorageEntry.decode(buffer[start : start + size])
            yield entry.key, entry.value
            offset = start + size
        buffer = buffer[offset:]
    if buffer:
        raise ValueError("the stream ends in the middle of an entry")
