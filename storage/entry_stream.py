"""A stream of entries, as in Vault's snapshots: each is a ``StorageEntry`` message, preceded by its length."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator

from ..framework.protobuf import Message, field
from ..framework.varint import decode_varint, encode_varint

_PART = 1 << 20
_LONGEST = 1 << 30  # bytes of an entry


class StorageEntry(Message):
    key: bytes = field(1)
    value: bytes = field(2)


def _digits(number: str) -> str:
    """SQL for the number of bytes that a length has in a protocol buffer."""
    return f"(1 + ({number} >> 7 > 0) + ({number} >> 14 > 0) + ({number} >> 21 > 0) + ({number} >> 28 > 0))"


_SIZE = (  # the limits prevent that SQLite calculates the same lengths several times
    f"SELECT sum(size + {_digits('size')}) FROM"  # noqa: S608 - only constants
    f" (SELECT 2 + k + {_digits('k')} + v + {_digits('v')} AS size FROM"
    " (SELECT length(CAST(k AS BLOB)) AS k, CASE typeof(v) WHEN 'integer'"
    " THEN (SELECT length(v) FROM large WHERE id = kv.v) ELSE length(v) END AS v FROM kv LIMIT -1) LIMIT -1)"
)


def size_of(state: sqlite3.Connection) -> int:
    """The size in bytes of the stream that ``encoded`` gives."""
    ((size,),) = state.execute(_SIZE)
    return int(size or 0)


def encoded(state: sqlite3.Connection) -> Iterator[bytes]:
    """All entries of a store, in pieces of about a megabyte."""
    held: list[bytes] = []
    size = 0
    for key, value in state.execute("SELECT k, v FROM entries ORDER BY k"):
        entry = StorageEntry(key=key.encode(), value=value).encode()
        held += (encode_varint(len(entry)), entry)
        size += len(entry)
        if size >= _PART:
            yield b"".join(held)
            held, size = [], 0
    if held:
        yield b"".join(held)


def decoded(blocks: Iterable[bytes]) -> Iterator[tuple[bytes, bytes]]:
    """The keys and values of a stream. Raises ValueError."""
    held = b""
    for block in blocks:
        held += block
        at = 0
        while True:
            try:
                size, start = decode_varint(held, at)
            except ValueError:
                break  # the length itself is not complete
            if size > _LONGEST:
                raise ValueError(f"an entry has {size} bytes")
            if start + size > len(held):
                break
            entry = StorageEntry.decode(held[start : start + size])
            yield entry.key, entry.value
            at = start + size
        held = held[at:]
    if held:
        raise ValueError("it ends within an entry")
