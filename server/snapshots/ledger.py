"""A schedule's *ledger*: the names of the files that this server has stored, which are the only ones that it deletes.

A name is stored before its snapshot is taken, so a snapshot lists itself, and a crash loses no name. The ledger is part
of the data, so outdated data does not list the snapshots that are newer than itself. A restore makes all ledgers void,
because the original server may still be running. Only a server that restores its own cluster's snapshot writes its
ledgers back.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, Self, override

import orjson

from ...common.records import record_class
from ...framework.storage import ReadView
from ...framework.stored_record import StoredRecord, from_stored, later_field, tuples
from ...framework.toolkit.intact_reads import get_intact, is_stored
from .place import Place
from .records import CARRYOVER_KEY, STATUS_PREFIX, UNKNOWN_KEYS, Status, ledger_key
from .target import INCOMPLETE_SUFFIX, LATEST_SUFFIX, is_regular, time_in_name

_MAX_SUPERSEDED = _MAX_PRUNED_LATEST = 1000


@record_class(frozen=True, slots=True)
class FileLedger(StoredRecord):
    """What a schedule knows about its destination. Times are in seconds since the epoch."""

    destination: str = ""
    files: tuple[str, ...] = ()
    """In the order in which they were stored."""
    unrecorded_until: float = 0.0
    """Release 0.7.0 has stored files up to this time, which the next listing takes over."""
    newer: tuple[str, ...] = ()
    """See ``unrecorded``."""
    foreign: tuple[str, ...] = ()
    """The files of other clusters, and unreadable ones."""
    reports_foreign: bool = False
    dismissed_at: float = 0.0
    """Unrecorded files are reported if they are later than this: the first listing, the restored snapshot, or the
    last dismissal. It is 0 until the first listing."""
    mount_point: str = ""
    """Where the disk of the last snapshot was mounted, unless it also holds the data."""
    restored_at: float = later_field(0.0, ignorable=True)
    """The last files from before this time have the writes that a restore has undone."""
    pruned_until: float = later_field(0.0, ignorable=True)
    """The time of the newest regular snapshot that the schedule has deleted."""
    superseded: tuple[str, ...] = later_field((), ignorable=True)
    """Unrecorded files that are known to be older than the data, whatever the clock says. They are not reported."""
    unconfirmed: tuple[str, ...] = later_field((), ignorable=True)
    """The ``files`` that were not stored successfully, or not yet. Such a file may exist, and be damaged."""
    endpoint: str = later_field("", ignorable=True)
    """Completes ``destination``: see ``Place.endpoint``."""
    before_disk: tuple[str, ...] = later_field((), ignorable=True)
    """The files that were known when ``mount_point`` was noted. The disk may hide them."""
    revived_at: float = later_field(0.0, ignorable=True)
    """When a restore may have brought the deleted schedule back. Its earlier files are kept as if they were new."""
    pruned_latest: tuple[int, ...] = later_field((), ignorable=True)
    """The times of the latest snapshots after ``pruned_until`` that the schedule has deleted."""

    @classmethod
    @override
    def load(cls, raw: bytes) -> Self:
        return cls.from_fields(orjson.loads(raw))

    @classmethod
    def from_fields(cls, stored: Mapping[str, Any]) -> Self:
        """Create a ledger from its stored fields, which may include two that only release 0.8.0 writes."""
        fields = tuples(stored)
        accepted_until, spared = fields.pop("adopts_until", 0.0), fields.pop("spared", {})
        ledger = from_stored(cls, fields)
        restored_at = max([ledger.restored_at, *spared.values()])
        return replace(ledger, dismissed_at=max(ledger.dismissed_at, accepted_until), restored_at=restored_at)

    @property
    def unrecorded(self) -> tuple[str, ...]:
        """This cluster's files in the destination that are not in ``files``."""
        return self.newer

    @property
    def last_good(self) -> str:
        """The complete snapshot that was stored last, whatever the clock said. It is empty if there is none."""
        good = (name for name in self.files if name not in self.unconfirmed and not name.endswith(INCOMPLETE_SUFFIX))
        return ["", *good][-1]

    @property
    def place(self) -> Place:
        return Place.of_file(self.destination, self.endpoint)

    @property
    def proof_of_move(self) -> set[str]:
        """The files that can be in the directory without its disk only if the owner has moved them there."""
        return {*((self.last_good,) if self.last_good else self.unrecorded)} - {*self.before_disk}

    async def is_for(self, place: Place, file_prefix: str) -> bool:
        return self.destination.rpartition("/")[2] == file_prefix and bool(await self.place.is_same(place))

    def after_pruning(self, file: str) -> FileLedger:
        time = time_in_name(file)
        until = max(self.pruned_until, time) if is_regular(file) else self.pruned_until
        latest = (*self.pruned_latest, int(time)) if file.endswith(LATEST_SUFFIX) else self.pruned_latest
        later = tuple(each for each in latest if each > until)
        return replace(self, pruned_until=until, pruned_latest=later[-_MAX_PRUNED_LATEST:])

    def is_copied_back(self, file: str) -> bool:
        """Return whether a file that has just appeared was pruned, or is older than a regular one that was."""
        time = time_in_name(file)
        return time <= self.pruned_until or (file.endswith(LATEST_SUFFIX) and time in self.pruned_latest)

    def superseding(self, files: Iterable[str]) -> FileLedger:
        return replace(self, superseded=tuple(dict.fromkeys((*self.superseded, *files)))[-_MAX_SUPERSEDED:])

    def voided(self, now: float) -> FileLedger:
        """Return what remains of a restored snapshot's ledger. Its last name tells the time of the snapshot."""
        times = [time for time in map(time_in_name, self.files) if time <= now]
        unrecorded, dismissed_at = (*self.unrecorded, *self.files), max([self.dismissed_at, *times])
        ledger = FileLedger(
            self.destination, newer=unrecorded, dismissed_at=dismissed_at, mount_point=self.mount_point,
            endpoint=self.endpoint, before_disk=self.before_disk,
        )  # fmt: skip
        # If this machine's clock is behind, the snapshot's own files seem to be from the future.
        return ledger.superseding(name for name in (*self.superseded, *self.files) if time_in_name(name) > dismissed_at)

    def after_restore(self, snapshot_time: float, now: float) -> FileLedger:
        """Return the running server's ledger as a restore writes it back."""
        dismissed_at = self.dismissed_at and max(self.dismissed_at, min(snapshot_time, now))
        return replace(self, dismissed_at=dismissed_at, restored_at=now)


async def read_ledger(view: ReadView, name: str, cluster_id: str, now: float) -> tuple[FileLedger, Status]:
    """Return a schedule's ledger and status, including what a restore or an earlier release has done to them."""
    raw_ledger, raw_status = await get_intact(view, ledger_key(name)), await get_intact(view, STATUS_PREFIX + name)
    ledger = FileLedger.load(raw_ledger) if raw_ledger else FileLedger()
    if raw_status is None:
        return ledger.voided(now), Status(keys=UNKNOWN_KEYS)
    status = Status.load(raw_status)
    if await is_stored(view, CARRYOVER_KEY):
        if (carried := await _read_carryover_of_0_8(view, name, cluster_id)) is None:
            return ledger.voided(now), Status(keys=UNKNOWN_KEYS)
        ledger, status = carried, status.after_restore(now)
    if status.url and not status.keys:
        ledger = _after_0_7(ledger, status)
    return ledger, status


async def _read_carryover_of_0_8(view: ReadView, name: str, cluster_id: str) -> FileLedger | None:
    """Return the ledger of the server that has restored this data, unless that server was of another cluster."""
    carryover = orjson.loads(await get_intact(view, CARRYOVER_KEY) or b"{}")
    if carryover.get("cluster_id") != cluster_id or name not in carryover["ledgers"]:
        return None
    return replace(FileLedger.from_fields(carryover["ledgers"][name]), restored_at=carryover["time"])


def _after_0_7(ledger: FileLedger, status: Status) -> FileLedger:
    """Return a ledger that takes over the files up to the last one in ``status``. A later one shows outdated data."""
    latest = (status.latest,) if status.latest else ()
    last = max([status.started, *map(time_in_name, latest)])
    return replace(
        ledger,
        destination=status.url.rpartition("-")[0],
        files=tuple(dict.fromkeys((*ledger.files, *latest))),
        unrecorded_until=last,
        dismissed_at=max(ledger.dismissed_at, last),
        mount_point="",
    )
