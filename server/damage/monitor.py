"""Scrubs this node's storage on a schedule, and reports its storage health to the log and the list of problems."""

import asyncio
import logging
from collections.abc import Callable, Container, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

from ...common.errors import CaveauError, DamagedFile, StoreError
from ...framework.concurrency import tasks
from ...framework.metrics import Metrics, Value, value
from ...framework.problems import Problem
from ...storage.damage.scrub import Scrub
from ...storage.health import Finding
from ...storage.location import location_of
from ...storage.sqlite_file.data_file import HasDataFile
from ...storage.sqlite_file.digest import DigestMismatch
from ..mounts.entry_names import EntryNames
from ..seal.root_key import STORED_ROOT, UNENCRYPTED_KEYS
from ..seal.unseal import SealCore
from .lost_writes import LostWrites
from .seal_check import SealCheck

if TYPE_CHECKING:
    from ..cluster.role import Role
    from ..namespaces.namespaces import Namespaces
    from ..namespaces.server import CurrentValues

_log = logging.getLogger("caveau.server.integrity.monitor")

INDEX_PROBLEM = "storage_index"
_FIRST_SCRUB_DELAY_SECONDS = 60.0
_MAX_UNSEAL_CHECK_BYTES = 16 << 20
_HEALING = "this node tries to heal itself. Act only if `caveau status` keeps reporting the damage"
_REPLACED = "the disk has damaged the server's data. The damaged data has been replaced, and set aside in"


class StorageMonitor:
    """The scrub of one node. ``scrub`` is the pass in progress, and the ``last_`` attributes describe the last one."""

    def __init__(
        self,
        seal: SealCore,
        lost_writes: LostWrites,
        metrics: Metrics,
        current: CurrentValues,
        role: Callable[[], Role],
        namespaces: Callable[[], Namespaces | None],
        *,
        scheduled: bool,
    ) -> None:
        """``scheduled`` is false in a worker process, which has no storage of its own."""
        self._seal, self._lost_writes, self._scheduled = seal, lost_writes, scheduled
        self._current, self._role, self._namespaces = current, role, namespaces
        self.health = seal.barrier.health
        self.seal_check = SealCheck(seal, lambda: role().is_leader)
        self.scrub: Scrub | None = None
        self.last_end, self.last_entries, self.last_error = 0.0, 0, ""
        self._scheduler: asyncio.Task[None] | None = None
        self._scrubbing: asyncio.Task[None] | None = None
        self.health.subscribe(self._on_change)
        self._problems = self.health.problems
        self._problems.subscribe(self._on_problem)
        self._problems.derive("storage_stopped", self._stop_reason)
        metrics.gauges("storage health", self._gauges)

    async def start(self) -> None:
        """Start the schedule, after the barrier has been unsealed.

        A file that is small or suspect is checked immediately, because damage can hide a policy from requests.
        """
        store, is_checked = self._seal.physical, True
        with suppress(StoreError, OSError):  # the scrub will report it
            if isinstance(store, HasDataFile):
                size = (await asyncio.to_thread(store.data_file().stat)).st_size
                if is_checked := size <= _MAX_UNSEAL_CHECK_BYTES or store.is_suspect():
                    await Scrub(self._seal.barrier, UNENCRYPTED_KEYS, throttled=False).check_file()
                await self.health.heal()
        if self._scheduled:
            await self.seal_check.remember()
        if self._scheduled and self._scheduler is None and self._current.config.storage_scrub_interval:
            scheduler = asyncio.create_task(self._run_schedule(is_checked), name="storage scrub schedule")
            self._scheduler = tasks.essential(scheduler)

    async def stop(self) -> None:
        await tasks.cancel_and_wait(self._scheduler, self._scrubbing)
        self._scheduler = self._scrubbing = self.scrub = None

    def verify(self, *, throttled: bool = False) -> asyncio.Task[None]:
        """Start a pass, and return its task. A pass that is already in progress continues instead."""
        if self.scrub is None or self._scrubbing is None:
            self.scrub = Scrub(self._seal.barrier, UNENCRYPTED_KEYS, throttled=throttled)
            self._scrubbing = asyncio.create_task(self._run_scrub(self.scrub), name="storage scrub")
        self.scrub.throttled &= throttled
        return self._scrubbing

    async def _run_schedule(self, is_checked: bool) -> None:
        """Scrub soon after the unseal, and then regularly. The time is not stored, so that nothing is written."""
        interval = self._current.config.storage_scrub_interval
        if not is_checked:
            with suppress(StoreError):  # the scrub will report it
                await Scrub(self._seal.barrier, UNENCRYPTED_KEYS, throttled=False).check_file()
        if not self.health.has("file", DigestMismatch.SUBJECT):
            await asyncio.sleep(min(interval, _FIRST_SCRUB_DELAY_SECONDS))
        while True:
            await self.verify(throttled=True)
            await asyncio.sleep(interval)

    async def _run_scrub(self, scrub: Scrub) -> None:
        error = "the server was sealed"
        try:
            with suppress(DamagedFile):  # the scrub reports it
                await self._seal.barrier.check_keyring()
            await scrub.run()
            await self.seal_check.run()
            await self.health.heal(after_scrub=True)
            await self._check_links(scrub)
            await self._check_start_files()
            await self.report_replaced_files()
            await self._report_unhealed_difference()
            error = ""
            self._problems.clear("storage_scrub")
        except Exception as failure:
            error = str(failure)
            cause = f"the storage could not be verified: {error}"
            self._problems.report("storage_scrub", "", cause, traceback=not isinstance(failure, CaveauError))
        finally:
            self.scrub = None
            self.last_end, self.last_entries, self.last_error = self._seal.clock.time(), scrub.checked, error

    async def check_seal(self) -> None:
        """Verify only the entries that the next unseal needs, and report their damage."""
        await self.seal_check.run()

    async def _check_links(self, scrub: Scrub) -> None:
        """Report the records that disagree with their links. Only the active node could correct that."""
        from .engine import UncachedView
        from .links.scan import Links, describe

        barrier, causes = self._seal.barrier, {}
        if self._role().is_leader:
            with suppress(DamagedFile):  # the scrub has reported it
                for correction in await Links(UncachedView(barrier.physical, barrier.decrypt)).scan(scrub.pause):
                    if not self.health.has("entry", correction.key):
                        causes[correction.key] = describe(correction, self.entry_name)
        self._problems.replace(INDEX_PROBLEM, causes)

    def forget_links(self, repaired: Container[str]) -> None:
        for key in [key for key in self._problems.of_kind(INDEX_PROBLEM) if key in repaired]:
            self._problems.clear(INDEX_PROBLEM, key)

    async def _check_start_files(self) -> None:
        from .start_files import check_start_files

        stored_root = None
        with suppress(StoreError):  # the scrub has reported it
            if not self.health.has("entry", STORED_ROOT):
                stored_root = await self._seal.physical.get(STORED_ROOT)
        self._problems.replace("start_files", await check_start_files(self._current.config, stored_root))

    async def report_replaced_files(self) -> None:
        if location := location_of(self._seal.physical):
            with suppress(PermissionError):  # a reminder must not prevent unsealing
                kept = await asyncio.to_thread(location.damaged_directories)
                self._problems.replace(
                    "storage_replaced", {str(path): f"{_REPLACED} {path}" for path in kept}, log=False
                )

    async def _report_unhealed_difference(self) -> None:
        """Raise the alarm for a digest that does not match, once no peer and no repair of an entry can correct it."""
        is_final = self._role().is_leader and not (self.health.can_fail_over() or self.health.count("entry"))
        if is_final and self.health.has("file", DigestMismatch.SUBJECT) and not self.health.has("lost_writes"):
            await self._lost_writes.raise_alarm(self._seal.clock.time())

    async def acknowledge_lost_writes(self) -> None:
        """End the alarm, and accept the entries as they are. Raises StoreError."""
        store, health = self._seal.physical, self.health
        if health.has("lost_writes") and (namespaces := self._namespaces()) is not None and namespaces.active:
            await namespaces.store.run(namespaces.tokens.by_entity.reset)  # the loss may include entries of the index
        if isinstance(store, HasDataFile) and health.has("lost_writes") and health.has("file", DigestMismatch.SUBJECT):
            await store.reset_digest()
            health.clear("file", DigestMismatch.SUBJECT)
        await self._lost_writes.acknowledge()

    # Reports

    def findings(self) -> list[Finding]:
        """Return all findings, including that a Raft node has stopped writing, for example on a full disk."""
        return self.health.findings() + [Finding("writes", "", reason, 0.0) for reason in self._stop_reason().values()]

    def entry_name(self, key: str) -> str:
        """Describe a storage key to an operator, without reading the storage."""
        tenants = [] if (namespaces := self._namespaces()) is None else namespaces.tenants()
        mounts = [mount.entry for tenant in tenants for mount in tenant.router]
        return EntryNames([tenant.namespace for tenant in tenants], mounts).describe(key)

    def _stop_reason(self) -> dict[str, str]:
        role = self._role()
        return {"": role.failure} if role.failure and not role.removed and not self.health.has("writes") else {}

    def _gauges(self) -> Iterator[Value]:
        yield value("storage.last_verified", 0.0 if self.last_error else self.last_end)

    def _on_problem(self, problem: Problem, is_present: bool) -> None:
        """Verify again when a seal works again, because the owner may have accepted the key that is in its file."""
        is_reported = f"seal {problem.subject}" in self._problems.of_kind("start_files")
        if problem.kind == "seal" and not is_present and is_reported and not self._seal.sealed:
            self.verify(throttled=True)

    def _on_change(self, finding: Finding, present: bool) -> None:
        """Log a new or cleared finding, and publish an event for it."""
        namespaces = self._namespaces()
        name = finding.subject
        if finding.kind == "entry":
            name = self.entry_name(finding.subject)
        if finding.kind in ("entry", "file") and present:
            # The detail advises a repair. If the healing fails, the problem still has it.
            _log.error("storage damage in %s: %s", name, _HEALING if self.health.can_heal(finding) else finding.detail)
            if finding.kind == "file" and namespaces is not None:
                namespaces.store.invalidate()  # the caches may say that a hidden policy does not exist
        if namespaces is not None:
            details = {"kind": finding.kind, "name": name, "detail": finding.detail}
            namespaces.events.publish_storage_health("problem" if present else "resolved", details)
