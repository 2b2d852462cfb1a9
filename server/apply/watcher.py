"""Watches a directory of declarative configuration, such as a Git checkout that another process keeps up to date."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from ...common.clock import rfc3339
from ...common.errors import CaveauError
from ...framework.metrics import Metrics, value
from ..config import ApplyConfig
from . import checkout
from .api import ApiError
from .applier import Applier
from .entry import ConfigFilesError, DeclaredConfig
from .files import load, load_variables
from .internal_api import InternalApi
from .pending_deletions import PendingDeletions
from .plan import HELD_BACK_REASON, Change, Plan
from .status import DeferredDeletion, WatchStatus
from .tree import Tree

if TYPE_CHECKING:
    from ...common.clock import Clock
    from ...framework import Response
    from ..access.requests.request import LogicalRequest
    from ..namespaces.namespaces import Namespaces
    from ..namespaces.tenant import Tenant

_log = logging.getLogger("caveau.server.apply")

_POLL_INTERVAL_SECONDS: Final = 2.0  # files are read once they have been unchanged for one interval
_TOKEN_TTL_SECONDS: Final = 3600
_MAX_STATUS_CHANGES: Final = 1000  # in the status
_MAX_LISTED_NAMES: Final = 10  # in a log message or event

FileStats = tuple[tuple[str, int, int, int], ...]
"""The path, inode, size and modification time of each file in a directory."""


class Watcher:
    """Compares the server with a directory periodically and whenever its files change. Runs only on the active node."""

    def __init__(
        self,
        config: ApplyConfig,
        clock: Clock,
        metrics: Metrics,
        namespaces: Callable[[], Namespaces | None],
        unsealed: Callable[[], Tenant],
        handle: Callable[[LogicalRequest], Awaitable[Response]],
    ) -> None:
        self._clock, self._namespaces, self._unsealed, self._handle = clock, namespaces, unsealed, handle
        self._config = config
        self._path = Path(config.path)
        self._applies_changes = config.mode == "mend"
        self._last: tuple[FileStats, tuple[int, ...]] | None = None
        self._applied: FileStats | None = None
        self._deletions = PendingDeletions(clock, config)
        self._next_check = 0.0
        self._logged_warnings: tuple[str, ...] = ()
        namespace = config.namespace.strip("/")
        self.status = WatchStatus(path=config.path, mode=config.mode, namespace=f"{namespace}/" if namespace else "")
        labels = {"folder": config.path}
        metrics.gauges(f"apply {config.path}", lambda: (
            value("apply.changes", self.status.differences, **labels),
            value("apply.problems", len(self.status.problems), **labels),
            value("apply.last_checked", self.status.checked, **labels),
        ))  # fmt: skip

    async def run(self) -> None:
        """Poll the files and the server until cancelled."""
        while True:
            try:
                await self.poll()
            except Exception:  # keep watching, so that later changes are still applied
                _log.exception("unexpected error while applying %s", self._config.path)
                self.status.state, self.status.problems = "failing", ("unexpected error; see the server's log",)
                self._next_check = self._clock.monotonic() + self._config.interval
            await asyncio.sleep(_POLL_INTERVAL_SECONDS)

    async def poll(self) -> None:
        """Reconcile if the files have changed and are now stable, or if the periodic comparison is due."""
        namespaces = self._namespaces()
        if namespaces is None or not namespaces.active:
            self._last = self._applied = None
            self.status.state = "waiting"
            return
        file_stats, head = await asyncio.to_thread(
            lambda: (_stat_files(self._path), checkout.git_head_stamp(self._path))
        )
        settled, self._last = (file_stats, head) == self._last, (file_stats, head)  # a checkout may be in progress
        if settled and (file_stats != self._applied or self._clock.monotonic() >= self._next_check):
            self._next_check = self._clock.monotonic() + self._config.interval
            await self._reconcile(file_stats)

    async def _reconcile(self, file_stats: FileStats) -> None:
        """Plan the changes, apply them in ``mend`` mode, and update the status. Abort if the files change meanwhile."""
        is_drift = file_stats == self._applied and not self.status.problems
        self._applied = file_stats
        applied: list[Change] = []
        try:
            token = await self._unsealed().create_internal_token("apply", _TOKEN_TTL_SECONDS)
            declared = await asyncio.to_thread(read_files, self._config)
            if not declared.entries:
                raise ConfigFilesError(
                    "the configuration files declare no objects: check that the directory is mounted"
                )
            for warning in declared.warnings:
                if warning not in self._logged_warnings:
                    _log.warning("%s: %s", self._config.path, warning)
            self._logged_warnings = declared.warnings
            api = InternalApi(self._handle, token, self.status.namespace)
            applier = await asyncio.to_thread(Applier, api, declared, applied.append)  # sorts all objects
            plan = await applier.plan()
            doubt = await asyncio.to_thread(checkout.incomplete_reason, self._path)
            if await asyncio.to_thread(_stat_files, self._path) != file_stats:
                self._applied = None
                return
            if self._applies_changes:
                deletions = [change for change in plan.changes if change.action == "delete"]
                rejected = await applier.write(plan)
                doubt = doubt or (HELD_BACK_REASON if rejected else "")
                due = await self._deletions.due(self._unsealed().store, deletions, doubt)
                plan.problems += rejected + await applier.delete(due)
                plan.changes = applied
            self._update_status(plan, tuple(map(str, plan.problems)), is_drift=is_drift)
        except (ConfigFilesError, ApiError, CaveauError) as error:
            with suppress(CaveauError):  # the server may have been sealed
                await self._deletions.due(self._unsealed().store, ())
            self._update_status(Plan(applied, [], self.status.unchanged), (str(error),), is_drift=is_drift)
        if deadlines := [change.until for change in self.status.deferred if change.until]:
            self._next_check = min(self._next_check, self._clock.monotonic() + (min(deadlines) - self._clock.time()))

    def _update_status(self, plan: Plan, problems: tuple[str, ...], *, is_drift: bool) -> None:
        """Update the status with the result of a comparison, and log and publish only what is new."""
        held_back = (DeferredDeletion(change.name, HELD_BACK_REASON) for change in plan.held_back)
        status, deferred = self.status, (*self._deletions.deferred, *held_back)[:_MAX_STATUS_CHANGES]
        changes = tuple(item.to_dict() for item in plan.changes[:_MAX_STATUS_CHANGES])
        different = bool(changes) and not self._applies_changes
        previously_deferred = {(item.name, item.reason) for item in status.deferred}
        newly_deferred = [item for item in deferred if (item.name, item.reason) not in previously_deferred]
        is_new = bool(changes) and (self._applies_changes or changes != status.changes)
        has_new_problems = bool(problems) and problems != status.problems
        status.state = "failing" if problems else "different" if different or deferred else "same"
        status.deferred = deferred
        status.checked, status.unchanged, status.problems = self._clock.time(), plan.unchanged, problems
        if is_new:
            status.changed, status.is_drift = status.checked, is_drift
            self._report_changes("drift" if is_drift or different else "change", plan.changes)
        if changes or not self._applies_changes:
            status.changes = changes
        if newly_deferred:
            self._report_deferred(newly_deferred)
        if has_new_problems:
            for problem in problems:
                _log.error("%s: %s", status.path, problem)
            self._publish_event("failure", {"problems": "\n".join(problems), "modified": "false"})

    def _report_deferred(self, deferred: list[DeferredDeletion]) -> None:
        for deletion in deferred[:_MAX_LISTED_NAMES]:
            _log.warning("%s: missing from the configuration files: %s", self.status.path, deletion)
        details = {"changes": str(len(deferred)), "names": _format_names(deferred), "modified": "false"}
        if until := max(deletion.until for deletion in deferred):
            details["deleted_after"] = rfc3339(int(until))
        self._publish_event("deletion", details)

    def _report_changes(self, kind: str, changes: list[Change]) -> None:
        names = _format_names(changes)
        outcome = "applied" if kind == "change" else "drift corrected" if self._applies_changes else "drift detected"
        _log.info("%s: %s: %s", self.status.path, outcome, names)
        self._publish_event(
            kind, {"changes": str(len(changes)), "names": names, "modified": str(self._applies_changes).lower()}
        )

    def _publish_event(self, kind: str, details: Mapping[str, str]) -> None:
        """Publish a status event about the watched directory to event subscribers. Does nothing while the server is
        sealed.
        """
        if (namespaces := self._namespaces()) is not None:
            namespaces.events.publish_apply_status(self.status.namespace, kind, {"folder": self.status.path, **details})


def _format_names(objects: Sequence[Change | DeferredDeletion]) -> str:
    """Join the first few object names with commas."""
    return ", ".join(item.name for item in objects[:_MAX_LISTED_NAMES]) + ", ..." * (len(objects) > _MAX_LISTED_NAMES)


def _stat_files(path: Path) -> FileStats:
    """Return the metadata of the files in a directory, which may be a symlink that gets swapped."""
    stats = []
    with suppress(OSError):  # the error is reported when the files are read
        for file in Tree(path).files():
            with suppress(OSError):
                info = file.stat()
                stats.append((str(file), info.st_ino, info.st_size, info.st_mtime_ns))
    return tuple(sorted(stats))


def read_files(config: ApplyConfig) -> DeclaredConfig:
    """Load the configured directory with its variables. Raises ConfigFilesError if the files are invalid."""
    variables: dict[str, Any] = {}
    for file in config.variable_files:
        variables |= load_variables(Path(file))
    return load(Path(config.path), {**variables, **config.variables})
