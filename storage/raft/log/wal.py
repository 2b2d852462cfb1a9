"""The write-ahead log on disk: a sequence of files, called segments, with records. One ``fdatasync`` makes everything
durable that was appended before.

Raft only works if a node never forgets what it has told the others: which entries it has stored, and for whom it has
voted. All of this is written to the log and synced before it is told. When the log is opened, it is checked. If the
last write was interrupted, its incomplete records are removed; nobody was told about them. Any other damage is an
error, because the missing records may be ones that the other nodes rely on.

Segments whose entries are no longer needed are deleted or reused, see ``compact``. The log therefore does not grow
forever.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from time import perf_counter
from typing import NamedTuple

from ....framework.errors import StoreError
from ....framework.records import dataclass
from .disk import Disk, File
from .segment import HEAD_SIZE, HEADER_SIZE, Kind, Reader, Record, encode, header

_log = logging.getLogger(__name__)

SEGMENT = 8 << 20
"""Size of a segment in bytes. A longer entry gets a segment of its own."""

_SPARES = ("spare", "spare2", "spare3")
"""Files of segments that are no longer needed. The next segments overwrite them, which is cheaper than to create new
files: these must be filled with zeros first."""
_MAKING = ("making", "preparing")  # new files that are being filled: for a write that waits, and in advance
_RETIRED = ("retired", "retired2", "retired3")
"""Files that will become spare ones as soon as their renaming is durable. Otherwise, a power failure could bring back
their old names, after they have been overwritten."""
_SUFFIX = ".wal"


class Entry(NamedTuple):
    """A log entry, with the fields in PySyncObj's order."""

    command: bytes
    idx: int
    term: int


@dataclass(slots=True)
class Recovered:
    """The contents of the log at start."""

    entries: list[Entry]
    term: int = 0
    vote: str = ""
    torn: bool = False  # the last write had been interrupted, and its incomplete records were removed


@dataclass(slots=True)
class Flush:
    """Duration of the last flush, in seconds."""

    write: float = 0.0
    sync: float = 0.0


class Wal:
    """Call ``append``, ``begin`` or ``vote``, then ``flush``, and only then tell other nodes. These three can be called
    while another thread does the rest."""

    def __init__(
        self,
        disk: Disk,
        segment: int = SEGMENT,
        later: Callable[[Callable[[], None]], None] | None = None,
        clock: Callable[[], float] = perf_counter,
    ) -> None:
        """``segment``: size of a segment in bytes. ``later``: runs functions in the background, one after another, for
        example to prepare the next segment."""
        self._disk = disk
        self._segment = segment
        self._clock = clock
        self._later = later or (lambda prepare: prepare())
        self._file: File | None = None
        self._number = 0
        self._offset = 0  # position of the next record
        self._durable = 0  # everything before this position is on disk
        self._chain = 0  # checksum of everything up to the last record, see ``segment.py``
        self._vote = Record(Kind.VOTE, 0, 0, b"")  # the last vote, with which every segment begins
        self._waiting: deque[Record] = deque()
        self._runs: list[tuple[int, int]] = []  # index of an entry, and the segment that has the entries from there on
        self._numbers: list[int] = []  # of the segments that are needed
        self._unneeded: deque[int] = deque()  # numbers of the segments that can be removed
        self._removing = False
        self._preparing = False
        self._prepared = 0  # the segment for which a successor was already prepared
        self._broken: OSError | None = None
        self.last = Flush()

    @property
    def dirty(self) -> bool:
        """Whether any appended records are not on disk yet."""
        return bool(self._waiting)

    @property
    def segments(self) -> int:
        return len(self._numbers)

    # Writing

    def append(self, entry: Entry) -> None:
        """Append an entry. Its index is at most one higher than the last. It replaces the entry with the same index and
        all later ones."""
        self._add(Record(Kind.ENTRY, entry.idx, entry.term, entry.command))

    def begin(self, entry: Entry) -> None:
        """Replace the whole log with this entry."""
        self._add(Record(Kind.BASE, entry.idx, entry.term, entry.command))

    def vote(self, term: int, vote: str) -> None:
        self._add(Record(Kind.VOTE, 0, term, vote.encode()))

    def flush(self) -> None:
        """Write all appended records to disk. Raises StoreError. After an error, every further call fails too."""
        self._check()
        if not self._waiting and self._durable == self._offset:
            return  # an earlier flush has included everything
        began = synced = self._clock()
        try:
            self._write()
            synced = self._clock()
            self._sync()
        except OSError as error:
            # Linux reports a failed sync only once. The next one could succeed although data was lost.
            self._broken = error
            self._check()
        self.last = Flush(synced - began, self._clock() - synced)

    def _check(self) -> None:
        """Raise StoreError if a flush has failed. Its cause tells whether the disk is only full."""
        if (error := self._broken) is not None:
            raise StoreError(f"the log of the cluster cannot be written: {error.strerror or error}") from error

    def compact(self, keep: int) -> None:
        """Remove the segments that only contain entries before the index ``keep``, in the background."""
        start = max((i for i, run in enumerate(self._runs) if run[0] <= keep), default=0)
        del self._runs[:start]
        if not self._runs:
            return
        while self._numbers[0] < self._runs[0][1]:
            self._unneeded.append(self._numbers.pop(0))
        if self._unneeded and not self._removing:
            self._removing = True
            self._later(self._remove)

    def _remove(self) -> None:
        """Delete or reuse the segments that are not needed, the oldest first. If this is interrupted, no segment is
        missing between two others, which would count as damage."""
        try:
            names = self._disk.names()
            free = [name for name in _SPARES[self._preparing :] if name not in names]
            retired: list[tuple[str, str]] = []
            while self._unneeded:
                name = _name(self._unneeded[0])
                if free and self._recyclable(name):
                    retired.append((_RETIRED[len(retired)], free.pop()))
                    self._disk.rename(name, retired[-1][0])
                else:
                    self._disk.remove(name)
                self._unneeded.popleft()
            self._disk.sync()
            for name, spare in retired:
                self._disk.rename(name, spare)
        except OSError as error:
            _log.warning("segments of the log that are not needed any more stay for now: %s", error)
        finally:
            self._removing = False

    def _recyclable(self, name: str) -> bool:
        """Whether a segment has the normal size, and was not enlarged for a long entry."""
        file = self._disk.open(name)
        file.close()
        return file.size == self._segment

    def close(self) -> None:
        """Write all appended records and close the log properly."""
        if self._file is None:
            return
        try:
            if self._broken is None:
                self._add(Record(Kind.END, 0, 0, b""))
                self.flush()
        finally:
            file, self._file = self._file, None  # the flush may have switched to another file
            file.close()

    def _add(self, record: Record) -> None:
        self._waiting.append(record)

    def _write(self) -> None:
        pieces: list[bytes] = []
        at = self._offset
        while self._waiting:
            record = self._waiting.popleft()
            need = HEAD_SIZE + len(record.payload)
            if at + need + HEAD_SIZE > self._opened().size:  # there must also be room for the last record, ``NEXT``
                self._put(pieces, at)
                self._turn(need)
                piece, self._chain = encode(self._vote, self._number, self._chain, self._durable)
                pieces, at = [piece], self._offset + len(piece)
            piece, self._chain = encode(record, self._number, self._chain, self._durable)
            pieces.append(piece)
            at += len(piece)
            self._place(record)
        self._put(pieces, at)

    def _put(self, pieces: list[bytes], end: int) -> None:
        if pieces:
            self._opened().write(b"".join(pieces), self._offset)
            self._offset = end

    def _sync(self) -> None:
        self._opened().sync()
        self._durable = self._offset
        if self._prepared == self._number or self._offset <= self._opened().size >> 1:
            return
        self._prepared = self._number
        if not self._preparing and self._spare() is None:
            self._preparing = True
            self._later(self._prepare)

    def _prepare(self) -> None:
        """Create the file of the next segment in advance. If this fails, it is tried again when the segment is needed,
        and ``flush`` then raises the error."""
        try:
            self._disk.create(_MAKING[1], self._segment).close()
            self._disk.rename(_MAKING[1], _SPARES[0])
        except OSError as error:
            _log.warning("the next segment of the log cannot be made ready: %s", error)
        finally:
            self._preparing = False

    def _turn(self, need: int) -> None:
        """Continue in a new segment with space for ``need`` bytes."""
        end, chain = encode(Record(Kind.NEXT, 0, 0, b""), self._number, self._chain, self._durable)
        following = self._make(self._number + 1, chain, need)
        file = self._opened()
        file.write(end, self._offset)
        file.sync()
        file.close()
        self._start(following, self._number + 1, chain)

    def _make(self, number: int, chain: int, need: int) -> File:
        size = max(self._segment, HEADER_SIZE + HEAD_SIZE + len(self._vote.payload) + need + HEAD_SIZE)
        spare = self._spare() if size == self._segment else None
        name = spare or _MAKING[0]
        file = self._disk.open(name) if spare else self._disk.create(name, size)
        file.write(header(number, chain), 0)
        file.sync()
        self._disk.rename(name, _name(number))
        self._disk.sync()
        return file

    def _spare(self) -> str | None:
        names = self._disk.names()
        return next((name for name in _SPARES if name in names), None)

    def _start(self, file: File, number: int, chain: int, offset: int = HEADER_SIZE) -> None:
        self._file, self._number, self._chain = file, number, chain
        self._offset = self._durable = offset
        if not self._numbers or self._numbers[-1] != number:
            self._numbers.append(number)

    def _place(self, record: Record) -> None:
        """Remember which segment has the entry, or which vote is the current one."""
        if record.kind is Kind.VOTE:
            self._vote = record
        elif record.kind is Kind.BASE:
            self._runs = [(record.idx, self._number)]
        elif record.kind is Kind.ENTRY:
            runs = self._runs
            while runs and runs[-1][0] >= record.idx:
                runs.pop()
            if not runs or runs[-1][1] != self._number:
                runs.append((record.idx, self._number))

    def _opened(self) -> File:
        if self._file is None:
            raise StoreError("the log of the cluster is closed")
        return self._file

    # Starting

    def open(self) -> Recovered:
        """Read the log, or create a new one. Raises StoreError that says what is wrong with it."""
        try:
            return self._recover()
        except OSError as error:
            reason = f"{error.filename}: {error.strerror}" if error.filename else str(error.strerror or error)
            if isinstance(error, PermissionError):
                reason += "; the server must run as the user to whom its data belongs"
            raise StoreError(f"the log of the cluster cannot be opened: {reason}") from error

    def _recover(self) -> Recovered:
        names = self._disk.names()
        for unfinished in (*_MAKING, *_RETIRED):
            if unfinished in names:
                self._disk.remove(unfinished)
        self._numbers = sorted(int(name.removesuffix(_SUFFIX), 16) for name in names if name.endswith(_SUFFIX))
        found = Recovered([])
        if not self._numbers:
            self._start(self._make(1, 0, 0), 1, 0)
            return found
        for before, number in zip(self._numbers, self._numbers[1:], strict=False):
            if number != before + 1:
                raise _damage(_name(before + 1), "it is missing, between others that are there")
        chain: int | None = None
        last = None
        for number in self._numbers:
            name = _name(number)
            try:
                reader = Reader(self._disk.read(name), number)
            except ValueError as error:
                raise _damage(name, str(error)) from None
            if chain is not None and reader.chain != chain:
                raise _damage(name, "it does not follow the one before it")
            kind = None
            self._number = number
            for kind, index, term, payload in reader:
                self._replay(found, name, Record(kind, index, term, payload))
            if reader.damaged:
                raise _damage(name, f"the record at byte {reader.offset}, which had been on disk, is not what it was")
            chain, last = reader.chain, reader
            if kind is not Kind.NEXT:
                break
        else:
            raise _damage(_name(self._numbers[-1] + 1), "it is missing, and the one before says that it was there")
        assert last is not None
        self._drop_unused(number)
        file = self._disk.open(_name(number))
        self._start(file, number, last.chain, last.offset)
        if last.torn:
            found.torn = True
            file.write(bytes(file.size - last.offset), last.offset)
            file.sync()
            _log.warning("%s: the end, which a crash had torn before it was acknowledged, was cut off", _name(number))
        return found

    def _drop_unused(self, number: int) -> None:
        """Remove the segment after ``number``, if there is one. A segment is created before the record ``NEXT`` is
        written to the previous one, so a crash can leave an empty segment. If there are several, or if it has records,
        ``NEXT`` was written and is now missing: the previous segment is damaged."""
        unused = self._numbers[self._numbers.index(number) + 1 :]
        if not unused:
            return
        try:
            records = list(Reader(self._disk.read(_name(unused[0])), unused[0]))
        except ValueError as error:
            raise _damage(_name(unused[0]), str(error)) from None
        if len(unused) > 1 or records:
            raise _damage(_name(number), "its end is missing, for others follow")
        self._disk.remove(_name(unused[0]))
        self._disk.sync()
        self._numbers.pop()

    def _replay(self, found: Recovered, name: str, record: Record) -> None:
        kind, index, term, payload = record
        entries = found.entries
        if kind is Kind.VOTE:
            found.term, found.vote = term, payload.decode()
            self._place(record)
            return
        if kind is Kind.BASE or (kind is Kind.ENTRY and entries and index <= entries[0].idx):
            entries.clear()
        elif kind is Kind.ENTRY:
            if entries and index > entries[-1].idx + 1:
                raise _damage(name, f"entry {index} follows entry {entries[-1].idx}")
            if entries:
                del entries[index - entries[0].idx :]
        else:
            return
        entries.append(Entry(payload, index, term))
        self._place(record)


def try_out(disk: Disk) -> None:
    """Raise OSError if there is no space for another segment."""
    disk.create(_MAKING[1], SEGMENT).close()
    disk.remove(_MAKING[1])


def _name(number: int) -> str:
    return f"{number:016x}{_SUFFIX}"


def _damage(name: str, what: str) -> StoreError:
    return StoreError(
        f"{name} of the log of the cluster is damaged: {what}. This node must not go on with less than it has promised"
        " to others: remove it from the cluster, empty its directory and let it join anew, or restore a snapshot"
    )
