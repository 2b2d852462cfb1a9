"""Compares what the users of a grant can do before and after a move, a remount or a KV upgrade.

Both states are evaluated by the ACL that authorizes requests, for each token that a user can have, on sample names
that stand for all secrets at the path. The grants of different holders only add up, so each holder is compared alone.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from ....framework.concurrency.cooperative_yield import CooperativeYield
from ...access.policy import ACL, Policy
from ...access.policy.kv_grants import GrantsACL, MountGrants, endpoints_of, is_folder
from ...access.policy.restrictions import UNKNOWN, denies, matched_part, restricts
from ...access.policy.samples import OTHER, relative_to, rule_segments, sample_names
from ...access.policy.templating import render_rule
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...mounts.mounts import Mount, Router
from ..store.records import Entity, Group, Profile
from .abilities import Ability, Conditions, abilities_of, is_within
from .audience import TokenPolicies, with_placeholders
from .holders import Holder, Holders

_MAX_STEPS: Final = 500_000  # for one request; a step matches one rule, or compares one ability
_ADMINISTRATORS_PATH: Final = "sys/policies/acl/default"


class Place(NamedTuple):
    """A secret or folder, and the grants of a holder in its mount."""

    mount: Mount
    path: str
    grants: MountGrants

    def api_paths(self) -> list[str]:
        return [self.mount.point + endpoint + self.path for endpoint in endpoints_of(self.mount)]

    def acl(self, policies: ACL) -> ACL:
        router = Router()  # The mount may not be at this path yet.
        router.add(self.mount)
        return GrantsACL(policies, {self.mount.entry.uuid: [self.grants]}, router)


class Transition(NamedTuple):
    """A change that takes secrets and grants from ``old`` to ``new``.

    What policies and the ``standing`` grants already allow at the new path is no gain. ``concerns`` selects the
    old sample names that matter.
    """

    old: Place
    new: Place
    standing: MountGrants
    concerns: Callable[[str], bool] = lambda name: True

    def rule_filter(self) -> Callable[[str], bool]:
        """Return a function that tells whether a rule with a given path can affect the comparison."""
        paths = {*self.old.api_paths(), *self.new.api_paths()}
        return lambda pattern: any(matched_part(pattern, path) is not None for path in paths)


class Difference(NamedTuple):
    """Access to the sample ``name`` that is gained. ``policy`` is the likely cause, or empty if none is."""

    name: str
    policy: str


class TooComplex(Exception):
    """The comparisons of a request have used up their steps."""

    def __init__(self) -> None:
        super().__init__("there are too many policies, grants and users to compare")


class Comparison:
    """Makes the comparisons of one request, regardless of the caller's permissions."""

    def __init__(self, holders: Holders, req: CoreRequest) -> None:
        self.holders, self._req = holders, req
        self._steps = 0
        self._yielder = CooperativeYield()
        self._policies: dict[str, Policy] = {}
        self._restrictions: list[str] = []
        self._is_restricted: dict[tuple[str, ...], bool] = {}  # by API paths
        self._token_policies: dict[tuple[str, ...], TokenPolicies] = {}

    async def difference(self, holder: Holder, change: Transition) -> Difference | None:
        """Return access that a user of the holder's grants gains. Raises TooComplex."""
        await self._load_policies()
        if not await self._has_restriction(change):
            return None  # A grant allows the same at any path, unless a rule restricts it.
        is_relevant = change.rule_filter()
        policies = await self._narrowed(self._policies.values(), is_relevant)
        results: dict[object, list[tuple[frozenset[str], Difference]]] = {}
        async for member in self.holders.audience.members_of(self._req, holder.record):
            filled = (policy if member.id else with_placeholders(policy, member) for policy in policies.values())
            own = await self._narrowed(filled, _member_filter(member, is_relevant))
            sources: tuple[Entity | Group, ...] = (member.entity, *member.groups)
            kept = {name for source in sources if source.id != holder.record.id for name in source.policies}
            kept = (kept | {*holder.record.policies}) & own.keys()
            key = frozenset(kept), *(tuple(_patterns(policy, member)) for policy in own.values()), *own
            if key not in results:  # Most members of a group have the same rules.
                results[key] = [result async for result in self._compare_tokens(change, member, own, kept)]
            for added, difference in results[key]:
                await self._spend()
                if await self._can_have(member, added):
                    return difference
        return None

    async def policies_distinguish(self, old: Place, new: Place) -> bool:
        """Return whether a rule of any policy may apply differently at two places in one mount. Raises TooComplex."""
        await self._load_policies()
        pairs = list(zip(old.api_paths(), new.api_paths(), strict=True))

        def distinguishes(pattern: str) -> bool:
            parts = ((matched_part(pattern, first), matched_part(pattern, second)) for first, second in pairs)
            return any(first != second or first == UNKNOWN for first, second in parts)

        return bool(await self._narrowed(self._policies.values(), distinguishes))

    def describe_policy(self, name: str) -> str:
        """Name a policy for a message, if the caller may read it."""
        return f"the policy {name}" if Subrequests(self._req).may("read", f"sys/policies/acl/{name}") else "a policy"

    async def _spend(self, steps: int = 1) -> None:
        self._steps += steps
        if self._steps > _MAX_STEPS:
            raise TooComplex
        await self._yielder.maybe_yield()

    async def _load_policies(self) -> None:
        for name in () if self._policies else await self.holders.policy_names(self._req):
            await self._yielder.maybe_yield()
            if (stored := await self.holders.policy(self._req, name)) is not None:
                policy = self._policies[name] = stored.policy
                self._restrictions += (rule.path for rule in policy.rules if restricts(rule))

    async def _has_restriction(self, change: Transition) -> bool:
        paths = tuple(change.old.api_paths())
        if paths not in self._is_restricted:
            is_restricted = False
            for pattern in self._restrictions:
                await self._spend()
                is_restricted = is_restricted or any(matched_part(pattern, path) is not None for path in paths)
            self._is_restricted[paths] = is_restricted
        return self._is_restricted[paths]

    async def _narrowed(self, policies: Iterable[Policy], keeps: Callable[[str], bool]) -> dict[str, Policy]:
        """Return the policies with only the rules whose path ``keeps`` accepts, except those that are left empty."""
        narrowed = {}
        for policy in policies:
            rules = []
            for rule in policy.rules:
                await self._spend()
                if keeps(rule.path):
                    rules.append(rule)
            if rules:
                narrowed[policy.name] = replace(policy, rules=tuple(rules))
        return narrowed

    async def _can_have(self, member: Profile, names: frozenset[str]) -> bool:
        """Return whether a login can add these policies to a token of the member."""
        key = member.id, *(group.id for group in member.direct)
        if names and key not in self._token_policies:
            self._token_policies[key] = await self.holders.audience.token_policies(self._req, member)
        for name in names:
            known, is_open = self._token_policies[key]
            if name not in known and (not is_open or await self._administers(name)):
                return False
        return True

    async def _administers(self, name: str) -> bool:
        """Return whether a policy allows rewriting others, so that no restriction holds for a user who has it."""
        rules = await self._narrowed(
            [self._policies[name]], lambda path: bool(matched_part(path, _ADMINISTRATORS_PATH))
        )
        return ACL(rules.values(), now=self.holders.clock.time()).always_allows("update", _ADMINISTRATORS_PATH)

    async def _compare_tokens(
        self, change: Transition, member: Profile, policies: Mapping[str, Policy], kept: set[str]
    ) -> AsyncIterator[tuple[frozenset[str], Difference]]:
        """Yield each difference with the policies that a token needs for it, in addition to the ``kept`` ones."""
        for added in _additions(policies, kept):
            await self._spend()
            attached = [policies[name] for name in sorted(kept | added)]
            rules = [rule for policy in attached for rule in policy.rules]
            if not any(map(restricts, rules)):
                continue
            # Access must not grow later either, when a rule expires.
            now = self.holders.clock.time()
            expirations = {policy.expiration for policy in attached} | {rule.expiration for rule in rules}
            for time in sorted({now, *(max(now, expiration or now) for expiration in expirations)}):
                await self._spend(len(rules))
                if difference := await self._compare_token(change, member, attached, time):
                    yield added, difference
                    break

    async def _compare_token(
        self, change: Transition, member: Profile, attached: Sequence[Policy], time: float
    ) -> Difference | None:
        """Compare the access of one token, which has the ``attached`` policies."""
        access = _Access(change, await asyncio.to_thread(ACL, attached, member, now=time))
        patterns = [pattern for policy in attached for pattern in _patterns(policy, member)]
        for old, new, abilities in _samples(change, patterns):
            await self._spend(len(abilities))
            for ability in abilities if change.concerns(old) else ():
                if access.gains(ability, old, new):
                    return Difference(old, _likely_cause(change.old._replace(path=old), attached, member))
        return None


class _Access:
    """The access of one token before and after a transition."""

    def __init__(self, change: Transition, policies: ACL) -> None:
        self._old, self._new = change.old, change.new
        self._before, self._after = change.old.acl(policies), change.new.acl(policies)
        self._standing = change.new._replace(grants=change.standing).acl(policies)
        self._previous = abilities_of(endpoints_of(change.old.mount))

    def gains(self, ability: Ability, old: str, new: str) -> bool:
        after = ability.conditions(self._after, self._new.mount.point, new)
        if after is None or is_within(after, ability.conditions(self._standing, self._new.mount.point, new)):
            return False
        if ability in self._previous or not (ability.is_listing or self._new.grants.level(new) in ability.levels):
            return not is_within(after, self._had(ability, old))
        # KV version 2 has more endpoints than version 1.
        # The allowed parameters of a rule are meant for writes, and say nothing about reading another endpoint.
        for equivalent in ability.equivalents(self._previous):
            had = self._had(equivalent, old)
            if had is None or any(ability.op != "read" or setting != "allowed" for setting, _ in had - after):
                return True
        return False

    def _had(self, ability: Ability, name: str) -> Conditions | None:
        return ability.conditions(self._before, self._old.mount.point, name)


def _additions(policies: Mapping[str, Policy], kept: set[str]) -> Iterator[frozenset[str]]:
    """Yield the sets of policies that are worth adding to a token that has the ``kept`` ones.

    One rule decides a request, so one policy shows a difference. The exception is a constraint that another policy
    overrides only at the new path. Nothing overrides a deny for a grant.
    """
    optional = sorted(policies.keys() - kept)
    yield frozenset()
    yield from (frozenset({name}) for name in optional)
    for name in optional:
        if any(restricts(rule) and not denies(rule) for rule in policies[name].rules):
            yield from (frozenset({name, other}) for other in optional if other != name)


def _samples(change: Transition, patterns: Sequence[str]) -> Iterator[tuple[str, str, Sequence[Ability]]]:
    """Yield the old and new sample names for a token with these rule paths, each with the abilities to compare."""
    old, new = change.old, change.new
    abilities = abilities_of(endpoints_of(new.mount))
    listings = [ability for ability in abilities if ability.is_listing]
    if not is_folder(old.path):
        yield old.path, new.path, [ability for ability in abilities if not ability.is_listing]
        return
    rules, inside = list(map(rule_segments, patterns)), set[tuple[str, ...]]()
    for place in (old, new):
        inside.update(*(relative_to(rules, path) for path in place.api_paths()))
        inside.update(tuple(path[len(place.path) :].split("/")) for path in place.grants.inside(place.path))
    for name in sample_names(inside):
        yield old.path + name, new.path + name, listings if is_folder(name) else abilities


def _render(pattern: str, member: Profile) -> str:
    """Return the path of a rule for a member, or an empty string if a template has no value."""
    rendered = render_rule(pattern, member)
    return "" if rendered is None else rendered[0]


def _patterns(policy: Policy, member: Profile) -> list[str]:
    return [_render(rule.path, member) for rule in policy.rules]


def _member_filter(member: Profile, is_relevant: Callable[[str], bool]) -> Callable[[str], bool]:
    """Return a filter that checks a rule again if it has a template, or a placeholder for one."""
    return lambda pattern: ("{{" not in pattern and OTHER not in pattern) or is_relevant(_render(pattern, member))


def _likely_cause(place: Place, policies: Sequence[Policy], member: Profile) -> str:
    """Return the name of a policy with a rule for ``place``, preferably one that restricts it."""
    paths = place.api_paths()
    candidates = [
        (
            all(matched_part(_render(rule.path, member), path) is None for path in paths),
            not restricts(rule),
            policy.name,
        )
        for policy in policies
        for rule in policy.rules
    ]
    return min(candidates)[2] if candidates else ""
