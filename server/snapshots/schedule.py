"""The schedules of automatic snapshots: their configuration, their tasks, and the problems that they have."""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from math import inf
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ...common.clock import rfc3339
from ...common.errors import StoreError, existing
from ...framework.concurrency import tasks
from ...framework.metrics import Metrics, Value, value
from ...framework.problems import Job, Problem
from ...framework.storage import ReadView, View
from ...framework.toolkit.intact_reads import get_intact, is_stored
from ...storage.location import location_of
from ...storage.transactions.store import Store, Transaction
from ..seal.unseal import SealCore
from .changes import Changes
from .hold import RestoreHold
from .ledger import FileLedger, read_ledger
from .records import (
    CARRYOVER_KEY,
    CONFIG_PREFIX,
    STATUS_PREFIX,
    UNKNOWN_KEYS,
    Schedule,
    Status,
    ledger_key,
    recorded_names,
    void_ledgers,
)
from .restore_report import RestoreReport
from .retention import Retention
from .runner import MAX_RUN_SECONDS, ROLLBACK_PROBLEMS, Runner, Services, read_keys
from .writer import SnapshotWriter

if TYPE_CHECKING:
    from .server_snapshots import ServerSnapshots

_OWN_SNAPSHOT_CHECK_SECONDS = 5.0
_GRACE_SECONDS = 600.0  # until a snapshot that has become due can be overdue


class Schedules:
    """Holds all schedules. Runs on the active node while it is unsealed."""

    def __init__(
        self, snapshots: Callable[[], ServerSnapshots], seal: SealCore, metrics: Metrics, hold: RestoreHold
    ) -> None:
        self._snapshots, self._seal, self._clock, self._metrics = snapshots, seal, seal.clock, metrics
        self._health, self._problems, self._hold = seal.barrier.health, seal.problems, hold
        self.writer = writer = SnapshotWriter(snapshots, seal)
        self._services: Services | None = None  # set while the server is unsealed
        self.runners: dict[str, Runner] = {}
        self._damaged: set[str] = set()
        self._grace_ends: dict[str, float] = {}  # on the monotonic clock
        self._changes = Changes()
        location = location_of(seal.physical)
        self.retention = Retention(self._clock, location, lambda: not writer.own or writer.own.is_single)
        self.restore_report = RestoreReport(location)
        seal.problems.derive("storage_backup", self._failures, log=True)
        seal.problems.derive("snapshots_kept", self.retention.problems, log=True)
        seal.problems.derive("restore", self.restore_report.problems, log=True)
        seal.problems.subscribe(self._on_problem)
        self._changed = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._runner_tasks = tasks.Group()

    @property
    def all(self) -> dict[str, Schedule]:
        return {name: runner.schedule for name, runner in self.runners.items()}

    @property
    def statuses(self) -> dict[str, Status]:
        return {name: runner.status for name, runner in self.runners.items()}

    async def load(self, store: Store) -> None:
        """Load the schedules, before anyone can change them."""
        from ..access.leases.lease import LOCKDOWN_TIME_KEY  # a sealed server does not import the leases

        store.observe_commit = self._observe_commit
        lockdown_time = float(await get_intact(store, LOCKDOWN_TIME_KEY) or 0)
        self._services = services = Services(
            self._seal, store, self.writer, self.retention, self._changes, self._metrics, self._report, self._hold,
            lockdown_time,
        )  # fmt: skip
        await self.restore_report.load(store)
        configured, changed = await store.list(CONFIG_PREFIX), dict[str, bytes | None]()
        for name in sorted({*configured, *await recorded_names(store)}):
            status = await self._load_ledger(store, name, changed)
            if raw := await get_intact(store, CONFIG_PREFIX + name):
                self.runners[name] = runner = Runner(Schedule.load(raw), status, services)
                runner.note_unseal()
                self._grace_ends[name] = self._clock.monotonic() + _GRACE_SECONDS
            else:
                self.retention.deleted.add(name)
        self._damaged = {*configured} - self.runners.keys()
        if await is_stored(store, CARRYOVER_KEY):  # also a damaged one, which would spoil every snapshot
            changed[CARRYOVER_KEY] = None
        await self.retention.save(store, changed)
        for runner in self.runners.values():
            self._report(runner.schedule, runner.status)

    async def _load_ledger(self, store: Store, name: str, changed: dict[str, bytes | None]) -> Status:
        """Load a ledger and return its status. After an upgrade or a restore, add the status to ``changed``."""
        cluster_id = self._seal.hooks.cluster()["cluster_id"]
        ledger, status = await read_ledger(store, name, cluster_id, self._clock.time())
        if not status.keys:  # a new unseal key always comes with a new encryption key
            is_current = not status.errors and self._seal.barrier.keyring.active_term.installed < status.started
            status = replace(status, keys=(is_current and await read_keys(self._seal)) or UNKNOWN_KEYS)
        is_unchanged = await get_intact(store, STATUS_PREFIX + name) == status.dump()
        if is_unchanged and not await is_stored(store, CARRYOVER_KEY):
            self.retention.ledgers[name] = ledger
        else:
            self.retention.update(name, ledger)
            changed[STATUS_PREFIX + name] = status.dump()
        return status

    def entries_for_restore(self, meta: Mapping[str, Any]) -> dict[str, bytes]:
        """Return the ledgers and statuses for a snapshot of this cluster. The destinations do not go back in time."""
        now, snapshot_time, statuses = self._clock.time(), 0.0, self.statuses
        with suppress(KeyError, TypeError, ValueError):
            snapshot_time = datetime.fromisoformat(meta["time"]).timestamp()
        entries = {}
        for name, ledger in self.retention.ledgers.items():
            restored = replace(ledger, revived_at=now) if name in self.retention.deleted else ledger
            entries[ledger_key(name)] = restored.after_restore(snapshot_time, now).dump()
            entries[STATUS_PREFIX + name] = statuses.get(name, Status(keys=UNKNOWN_KEYS)).after_restore(now).dump()
        return entries

    def _on_problem(self, problem: Problem, is_present: bool) -> None:
        if problem.kind in ROLLBACK_PROBLEMS and not is_present:
            self.retention.accept_data()
            for runner in self.runners.values():
                runner.wakeup.set()

    def _observe_commit(self, txn: Transaction) -> None:
        if self.runners:
            self._changes.observe(txn)

    def start(self) -> None:
        """Start taking snapshots in the background. The server must be unsealed."""
        self._metrics.gauges("snapshots", self._gauges)
        self._task = tasks.essential(asyncio.create_task(self._run(), name="scheduled snapshots"))

    async def close(self) -> None:
        """Stop taking snapshots, without waiting for any destination, and drop the schedules from memory."""
        task, self._task = self._task, None
        await tasks.cancel_and_wait(task, *self._runner_tasks)
        self._metrics.drop("snapshots")
        self.runners, self._damaged, self._grace_ends, self._services = {}, set(), {}, None
        self.retention.clear()
        self.restore_report.clear()

    # Configuration

    def check_supported(self) -> None:
        """Raise UnsupportedPath if the store has no snapshots."""
        self._snapshots().store  # noqa: B018

    def set(self, view: View, schedule: Schedule) -> Status:
        """Store a schedule that is due immediately, and return its status. Call ``activate`` after the commit."""
        status = replace(self.statuses.get(schedule.name, Status(keys=UNKNOWN_KEYS)), due=self._clock.time())
        view.put(CONFIG_PREFIX + schedule.name, schedule.dump())
        view.put(STATUS_PREFIX + schedule.name, status.dump())
        view.put(ledger_key(schedule.name), self.retention.of(schedule.name).dump())  # the stored one may be void
        return status

    def is_in_effect(self, schedule: Schedule) -> bool:
        """Return whether this exact schedule is running, and has no failure that another snapshot could end."""
        runner = self.runners.get(schedule.name)
        if runner is None or runner.schedule.differences(schedule):
            return False
        status = runner.status
        return not (status.errors or status.error or status.latest_errors) or (
            status.incomplete and self._health.damaged
        )

    def activate(self, schedule: Schedule, status: Status) -> None:
        """Put a committed schedule into effect."""
        if self._services is None:  # the next unseal loads it
            return
        name, runner = schedule.name, self.runners.get(schedule.name)
        if runner is None or not self._is_overdue(runner):  # saving a schedule must not hide that it is overdue
            self._grace_ends[name] = self._clock.monotonic() + _GRACE_SECONDS
        if runner is None:
            self.retention.resume(name)
            self._damaged.discard(name)
        if runner is not None and runner.schedule.place == schedule.place:
            runner.change(schedule, status)
        else:
            self._stop(name)  # the earlier destination may be hanging
            self.runners[name] = Runner(schedule, status, self._services)
        self._changed.set()

    def remove(self, name: str) -> None:
        """Stop a deleted schedule. Its ledger stays for a new one with the same name."""
        self._stop(name)
        self._grace_ends.pop(name, None)
        self._damaged.discard(name)
        if name in self.retention.ledgers:
            self.retention.deleted.add(name)
        self._pruning(name).clear()
        self._health.clear("backup", name)

    def _stop(self, name: str) -> None:
        if runner := self.runners.pop(name, None):
            runner.round_finished.set()
            if runner.task is not None:
                runner.task.cancel()

    def find(self, name: str) -> Schedule:
        """Return the schedule with this name. Raises NotFound if there is none."""
        return existing(self.runners.get(name)).schedule

    # Taking snapshots

    async def _run(self) -> None:
        """Give each schedule a task, and maintain the node's own snapshot, until cancelled."""
        job = self._problems.job("storage_no_copy", "own snapshot")
        try:
            while True:
                self._changed.clear()
                for name, runner in self.runners.items():
                    if runner.task is None:
                        runner.task = tasks.essential(self._runner_tasks.spawn(runner.run(), f"snapshots of {name}"))
                await tasks.wait_at_most(_OWN_SNAPSHOT_CHECK_SECONDS if self.writer.own else None, self._changed)
                if not self._changed.is_set():
                    with job.running("the node's own snapshot", MAX_RUN_SECONDS):
                        await self.writer.maintain_own()
        finally:
            await tasks.cancel_and_wait(*self._runner_tasks)

    async def take_due_snapshots(self) -> None:
        """Run one round of each schedule now, and wait for all of them."""
        await asyncio.gather(*(self._runner_tasks.spawn(each.take_due_snapshot()) for each in self.runners.values()))

    async def wait_for_snapshot(self, name: str, status: Status) -> None:
        """Wait for the snapshot that is due according to ``status``. Raises StoreError if it reports a problem."""
        while (runner := self.runners.get(name)) and runner.status is status:
            if self._task is None or self._task.done():
                return
            if reason := self._hold.reason:
                raise StoreError(reason)
            runner.round_finished.clear()
            await runner.round_finished.wait()
        if runner and runner.status.error:
            raise StoreError(runner.status.error)

    # Problems

    def _report(self, schedule: Schedule, status: Status) -> None:
        """List the outcome of a snapshot immediately. The runner has already logged a failure."""
        if failure := status.failure:
            self._health.report("backup", schedule.name, failure)
            return
        if schedule.name not in self._failures():
            self._health.clear("backup", schedule.name)
        if status.error:
            self._pruning(schedule.name).fail(status.error)
        else:
            self._pruning(schedule.name).clear()

    def _pruning(self, name: str) -> Job:
        return self._problems.job("cleanup", f"old snapshots of {name}")

    def _failures(self) -> dict[str, str]:
        """Return why each failing schedule is failing. This does not depend on its task, which may be blocked."""
        causes = dict.fromkeys(self._damaged, "the schedule is damaged: run `caveau operator verify -repair`")
        for name, runner in self.runners.items():
            if cause := runner.status.failure or self.describe_overdue(runner) or runner.schedule.describe_loss():
                causes[name] = cause
        return causes

    def describe_overdue(self, runner: Runner) -> str:
        """Return a message if the schedule has had no good snapshot for too long, and otherwise an empty string."""
        if not self._is_overdue(runner):
            return ""
        good = runner.status.good
        last = f"the last good one is from {rfc3339(int(good))}" if good else "there is no good one yet"
        return f"a snapshot is overdue, so its destination may not be responding: {last}"

    def _is_overdue(self, runner: Runner) -> bool:
        if self._hold.has_held_within(_GRACE_SECONDS):
            return False
        # A jump of the clock is a problem of its own, and would make a healthy schedule look overdue.
        if self._clock.is_in_doubt or self._clock.monotonic() < self._grace_ends.get(runner.schedule.name, inf):
            return False
        interval, age = runner.schedule.interval, abs(self._clock.time() - runner.status.good)
        return age > interval + max(interval, _GRACE_SECONDS)

    def _gauges(self) -> Iterator[Value]:
        """Yield the time of each schedule's last successful snapshot, and its number of consecutive errors."""
        for name, status in self.statuses.items():
            yield value("snapshot.auto.last_good", status.good, name=name)
            yield value("snapshot.auto.consecutive_errors", float(status.errors + status.latest_errors), name=name)


async def adapt_schedules(snapshot: ReadView, name: str, directory: Path) -> tuple[dict[str, bytes | None], bool]:
    """Return the changes that fit a snapshot's schedules to a new machine, and whether one then uses ``directory``.

    All schedules lose their status, which describes the old machine, and are therefore due. The schedule ``name`` moves
    to ``directory``, whose parents depend on the user, unless the owner has chosen a directory with another name.
    """
    changes = await void_ledgers(snapshot)
    if not (raw := await snapshot.get(CONFIG_PREFIX + name)):
        return changes, False
    schedule = Schedule.load(raw)
    options = schedule.options
    if options["storage_type"] != "local" or Path(options["path_prefix"]).parts[-2:] != directory.parts[-2:]:
        return changes, False
    changes[CONFIG_PREFIX + name] = replace(schedule, options={**options, "path_prefix": str(directory)}).dump()
    if raw := await snapshot.get(ledger_key(name)):
        changes[ledger_key(name)] = replace(FileLedger.load(raw), mount_point="").dump()
    return changes, True
