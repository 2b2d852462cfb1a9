"""A stream of entries, as in Vault's snapshots: each is a ``StorageEntry`` message, preceded by its length."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from ..framework.formats.protobuf import Message, field
from ..framework.formats.varint import decode_varint, encode_varint

_CHUNK_BYTES = 1 << 20
_MAX_ENTRY_BYTES = 1 << 30


class StorageEntry(Message):
    key: bytes = field(1)
    value: bytes = field(2)


def entry_size(key: bytes, value: bytes) -> int:
    """Return the number of bytes that ``encode_entries`` produces for one entry."""
    size = _field_size(len(key)) + _field_size(len(value))
    return _varint_size(size) + size


def _field_size(length: int) -> int:
    return length and 1 + _varint_size(length) + length  # an empty field is omitted


def _varint_size(number: int) -> int:
    return (number.bit_length() + 6) // 7 or 1


def encode_entries(entries: Iterable[tuple[bytes, bytes]]) -> Iterator[bytes]:
    """Yield keys and values as a stream, in chunks of about a megabyte."""
    buffer: list[bytes] = []
    size = 0
    for key, value in entries:
        entry = StorageEntry(key=key, value=value).encode()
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
