"""Keeps the schedules' ledgers, and deletes the recorded files that later snapshots have replaced."""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace

from ...common.clock import Clock
from ...common.errors import CaveauError, StoreError
from ...framework.problems import AdvanceNotice
from ...storage.location import Location
from ...storage.transactions.store import Store
from .ledger import FileLedger
from .place import LOOKUP_TIMEOUT_SECONDS
from .records import Schedule, ledger_key
from .target import (
    INCOMPLETE_SUFFIX,
    LATEST_SUFFIX,
    LocalDirectory,
    Target,
    file_name_pattern,
    is_mounted,
    time_in_name,
)

_log = logging.getLogger("caveau.server.snapshots.retention")

_MAX_UNSEEN_NAMES = 1000
"""How many names beyond ``retain`` a ledger keeps that no listing has confirmed. They may be on another disk."""


class Retention:
    """The ledgers of all schedules, even deleted ones. Changes take effect immediately, and ``save`` stores them."""

    def __init__(self, clock: Clock, data: Location | None, is_single: Callable[[], bool]) -> None:
        self._clock, self._data, self._is_single = clock, data, is_single
        self.ledgers: dict[str, FileLedger] = {}
        self.deleted: set[str] = set()
        """The names of the ledgers that have no schedule."""
        self.restore_lock = asyncio.Lock()
        """Held by a restore, which writes back the ledgers. A file that they lack must not be stored meanwhile."""
        self._save_lock = asyncio.Lock()
        self._unsaved: set[str] = set()
        self._unsaved_entries: dict[str, bytes | None] = {}

    def clear(self) -> None:
        self.ledgers, self.deleted, self._unsaved, self._unsaved_entries = {}, set(), set(), {}

    def of(self, name: str) -> FileLedger:
        return self.ledgers.get(name) or FileLedger()

    def update(self, name: str, ledger: FileLedger) -> None:
        if self.ledgers.get(name) != ledger:
            self.ledgers[name] = ledger
            self._unsaved.add(name)

    async def save(self, store: Store, entries: Mapping[str, bytes | None]) -> None:
        """Store the changed ledgers with these entries, in one commit.

        An error is only logged, because the backups must continue. The next call tries again.
        """
        async with self._save_lock:  # otherwise, a call could return while another is still storing its ledger
            names, self._unsaved = self._unsaved, set()
            self._unsaved_entries |= entries
            try:
                if names or self._unsaved_entries:
                    ledgers = {ledger_key(name): self.of(name).dump() for name in names}
                    await store.change(self._unsaved_entries | ledgers)
                names, self._unsaved_entries = set(), {}
            except CaveauError as error:
                _log.error("the status of the snapshot schedules could not be stored: %s", error)
            finally:
                self._unsaved |= names

    def problems(self) -> dict[str, str]:
        return {
            f"sys/storage/raft/snapshot-auto/kept/{name}": AdvanceNotice(cause)
            for name in self.ledgers.keys() - self.deleted
            if (cause := self._describe_kept(name))
        }

    def _describe_kept(self, name: str) -> str:
        """Return what the owner has yet to learn about the files that a schedule leaves alone."""
        ledger = self.of(name)
        newer = {file for file in ledger.unrecorded if time_in_name(file) > ledger.dismissed_at}
        newer -= {*ledger.superseded}
        if newer:  # a schedule that has shared this destination may have been deleted, or moved elsewhere
            newer = newer.difference(*(other.files for other in self.ledgers.values()))
        groups: dict[str, Collection[str]] = {
            "snapshots that may have changes that this server lacks": newer,
            "snapshots of another server, or unreadable ones": ledger.foreign if ledger.reports_foreign else (),
        }
        return "; ".join(
            f"{ledger.place.directory} has {kind} ({len(files)}, the newest is {max(files)})"
            for kind, files in groups.items()
            if files
        )

    def dismissed(self, name: str) -> FileLedger:
        """Return a schedule's ledger as it is after the owner has dismissed its problem."""
        ledger = self.of(name)
        until = max([self._clock.time(), *map(time_in_name, ledger.unrecorded)])
        return replace(ledger, reports_foreign=False, dismissed_at=until)

    def accept_data(self) -> None:
        """Record that the owner knows of the snapshots that are newer than the data, and keeps the data."""
        for name, ledger in self.ledgers.items():
            self.update(name, replace(ledger, dismissed_at=max(ledger.dismissed_at, self._clock.time())))

    def resume(self, name: str) -> None:
        """Give a new schedule the files of a deleted one with its name, but not what that knew about its disk."""
        self.deleted.discard(name)
        self.update(name, replace(self.of(name), foreign=(), reports_foreign=True, mount_point=""))

    def mount_point(self, name: str) -> str:
        """Return the remembered mount point. A cluster has none, because each node has its own disks."""
        return self.of(name).mount_point if self._data and self._is_single() else ""

    async def is_disk_missing(self, name: str) -> bool:
        """Return whether nothing is mounted at the remembered mount point."""
        mount_point = self.mount_point(name)
        with suppress(TimeoutError):  # a disk that hangs is mounted
            async with asyncio.timeout(LOOKUP_TIMEOUT_SECONDS):
                return bool(mount_point) and not await is_mounted(mount_point)
        return False

    def forget_mount_point(self, name: str) -> None:
        self.update(name, replace(self.of(name), mount_point=""))

    async def claim(self, schedule: Schedule, destination: Target, file: str) -> None:
        """Record a file that is about to be stored. Raises StoreError if it must not be stored there."""
        ledger = await self._follow(schedule, destination)
        if isinstance(destination, LocalDirectory) and self.mount_point(schedule.name) and not destination.mount_point:
            await destination.check_same_disk(ledger.mount_point, ledger.proof_of_move)
        await self.note_mount_point(schedule, destination)
        self.record(schedule, file, is_confirmed=False)

    async def _follow(self, schedule: Schedule, destination: Target) -> FileLedger:
        """Update a ledger to the schedule's destination and ``file_prefix``, and return it."""
        place, old = destination.place, self.of(schedule.name)
        is_same = await old.is_for(place, schedule.file_prefix)
        has_same_disk = old.mount_point and (await place.is_same(old.place) or await place.is_below(old.mount_point))
        ledger = old = self.of(schedule.name)  # the owner may have dismissed a problem meanwhile
        if not is_same:  # the names stay, because the owner may have moved the files there
            ledger = FileLedger(
                files=old.files, reports_foreign=True, restored_at=old.restored_at, revived_at=old.revived_at,
                unconfirmed=old.unconfirmed,
            )  # fmt: skip
            if has_same_disk:
                ledger = replace(ledger, mount_point=old.mount_point, before_disk=old.before_disk)
        ledger = replace(ledger, destination=destination.url(schedule.file_prefix), endpoint=place.endpoint)
        self.update(schedule.name, ledger)
        return ledger

    async def note_mount_point(self, schedule: Schedule, destination: Target) -> None:
        if isinstance(destination, LocalDirectory) and self._data:  # any number of nodes can share PostgreSQL
            mount_point = await destination.separate_mount_point(self._data.directory) if self._is_single() else ""
            if mount_point != (ledger := self.of(schedule.name)).mount_point:
                known = (*ledger.files, *ledger.unrecorded) if mount_point else ()
                self.update(schedule.name, replace(ledger, mount_point=mount_point, before_disk=known))

    def record(self, schedule: Schedule, file: str, *, is_confirmed: bool) -> None:
        ledger = self.of(schedule.name)
        earlier = [name for name in ledger.files if name != file]
        unconfirmed = [name for name in ledger.unconfirmed if name in earlier]
        if not is_confirmed:
            unconfirmed.append(file)
        self.update(schedule.name, replace(ledger, files=(*earlier, file), unconfirmed=tuple(unconfirmed)))
        if not schedule.retain:  # such a schedule never lists its files
            self._limit_unseen(schedule, listed=())

    def _limit_unseen(self, schedule: Schedule, listed: Collection[str]) -> None:
        """Keep a ledger from growing forever. A file whose name is dropped is neither deleted nor reported."""
        ledger = self.of(schedule.name)
        unseen = [name for name in ledger.files if name not in listed]
        if dropped := {*unseen[: -(schedule.retain + _MAX_UNSEEN_NAMES)]}:
            files = tuple(name for name in ledger.files if name not in dropped)
            last = min(max(map(time_in_name, dropped)), self._clock.time())
            dismissed_at = ledger.dismissed_at and max(ledger.dismissed_at, last)
            self.update(schedule.name, replace(ledger, files=files, dismissed_at=dismissed_at))

    def forget(self, schedule: Schedule, file: str) -> None:
        ledger = self.of(schedule.name)
        self.update(schedule.name, replace(ledger, files=tuple(name for name in ledger.files if name != file)))

    async def delete(self, schedule: Schedule, destination: Target, file: str, cluster_id: str) -> None:
        """Delete a recorded file, unless it is the last good one, or another schedule or server has stored it too.

        Raises StoreError. The ledger lists another server's file if our upload of that name has failed, or was
        overwritten. The name of a missing file stays, because it may be on a disk that is away, or on another node.
        """
        ledger = self.of(schedule.name)
        if file not in ledger.files or file == ledger.last_good:
            return
        others = [name for name, other in self.ledgers.items() if name != schedule.name and file in other.files]
        is_same = {name: await self.of(name).place.is_same(destination.place) for name in others}
        # If another schedule has just left the file to this one, nobody else is going to delete it.
        is_shared = [is_same[name] for name in others if file in self.of(name).files]
        if None in is_shared:  # the next pruning tries again
            return
        is_ours = not any(is_shared) and await destination.cluster_id(self._clock, file) in (None, "", cluster_id)
        if not is_ours or await destination.delete(self._clock, file):
            self.forget(schedule, file)
            if is_ours and time_in_name(file) <= self._clock.time():
                self.update(schedule.name, self.of(schedule.name).after_pruning(file))

    async def list_files(self, schedule: Schedule, destination: Target) -> set[str]:
        listing = await destination.names(self._clock, f"{schedule.file_prefix}-")
        return {*filter(file_name_pattern(schedule.file_prefix).fullmatch, listing)}

    async def survey(self, schedule: Schedule, destination: Target, cluster_id: str, created: float) -> list[str]:
        """List the destination, note the files that the schedule has not stored, and return those that it has.

        ``created`` is when this cluster was initialized. Raises StoreError.
        """
        listed, ledger = await self.list_files(schedule, destination), self.of(schedule.name)
        unknown = listed - {*ledger.files}
        for other in map(self.of, self.ledgers.keys() - self.deleted - {schedule.name}):
            if not unknown.isdisjoint(other.files) and await other.place.is_same(destination.place) is not False:
                unknown -= {*other.files}
        ours = unknown & {*ledger.unrecorded}
        # A local file may have become readable. In a bucket, each look costs a request.
        settled = () if isinstance(destination, LocalDirectory) else ledger.foreign
        for name in unknown.difference(ours, settled):
            owner = await destination.cluster_id(self._clock, name)
            # Without the permission to read, only the time tells this cluster's files from those of a predecessor.
            if owner == cluster_id or (owner is None and time_in_name(name) >= int(created)):
                ours.add(name)

        ledger = self.of(schedule.name)  # the owner may have dismissed a problem meanwhile
        taken_over = {name for name in ours if 0 < time_in_name(name) <= ledger.unrecorded_until}
        foreign = unknown - ours
        appeared = ours - taken_over - {*ledger.unrecorded}
        ledger = replace(
            ledger.superseding(filter(ledger.is_copied_back, sorted(appeared))),
            files=(*sorted(taken_over), *ledger.files),
            unrecorded_until=0.0,
            newer=tuple(sorted(ours - taken_over)),
            foreign=tuple(sorted(foreign)),
            reports_foreign=ledger.reports_foreign and bool(foreign),
            dismissed_at=ledger.dismissed_at or self._clock.time(),
        )
        self.update(schedule.name, ledger)
        self._limit_unseen(schedule, listed)
        return [*listed & {*ledger.files}]

    def expired(self, schedule: Schedule, own: Collection[str], newest: str) -> list[str]:
        """Return the files in ``own`` that are beyond ``retain``. ``newest`` is the last one that was stored.

        The newest complete snapshot is always kept, and an unconfirmed file displaces none. Files from before a
        restore, and a latest one that was left behind, stay until they are ``retain`` intervals old. Counting alone
        would not protect them, because a restore makes the schedule due immediately.
        """
        names = _oldest_first(own, newest)
        confirmed = [name for name in names if name not in self.of(schedule.name).unconfirmed]
        regular = [name for name in confirmed if not name.endswith(LATEST_SUFFIX)]
        if len(regular) < schedule.retain:
            return []
        complete = [name for name in confirmed if not name.endswith(INCOMPLETE_SUFFIX)]
        now, restored_at = self._clock.time(), self.of(schedule.name).restored_at
        revived_at = self.of(schedule.name).revived_at if self.of(schedule.name).revived_at <= now else 0.0
        # A file from the second of the restore is usually the first one after it.
        undone = [name for name in complete if time_in_name(name) < int(restored_at)]

        def is_waiting(name: str) -> bool:
            # The last copy of the undone writes is already old if the schedule was failing before the restore.
            time = restored_at if name in undone[-1:] else max(time_in_name(name), revived_at)
            is_recent = now - schedule.retain * schedule.interval < time <= now
            return is_recent and (time <= restored_at or name.endswith(LATEST_SUFFIX))

        replaced = names[: names.index(regular[-schedule.retain])]
        return [name for name in replaced if name not in complete[-1:] and not is_waiting(name)]

    async def counted_files(
        self, schedule: Schedule, directory: LocalDirectory, new: str, *, will_prune: bool
    ) -> tuple[str, ...]:
        """Return the files that count toward ``local_max_space`` with ``new``: those that ``retain`` will keep."""
        listed, ledger = set[str](), self.of(schedule.name)
        with suppress(StoreError):  # store the snapshot anyway; pruning reports the error
            listed = await self.list_files(schedule, directory)
        # The limit must also hold for a schedule that keeps more files than its ledger has room for.
        is_full = not schedule.retain and len(ledger.files) >= _MAX_UNSEEN_NAMES
        counts_until = time_in_name(ledger.files[0]) if is_full else ledger.unrecorded_until
        own = (listed & {*ledger.files}) | {name for name in listed if time_in_name(name) <= counts_until}
        regular = [name for name in _oldest_first(own - {new}, new) if not name.endswith(LATEST_SUFFIX)]
        if schedule.retain and will_prune:
            return tuple(regular[::-1][: schedule.retain - 1])
        return tuple(regular)


def _oldest_first(names: Iterable[str], newest: str) -> list[str]:
    """Sort file names. One after ``newest`` was taken while the clock was ahead, and counts as the oldest."""
    return sorted(names, key=lambda name: (name <= newest, name))
