"""Replaces the damaged files of a single Raft node without loss, before it starts or while it is paused.

A damaged state file is rebuilt from the exact copy, and a damaged log is started again after an intact state file.
"""

import logging
import sqlite3
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from pathlib import Path

from ...common.errors import StoreError
from ...common.host.paths import is_directory, list_directory
from ..location import Location, RepairNeeded, file_errors
from ..raft.interface import Configuration
from ..raft.log import commands
from ..raft.log.log_end import read_log_end
from ..raft.log.raft_log import RaftLog
from ..raft.log.retention import Base
from ..raft.log.wal import SEGMENT_PATTERN, Entry, segment_name
from ..raft.state_machine.base import INITIAL_INDEX
from ..raft.state_machine.sqlite import SqliteStateMachine
from ..raft.state_machine.unseal_copy import UNSEAL_COPY, UnsealCopy, read_rows
from ..sqlite_file import digest
from ..sqlite_file.schema import FORMAT
from ..sqlite_file.table import as_ciphertext, connect, sqlite_store_error
from ..sqlite_file.wal import has_wal, read_only, wal_path
from .alarm import ALARM_FILE_NAME, Alarm
from .exact_copy import NoExactCopy, rebuild
from .log_salvage import SalvagedLog
from .raft_files import (
    StatePosition,
    find_loss,
    find_lost_end,
    has_outdated_wal,
    latest_configuration,
    read_log,
    read_position,
    write_log,
)
from .replacement import finish_replacement, replace_files, work_directory

_log = logging.getLogger("caveau.storage.repair.healing")

_READ_PAGES_FOR_STARTUP = "SELECT count(*), (SELECT count(*) FROM staged) FROM kv WHERE k >= 'core/' AND k < 'core0'"

Suspects = Mapping[str, bytes | None]
"""The stored values of entries that seem damaged. If they were committed like this, a rebuild does not help."""


def heal_state(
    location: Location, base: Base | None, state: SqliteStateMachine, cause: str, approve: Callable[[Path], bool]
) -> bool:
    """Rebuild the state of a paused node, and use the new file if ``approve`` accepts it. Raises StoreError."""
    with file_errors(location.directory), work_directory(location) as work:
        if is_approved := approve(rebuild(location, base, state.index, state.configuration, work)):
            state.switch_files(lambda: _replace(location, location.state_files(), cause))
    return is_approved


def was_misleading(state: SqliteStateMachine, rebuilt: Path, is_intact: Callable[[str, bytes], bool]) -> bool:
    """Return whether ``state`` has missing or outdated entries, which unlike other damage make no request fail."""
    assert state.table is not None
    with suppress(sqlite3.Error), closing(connect(state.table.path)) as old, read_only(rebuilt) as new:
        with suppress(sqlite3.Error):  # only the digest also shows entries that were overwritten since
            if (expected := digest.stored(old)) is not None:
                error = expected - digest.compute(old)
                for key, value in old.execute("SELECT CAST(k AS TEXT), v FROM entries") if error else ():
                    if not is_intact(key, as_ciphertext(value)):
                        error -= digest.of_value(read_rows(new, [key]).get(key, value)) - digest.of_value(value)
                return error != 0
        buffered, _ = state.table.buffered()
        for key, value in new.execute("SELECT k, v FROM entries"):
            with suppress(sqlite3.Error):
                row = {key: value} if key in buffered else read_rows(old, [key])
                if not row or (row[key] != value and is_intact(key, as_ciphertext(row[key]))):
                    return True
    return False


def heal_log(location: Location, state: SqliteStateMachine, log: RaftLog, cause: str) -> bool:
    """Start the log of a paused node again, unless it has entries that are not applied. Raises StoreError."""
    if state.checkpoint() != log.last_index:
        return False
    with file_errors(location.directory), work_directory(location):
        current = segment_name(log.wal.start_again(log.entries[-1]))
        segments = sorted(list_directory(location.directory, SEGMENT_PATTERN))
        _replace(location, [file for file in segments if file.name != current], cause)
    log.wal.compact(log.last_index)
    return True


def prepare_single_node(location: Location, node_id: str, *, is_configured_id: bool) -> None:
    """Check the files of a node without peers before it starts, and heal them if that loses nothing.

    This has to happen before the files are opened for writing, which would erase the end of a damaged log, and would
    create an empty state file in place of a missing one. Raises RepairNeeded, and StoreError.
    """
    if not is_directory(location.directory):
        return
    try:
        with location.locked():
            finish_replacement(location)
            _prepare(location, node_id, is_configured_id)
    except PermissionError as error:
        raise StoreError(
            f"{error.filename}: {error.strerror}; the server must run as the user that owns its data"
        ) from error
    except (OSError, sqlite3.Error) as error:
        raise sqlite_store_error(location.directory, error) from error


def _has_other_voters(configuration: Configuration, node_id: str) -> bool:
    return len(configuration.servers) > 1 and any(voter.id != node_id for voter in configuration.voters)


def _prepare(location: Location, node_id: str, is_configured_id: bool) -> None:
    copy = UnsealCopy.load(location.side_file(UNSEAL_COPY))
    if copy is not None and (_has_other_voters(copy.configuration, node_id) or copy.state_format > FORMAT):
        return  # the node gets good data from its peers, or rejects the files of a later release
    position = read_position(location.database)
    if position is not None and _has_other_voters(position.configuration, node_id):
        return
    log = read_log(location)
    configuration = latest_configuration(position, log)
    if configuration is not None and _has_other_voters(configuration, node_id):
        return
    failure = ""
    if copy is not None and copy.configuration.find(node_id):
        try:
            if _heal_stopped_state(location, position, log, copy):
                position, configuration = read_position(location.database), copy.configuration
        except (StoreError, OSError, sqlite3.Error) as error:  # the node may still be able to serve what is intact
            failure = f". The node cannot heal itself: {error}"
    if configuration is not None and configuration.servers and configuration.find(node_id) is None:
        # A node that is joining or was removed is not a member either. But only the founder of a cluster has voted in
        # its first configuration. If the operator has merely changed ``node_id``, nothing is damaged.
        if (
            configuration.index <= INITIAL_INDEX
            and log.voted_for
            and (log.voted_for == node_id or not is_configured_id)
        ):
            raise RepairNeeded(location, f"the ID of this node in {location.directory} is damaged or missing")
        return
    _heal_stopped_log(location, position, log, failure)


def _heal_stopped_state(location: Location, position: StatePosition | None, log: SalvagedLog, copy: UnsealCopy) -> bool:
    """Rebuild the state if the node could not unseal with it. Other damage is found and healed later."""
    database, suspects = location.database, dict[str, bytes | None]()
    # A damaged log is about to be replaced, and only keys could show that the state does not need it.
    cause = find_loss(location, position, log) or ("the Raft log is damaged" if log.damage else "")
    if position and not cause:
        own = position.configuration
        cause = f"{database} is damaged"
        with suppress(sqlite3.Error, UnicodeDecodeError), read_only(database) as state:
            state.execute(_READ_PAGES_FOR_STARTUP).fetchall()
            stored = read_rows(state, copy.rows)
            has_same_members = own == copy.configuration or own.index != copy.configuration.index
            if has_same_members and not has_outdated_wal(database, position):
                suspects = {key: stored.get(key) for key, value in copy.rows.items() if stored.get(key) != value}
                cause = cause if suspects else ""
    if not cause:
        return False
    with work_directory(location) as work:
        file = rebuild(location, Base.load(location.directory), log.last_written_index, copy.configuration, work)
        if loss := find_lost_end(location, log, file):
            raise NoExactCopy(loss)
        if is_healed := changes(file, suspects):
            _replace(location, location.state_files(), cause)
    return is_healed


def _heal_stopped_log(location: Location, position: StatePosition | None, log: SalvagedLog, failure: str) -> None:
    """Write a new log if the old one is damaged, but the node needs nothing that it has lost. Raises RepairNeeded."""
    database, obsolete = location.database, list[Path]()
    if has_outdated_wal(database, position):
        position, obsolete = read_position(database, with_wal=False), [wal_path(database), Path(f"{database}-shm")]
    recorded_end, loss = read_log_end(location.directory) or 0, find_loss(location, position, log)
    # A node that has shut down has applied its whole log.
    needs_no_log = position and not has_wal(database) and position.applied == recorded_end >= log.last_written_index
    if (loss and not needs_no_log) or ((loss or obsolete) and not _is_intact(database)):
        raise RepairNeeded(location, (loss or f"{wal_path(database)} is damaged") + failure)
    if not needs_no_log and recorded_end > log.last_written_index:
        cause = f"the Raft log ends at entry {log.last_written_index}, but had reached entry {recorded_end}"
        Alarm.after(Alarm.load(location), cause=cause).save(location.side_file(ALARM_FILE_NAME))
    if position is None or not (loss or log.damage or obsolete):
        return
    problems = [f"{damage.name}: {damage.description}" for damage in log.damage[:3]]
    with work_directory(location) as directory:
        unapplied = [entry for entry in log.entries.values() if entry.index > position.applied]
        term = max(log.term, position.term, *(entry.term for entry in unapplied))
        base = Entry(commands.NO_OP, position.applied, position.term)
        write_log(directory, term, log.voted_for if term == log.term else "", [base, *unapplied])
        _replace(
            location, [*obsolete, *location.log_files()], "; ".join(problems) or loss or f"{obsolete[0]} has changed"
        )


def _is_intact(database: Path) -> bool:
    with suppress(sqlite3.Error), read_only(database, with_wal=False) as state:
        return bool(state.execute("PRAGMA quick_check(1)").fetchone() == ("ok",)) and digest.matches(state)
    return False


def changes(rebuilt: Path, suspects: Suspects) -> bool:
    with read_only(rebuilt) as state:
        return not suspects or dict.fromkeys(suspects) | read_rows(state, suspects) != suspects


def _replace(location: Location, damaged_files: list[Path], cause: str) -> None:
    saved = replace_files(location, damaged_files, cause)
    _log.warning(
        "the storage was damaged, and has healed itself. No data was lost. The disk is failing: replace it. "
        "The damaged files are in %s",
        saved,
    )
