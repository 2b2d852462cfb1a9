"""The log of a node. The write-ahead log contains all of it; the entries that other nodes may still need are also in
memory.

PySyncObj uses this class as its journal, so some methods have that library's names.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from threading import Condition
from typing import overload

from ....framework.errors import StoreError
from ..interface import Configuration
from . import commands
from .commands import Kind
from .wal import Entry, Wal


class Log:
    """The log is never empty: its first entry represents everything before it."""

    def __init__(
        self, wal: Wal, entries: Sequence[Entry], term: int, vote: str | None, applied: int, committed: Configuration
    ) -> None:
        """``committed``: the members at the entry ``applied``."""
        self.wal = wal
        self._entries = list(entries)
        self._term, self._vote = term, vote
        self.promising = False  # nothing may be sent until the log is on disk; reset after a flush
        self.dirty = False  # something was added that no flush includes yet
        self.on_disk = entries[-1].idx if entries else 0  # the last entry that this node will still have after a crash
        self._asked = self._written = 0  # numbers of flushes
        self._error: BaseException | None = None  # of a flush
        self._progress = Condition()  # for the three above
        self._applied = applied
        self.size = sum(len(entry.command) for entry in entries)  # bytes
        self._members = [committed]
        for entry in entries:
            self._note(entry)

    # What there is

    @property
    def first(self) -> int:
        return self._entries[0].idx

    @property
    def last(self) -> int:
        return self._entries[-1].idx

    @property
    def members(self) -> Configuration:
        """The newest members, committed or not. They are in force as soon as the entry exists (section 4.1 of the Raft
        dissertation)."""
        return self._members[-1]

    @property
    def agreed(self) -> Configuration:
        """The newest members that are committed and applied here."""
        return self._members[0]

    def term(self, index: int) -> int | None:
        """The term of the entry at ``index``; None if the log does not contain it."""
        at = index - self._entries[0].idx
        return self._entries[at].term if 0 <= at < len(self._entries) else None

    def part(self, start: int, size: int) -> list[Entry]:
        """The entries from ``start`` on: one, and as many more as fit into ``size`` bytes."""
        found: list[Entry] = []
        for at in range(start - self._entries[0].idx, len(self._entries)):
            entry = self._entries[at]
            size -= len(entry.command) + 32
            if size < 0 and found:
                break
            found.append(entry)
        return found

    @overload
    def __getitem__(self, at: int) -> Entry: ...

    @overload
    def __getitem__(self, at: slice) -> list[Entry]: ...

    def __getitem__(self, at: int | slice) -> Entry | list[Entry]:
        return self._entries[at]

    def __len__(self) -> int:
        return len(self._entries)

    # Changing it

    def add(self, command: bytes, index: int, term: int) -> None:
        entry = Entry(command, index, term)
        self.dirty = True
        self.wal.append(entry)
        self._entries.append(entry)
        self.size += len(command)
        self._note(entry)

    def deleteEntriesFrom(self, at: int) -> None:
        """Remove the entries from position ``at`` on. On disk, the entries that replace them show this. Only a
        replacement removes entries."""
        gone = self._entries[at:]
        del self._entries[at:]
        self.on_disk = min(self.on_disk, self.last)
        self.size -= sum(len(entry.command) for entry in gone)
        while gone and len(self._members) > 1 and self._members[-1].index >= gone[0].idx:
            self._members.pop()

    def compact(self, keep: int) -> None:
        """Drop the entries before ``keep`` from memory, and with the next flush from the disk."""
        at = min(keep - self.first, len(self._entries) - 1)
        if at <= 0:
            return
        self.size -= sum(len(entry.command) for entry in self._entries[:at])
        del self._entries[:at]

    def begin(self, index: int, term: int, committed: Configuration) -> None:
        """The log now starts with the state at ``index``."""
        entry = Entry(commands.NOTHING, index, term)
        self.dirty = True
        self.on_disk = index  # with that state
        self.wal.begin(entry)
        self._entries = [entry]
        self.size = len(entry.command)
        self._members = [committed]

    def committed(self, members: Configuration) -> None:
        """Record that these members are committed."""
        self._members = [members, *(other for other in self._members if other.index > members.index)]

    def _note(self, entry: Entry) -> None:
        if entry.command[0] == Kind.CONFIGURATION and entry.idx > self._members[0].index:
            self._members.append(commands.members(entry.command, entry.idx))

    # On disk

    def flushing(self) -> Callable[[], None]:
        """Return a function that writes to disk what was added until now. It can run on a thread, after the functions
        of earlier calls. Raises StoreError."""
        self._asked += 1
        self.dirty = False
        return partial(self._flush, self._asked, self.first, self.last)

    def _flush(self, number: int, first: int, last: int) -> None:
        try:
            self.wal.flush()
            self.wal.compact(first)
        except BaseException as error:
            self._reach(self._written, self.on_disk, error)
            raise
        self._reach(number, last)

    def close(self) -> None:
        """Write everything to disk, and close the write-ahead log. Raises StoreError."""
        try:
            self.wal.close()
        except BaseException as error:
            self._reach(self._written, self.on_disk, error)
            raise
        if self._error is None:
            self._reach(self._asked, self.last)

    def _reach(self, written: int, on_disk: int, error: BaseException | None = None) -> None:
        with self._progress:
            self._written, self.on_disk, self._error = written, on_disk, error
            self._progress.notify_all()

    @property
    def flushes(self) -> bool:
        """Whether a function of ``flushing`` has not ended yet."""
        return self._written != self._asked

    @property
    def written(self) -> bool:
        """Whether everything is on disk."""
        return not (self.dirty or self.flushes)

    def wait_for(self, index: int) -> None:
        """Wait until the entry ``index`` is on disk. Must not be called on the event loop. Raises StoreError."""
        with self._progress:
            self._progress.wait_for(lambda: self._error is not None or self.on_disk >= index)
            if self.on_disk < index:
                raise StoreError(str(self._error)) from self._error

    # What PySyncObj asks of a journal

    def setCurrentTerm(self, term: int, vote: str | None) -> None:
        if (term, vote) != (self._term, self._vote):
            self._term, self._vote = term, vote
            self.dirty = True
            self.wal.vote(term, vote or "")
            self.promising = True

    def getCurrentTerm(self) -> int:
        return self._term

    def getVotedForNodeId(self) -> str | None:
        return self._vote

    def setRaftCommitIndex(self, index: int) -> None:
        """Not stored. After a restart, the applied index is known to be committed, and the leader reports the rest."""

    def getRaftCommitIndex(self) -> int:
        return self._applied

    def onOneSecondTimer(self) -> None:
        """Nothing to do."""

    def _destroy(self) -> None:
        """Nothing to do: whoever opened the write-ahead log also closes it."""
