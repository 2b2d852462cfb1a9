"""The state machine in an SQLite file, which also records the index and term of its last entry.

Applied changes are buffered in memory and flushed in batches. Rows and position are written in one transaction, so they
always match. That needs no fsync: after a crash the file may be slightly behind, and the log is replayed. Only
``checkpoint`` syncs the file, and only then may the log be compacted.

An installed or restored snapshot becomes a new file with the next generation number. The highest one is current.
"""

import logging
import sqlite3
import struct
import weakref
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from threading import Event, Lock, RLock

from ....common.errors import DamagedFile, StoreError
from ....common.host.files import sync_path
from ....common.host.paths import exists, list_directory
from ...sqlite_file import digest
from ...sqlite_file.data_file import StoredRows, begin_reading
from ...sqlite_file.large_files import copy_database
from ...sqlite_file.table import RAFT_STATE_PATTERN, Table, connect, copy_error, sqlite_store_error
from ...sqlite_file.wal import has_wal, wal_path
from ..interface import Configuration
from ..log import commands
from ..log.wal import Entry
from . import state_file
from .base import INITIAL_INDEX, Update
from .lost_pages import find_outdated_rows
from .overlay import Overlay
from .snapshot_files import FileSnapshotSink, FileSnapshotSource, OpenSnapshots, remove_copy
from .staging import StagedSnapshot
from .state_file import POSITION, configuration_columns
from .unseal_copy import UNSEAL_COPY, UnsealCopy, UnsealCopyFile, read_rows
from .verification import EntryCheck, check_entries, check_structure
from .writer import Rows, Statement, Writer

_log = logging.getLogger(__name__)

_MAX_BUFFERED_UPDATE_BYTES = 8 << 20
"""A larger update is written before it is acknowledged, or SQLite's copies would add to those of the next request."""


class SqliteStateMachine:
    """A ``StateMachine`` in a directory. ``table`` can be read at any time. ``apply`` is not reentrant."""

    def __init__(self, path: Path, critical_keys: Collection[str] = (), node_id: str = "") -> None:
        """``path`` is an existing directory. ``critical_keys`` are those that a restarted node needs before it can
        contact a leader and replay its log, so changes to them are synced as soon as they are applied. They are also
        saved in the ``UnsealCopy``, with ``node_id``."""
        self._path = path
        self._copy_file = UnsealCopyFile(path / UNSEAL_COPY, critical_keys, node_id)
        self._critical_keys = frozenset(critical_keys)
        self._generation = 0
        self._open_writer: Writer | None = None
        self._snapshot_count = 0
        self.open_snapshots: OpenSnapshots = set()
        self._flushed_index = INITIAL_INDEX  # the file contains the state up to this entry
        self._checkpoint_lock = Lock()  # also held while switching files; taken before ``_write_lock``
        self._write_lock = RLock()
        self._staged: StagedSnapshot | None = None
        self._readers: dict[Path, Callable[[], object]] = {}
        self.wait_for_log: Callable[[int], None] = lambda index: None
        """Blocks until the log is durable up to an index. The file must never be ahead of the log, because after a
        restart that would look as if the log had lost its end."""
        self.copies_allowed = Event()
        """Clearing this cancels the copies in progress, and prevents new ones."""
        self.check_entry: EntryCheck = lambda key, value: None
        """Verifies each entry of a snapshot before it is sent."""
        self.table: Overlay | None = None
        self.index, self.term, self.snapshot_index = INITIAL_INDEX, 0, 0
        self.configuration = Configuration()
        self.size_bytes = 0
        self.is_suspect = False
        """Whether the file had not been closed when it was opened, or could not be confirmed by the log."""

    @property
    def unseal_copy(self) -> UnsealCopy | None:
        return self._copy_file.copy

    # Opening

    def open(self) -> None:
        """Open the newest state file or create an empty one, and delete leftover files. Raises StoreError."""
        try:
            state_paths = sorted(list_directory(self._path, RAFT_STATE_PATTERN))
            self.is_suspect = has_crashed = any(exists(wal_path(path)) for path in state_paths)
            for pattern in ("state.part*", "sending-*.part*", "receiving.part*"):
                for leftover in list_directory(self._path, pattern):
                    leftover.unlink()
            if not state_paths:
                # SQLite would apply this WAL to the new file, which would then have the position of the old one, but
                # only some of its pages.
                for wal in list_directory(self._path, f"{RAFT_STATE_PATTERN}-wal"):
                    if has_wal(missing := wal.with_suffix(".sqlite3")):
                        raise DamagedFile(missing, f"{missing} is missing, although its write-ahead log exists")
                partial_path = self._path / "state.part"
                state_file.create(partial_path, INITIAL_INDEX)
                state_paths = [self._generation_path(1)]
                state_file.rename_durably(partial_path, state_paths[0])
            self._switch_to(int(state_paths[-1].stem.removeprefix("state-"), 16))
            if has_crashed:
                # The crash may have interrupted the checkpoint in ``apply``, and those entries are not applied again.
                sync_path(wal_path(state_paths[-1]))
            self._remove_old_generations()
            self._remove_staged(self._staged)
            self.copies_allowed.set()
        except (OSError, sqlite3.Error) as error:
            self.close()
            raise sqlite_store_error(self._path, error) from error

    def compare_with_unseal_copy(self) -> None:
        """Repair a damaged critical entry from the ``UnsealCopy``, and bring the copy up to date. Raises DamagedFile if
        the configuration is damaged or lost."""
        copy, path, own = self._copy_file.load(), self._writer.path, self.configuration
        copied = copy.configuration if copy and copy.has_peers else own
        if own != copied and (own.index == copied.index or not own.servers):
            raise DamagedFile(
                path, f"{path} has a wrong or empty list of cluster members: the file was damaged or deleted"
            )
        with self._translate_errors():
            write = partial(self._writer.write, position=(self.index, self.term))
            self._copy_file.reconcile(self._writer.connection, write, own)

    def compare_with_log(self, entries: Sequence[Entry]) -> None:
        """Apply the recent writes in ``entries`` again that the file has lost. Raises StoreError."""
        applied = (entry for entry in reversed(entries) if entry.index <= self.index)
        with self._translate_errors():
            if rows := find_outdated_rows(self._writer.connection, applied):
                self.is_suspect = True  # it may also have lost changes that are too old to be compared
                _log.warning(
                    "%s had lost %d recent changes, which were restored from the Raft log. The disk may be failing: "
                    "check the other entries with `caveau operator verify`",
                    self._writer.path,
                    len(rows),
                )
                with digest.undoing_damage(self._writer.connection):
                    self._writer.write(rows, (self.index, self.term))
                self.checkpoint()
                self._copy_file.update(rows, self.configuration)

    def switch_files(self, replace: Callable[[], None]) -> None:
        """Continue with the file that ``replace`` puts in place of the open one, at the same index."""
        with self._checkpoint_lock, self._write_lock:
            replace()
            self._switch_to(int(max(list_directory(self._path, RAFT_STATE_PATTERN)).stem.removeprefix("state-"), 16))

    def reset_digest(self, error: int | None = None) -> None:
        """Declare the stored entries to be the right ones. Thread-safe. Raises StoreError."""
        with self._translate_errors(), self._write_lock:
            self._writer.execute([(digest.reset_statement(digest.RAFT_POSITION, error), [()])])

    def bootstrap(self, configuration: Configuration) -> None:
        """Durably set the initial configuration of a new cluster. Raises StoreError if this node is not new."""
        if self.index != INITIAL_INDEX or self.configuration.servers:
            raise StoreError(f"{self._path}: this node is already a member of a cluster")
        self._writer.execute(
            [("UPDATE about SET members = ?, members_index = ?", [configuration_columns(configuration)])]
        )
        self.configuration = configuration
        self.checkpoint()

    def force_configuration(self, configuration: Configuration) -> None:
        """Durably replace the configuration, and mark the state as an installed snapshot, so that it needs no log."""
        values = (self.flush(), *configuration_columns(configuration))
        self._writer.execute([("UPDATE about SET installed = ?, members = ?, members_index = ?", [values])])
        self.configuration, self.snapshot_index = configuration, self.index
        self.checkpoint()
        self._copy_file.path.unlink(missing_ok=True)  # it has the old members; the next start writes a new one

    def close(self) -> None:
        """Flush the buffer if possible, so that the file is up to date even without the log, and close all files."""
        if self.table is not None:
            try:
                self.flush()
            except StoreError as error:
                _log.info(
                    "failed to flush the state machine; the remaining entries are still in the Raft log: %s", error
                )
        connections = (self._staged, self._open_writer, self.table)
        self._staged = self._open_writer = self.table = None
        for connection in connections:
            if connection is not None:
                connection.close()
        self.close_snapshots()

    def close_snapshots(self) -> None:
        """Delete the snapshots that are being sent or received."""
        for snapshot in list(self.open_snapshots):
            snapshot.close()

    def _generation_path(self, generation: int) -> Path:
        """Return the path of the state file with this generation number."""
        return state_file.generation_path(self._path, generation)

    def _switch_to(self, generation: int) -> None:
        """Open the state file of ``generation``, and load its position, configuration and restore in progress. Active
        readers keep the old file."""
        path = self._generation_path(generation)
        writer = Writer(path)
        ((position, self.snapshot_index, configuration, index),) = writer.connection.execute("SELECT * FROM about")
        self.index, self.term = POSITION.unpack(position)
        self._flushed_index = self.index
        self.configuration = commands.decode_configuration(configuration, index)
        previous = self._staged, self._open_writer
        self._staged = None
        if staging_row := writer.connection.execute("SELECT v FROM staged WHERE k = 'since'").fetchone():
            start_index, required_index = POSITION.unpack(staging_row[0])
            self._staged = StagedSnapshot(self._path, start_index)
            self._staged.open(required_index)
        self._generation, self._open_writer = generation, writer
        self.table = Overlay(Table(path, connect(path)))
        self._readers[path] = weakref.ref(self.table)  # readers hold a reference to it
        self.size_bytes = path.stat().st_size
        for old in previous:
            if old is not None:
                old.close()
        sync_path(self._path)  # SQLite's WAL now exists, and must still exist after a power failure

    def _remove_old_generations(self) -> None:
        """Delete all state files but the current one. Their space is freed when their last reader is done."""
        current = self._generation_path(self._generation)
        for path in list_directory(self._path, RAFT_STATE_PATTERN):
            if path != current:
                state_file.discard(path, self._readers.pop(path, lambda: None))

    def _remove_staged(self, needed: StagedSnapshot | None) -> None:
        """Delete all staging files, except that of ``needed``."""
        for path in list_directory(self._path, "staged-*.sqlite3"):
            if needed is None or path != needed.path:
                state_file.discard(path)

    # Applying

    def can_buffer(self, updates: Sequence[Update]) -> bool:
        """Return whether ``apply`` can keep these updates in memory, and so will not block on the disk."""
        return all(
            update.has_only_rows
            and update.size_bytes <= _MAX_BUFFERED_UPDATE_BYTES
            and self._critical_keys.isdisjoint(update.rows)
            for update in updates
        )

    def apply(self, updates: Sequence[Update]) -> None:
        """Apply updates in order: to the buffer if possible, otherwise to the file, with a checkpoint if a critical key
        or the configuration has changed. Raises StoreError."""
        buffered = self.can_buffer(updates)
        if not buffered:
            self.flush()
        for update in updates:
            if buffered:
                self._overlay.add(update)
            else:
                self._apply_to_file(update)
            self.index, self.term = update.index, update.term
            self.configuration = update.configuration or self.configuration
        if any(update.configuration or not self._critical_keys.isdisjoint(update.rows) for update in updates):
            self.checkpoint()
        if not buffered and self.unseal_copy is not None:
            if any(update.restore for update in updates):
                self._copy_file.replace(self._read_critical_rows(), self.configuration)
            else:
                changes = {key: value for update in updates for key, value in update.rows.items()}
                self._copy_file.update(changes, self.configuration)

    def _read_critical_rows(self) -> dict[str, bytes]:
        with self._translate_errors(), self._write_lock:
            return read_rows(self._writer.connection, self._critical_keys)

    def _apply_to_file(self, update: Update) -> None:
        """Apply one update directly to the file, including any restore command. The buffer must be empty."""
        with self._translate_errors():
            if update.restore and self._staged is not None:
                self._finish_restore(update, self._staged)
            elif update.staged == {}:
                self._start_restore(update)
            else:
                self._write(update.rows, update.index, update.term, self._extra_statements(update))
                if update.drop and self._staged is not None:
                    self._staged.close()
                    self._staged = None

    def _write(self, rows: Rows, index: int, term: int, extra_statements: Iterable[Statement]) -> None:
        """Write rows, extra statements and the position in one transaction, once the log is durable up to ``index``."""
        with self._write_lock:
            self.wait_for_log(index)
            self._writer.write(rows, (index, term), extra_statements)
            self._flushed_index = index

    def _extra_statements(self, update: Update) -> Iterator[Statement]:
        """Stage the update's chunk, if any, and yield the statements that record its restore progress and
        configuration."""
        if update.staged and self._staged is not None:
            self._staged.put(update.index, update.term, update.staged)
            yield _staging_marker(self._staged, update.index)
        elif update.drop:
            yield "DELETE FROM staged", [()]
        if update.configuration is not None:
            yield "UPDATE about SET members = ?, members_index = ?", [configuration_columns(update.configuration)]

    def _start_restore(self, update: Update) -> None:
        """Create a new staging file and record it in the state file. An earlier restore is abandoned."""
        with self._checkpoint_lock:
            staged = StagedSnapshot(self._path, update.index)
            staged.create()
            self._write({}, update.index, update.term, [_staging_marker(staged, update.index)])
            previous, self._staged = self._staged, staged
            if previous is not None:
                previous.close()

    def _finish_restore(self, update: Update, staged: StagedSnapshot) -> None:
        """Make the staged snapshot the next generation, with the current configuration, and delete the old file."""
        with self._checkpoint_lock, self._write_lock:
            self.wait_for_log(update.index)
            generation = self._generation + 1
            staged.promote(
                self._generation_path(generation), update.index, update.term, self.snapshot_index, self.configuration
            )
            self._switch_to(generation)
            self._remove_old_generations()

    # The file

    @property
    def buffer_fill(self) -> float:
        """How full the write buffer is: 0 when empty, and 1 or more when it should be flushed."""
        return self._overlay.buffer_fill

    def flush(self) -> int:
        """Write the buffer to the file without an fsync, and return the last index written. Thread-safe."""
        with self._translate_errors(), self._write_lock:
            with self._overlay.flushing() as (rows, position):
                if position is not None:
                    self.wait_for_log(position[0])
                    self._writer.write(rows, position)
                    self._flushed_index = position[0]
            return self._flushed_index

    @property
    def checkpoint_due(self) -> bool:
        """Whether enough has been written since the last checkpoint."""
        return self._writer.checkpoint_due

    def checkpoint(self) -> int:
        """Flush and sync the file, delete obsolete staging files, and return the last durable index. Thread-safe."""
        with self._checkpoint_lock, self._translate_errors():
            index, staged = self.flush(), self._staged
            self._writer.checkpoint()
            self.size_bytes = self._writer.path.stat().st_size
            self._remove_staged(staged)
        return index

    def empty_wal(self) -> bool:
        """Discard the old versions of pages in SQLite's WAL. Returns False if a reader still needs them."""
        with self._checkpoint_lock, self._write_lock, self._translate_errors():
            return self._writer.empty_wal()

    @property
    def _writer(self) -> Writer:
        """The writer of the current file. Raises StoreError if the state machine is not open."""
        if self._open_writer is None:
            raise StoreError(f"{self._path}: the state is not open")
        return self._open_writer

    @property
    def _overlay(self) -> Overlay:
        """The buffered table. Raises StoreError if the state machine is not open."""
        if self.table is None:
            raise StoreError(f"{self._path}: the state is not open")
        return self.table

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        """Convert OSError and sqlite3.Error in the block to a StoreError that names the file."""
        try:
            yield
        except (OSError, sqlite3.Error) as error:
            raise sqlite_store_error(self._generation_path(self._generation), error) from error

    # Snapshots

    def create_snapshot(self) -> FileSnapshotSource:
        """Copy the state to a temporary file for InstallSnapshot, which is deleted when the source is closed. Raises
        StorageDamaged if the copy fails its verification, and StoreError if it cannot be written."""
        self._snapshot_count += 1
        path = self._path / f"sending-{self._snapshot_count}.part"
        try:
            with self._translate_errors():
                state_file.create_empty(path)
                self.copy_to(path)
                self._verify_copy(path)
                return FileSnapshotSource(self.open_snapshots, path)
        except BaseException:
            remove_copy(path)
            raise

    def _verify_copy(self, path: Path) -> None:
        """Verify the structure and the entries of a copy of the state file. Raises StorageDamaged or StoreError."""
        original = self._writer.path
        with self._translate_errors(), closing(connect(path)) as state:
            check_structure(original, state)
            check_entries(original, state, self.check_entry, self.copies_allowed.is_set)
            if self.unseal_copy and (key := self.unseal_copy.find_damaged_key(read_rows(state, self._critical_keys))):
                raise DamagedFile(original, f"{original} is damaged: the entry {key!r} differs from its second copy")

    def copy_to(self, path: Path) -> int:
        """Copy the state, without any staged restore, to the empty file ``path``. Returns its index. Raises
        StoreError."""
        self.flush()
        state = self._overlay  # its file stays intact as long as this reference exists
        try:
            copy_database(state.path, path, self.copies_allowed.is_set)
            with closing(sqlite3.connect(path)) as target:
                target.execute("PRAGMA synchronous = OFF")
                target.execute("DELETE FROM staged")
                target.commit()
                ((position,),) = target.execute("SELECT position FROM about")
        except (OSError, sqlite3.Error) as error:
            raise copy_error(state.path, path, error) from error
        return int(POSITION.unpack(position)[0])

    def stored_rows(self) -> StoredRows:
        """Open the current state without flushing the buffer, which a full disk would prevent. Raises StoreError."""
        with self._write_lock:
            state = self._overlay
            changes, position = state.buffered()
            rows = StoredRows(begin_reading(state.path), changes, position[0] if position else self._flushed_index)
        rows.owner = state
        return rows

    @property
    def staging_index(self) -> int:
        """The index at which a restore in progress began, or 0."""
        return 0 if self._staged is None else self._staged.start_index

    def receive_snapshot(self, size_bytes: int) -> FileSnapshotSink:
        """Return a sink for the chunks of an InstallSnapshot of that size."""
        return FileSnapshotSink(self.open_snapshots, self.install, self._path / "receiving.part", size_bytes)

    def install(self, partial_path: Path, index: int, term: int, configuration: Configuration) -> None:
        """Durably replace the state with the snapshot in ``partial_path``. Raises OSError if that is not an intact
        state file at this index and term."""
        try:
            with closing(sqlite3.connect(partial_path, isolation_level=None)) as state:
                state.execute("PRAGMA synchronous = FULL")
                state_file.check(partial_path, state)
                check_structure(partial_path, state)
                ((position,),) = state.execute("SELECT position FROM about")
                if POSITION.unpack(position) != (index, term):
                    raise OSError("the snapshot does not have the expected index and term")
                values = (index, *configuration_columns(configuration))
                state.execute("UPDATE about SET installed = ?, members = ?, members_index = ?", values)
            with self._checkpoint_lock, self._write_lock:
                state_file.rename_durably(partial_path, self._generation_path(self._generation + 1))
                self._switch_to(self._generation + 1)
                self._remove_old_generations()
                self._remove_staged(None)
            self._copy_file.replace(self._read_critical_rows(), self.configuration)
        except (sqlite3.Error, struct.error, StoreError) as error:
            raise OSError(str(error)) from error


def _staging_marker(staged: StagedSnapshot, index: int) -> Statement:
    """Return the statement that records in the state file that ``staged`` is complete up to ``index``."""
    return "INSERT OR REPLACE INTO staged VALUES ('since', ?)", [(POSITION.pack(staged.start_index, index),)]
