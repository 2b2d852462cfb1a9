"""Copies the rows that SQLite can read from a damaged store into a new database, and applies the readable log."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import count
from pathlib import Path
from typing import NamedTuple

from ...common.errors import StoreError
from ...common.host.paths import exists, list_directory
from ...framework.batches import in_batches, row_size
from ..location import FIRST_STATE_FILE_NAME, Location
from ..raft.interface import Configuration, Server
from ..raft.log import commands
from ..raft.log.commands import EntryKind
from ..raft.log.log_end import read_log_end
from ..raft.log.wal import Entry
from ..raft.quarantine import is_caused_by_damage
from ..raft.repair import dropped_disks
from ..raft.state_machine import state_file
from ..raft.state_machine.base import INITIAL_INDEX
from ..raft.state_machine.unseal_copy import UNSEAL_COPY, UnsealCopy
from ..sqlite_file import digest
from ..sqlite_file.data_file import StoredRows
from ..sqlite_file.schema import CREATE, SQLITE_APPLICATION_ID, run_in_transaction
from ..sqlite_file.table import PUT_SQL, Table
from ..sqlite_file.wal import read_only, read_wal, wal_path
from . import commit_counter, raft_files
from .alarm import Alarm
from .commit_counter import CommitCounter, read_counter
from .header import only_looks_empty
from .log_salvage import SalvagedLog
from .logged_writes import decode_entry, last_writes
from .raft_files import latest_configuration, read_log, read_position, write_log

_MAX_PLAUSIBLE_DISTANCE = 1 << 32
"""An index or a term that is this far ahead of the log is itself damaged."""
_START_OF_RESTORE = commands.encode_batch({}, EntryKind.STAGE)
_LAST_CHARACTER = "\U0010ffff"


class KeyRange(NamedTuple):
    """The storage keys strictly between two keys. The default is all keys."""

    after: str = ""
    before: str = _LAST_CHARACTER


class Salvage:
    """The new database of a repair, and what is known about the entries that it lacks. Raises OSError, StoreError and
    sqlite3.Error."""

    def __init__(self, location: Location, directory: Path, rebuilt: Path | None = None) -> None:
        """Read the files at ``location``, which must be locked, with the state file ``rebuilt`` in place of its own.
        The new files are created in ``directory``."""
        self._location, self._directory, self._database = location, directory, rebuilt or location.database
        self.gaps: list[KeyRange] = []
        """Ranges in which entries may be missing."""
        self.garbled: dict[bytes, bytes] = {}
        """The rows whose key is no longer text. They are not in the new database."""
        self.deleted: set[str] = set()
        """Keys that are known not to exist, even if they are in a gap."""
        self.lost_writes: list[str] = []
        """The evidence that writes are lost whose keys are unknown."""
        self.commit_count: tuple[int, int] | None = None
        """The ID of an ``sqlite`` store and the number of commits that its files still have, if they are readable."""
        self.configuration: Configuration | None = None
        """The members of the Raft cluster, if they are known."""
        self.voted_for = ""
        self.index = self._term = 0
        self.complete_index = 0
        """The entry of the Raft log up to which no write is lost, whereas ``index`` is the last known one."""
        self.corrections: list[str] = []
        """The damage in a state file that the Raft log has corrected."""
        self._digest: int | None = None
        self._has_matched = False
        self._connection = self._create_database()
        self.table = Table(directory, self._connection)
        try:
            self._read_raft() if location.is_raft else self._read_sqlite()
            if (alarm := Alarm.load(location)) and alarm.cause:  # the server has started since, and hidden the evidence
                self.lost_writes.append(alarm.cause)
            if self.lost_writes and not any(self.entries()):  # a new, empty file has replaced the lost one
                self.gaps, self._digest, self._has_matched = [KeyRange()], None, False
        except BaseException:
            self.close()
            raise

    def _create_database(self) -> sqlite3.Connection:
        if self._location.is_raft:
            path = self._directory / FIRST_STATE_FILE_NAME
            state_file.create(path, INITIAL_INDEX)
        else:
            path = self._directory / self._location.path.name
            state_file.create_empty(path)
        connection = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
        connection.execute("PRAGMA journal_mode = OFF")
        connection.execute("PRAGMA synchronous = OFF")
        if not self._location.is_raft:
            run_in_transaction(connection, (*CREATE, f"PRAGMA application_id = {SQLITE_APPLICATION_ID}"))
        connection.execute("BEGIN")
        return connection

    # The salvaged entries

    def get(self, key: str) -> bytes | None:
        row = self._connection.execute("SELECT v FROM entries WHERE k = ?", (key,)).fetchone()
        return None if row is None else row[0]

    def put(self, key: str, value: bytes | None) -> None:
        """Write or, for None, delete an entry."""
        self._connection.execute(PUT_SQL, (key, value))

    def entries(self, after: str = "") -> Iterator[tuple[str, bytes]]:
        """Yield the entries in order. They may be changed meanwhile."""
        query = "SELECT k, v FROM entries WHERE k > ? ORDER BY k"
        while True:
            with closing(self._connection.execute(query, (after,))) as cursor:
                if not (rows := next(in_batches(cursor, row_size), None)):
                    return
            yield from rows
            after = rows[-1][0]

    def range_around(self, key: str) -> KeyRange:
        """Return the range between the entries before and after ``key``."""
        query = "SELECT (SELECT max(k) FROM kv WHERE k < ?), (SELECT min(k) FROM kv WHERE k > ?)"
        after, before = self._connection.execute(query, (key, key)).fetchone()
        return KeyRange(after or "", before or _LAST_CHARACTER)

    def may_be_missing(self, key: str) -> bool:
        """Return whether the damage may be the reason that there is no entry at ``key``."""
        is_in_gap = any(gap.after < key < gap.before for gap in self.gaps)
        return is_in_gap and key not in self.deleted and self.get(key) is None

    def matches_digest(self) -> bool | None:
        """Return whether the entries are, or have been, exactly the committed ones. None: there is no digest."""
        self._has_matched = self._has_matched or self._digest == digest.compute(self._connection)
        return None if self._digest is None else self._has_matched

    # Reading the damaged files

    def _read_database(self, *, with_wal: bool) -> None:
        if not exists(self._database):
            self.gaps = [KeyRange()]
            return
        try:
            with read_only(self._database, with_wal=with_wal) as reader:
                # Otherwise SQLite reads nothing from a file that is truncated, or has any error in its schema.
                reader.execute("PRAGMA writable_schema = ON")
                for key, value in (rows := StoredRows(reader)):
                    try:
                        self.put(key.decode(), value)
                    except UnicodeDecodeError:
                        self.garbled[key] = value
                self.put("", None)  # a row without a key
                self.gaps = [_decode_range(*gap) for gap in rows.gaps]
                with suppress(sqlite3.DatabaseError):
                    self._digest = digest.stored(reader)
                # A page can also lose rows without any error, and then nothing shows where they were.
                if self.garbled or not (self.gaps or reader.execute("PRAGMA quick_check(kv)").fetchone() == ("ok",)):
                    self.gaps = [KeyRange()]
            if only_looks_empty(self._database):
                self.gaps = [KeyRange()]
        except (sqlite3.Error, StoreError, UnicodeDecodeError) as error:  # SQLite's message can quote the schema
            if not is_caused_by_damage(error):
                raise
            self.gaps = [KeyRange()]
        self.matches_digest()

    def _read_sqlite(self) -> None:
        database, wal = self._database, read_wal(self._database)
        checkpointed, accepted = read_counter(database, with_wal=False), read_counter(database)
        is_foreign = commit_counter.has_foreign_wal(database, wal)
        # The commits before the damage in a WAL would undo later ones that are in the database file already.
        with_wal = not (is_foreign or (checkpointed and accepted and accepted[1] < checkpointed[1]))
        self._read_database(with_wal=with_wal)
        self.commit_count, recorded = accepted if with_wal else checkpointed, CommitCounter.recorded(self._location)
        if is_foreign:
            self.lost_writes.append(f"{wal_path(database).name} was from another time than {database.name}")
        elif wal.dropped_commits and commit_counter.find_loss(self._location):  # otherwise it is a torn write
            self.lost_writes.append(f"{wal_path(database).name} was damaged")
        if recorded and self.commit_count and (lost := recorded.commits_since(self.commit_count)):
            self.lost_writes.append(f"the last {lost} commits were missing")

    def _read_raft(self) -> None:
        database, recorded_end = self._database, read_log_end(self._location.directory)
        log = read_log(self._location, with_retained=database == self._location.database)
        position = read_position(database)
        is_foreign = raft_files.has_foreign_wal(database, position, log)
        if is_foreign:
            self.lost_writes.append(f"{wal_path(database).name} was from another time than {database.name}")
        if not (with_wal := not (is_foreign or raft_files.has_outdated_wal(database, position))):
            position = read_position(database, with_wal=False)
        self._read_database(with_wal=with_wal)
        self.configuration = members if (members := latest_configuration(position, log)) and members.servers else None
        if copy := UnsealCopy.load(self._location.side_file(UNSEAL_COPY)):  # unlike the state file, it has a checksum
            self.configuration = copy.configuration
        self.voted_for, self.index = log.voted_for, log.last_written_index
        self._term = max([log.term, *(entry.term for entry in log.entries.values())])
        if position and max(position.applied - self.index, position.term - self._term) < _MAX_PLAUSIBLE_DISTANCE:
            applied = position.applied
            self.index, self._term = max(self.index, applied), max(self._term, position.term)
        else:  # the log is compacted only up to an entry that is durable in the state file
            applied = next(iter(log.entries), INITIAL_INDEX)
        if log.end_is_lost or log.last_written_index < max(applied, recorded_end or 0):
            self.lost_writes.append("the end of the Raft log was lost")
        elif position is None and recorded_end is None:
            self.lost_writes.append("the end of the Raft log cannot be confirmed")
        self._apply_log(log, applied)
        self._find_corrections(log)

    def _apply_log(self, log: SalvagedLog, applied: int) -> None:
        """Apply each unbroken run of log entries that reaches or follows ``applied``, the position of the state file.

        An entry overwrites whole values, so applying it again is harmless if all entries up to ``applied`` follow. A
        later entry may be a revocation, so it is applied even after a hole.
        """

        def apply_run(end: int) -> None:
            for key, value in last_writes(log, end):
                self.put(key, value)
                (self.deleted.add if value is None else self.deleted.discard)(key)

        readable = {index for index, entry in log.entries.items() if decode_entry(entry)[0] is not None}
        if missing := max(log.last_written_index - applied, 0) - sum(index > applied for index in readable):
            self.lost_writes.append(f"{missing} entries of the Raft log were lost")
        if not (restored := self._discard_for_restore(log, applied)):
            apply_run(applied)
        self.complete_index = next(index for index in count(max(applied, restored)) if index + 1 not in readable)
        is_exact, before = self.matches_digest(), digest.compute(self._connection)
        for end in sorted(index for index in readable if index > applied and index + 1 not in readable):
            if end >= restored:
                apply_run(end)
        if self._digest is not None and not is_exact:
            self._digest += digest.compute(self._connection) - before

    def _discard_for_restore(self, log: SalvagedLog, applied: int) -> int:
        """Discard the entries if the log restores a snapshot after ``applied``. Returns that index, or else 0."""
        end = max((index for index, entry in log.entries.items() if entry.command == commands.RESTORE), default=0)
        starts = (index for index, entry in log.entries.items() if index < end and entry.command == _START_OF_RESTORE)
        start = max(starts, default=0)
        # If its start has been compacted, it has created a staged file, which exists until it becomes the state file.
        if end <= applied or not (start or any(list_directory(self._location.directory, "staged-*.sqlite3"))):
            return 0
        self._connection.execute("DELETE FROM kv")
        self.gaps = [] if all(index in log.entries for index in range(start, end)) else [KeyRange()]
        self.garbled, self._digest, self._has_matched = {}, None, False
        return end

    def _find_corrections(self, log: SalvagedLog) -> None:
        """Note whether a value of the node's own file was replaced, other than by a write that it had yet to apply."""
        if position := read_position(database := self._location.database):
            unapplied = (entry for entry in log.entries.values() if entry.index > position.applied)
            later = {key for entry in unapplied for key in decode_entry(entry)[1]}
            with suppress(sqlite3.Error), read_only(database) as state:
                rows = state.execute("SELECT CAST(k AS TEXT), v FROM entries")
                if any(key not in later and self.get(key or "") != value for key, value in rows):
                    self.corrections.append(f"{database}: some entries differ from their copies")

    # Writing

    def finish(self, node: Server | None) -> None:
        """Complete and close the new files. With Raft, ``node`` becomes the only member."""
        if node:
            index, term = max(self.index, INITIAL_INDEX) + 1, self._term + 1
            old = self.configuration or Configuration()
            alone = Configuration((node,), dropped_disks=dropped_disks(old, old, [node]))
            about = state_file.POSITION.pack(index, term), *state_file.configuration_columns(alone)
            self._connection.execute("UPDATE about SET position = ?, members = ?, members_index = ?", about)
            write_log(self._directory, term, node.id, [Entry(commands.NO_OP, index, term)])
        self._connection.execute("COMMIT")
        self._connection.execute("PRAGMA main.journal_mode = WAL")
        self.close()

    def close(self) -> None:
        self._connection.close()


def _decode_range(after: bytes, before: bytes) -> KeyRange:
    """Return the range between two positions, widened if one of them ends in a byte that is not UTF-8."""
    return KeyRange(after.decode(errors="ignore"), before.decode(errors="replace").replace("\ufffd", _LAST_CHARACTER))
