"""What this user's projects have received. It is stored next to the machines' credentials, and has no values."""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, NamedTuple

from ...agent.kv_versions import Version, surplus_copies
from ...cli.machines.credentials import machines_directory
from ...common.host.directories import open_directory
from ...common.host.files import sync_path, write_private
from .errors import Diagnosis, ProjectError

SERVICE_LOCK = "service"


class Delivered(NamedTuple):
    """The digests of a file's bytes, of the secrets' values in it and of all its inputs, and the variables' names."""

    content: str
    values: str
    inputs: str
    names: list[str]


class Baseline(NamedTuple):
    """What later changes of a file are compared with."""

    variables: dict[str, str] | None  # the digest of each variable of the secrets, for an env file
    edits: list[str]  # the secrets' variables that the file has changed or removed
    additions: int  # The last line of an unquoted base64 value looks like a name, so the file's own are only counted.
    history: list[str]  # the latest `Delivered.values`
    owner: int
    mount_point: str


class Directory(NamedTuple):
    """How to create a missing directory. A ``user`` or ``group`` of -1 is not set."""

    mode: int = 0o755
    user: int = -1
    group: int = -1


class Access(NamedTuple):
    """How to create a missing file. The fields are those of `Content`, with the ACL in hexadecimal."""

    mode: int
    user: int
    group: int
    acl: str | None


class Proof(NamedTuple):
    """What was known about the containers, by ID, before their files were replaced. It lasts for one update."""

    basis: str = ""  # The proof holds while the project's command, files and variables have this digest.
    proven: Sequence[str] = ()
    digests: Mapping[str, list[str]] = {}  # of each one's configuration with the old files, and by name of each job's


class Note(NamedTuple):
    """A container that has an old value. ``key`` is its ID, or its ``config-hash``, which an updater's copy shares."""

    project: str
    service: str
    key: str
    is_hash: bool
    is_forced: bool = False  # The hash does not cover the change, as with a mounted file.
    origin: str = ""  # the digest of its configuration, to which a rollback may return
    value: str = ""  # the digest of a variable whose old value was found in it
    target: str = ""  # the digest of the configuration that is proven to differ from its own only in secrets
    waiters: Sequence[str] = ()  # the services that wait for it, if it is a job
    absent_since: float = 0.0


class Update(NamedTuple):
    """What remains to be done to the containers. A delivery sets the first two fields, which become notes.

    The next two are derived from the notes. A state file from release 0.8.0 has only these fields, and no notes.
    """

    paths: Sequence[str] = ()
    variables: Sequence[str] = ()
    outdated: Sequence[str] = ()  # the IDs of the containers that have an old value
    forced: Sequence[str] = ()  # those of them that need --force-recreate
    starting: Sequence[str] = ()  # the services that an update may have stopped
    starts_created: bool = False  # Release 0.7.0 began the update, and did not record the services.

    def is_unassigned(self, notes: Sequence[Note]) -> bool:
        """Return whether a delivery, which may be one of release 0.8.0, has yet to be translated into notes."""
        return bool(self.paths or (self.outdated and not notes))


class Copy(NamedTuple):
    """A secret's value that may be written out elsewhere in the project. ``value`` is the digest of the variable."""

    name: str
    value: str
    length: int
    places: Sequence[str] = ()  # each a phrase that names variables and their service or file, or a container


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
    baselines: Mapping[str, Baseline] = {}
    staged_baselines: Mapping[str, Baseline] = {}  # Each takes effect when its file has been renamed.
    proof: Proof = Proof()
    update: Update = Update()
    has_command: bool = True
    directories: Mapping[str, Directory] = {}  # those above the files, by absolute path, as they were last seen
    permissions: Mapping[str, str] = {}  # each file's `Content.permissions` at the last delivery
    notes: Sequence[Note] = ()
    retired: Mapping[str, list[str]] = {}  # the digests of the variables that each env file had in earlier deliveries
    # The files that await a repair: env files with the names of retired variables, and other files with any edit.
    reverted: Mapping[str, list[str]] = {}
    diagnosis: Diagnosis | None = None  # of the last error, so it is outdated once ``failure`` has changed
    added_names: Sequence[str] = ()  # the variables that deliveries have added, and that a noted container may lack
    # By ID, the start time of each container whose forced note ends at its next start. It is "" until it has been read.
    start_times: Mapping[str, str] = {}
    started_since: Sequence[str] = ()  # the keys of the notes on containers that were created after the last change
    copies: Sequence[Copy] = ()
    copies_basis: str = ""  # the digest of the files in which the copies were last searched
    copies_files: Sequence[str] = ()  # the env files and the files of Compose's secrets and configs among them
    access: Mapping[str, Access] = {}  # of each file at the last delivery
    searched: Sequence[str] = ()  # the IDs of the containers that each pending delivery has searched for its old values

    @property
    def retired_values(self) -> set[str]:
        return {value for values in self.retired.values() for value in values}

    @property
    def names(self) -> set[str]:
        return {name for file in self.files.values() for name in file.names}

    @property
    def edited_files(self) -> dict[str, Baseline]:
        return {path: baseline for path, baseline in self.baselines.items() if baseline.edits or baseline.additions}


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
    file = _open_lock_file(name)
    try:
        fcntl.flock(file, fcntl.LOCK_EX | (0 if wait else fcntl.LOCK_NB))
    except BlockingIOError:
        file.close()
        return None
    return file


def _open_lock_file(name: str) -> BinaryIO:
    """Root may run with the ``HOME`` of a user, who could plant a state, or a link to one of root's files.

    A link further up, such as ``~/.config``, is harmless, because it can only lead to a state directory of root's.
    """
    with open_directory(Path(os.path.realpath(machines_directory()), state_directory().name)) as (
        directory,
        link_owners,
    ):
        if link_owners or os.stat(".", dir_fd=directory).st_uid != os.geteuid():
            raise OSError(f"{state_directory()} belongs to another user. Run this command as that user.")
        return open(os.open(f"{name}.lock", os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600, dir_fd=directory), "wb")


def is_service_running() -> bool:
    """This creates nothing, so root can call it with the ``HOME`` of a user. Raises OSError."""
    flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK
    with suppress(FileNotFoundError), open(os.open(state_directory() / f"{SERVICE_LOCK}.lock", flags), "rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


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
        return self._load(self.path)

    def _load(self, file: Path) -> State:
        try:
            stored = json.loads(file.read_bytes())
            state = State(**{name: stored[name] for name in State._fields if name in stored})
            state = state._replace(
                versions={path: Version(*version) for path, version in state.versions.items()},
                files={path: Delivered(*each) for path, each in state.files.items()},
                baselines={path: Baseline(*each) for path, each in state.baselines.items()},
                staged_baselines={path: Baseline(*each) for path, each in state.staged_baselines.items()},
                directories={path: Directory(*each) for path, each in state.directories.items()},
                access={path: Access(*each) for path, each in state.access.items()},
                proof=Proof(*state.proof),
                update=Update(*state.update),
                notes=[Note(*note) for note in state.notes],
                copies=[Copy(*copy) for copy in state.copies],
                diagnosis=state.diagnosis and Diagnosis(*state.diagnosis),
            )
        except (ValueError, TypeError, KeyError, AttributeError):
            advice = 'Delete it, and run "caveau sync add" in the project that "caveau sync status" does not list.'
            raise ProjectError("other", f"{file} is damaged. {advice}") from None
        if state.is_command_due and "update" not in stored:
            return state._replace(update=Update(list(state.files), sorted(state.names), starts_created=True))
        return state

    def save(self, state: State) -> None:
        content = json.dumps(state._asdict(), sort_keys=True).encode()
        try:
            if self.path.exists() and self.path.read_bytes() == content:
                self.path.touch()
            else:
                write_private(self.path, content)
        except OSError:
            self._mark_outdated(True)
            raise
        if self.is_outdated():
            self._mark_outdated(False)

    def _mark_outdated(self, is_outdated: bool) -> None:
        with _open_lock_file(self.name) as file:
            file.truncate(int(is_outdated))

    def is_outdated(self) -> bool:
        """Return whether the last save has failed. The lock file's size says so, because that needs no free space."""
        marker = self.path.with_suffix(".lock")
        return marker.exists() and marker.stat().st_size > 0

    def keep_copy(self, path: str, content: bytes, *, is_forced: bool) -> Path:
        """Save what is overwritten, which may be the only copy of a password. Unforced copies have a limit."""
        series = f"{self.name}.{digest(path)[:8]}"
        prefix = self.name if is_forced else series
        copy = state_directory() / f"{prefix}.{digest(content)[:8]}.{Path(path).name.lstrip('.')}.old"
        write_private(copy, content)
        for surplus in surplus_copies(sorted(state_directory().glob(f"{series}.*.old"), key=os.path.getmtime)):
            surplus.unlink()
        return copy

    def kept_copies(self) -> list[Path]:
        return sorted(state_directory().glob(f"{self.name}.*.old"))

    @property
    def removed_path(self) -> Path:
        """The state of a removed project whose containers still had an old value."""
        return self.path.with_suffix(".removed")

    def load_removed(self) -> State | None:
        with suppress(FileNotFoundError, ProjectError):
            return self._load(self.removed_path)
        return None

    def delete(self, *, keeps_notes: bool) -> None:
        """The `kept_copies` stay."""
        if keeps_notes:
            self.path.replace(self.removed_path)
        else:
            self.removed_path.unlink(missing_ok=True)
            self.path.unlink()
        sync_path(state_directory())
