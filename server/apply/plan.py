"""Computes the changes that reconcile a server with the configuration files, and the order in which to make them."""

import asyncio
import re
from collections.abc import Container, Iterable, Mapping
from contextlib import suppress
from dataclasses import field
from graphlib import CycleError, TopologicalSorter
from typing import Any, Final, Literal, override

from ...common.records import record_class
from ...framework.routes import Loss
from .api import MAX_CONCURRENT_REQUESTS, Api, ApiError
from .entry import ConfigFilesError, Data, DeclaredConfig, Entry
from .fingerprints import Fingerprints
from .objects import GeneratedIdResource, Resource
from .owned import find_undeclared
from .paths import HOLDER_PATH
from .permissions import PermissionTests
from .references import referenced_objects
from .server_view import ServerView, UnresolvedReference
from .tree import EXTERNAL_LINK_MESSAGE

Action = Literal["create", "update", "delete"]
HELD_BACK_REASON: Final = "its deletion is held back until the other problems are solved"


@record_class(slots=True)
class Change:
    """A planned creation, update or deletion of one object."""

    action: Action
    name: str
    fields: tuple[str, ...] = ()  # the names of the fields that change
    entry: Entry | None = None
    resolved: tuple[Resource, Data, Data | None] | None = field(default=None, repr=False)
    """The object, its desired field values, and its data on the server. None if they cannot be determined until other
    objects exist.
    """
    loses: Loss = "nothing"  # what a deletion destroys
    skipped_fields: frozenset[str] = frozenset()  # see Resource.passwords_to_skip

    def to_dict(self) -> dict[str, Any]:
        """Return the change as a JSON-serializable dictionary, without field values."""
        summary: dict[str, Any] = {"action": self.action, "name": self.name, "fields": list(self.fields)}
        return summary | {"loses": self.loses} if self.action == "delete" else summary


@record_class(slots=True)
class Problem:
    """Why an object cannot be read or written."""

    name: str
    origin: str
    reason: str

    @override
    def __str__(self) -> str:
        return f"{self.name} ({self.origin}): {self.reason}" if self.origin else f"{self.name}: {self.reason}"


@record_class(slots=True)
class Plan:
    """The changes to make, the objects that could not be compared, and the number of unchanged objects."""

    changes: list[Change]
    problems: list[Problem]
    unchanged: int = 0
    held_back: list[Change] = field(default_factory=list)
    """Deletions that wait because of a problem: the object that has failed may be meant to replace theirs."""

    def held_back_problems(self) -> list[Problem]:
        return [Problem(change.name, "", HELD_BACK_REASON) for change in self.held_back]


class Planner:
    """Compares a configuration with a server. Raises ConfigFilesError if objects have circular references."""

    def __init__(self, api: Api, config: DeclaredConfig) -> None:
        self.stages = sort_into_stages(config.entries)
        self.server = ServerView(api, config.variables)
        self.fingerprints = Fingerprints(api, self.server.stable_name)
        self._config = config
        self._semaphore = asyncio.Semaphore(MAX_CONCURRENT_REQUESTS)
        self._problems: list[Problem] = []
        self._declared: set[str] = set()  # see find_undeclared

    async def plan(self) -> Plan:
        """Run the permission tests, compare all objects with the server, and return the plan.

        Raises ApiError if the server cannot be read at all, and ConfigFilesError if a permission test fails.
        """
        await self.server.refresh()
        for entry in self._config.entries:
            self.server.add_declared_mount(entry)
        if self._config.tests:
            await PermissionTests(self.server, self._config).check()
        self._problems = []
        results = await asyncio.gather(*map(self._try_compare, self._config.entries))
        changes = await self._drop_unchanged([change for change in results if change is not None])
        unchanged = len(self._config.entries) - len(changes) - len(self._problems)
        self._problems += [Problem(name, "", EXTERNAL_LINK_MESSAGE) for name in self._config.external_links]
        if not self._problems:
            return Plan(changes + await self._deletions(), [], unchanged)
        plan = Plan(changes, self._problems, unchanged)
        with suppress(ConfigFilesError, ApiError):  # the other changes can be made without this list
            plan.held_back = await self._deletions()
        return plan

    async def _deletions(self) -> list[Change]:
        """Return a deletion for each undeclared object below an owned path."""
        if not self._config.owned:
            return []
        deletions = []
        for resource in await find_undeclared(self.server, self._config.owned, self._declared):
            loses = await resource.deletion_loss(await self.server.schema())
            deletions.append(Change("delete", resource.name, resolved=(resource, {}, {}), loses=loses))
        return deletions

    async def _try_compare(self, entry: Entry) -> Change | None:
        """Return the change for an entry. Return None if it is unchanged, or unreadable, which is recorded as a
        problem.
        """
        async with self._semaphore:
            try:
                return await self._compare(entry)
            except (ConfigFilesError, ApiError) as error:
                self._problems.append(Problem(entry.path, entry.origin, str(error)))
                self._declared.add(GeneratedIdResource.display_name(entry.path, entry.fields))
                return None

    async def _compare(self, entry: Entry) -> Change | None:
        """Read an entry's object, and return the change that it needs, or None."""
        try:
            fields = await self.server.resolve_references(entry.fields)
            resource = await self.server.resource(entry.path, fields)
        except UnresolvedReference:
            with suppress(UnresolvedReference):
                self._declared.add(await self._key_of_unresolved(entry))
            name = GeneratedIdResource.display_name(entry.path, entry.fields)
            return Change("create", name, tuple(entry.fields), entry)
        self._declared.add(resource.key)
        actual = await resource.read()
        if actual is None:
            return Change("create", resource.name, tuple(fields), entry, (resource, fields, None))
        if changed := resource.changed_fields(fields, actual):
            return Change("update", resource.name, tuple(changed), entry, (resource, fields, actual))
        return None

    async def _key_of_unresolved(self, entry: Entry) -> str:
        """Return the key of an object that refers to a missing one. It may exist, like an alias that is about to move
        to a new entity. Raises UnresolvedReference if it cannot exist.
        """
        _, names = GeneratedIdResource.FOLDERS.get(entry.path, ("", ()))
        identifying = {name: entry.fields[name] for name in names if name in entry.fields}
        return (await self.server.resource(entry.path, await self.server.resolve_references(identifying))).key

    async def _drop_unchanged(self, changes: list[Change]) -> list[Change]:
        """Drop fields that the server returns differently but that match their fingerprint, and then empty updates."""
        candidates = {
            change.name: fingerprint_values(change.resolved[1], change.resolved[2], change.fields)
            for change in changes
            if change.resolved and change.resolved[2] is not None and not change.resolved[0].is_fully_readable
        }
        unchanged = await self.fingerprints.unchanged(candidates)
        for change in changes:
            if change.name not in candidates:
                continue
            matching = unchanged.get(change.name, set())
            if change.resolved:
                change.skipped_fields = change.resolved[0].passwords_to_skip(
                    matching, change.resolved[1], change.resolved[2] or {}
                )
            if not self.fingerprints.is_supported:
                matching = {name for name, (_, actual) in candidates[change.name].items() if actual is None}
            change.fields = tuple(name for name in change.fields if name not in matching)
        return [change for change in changes if change.fields or change.action == "create"]


def fingerprint_values(fields: Mapping[str, Any], actual: Data | None, names: Iterable[str]) -> Data:
    """Return the values to fingerprint for the fields ``names``: the desired value and the one the server returns."""
    return {name: [fields.get(name), (actual or {}).get(name)] for name in names}


_STAGE_PATTERNS: Final = (
    re.compile(r"sys/(namespaces|audit|policies/password|plugins)/.*"),
    re.compile(r"sys/(mounts|auth)/.*"),
    re.compile(r"sys/(?!quotas/|grants/).*"),
    re.compile(r"(?!identity/|.*/keys/)(.+/)?config(/.*)?"),  # engine configuration, before keys and roles
    re.compile(r"(?!identity/).*/(generate|keys)/[^/]+"),
    re.compile(r"(?!identity/|sys/).*"),
    re.compile(r"identity/(entity|oidc/(key|scope)|mfa/method)/.*"),
    re.compile(r"identity/(?!certificate-name/).*"),
    re.compile(r"(sys/grants|identity/certificate-name)/.*"),
)
"""Path patterns in the order in which objects are written. Quotas come last, because they would slow down the rest."""


def sort_into_stages(entries: Iterable[Entry]) -> list[list[Entry]]:
    """Sort ``entries`` into stages, so that each object refers only to objects in earlier stages.

    Raises ConfigFilesError if objects have circular references.
    """
    by_path: dict[str, list[Entry]] = {}
    for entry in entries:
        by_path.setdefault(entry.path, []).append(entry)
    dependencies = {
        path: {
            candidate
            for entry in path_entries
            for dependency in referenced_objects(entry.fields)
            if (candidate := _declaring_path(dependency, by_path)) in by_path and candidate != path
        }
        for path, path_entries in by_path.items()
    }
    try:
        paths = list(TopologicalSorter(dependencies).static_order())
    except CycleError as error:
        raise ConfigFilesError(f"circular reference between these objects: {', '.join(error.args[1])}") from None
    order: dict[str, tuple[int, int]] = {}
    for path in paths:
        latest = max((order[dependency] for dependency in dependencies[path]), default=(0, -1))
        one_line = path.replace("\n", " ")
        stage_index = next(
            (number for number, stage in enumerate(_STAGE_PATTERNS) if stage.fullmatch(one_line)), len(_STAGE_PATTERNS)
        )
        order[path] = (stage_index, 0) if stage_index > latest[0] else (latest[0], latest[1] + 1)
    ranks = sorted(set(order.values()))
    return [
        [entry for path, path_entries in by_path.items() if order[path] == rank for entry in path_entries]
        for rank in ranks
    ]


def _declaring_path(path: str, declared: Container[str]) -> str:
    """Return the path of the entry that creates the object at ``path``, such as the role for its role ID."""
    if path in declared or HOLDER_PATH.fullmatch(path):
        return path
    reference = GeneratedIdResource.split_reference(path)
    return reference[0] if reference else path.rpartition("/")[0]
