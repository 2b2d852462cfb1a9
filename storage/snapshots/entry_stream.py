"""A stream of entries, as in Vault's snapshots: each is a ``StorageEntry`` message, preceded by its length."""

from collections.abc import Iterable, Iterator
from functools import lru_cache

from ...common.formats.varint import decode_varint, encode_varint
from ...framework.batches import BATCH_BYTES, in_batches, row_size
from ...framework.formats.protobuf import Message, field

_MAX_ENTRY_BYTES = 1 << 30
_KEY_TAG, _VALUE_TAG = b"\x0a", b"\x12"  # fields 1 and 2, each with a length
_encode_length = lru_cache(maxsize=512)(encode_varint)  # most entries have one of a few hundred lengths


class StorageEntry(Message):
    key: bytes = field(1)
    value: bytes = field(2)


def entry_size(key: bytes, value: bytes) -> int:
    """Return the number of bytes that ``encode_entries`` produces for one entry."""
    return len(_encode_head(key, len(value))) + len(value)


def encode_entries(entries: Iterable[tuple[bytes, bytes]]) -> Iterator[bytes]:
    """Yield keys and values as a stream, in chunks of about a batch."""
    for batch in in_batches(entries, row_size):
        parts: list[bytes] = []
        for key, value in batch:
            parts += _encode_head(key, len(value)), value
        last_value = parts.pop()
        yield b"".join(parts)
        for start in range(0, len(last_value), BATCH_BYTES):  # only this value can be large, so it is not copied whole
            yield last_value[start : start + BATCH_BYTES]


def _encode_head(key: bytes, value_size: int) -> bytes:
    """Encode an entry up to its value. ``StorageEntry`` would copy the value, and is several times slower."""
    head = _KEY_TAG + _encode_length(len(key)) + key if key else b""  # an empty field is omitted
    if value_size:
        head += _VALUE_TAG + _encode_length(value_size)
    return _encode_length(len(head) + value_size) + head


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
