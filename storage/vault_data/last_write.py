"""How recent old data is: a copy that is older than its operator thinks would bring back an old state."""

from __future__ import annotations

import os
import tarfile
from collections import deque
from pathlib import Path

import msgpack

from .bbolt import Bolt
from .proto import ConfigurationValue

_YEAR_1 = 62_135_596_800  # seconds from there to the epoch


def last_write(path: Path) -> float:
    """The time of a snapshot, or of the last change in the folder of a server that is stopped. Seconds since the epoch;
    0 if it is unknown."""
    try:
        if not path.is_dir():
            with tarfile.open(path, "r|gz") as archive:
                first = archive.next()
                return first.mtime if first else 0.0
        if (path / "raft" / "raft.db").exists():
            return _of_log(path / "raft" / "raft.db") or (path / "vault.db").stat().st_mtime
        return newest(path)
    except (OSError, ValueError, tarfile.TarError, msgpack.UnpackException):
        return 0.0  # whoever reads the data says what is wrong with it


def nodes(path: Path) -> int:
    """How many nodes the cluster has whose raft folder this is; 0 if it is no such folder."""
    if not (path / "vault.db").exists():
        return 0
    database = Bolt(path / "vault.db")
    try:
        found = next((raw for key, raw in database.items(b"config") if key == b"latest_config"), b"")
    finally:
        database.close()
    return len(ConfigurationValue.decode(found).servers)


def newest(folder: Path) -> float:
    """The time of the last change of a file in a folder, or of the folders themselves."""
    return max((os.stat(place).st_mtime for place, *_ in os.walk(folder)), default=0.0)


def _of_log(path: Path) -> float:
    """The time at which the leader has written the last entry of the raft log; 0 if old versions did not note it."""
    log = Bolt(path)
    try:
        last = deque(log.items(b"logs"), maxlen=1)
    finally:
        log.close()
    return _time(msgpack.unpackb(last[0][1], raw=True, strict_map_key=False).get(b"AppendedAt")) if last else 0.0


def _time(raw: object) -> float:
    """A time as versions of the log have stored it: MessagePack's timestamp, or the form of Go's package time."""
    if not isinstance(raw, bytes):
        return 0.0
    if len(raw) == 8:  # 30 bits of nanoseconds, and 34 of seconds
        return float(int.from_bytes(raw, "big") & (1 << 34) - 1)
    if len(raw) == 15:  # a version, the seconds since the year 1, nanoseconds and the time zone
        return max(0.0, float(int.from_bytes(raw[1:9], "big") - _YEAR_1))
    return float(int.from_bytes(raw[-8:], "big")) if len(raw) in (4, 12) else 0.0
