"""The interface of the state machine, and the updates in which committed entries are applied to it."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import field
from types import MappingProxyType
from typing import Protocol

from ....common.records import record_class
from ....framework.storage import Batch
from ..interface import Configuration
from ..log import commands
from ..log.commands import EntryKind
from ..log.wal import Entry

INITIAL_INDEX = 1
"""The index of the first entry of every log, a no-op in term 0."""
_RESTORE_KINDS = (EntryKind.STAGE, EntryKind.RESTORE, EntryKind.DROP)


@record_class(slots=True)
class Update:
    """The combined effect of consecutive entries up to ``index``, which is applied atomically."""

    index: int = 0
    term: int = 0
    rows: dict[str, bytes | None] = field(default_factory=dict)
    configuration: Configuration | None = None
    """The configuration at ``index``."""
    staged: dict[str, bytes | None] | None = None  # a chunk of a restore; an empty one starts the restore
    restore: bool = False  # the staged snapshot replaces the state machine
    drop: bool = False  # the staged snapshot is discarded
    size_bytes: int = 0

    @property
    def has_only_rows(self) -> bool:
        """Whether it neither changes the configuration nor belongs to a restore."""
        return self.configuration is None and not self.is_restore_command

    @property
    def is_restore_command(self) -> bool:
        """Whether it is a STAGE, RESTORE or DROP command. These are never combined with other entries."""
        return self.restore or self.drop or self.staged is not None


class SnapshotSource(Protocol):
    """An immutable snapshot of the state machine at ``index``."""

    index: int
    term: int
    configuration: Configuration
    size_bytes: int

    def read(self, offset: int, size: int) -> bytes: ...

    def close(self) -> None: ...


class SnapshotSink(Protocol):
    """Stores an incoming snapshot separately from the state machine. All methods run on a thread."""

    def write(self, data: bytes) -> None:
        """Append a chunk. Raises OSError, and does so for the first one if the snapshot does not fit on the disk."""

    def install(self, index: int, term: int, configuration: Configuration) -> None:
        """Durably replace the state machine. Raises OSError if the data is not a snapshot at this index and term."""

    def close(self) -> None:
        """Delete the file of a snapshot that is abandoned."""


class StateMachine(Protocol):
    """The replicated data. Only ``apply`` and ``SnapshotSink.install`` change it. ``flush`` and ``checkpoint`` may run
    concurrently with ``apply``."""

    index: int
    """Index of the last applied entry."""
    term: int
    """Term of the entry at ``index``."""
    snapshot_index: int
    """Index of the last installed snapshot, or 0."""
    configuration: Configuration
    """The members at ``index``."""
    size_bytes: int
    """Approximate size on disk in bytes."""

    @property
    def staging_index(self) -> int:
        """The index at which a restore in progress began, or 0. Snapshots do not include staged data."""
        ...

    @property
    def buffer_fill(self) -> float:
        """How full the in-memory write buffer is: 0 when empty, and 1 or more when it should be flushed."""
        ...

    @property
    def checkpoint_due(self) -> bool:
        """Whether it is time for a checkpoint."""
        ...

    def apply(self, updates: Sequence[Update]) -> None:
        """Apply the updates in order, each atomically, and advance ``index``.

        A new configuration is durable when this returns, because the log does not record which entries are committed.
        After a power failure, a recovering peer would otherwise wait forever for a removed node (see ``log_recovery``).
        It could also get a snapshot at ``INITIAL_INDEX``, which it cannot tell from its placeholder.
        """
        ...

    def flush(self) -> int:
        """Write the buffer to the file without an fsync, so that it survives a crash of the process, and return the
        last index written. Raises StoreError, and then keeps the buffer."""
        ...

    def checkpoint(self) -> int:
        """Make all applied changes durable, and return the last index that this covers."""
        ...

    def create_snapshot(self) -> SnapshotSource:
        """Copy the current state, to be sent with InstallSnapshot. Raises StorageDamaged if the copy is damaged, and
        StoreError if it cannot be written. Neither leaves a file behind."""
        ...

    def receive_snapshot(self, size_bytes: int) -> SnapshotSink:
        """Return a sink for the chunks of an InstallSnapshot of that size."""
        ...


def to_updates(entries: Iterable[Entry], decoded_rows: Mapping[int, Batch] = MappingProxyType({})) -> list[Update]:
    """Merge ``entries`` into as few updates as possible; later rows replace earlier ones. ``decoded_rows`` has the rows
    of some entries by index, which saves decoding them."""
    updates: list[Update] = []
    update: Update | None = None
    for entry in entries:
        kind = commands.kind_of(entry.command)
        if update is None or update.is_restore_command or kind in _RESTORE_KINDS:
            update = Update()
            updates.append(update)
        update.index, update.term = entry.index, entry.term
        update.size_bytes += len(entry.command)
        if kind is EntryKind.BATCH:
            update.rows.update(decoded_rows.get(entry.index) or commands.decode_batch(entry.command))
        elif kind is EntryKind.CONFIGURATION:
            update.configuration = commands.decode_configuration(entry.command, entry.index)
        elif kind is EntryKind.STAGE:
            update.staged = commands.decode_batch(entry.command)
        elif kind is EntryKind.RESTORE:
            update.restore = True
        elif kind is EntryKind.DROP:
            update.drop = True
    return updates
