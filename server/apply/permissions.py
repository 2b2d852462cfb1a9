"""Runs the permission tests in the configuration files against the policies as they will be after applying."""

import asyncio
import re
from collections.abc import AsyncIterator, Iterator, Mapping
from typing import Any, Final, override

from ...common.clock import system_time
from ...common.errors import CaveauError
from ...framework import Context
from ..access.policy import ACL, Decision, Policy, builtin, parse_policy
from ..access.policy.kv_grants import with_grants
from ..access.policy.merged_rule import OPERATIONS
from ..mounts import plugins
from ..mounts.mounts import Mount, MountEntry, Router
from .api import Api
from .compare import is_equivalent
from .entry import ConfigFilesError, Data, DeclaredConfig, Entry
from .objects import canonical_policy_path
from .server_view import ServerView
from .subjects import Subject, SubjectResolver

_POLICY_PATH: Final = "sys/policies/acl"
_EXPECTED: Final = {"can": True, "cannot": False}
_USAGE_HINT: Final = "a test has the form ann: {can: {read: shop/db}, cannot: {delete: [shop/db, shop/web]}}"


class EmptyServer(Api):
    """Stands in for the server when only the files are tested."""

    @override
    async def read(self, path: str) -> Data | None:
        return None

    @override
    async def list(self, path: str) -> Mapping[str, Any]:
        return {}

    @override
    async def openapi(self) -> Mapping[str, Any]:
        return {}


async def check_files(config: DeclaredConfig) -> int:
    """Run the permission tests without a server, and return their number. See ``PermissionTests.check``."""
    server = ServerView(EmptyServer(), config.variables)
    for entry in config.entries:
        server.add_declared_mount(entry)
    tests = await asyncio.to_thread(PermissionTests, server, config)  # loads the KV engine from disk
    return await tests.check()


class PermissionTests:
    """The permission tests of a configuration. ``server`` must already include the mounts that the files declare."""

    def __init__(self, server: ServerView, config: DeclaredConfig) -> None:
        self._server = server
        self._config = config
        self._router = _kv_router(server.mounts)
        self._subjects = SubjectResolver(config, self._router, server.mounts)
        self._declared = {
            canonical_policy_path(path).lower(): fields for path, fields in self._subjects.objects.items()
        }
        self._origins = {canonical_policy_path(entry.path).lower(): entry.origin for entry in config.entries}
        self._policies: dict[str, Policy | None] = {}

    async def check(self) -> int:
        """Run the tests, and return their number. Raises ConfigFilesError with a list of all failures."""
        outcomes = [outcome for test in self._config.tests async for outcome in self._run_test(test)]
        if any(outcomes):
            raise ConfigFilesError("\n".join(filter(None, outcomes)))
        return len(outcomes)

    async def _run_test(self, test: Entry) -> AsyncIterator[str]:
        """Yield a failure message for each assertion of a test, or an empty string if it holds for all logins."""
        subjects = self._subjects.find(test)
        for name in dict.fromkeys(name for subject in subjects for name in subject.policies):
            if await self._policy(name) is None:
                yield f"{test.origin}: {test.path} has the policy {name}, which does not exist"
        acls = [(subject, await self._acl(test, subject)) for subject in subjects]
        for expected, operation, path in _parse_assertions(test):
            outcomes = (self._decide(subject, acl, operation, path) for subject, acl in acls)
            reason = next((reason for is_allowed, reason in outcomes if is_allowed != expected), "")
            verb = "cannot" if expected else "can"
            yield reason and f"{test.origin}: {test.path} {verb} {operation} {path}: {reason}"

    async def _acl(self, test: Entry, subject: Subject) -> ACL:
        policies = [await self._policy(name) for name in subject.policies]
        try:
            acl = ACL([policy for policy in policies if policy is not None], subject.identity, now=system_time())
        except CaveauError as error:
            raise ConfigFilesError(f"{test.origin}: {test.path}: {error}") from None
        return with_grants(acl, subject.identity, self._router)

    def _decide(self, subject: Subject, acl: ACL, operation: str, path: str) -> tuple[bool, str]:
        """Return whether the subject may perform an operation, and why."""
        if subject.identity is not None and subject.identity.entity.disabled:
            return False, f"the entity {subject.identity.entity.name} is disabled"
        decision = acl.allow(operation, self._server.api_path(operation, path))
        return decision.allowed, self._explain(decision) or f"no rule in {', '.join(subject.policies)} matches the path"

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
        if declared is None and _POLICY_PATH not in map(canonical_policy_path, self._config.owned):
            declared = await self._server.api.read(path)
        if declared is None:
            return parse_policy(name, builtin.DEFAULT) if name == "default" else None
        try:
            return parse_policy(
                name,
                str(declared.get("policy") or declared.get("rules") or ""),
                template_slashes=is_equivalent(declared.get("allow_slashes_in_identity_templates", True), True),
                template_wildcards=is_equivalent(declared.get("allow_wildcards_in_identity_templates"), True),
            )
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
