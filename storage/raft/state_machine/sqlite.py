"""The state of a node: an SQLite file that records the entry up to which it is complete.

Applied changes are first kept in memory, and later written to the file together with others. The rows and the position
are written together, so they always match. This does not need a sync, because the log contains everything. After a
crash, the state may be slightly older, and the log brings it up to date. ``checkpoint`` syncs the state, and only then
can the log drop entries.

A complete state, from another node or from a snapshot, becomes a new file with a higher number. The file with the
highest number is the current one.
"""

from __future__ import annotations

import logging
import os
import sqlite3
import struct
import weakref
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from threading import Event, Lock, RLock
from typing import BinaryIO

from ....framework.errors import StoreError
from ....framework.files import sync_data, sync_path
from ...copying import copy, remove
from ...table import Table, connect, explain
from ..interface import Configuration
from ..log import commands
from ..recovery import BEGINNING
from . import state_file as file
from .base import Step
from .overlay import Recent
from .staging import Staged
from .state_file import POSITION, packed
from .writer import Rows, Statement, Writer

_log = logging.getLogger(__name__)


class SqliteMachine:
    """A ``Machine`` in a directory. ``table`` can be read at any time. ``apply`` must not be called by two threads at
    once."""

    def __init__(self, path: Path, vital: Collection[str] = ()) -> None:
        """``path``: an existing directory. ``vital``: keys that a node needs before it can ask others about the end of
        its log. A change of these keys is on disk as soon as it is applied."""
        self._path = path
        self._vital = frozenset(vital)
        self._number = 0
        self._open_writer: Writer | None = None
        self._sources = 0
        self.transfers: set[FileSource | FileSink] = set()  # whose files are open
        self._stored = BEGINNING  # the file contains the state up to this entry
        self._moving = Lock()  # held during checkpoints and changes of files; always taken before ``_writing``
        self._writing = RLock()  # held while the file is written
        self._staged: Staged | None = None
        self._users: dict[Path, Callable[[], object]] = {}
        self.log_first: Callable[[int], None] = lambda index: None
        """Waits until the log is on disk up to an entry. The file must not contain more than the log, because after a
        restart, this would mean that the log has lost its end."""
        self.copying = Event()
        """When this is cleared, copies of the state are cancelled, and no new ones are made."""
        self.table: Recent | None = None
        self.index, self.term, self.installed = BEGINNING, 0, 0
        self.members = Configuration()
        self.size = 0

    # Opening

    def open(self) -> None:
        """Open the newest state, or create an empty one. Raises StoreError."""
        try:
            found = sorted(self._path.glob("state-*.sqlite3"))
            for name in self._path.glob("*.part*"):
                name.unlink()
            if not found:
                part = self._path / "state.part"
                file.create(part, BEGINNING)
                found = [self._file(1)]
                file.rename(part, found[0])
            self._switch(int(found[-1].stem.removeprefix("state-"), 16))
            self._remove_others()
            self._remove_staged(self._staged)
            self.copying.set()
        except (OSError, sqlite3.Error) as error:
            self.close()
            raise explain(self._path, error) from error

    def bootstrap(self, members: Configuration) -> None:
        """Set the members at the beginning of a new cluster. Raises StoreError if this node is not new."""
        if self.index != BEGINNING or self.members.servers:
            raise StoreError(f"{self._path}: this node is a member of a cluster already")
        self._writer.run([("UPDATE about SET members = ?, members_index = ?", [packed(members)])])
        self.members = members
        self.checkpoint()

    def force(self, members: Configuration) -> None:
        """Replace the members and discard the history before, durably."""
        values = (self.store(), *packed(members))
        self._writer.run([("UPDATE about SET installed = ?, members = ?, members_index = ?", [values])])
        self.members, self.installed = members, self.index
        self.checkpoint()

    def close(self) -> None:
        """Write the data in memory to the file, so that the progress of this node is known even without its log."""
        if self.table is not None:
            try:
                self.store()
            except StoreError as error:
                _log.info("the log has more than the state: %s", error)
        connections = (self._staged, self._open_writer, self.table)
        self._staged = self._open_writer = self.table = None
        for connection in (*connections, *self.transfers):
            if connection is not None:
                connection.close()

    def _file(self, number: int) -> Path:
        return self._path / f"state-{number:016x}.sqlite3"

    def _switch(self, number: int) -> None:
        """Use the file ``number`` as the state. Active readers keep the old one."""
        path = self._file(number)
        writer = Writer(path)
        ((position, self.installed, members, index),) = writer.connection.execute("SELECT * FROM about")
        self.index, self.term = POSITION.unpack(position)
        self._stored = self.index
        self.members = commands.members(members, index)
        before = self._staged, self._open_writer
        self._staged = None
        if under_way := writer.connection.execute("SELECT v FROM staged WHERE k = 'since'").fetchone():
            since, needed = POSITION.unpack(under_way[0])
            self._staged = Staged(self._path, since)
            self._staged.open(needed)
        self._number, self._open_writer = number, writer
        self.table = Recent(Table(path, connect(path)))
        self._users[path] = weakref.ref(self.table)  # readers hold a reference to it
        self.size = path.stat().st_size
        for old in before:
            if old is not None:
                old.close()
        sync_path(self._path)  # SQLite's log now exists, and must still exist after a power failure

    def _remove_others(self) -> None:
        current = self._file(self._number)
        for path in self._path.glob("state-*.sqlite3"):
            if path != current:
                file.discard(path, self._users.pop(path, lambda: None))

    def _remove_staged(self, kept: Staged | None) -> None:
        """Delete all staged states except the one that the state on disk needs."""
        for path in self._path.glob("staged-*.sqlite3"):
            if kept is None or path != kept.path:
                file.discard(path)

    # Applying

    def in_memory(self, steps: Sequence[Step]) -> bool:
        """Whether ``apply`` can keep these steps in memory."""
        return all(step.plain and self._vital.isdisjoint(step.rows) for step in steps)

    def apply(self, steps: Sequence[Step]) -> None:
        """Apply steps. Raises StoreError, and then the state is unchanged."""
        quick = self.in_memory(steps)
        if not quick:
            self.store()
        for step in steps:
            if quick:
                self._recent.add(step)
            else:
                self._apply(step)
            self.index, self.term = step.index, step.term
            self.members = step.members or self.members
        if not (quick or all(self._vital.isdisjoint(step.rows) for step in steps)):
            self.checkpoint()

    def _apply(self, step: Step) -> None:
        with self._explained():
            if step.restore and self._staged is not None:
                self._become(step, self._staged)
            elif step.staged == {}:
                self._begin(step)
            else:
                self._write(step.rows, step.index, step.term, self._besides(step))
                if step.drop and self._staged is not None:
                    self._staged.close()
                    self._staged = None

    def _write(self, rows: Rows, index: int, term: int, besides: Iterable[Statement]) -> None:
        with self._writing:
            self.log_first(index)
            self._writer.write(rows, (index, term), besides)
            self._stored = index

    def _besides(self, step: Step) -> Iterator[Statement]:
        """The statements for a step in addition to its rows."""
        if step.staged and self._staged is not None:
            self._staged.put(step.index, step.term, step.staged)
            yield _mark(self._staged, step.index)
        elif step.drop:
            yield "DELETE FROM staged", [()]
        if step.members is not None:
            yield "UPDATE about SET members = ?, members_index = ?", [packed(step.members)]

    def _begin(self, step: Step) -> None:
        """Start to stage a state. Any state staged before is discarded."""
        with self._moving:
            staged = Staged(self._path, step.index)
            staged.begin()
            self._write({}, step.index, step.term, [_mark(staged, step.index)])
            before, self._staged = self._staged, staged
            if before is not None:
                before.close()

    def _become(self, step: Step, staged: Staged) -> None:
        with self._moving, self._writing:
            self.log_first(step.index)
            following = self._number + 1
            staged.become(self._file(following), step.index, step.term, self.installed, self.members)
            self._switch(following)
            self._remove_others()

    # The file

    @property
    def fill(self) -> float:
        """Like ``Machine.fill``."""
        return self._recent.fill

    def store(self) -> int:
        """Like ``Machine.store``. Can be called from any thread."""
        with self._explained(), self._writing:
            with self._recent.leaving() as (rows, position):
                if position is not None:
                    self.log_first(position[0])
                    self._writer.write(rows, position)
                    self._stored = position[0]
            return self._stored

    @property
    def due(self) -> bool:
        """Like ``Machine.due``."""
        return self._writer.due

    def checkpoint(self) -> int:
        """Like ``Machine.checkpoint``. Can be called from any thread."""
        with self._moving, self._explained():
            index, staged = self.store(), self._staged
            self._writer.move()
            self.size = self._writer.path.stat().st_size
            self._remove_staged(staged)
        return index

    @property
    def _writer(self) -> Writer:
        if self._open_writer is None:
            raise StoreError(f"{self._path}: the state is not open")
        return self._open_writer

    @property
    def _recent(self) -> Recent:
        if self.table is None:
            raise StoreError(f"{self._path}: the state is not open")
        return self.table

    @contextmanager
    def _explained(self) -> Iterator[None]:
        try:
            yield
        except (OSError, sqlite3.Error) as error:
            raise explain(self._file(self._number), error) from error

    # Whole states

    def source(self) -> FileSource:
        """A copy of the state in a file that is deleted when it is closed."""
        self._sources += 1
        path = self._path / f"sending-{self._sources}.part"
        file.remove(path)
        file.empty(path)
        self.copy(path)
        return FileSource(self, path)

    def copy(self, path: Path) -> int:
        """Copy the state to the empty file ``path``. Returns its index. Raises StoreError."""
        self.store()
        try:
            state = self._recent  # its file stays intact as long as this reference exists
            copy(state.path, path, self.copying.is_set)
            with closing(sqlite3.connect(path)) as target:
                target.execute("PRAGMA synchronous = OFF")
                target.execute("DELETE FROM staged")
                target.commit()
                ((position,),) = target.execute("SELECT position FROM about")
        except (OSError, sqlite3.Error) as error:
            raise explain(path, error) from error
        return int(POSITION.unpack(position)[0])

    @property
    def staging(self) -> int:
        return 0 if self._staged is None else self._staged.since

    def sink(self) -> FileSink:
        return FileSink(self)

    def receiving(self) -> Path:
        """An empty file for a state that is being received."""
        path = self._path / "receiving.part"
        file.remove(path)
        file.empty(path)
        return path

    def install(self, part: Path, index: int, term: int, members: Configuration) -> None:
        """Replace the state with the one in ``part``, durably. Raises OSError if that is not a state, or not the
        announced one."""
        try:
            with closing(sqlite3.connect(part, isolation_level=None)) as state:
                state.execute("PRAGMA synchronous = FULL")
                file.check(part, state)
                ((position,),) = state.execute("SELECT position FROM about")
                if POSITION.unpack(position) != (index, term):
                    raise OSError("it is not the state that it was said to be")
                values = (index, *packed(members))
                state.execute("UPDATE about SET installed = ?, members = ?, members_index = ?", values)
            with self._moving, self._writing:
                file.rename(part, self._file(self._number + 1))
                self._switch(self._number + 1)
                self._remove_others()
                self._remove_staged(None)
        except (sqlite3.Error, struct.error, StoreError) as error:
            raise OSError(str(error)) from error


class FileSource:
    """A ``Source``."""

    def __init__(self, machine: SqliteMachine, path: Path) -> None:
        with closing(connect(path)) as state:
            ((position, members, index),) = state.execute("SELECT position, members, members_index FROM about")
        self.index, self.term = POSITION.unpack(position)
        self.members = commands.members(members, index)
        self._path = path
        self._file = path.open("rb")
        self.size = path.stat().st_size
        self._transfers = machine.transfers
        self._transfers.add(self)

    def read(self, offset: int, size: int) -> bytes:
        return os.pread(self._file.fileno(), size, offset)

    def close(self) -> None:
        self._file.close()
        remove(self._path)
        self._transfers.discard(self)


class FileSink:
    """A ``Sink``. Only its methods use the disk, and they run on a thread."""

    def __init__(self, machine: SqliteMachine) -> None:
        self._machine = machine
        self._file: BinaryIO | None = None

    def write(self, data: bytes) -> None:
        if self._file is None:
            self._file = self._machine.receiving().open("wb")
            self._machine.transfers.add(self)
        self._file.write(data)
        self._file.flush()
        sync_data(self._file.fileno())

    def install(self, index: int, term: int, members: Configuration) -> None:
        assert self._file is not None
        part = Path(self._file.name)
        self.close()
        self._machine.install(part, index, term, members)

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
            self._machine.transfers.discard(self)


def _mark(staged: Staged, index: int) -> Statement:
    """Record that everything up to ``index`` is staged."""
    return "INSERT OR REPLACE INTO staged VALUES ('since', ?)", [(POSITION.pack(staged.since, index),)]
