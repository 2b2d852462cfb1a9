"""Determines how recent old data is, because migrating a stale copy would bring back an outdated state."""

import os
import tarfile
from collections import deque
from pathlib import Path

import msgpack

from ...common.host.paths import exists, is_directory
from .bbolt import Bolt
from .proto import ConfigurationValue

_YEAR_1 = 62_135_596_800  # seconds from the year 1 to the Unix epoch


def last_write(path: Path) -> float:
    """Return the time of a snapshot, or of the last change in a stopped server's directory.

    The time is in seconds since the epoch, or 0 if it is unknown.
    """
    try:
        if not is_directory(path):
            with tarfile.open(path, "r|gz") as archive:
                first = archive.next()
                return first.mtime if first else 0.0
        if exists(path / "raft" / "raft.db"):
            return _last_log_time(path / "raft" / "raft.db") or (path / "vault.db").stat().st_mtime
        return latest_mtime(path)
    except OSError, ValueError, tarfile.TarError, msgpack.UnpackException:
        return 0.0  # the error is reported when the data is read


def count_raft_nodes(path: Path) -> int:
    """Return the number of nodes in the cluster that a Raft directory belongs to, or 0 if it is not one."""
    if not exists(path / "vault.db"):
        return 0
    database = Bolt(path / "vault.db")
    try:
        raw_config = next((raw for key, raw in database.items(b"config") if key == b"latest_config"), b"")
    finally:
        database.close()
    return len(ConfigurationValue.decode(raw_config).servers)


def latest_mtime(directory: Path) -> float:
    """Return the latest modification time of a directory and its subdirectories."""
    return max((os.stat(subdir).st_mtime for subdir, *_ in os.walk(directory)), default=0.0)


def _last_log_time(path: Path) -> float:
    """Return when the leader appended the last Raft log entry, or 0 for old versions that did not record it."""
    log = Bolt(path)
    try:
        last = deque(log.items(b"logs"), maxlen=1)
    finally:
        log.close()
    return _decode_time(msgpack.unpackb(last[0][1], raw=True, strict_map_key=False).get(b"AppendedAt")) if last else 0.0


def _decode_time(raw: object) -> float:
    """Decode a Raft log timestamp, which is a MessagePack timestamp or Go's binary ``time.Time``, or return 0."""
    if not isinstance(raw, bytes):
        return 0.0
    if len(raw) == 8:  # 30 bits of nanoseconds, and 34 of seconds
        return float(int.from_bytes(raw, "big") & (1 << 34) - 1)
    if len(raw) == 15:  # a version, the seconds since the year 1, nanoseconds and the time zone
        return max(0.0, float(int.from_bytes(raw[1:9], "big") - _YEAR_1))
    return float(int.from_bytes(raw[-8:], "big")) if len(raw) in (4, 12) else 0.0
