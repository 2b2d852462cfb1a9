"""Takes the snapshots of one schedule. Each has its own task, so a destination that hangs holds up no other.

A snapshot counts as successful only after it is verified and stored at its target, where the oldest snapshots are then
deleted. A snapshot of damaged storage is stored too, with a different suffix, but does not count as successful.

With ``keep_latest``, a schedule also stores a snapshot soon after a change, which its next snapshot replaces. Every
schedule stores such a snapshot when the keys change.
"""

import asyncio
import contextlib
import hashlib
import logging
from collections.abc import Callable
from dataclasses import replace
from math import inf
from pathlib import Path
from time import perf_counter
from typing import NamedTuple

from ...common.backoff import Backoff
from ...common.errors import CaveauError, StoreError
from ...framework.concurrency import tasks
from ...framework.metrics import Metrics
from ...storage.location import location_of
from ...storage.transactions.store import Store
from ..seal.root_key import RECOVERY_KEY, STORED_ROOT
from ..seal.unseal import SealCore
from .changes import MIN_PAUSE_SECONDS, Changes, pause_after
from .disk_calls import call_on_disk
from .hold import RestoreHold
from .records import STATUS_PREFIX, UNKNOWN_KEYS, Schedule, Status
from .retention import Retention
from .target import LATEST_SUFFIX, LocalDirectory, Target, file_name, is_mounted, is_regular, time_in_name
from .writer import SnapshotWriter

_log = logging.getLogger("caveau.server.snapshots.schedule")

ROLLBACK_PROBLEMS = ("storage_lost_writes", "storage_outdated")
MAX_RUN_SECONDS = 7200.0  # an upload alone may take an hour
_IS_STORED = "the snapshot is stored, but "
_MAX_RECORDED_FAILURES = 10
_BACKOFF = Backoff(300.0, 3600.0)  # after a failure, unless the interval is shorter
_MAX_SLEEP_SECONDS = 60.0  # the longest sleep, because the wall clock may be changed
_SHORT_SLEEP_SECONDS = 5.0  # while a disk is awaited, and on local storage, where checking the keys is cheap
_HELD_SLEEP_SECONDS = 1.0  # the first probe of a hold usually takes less
_MOUNT_GRACE_SECONDS = 90.0  # at boot, the server can be ready before a disk is mounted


class Services(NamedTuple):
    """What all runners share. ``on_status`` is called after a runner's status has changed."""

    seal: SealCore
    store: Store
    writer: SnapshotWriter
    retention: Retention
    changes: Changes
    metrics: Metrics
    on_status: Callable[[Schedule, Status], None]
    hold: RestoreHold
    lockdown_time: float  # 0 if there has been none


async def read_keys(seal: SealCore) -> str:
    """Return a hash of the wrapped root key and recovery key, which are no secret, or "" if they are unreadable."""
    with contextlib.suppress(CaveauError):
        entries = [await seal.physical.get(key) or b"" for key in (STORED_ROOT, RECOVERY_KEY)]
        return hashlib.sha256(b"".join(entries)).hexdigest()[:16]
    return ""


class Runner:
    def __init__(self, schedule: Schedule, status: Status, services: Services) -> None:
        self.schedule, self.status, self._services = schedule, status, services
        self._seal, self._writer, self._retention = services.seal, services.writer, services.retention
        self._clock, self._health = services.seal.clock, services.seal.barrier.health
        self.in_progress = 0.0, ""  # start time and destination
        self.task: asyncio.Task[None] | None = None
        self.wakeup, self.round_finished = asyncio.Event(), asyncio.Event()
        self._lock = asyncio.Lock()
        self._saved_version: tuple[int, int] | None = None
        """What the last snapshot has. After an unseal this is unknown, which counts as a change."""
        self._paused_until = -inf  # for latest snapshots, on the monotonic clock
        self._mount_deadline = -inf  # on the monotonic clock
        self._was_held = False  # in the last round
        self._needs_examination = False
        self._needs_pruning = False  # after a start, and when a pause ends
        self._has_skipped_pruning = False  # after a snapshot, because of a pause

    def note_unseal(self) -> None:
        now = self._clock.monotonic()
        self._paused_until, self._mount_deadline = now + MIN_PAUSE_SECONDS, now + _MOUNT_GRACE_SECONDS
        self._needs_examination = self._needs_pruning = True

    def change(self, schedule: Schedule, status: Status) -> None:
        self._needs_examination &= schedule == self.schedule
        self.schedule, self.status = schedule, status
        self._mount_deadline = -inf  # the caller may be waiting for the result
        self.wakeup.set()

    async def run(self) -> None:
        """Take snapshots as they become due, until cancelled."""
        while True:
            self.wakeup.clear()
            await self.take_due_snapshot()
            await tasks.wait_at_most(self._seconds_until_next_round(), self.wakeup)

    def _seconds_until_next_round(self) -> float:
        if self._was_held:
            return _HELD_SLEEP_SECONDS
        if self._mount_deadline > -inf:
            return _SHORT_SLEEP_SECONDS
        longest = _SHORT_SLEEP_SECONDS if self._writer.own else _MAX_SLEEP_SECONDS
        return min(max(self.status.due - self._clock.time(), 0.0), longest)

    async def take_due_snapshot(self) -> None:
        job = self._health.problems.job("storage_backup", f"snapshot schedule {self.schedule.name}")
        try:
            async with self._lock:
                with job.running("a snapshot or another call to its destination", MAX_RUN_SECONDS):
                    await self._run_round(self.schedule)
                    await self._retention.save(self._services.store, {})
        finally:
            self.round_finished.set()

    async def _run_round(self, schedule: Schedule) -> None:
        self._was_held = self._services.hold.is_holding
        if self._was_held or await self._awaits_disk(schedule):
            return
        if self._needs_examination and not self._is_pruning_paused:
            await self._examine(schedule)
        await self._ignore_clock_jump(schedule)
        needs_new_keys = await self._needs_new_keys()
        if self.schedule is not schedule:
            return
        # A schedule that never deletes may lack the permission to replace a latest snapshot.
        only_adds = not (schedule.retain or schedule.keeps_latest)
        if self.status.is_due(self._clock.time()) or (needs_new_keys and only_adds):
            status = await self._take_snapshot(schedule)
        elif needs_new_keys or self._needs_latest():
            status = await self._take_latest(schedule)
        else:
            status = self.status
        await self._set_status(schedule, status)
        if self._needs_pruning and self.schedule is schedule and await self._can_prune_without_snapshot(schedule):
            await self._set_status(schedule, await self._prune_without_snapshot(schedule))

    async def _set_status(self, schedule: Schedule, status: Status) -> None:
        if self.schedule is schedule and status is not self.status:  # a schedule that has been changed is due again
            self.status = status
            self._services.on_status(schedule, status)
            await self._retention.save(self._services.store, {STATUS_PREFIX + schedule.name: status.dump()})

    async def _ignore_clock_jump(self, schedule: Schedule) -> None:
        """Continue from the regular snapshot of the current interval, if only a jump of the clock has made one due.

        Otherwise, each boot with a wrong clock would add a snapshot, which displaces that of an earlier day.
        A failed snapshot is always retried: it may have been requested, or have left a damaged upload in this interval.
        """
        status, now = self.status, self._clock.time()
        is_on_schedule = status.due == status.started + schedule.interval and not (status.errors or status.incomplete)
        if not (schedule.retain and is_on_schedule and status.is_due(now)):
            return
        ledger = self._retention.of(schedule.name)
        current = {
            name
            for name in {*ledger.files} - {*ledger.unconfirmed}
            if 0 <= now - time_in_name(name) < schedule.interval and is_regular(name)
        }
        with contextlib.suppress(CaveauError):  # the snapshot reports what is wrong with the destination
            destination = schedule.target()
            # A name is recorded before its file is stored, so the ledger alone does not prove that there is one.
            listed = await self._retention.list_files(schedule, destination) if current else set()
            name = max(current & listed, default="")
            if name and await _is_intact(destination, name) and self.status is status:
                time, url = time_in_name(name), destination.url(name)
                status = replace(status, started=time, ended=time, good=time, due=time + schedule.interval, url=url)
                await self._set_status(schedule, replace(status, keys=UNKNOWN_KEYS))

    async def _is_disk_missing(self, schedule: Schedule) -> bool:
        mount_point = schedule.options.get("local_mount_point") or self._retention.mount_point(schedule.name)
        return bool(mount_point) and not await is_mounted(mount_point)

    async def _awaits_disk(self, schedule: Schedule) -> bool:
        """Return whether the server has just started, and the schedule's disk may yet be mounted."""
        if self._clock.monotonic() < self._mount_deadline and await self._is_disk_missing(schedule):
            return True
        self._mount_deadline = -inf
        return False

    async def _is_known(self, schedule: Schedule, destination: Target) -> bool:
        return await self._retention.of(schedule.name).is_for(destination.place, schedule.file_prefix)

    async def _examine(self, schedule: Schedule) -> None:
        """Look at the destination once after a start, because outdated data has a wrong idea of what is there."""
        if await self._is_disk_missing(schedule):
            return
        self._needs_examination = False
        with contextlib.suppress(Exception):  # the next snapshot reports it
            destination, status = schedule.target(), self.status
            if not await self._is_known(schedule, destination):
                return
            await self._retention.note_mount_point(schedule, destination)
            last = status.latest or status.url.rpartition("/")[2]
            is_gone = schedule.retain and last not in await self._survey(schedule, destination)
            if schedule.retain and not is_gone and not await _is_intact(destination, last):
                _log.error("the snapshot %s is damaged, so its disk may be failing", destination.url(last))
                is_gone = True
            if is_gone and self.status is status and not status.is_due(self._clock.time()):
                self.status = replace(status, keys=UNKNOWN_KEYS)

    async def _survey(self, schedule: Schedule, destination: Target) -> list[str]:
        created = self._seal.barrier.keyring.terms[1].installed
        return await self._retention.survey(schedule, destination, self._cluster_id, created)

    @property
    def _cluster_id(self) -> str:
        return self._seal.hooks.cluster()["cluster_id"]

    @property
    def _is_pruning_paused(self) -> bool:
        """After lost writes, an earlier snapshot may be the only copy of them."""
        return self._clock.is_in_doubt or any(map(self._health.problems.of_kind, ROLLBACK_PROBLEMS))

    async def lacks_current_keys(self) -> bool:
        """Return whether the keys have changed since the schedule's last complete snapshot."""
        return await read_keys(self._seal) not in ("", self.status.keys)

    async def _needs_new_keys(self) -> bool:
        """Return whether to store the new keys now. A schedule that has to wait for a retry reports a problem."""
        if self.status.errors or self._health.damaged or not await self.lacks_current_keys():
            return False
        return not self.status.latest_errors or self._clock.monotonic() >= self._paused_until

    @property
    def _version(self) -> tuple[int, int]:
        """A value that differs after each change. A key rotation is not a transaction."""
        return self._services.changes.count, len(self._seal.barrier.keyring.terms)

    def _needs_latest(self) -> bool:
        return (
            self.schedule.keeps_latest
            and self._clock.monotonic() >= self._paused_until
            and self._saved_version != self._version
            # The one that it would replace may be the only copy of what is damaged or lost.
            and not (self._health.damaged or self._health.has("lost_writes"))
        )

    async def _take_latest(self, schedule: Schedule) -> Status:
        """Replace the latest snapshot and return the schedule's new status, which records any failure."""
        status, started = self.status, self._clock.time()
        try:
            destination, name = schedule.target(), file_name(schedule.file_prefix, started, LATEST_SUFFIX)
            keys = await read_keys(self._seal) or UNKNOWN_KEYS
            await self._store_snapshot(schedule, destination, name, started)
            replaced, status = status.latest, replace(status, latest=name, keys=keys)
            # The owner restores the file with the newest name, which this one does not have if the clock is behind.
            is_misdated = self._clock.is_in_doubt and name < replaced
            if replaced not in ("", name) and not (is_misdated or self._health.has("lost_writes")):
                await self._retention.delete(schedule, destination, replaced, self._cluster_id)
            await self._delete(schedule, destination, self._leaked_latest(schedule))
        except Exception as error:
            _log.error("the latest snapshot of %r could not be replaced: %s", schedule.name, error,
                       exc_info=not isinstance(error, CaveauError))  # fmt: skip
            errors = status.latest_errors + 1
            pause = max(_BACKOFF.delay(errors), pause_after(self._writer.last_bytes))
            self._paused_until = self._clock.monotonic() + pause
            return replace(status, latest_error=str(error), latest_errors=errors)
        return replace(status, latest_error="", latest_errors=0)

    def _leaked_latest(self, schedule: Schedule) -> list[str]:
        """Return the latest snapshots from before the last lockdown. Those that a restore or an interruption has left
        behind would otherwise stay for ``retain`` intervals."""
        lockdown_time, files = self._services.lockdown_time, self._retention.of(schedule.name).files
        if lockdown_time > self._clock.time():  # the clock was wrong, so the times say nothing
            return []
        return [name for name in files if name.endswith(LATEST_SUFFIX) and time_in_name(name) <= lockdown_time]

    async def _take_snapshot(self, schedule: Schedule) -> Status:
        """Take a snapshot and return the schedule's new status, which records any failure."""
        clock, previous = self._clock, self.status
        started, timer_start = clock.time(), perf_counter()
        name, room_error = file_name(schedule.file_prefix, started), ""
        try:
            from .local_directories import remember_directory  # a failed import must not stop the scheduler

            destination, keys = schedule.target(), await read_keys(self._seal) or UNKNOWN_KEYS
            if previous.errors or previous.latest_errors:
                with contextlib.suppress(StoreError):  # the snapshot reports what is wrong with the destination
                    room_error = await self._make_room(schedule, destination)
            name, incomplete = await self._store_snapshot(schedule, destination, name, started)
        except Exception as error:
            _log.error("the snapshot %r failed: %s", schedule.name, error, exc_info=not isinstance(error, CaveauError))
            due = started + min(schedule.interval, _BACKOFF.delay(previous.errors + 1))
            cause = "; ".join(filter(None, (str(error), room_error.removeprefix(_IS_STORED))))
            errors = previous.errors + 1
            return replace(previous, due=due, started=started, ended=clock.time(), error=cause, errors=errors)
        self._services.metrics.observe("snapshot.auto", perf_counter() - timer_start, name=schedule.name)
        if isinstance(destination, LocalDirectory) and (location := location_of(self._seal.physical)):
            await call_on_disk(location.path, remember_directory, location, destination.path)  # one at a time
        ended = clock.time()
        prune_error = await self._prune(schedule, destination, name, "" if incomplete else previous.latest)
        problems = "; ".join(filter(None, (incomplete and f"{incomplete}; run `caveau operator verify`", prune_error)))
        good, keys = (previous.good, previous.keys) if incomplete else (ended, keys)
        url = destination.url(name)
        return Status(started + schedule.interval, started, ended, problems, url=url, good=good, keys=keys)

    async def _store_snapshot(
        self, schedule: Schedule, destination: Target, name: str, started: float
    ) -> tuple[str, str]:
        """Write a snapshot, and remember its name and which changes it has."""
        retention, version = self._retention, self._version  # a change during the snapshot may not be in it
        self.in_progress = started, destination.url(name)
        is_new = name not in retention.of(schedule.name).files
        try:
            await retention.claim(schedule, destination, name)
            await retention.save(self._services.store, {})
            async with retention.restore_lock:  # a running restore writes back a ledger that may lack this name
                pass
            if isinstance(destination, LocalDirectory) and (mount_point := retention.mount_point(schedule.name)):
                # The disk is checked again before the copy, because it can be unplugged while the snapshot is taken.
                destination = replace(destination, mount_point=destination.mount_point or Path(mount_point))
            if isinstance(destination, LocalDirectory) and destination.max_bytes:
                counted = await retention.counted_files(
                    schedule, destination, name, will_prune=not self._is_pruning_paused
                )
                destination = replace(destination, counted=counted)
            stored, incomplete = await self._writer.write_scheduled(destination, name)
        except Exception:
            # A name that was never sent may be another server's. An upload can arrive although it has failed, but a
            # long outage must not fill the ledger.
            is_unused = is_new and not self._writer.has_sent(destination, name)
            if is_unused or self.status.errors + self.status.latest_errors > _MAX_RECORDED_FAILURES:
                retention.forget(schedule, name)
            raise
        finally:
            self.in_progress = 0.0, ""
            self._paused_until = self._clock.monotonic() + pause_after(self._writer.last_bytes)
        if not incomplete:
            self._saved_version = version
        _log.info("the snapshot %r was stored at %s", schedule.name, destination.url(stored))
        if stored != name:  # an incomplete snapshot has another name than the claimed one
            retention.forget(schedule, name)
        retention.record(schedule, stored, is_confirmed=True)
        return stored, incomplete

    async def _can_prune_without_snapshot(self, schedule: Schedule) -> bool:
        """A failing schedule prunes when it retries. While the keys are unknown, the last snapshot may be gone."""
        if self.status.failure or self.status.keys == UNKNOWN_KEYS or self._is_pruning_paused:
            return False
        return not self._needs_examination and not await self._is_disk_missing(schedule)

    async def _prune_without_snapshot(self, schedule: Schedule) -> Status:
        """Delete the files beyond ``retain``, and return the status. A server that is mostly off depends on this,
        because it takes each snapshot just after a start, while the time is still in doubt."""
        status, has_skipped = self.status, self._has_skipped_pruning
        self._needs_pruning = self._has_skipped_pruning = False
        try:
            error = await self._make_room(schedule, schedule.target())
        except CaveauError as failure:
            # Just after a start, the network may be down, and a node that has become active may lack the directory.
            error = _pruning_error(schedule, failure) if has_skipped else status.error
        return self.status if error == status.error or self.status is not status else replace(status, error=error)

    async def _make_room(self, schedule: Schedule, destination: Target) -> str:
        """Delete the files beyond ``retain`` without a new snapshot, and return the error if a deletion fails.

        Raises StoreError if the destination cannot be listed.
        """
        if not schedule.retain or self._is_pruning_paused or not await self._is_known(schedule, destination):
            return ""
        if await self._is_disk_missing(schedule):
            return ""
        # A file after the last success may be an upload that has arrived damaged, so it must not replace any.
        last_success = time_in_name(self.status.url)
        own = [name for name in await self._survey(schedule, destination) if time_in_name(name) <= last_success]
        last = max(own, default="")
        expired = self._retention.expired(schedule, own, last)
        if expired and await _is_intact(destination, last):  # no new copy has been read back, so the last one must be
            try:
                await self._delete(schedule, destination, expired)
            except StoreError as error:
                return _pruning_error(schedule, error)
        return ""

    async def _prune(self, schedule: Schedule, destination: Target, newest: str, replaced_latest: str) -> str:
        """Delete old snapshots. Returns the error if that fails, which does not affect the new snapshot."""
        self._needs_pruning = self._has_skipped_pruning = self._is_pruning_paused
        if self._needs_pruning:
            return ""
        try:
            if replaced_latest:
                await self._delete(schedule, destination, [replaced_latest])
            if is_regular(newest):
                await self._delete(schedule, destination, self._leaked_latest(schedule))
            if schedule.retain:
                own = await self._survey(schedule, destination)
                await self._delete(schedule, destination, self._retention.expired(schedule, own, newest))
        except Exception as error:
            return _pruning_error(schedule, error)
        return ""

    async def _delete(self, schedule: Schedule, destination: Target, names: list[str]) -> None:
        for name in names:
            if self.schedule == schedule:  # the owner may have raised ``retain`` while the destination was hanging
                await self._retention.delete(schedule, destination, name, self._cluster_id)


async def _is_intact(destination: Target, name: str) -> bool:
    """Read a local snapshot back. A bucket has checksums of its own."""
    return not isinstance(destination, LocalDirectory) or await destination.is_intact(name)


def _pruning_error(schedule: Schedule, error: Exception) -> str:
    """Log why old snapshots could not be deleted, and return that for the status."""
    _log.warning("old snapshots of %r could not be deleted: %s", schedule.name, error,
                 exc_info=not isinstance(error, CaveauError))  # fmt: skip
    return f"{_IS_STORED}old ones could not be deleted: {error}"
