"""Runs the permission tests in the configuration files against the policies as they will be after applying."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from ....framework import Context
from ....framework.clock import system_time
from ....framework.errors import CaveauError
from ....framework.records import record_class
from ...access.policy import ACL, Decision, Policy, builtin, parse_policy
from ...access.policy.kv_grants import KvGrant, with_grants
from ...access.policy.merged_rule import OPERATIONS
from ...identity.records import Alias, Entity, Group, Profile
from ...mounts import plugins
from ...mounts.mounts import Mount, MountEntry, Router
from .api import Api
from .entry import ConfigFilesError, Data, DeclaredConfig, Entry
from .references import expand_references, is_object
from .server_view import ServerView

_POLICY_PATH: Final = "sys/policies/acl"
_EXPECTED: Final = {"can": True, "cannot": False}
_USAGE_HINT: Final = "a test has the form ann: {can: {read: shop/db}, cannot: {delete: [shop/db, shop/web]}}"


async def check_files(config: DeclaredConfig) -> int:
    """Run the permission tests without a server, and return their number. See ``PermissionTests.check``."""
    server = ServerView(Api(), config.variables)
    for entry in config.entries:
        server.add_declared_mount(entry)
    return await PermissionTests(server, config).check()


class PermissionTests:
    """The permission tests of a configuration. ``server`` must already include the mounts that the files declare."""

    def __init__(self, server: ServerView, config: DeclaredConfig) -> None:
        self._server = server
        self._config = config
        self._router = _kv_router(server.mounts)
        self._subjects = SubjectResolver(config, self._router)
        self._declared = {path.lower(): fields for path, fields in self._subjects.objects.items()}
        self._origins = {entry.path.lower(): entry.origin for entry in config.entries}
        self._policies: dict[str, Policy | None] = {}

    async def check(self) -> int:
        """Run the tests, and return their number. Raises ConfigFilesError with a list of all failures."""
        outcomes = [outcome for test in self._config.tests async for outcome in self._run_test(test)]
        if any(outcomes):
            raise ConfigFilesError("\n".join(filter(None, outcomes)))
        return len(outcomes)

    async def _run_test(self, test: Entry) -> AsyncIterator[str]:
        """Yield a failure message for each assertion of a test, or an empty string if it passes."""
        subject = self._subjects.find(test)
        policies = [await self._policy(name) for name in subject.policies]
        for name, policy in zip(subject.policies, policies, strict=True):
            if policy is None:
                yield f"{test.origin}: {test.path} has the policy {name}, which does not exist"
        try:
            acl = ACL([policy for policy in policies if policy is not None], subject.identity, now=system_time())
        except CaveauError as error:
            raise ConfigFilesError(f"{test.origin}: {test.path}: {error}") from None
        acl = with_grants(acl, subject.identity, self._router)
        for expected, operation, path in _parse_assertions(test):
            decision = acl.allow(operation, self._server.api_path(operation, path))
            verb = "can" if decision.allowed else "cannot"
            reason = self._explain(decision) or f"no rule in {', '.join(subject.policies)} matches the path"
            failure = f"{test.origin}: {test.path} {verb} {operation} {path}: {reason}"
            yield "" if decision.allowed == expected else failure

    def _explain(self, decision: Decision) -> str:
        """Describe the policy rule that caused a decision, or return an empty string if no rule matched."""
        policies = ", ".join(f"{name}{self._origin(name)}" for name in decision.policies)
        verb = "grants" if decision.allowed else "does not grant"
        return f'the rule "{decision.path or "*"}" of {policies} {verb} it' if policies else ""

    def _origin(self, policy: str) -> str:
        """Return the file and line that declare a policy, in parentheses, or an empty string."""
        origin = self._origins.get(f"{_POLICY_PATH}/{policy}")
        return f" ({origin})" if origin else ""

    async def _policy(self, name: str) -> Policy | None:
        """Return a policy as it will be after applying, or None if it will not exist. The result is cached."""
        if name not in self._policies:
            self._policies[name] = await self._load_policy(name.lower())
        return self._policies[name]

    async def _load_policy(self, name: str) -> Policy | None:
        """Parse a policy from the files or, unless the files own all policies, from the server."""
        path = f"{_POLICY_PATH}/{name}"
        declared = self._declared.get(path)
        if name == "root":
            return Policy("root", ())
        if declared is None and _POLICY_PATH not in self._config.owned:
            declared = await self._server.api.read(path)
        if declared is None:
            return parse_policy(name, builtin.DEFAULT) if name == "default" else None
        try:
            return parse_policy(name, str(declared.get("policy") or ""))
        except CaveauError as error:
            raise ConfigFilesError(f"{path}{self._origin(name)}: {error}") from None


def _kv_router(mounts: Mapping[str, str]) -> Router:
    """Return a router with the KV mounts, to evaluate grants. The path of each mount serves as its UUID."""
    router = Router()
    for path, kind in mounts.items():
        if kind in ("kv-v1", "kv-v2"):
            engine = plugins.load("secret", "kv")(Context(options={"version": kind[-1]}))
            router.add(Mount(MountEntry(f"{path}/", "kv", uuid=path), engine, ""))
    return router


def _parse_assertions(test: Entry) -> Iterator[tuple[bool, str, str]]:
    """Yield the assertions of a test: whether the operation should be allowed, the operation, and the path."""
    for word, operations in test.fields.items():
        if word not in _EXPECTED or not isinstance(operations, dict):
            raise ConfigFilesError(f"{test.origin}: {_USAGE_HINT}")
        for names, paths in operations.items():
            if not isinstance(paths, str | list):
                raise ConfigFilesError(f"{test.origin}: {_USAGE_HINT}")
            for operation in re.split(r"[\s,]+", names):
                if operation not in OPERATIONS:
                    raise ConfigFilesError(f"{test.origin}: {operation} is not one of {', '.join(sorted(OPERATIONS))}")
                for path in [paths] if isinstance(paths, str) else paths:
                    yield _EXPECTED[word], operation, str(path).lstrip("/")


_AUTH_ROLE_PATH: Final = re.compile(r"(auth/.+)/(users|roles?|groups|certs|map/\w+)/([^/]+)")
_GROUP_PREFIX: Final = "identity/group/name/"


@record_class(frozen=True, slots=True)
class Subject:
    """The policies and the identity that a permission test is evaluated for."""

    policies: tuple[str, ...]
    identity: Profile | None = None


class SubjectResolver:
    """Resolves the subject of a test from the files: its policies, and the identity that policy templates refer to.

    IDs do not exist until the files are applied, so references to them are replaced with placeholders. ``objects``
    holds the fields of every declared object, by path.
    """

    def __init__(self, config: DeclaredConfig, router: Router) -> None:
        def value(name: str) -> Any:
            return _placeholder_id(name) if is_object(name) else config.variables[name]

        filled = [(entry.path, expand_references(entry.fields, value)) for entry in config.entries]
        self.objects: dict[str, Data] = dict(filled)
        self._router = router
        self._aliases = [fields for path, fields in filled if path == "identity/entity-alias"]

    def find(self, test: Entry) -> Subject:
        """Return the subject of a test. ``test.path`` is a user, role, entity or group, or a list of policy names.

        Raises ConfigFilesError if the path is not declared or is none of these.
        """
        if not is_object(test.path):
            return Subject(tuple(_parse_names(test.path)))
        fields = self.objects.get(test.path)
        if fields is None:
            raise ConfigFilesError(f"{test.origin}: {test.path} is not declared in any file")
        if test.path.startswith("identity/"):
            return self._identity_subject(test.path, ())
        login = _AUTH_ROLE_PATH.fullmatch(test.path)
        if login is None:
            raise ConfigFilesError(f"{test.origin}: {test.path} is not a user, role, entity or group")
        token_policies = _parse_names(
            fields.get("token_policies") or fields.get("policies") or fields.get("value") or ()
        )
        policies = (*token_policies, *(() if fields.get("token_no_default_policy") else ("default",)))
        accessor, name = _placeholder_id(f"sys/{login[1]}.accessor"), login[3]
        alias = Alias("", name, accessor, 0, 0, {"username": name, "role_name": name, "role": name})
        for declared_alias in self._aliases:
            if (declared_alias.get("name"), declared_alias.get("mount_accessor")) == (name, accessor):
                path = next(
                    (
                        path
                        for path in self.objects
                        if _placeholder_id(f"{path}.id") == declared_alias.get("canonical_id")
                    ),
                    "",
                )
                return self._identity_subject(path, policies, alias)
        return Subject(policies, Profile.of(Entity("", "", 0, 0, aliases=(alias,)), {}, ()))

    def _identity_subject(self, path: str, policies: Iterable[str], *aliases: Alias) -> Subject:
        """Return the subject for an entity or group, including the policies and grants of all its groups."""
        fields = self.objects.get(path, {})
        groups = {group_path: self.objects[group_path] for group_path in self._groups(_placeholder_id(f"{path}.id"))}
        names = [*policies, *_parse_names(fields.get("policies") or ())]
        names += [name for group in groups.values() for name in _parse_names(group.get("policies") or ())]
        entity = Entity(
            _placeholder_id(f"{path}.id"), path.rpartition("/")[2], 0, 0, fields.get("metadata") or {}, aliases=aliases
        )
        identity_groups = {
            group_path: Group(
                _placeholder_id(f"{group_path}.id"),
                group_path.removeprefix(_GROUP_PREFIX),
                0,
                0,
                metadata=group.get("metadata") or {},
            )
            for group_path, group in groups.items()
        }
        entity = replace(entity, grants=self._grants(path))
        identity_groups = {
            group_path: replace(group, grants=self._grants(group_path)) for group_path, group in identity_groups.items()
        }
        return Subject(tuple(dict.fromkeys(names)), Profile.of(entity, identity_groups, ()))

    def _grants(self, holder: str) -> tuple[KvGrant, ...]:
        levels = self.objects.get(holder.replace("identity/", "sys/grants/", 1), {}).get("grants") or {}
        if not isinstance(levels, Mapping):
            raise ConfigFilesError(f"the grants of {holder} must be a mapping of paths to levels")
        matches = [(self._router.match(str(path)), str(level)) for path, level in levels.items()]
        return tuple(KvGrant(match[0].entry.uuid, match[1], level) for match, level in matches if match)

    def _groups(self, member: str, seen: frozenset[str] = frozenset()) -> Iterator[str]:
        """Yield the paths of the declared groups that contain ``member``, directly or through other groups."""
        for path, fields in self.objects.items():
            if path.startswith(_GROUP_PREFIX) and path not in seen and member in _members(fields):
                yield path
                yield from self._groups(_placeholder_id(f"{path}.id"), seen | {path})


def _members(group: Mapping[str, Any]) -> list[str]:
    return [id for name in ("member_entity_ids", "member_group_ids") for id in _parse_names(group.get(name) or ())]


def _placeholder_id(name: str) -> str:
    """Return a placeholder ID for a reference, in a form that is valid in a policy template."""
    return re.sub(r"\W", "_", name)


def _parse_names(value: Any) -> list[str]:
    """Return the names in a list or a comma-separated string."""
    if isinstance(value, str):
        return [name.strip() for name in value.split(",") if name.strip()]
    return [name for item in value for name in _parse_names(item)]
