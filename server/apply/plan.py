"""Finds what has to change on a server, and in which order, so that it has what the files describe."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterable, Mapping
from dataclasses import field
from graphlib import CycleError, TopologicalSorter
from typing import Any, Final, Literal

from ...framework.records import dataclass
from ...framework.routes import Loss
from .api import AT_ONCE, Api, Refused
from .entry import Data, Entry, Folder, FolderError
from .marks import Marks
from .objects import Numbered, Plain
from .owned import surplus
from .permissions import Permissions
from .present import Present, Unknown
from .references import objects
from .tree import LEFT_OUT

Action = Literal["create", "update", "delete"]


@dataclass(slots=True)
class Change:
    action: Action
    name: str
    fields: tuple[str, ...] = ()  # the names of those that change
    entry: Entry | None = None
    found: tuple[Plain, Data, Data | None] | None = field(default=None, repr=False)
    """The object, the values of its fields, and what the server shows of it. None if they are not known before other
    objects exist."""
    loses: Loss = "nothing"  # what a deletion destroys
    settled: frozenset[str] = frozenset()  # see Plain.settled

    def shown(self) -> dict[str, Any]:
        shown: dict[str, Any] = {"action": self.action, "name": self.name, "fields": list(self.fields)}
        return shown | {"loses": self.loses} if self.action == "delete" else shown


@dataclass(slots=True)
class Problem:
    """Why an object cannot be read or written."""

    name: str
    origin: str
    reason: str

    def __str__(self) -> str:
        return f"{self.name} ({self.origin}): {self.reason}" if self.origin else f"{self.name}: {self.reason}"


@dataclass(slots=True)
class Plan:
    changes: list[Change]
    problems: list[Problem]
    unchanged: int = 0


class Planner:
    """Compares a folder with a server. Raises FolderError if objects refer to each other in a circle."""

    def __init__(self, api: Api, folder: Folder) -> None:
        self.stages = stages(folder.entries)
        self.present = Present(api, folder.variables)
        self.marks = Marks(api)
        self._folder = folder
        self._slots = asyncio.Semaphore(AT_ONCE)
        self._problems: list[Problem] = []
        self._names: set[str] = set()

    async def plan(self) -> Plan:
        """Raises Refused if the server cannot be read at all, and FolderError if the files fail their own tests."""
        await self.present.refresh()
        for entry in self._folder.entries:
            self.present.expect(entry)
        if self._folder.tests:
            await Permissions(self.present, self._folder).check()
        self._problems = []
        read = await asyncio.gather(*map(self._compared, self._folder.entries))
        changes = await self._differing([each for each in read if each is not None])
        same = len(self._folder.entries) - len(changes) - len(self._problems)
        self._problems += [Problem(name, "", LEFT_OUT) for name in self._folder.outside]
        if self._folder.owned and not self._problems:
            for each in await surplus(self.present, self._folder.owned, self._names):
                loses = await each.loses(await self.present.description())
                changes.append(Change("delete", each.name, found=(each, {}, {}), loses=loses))
        return Plan(changes, self._problems, same)

    async def _compared(self, entry: Entry) -> Change | None:
        """How the object differs. None if it does not, or cannot be read."""
        async with self._slots:
            try:
                return await self._change(entry)
            except (FolderError, Refused) as error:
                self._problems.append(Problem(entry.path, entry.origin, str(error)))
                return None

    async def _change(self, entry: Entry) -> Change | None:
        try:
            fields = await self.present.filled(entry.fields)
        except Unknown:
            name = Numbered.named(entry.path, entry.fields)
            self._names.add(name)
            return Change("create", name, tuple(entry.fields), entry)
        found = await self.present.object(entry.path, fields)
        self._names.add(found.name)
        shown = await found.read()
        if shown is None:
            return Change("create", found.name, tuple(fields), entry, (found, fields, None))
        if differing := found.differing(fields, shown):
            return Change("update", found.name, tuple(differing), entry, (found, fields, shown))
        return None

    async def _differing(self, changes: list[Change]) -> list[Change]:
        """Leave out the fields that have the value that was written last time, though the server shows another."""
        doubtful = {
            each.name: hidden_values(each.found[1], each.found[2], each.fields)
            for each in changes
            if each.found and each.found[2] is not None and not each.found[0].exact
        }
        unchanged = await self.marks.unchanged(doubtful)
        for change in changes:
            if change.name not in doubtful:
                continue
            known = unchanged.get(change.name, set())
            if change.found:
                change.settled = change.found[0].settled(known, change.found[1], change.found[2] or {})
            if not self.marks.kept:
                known = {name for name, (_, shown) in doubtful[change.name].items() if shown is None}
            change.fields = tuple(name for name in change.fields if name not in known)
        return [each for each in changes if each.fields or each.action == "create"]


def hidden_values(fields: Mapping[str, Any], shown: Data | None, names: Iterable[str]) -> Data:
    """What the marks have for fields whose value the server does not show as it was written."""
    return {name: [fields.get(name), (shown or {}).get(name)] for name in names}


_STAGES: Final = (
    re.compile(r"sys/(namespaces|audit|policies/password|plugins)/.*"),
    re.compile(r"sys/(mounts|auth)/.*"),
    re.compile(r"sys/(?!quotas/|grants/).*"),
    re.compile(r"(?!identity/|.*/keys/)(.+/)?config(/.*)?"),  # settings of engines, before their keys and roles
    re.compile(r"(?!identity/).*/(generate|keys)/[^/]+"),
    re.compile(r"(?!identity/|sys/).*"),
    re.compile(r"identity/(entity|oidc/(key|scope)|mfa/method)/.*"),
    re.compile(r"identity/.*"),
    re.compile(r"sys/grants/.*"),
)
"""What can be written only after other objects, by path. Quotas come last, because they would slow down the rest."""


def stages(entries: Iterable[Entry]) -> list[list[Entry]]:
    """Divide ``entries`` into stages. In each, an object refers only to objects of earlier stages.

    Raises FolderError if objects refer to each other in a circle.
    """
    by_path: dict[str, list[Entry]] = {}
    for entry in entries:
        by_path.setdefault(entry.path, []).append(entry)
    needs = {path: {where for entry in found for need in objects(entry.fields)
                    for where in (need, need.rpartition("/")[0]) if where in by_path and where != path}
             for path, found in by_path.items()}  # fmt: skip
    try:
        paths = list(TopologicalSorter(needs).static_order())
    except CycleError as error:
        raise FolderError(f"these objects refer to each other in a circle: {', '.join(error.args[1])}") from None
    order: dict[str, tuple[int, int]] = {}
    for path in paths:
        after = max((order[need] for need in needs[path]), default=(0, -1))
        own = next((number for number, stage in enumerate(_STAGES) if stage.fullmatch(path)), len(_STAGES))
        order[path] = (own, 0) if own > after[0] else (after[0], after[1] + 1)
    places = sorted(set(order.values()))
    return [[entry for path, found in by_path.items() if order[path] == place for entry in found] for place in places]
