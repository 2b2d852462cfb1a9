"""Keeps the history across restarts, in a plain file, because the storage may be sealed or damaged."""

import fcntl
import os
import weakref
from contextlib import suppress
from pathlib import Path

import orjson

from ...storage.location import Location
from ..config import ServerConfig
from .history import Episode, History
from .message import TOPICS

_FILE_NAME = "notifications"
_FILE_BYTES = 16384  # enough for every kind of problem


def history_path(config: ServerConfig) -> Path:
    """Return the file's place: next to the data, or else in the service's state directory or the working directory."""
    if (storage := config.storage) and storage.type in ("raft", "sqlite", "file") and storage.options.get("path"):
        path = Path(storage.options["path"])
        location = Location(path, is_raft=True) if storage.type == "raft" else Location.of_sqlite(path)
        return location.side_file(_FILE_NAME)
    return Path(os.environ.get("STATE_DIRECTORY", "").partition(":")[0], f"caveau.{_FILE_NAME}")


class HistoryFile:
    """The open file. It has a fixed size and is overwritten in place, which still works on a full disk.

    It is closed with the last reference to this object, because a thread may still be waiting for a stalled write.
    """

    def __init__(self, path: Path) -> None:
        """Raises OSError, also if another server has the file."""
        self._descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
        weakref.finalize(self, os.close, self._descriptor)
        fcntl.flock(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        self._content = b""
        with suppress(OSError):  # the next ``save`` overwrites a bad block
            self._content = os.read(self._descriptor, _FILE_BYTES)

    def load(self) -> History:
        """Return the stored history, or an empty one if the file is new or damaged."""
        try:
            stored = orjson.loads(self._content)
            episodes = {
                kind: Episode(
                    float(item["began"]), bool(item["is_recurrence"]), float(item["announced"]),
                    float(item["absent_since"]),
                )
                for kind, item in stored["episodes"].items()
                if kind in TOPICS
            }  # fmt: skip
            ended = {kind: float(time) for kind, time in stored["ended"].items()}
            return History(episodes, ended, int(stored["attempts"]), float(stored["attempted"]))
        except ValueError, TypeError, KeyError, AttributeError:
            return History()

    def save(self, history: History) -> None:
        """Write the history if it has changed. Raises OSError."""
        content = orjson.dumps(history).ljust(_FILE_BYTES)
        if content != self._content:
            os.pwrite(self._descriptor, content, 0)
            self._content = content
