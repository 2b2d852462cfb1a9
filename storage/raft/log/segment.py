"""The format of one file of the write-ahead log: a header, followed by records that each authenticate all previous
ones.

A record has two checksums. The first covers only its head and starts with the number of the segment. It makes it
possible to find records next to damaged data, and excludes records from an earlier use of the file. The second is a
chain over everything before it, across segments. Each record also says how much of the segment was known to be on disk
when it was written. Damage before that point affects promised data. Damage after the last such point is the end of a
batch that a power failure interrupted.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from enum import IntEnum
from typing import NamedTuple
from zlib import crc32

_MAGIC = b"CAVEWAL\x01"
_HEADER = struct.Struct("<8sQII")  # magic, number, chain before the first record, checksum of these
_HEAD = struct.Struct("<IIIIIQQ")  # checksum of the following fields, chain, length, kind, durable, index, term
_SUMMED = struct.Struct("<IIIIQQ")
_COVERED = struct.Struct("<IIIQQ")

HEADER_SIZE = _HEADER.size
HEAD_SIZE = _HEAD.size


class Kind(IntEnum):
    ENTRY = 1  # log entry; replaces any entry with the same index and all later ones
    BASE = 2  # an entry with which the log starts again
    VOTE = 3  # the current term; the payload is the node for which this node voted in it
    NEXT = 4  # the last record of a segment that is followed by another
    END = 5  # the log was closed properly here


_KINDS = {kind.value: struct.pack("<I", kind) for kind in Kind}
_KIND_AT = 12  # position of the kind in a head
_ZEROS = bytes(1 << 16)


class Record(NamedTuple):
    kind: Kind
    idx: int
    term: int
    payload: bytes


def header(number: int, chain: int) -> bytes:
    start = _HEADER.pack(_MAGIC, number, chain, 0)[:-4]
    return start + struct.pack("<I", crc32(start))


def parse_header(data: bytes, number: int) -> int:
    """Return the chain before the first record. Raises ValueError."""
    if len(data) < HEADER_SIZE:
        raise ValueError("it is cut short")
    magic, found, chain, checksum = _HEADER.unpack_from(data)
    if magic != _MAGIC or checksum != crc32(data[: HEADER_SIZE - 4]):
        raise ValueError("its header is damaged")
    if found != number:
        raise ValueError(f"it is number {found:x} under another name")
    return int(chain)


def encode(record: Record, number: int, chain: int, durable: int) -> tuple[bytes, int]:
    """Encode ``record`` for segment ``number``. Returns its bytes and the new chain."""
    kind, index, term, payload = record
    chain = crc32(payload, crc32(_COVERED.pack(len(payload), kind, durable, index, term), chain))
    summed = _SUMMED.pack(chain, len(payload), kind, durable, index, term)
    return struct.pack("<I", crc32(summed, number & 0xFFFFFFFF)) + summed + payload, chain


class Reader:
    """Reads the records of a segment in order. Afterwards, its attributes describe the end."""

    def __init__(self, data: bytes, number: int) -> None:
        """Raises ValueError if the header is wrong."""
        self._data = data
        self._seed = number & 0xFFFFFFFF
        self.chain = parse_header(data, number)
        self.offset = HEADER_SIZE  # position of the next record
        self.torn = False  # there are records further on that do not follow the last one
        self.damaged = False  # and one of them shows that the missing data had been on disk

    def __iter__(self) -> Iterator[Record]:
        data = self._data
        while (head := self._head(self.offset)) is not None:
            _, chain, length, kind, durable, index, term = head
            start = self.offset + HEAD_SIZE
            payload = data[start : start + length]
            covered = _COVERED.pack(length, kind, durable, index, term)
            if len(payload) != length or crc32(payload, crc32(covered, self.chain)) != chain:
                break
            self.offset, self.chain = start + length, chain
            yield Record(Kind(kind), index, term, payload)
        for mark in self._later():
            self.torn = True
            self.damaged = self.damaged or mark > self.offset

    def _head(self, offset: int) -> tuple[int, int, int, int, int, int, int] | None:
        """The head of a record at ``offset``, or None if there is no valid head of this segment."""
        if offset + HEAD_SIZE > len(self._data):
            return None
        head: tuple[int, int, int, int, int, int, int] = _HEAD.unpack_from(self._data, offset)
        if head[0] != crc32(self._data[offset + 4 : offset + HEAD_SIZE], self._seed) or head[3] not in _KINDS:
            return None
        return head

    def _later(self) -> Iterator[int]:
        """For each record found beyond the end: how much of the segment was durable when it was written."""
        end = self._end_of_data() + 3  # a kind is four bytes, and the last three of them are zero
        for kind in _KINDS.values():
            at = self._data.find(kind, self.offset + _KIND_AT, end)
            while at >= 0:
                head = self._head(at - _KIND_AT)
                if head is not None:
                    yield head[4]
                at = self._data.find(kind, at + 1, end)

    def _end_of_data(self) -> int:
        """Where the zeros begin that fill a new segment. A search through them would take most of a server's start."""
        end = len(self._data)
        while end > self.offset and self._data.endswith(_ZEROS, self.offset, end):
            end -= len(_ZEROS)
        return end
