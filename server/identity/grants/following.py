"""Decides whether grants may follow their secrets to other API paths: in a move, a remount or an upgrade of KV.

Policy rules name API paths and stay behind, so a grant that followed unchecked would shed their restrictions. A token
can get any policy of its namespace (from its entity, groups, auth role or parent token), so all of them are checked.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Iterator
from itertools import product
from typing import NamedTuple

from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.errors import InvalidRequest, PermissionDenied
from ...access.policy import Policy
from ...access.policy.kv_grants import MountGrants, endpoints_of
from ...access.policy.parse import Rule
from ...access.policy.restrictions import EVERYTHING, UNKNOWN, matched_part, restricts
from ...access.requests.subrequests import Subrequests
from ...mounts.mounts import Mount, MountEntry
from .holders import Holder, holders_in, may_grant
from .scope import GrantRequest


class Obstacle(NamedTuple):
    """Why grants cannot follow. ``restriction`` describes the policy rule, or is empty if the caller may not grant."""

    restriction: str = ""


class Relocation:
    """A change that takes secrets from the API paths of the mount ``old`` to those of ``new``."""

    def __init__(self, req: GrantRequest, old: Mount, new: Mount) -> None:
        self._req = req
        self._old, self._new = old, new
        self._policies: list[Policy] | None = None
        self._restrictions: dict[tuple[str, str], str] = {}
        self._yielder = CooperativeYield()

    async def obstacle(self, holder: Holder, paths: Iterable[tuple[str, str]]) -> Obstacle | None:
        """Return what prevents the holder's grants from following, or None. ``paths`` are their old and new paths."""
        if not may_grant(self._req, holder):
            return Obstacle()
        for pair in paths:
            if pair not in self._restrictions:
                self._restrictions[pair] = await self._lost_restriction(*pair)
            if self._restrictions[pair]:
                return Obstacle(self._restrictions[pair])
        return None

    async def _lost_restriction(self, old: str, new: str) -> str:
        """Describe a policy that restricts the old path and may not restrict the new one, or return an empty string."""
        if self._policies is None:
            self._policies = [policy async for policy in all_policies(self._req) if any(map(restricts, policy.rules))]
        for policy, (old_path, new_path) in product(self._policies, list(self._api_paths(old, new))):
            await self._yielder.maybe_yield()
            if _loses_restriction(policy.rules, old_path, new_path):
                return f"{describe_policy(self._req, policy.name)} restricts {old_path}"
        return ""

    def _api_paths(self, old: str, new: str) -> Iterator[tuple[str, str]]:
        """Yield each API path of a secret or folder, paired with each path that takes over its function."""
        old_endpoints, new_endpoints = endpoints_of(self._old), endpoints_of(self._new)
        for old_endpoint, new_endpoint in product(old_endpoints, new_endpoints):
            if old_endpoint == new_endpoint or old_endpoints is not new_endpoints:
                yield self._old.point + old_endpoint + old, self._new.point + new_endpoint + new


def _loses_restriction(rules: tuple[Rule, ...], old_path: str, new_path: str) -> bool:
    """Return whether one of a policy's rules restricts something at ``old_path`` that it does not deny at ``new_path``.

    Only a ``deny`` counts at the new path. Any other restriction yields to a more specific rule of another policy.
    """
    restricted = {(matched_part(rule.path, old_path), rule.expiration) for rule in rules if restricts(rule)}
    denied = {(matched_part(rule.path, new_path), rule.expiration) for rule in rules if "deny" in rule.capabilities}
    return any(
        denied.isdisjoint(product({part, EVERYTHING} - {UNKNOWN}, (expiration, None)))
        for part, expiration in restricted
        if part is not None
    )


async def check_mount_change(req: GrantRequest, mount: Mount, entry: MountEntry) -> None:
    """Raise PermissionDenied or InvalidRequest unless all grants in a mount may follow it to the settings ``entry``.

    A grant refers to the mount's UUID and cannot stay behind. Deleting it would lose data, so the change is rejected.
    """
    if not endpoints_of(mount):
        return
    changed = await req.tenant.mounts.build(entry, req.root)
    if changed.point == mount.point and endpoints_of(changed) is endpoints_of(mount):
        return
    relocation = Relocation(req, mount, changed)
    async for holder in holders_in(req, mount):
        paths = MountGrants(holder.record.grants, mount.entry.uuid).levels
        obstacle = await relocation.obstacle(holder, ((path, path) for path in paths))
        if obstacle is None:
            continue
        if not obstacle.restriction:
            raise PermissionDenied(
                f"permission denied: {mount.point} has grants, so this requires permission to change them"
            )
        raise InvalidRequest(
            f"the grants of {holder.label} cannot follow {mount.point}, because {obstacle.restriction}. Remove "
            "these grants, and add them again when that policy restricts the new paths"
        )


async def all_policies(req: GrantRequest) -> AsyncIterator[Policy]:
    """Yield the policies of the request's namespace, regardless of the caller's permissions."""
    yielder = CooperativeYield()
    for name in await req.tenant.policies.names(req.root):
        await yielder.maybe_yield()
        if (stored := await req.tenant.policies.get(req.root, name)) is not None:
            yield stored.policy


def describe_policy(req: GrantRequest, name: str) -> str:
    """Name a policy for a message, if the caller may read it."""
    return f"the policy {name}" if Subrequests(req).may("read", f"sys/policies/acl/{name}") else "a policy"
