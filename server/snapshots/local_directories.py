"""Records the directories of scheduled snapshots in a file next to the data.

The schedules themselves are encrypted, and are in the storage that a repair finds damaged.
"""

import errno
import hashlib
import logging
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from datetime import datetime
from glob import escape
from pathlib import Path
from typing import Any

from ...common.errors import InvalidRequest
from ...common.host.files import write_private
from ...common.host.paths import list_directory
from ...storage.damage.commit_counter import CommitCounter
from ...storage.location import Location

_log = logging.getLogger("caveau.server.snapshots.local_directories")

_FILE_NAME, _COMPARED_FILE_NAME = "snapshot-directories", "snapshots-compared"
_MAX_DIRECTORIES = 16
_MAX_RECENT_SNAPSHOTS = 100
_MAX_FILE_TIME_ERROR_SECONDS = 86400


def remember_directory(location: Location, directory: Path) -> None:
    """Add a directory to the file, unless it is already listed. Errors are only logged."""
    try:
        try:
            recorded = _recorded_directories(location)
        except OSError as error:
            # A file with the wrong owner or a bad block stays unreadable, and would hide all future snapshots from a
            # repair. After any other error, such as too many open files, the next snapshot tries again.
            if error.errno not in (errno.EACCES, errno.EIO):
                raise
            _log.warning("replacing the unreadable list of snapshot directories: %s", error)
            recorded = []
        if directory not in recorded:
            lines = (os.fsencode(path) + b"\n" for path in [*recorded, directory][-_MAX_DIRECTORIES:])
            write_private(location.side_file(_FILE_NAME), b"".join(lines))
    except OSError as error:
        _log.warning("failed to record the snapshot directory for `caveau operator repair`: %s", error)


def accept_snapshots(location: Location, time: float) -> None:
    """Record that the snapshots from before ``time`` have no writes that this node is missing. Raises OSError.

    They may be from another log, because a restore into an empty directory starts a new one. Their indexes therefore
    cannot be compared with the node's own, or with those of later snapshots.
    """
    write_private(location.side_file(_COMPARED_FILE_NAME), str(time).encode())


def accepted_until(location: Location) -> float:
    """Return the time that ``accept_snapshots`` has recorded, or 0 if the file is missing or damaged."""
    file = location.side_file(_COMPARED_FILE_NAME)
    with suppress(OSError, ValueError):
        # A damaged digit could otherwise turn off the comparison for years.
        if (time := float(file.read_text())) < file.stat().st_mtime + _MAX_FILE_TIME_ERROR_SECONDS:
            return time
    return 0.0


def is_taken_after(meta: Mapping[str, Any], time: float) -> bool:
    with suppress(KeyError, TypeError, ValueError):  # the scrub reports a damaged snapshot
        return datetime.fromisoformat(meta["time"]).timestamp() > time
    return False


def directory_id(location: Location) -> str:
    """Return what a snapshot records about the data directory, or the ``sqlite`` file, that it is from."""
    return hashlib.sha256(os.fsencode(location.path.absolute())).hexdigest()[:16]


def _known_directories(location: Location, on_skipped: Callable[[str], None]) -> dict[Path, str]:
    """Return the recorded directories, the one that ``caveau setup`` uses, and that of the node's own snapshot.

    Each has the pattern of its snapshots.
    """
    recorded, own = [], location.own_snapshot_prefix
    try:
        recorded = _recorded_directories(location)
    except OSError as error:  # the file is on the damaged disk, so it must not prevent the repair
        on_skipped(f"{location.side_file(_FILE_NAME)} cannot be read: {error.strerror}")
    patterns = dict.fromkeys([*recorded, location.directory.absolute().parent / "snapshots"], "*.snap")
    patterns.setdefault(own.parent, f"{escape(own.name)}*.snap")
    return patterns


def local_snapshots(
    location: Location, log_index: int | None, on_skipped: Callable[[str], None] = _log.warning
) -> list[Path]:
    """Return the scheduled snapshots and the node's own, newest first. Those of already damaged storage come last.

    The clock may have been wrong, so the number of writes in a snapshot counts more than the time in its name. That
    number starts again in a new store. It is therefore ignored if it is from another ``sqlite`` store, from before
    ``accept_snapshots``, or greater than ``log_index``, which is the end of the Raft log if that is known.

    ``on_skipped`` receives a message for each directory that may not be listed, and for an unreadable list of them.
    Other errors raise InvalidRequest, because a repair would give up entries that a snapshot still has.
    """
    counter = None if location.is_raft else CommitCounter.recorded(location)
    accepted = accepted_until(location)

    def rank(file: Path) -> tuple[bool, int, str]:
        match meta := _read_meta(file):
            case {"commits": dict(commits)}:
                writes = commits.get(str(counter and counter.store))
            case {"index": int(index)} if location.is_raft and (log_index is None or index <= log_index):
                writes = index if is_taken_after(meta, accepted) else 0
            case _:
                writes = 0
        is_complete = not file.name.endswith(".incomplete.snap")
        return is_complete, writes if isinstance(writes, int) else 0, file.name.rpartition("-")[2]

    files: list[Path] = []
    for directory, pattern in _known_directories(location, on_skipped).items():
        try:
            files += list_directory(directory, pattern)
        except PermissionError as error:  # the directory next to the data may belong to another application
            on_skipped(f"{directory} cannot be listed: {error.strerror}")
        except OSError as error:
            raise InvalidRequest(
                f"the snapshots in {directory} cannot be listed: {error.strerror}. Specify a snapshot that has the "
                "lost entries, or rename or unmount the directory to repair without it"
            ) from error
    return sorted(files, key=rank, reverse=True)


def recent_snapshots(location: Location, time: float) -> Iterator[tuple[Path, dict[str, Any]]]:
    """Yield the last few snapshots that were written after ``time``, newest first, with their unverified metadata."""
    written: dict[Path, float] = {}
    for directory, pattern in _known_directories(location, _log.warning).items():
        with suppress(OSError):  # the directory next to the data may belong to another application
            written |= {file: file.stat().st_mtime for file in list_directory(directory, pattern)}
    for file in sorted(written, key=written.__getitem__, reverse=True)[:_MAX_RECENT_SNAPSHOTS]:
        if written[file] > time:
            yield file, _read_meta(file)


def _read_meta(file: Path) -> dict[str, Any]:
    from ...storage.snapshot_file import read_meta  # most starts find no snapshot to read

    return read_meta(file)


def _recorded_directories(location: Location) -> list[Path]:
    with suppress(FileNotFoundError):
        lines = location.side_file(_FILE_NAME).read_bytes().splitlines()
        return [Path(os.fsdecode(line)) for line in lines if line.startswith(b"/") and b"\0" not in line]
    return []
