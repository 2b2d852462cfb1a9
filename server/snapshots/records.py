"""The stored settings and status of a snapshot schedule."""

from collections.abc import Mapping
from dataclasses import field, replace
from pathlib import Path
from typing import Any

from ...common.host.private_tmp import is_deleted_at_exit
from ...common.records import record_class
from ...framework.storage import Physical, ReadView
from ...framework.stored_record import StoredRecord, later_field
from .place import Place
from .target import INCOMPLETE_SUFFIX, Target, place_from_options, target_from_options

CONFIG_PREFIX, STATUS_PREFIX = "core/snapshots/config/", "core/snapshots/status/"
CARRYOVER_KEY = "core/snapshots/carryover"  # only release 0.8.0 writes it
UNKNOWN_KEYS = "unknown"
_UNKNOWN_FAILURE = "the snapshot has failed: see the server's log"  # for an error without a message


def ledger_key(name: str) -> str:
    return f"{STATUS_PREFIX}{name}/files"


def is_ledger_key(key: str) -> bool:
    return key == ledger_key(key.removeprefix(STATUS_PREFIX).partition("/")[0])


async def recorded_names(view: ReadView | Physical) -> set[str]:
    """Return the names of the schedules that have a status or a ledger, including deleted schedules."""
    return {name.removesuffix("/") for name in await view.list(STATUS_PREFIX)}


async def void_ledgers(snapshot: ReadView | Physical) -> dict[str, bytes | None]:
    """Return the deletions that every restore makes. They need no key, and a ledger without a status is void."""
    statuses = [STATUS_PREFIX + name for name in await recorded_names(snapshot)]
    return dict.fromkeys((*statuses, CARRYOVER_KEY))


@record_class(frozen=True, slots=True)
class Schedule(StoredRecord):
    name: str
    interval: int  # seconds
    retain: int
    file_prefix: str
    options: Mapping[str, Any] = field(repr=False)  # the target's API fields; includes secrets

    @property
    def keeps_latest(self) -> bool:
        return bool(self.options.get("keep_latest"))

    def describe_loss(self) -> str:
        """Return why the snapshots would not outlast this process, or an empty string if they would."""
        directory = self.options.get("path_prefix", "")
        if self.options.get("storage_type") != "local" or not is_deleted_at_exit(Path(directory)):
            return ""
        return (
            f"systemd deletes the snapshots in {directory} whenever the service stops, because that is a private "
            "temporary directory: change path_prefix"
        )

    def target(self) -> Target:
        """Create the snapshot target. Raises InvalidRequest if its options are invalid."""
        return target_from_options(self.options)

    def differences(self, other: Schedule) -> list[str]:
        """Return the names of the settings that differ. One that an earlier release has not stored counts as off."""
        mine, theirs = (
            {"interval": each.interval, "retain": each.retain, "file_prefix": each.file_prefix, **each.options}
            for each in (self, other)
        )
        return sorted(name for name in mine | theirs if (mine.get(name) or None) != (theirs.get(name) or None))

    @property
    def place(self) -> Place:
        return place_from_options(self.options)

    async def deletes_sooner_than(self, other: Schedule) -> bool:
        """Return whether this schedule could delete a file that ``other`` has stored and would keep."""
        if not self.retain or self.file_prefix != other.file_prefix:
            return False
        keeps_less = self.retain < other.retain or self.retain * self.interval < other.retain * other.interval
        return (keeps_less or not other.retain) and await self.place.is_same(other.place) is not False

    async def conflicts_with(self, other: Schedule) -> bool:
        """Return whether the files of two schedules have the same names, and one of them deletes files."""
        if self.file_prefix != other.file_prefix or not (self.retain or other.retain):
            return False
        return bool(await self.place.is_same(other.place))


@record_class(frozen=True, slots=True)
class Status(StoredRecord):
    """Times are in seconds since the epoch, and 0 means never. ``good`` is the end of the last successful snapshot."""

    due: float = 0.0
    started: float = 0.0
    ended: float = 0.0
    error: str = ""
    errors: int = 0
    url: str = ""
    good: float = 0.0
    latest: str = later_field("", ignorable=True)
    """The name of the latest snapshot. Only this file is replaced, so one with writes that a restore undid stays."""
    latest_error: str = later_field("", ignorable=True)
    latest_errors: int = later_field(0, ignorable=True)
    keys: str = later_field("", ignorable=True)
    """Identifies the keys of the last complete snapshot. It is empty only if an earlier release wrote the status."""

    @property
    def incomplete(self) -> bool:
        """Whether the last stored snapshot is of damaged storage."""
        return self.url.endswith(INCOMPLETE_SUFFIX)

    @property
    def failure(self) -> str:
        """Why the last snapshot has failed or is incomplete, or an empty string."""
        if self.errors or self.incomplete:
            return self.error or _UNKNOWN_FAILURE
        return (self.latest_error or _UNKNOWN_FAILURE) if self.latest_errors else ""

    def after_restore(self, now: float) -> Status:
        """Make a snapshot due, which must not replace the latest one, because that has the undone writes."""
        return replace(self, due=now, latest="")

    def is_due(self, now: float) -> bool:
        """Return whether the next snapshot is due. It is if the clock was ahead when the last one started."""
        return not self.started <= now < self.due
