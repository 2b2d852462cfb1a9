"""What this user's projects have received. It is stored next to the machines' credentials, and has no values."""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
from pathlib import Path
from typing import BinaryIO, NamedTuple

from ....cli.machine_credentials import machines_directory
from ....framework.host.files import sync_path, write_private
from .errors import ProjectError

SERVICE_LOCK = "service"


class Version(NamedTuple):
    """A restore or a recreation reuses numbers, so ``created`` tells versions apart. Both are 0 in KV version 1."""

    number: int = 0
    created: float = 0.0


class Delivered(NamedTuple):
    """The digests of a file's bytes, of its values, and of all that it was rendered from, and its variables' names."""

    content: str
    values: str
    inputs: str
    names: list[str]


class State(NamedTuple):
    directory: str
    machine: str
    versions: dict[str, Version]
    files: dict[str, Delivered]
    staged: dict[str, str]  # the files that are still to be renamed, each with the digest of what it replaces
    fingerprint: str = ""  # of the project file, the files and the revisions at the last delivery
    is_command_due: bool = False
    failure: str = ""
    message: str = ""
    outage: str = ""


def digest(value: object) -> str:
    content = value if isinstance(value, bytes) else json.dumps(value, sort_keys=True, default=str).encode()
    return hashlib.sha256(content).hexdigest()


def state_directory() -> Path:
    return Path(machines_directory(), ".sync")


def lock(name: str, *, wait: bool) -> BinaryIO | None:
    """Return a file that holds a lock until it is closed, or None if the lock is taken. Raises OSError."""
    if not state_directory().exists():
        state_directory().mkdir(0o700, exist_ok=True)
        sync_path(state_directory().parent)
    file = (state_directory() / f"{name}.lock").open("ab")
    try:
        fcntl.flock(file, fcntl.LOCK_EX | (0 if wait else fcntl.LOCK_NB))
    except BlockingIOError:
        file.close()
        return None
    return file


def is_service_running() -> bool:
    if file := lock(SERVICE_LOCK, wait=False):
        file.close()
    return file is None


class Record(NamedTuple):
    """The stored state of one project. Change it only while holding its lock. The methods raise OSError."""

    name: str

    @classmethod
    def of(cls, directory: Path) -> Record:
        return cls(digest(os.fsencode(directory))[:16])

    @classmethod
    def all(cls) -> list[Record]:
        return [cls(file.stem) for file in sorted(state_directory().glob("*.json"))]

    @property
    def path(self) -> Path:
        """The file's time is that of the last check."""
        return state_directory() / f"{self.name}.json"

    def locked(self) -> BinaryIO:
        file = lock(self.name, wait=True)
        assert file is not None
        return file

    def load(self) -> State:
        """Raises ProjectError if the file is damaged."""
        try:
            stored = json.loads(self.path.read_bytes())
            state = State(**{name: stored[name] for name in State._fields})
            return state._replace(
                versions={path: Version(*version) for path, version in state.versions.items()},
                files={path: Delivered(*file) for path, file in state.files.items()},
            )
        except (ValueError, TypeError, KeyError, AttributeError):
            advice = 'Delete it, and run "caveau sync add" in the project that "caveau sync status" does not list.'
            raise ProjectError("other", f"{self.path} is damaged. {advice}") from None

    def save(self, state: State) -> None:
        content = json.dumps(state._asdict(), sort_keys=True).encode()
        try:
            if self.path.exists() and self.path.read_bytes() == content:
                self.path.touch()
            else:
                write_private(self.path, content)
        except OSError:
            os.truncate(self.path.with_suffix(".lock"), 1)
            raise
        if self.is_outdated():
            os.truncate(self.path.with_suffix(".lock"), 0)

    def is_outdated(self) -> bool:
        """Return whether the last save has failed. The lock file's size says so, because that needs no free space."""
        marker = self.path.with_suffix(".lock")
        return marker.exists() and marker.stat().st_size > 0

    def keep_copy(self, path: str, content: bytes) -> Path:
        """Save what ``-force`` overwrites, which may be the only copy of a password."""
        copy = state_directory() / f"{self.name}.{digest(content)[:8]}.{Path(path).name.lstrip('.')}.old"
        write_private(copy, content)
        return copy

    def delete(self) -> None:
        for file in (*state_directory().glob(f"{self.name}.*.old"), self.path):
            file.unlink()
        sync_path(state_directory())
