"""The format of a segment, one file of the write-ahead log: a header followed by checksummed records.

A record has two CRC-32 checksums. The first covers only its header and is seeded with the segment's number. It finds
records beyond damaged data, and excludes those from an earlier use of the file. The second is a chain over all previous
records, across segments.

Each record also states how much of the segment was durable when it was written. Damage before such an offset is
corruption of acknowledged data. Damage after the last one is a torn write, which a power failure interrupted.
"""

import struct
from collections.abc import Iterator
from enum import IntEnum
from mmap import mmap
from typing import NamedTuple
from zlib import crc32

_MAGIC = b"CAVEWAL\x01"
_SEGMENT_HEADER = struct.Struct("<8sQII")  # magic, number, chain before the first record, checksum of these
# Header checksum, chain, payload length, kind, durable offset, index, term
_RECORD_HEADER = struct.Struct("<IIIIIQQ")
_CHECKSUMMED_FIELDS = struct.Struct("<IIIIQQ")
_CHAINED_FIELDS = struct.Struct("<IIIQQ")

SEGMENT_HEADER_BYTES = _SEGMENT_HEADER.size
RECORD_HEADER_BYTES = _RECORD_HEADER.size


class RecordKind(IntEnum):
    ENTRY = 1  # log entry; replaces any entry with the same index and all later ones
    BASE = 2  # an entry with which the log starts again
    VOTE = 3  # the current term; the payload is the node for which this node voted in it
    NEXT = 4  # the last record of a segment that is followed by another
    END = 5  # has no effect: it pads a flush, or shows that the last flush was complete when the log was closed


_KIND_BYTES = {kind.value: struct.pack("<I", kind) for kind in RecordKind}
_KIND_OFFSET = 12  # within a record header
_ZEROS = bytes(1 << 16)


class Record(NamedTuple):
    kind: RecordKind
    index: int  # type: ignore[assignment]  # shadows tuple.index
    term: int
    payload: bytes


class RecordHeader(NamedTuple):
    checksum: int
    chain: int
    length: int  # of the payload
    kind: int
    durable_offset: int
    index: int  # type: ignore[assignment]  # shadows tuple.index
    term: int


def encode_header(number: int, chain: int) -> bytes:
    """Encode the header of segment ``number``, whose checksum chain continues from ``chain``."""
    start = _SEGMENT_HEADER.pack(_MAGIC, number, chain, 0)[:-4]
    return start + struct.pack("<I", crc32(start))


def parse_header(data: bytes | mmap, number: int) -> int:
    """Validate the header of segment ``number``, and return the checksum chain before its first record. Raises
    ValueError."""
    if len(data) < SEGMENT_HEADER_BYTES:
        raise ValueError("it is truncated")
    magic, stored_number, chain, checksum = _SEGMENT_HEADER.unpack_from(data)
    if magic != _MAGIC or checksum != crc32(data[: SEGMENT_HEADER_BYTES - 4]):
        raise ValueError("its header is damaged")
    if stored_number != number:
        raise ValueError(f"its header identifies it as segment {stored_number:x}")
    return int(chain)


def encode_record(record: Record, number: int, chain: int, durable_offset: int) -> tuple[bytes, int]:
    """Encode ``record`` for segment ``number``, which is synced up to ``durable_offset``. Returns its bytes and the new
    checksum chain."""
    kind, index, term, payload = record
    chain = crc32(payload, crc32(_CHAINED_FIELDS.pack(len(payload), kind, durable_offset, index, term), chain))
    fields = _CHECKSUMMED_FIELDS.pack(chain, len(payload), kind, durable_offset, index, term)
    return struct.pack("<I", crc32(fields, number & 0xFFFFFFFF)) + fields + payload, chain


def parse_record_header(data: bytes | mmap, number: int, offset: int) -> RecordHeader | None:
    """Return the record header at ``offset``, or None if there is no valid one of segment ``number``."""
    if offset + RECORD_HEADER_BYTES > len(data):
        return None
    header = RecordHeader(*_RECORD_HEADER.unpack_from(data, offset))
    checksum = crc32(data[offset + 4 : offset + RECORD_HEADER_BYTES], number & 0xFFFFFFFF)
    return header if header.checksum == checksum and header.kind in _KIND_BYTES else None


def chain_after(chain: int, header: RecordHeader, payload: bytes) -> int:
    """Compute the checksum chain after a record, from the ``chain`` before it."""
    return crc32(payload, crc32(_CHAINED_FIELDS.pack(*header[2:]), chain))


def find_record_headers(data: bytes | mmap, number: int, start: int) -> Iterator[tuple[int, RecordHeader]]:
    """Search segment ``number`` from ``start`` on, and yield each valid record header with its offset, in any order."""
    end = len(data)
    # Skip the trailing zeros, because searching them would dominate the startup time.
    while end - len(_ZEROS) >= start and data[end - len(_ZEROS) : end] == _ZEROS:
        end -= len(_ZEROS)
    end += 3  # a kind is four bytes, and the last three of them are zero
    for kind in _KIND_BYTES.values():
        position = data.find(kind, start + _KIND_OFFSET, end)
        while position >= 0:
            if header := parse_record_header(data, number, position - _KIND_OFFSET):
                yield position - _KIND_OFFSET, header
            position = data.find(kind, position + 1, end)


class SegmentReader:
    """Iterates over the valid records of a segment. Afterwards, its attributes describe how the segment ends."""

    def __init__(self, data: bytes, number: int) -> None:
        """Raises ValueError if the header is wrong."""
        self._data = data
        self._number = number
        self.chain = parse_header(data, number)
        self.offset = SEGMENT_HEADER_BYTES  # position of the next record
        self.torn = False  # there are records further on that do not follow the last one
        self.damaged = False  # and one of them shows that the missing data had been on disk

    def __iter__(self) -> Iterator[Record]:
        """Yield records up to the first invalid one, then set ``torn`` and ``damaged`` from what follows it."""
        data = self._data
        while (header := parse_record_header(data, self._number, self.offset)) is not None:
            start = self.offset + RECORD_HEADER_BYTES
            payload = data[start : start + header.length]
            if len(payload) != header.length or chain_after(self.chain, header, payload) != header.chain:
                break
            self.offset, self.chain = start + header.length, header.chain
            yield Record(RecordKind(header.kind), header.index, header.term, payload)
        for _, later in find_record_headers(data, self._number, self.offset):
            self.torn = True
            self.damaged = self.damaged or later.durable_offset > self.offset
