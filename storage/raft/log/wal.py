"""The write-ahead log (WAL): records in a sequence of files called segments. One ``fdatasync`` makes everything durable
that was appended before it.

Raft is safe only if a node never forgets the entries that it has acknowledged and the votes that it has cast. At
startup, a torn write at the end is truncated, because it was never acknowledged. Any other damage is an error, because
other nodes may rely on the missing records.

Each flush is padded to the end of a block. Flash without power protection can destroy the whole block that it is
writing, which must therefore not contain an earlier, acknowledged record.

Segments whose entries are compacted are deleted or recycled.
"""

import fnmatch
import logging
from collections import deque
from collections.abc import Callable
from time import perf_counter
from typing import NamedTuple

from ....common.errors import StorageDamaged, StoreError
from ....common.records import record_class
from .disk import Disk, File
from .segment import (
    RECORD_HEADER_BYTES,
    SEGMENT_HEADER_BYTES,
    Record,
    RecordKind,
    SegmentReader,
    encode_header,
    encode_record,
)

_log = logging.getLogger(__name__)

SEGMENT_BYTES = 8 << 20
"""A larger entry gets a segment of its own."""
BLOCK_BYTES = 4096

REPAIR_HINT = "`caveau operator repair` salvages a single node, and has advice for a member of a cluster"

_SPARE_NAMES = ("spare", "spare2", "spare3")
"""Files for the next segments. Overwriting an obsolete segment is cheaper than filling a new file with zeros."""
_CREATING_NAME = "making"  # a new file that a flush is waiting for
_PREALLOCATING_NAME = "preparing"  # a new file that is filled in advance
_RETIRED_NAMES = ("retired", "retired2", "retired3")
"""Obsolete segments that become spares once their renaming is durable. Otherwise, a power failure could bring back an
old name for a file that was already overwritten."""
UNUSED_SEGMENT_NAMES = (*_SPARE_NAMES, *_RETIRED_NAMES, _PREALLOCATING_NAME)
SEGMENT_SUFFIX = ".wal"
SEGMENT_PATTERN = "[0-9a-f]" * 16 + SEGMENT_SUFFIX  # the directory may also have files of its owner
INCOMPLETE_MARKER = "recovering"
"""The file whose presence shows that the WAL may lack acknowledged records, until the node has recovered them from its
peers."""


class Entry(NamedTuple):
    """A log entry, with the fields in PySyncObj's order."""

    command: bytes
    index: int  # type: ignore[assignment]  # shadows tuple.index
    term: int


@record_class(slots=True)
class Recovered:
    """The contents of the WAL at startup."""

    entries: list[Entry]
    term: int = 0
    voted_for: str = ""
    torn: bool = False  # the last write had been interrupted, and its incomplete records were removed


@record_class(slots=True)
class FlushTimings:
    """The durations of the two phases of a flush."""

    write_seconds: float = 0.0
    sync_seconds: float = 0.0


class Wal:
    """``append``, ``reset`` and ``save_vote`` only queue records, and are safe while another thread runs ``flush``."""

    def __init__(
        self,
        disk: Disk,
        segment_bytes: int = SEGMENT_BYTES,
        run_later: Callable[[Callable[[], None]], None] | None = None,
        clock: Callable[[], float] = perf_counter,
    ) -> None:
        """``run_later`` runs maintenance functions in the background, one at a time. By default they run inline."""
        self._disk = disk
        self._segment_bytes = segment_bytes
        self._clock = clock
        self._run_later = run_later or (lambda prepare: prepare())
        self._file: File | None = None
        self._segment_number = 0
        self._offset = 0  # position of the next record
        self._durable_offset = 0  # everything before this position is on disk
        self._chain = 0  # checksum of everything up to the last record, see ``segment.py``
        self._vote = Record(RecordKind.VOTE, 0, 0, b"")  # the last vote, with which every segment begins
        self._queue: deque[Record] = deque()
        self._runs: list[tuple[int, int]] = []  # first index and segment number of each run of entries
        self._segment_numbers: list[int] = []  # of the segments in use
        self._obsolete_segments: deque[int] = deque()
        self._removing = False
        self._preallocating = False
        self._preallocated_after = 0  # the last segment whose successor was considered
        self._write_error: OSError | None = None
        self._must_roll_over = False
        self._erase_before = 0  # earlier segments are neither recycled nor retained
        self.retain: Callable[[str], bool] = lambda name: False
        """Is offered each obsolete segment, and returns whether it has taken the file away."""
        self.last_flush = FlushTimings()
        self.durable_end = (0, 0)
        """The segment number and the offset up to which the log is on disk. Any thread can read the pair."""
        self.is_incomplete = False
        """Whether ``INCOMPLETE_MARKER`` exists."""

    @property
    def dirty(self) -> bool:
        """Whether any records are queued."""
        return bool(self._queue)

    @property
    def segments(self) -> int:
        """The number of segments in use."""
        return len(self._segment_numbers)

    @property
    def first_segment(self) -> int:
        """The number of the oldest segment that compaction has not released. The log must have been opened."""
        return self._segment_numbers[0]

    def uses_segment(self, number: int) -> bool:
        """Return whether the log is open, and still needs a segment that it has written. Any thread can call this."""
        return self._file is not None and number >= self.first_segment

    # Writing

    def append(self, entry: Entry) -> None:
        """Queue an entry, whose index is at most one above the last. It replaces any entries from that index on."""
        self._enqueue(Record(RecordKind.ENTRY, entry.index, entry.term, entry.command))

    def reset(self, entry: Entry) -> None:
        """Queue a record that replaces the whole log with this entry."""
        self._enqueue(Record(RecordKind.BASE, entry.index, entry.term, entry.command))

    def save_vote(self, term: int, voted_for: str) -> None:
        """Queue the current term and the vote in it, which is empty if the node has not voted."""
        self._enqueue(Record(RecordKind.VOTE, 0, term, voted_for.encode()))

    def flush(self) -> None:
        """Write and sync the queued records. Raises StoreError, and after one failure does so on every call."""
        self._raise_if_failed()
        if not self._queue and self._durable_offset == self._offset:
            return  # an earlier flush has included everything
        started_at = written_at = self._clock()
        try:
            self._write_queued()
            written_at = self._clock()
            self._sync()
        except OSError as error:
            # Linux reports a failed sync only once. The next one could succeed although data was lost.
            self._write_error = error
            self._raise_if_failed()
        self.last_flush = FlushTimings(written_at - started_at, self._clock() - written_at)

    def start_again(self, entry: Entry) -> int:
        """Durably replace the log with ``entry`` in a new segment, and return its number. Raises StoreError."""
        self.flush()
        self._must_roll_over = True
        self.reset(entry)
        self.flush()
        return self._segment_number

    def begin_erasure(self) -> None:
        """Continue in a new file, so that ``finish_erasure`` can delete every record that was written until now.

        Neither method may overlap with a flush or a maintenance function. Both raise StoreError and OSError.
        """
        self.flush()
        probe_free_space(self._disk)  # a failed rollover would stop the node
        for name in {*_SPARE_NAMES, *_RETIRED_NAMES}.intersection(self._disk.names()):
            self._disk.remove(name)
        self._must_roll_over = True
        self._enqueue(self._vote)
        self.flush()
        self._erase_before = self._segment_number

    def must_erase(self, segment: int) -> bool:
        """Return whether a segment is from before ``begin_erasure``."""
        return segment < self._erase_before

    def finish_erasure(self, first_index: int) -> bool:
        """Compact the log immediately, and return whether all segments from before ``begin_erasure`` are deleted."""
        self.compact(first_index)
        self._remove_obsolete()
        self._disk.sync()  # its last sync may have failed
        return not self.must_erase(self.first_segment) and not self._obsolete_segments

    def _raise_if_failed(self) -> None:
        """Raise StoreError if a flush has failed. Its cause shows whether the disk is merely full."""
        if (error := self._write_error) is not None:
            raise StoreError(f"the Raft log cannot be written: {error.strerror or error}") from error

    def set_incomplete(self, is_incomplete: bool) -> None:
        """Durably create or remove ``INCOMPLETE_MARKER``. Raises OSError."""
        if is_incomplete:
            mark_incomplete(self._disk)
        elif INCOMPLETE_MARKER in self._disk.names():
            self._disk.remove(INCOMPLETE_MARKER)
            self._disk.sync()
        self.is_incomplete = is_incomplete

    def compact(self, first_index: int) -> None:
        """Remove the segments that contain only entries before ``first_index``, in the background."""
        start = max((position for position, run in enumerate(self._runs) if run[0] <= first_index), default=0)
        del self._runs[:start]
        if not self._runs:
            return
        while self._segment_numbers[0] < self._runs[0][1]:
            self._obsolete_segments.append(self._segment_numbers.pop(0))
        if self._obsolete_segments and not self._removing:
            self._removing = True
            self._run_later(self._remove_obsolete)

    def _remove_obsolete(self) -> None:
        """Delete or recycle the obsolete segments. The oldest goes first, so that an interruption leaves no gap, which
        would look like corruption. Errors are only logged."""
        try:
            # A file system need not store removals in their order, so at most one may be unsynced. An earlier attempt
            # or process may have left one.
            self._disk.sync()
            names = self._disk.names()
            free_names = [name for name in _SPARE_NAMES[self._preallocating :] if name not in names]
            retired: list[tuple[str, str]] = []
            while self._obsolete_segments:
                name = segment_name(self._obsolete_segments[0])
                if self.must_erase(self._obsolete_segments[0]) and name in names:
                    self._disk.remove(name)
                elif self.retain(name):
                    pass
                elif free_names and self._is_recyclable(name):
                    retired.append((_RETIRED_NAMES[len(retired)], free_names.pop()))
                    self._disk.rename(name, retired[-1][0])
                else:
                    self._disk.remove(name)
                self._obsolete_segments.popleft()
                self._disk.sync()
            for name, spare in retired:
                self._disk.rename(name, spare)
        except OSError as error:
            _log.warning("failed to remove obsolete Raft log segments: %s", error)
        finally:
            self._removing = False

    def _is_recyclable(self, name: str) -> bool:
        """Whether a segment has the normal size, and was not enlarged for a long entry."""
        file = self._disk.open(name)
        file.close()
        return file.size == self._segment_bytes

    def close(self) -> None:
        """Flush the queued records with an END record, unless a flush has failed, and close the file."""
        if self._file is None:
            return
        try:
            if self._write_error is None:
                self._enqueue(Record(RecordKind.END, 0, 0, b""))
                self.flush()
        finally:
            file, self._file = self._file, None  # the flush may have switched to another file
            file.close()

    def _enqueue(self, record: Record) -> None:
        self._queue.append(record)

    def _write_queued(self) -> None:
        """Encode and write the queued records without syncing, and roll over to a new segment whenever one is full."""
        encoded_records: list[bytes] = []
        offset = self._offset
        while self._queue:
            record = self._queue.popleft()
            record_bytes = RECORD_HEADER_BYTES + len(record.payload)
            if self._size_for(offset + record_bytes) > self._active_file().size or self._must_roll_over:
                self._must_roll_over = False
                self._write_records(encoded_records, offset)
                self._roll_over(record_bytes)
                encoded, self._chain = encode_record(
                    self._vote, self._segment_number, self._chain, self._durable_offset
                )
                encoded_records, offset = [encoded], self._offset + len(encoded)
            encoded, self._chain = encode_record(record, self._segment_number, self._chain, self._durable_offset)
            encoded_records.append(encoded)
            offset += len(encoded)
            self._track_record(record)
        if padding_bytes := self._padding_after(offset):
            # A reader skips an END record, but takes a gap or an unknown kind of record for damage.
            padding = Record(RecordKind.END, 0, 0, bytes(padding_bytes - RECORD_HEADER_BYTES))
            encoded, self._chain = encode_record(padding, self._segment_number, self._chain, self._durable_offset)
            encoded_records.append(encoded)
        self._write_records(encoded_records, offset + padding_bytes)

    def _padding_after(self, offset: int) -> int:
        """Return the size of the record that reaches from ``offset`` to the start of a block, or 0 for none."""
        # Simulations use smaller segments, which padding would fill with a few flushes.
        gap = -offset % BLOCK_BYTES if self._segment_bytes >= SEGMENT_BYTES else 0
        return gap + BLOCK_BYTES if 0 < gap < RECORD_HEADER_BYTES else gap

    def _size_for(self, end: int) -> int:
        """Return the size of a segment that has space for records up to ``end``, their padding and a NEXT record."""
        return end + self._padding_after(end) + RECORD_HEADER_BYTES

    def _write_records(self, encoded_records: list[bytes], end: int) -> None:
        """Write encoded records at the current offset with one system call, and advance the offset to ``end``."""
        if encoded_records:
            self._active_file().write(b"".join(encoded_records), self._offset)
            self._offset = end

    def _sync(self) -> None:
        """Sync the active segment. Once it is half full, preallocate the next one in the background if there is no
        spare."""
        self._active_file().sync()
        self._durable_offset = self._offset
        self.durable_end = self._segment_number, self._offset
        if self._preallocated_after == self._segment_number or self._offset <= self._active_file().size >> 1:
            return
        self._preallocated_after = self._segment_number
        if not self._preallocating and self._find_spare() is None:
            self._preallocating = True
            self._run_later(self._preallocate)

    def _preallocate(self) -> None:
        """Create a spare file for the next segment. If this fails, ``flush`` tries again when it needs the segment."""
        try:
            self._disk.create(_PREALLOCATING_NAME, self._segment_bytes).close()
            self._disk.rename(_PREALLOCATING_NAME, _SPARE_NAMES[0])
        except OSError as error:
            _log.warning("failed to preallocate the next Raft log segment: %s", error)
        finally:
            self._preallocating = False

    def _roll_over(self, record_bytes: int) -> None:
        """Create the next segment with space for ``record_bytes``, end the active one with a NEXT record, and
        switch."""
        end, chain = encode_record(
            Record(RecordKind.NEXT, 0, 0, b""), self._segment_number, self._chain, self._durable_offset
        )
        next_file = self._create_segment(self._segment_number + 1, chain, record_bytes)
        file = self._active_file()
        file.write(end, self._offset)
        file.sync()
        file.close()
        self._activate_segment(next_file, self._segment_number + 1, chain)

    def _create_segment(self, number: int, chain: int, record_bytes: int) -> File:
        """Durably create segment ``number`` with its header and space for ``record_bytes``, from a spare file if
        possible."""
        size = max(
            self._segment_bytes,
            self._size_for(SEGMENT_HEADER_BYTES + RECORD_HEADER_BYTES + len(self._vote.payload) + record_bytes),
        )
        spare = self._find_spare() if size == self._segment_bytes else None
        name = spare or _CREATING_NAME
        file = self._disk.open(name) if spare else self._disk.create(name, size)
        file.write(encode_header(number, chain), 0)
        file.sync()
        self._disk.rename(name, segment_name(number))
        self._disk.sync()
        return file

    def _find_spare(self) -> str | None:
        """Return the name of an existing spare file, or None."""
        names = self._disk.names()
        return next((name for name in _SPARE_NAMES if name in names), None)

    def _activate_segment(self, file: File, number: int, chain: int, offset: int = SEGMENT_HEADER_BYTES) -> None:
        """Make ``file`` the segment to which records are written, starting at ``offset``."""
        self._file, self._segment_number, self._chain = file, number, chain
        self._offset = self._durable_offset = offset
        self.durable_end = number, offset
        if not self._segment_numbers or self._segment_numbers[-1] != number:
            self._segment_numbers.append(number)

    def _track_record(self, record: Record) -> None:
        """Remember which segment holds an entry, for compaction, or remember the latest vote."""
        if record.kind is RecordKind.VOTE:
            self._vote = record
        elif record.kind is RecordKind.BASE:
            self._runs = [(record.index, self._segment_number)]
        elif record.kind is RecordKind.ENTRY:
            runs = self._runs
            while runs and runs[-1][0] >= record.index:
                runs.pop()
            if not runs or runs[-1][1] != self._segment_number:
                runs.append((record.index, self._segment_number))

    def _active_file(self) -> File:
        """Return the file of the active segment. Raises StoreError if the WAL is closed."""
        if self._file is None:
            raise StoreError("the Raft log is closed")
        return self._file

    # Starting

    def open(self) -> Recovered:
        """Recover the WAL, or create an empty one. Raises StoreError if it is corrupt or unreadable."""
        try:
            return self._recover()
        except OSError as error:
            reason = f"{error.filename}: {error.strerror}" if error.filename else str(error.strerror or error)
            if isinstance(error, PermissionError):
                reason += "; the server must run as the user that owns its data"
            raise StoreError(f"the Raft log cannot be opened: {reason}") from error

    def _recover(self) -> Recovered:
        """Verify and replay all segments, erase a torn write at the end, and activate the last segment."""
        names = self._disk.names()
        self.is_incomplete = INCOMPLETE_MARKER in names
        for unfinished in (_CREATING_NAME, _PREALLOCATING_NAME, *_RETIRED_NAMES):
            if unfinished in names:
                self._disk.remove(unfinished)
        self._segment_numbers = sorted(int(name.split(".")[0], 16) for name in fnmatch.filter(names, SEGMENT_PATTERN))
        recovered = Recovered([])
        if not self._segment_numbers:
            self._activate_segment(self._create_segment(1, 0, 0), 1, 0)
            return recovered
        for previous, number in zip(self._segment_numbers, self._segment_numbers[1:], strict=False):
            if number != previous + 1:
                raise _corruption_error(
                    segment_name(previous + 1), "it is missing, although earlier and later segments exist"
                )
        chain: int | None = None
        last_reader = None
        for number in self._segment_numbers:
            name = segment_name(number)
            try:
                reader = SegmentReader(self._disk.read(name), number)
            except ValueError as error:
                raise _corruption_error(name, str(error)) from None
            if chain is not None and reader.chain != chain:
                raise _corruption_error(name, "it does not continue the previous segment")
            kind = None
            self._segment_number = number
            for kind, index, term, payload in reader:
                self._replay(recovered, name, Record(kind, index, term, payload))
            if reader.damaged:
                raise _corruption_error(name, f"the record at byte {reader.offset} has changed since it was written")
            chain, last_reader = reader.chain, reader
            if kind is not RecordKind.NEXT:
                break
        else:
            raise _corruption_error(
                segment_name(self._segment_numbers[-1] + 1),
                "it is missing, although the previous segment refers to it",
            )
        assert last_reader is not None
        self._remove_empty_successor(number)
        file = self._disk.open(segment_name(number))
        self._activate_segment(file, number, last_reader.chain, last_reader.offset)
        if last_reader.torn:
            recovered.torn = True
            file.write(bytes(file.size - last_reader.offset), last_reader.offset)
            _log.warning("%s: truncated an incomplete, unacknowledged write left by a crash", segment_name(number))
        # A killed process may have left its last records only in the page cache, and this node will acknowledge them.
        file.sync()
        return recovered

    def _remove_empty_successor(self, number: int) -> None:
        """Remove an empty segment after ``number``, which a crash during a rollover can leave behind. If it has records
        or successors, then segment ``number`` has lost its NEXT record, and this raises StoreError."""
        unused = self._segment_numbers[self._segment_numbers.index(number) + 1 :]
        if not unused:
            return
        try:
            records = list(SegmentReader(self._disk.read(segment_name(unused[0])), unused[0]))
        except ValueError as error:
            raise _corruption_error(segment_name(unused[0]), str(error)) from None
        if len(unused) > 1 or records:
            raise _corruption_error(segment_name(number), "it is truncated, although later segments exist")
        self._disk.remove(segment_name(unused[0]))
        self._disk.sync()
        self._segment_numbers.pop()

    def _replay(self, recovered: Recovered, name: str, record: Record) -> None:
        """Apply one record of the segment ``name`` to ``recovered``. Raises StoreError if the indexes have a gap."""
        kind, index, term, payload = record
        entries = recovered.entries
        if kind is RecordKind.VOTE:
            recovered.term, recovered.voted_for = term, payload.decode()
            self._track_record(record)
            return
        if kind is RecordKind.BASE or (kind is RecordKind.ENTRY and entries and index <= entries[0].index):
            entries.clear()
        elif kind is RecordKind.ENTRY:
            if entries and index > entries[-1].index + 1:
                raise _corruption_error(name, f"entry {index} follows entry {entries[-1].index}")
            if entries:
                del entries[index - entries[0].index :]
        else:
            return
        entries.append(Entry(payload, index, term))
        self._track_record(record)


def mark_incomplete(disk: Disk) -> None:
    """Durably create ``INCOMPLETE_MARKER``. Raises OSError."""
    disk.create(INCOMPLETE_MARKER, 0).close()
    disk.sync()


def probe_free_space(disk: Disk) -> None:
    """Create and remove a file of the size of a segment. Raises OSError if the disk has no space for it."""
    disk.create(_PREALLOCATING_NAME, SEGMENT_BYTES).close()
    disk.remove(_PREALLOCATING_NAME)


def segment_name(number: int) -> str:
    return f"{number:016x}{SEGMENT_SUFFIX}"


def _corruption_error(name: str, problem: str) -> StoreError:
    """Build the error for a damaged segment, with instructions for the operator."""
    return StorageDamaged(f"{name} of the Raft log is damaged: {problem}. {REPAIR_HINT}")
