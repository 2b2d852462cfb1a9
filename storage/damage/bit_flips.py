"""Enumerates what a value may have been before one of its bits flipped. Authenticated encryption tells which it was."""

from collections.abc import Iterator

_MAX_SEARCH_BYTES = 16 << 10
"""The work grows with the square of the size. A value of this size has 131,072 variants."""


def flip_bit(data: bytes, bit: int) -> bytes:
    """Return ``data`` with one bit inverted. Bit 0 is the lowest bit of the first byte."""
    position = bit >> 3
    return b"".join((data[:position], bytes([data[position] ^ 1 << (bit & 7)]), data[position + 1 :]))


def text_variants(key: str) -> Iterator[str]:
    """Yield each key that differs from ``key`` in one bit. Bytes that are not UTF-8 are surrogates."""
    stored = key.encode(errors="surrogateescape")
    bits = range(len(stored) * 8 if len(stored) <= _MAX_SEARCH_BYTES else 0)
    return (flip_bit(stored, bit).decode(errors="surrogateescape") for bit in bits)
