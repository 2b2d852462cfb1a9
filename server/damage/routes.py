"""``sys/storage/verify`` and ``sys/storage/repair``: find and repair damage in the storage of this node."""

import base64
from collections.abc import Awaitable, Callable
from dataclasses import field
from typing import Annotated, Any

from ...common.clock import optional_rfc3339
from ...common.errors import InvalidRequest, Sealed
from ...framework import Field, NoParams, Params, read, update
from ...framework.wire import PAIRS
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..mounts.entry_names import EntryNames
from ..mounts.route_groups import RouteGroup
from ..namespaces.shared import SharedServices
from ..seal.unseal import SealCore
from .lost_writes import LostWrites
from .monitor import INDEX_PROBLEM, StorageMonitor
from .repair import repair_entries


class RepairParams(Params):
    entries: Annotated[
        dict[str, str], Field("Encrypted entries from a snapshot that replace damaged ones, in base64 by key.", PAIRS)
    ] = field(default_factory=dict)
    allow_older: Annotated[
        list[str], Field("Keys of entries that control access, and that may be replaced with an older version anyway.")
    ] = field(default_factory=list)
    discard: Annotated[bool, Field("If true, damaged entries that cannot be repaired or replaced are deleted.")] = False


class StorageHealthRoutes(RouteGroup):
    monitor: StorageMonitor
    seal: SealCore
    lost_writes: LostWrites
    namespaces: SharedServices
    is_sealed: Callable[[], bool]
    suspend: Callable[[], Awaitable[None]]
    resume: Callable[[], Awaitable[None]]

    @update("storage/verify", sudo=True, writes=False, node="this", not_in_vault=True)
    async def start_verification(self, req: CoreRequest, p: NoParams) -> None:
        """Start verifying all stored data of this node. Read the same path for the progress and the result."""
        self.monitor.verify()

    @read("storage/verify", sudo=True, node="this", not_in_vault=True)
    async def verification_status(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Show the storage problems that this node knows of, and the progress of its verification."""
        monitor = self.monitor
        names = await EntryNames.load(root_view(req)) if monitor.health.count("entry") else EntryNames()
        scrub = monitor.scrub
        findings = [(str(each.kind), each.subject, each.detail, each.since) for each in monitor.findings()]
        links = monitor.health.problems.of_kind(INDEX_PROBLEM).values()
        findings += [("index", each.subject, each.cause, each.since) for each in links]
        return {
            "running": scrub is not None,
            "entries_checked": scrub.checked if scrub else monitor.last_entries,
            "entries_total": scrub.total if scrub else monitor.last_entries,
            "last_end": optional_rfc3339(monitor.last_end),
            "last_error": monitor.last_error,
            "lacks_healthy_peer": monitor.health.lacks_healthy_peer(),
            "notes": [
                f"{problem.cause}. {problem.advice}"
                for problem in monitor.health.problems.current()
                if problem.kind in ("storage_replaced", "storage_no_copy", "storage_outdated", "start_files")
            ],
            "problems": [
                {
                    "kind": kind,
                    "subject": subject,
                    "name": names.describe(subject) if kind == "entry" else subject,
                    "detail": detail,
                    "since": optional_rfc3339(since),
                }
                for kind, subject, detail, since in findings
            ],
        }

    @update("storage/repair", sudo=True, writes=False, node="this", not_in_vault=True)
    async def repair_storage(self, req: CoreRequest, p: RepairParams) -> dict[str, Any]:
        """Repair the damaged entries that this node has found. Damaged tokens are revoked.

        If anything has changed, the server then reloads its data, and briefly responds as if it were sealed.
        """
        if not self.namespaces.active:
            raise InvalidRequest("only the active node repairs entries; a standby gets intact data from its peers")
        try:
            older_entries = {key: base64.b64decode(text, validate=True) for key, text in p.entries.items()}
        except ValueError:
            raise InvalidRequest("the values of entries must be in base64") from None
        names, skipped = await EntryNames.load(root_view(req)), list[str]()
        actions = await repair_entries(
            self.seal, self.monitor, self.namespaces, self.lost_writes, older_entries,
            allow_older=p.allow_older, discard=p.discard, on_skipped=skipped.append,
        )  # fmt: skip
        if set(actions.values()) - {"withheld"}:
            await self._reload()
        return {
            "entries": [
                {"subject": key, "name": names.describe(key), "action": action} for key, action in actions.items()
            ],
            "skipped_snapshots": skipped,
        }

    async def _reload(self) -> None:
        """Load the stored state again, so that mounts and settings that were skipped as damaged take effect."""
        async with self.seal.lock:
            if self.is_sealed():
                raise Sealed
            await self.suspend()
            try:
                await self.resume()
            except BaseException:
                await self.seal.close_barrier()
                raise
