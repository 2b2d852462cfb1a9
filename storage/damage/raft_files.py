"""Reads and writes the files of a stopped Raft node."""

import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import NamedTuple

from ...common.errors import StoreError
from ...common.host.paths import exists, list_directory
from ..location import Location
from ..raft.interface import Configuration
from ..raft.log import commands
from ..raft.log.commands import EntryKind
from ..raft.log.disk import Directory
from ..raft.log.log_end import read_log_end
from ..raft.log.retention import RETAINED_PATTERN, RETAINED_SUFFIX
from ..raft.log.wal import SEGMENT_PATTERN, Entry, Wal
from ..raft.quarantine import is_caused_by_damage
from ..raft.state_machine.base import INITIAL_INDEX
from ..raft.state_machine.state_file import APPLICATION_ID, POSITION
from ..sqlite_file import digest
from ..sqlite_file.wal import describe_foreign_wal, has_wal, read_only
from .bad_blocks import read_segment
from .header import has_damaged_header, only_looks_empty
from .log_salvage import SalvagedLog, SegmentData, salvage_segments

_PATTERNS = SEGMENT_PATTERN, RETAINED_PATTERN


class StatePosition(NamedTuple):
    """The row of the table ``about`` in a state file: its last applied entry, and the members at that entry."""

    applied: int
    term: int
    snapshot_index: int
    configuration: Configuration

    @classmethod
    def parse(cls, row: Sequence[object]) -> StatePosition | None:
        """Return None if ``row`` is damaged."""
        match row:
            case [bytes(position), int(snapshot_index), bytes(members), int(index)] if len(position) == POSITION.size:
                if (configuration := _decode_configuration(members, index)) is not None:
                    applied, term = POSITION.unpack(position)
                    return cls(applied, term, snapshot_index, configuration)
        return None


def read_position(database: Path, *, with_wal: bool = True) -> StatePosition | None:
    """Return the position of a state file, or None if it is missing or damaged. Raises other sqlite3.Errors."""
    if not exists(database):
        return None
    try:
        with read_only(database, with_wal=with_wal) as state:
            if has_damaged_header(database, state, APPLICATION_ID):
                return None
            return StatePosition.parse(state.execute("SELECT * FROM about").fetchone() or ())
    except (sqlite3.Error, OSError, UnicodeDecodeError) as error:  # SQLite's message can quote the damaged schema
        if is_caused_by_damage(error):
            return None
        raise


def segment_numbers_on_disk(location: Location) -> list[int]:
    """Return the numbers of the log's segments, and of the retained ones before them."""
    files = [*location.directory.iterdir()]
    used, retained = (sorted(int(file.stem, 16) for file in files if file.match(pattern)) for pattern in _PATTERNS)
    return [*(number for number in retained if not used or number < used[0]), *used]


def read_segments(location: Location, first: int) -> Iterator[SalvagedLog]:
    """Call ``salvage_segments`` from segment ``first`` on. A running node may retain segments meanwhile."""

    def read(name: str) -> SegmentData:
        with suppress(FileNotFoundError):
            return read_segment(location.directory / name)
        return read_segment((location.directory / name).with_suffix(RETAINED_SUFFIX))

    return salvage_segments([number for number in segment_numbers_on_disk(location) if number >= first], read)


def read_log(location: Location, *, with_retained: bool = False) -> SalvagedLog:
    used = (int(file.stem, 16) for file in list_directory(location.directory, SEGMENT_PATTERN))
    *_, log = read_segments(location, 0 if with_retained else min(used, default=0))
    return log


def latest_configuration(position: StatePosition | None, log: SalvagedLog) -> Configuration | None:
    """Return the newest cluster membership that the state or the log contains, or None if both have lost it."""
    for entry in reversed(log.entries.values()):
        if position is not None and entry.index <= position.applied:
            break
        is_configuration = entry.command.startswith(bytes([EntryKind.CONFIGURATION]))
        if is_configuration and (configuration := _decode_configuration(entry.command, entry.index)) is not None:
            return configuration
    return position.configuration if position else None


def _decode_configuration(command: bytes, index: int) -> Configuration | None:
    with suppress(ValueError, TypeError, KeyError, AttributeError, StoreError):
        return commands.decode_configuration(command, index)
    return None


def write_log(directory: Path, term: int, voted_for: str, entries: Iterable[Entry]) -> None:
    """Write a new log into a directory that has none."""
    with closing(Directory(directory)) as disk, closing(Wal(disk, run_later=lambda preallocate: None)) as wal:
        wal.open()
        wal.save_vote(term, voted_for)
        for position, entry in enumerate(entries):
            (wal.append if position else wal.reset)(entry)


def has_outdated_wal(database: Path, position: StatePosition | None) -> bool:
    """Return whether SQLite would put the pages from before damage in its WAL over newer ones in the database."""
    checkpointed = has_wal(database) and read_position(database, with_wal=False)
    return bool(position and checkpointed and checkpointed.applied > position.applied)


def has_foreign_wal(database: Path, position: StatePosition | None, log: SalvagedLog) -> bool:
    """Return whether a backup has replaced the state file and the log, but not the WAL of the state file.

    SQLite would combine their pages without noticing. The log of a stopped node ends at the position of its state file,
    so the sign is a log that breaks off exactly there, although the WAL, which has ``position``, is further ahead.
    """
    if not has_wal(database) or (checkpointed := read_position(database, with_wal=False)) is None:
        return False
    index = checkpointed.applied
    return log.breaks_off_at(index) and (position is None or position.applied > index)


def find_loss(location: Location, position: StatePosition | None, log: SalvagedLog) -> str:
    """Describe why a node cannot recover all its data from its state file and its log, or return an empty string."""
    database = location.database
    if has_foreign_wal(database, position, log):
        return describe_foreign_wal(database)
    if position is None:
        if exists(database):
            return f"{database} is damaged"
        had_data = log.last_written_index > INITIAL_INDEX or log.damage or has_wal(database)
        return f"{database} is missing" if had_data else ""
    if only_looks_empty(database):
        return f"{database} is damaged, and its entries cannot be reached"
    applied = position.applied
    if log.has_everything_after(applied):
        entry = log.entries.get(applied)
        if entry is None or entry.term == position.term or applied == position.snapshot_index:
            return ""
        return f"{database} and the Raft log disagree about the term of entry {applied}"
    if damage := [damage for damage in log.damage if not damage.corrected]:
        return f"{location.directory / damage[-1].name} of the Raft log is damaged: {damage[-1].description}"
    if log.last_written_index > applied:
        return f"{database} ends at entry {applied}, but the Raft log no longer has the entries that follow it"
    # A new node has no log yet. After a crash, an installed snapshot can be ahead of the log.
    if applied == INITIAL_INDEX or (log.entries and applied == position.snapshot_index):
        return ""
    log_end = f"ends at entry {log.last_written_index}" if log.entries else "is missing"
    return f"the Raft log in {location.directory} {log_end}, but entry {applied} was applied"


def find_lost_end(location: Location, log: SalvagedLog, rebuilt: Path) -> str:
    """Describe why the log, from which the state ``rebuilt`` results, may lack its last entries, or return ""."""
    end, recorded_end = log.last_written_index, read_log_end(location.directory)
    positions = [read_position(location.database, with_wal=with_wal) for with_wal in (True, False)]
    applied = max((position.applied for position in positions if position), default=None)
    if applied is not None and applied > end:
        with suppress(sqlite3.Error), read_only(location.database) as damaged, read_only(rebuilt) as state:
            if positions[0] and positions[0].applied == applied and digest.stored(damaged) == digest.stored(state):
                applied = None  # it has had no other writes, so the damage is in its position
    reached = max((index for index in (recorded_end, applied) if index is not None), default=None)
    if reached is not None and reached > end:
        return f"the Raft log ends at entry {end}, but had reached entry {reached}"
    return "the end of the Raft log cannot be confirmed" if log.end_is_lost or reached is None else ""
