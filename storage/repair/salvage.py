"""The last resort: copies everything that is readable in the files of a store into a new database."""

from __future__ import annotations

import sqlite3
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, suppress
from itertools import chain
from pathlib import Path

from ...framework.host.paths import list_directory
from .. import digest
from ..raft.interface import Configuration, Server
from ..raft.log import commands
from ..raft.log.commands import EntryKind
from ..raft.log.salvage import SalvagedLog
from ..raft.log.wal import Entry
from ..raft.log.witness import witnessed_index
from ..raft.state_machine import state_file
from ..raft.state_machine.base import INITIAL_INDEX
from ..raft.state_machine.unseal_copy import UNSEAL_COPY, UnsealCopy
from ..schema import CREATE, SQLITE_APPLICATION_ID, run_in_transaction
from ..seal_keys import SEAL_KEYS
from ..sqlite_wal import Frame, WalContents, read_only, read_wal, wal_path
from ..table import PUT_SQL, Table
from . import commit_counter, raft_files
from .alarm import Alarm
from .btree import DEFAULT_KV_ROOT, KeyRange, TreeReader
from .commit_counter import CommitCounter
from .location import FIRST_STATE_FILE_NAME, Location
from .logged_writes import decode_entry
from .pages import Column, PageFile
from .raft_files import StatePosition, latest_configuration, read_log, read_position, write_log

_MAX_TORN_COMMITS = 8
_MAX_PLAUSIBLE_DISTANCE = 1 << 32
"""An index or a term that is this far ahead of the log is itself damaged."""
_BATCH_SIZE = 100
_START_OF_RESTORE = commands.encode_batch({}, EntryKind.STAGE)


class Salvage:
    """The new database of a repair, and what is known about the entries that it lacks. Raises OSError and
    sqlite3.Error."""

    def __init__(self, location: Location, directory: Path, rebuilt: Path | None = None) -> None:
        """Read the files at ``location``, which must be locked, with the state file ``rebuilt`` in place of its own.
        The new files are created in ``directory``."""
        self._location, self._directory, self._database = location, directory, rebuilt or location.database
        self.gaps: list[KeyRange] = []
        """Ranges in which entries may be missing."""
        self.possible_gaps: list[KeyRange] = []
        """Ranges that are gaps too, unless a damaged key explains why the keys are out of order."""
        self.vanished: set[str] = set()
        """The keys that may be missing even if they are in no gap."""
        self.unreadable: dict[str, bytes | None] = {}
        """Entries that have no readable value, or whose key is no longer text."""
        self.deleted: set[str] = set()
        """Keys that are known not to exist, even if they are in a gap."""
        self.duplicates: dict[str, list[bytes]] = {}
        """Further values of a key, from other pages that are in use, or from the log. Nothing shows the newest."""
        self.logged_deletions: set[str] = set()
        """The keys whose last readable write in the Raft log is a deletion, even if later log entries are lost."""
        self.has_mixed_pages = False
        """The pages do not fit together, and no digest shows that they have the right entries."""
        self.lost_writes: list[str] = []
        """The evidence that writes are lost whose keys are unknown."""
        self._digest: int | None = None  # unless the entries are known to match it
        self.commit_count: tuple[int, int] | None = None
        """The ID of an ``sqlite`` store and the number of commits that its files still have, if they are readable."""
        self.configuration: Configuration | None = None
        """The members of the Raft cluster, if they are known."""
        self.voted_for = ""
        self.corrections: list[str] = []
        """The damage in a state file that the Raft log has corrected."""
        self._index = self._term = 0
        self._connection = self._create_database()
        self.table = Table(directory, self._connection)
        try:
            self._read_raft() if location.is_raft else self._read_sqlite()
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
        connection.execute("CREATE TEMP TABLE earlier (k TEXT, v BLOB)")
        connection.execute("CREATE INDEX temp.earlier_by_key ON earlier (k)")
        connection.execute("BEGIN")
        return connection

    # The salvaged entries

    def get(self, key: str) -> bytes | None:
        if not is_text(key):
            return self.unreadable.get(key)
        row = self._connection.execute("SELECT v FROM entries WHERE k = ?", (key,)).fetchone()
        return None if row is None else row[0]

    def put(self, key: str, value: bytes | None) -> None:
        """Write or, for None, delete an entry."""
        self.unreadable.pop(key, None)
        self.duplicates.pop(key, None)
        if is_text(key):
            self._connection.execute(PUT_SQL, (key, value))

    def entries(self, after: str = "") -> Iterator[tuple[str, bytes]]:
        """Yield the entries in order. They may be changed meanwhile."""
        query = "SELECT k, v FROM entries WHERE k > ? ORDER BY k LIMIT ?"
        while rows := self._connection.execute(query, (after, _BATCH_SIZE)).fetchall():
            yield from rows
            after = rows[-1][0]

    @property
    def log_index(self) -> int | None:
        """The end of the Raft log, or None if it may be lost."""
        return None if self.lost_writes else self._index

    def earlier_versions(self, key: str) -> list[bytes | None]:
        """Return the values that ``key`` may have had before, newest first. None stands for a deletion."""
        rows = self._connection.execute("SELECT v FROM earlier WHERE k = ? ORDER BY rowid DESC", (key,))
        return [value for (value,) in rows]

    def earlier_keys(self) -> list[str]:
        return [key for (key,) in self._connection.execute("SELECT DISTINCT k FROM earlier")]

    def may_be_missing(self, key: str) -> bool:
        """Return whether the damage may be the reason that there is no entry at ``key``."""
        is_affected = key in self.vanished or any(gap.contains(key) for gap in self.gaps)
        return is_affected and key not in self.deleted and self.get(key) is None

    def differs_from_digest(self) -> bool:
        return self._digest not in (None, digest.compute(self._connection))

    def _add_earlier(self, key: str, value: bytes | None) -> None:
        if is_text(key):
            self._connection.execute("INSERT INTO earlier VALUES (?, ?)", (key, value))

    # Reading the damaged files

    def _read_database(self, wal: WalContents, kv_root: int = DEFAULT_KV_ROOT) -> list[list[Column]]:
        """Copy the entries of the SQLite file, and return the rows of its other tables."""
        earlier_keys = set()
        # If a commit that has lost some pages has moved rows, the remaining pages can form a valid tree without those
        # rows. After many commits, a deletion is the more likely explanation for an entry that exists no longer.
        if wal.dropped_commits <= _MAX_TORN_COMMITS and not all(frame.page for frame in wal.frames):
            earlier_keys = self._read_earlier(wal.accepted().frames, kv_root)
        if wal.dropped_commits:  # a damaged frame hides an intact, earlier version of its page
            self._read_earlier((frame for frame in wal.frames if frame.intact), kv_root)
        with closing(PageFile(self._database, wal.frames)) as file:
            reader = TreeReader(file, kv_root)
            for key, value, current in reader.rows():
                stored = self.get(key) if is_text(key) else None
                if stored is not None or not current:
                    if value is None or value == stored:
                        continue
                    self._add_earlier(key, value)
                    if stored is not None and (current or key in reader.unreachable_keys):
                        self.duplicates.setdefault(key, []).append(value)
                elif value is None or not is_text(key):
                    self.unreadable[key] = value
                else:
                    self.put(key, value)
            vanished = sorted(key for key in earlier_keys if self.get(key) is None)
            # Only a page that was written since can show a deletion. If the lost frame was for a page from the
            # freelist, the tree leads to an intact leaf that may be older than the entry.
            for frame in wal.frames[len(wal.accepted().frames) :] if vanished else ():
                for after, before in reader.empty_ranges(frame.page):
                    del vanished[bisect_right(vanished, after) : bisect_left(vanished, before)]
        self.gaps, self._digest = reader.gaps, reader.digest
        self.has_mixed_pages = reader.is_out_of_order or bool(reader.unreachable_keys)
        self.possible_gaps, self.vanished = reader.possible_gaps, reader.unreachable_keys.union(vanished)
        return reader.other_rows

    def _compare_digest(self) -> None:
        """Drop all suspicions if the digest shows that no entry is missing or outdated."""
        if self._digest is not None:
            misplaced = [*self.unreadable.values(), *chain.from_iterable(self.duplicates.values())]
            found = digest.compute(self._connection) + sum(map(digest.of_value, misplaced))
            if found == self._digest:
                self.gaps, self.vanished, self.has_mixed_pages, self._digest = [], set(), False, None

    def _read_with_foreign_wal(self, newer_frames: Sequence[Frame], kv_root: int) -> list[list[Column]]:
        """Like ``_read_database``, for a database and a WAL whose pages do not form one tree.

        The database is complete on its own. The pages of the WAL are applied to its entries, in the order in which
        they were last written.
        """
        database = self._location.database
        self.lost_writes.append(f"{wal_path(database).name} was from another time than {database.name}")
        self._read_database(WalContents([], header_is_intact=True), kv_root)
        self._digest = None
        with closing(PageFile(database, newer_frames)) as file:
            reader = TreeReader(file, kv_root)
            for number in reversed(dict.fromkeys(frame.page for frame in reversed(newer_frames))):
                self._connection.executemany("DELETE FROM kv WHERE k > ? AND k < ?", reader.empty_ranges(number))
                for key, value, _ in reader.page_rows(number)[0]:
                    if value is not None:  # a large value is on other pages, which may be from before the WAL
                        self._add_earlier(key, self.get(key))
                        self.put(key, value)
        return reader.other_rows

    def _read_earlier(self, frames: Iterable[Frame], kv_root: int) -> set[str]:
        """Add the entries that the file has with only ``frames`` as earlier versions, and return their keys."""
        keys = set()
        with closing(PageFile(self._database, frames)) as file:
            for key, value, _ in TreeReader(file, kv_root).rows():
                if value is not None:
                    self._add_earlier(key, value)
                    keys.add(key)
        return keys

    def _read_sqlite(self) -> None:
        database, recorded = self._location.database, CommitCounter.recorded(self._location)
        wal = read_wal(database)
        if not commit_counter.find_loss(self._location):
            wal = wal.accepted()  # the rest is a torn write, whose pages do not fit together
        kv_root = recorded.kv_root if recorded else DEFAULT_KV_ROOT
        if (newer_frames := commit_counter.find_foreign_wal(database, wal)) is not None:
            other_rows = self._read_with_foreign_wal(newer_frames, kv_root)
        else:
            other_rows = self._read_database(wal, kv_root)
        self._compare_digest()
        if not all(frame.intact for frame in wal.frames):
            self.lost_writes.append(f"{wal_path(database).name} was damaged")
        for row in other_rows:
            match row:
                case [int(store), int(commits)]:
                    self.commit_count = store, commits
            if recorded and len(row) == 2 and (lost := recorded.commits_since(tuple(row))):
                self.lost_writes.append(f"the last {lost} commits were missing")
        if (alarm := Alarm.load(self._location)) and alarm.cause:  # the server has started since, and reset the counter
            self.lost_writes.append(alarm.cause)
        if self.lost_writes and not any(self.entries()):  # all data was still in the WAL
            self.gaps = [KeyRange()]

    def _read_raft(self) -> None:
        database, wal = self._database, read_wal(self._database)
        log = read_log(self._location, with_retained=database == self._location.database)
        # A power failure can tear the WAL of a state file anywhere. If the log can replace what follows the tear, that
        # is better than pages that may not fit together.
        accepted, checkpointed = read_position(database), read_position(database, with_wal=False)
        is_newest = accepted and checkpointed and accepted.applied >= checkpointed.applied
        if is_newest and not raft_files.find_loss(self._location, accepted, log):
            wal = wal.accepted()
        if raft_files.has_foreign_wal(database, accepted, log):
            other_rows = self._read_with_foreign_wal(wal.accepted().frames, DEFAULT_KV_ROOT)
        else:
            other_rows = self._read_database(wal)
        position = next(filter(None, map(StatePosition.parse, other_rows)), None)
        self.configuration = members if (members := latest_configuration(position, log)) and members.servers else None
        if copy := UnsealCopy.load(self._location.side_file(UNSEAL_COPY)):  # unlike the state file, it has a checksum
            self.configuration = copy.configuration
            for key in copy.rows.keys() - SEAL_KEYS:  # for those, the copy must be checked against the stored keys
                self._add_earlier(key, copy.rows[key])
        self.voted_for, self._index = log.voted_for, log.last_written_index
        self._term = max([log.term, *(entry.term for entry in log.entries.values())])
        if position and max(position.applied - self._index, position.term - self._term) < _MAX_PLAUSIBLE_DISTANCE:
            applied = position.applied
            self._index, self._term = max(self._index, applied), max(self._term, position.term)
        else:  # the log is compacted only up to an entry that is durable in the state file
            applied = next(iter(log.entries), INITIAL_INDEX)
        if log.end_is_lost or log.last_written_index < max(applied, witnessed_index(self._location.directory) or 0):
            self.lost_writes.append("the end of the Raft log was lost")
        # The pages in a damaged WAL can be of any age back to its last checkpoint.
        complete = min(applied, checkpointed.applied) if wal.dropped_commits and checkpointed else applied
        if missing := log.missing_after(complete):
            self.lost_writes.append(f"{missing} entries of the Raft log were lost")
        self._replay(log, complete, applied)
        self._find_corrections(log)

    def _replay(self, log: SalvagedLog, complete: int, applied: int) -> None:
        """Apply the log to the entries of a state file that is at ``applied``, and has every write up to ``complete``.

        Each entry overwrites whole values, so applying one again is harmless, provided that the entries between it and
        ``complete`` follow. An entry from before a hole in that range may have been superseded, and is kept only as an
        earlier version. A later entry may be a revocation, so it is applied even if it follows a hole.
        """
        first_current = complete + 1
        while first_current - 1 in log.entries:
            first_current -= 1
        restored, staged_since = self._start_from_last_restore(log, applied)
        superseded: dict[str, bytes | None] = {}

        def apply(indexes: Iterable[int]) -> None:
            for index in indexes:
                kind, rows = decode_entry(log.entries[index])
                if kind is None and index > complete:
                    self.lost_writes.append(f"entry {index} of the Raft log was unreadable")
                if index < staged_since or kind is not (EntryKind.STAGE if index < restored else EntryKind.BATCH):
                    continue
                for key, value in rows.items():
                    (self.logged_deletions.add if value is None else self.logged_deletions.discard)(key)
                    if max(index, restored) >= first_current:
                        self.put(key, value)
                        superseded.pop(key, None)
                        (self.deleted.add if value is None else self.deleted.discard)(key)
                    else:
                        self._add_earlier(key, value)
                        superseded[key] = value

        self._compare_digest()
        apply(index for index in log.entries if index <= applied)
        self._compare_digest()
        before = digest.compute(self._connection)
        apply(index for index in log.entries if index > applied)
        if self._digest is not None:
            self._digest += digest.compute(self._connection) - before
        may_be_older = self.has_mixed_pages or (self._digest is not None and not self.gaps)
        for key, value in superseded.items() if may_be_older else ():
            if value is not None and self.get(key) not in (None, value):
                self.duplicates.setdefault(key, []).append(value)
            elif value is not None:
                self.vanished.add(key)

    def _start_from_last_restore(self, log: SalvagedLog, applied: int) -> tuple[int, int]:
        """Discard the entries if the last restore of a snapshot replaces them. Returns where it ends and starts."""
        end = max((index for index, entry in log.entries.items() if entry.command == commands.RESTORE), default=0)
        starts = (index for index, entry in log.entries.items() if index < end and entry.command == _START_OF_RESTORE)
        start = max(starts, default=0)
        # If its start has been compacted, it has created a staged file, which exists until it becomes the state file.
        if end > applied and (start or any(list_directory(self._location.directory, "staged-*.sqlite3"))):
            for table in ("kv", "earlier"):
                self._connection.execute(f"DELETE FROM {table}")  # noqa: S608 - a constant
            self.gaps = [] if all(index in log.entries for index in range(start, end)) else [KeyRange()]
            self.unreadable, self.duplicates, self.has_mixed_pages, self._digest = {}, {}, False, None
        return end, start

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
            index, term = max(self._index, INITIAL_INDEX) + 1, self._term + 1
            about = state_file.POSITION.pack(index, term), *state_file.configuration_columns(Configuration((node,)))
            self._connection.execute("UPDATE about SET position = ?, members = ?, members_index = ?", about)
            write_log(self._directory, term, node.id, [Entry(commands.NO_OP, index, term)])
        self._connection.execute("COMMIT")
        self._connection.execute("PRAGMA main.journal_mode = WAL")
        self.close()

    def close(self) -> None:
        self._connection.close()


def is_text(key: str) -> bool:
    """Return whether a key from a damaged file is valid UTF-8."""
    return key.isascii() or not any("\ud800" <= character <= "\udfff" for character in key)
