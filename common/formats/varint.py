"""Base 128 varints, the length prefixes of Snappy blocks and of the entries in a snapshot."""

from __future__ import annotations


def decode_varint(data: bytes, offset: int) -> tuple[int, int]:
    """Return the number at ``offset`` and the offset after it. Raises ValueError if it is truncated or too long."""
    number = shift = 0
    while True:
        if offset >= len(data) or shift > 63:
            raise ValueError("a varint is truncated or too long")
        byte = data[offset]
        offset += 1
        number |= (byte & 127) << shift
        shift += 7
        if byte < 128:
            return number, offset


def encode_varint(number: int) -> bytes:
    """Encode a number that is not negative."""
    encoded = bytearray()
    while number > 127:
        encoded.append(number & 127 | 128)
        number >>= 7
    encoded.append(number)
    return bytes(encoded)
