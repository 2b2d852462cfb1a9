"""A node's persistent state (figure 2): its log, its current term and its vote. The entries that are not compacted are
in memory, and every change is also queued in the write-ahead log."""

from collections.abc import Callable, Sequence
from functools import partial
from threading import Condition

from ....common.errors import StoreError
from ..interface import Configuration
from . import commands
from .commands import EntryKind
from .wal import Entry, Wal

_ENTRY_OVERHEAD_BYTES = 32  # allowance for the index, the term and the framing in a message


class RaftLog:
    """The log is never empty: its first entry is already applied, and stands for everything before it."""

    def __init__(
        self,
        wal: Wal,
        entries: Sequence[Entry],
        current_term: int,
        voted_for: str | None,
        last_applied: int,
        applied_configuration: Configuration,
    ) -> None:
        self.wal = wal
        self.entries = list(entries)
        """Read-only for other classes."""
        self.current_term, self.voted_for = current_term, voted_for
        self.last_applied = last_applied
        """The last entry that is applied and reported to the listener. The state machine may be further ahead, on
        another thread."""
        self.size_bytes = sum(len(entry.command) for entry in entries)
        self.dirty = False
        """There are changes that no flush covers yet."""
        self.must_sync_before_sending = False
        """The term, the vote or a configuration change is not durable, so even a leader's messages have to wait."""
        self.durable_index = entries[-1].index if entries else 0
        """The last entry that survives a crash."""
        self.on_durable: Callable[[int], None] = lambda index: None
        """Called on the thread of each flush with the last durable index, before that entry is acknowledged."""
        self._flushes_requested = self._flushes_completed = 0
        self._flush_error: BaseException | None = None
        self._flush_progress = Condition()  # guards the results of a flush
        self._configurations = [applied_configuration]  # followed by those of later entries
        for entry in entries:
            self._track_configuration(entry)

    # Reading

    @property
    def first_index(self) -> int:
        return self.entries[0].index

    @property
    def last_index(self) -> int:
        return self.entries[-1].index

    @property
    def last_term(self) -> int:
        return self.entries[-1].term

    @property
    def configuration(self) -> Configuration:
        """The latest configuration. It takes effect as soon as it is in the log, committed or not (dissertation
        §4.1)."""
        return self._configurations[-1]

    @property
    def applied_configuration(self) -> Configuration:
        """The latest configuration that is committed and applied on this node."""
        return self._configurations[0]

    @property
    def previous_configuration(self) -> Configuration:
        """The latest configuration that is known to be committed. A leader appends a configuration only after it has
        committed the one before it."""
        return self._configurations[-2:][0]

    def term_at(self, index: int) -> int | None:
        """Return the term of the entry at ``index``, or None if it is compacted or beyond the end of the log."""
        position = index - self.entries[0].index
        return self.entries[position].term if 0 <= position < len(self.entries) else None

    def entry_at(self, index: int) -> Entry:
        """Return the entry at ``index``, which must be in the log."""
        return self.entries[index - self.entries[0].index]

    def entries_between(self, first_index: int, last_index: int) -> list[Entry]:
        """Return the entries from ``first_index`` to ``last_index``, inclusive."""
        base = self.entries[0].index
        return self.entries[first_index - base : last_index + 1 - base]

    def entries_from(self, first_index: int, last_index: int, max_bytes: int) -> list[Entry]:
        """Return as many of these entries as fit into ``max_bytes``, but at least one, if any."""
        selected: list[Entry] = []
        for position in range(first_index - self.entries[0].index, last_index - self.entries[0].index + 1):
            entry = self.entries[position]
            max_bytes -= len(entry.command) + _ENTRY_OVERHEAD_BYTES
            if max_bytes < 0 and selected:
                break
            selected.append(entry)
        return selected

    # Changes, which become durable with the next flush

    def save_term_and_vote(self, term: int, voted_for: str | None) -> None:
        """Record the term and the vote. If they have changed, messages are held back until they are durable."""
        if (term, voted_for) != (self.current_term, self.voted_for):
            self.current_term, self.voted_for = term, voted_for
            self.dirty = self.must_sync_before_sending = True
            self.wal.save_vote(term, voted_for or "")

    def append(self, command: bytes, index: int, term: int) -> None:
        """Append an entry. If it contains a configuration, that takes effect immediately."""
        entry = Entry(command, index, term)
        self.dirty = True
        self.wal.append(entry)
        self.entries.append(entry)
        self.size_bytes += len(command)
        self._track_configuration(entry)

    def truncate_from(self, index: int) -> None:
        """Remove the entries from ``index`` on, and revert their configurations. The caller must append a replacement,
        because the write-ahead log records a truncation only as an entry that overwrites an earlier one."""
        position = index - self.first_index
        removed = self.entries[position:]
        del self.entries[position:]
        self.durable_index = min(self.durable_index, self.last_index)
        self.size_bytes -= sum(len(entry.command) for entry in removed)
        while removed and len(self._configurations) > 1 and self._configurations[-1].index >= index:
            self._configurations.pop()

    def compact(self, first_index: int) -> None:
        """Drop the entries before ``first_index``, but never the last entry. The next flush frees their segments."""
        count = min(first_index - self.first_index, len(self.entries) - 1)
        if count <= 0:
            return
        self.size_bytes -= sum(len(entry.command) for entry in self.entries[:count])
        del self.entries[:count]

    def reset(self, index: int, term: int, configuration: Configuration) -> None:
        """Replace the whole log with one no-op entry that stands for a state machine at ``index``."""
        entry = Entry(commands.NO_OP, index, term)
        self.dirty = True
        self.durable_index = index  # the state machine is durable, and recovery repeats this reset if necessary
        self.wal.reset(entry)
        self.entries = [entry]
        self.size_bytes = len(entry.command)
        self._configurations = [configuration]

    def mark_configuration_applied(self, configuration: Configuration) -> None:
        """Record that ``configuration`` is applied, and forget the earlier ones."""
        later = (other for other in self._configurations if other.index > configuration.index)
        self._configurations = [configuration, *later]

    def _track_configuration(self, entry: Entry) -> None:
        """Make the configuration in ``entry`` the latest one, if it has one that is not applied yet."""
        if entry.command[0] == EntryKind.CONFIGURATION and entry.index > self._configurations[0].index:
            self._configurations.append(commands.decode_configuration(entry.command, entry.index))

    # Durability

    def prepare_flush(self) -> Callable[[], None]:
        """Return a function that makes all changes so far durable, or raises StoreError. It may run on another thread,
        but only after the functions from earlier calls."""
        self._flushes_requested += 1
        self.dirty = False
        return partial(self._flush, self._flushes_requested, self.first_index, self.last_index)

    def _flush(self, flush_number: int, first_index: int, last_index: int) -> None:
        """Sync the write-ahead log, free its segments before ``first_index``, and publish ``last_index`` as durable."""
        try:
            self.wal.flush()
            self.on_durable(last_index)
            self.wal.compact(first_index)
        except BaseException as error:
            self._publish_flush(self._flushes_completed, self.durable_index, error)
            raise
        self._publish_flush(flush_number, last_index)

    def close(self) -> None:
        """Flush and close the write-ahead log. Raises StoreError."""
        try:
            self.wal.close()
        except BaseException as error:
            self._publish_flush(self._flushes_completed, self.durable_index, error)
            raise
        if self._flush_error is None:
            self._publish_flush(self._flushes_requested, self.last_index)

    def _publish_flush(self, completed: int, durable_index: int, error: BaseException | None = None) -> None:
        """Record the result of a flush, and wake the threads in ``wait_until_durable``."""
        with self._flush_progress:
            self._flushes_completed, self.durable_index, self._flush_error = completed, durable_index, error
            self._flush_progress.notify_all()

    @property
    def flush_in_progress(self) -> bool:
        """Whether a function from ``prepare_flush`` has not completed yet."""
        return self._flushes_completed != self._flushes_requested

    @property
    def is_durable(self) -> bool:
        """Whether all changes are on disk."""
        return not (self.dirty or self.flush_in_progress)

    def wait_until_durable(self, index: int) -> None:
        """Block until the entry at ``index`` is on disk. Raises StoreError if a flush has failed. Must not be called on
        the event loop."""
        with self._flush_progress:
            self._flush_progress.wait_for(lambda: self._flush_error is not None or self.durable_index >= index)
            if self.durable_index < index:
                raise StoreError(str(self._flush_error)) from self._flush_error
