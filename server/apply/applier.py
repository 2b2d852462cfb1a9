"""Applies a plan to a server. Grants wait for a failed change that was meant to restrict the access they give."""

import asyncio
import logging
import re
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from ...common.errors import InvalidRequest
from ..access.policy.kv_grants import KvGrant, MountGrants, reduces_access
from .api import Api, ApiError
from .entry import ConfigFilesError, Data, DeclaredConfig
from .files import load
from .plan import Change, Plan, Planner, Problem, fingerprint_values
from .server_view import UnresolvedReference

_log = logging.getLogger("caveau.server.apply")

_FINGERPRINT_BATCH_SIZE = 200  # objects; after a crash, at most this many are written again
_POLICY_PATHS: Final = ("sys/policies/acl/", "sys/policy/")
_ASSIGNING_FIELD: Final = re.compile(r"(token_)?policies|member_(entity|group)_ids")


class Applier(Planner):
    """A planner that also applies its plan. It can be interrupted at any time, and the next run continues the work.

    ``done`` is called with each change that was made.
    """

    def __init__(self, api: Api, folder: DeclaredConfig, done: Callable[[Change], None] = lambda change: None) -> None:
        super().__init__(api, folder)
        self._done = done
        self._pending_fingerprints: dict[str, Data] = {}
        self._failed_restrictions: set[str] = set()  # the paths of objects that grants must wait for

    async def apply(self, plan: Plan) -> list[Problem]:
        """Make the planned changes, and return a problem for each one that the server rejected.

        Objects are deleted last, and only if every other change succeeded. Otherwise, their deletions are added to
        ``plan.held_back``.
        """
        deletions = [change for change in plan.changes if change.action == "delete"]
        if problems := await self.write(plan):
            plan.held_back += deletions
            return problems
        return await self.delete(deletions)

    async def write(self, plan: Plan) -> list[Problem]:
        """Make the planned creations and updates, and return a problem for each one that the server rejected.

        Rejected changes are retried as long as other changes succeed, because they may depend on those. See
        ``widens_grants`` for when grants wait.
        """
        with suppress(ApiError):  # a token that may only compare can still apply files without changes
            await self.fingerprints.record(self.fingerprints.incomplete)
        unreadable = {problem.name for problem in plan.problems}
        entries = (entry for stage in self.stages for entry in stage if entry.path in unreadable)
        self._failed_restrictions = {entry.path for entry in entries if can_restrict_grants(entry.path, entry.fields)}
        by_entry = {id(change.entry): change for change in plan.changes if change.entry is not None}
        ordered = [[by_entry[id(entry)] for entry in stage if id(entry) in by_entry] for stage in self.stages]
        rejected = [failure for stage in ordered if stage for failure in await self._apply_changes(stage)]
        while rejected:
            still_rejected = await self._apply_changes([change for change, _ in rejected])
            if len(still_rejected) == len(rejected):
                break
            rejected = still_rejected
        return _to_problems(rejected)

    async def delete(self, deletions: Sequence[Change]) -> list[Problem]:
        """Make planned deletions, and return a problem for each one that the server rejected."""
        return _to_problems(await self._apply_changes(deletions[::-1]))

    async def _apply_changes(self, changes: Sequence[Change]) -> list[tuple[Change, str]]:
        """Make independent changes concurrently, and return the rejected ones with their errors."""
        outcomes = await asyncio.gather(*map(self._try_change, changes))
        for change, outcome in zip(changes, outcomes, strict=True):
            if change.entry is not None and outcome is None:
                self._failed_restrictions.discard(change.entry.path)
            elif change.entry is not None and can_restrict_grants(change.entry.path, change.fields):
                self._failed_restrictions.add(change.entry.path)
        await self._flush_fingerprints()
        await self.server.refresh()
        return [outcome for outcome in outcomes if outcome is not None]

    async def _try_change(self, change: Change) -> tuple[Change, str] | None:
        """Make one change. Return None on success, or the change and the error message."""
        async with self._semaphore:
            try:
                await self._apply_change(change)
            except UnresolvedReference as missing:
                return change, f"{missing} does not exist"
            except (ApiError, ConfigFilesError) as error:
                if change.entry is not None:
                    # Read it again on retry: a request from an interrupted run may still have been in flight.
                    change.resolved = None
                return change, str(error)
        self._done(change)
        return None

    async def _apply_change(self, change: Change) -> None:
        """Write or delete the object of a change, reading it first if necessary, and queue its fingerprints."""
        if change.resolved is None:
            assert change.entry is not None
            fields = await self.server.resolve_references(change.entry.fields)
            target = await self.server.resource(change.entry.path, fields)
            current = await target.read()
            if current is not None:
                change.fields = tuple(target.changed_fields(fields, current))
        else:
            target, fields, current = change.resolved
        if change.action == "delete":
            await target.delete()
            if not target.is_fully_readable:
                await self.fingerprints.record({target.name: {}})  # it may be recreated with a different password
            return
        if self._failed_restrictions and widens_grants(target.name, fields, current):
            raise ConfigFilesError(f"not written, because {min(self._failed_restrictions)} failed and may restrict it")
        if current is None or change.fields:
            settled = () if current is None else change.skipped_fields
            await target.write({name: value for name, value in fields.items() if name not in settled}, current)
        if not target.is_fully_readable:
            written = await target.read() or {}
            self._pending_fingerprints[target.name] = fingerprint_values(
                fields, written, target.changed_fields(fields, written)
            )
            if len(self._pending_fingerprints) >= _FINGERPRINT_BATCH_SIZE:
                await self._flush_fingerprints()

    async def _flush_fingerprints(self) -> None:
        """Store the queued fingerprints of write-only fields on the server."""
        pending, self._pending_fingerprints = (
            {name: values for name, values in self._pending_fingerprints.items() if values},
            {},
        )
        await self.fingerprints.record(pending)


def _to_problems(rejected: Iterable[tuple[Change, str]]) -> list[Problem]:
    return [Problem(change.name, change.entry.origin if change.entry else "", reason) for change, reason in rejected]


async def apply(api: Api, path: Path, *, anywhere: bool = False) -> None:
    """Reconcile the server with the files at ``path``. See ``load`` for ``anywhere``.

    Raises InvalidRequest with a list of all problems.
    """
    try:
        declared = await asyncio.to_thread(load, path, anywhere=anywhere)
        for warning in declared.warnings:
            _log.warning("%s: %s", path, warning)
        applier = Applier(api, declared)
        plan = await applier.plan()
        problems = plan.problems + await applier.apply(plan)
    except (ConfigFilesError, ApiError) as error:
        raise InvalidRequest(str(error)) from None
    if problems:
        raise InvalidRequest("\n".join(map(str, problems + plan.held_back_problems())))


def can_restrict_grants(path: str, fields: Iterable[str]) -> bool:
    """Return whether writing ``fields`` to ``path`` changes a policy or who has it.

    Every policy counts, because one that the server rejects cannot be analyzed.
    """
    return path.startswith(_POLICY_PATHS) or any(map(_ASSIGNING_FIELD.fullmatch, fields))


def widens_grants(path: str, fields: Data, current: Data | None) -> bool:
    """Return whether writing ``fields`` to ``path`` gives a holder more access. Removing a narrow grant can do that."""
    if not path.startswith("sys/grants/") or not isinstance(fields.get("grants"), dict):
        return False
    old, new = (
        MountGrants((KvGrant("", str(name), level) for name, level in data.get("grants", {}).items() if level), "")
        for data in (current or {}, fields)
    )
    return any(reduces_access(new.level(name), old.level(name)) for name in old.levels | new.levels)
