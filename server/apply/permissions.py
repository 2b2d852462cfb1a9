"""Runs the tests in the files: who may do what, with the policies as they will be."""

from __future__ import annotations

import re
import time
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from ...framework import Context
from ...framework.errors import CaveauError
from ...framework.records import dataclass
from ..identity.records import Alias, Entity, Group, Profile
from ..mounts import plugins
from ..mounts.mounts import Mount, MountEntry, Router
from ..policy import ACL, Decision, Policy, builtin, parse_policy
from ..policy.grant import OPERATIONS
from ..policy.kv_grants import KvGrant, with_grants
from .api import Api
from .entry import Data, Entry, Folder, FolderError
from .present import Present
from .references import fill, is_object

_POLICIES: Final = "sys/policies/acl"
_EXPECTED: Final = {"can": True, "cannot": False}
_FORM: Final = "a test has the form ann: {can: {read: shop/db}, cannot: {delete: [shop/db, shop/web]}}"


async def check_files(folder: Folder) -> int:
    """Run the tests without a server. The same as ``Permissions.check``."""
    present = Present(Api(), folder.variables)
    for entry in folder.entries:
        present.expect(entry)
    return await Permissions(present, folder).check()


class Permissions:
    """``present`` must know the mounts that the files describe."""

    def __init__(self, present: Present, folder: Folder) -> None:
        self._present = present
        self._folder = folder
        self._router = _kv_router(present.mounts)
        self._subjects = Subjects(folder, self._router)
        self._described = {path.lower(): fields for path, fields in self._subjects.objects.items()}
        self._origins = {entry.path.lower(): entry.origin for entry in folder.entries}
        self._policies: dict[str, Policy | None] = {}

    async def check(self) -> int:
        """Run the tests, and return their number. Raises FolderError with all that failed."""
        outcomes = [each for test in self._folder.tests async for each in self._failures(test)]
        if any(outcomes):
            raise FolderError("\n".join(filter(None, outcomes)))
        return len(outcomes)

    async def _failures(self, test: Entry) -> AsyncIterator[str]:
        """For each permission, why it is not as the test says, or nothing."""
        subject = self._subjects.find(test)
        policies = [await self._policy(name) for name in subject.policies]
        for name, policy in zip(subject.policies, policies, strict=True):
            if policy is None:
                yield f"{test.origin}: {test.path} has the policy {name}, which does not exist"
        try:
            acl = ACL([each for each in policies if each is not None], subject.identity, now=time.time())
        except CaveauError as error:
            raise FolderError(f"{test.origin}: {test.path}: {error}") from None
        acl = with_grants(acl, subject.identity, self._router)
        for expected, operation, path in _permissions(test):
            decision = acl.allow(operation, self._present.api_path(operation, path))
            verb = "can" if decision.allowed else "cannot"
            why = self._grounds(decision) or f"no rule of {', '.join(subject.policies)} is about it"
            failure = f"{test.origin}: {test.path} {verb} {operation} {path}: {why}"
            yield "" if decision.allowed == expected else failure

    def _grounds(self, decision: Decision) -> str:
        """The rule behind a decision; empty if there is none."""
        policies = ", ".join(f"{name}{self._origin(name)}" for name in decision.policies)
        verb = "grants" if decision.allowed else "does not grant"
        return f'the rule "{decision.path or "*"}" of {policies} {verb} it' if policies else ""

    def _origin(self, policy: str) -> str:
        found = self._origins.get(f"{_POLICIES}/{policy}")
        return f" ({found})" if found else ""

    async def _policy(self, name: str) -> Policy | None:
        """The policy as it will be; None if there is none."""
        if name not in self._policies:
            self._policies[name] = await self._read(name.lower())
        return self._policies[name]

    async def _read(self, name: str) -> Policy | None:
        path = f"{_POLICIES}/{name}"
        described = self._described.get(path)
        if name == "root":
            return Policy("root", ())
        if described is None and _POLICIES not in self._folder.owned:
            described = await self._present.api.read(path)
        if described is None:
            return parse_policy(name, builtin.DEFAULT) if name == "default" else None
        try:
            return parse_policy(name, str(described.get("policy") or ""))
        except CaveauError as error:
            raise FolderError(f"{path}{self._origin(name)}: {error}") from None


def _kv_router(mounts: Mapping[str, str]) -> Router:
    """Return a router with the KV mounts, for grants. The path of each mount stands for its UUID."""
    router = Router()
    for path, kind in mounts.items():
        if kind in ("kv-v1", "kv-v2"):
            engine = plugins.load("secret", "kv")(Context(options={"version": kind[-1]}))
            router.add(Mount(MountEntry(f"{path}/", "kv", uuid=path), engine, ""))
    return router


def _permissions(test: Entry) -> Iterator[tuple[bool, str, str]]:
    """Whether each operation on each path should be allowed."""
    for word, operations in test.fields.items():
        if word not in _EXPECTED or not isinstance(operations, dict):
            raise FolderError(f"{test.origin}: {_FORM}")
        for names, paths in operations.items():
            if not isinstance(paths, str | list):
                raise FolderError(f"{test.origin}: {_FORM}")
            for operation in re.split(r"[\s,]+", names):
                if operation not in OPERATIONS:
                    raise FolderError(f"{test.origin}: {operation} is not one of {', '.join(sorted(OPERATIONS))}")
                for path in [paths] if isinstance(paths, str) else paths:
                    yield _EXPECTED[word], operation, str(path).lstrip("/")


_LOGIN: Final = re.compile(r"(auth/.+)/(users|roles?|groups|certs|map/\w+)/([^/]+)")
_GROUPS: Final = "identity/group/name/"


@dataclass(frozen=True, slots=True)
class Subject:
    policies: tuple[str, ...]
    identity: Profile | None = None


class Subjects:
    """Whom a test means, as far as the files tell: policies, and the identity that templates in their rules refer to.
    Ids do not exist before the files are applied, so references to them stand for themselves. ``objects`` has the
    fields of all that the files describe, by their paths."""

    def __init__(self, folder: Folder, router: Router) -> None:
        def value(name: str) -> Any:
            return _id(name) if is_object(name) else folder.variables[name]

        filled = [(entry.path, fill(entry.fields, value)) for entry in folder.entries]
        self.objects: dict[str, Data] = dict(filled)
        self._router = router
        self._aliases = [fields for path, fields in filled if path == "identity/entity-alias"]

    def find(self, test: Entry) -> Subject:
        """``test.path`` is the path of a user, role, entity or group, or has names of policies. Raises FolderError."""
        if not is_object(test.path):
            return Subject(tuple(_names(test.path)))
        fields = self.objects.get(test.path)
        if fields is None:
            raise FolderError(f"{test.origin}: {test.path} is in no file")
        if test.path.startswith("identity/"):
            return self._known(test.path, ())
        login = _LOGIN.fullmatch(test.path)
        if login is None:
            raise FolderError(f"{test.origin}: {test.path} is neither a user nor a role, an entity or a group")
        own = _names(fields.get("token_policies") or fields.get("policies") or fields.get("value") or ())
        policies = (*own, *(() if fields.get("token_no_default_policy") else ("default",)))
        accessor, name = _id(f"sys/{login[1]}.accessor"), login[3]
        alias = Alias("", name, accessor, 0, 0, {"username": name, "role_name": name, "role": name})
        for each in self._aliases:
            if (each.get("name"), each.get("mount_accessor")) == (name, accessor):
                path = next((path for path in self.objects if _id(f"{path}.id") == each.get("canonical_id")), "")
                return self._known(path, policies, alias)
        return Subject(policies, Profile.of(Entity("", "", 0, 0, aliases=(alias,)), {}, ()))

    def _known(self, path: str, policies: Iterable[str], *aliases: Alias) -> Subject:
        """An entity or a group with the policies of all its groups."""
        fields = self.objects.get(path, {})
        groups = {each: self.objects[each] for each in self._groups(_id(f"{path}.id"))}
        names = [*policies, *_names(fields.get("policies") or ())]
        names += [name for group in groups.values() for name in _names(group.get("policies") or ())]
        entity = Entity(_id(f"{path}.id"), path.rpartition("/")[2], 0, 0, fields.get("metadata") or {}, aliases=aliases)
        known = {
            each: Group(_id(f"{each}.id"), each.removeprefix(_GROUPS), 0, 0, metadata=group.get("metadata") or {})
            for each, group in groups.items()
        }
        entity = replace(entity, grants=self._grants(path))
        known = {each: replace(group, grants=self._grants(each)) for each, group in known.items()}
        return Subject(tuple(dict.fromkeys(names)), Profile.of(entity, known, ()))

    def _grants(self, holder: str) -> tuple[KvGrant, ...]:
        """Return the grants that the files give to the entity or group at this path."""
        levels = self.objects.get(holder.replace("identity/", "sys/grants/", 1), {}).get("grants") or {}
        if not isinstance(levels, Mapping):
            raise FolderError(f"the grants of {holder} must be a mapping of paths to levels")
        matches = [(self._router.match(str(path)), str(level)) for path, level in levels.items()]
        return tuple(KvGrant(match[0].entry.uuid, match[1], level) for match, level in matches if match)

    def _groups(self, member: str, seen: frozenset[str] = frozenset()) -> Iterator[str]:
        for path, fields in self.objects.items():
            if path.startswith(_GROUPS) and path not in seen and member in _members(fields):
                yield path
                yield from self._groups(_id(f"{path}.id"), seen | {path})


def _members(group: Mapping[str, Any]) -> list[str]:
    return [id for name in ("member_entity_ids", "member_group_ids") for id in _names(group.get(name) or ())]


def _id(name: str) -> str:
    """What stands for a reference, in a form that can be part of a template."""
    return re.sub(r"\W", "_", name)


def _names(value: Any) -> list[str]:
    """The names in a list, or in a text with commas."""
    if isinstance(value, str):
        return [name.strip() for name in value.split(",") if name.strip()]
    return [name for each in value for name in _names(each)]
