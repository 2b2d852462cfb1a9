"""Sets the damaged files of a cluster member aside, so that it can start and get good data from its peers.

The log and the state machine are always set aside together. If they contradict each other, it is unknown which of the
two is wrong. A *placeholder* takes their place: a state machine at the first index that has only the ``UnsealCopy``.
The old files stay in a subdirectory until the node has recovered, because the peers may turn out to be damaged too.
"""

import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

from ...common.errors import StoredByNewer
from ...common.host.files import UNREADABLE_ERRNOS, sync_path
from ...common.host.paths import exists, list_directory
from ..sqlite_file.table import PUT_SQL, RAFT_STATE_PATTERN, is_corruption
from .log.disk import Disk
from .log.log_end import LOG_END_FILE_NAME
from .log.retention import BASE_FILE_NAME, RETAINED_PATTERN
from .log.wal import INCOMPLETE_MARKER, SEGMENT_PATTERN, mark_incomplete
from .state_machine import state_file
from .state_machine.base import INITIAL_INDEX
from .state_machine.unseal_copy import UnsealCopy

_PREFIX = "set-aside-"
_LEAVING, _RETURNING = f"{_PREFIX}leaving", f"{_PREFIX}returning"
"""The names of a subdirectory while files are moved into or out of it, so that an interrupted move can be completed."""
_DATA_PATTERNS = (
    RAFT_STATE_PATTERN,
    f"{RAFT_STATE_PATTERN}-*",
    "staged-*.sqlite3",
    "staged-*.sqlite3-*",
    SEGMENT_PATTERN,
    "spare",
    "spare[0-9]",
    RETAINED_PATTERN,
    BASE_FILE_NAME,
    LOG_END_FILE_NAME,
)
"""The state file comes first, so that the next start finds it missing if a crash interrupts the move. A spare contains
records of old segments, whose numbers a new log would use again."""
_SQLITE_DAMAGE_CODES = {sqlite3.SQLITE_ERROR, sqlite3.SQLITE_CONSTRAINT}


def is_caused_by_damage(error: BaseException) -> bool:
    """Return whether a failure to read a node's files is due to their contents, rather than to permissions, a lock, a
    full disk or a newer version."""
    while error.__cause__ is not None:
        error = error.__cause__
    if isinstance(error, OSError):
        return error.errno in UNREADABLE_ERRNOS
    if isinstance(error, sqlite3.Error):
        code = getattr(error, "sqlite_errorcode", sqlite3.SQLITE_ERROR)
        return is_corruption(error) or code & 0xFF in _SQLITE_DAMAGE_CODES
    return not isinstance(error, StoredByNewer)


def set_aside(directory: Path, disk: Disk, copy: UnsealCopy) -> Path:
    """Move the closed log and state machine into a new subdirectory, and create the placeholder. Returns that
    subdirectory. Raises OSError and sqlite3.Error."""
    mark_incomplete(disk)
    target = _move_aside(directory)
    partial_path = directory / "state.part"
    state_file.create(partial_path, INITIAL_INDEX)
    with closing(sqlite3.connect(partial_path)) as state, state:
        state.executemany(PUT_SQL, copy.rows.items())
        state.execute(
            "UPDATE about SET members = ?, members_index = ?", state_file.configuration_columns(copy.configuration)
        )
    state_file.rename_durably(partial_path, state_file.generation_path(directory, 1))
    return target


def take_back(directory: Path) -> None:
    """Replace the placeholder of a stopped node with the files that were set aside first, for a repair without peers.
    Does nothing if the node has received a snapshot since. The directory must be locked. Raises OSError."""
    returning = directory / _RETURNING
    if not exists(returning):
        if exists(directory / _LEAVING):
            _move_aside(directory)
        if (first := _first_set_aside(directory)) is None:
            return
        _move_aside(directory)
        first.rename(returning)
        sync_path(directory)
    _move_data(returning, directory)
    delete_set_aside(directory)
    returning.rmdir()


def preview_take_back(directory: Path, preview: Path) -> bool:
    """Create ``preview`` with links to the files that the node would have after ``take_back``, which changes nothing.

    Returns False if there is nothing to take back. Raises OSError.
    """
    if (first := _first_set_aside(directory)) is None:
        return False
    placeholder = {path for pattern in _DATA_PATTERNS for path in list_directory(directory, pattern)}
    others = [path for path in directory.iterdir() if path not in placeholder and path not in preview.parents]
    preview.mkdir(mode=0o700)
    for path in (*others, *first.iterdir()):
        (preview / path.name).symlink_to(path.absolute())
    return True


def _first_set_aside(directory: Path) -> Path | None:
    """Return the subdirectory with the files that were set aside first, unless the node has recovered since."""
    numbers, placeholder = _numbers(directory), state_file.generation_path(directory, 1)
    has_snapshot = any(path != placeholder for path in list_directory(directory, _DATA_PATTERNS[0]))
    if not numbers or has_snapshot or not exists(directory / INCOMPLETE_MARKER):
        return None
    return directory / f"{_PREFIX}{min(numbers)}"


def delete_set_aside(directory: Path) -> None:
    """Delete the files that were set aside. Errors are ignored, because the next start tries again."""
    for name in (_LEAVING, *(f"{_PREFIX}{number}" for number in _numbers(directory))):
        shutil.rmtree(directory / name, ignore_errors=True)


def _numbers(directory: Path) -> list[int]:
    """Return the numbers of the subdirectories with files that were set aside."""
    suffixes = (path.name.removeprefix(_PREFIX) for path in list_directory(directory, f"{_PREFIX}*"))
    return [int(suffix) for suffix in suffixes if suffix.isdecimal()]


def _move_aside(directory: Path) -> Path:
    """Move the log and the state machine into one new subdirectory, or complete such a move. Returns its path."""
    leaving = directory / _LEAVING
    leaving.mkdir(mode=0o700, exist_ok=True)
    for moved in leaving.iterdir():  # a start after the interruption may have created empty files with these names
        (directory / moved.name).unlink(missing_ok=True)
    sync_path(directory)  # a power cut must not keep the moves and lose their target
    _move_data(directory, leaving)
    target = leaving.rename(directory / f"{_PREFIX}{max(_numbers(directory), default=0) + 1}")
    sync_path(directory)
    return target


def _move_data(source: Path, target: Path) -> None:
    """Durably move the files of the log and of the state machine."""
    for pattern in _DATA_PATTERNS:
        for path in list_directory(source, pattern):
            path.rename(target / path.name)
    sync_path(target)
    sync_path(source)
