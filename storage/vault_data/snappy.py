"""Decompresses framed snappy, in which OpenBao and Vault keep entities and groups."""

from __future__ import annotations

from ...framework.varint import decode_varint

_COMPRESSED, _PLAIN = 0, 1


def decompressed(raw: bytes) -> bytes:
    """The content of all frames. Raises ValueError."""
    at, found = 0, bytearray()
    while at + 4 <= len(raw):
        kind, size = raw[at], int.from_bytes(raw[at + 1 : at + 4], "little")
        frame = raw[at + 4 : at + 4 + size]
        at += 4 + size
        if kind == _COMPRESSED:
            found += _block(frame[4:])  # after a checksum
        elif kind == _PLAIN:
            found += frame[4:]
        elif kind < 0x80:
            raise ValueError("unknown snappy frame")
    return bytes(found)


def _block(raw: bytes) -> bytes:
    size, at = decode_varint(raw, 0)
    found = bytearray()
    while at < len(raw):
        tag = raw[at]
        at += 1
        if tag & 3 == 0:  # a literal
            length = tag >> 2
            if length >= 60:
                more = length - 59
                length = int.from_bytes(raw[at : at + more], "little")
                at += more
            found += raw[at : at + length + 1]
            at += length + 1
            continue
        if tag & 3 == 1:
            length, offset = (tag >> 2 & 7) + 4, (tag >> 5) << 8 | raw[at]
            at += 1
        else:
            width = 2 if tag & 3 == 2 else 4
            length, offset = (tag >> 2) + 1, int.from_bytes(raw[at : at + width], "little")
            at += width
        if not 0 < offset <= len(found):
            raise ValueError("damaged snappy data")
        for _ in range(length):  # it may overlap with what it writes
            found.append(found[-offset])
    if len(found) != size:
        raise ValueError("damaged snappy data")
    return bytes(found)
