"""Rebuilds the state of a single Raft node from its last verified snapshot and the log since then.

Nothing here guesses, and nothing needs a key. A log that has never been compacted needs no snapshot.
"""

import hashlib
import logging
import sqlite3
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from zlib import crc32

from ...common.errors import InvalidRequest, RequestTooLarge, StoreError
from ...common.host.paths import list_directory
from ..location import Location
from ..raft.interface import Configuration
from ..raft.log.commands import NO_OP
from ..raft.log.retention import Base
from ..raft.log.wal import Entry
from ..raft.state_machine import state_file
from ..raft.state_machine.base import INITIAL_INDEX, to_updates
from ..raft.state_machine.sqlite import SqliteStateMachine
from ..sqlite_file import digest
from .log_salvage import SalvagedLog
from .logged_writes import last_writes
from .raft_files import read_segments, segment_numbers_on_disk

_log = logging.getLogger("caveau.storage.repair.exact_copy")

_EMPTY = Base("", "", INITIAL_INDEX, crc32(NO_OP), 1)


class NoExactCopy(StoreError):
    """The message says what is missing."""


def describe_snapshot(location: Location, file: Path, index: int) -> Base:
    """Tie a verified snapshot to the entry at its ``index``. Raises NoExactCopy and OSError."""
    for number in reversed(segment_numbers_on_disk(location)):
        if entry := next(read_segments(location, number)).entries.get(index):
            return Base(str(file.absolute()), _sha256(file), index, _checksum(entry), number)
    raise NoExactCopy("the Raft log no longer goes back to the snapshot")


def find_base(
    location: Location, log: SalvagedLog, files: Iterable[Path], work: Path, on_skipped: Callable[[str], object]
) -> Base | None:
    """Return the first snapshot that ``log`` continues, although the node has no record of that.

    Each ciphertext is unique. A snapshot therefore belongs to this log if it has the last writes before its index.
    """
    from ..snapshot_file import read_meta
    from ..snapshots import unpack
    from ..snapshots.state import read_entries

    for file in files:
        index = (meta := read_meta(file)).get("index", 0)
        if meta and (meta.get("incomplete") or not (isinstance(index, int) and log.has_everything_after(index))):
            continue  # one without readable metadata fails below, and is reported
        logged = dict(last_writes(log, index))
        try:
            with TemporaryDirectory(dir=work) as directory:
                stored = read_entries(unpack(file, Path(directory)).state, *logged)
        except InvalidRequest as error:
            on_skipped(f"{file}: {error}")
            continue
        if any(stored) and stored == [*logged.values()]:
            return describe_snapshot(location, file, index)
    return None


def verify(location: Location, base: Base | None, last_index: int) -> None:
    """Raise NoExactCopy unless the state at ``last_index`` could be rebuilt."""
    for _ in _entries(location, _usable(location, base), last_index):
        pass


def rebuild(
    location: Location,
    base: Base | None,
    last_index: int,
    configuration: Configuration,
    work: Path,
    on_progress: Callable[[str], object] = _log.warning,
) -> Path:
    """Write the state at ``last_index`` into ``work`` as the next state file, and return that file.

    Raises NoExactCopy. Any other StoreError, OSError or sqlite3.Error concerns only this attempt, as a full disk does.
    """
    recorded, base = base, _usable(location, base)
    verify(location, base, last_index)
    if recorded and recorded != base:
        on_progress(f"{recorded.file} is damaged or missing, but the Raft log has all writes")
    on_progress(f"rebuilding the storage from {f'{base.file} and ' if base.file else ''}the Raft log")
    file = state_file.generation_path(work, int(location.database.stem.removeprefix("state-"), 16) + 1)
    if base.file:
        from ..snapshots import unpack

        try:
            unpack(Path(base.file), work).state.rename(file)
        except (InvalidRequest, RequestTooLarge) as error:  # the snapshot itself was just verified
            raise StoreError(str(error)) from error
    else:
        state_file.create_empty(file)
    state_file.initialize(file, base.last_index, configuration)
    with closing(SqliteStateMachine(work)) as state:
        state.open()
        for entries in _entries(location, base, last_index):
            for update in to_updates(entries):
                if update.restore and not state.staging_index:
                    raise NoExactCopy("the snapshot was taken while another one was being restored")
                state.apply([update])
            done = state.checkpoint() - base.last_index
            on_progress(f"rebuilding the storage: applied {done:,} of {last_index - base.last_index:,} log entries")
    # The damaged file's digest is no reference, because each write over a damaged entry has falsified it.
    with closing(sqlite3.connect(file := max(list_directory(work, "state-*.sqlite3")))) as rebuilt:
        if digest.stored(rebuilt) != digest.compute(rebuilt):
            raise StoreError(f"{file}: {digest.MISMATCH}")
    return file


def is_intact(base: Base) -> bool:
    with suppress(OSError):
        return _sha256(Path(base.file)) == base.sha256
    return False


def _usable(location: Location, base: Base | None) -> Base:
    """Return ``base`` if its snapshot is intact, or else the empty state if the log may go back that far."""
    if base and is_intact(base):
        return base
    if _EMPTY.segment in segment_numbers_on_disk(location):
        return _EMPTY
    raise NoExactCopy(f"{base.file} is damaged or missing" if base else "no local snapshot has the Raft log since then")


def _entries(location: Location, base: Base, last_index: int) -> Iterator[list[Entry]]:
    """Yield all entries from the snapshot's to ``last_index``, one segment at a time. Raises NoExactCopy."""
    expected = base.last_index
    for log in read_segments(location, base.segment):
        entries = [entry for index, entry in log.entries.items() if base.last_index <= index <= last_index]
        log.entries.clear()
        is_complete = [entry.index for entry in entries] == [*range(expected, expected + len(entries))]
        if not is_complete or log.restarted_at > base.last_index:
            break
        if entries and expected == base.last_index:
            if _checksum(entries[0]) != base.entry_checksum:
                break
            entries[0] = entries[0]._replace(command=NO_OP)  # the snapshot lacks only its term
        yield entries
        if (expected := expected + len(entries)) > last_index >= base.last_index:
            return
    raise NoExactCopy(f"the Raft log does not have all writes since {base.file or 'the initialization'}")


def _checksum(entry: Entry) -> int:
    return crc32(entry.command, entry.term)


def _sha256(file: Path) -> str:
    with file.open("rb") as content:
        return hashlib.file_digest(content, "sha256").hexdigest()
