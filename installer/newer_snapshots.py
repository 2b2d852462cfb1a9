"""Warns if the snapshot for ``-restore`` may not be the newest of its server in its directory."""

from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from ..common.host.paths import is_file, list_directory


class _Snapshot(NamedTuple):
    name: str
    cluster_id: str
    time: float
    log_index: int


def describe_newer(file: Path) -> str:
    """Return a warning for the plan, or an empty string. The metadata is unverified, so this is only advice."""
    if (chosen := _read(file)) is None:
        return ""
    neighbours: list[Path] = []
    with suppress(OSError):
        neighbours = list_directory(file.parent, "*.snap")
    others = [other for other in map(_read, neighbours) if other and other.cluster_id == chosen.cluster_id]
    lines = []
    if later := [other for other in others if other.time > chosen.time]:
        newest = max(later, key=lambda other: other.time)
        lines.append(f"{file.parent} has later snapshots of this server ({len(later)}, up to {newest.name}).")
    # The index starts again after a restore on a new machine, so it proves no more than the time does.
    if ahead := [other for other in others if other.time <= chosen.time and other.log_index > chosen.log_index]:
        furthest = max(ahead, key=lambda other: other.log_index)
        lines.append(
            f"{furthest.name} has an earlier time than this snapshot, but more writes. Unless it is from before an "
            "earlier restore, the server's clock was wrong, and that file is newer."
        )
    return "".join(f"\n\nWarning: {line}" for line in lines)


def _read(file: Path) -> _Snapshot | None:
    from ..storage.snapshot_file import read_meta

    with suppress(OSError, KeyError, TypeError, ValueError):
        if is_file(file):  # a named pipe would block
            meta = read_meta(file)
            time = datetime.fromisoformat(meta["time"]).timestamp()
            return _Snapshot(file.name, meta["cluster_id"], time, int(meta["index"]))
    return None
