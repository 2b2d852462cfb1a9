"""Reads everything that is left of a damaged write-ahead log, without changing it.

``Wal`` stops at the first invalid record. This module continues after it: the header of each record has its own
checksum, and contains the checksum chain against which the next record is verified. CRC-32 also locates a single
flipped bit, so such a record is corrected.
"""

from collections.abc import Callable, Iterator
from dataclasses import field
from mmap import mmap
from typing import NamedTuple
from zlib import crc32

from ...common.records import record_class
from ..raft.log.segment import (
    RECORD_HEADER_BYTES,
    SEGMENT_HEADER_BYTES,
    Record,
    RecordHeader,
    RecordKind,
    chain_after,
    find_record_headers,
    parse_header,
    parse_record_header,
)
from ..raft.log.wal import Entry, segment_name
from .bit_flips import flip_bit

_CRC_POLYNOMIAL = 0xEDB88320
_MAX_CORRECTED_BYTES = 64 << 10
"""In a payload of this size, the chance that other damage looks like one flipped bit is 1 in 8,000."""


class SegmentData(NamedTuple):
    """The content of a segment. It has zeros in the ranges of bytes that the disk could not read."""

    content: bytes | mmap
    unreadable: list[range]


@record_class(frozen=True, slots=True)
class LogDamage:
    """A problem in the segment file ``name``. ``corrected``: nothing is lost."""

    name: str
    description: str
    corrected: bool = False


@record_class(slots=True)
class SalvagedLog:
    """The readable contents of a log. ``entries`` is ordered by index, and may have gaps."""

    entries: dict[int, Entry] = field(default_factory=dict)
    term: int = 0
    voted_for: str = ""
    damage: list[LogDamage] = field(default_factory=list)
    end_is_lost: bool = False
    """Entries after the last readable one may have been acknowledged."""
    last_written_index: int = 0
    """The index of the last entry, even if only its header is readable."""
    restarted_at: int = 0
    """The last index at which the log does not continue the entries before it."""
    damaged_records_after: set[int] = field(default_factory=set)
    """The indexes of the entries that a damaged record follows."""

    def breaks_off_at(self, index: int) -> bool:
        """Return whether the entry after ``index`` is absent, and no damaged record takes its place."""
        return index in self.entries and index + 1 not in self.entries and index not in self.damaged_records_after

    def missing_after(self, index: int) -> int:
        """Count the entries after ``index`` that are known to be lost."""
        return max(self.last_written_index - index, 0) - sum(1 for readable in self.entries if readable > index)

    def has_everything_after(self, index: int) -> bool:
        """Return whether the log reaches ``index``, and every later entry is readable."""
        return not self.end_is_lost and self.last_written_index >= index and not self.missing_after(index)


def salvage_segments(numbers: list[int], read: Callable[[str], SegmentData]) -> Iterator[SalvagedLog]:
    """Yield one growing log after each of these segments, and at the end. A torn write at the end is no damage."""
    log = SalvagedLog()
    expected_number = chain = None
    for number in numbers:
        if expected_number is not None and number != expected_number:
            _record_loss(log, expected_number, "it is missing")
        try:
            data = read(segment_name(number))
        except PermissionError:
            raise
        except OSError as error:
            _record_loss(log, number, f"it cannot be read: {error.strerror}")
            expected_number = None
            continue
        chain = _SegmentSalvage(log, data, number).run(chain if number == expected_number else None)
        continues = chain is not None
        if not continues and number != numbers[-1] and _has_records(read, number + 1, numbers):
            _record_loss(log, number, "its end is missing, although later segments exist")
        expected_number = number + 1 if continues else None
        yield log
    if expected_number is not None:
        _record_loss(log, expected_number, "it is missing, although the previous segment refers to it")
    yield log


def _has_records(read: Callable[[str], SegmentData], number: int, numbers: list[int]) -> bool:
    """Return whether the log continues in segment ``number``. A crash during a rollover leaves an empty last one."""
    if number != numbers[-1]:
        return True
    try:
        return any(find_record_headers(read(segment_name(number)).content, number, SEGMENT_HEADER_BYTES))
    except OSError:
        return True


def _record_loss(log: SalvagedLog, number: int, description: str) -> None:
    """Note that an unknown number of records is lost here. The next readable entry shows how many."""
    log.damage.append(LogDamage(segment_name(number), description))
    log.end_is_lost = True


class _SegmentSalvage:
    """Adds the records of one segment to a ``SalvagedLog``."""

    def __init__(self, log: SalvagedLog, data: SegmentData, number: int) -> None:
        self._log, self._number = log, number
        self._data, self._unreadable = data
        self._chain: int | None = None  # None if the previous record is unreadable

    def run(self, previous_chain: int | None) -> int | None:
        """Read the segment. If it ends with a NEXT record, return the checksum chain for the next segment."""
        if self._unreadable:
            self._note(f"the disk cannot read the block at byte {self._unreadable[0].start}")
        try:
            self._chain = parse_header(self._data, self._number)
            if previous_chain not in (None, self._chain):
                self._log.restarted_at = self._log.last_written_index + 1
                self._note("it does not continue the previous segment")
        except ValueError as error:
            self._chain = previous_chain
            self._note(str(error), corrected=len(self._data) >= SEGMENT_HEADER_BYTES)
        offset = SEGMENT_HEADER_BYTES
        while True:
            header = parse_record_header(self._data, self._number, offset) or self._corrected_header(offset)
            end = offset + RECORD_HEADER_BYTES + (header.length if header else 0)
            if end > len(self._data):  # the writer always leaves space for a NEXT record
                _record_loss(self._log, self._number, f"it is truncated at byte {len(self._data)}")
                return None
            payload = None if header is None else self._verified_payload(header, offset)
            if header is not None and payload is not None:
                if header.kind == RecordKind.NEXT:
                    return header.chain
                self._replay(Record(RecordKind(header.kind), header.index, header.term, payload))
                offset, self._chain = end, header.chain
                continue
            later = sorted(find_record_headers(self._data, self._number, end if header else offset + 1))
            if not any(found.durable_offset > offset or found.kind == RecordKind.NEXT for _, found in later):
                if any(block.start < end and offset < block.stop for block in self._unreadable):
                    _record_loss(self._log, self._number, f"the disk cannot read the record at byte {offset}")
                return None  # the end of the log, or a write that was torn before it was acknowledged
            description = f"the record at byte {offset} has changed since it was written"
            self._log.damaged_records_after.add(self._log.last_written_index)
            if header is None:
                _record_loss(self._log, self._number, description)
                offset, self._chain = later[0][0], None
            else:
                self._note(description)
                if header.kind in (RecordKind.ENTRY, RecordKind.BASE):
                    self._truncate_for(RecordKind(header.kind), header.index)
                offset, self._chain = end, header.chain

    def _note(self, description: str, *, corrected: bool = False) -> None:
        self._log.damage.append(LogDamage(segment_name(self._number), description, corrected))

    def _corrected_header(self, offset: int) -> RecordHeader | None:
        """Return the record header at ``offset`` if flipping one bit makes the record valid.

        The payload has to match too. In a recycled file, the header of an old record can be one bit away from valid.
        """
        start = offset + RECORD_HEADER_BYTES
        stored = self._data[offset:start]
        for bit in range(len(stored) * 8):
            header = parse_record_header(flip_bit(stored, bit), self._number, 0)
            if header is None or self._chain is None:
                continue
            if chain_after(self._chain, header, self._data[start : start + header.length]) == header.chain:
                self._note(f"the record at byte {offset} has a flipped bit", corrected=True)
                return header
        return None

    def _verified_payload(self, header: RecordHeader, offset: int) -> bytes | None:
        """Return the payload of the record at ``offset``, corrected if necessary, or None if it is damaged."""
        start = offset + RECORD_HEADER_BYTES
        payload = self._data[start : start + header.length]
        if self._chain is None:
            # The checksum covers the previous record's, which is lost. The damage ended before this record's header,
            # and the values in the payload are authenticated when they are decrypted.
            return payload
        syndrome = chain_after(self._chain, header, payload) ^ header.chain
        if not syndrome:
            return payload
        bit = _locate_flipped_bit(syndrome, len(payload))
        if bit is None:
            return None
        self._note(f"the record at byte {offset} has a flipped bit", corrected=True)
        return flip_bit(payload, bit)

    def _replay(self, record: Record) -> None:
        log = self._log
        if record.kind is RecordKind.VOTE:
            log.term, log.voted_for = record.term, record.payload.decode(errors="replace")
        elif record.kind is not RecordKind.END:
            self._truncate_for(record.kind, record.index)
            log.entries[record.index] = Entry(record.payload, record.index, record.term)

    def _truncate_for(self, kind: RecordKind, index: int) -> None:
        """Remove the entries that a record for ``index`` replaces, and make it the end of the log."""
        log = self._log
        while log.entries and (kind is RecordKind.BASE or next(reversed(log.entries)) >= index):
            log.entries.popitem()
        log.restarted_at = index if kind is RecordKind.BASE else log.restarted_at
        log.last_written_index, log.end_is_lost = index, False


def _locate_flipped_bit(syndrome: int, length: int) -> int | None:
    """Return the one bit of a payload of ``length`` bytes that changes its CRC-32 by ``syndrome``, or None.

    CRC-32 is linear, so the change depends only on the bit's distance from the end. Each step of the loop moves that
    bit one position towards the start.
    """
    if length > _MAX_CORRECTED_BYTES:
        return None
    change = crc32(b"\x80") ^ crc32(b"\x00")
    for bit in reversed(range(length * 8)):
        if change == syndrome:
            return bit
        change = change >> 1 ^ (_CRC_POLYNOMIAL if change & 1 else 0)
    return None
