"""Decompresses framed snappy, in which OpenBao and Vault keep entities and groups."""

from ...common.formats.varint import decode_varint

_COMPRESSED, _PLAIN = 0, 1


def decompress_snappy(raw: bytes) -> bytes:
    """Decompress a framed snappy stream. Raises ValueError if it is corrupt."""
    position, output = 0, bytearray()
    while position + 4 <= len(raw):
        kind, size = raw[position], int.from_bytes(raw[position + 1 : position + 4], "little")
        frame = raw[position + 4 : position + 4 + size]
        position += 4 + size
        if kind == _COMPRESSED:
            output += _decompress_block(frame[4:])  # after a checksum
        elif kind == _PLAIN:
            output += frame[4:]
        elif kind < 0x80:
            raise ValueError("unknown snappy frame")
    return bytes(output)


def _decompress_block(raw: bytes) -> bytes:
    """Decompress one snappy block. Raises ValueError if it is corrupt."""
    size, position = decode_varint(raw, 0)
    output = bytearray()
    while position < len(raw):
        tag = raw[position]
        position += 1
        if tag & 3 == 0:  # a literal
            length = tag >> 2
            if length >= 60:
                length_bytes = length - 59
                length = int.from_bytes(raw[position : position + length_bytes], "little")
                position += length_bytes
            output += raw[position : position + length + 1]
            position += length + 1
            continue
        if tag & 3 == 1:
            length, offset = (tag >> 2 & 7) + 4, (tag >> 5) << 8 | raw[position]
            position += 1
        else:
            width = 2 if tag & 3 == 2 else 4
            length, offset = (tag >> 2) + 1, int.from_bytes(raw[position : position + width], "little")
            position += width
        if not 0 < offset <= len(output):
            raise ValueError("damaged snappy data")
        for _ in range(length):  # the source may overlap the output
            output.append(output[-offset])
    if len(output) != size:
        raise ValueError("damaged snappy data")
    return bytes(output)
