"""Decides which generated policies can be replaced with grants without lifting a restriction.

Among policies only the most specific rule applies, whereas a grant adds to that rule. So wherever a generated policy
overlaps another one, the narrower of them restricts the wider, and a conversion would end that.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from itertools import product

from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.errors import NotFound, UnsupportedPath
from ...access.policy import ACL, Policy
from ...access.policy.parse import Rule
from ...access.policy.policies import normalize_policy_names
from ...access.policy.restrictions import EVERYTHING, matched_part, matches_listing, restricts
from ...mounts.mounts import Mount
from ..records import Entity, Group
from ..sessions import all_logins, tokens_of
from .following import all_policies, describe_policy
from .generated_policies import GeneratedPolicy
from .holders import Holder
from .scope import GrantRequest


async def conversion_problems(
    req: GrantRequest, holder: Holder, generated: Mapping[str, GeneratedPolicy]
) -> dict[str, str]:
    """Return why some of the holder's ``generated`` policies cannot be converted, by policy name."""
    problems = dict[str, str]()
    grants = {(grant.mount, grant.path): grant for grant in holder.record.grants}
    for name, policy in generated.items():
        if policy.flags:
            problems[name] = f" ({', '.join(policy.flags)}). Review its text"
        elif grants.setdefault((policy.grant.mount, policy.grant.path), policy.grant) != policy.grant:
            problems[name] = f": {policy.full_path} already has another level"
    policies = {policy.name: policy async for policy in all_policies(req)}
    elsewhere, yielder = await _policies_from_elsewhere(req, holder, policies), CooperativeYield()
    attached = elsewhere | {*holder.record.policies}
    # Policies that are converted together keep their priority, because the holder's longest grant applies. So each is
    # compared only with the policies that remain, to which it is added if it turns out to remain too.
    detached = generated.keys() - problems.keys() - elsewhere
    remaining = [policy for name, policy in policies.items() if name not in detached]
    for other in remaining:
        for name in generated:
            for own, rule in product(policies[name].rules, other.rules):
                await yielder.maybe_yield()
                if name in problems:
                    break
                if conflict := _conflict(own, rule, is_attached=other.name in attached):
                    problems[name] = f": {describe_policy(req, other.name)} {conflict}"
                    remaining.append(policies[name])
            await yielder.maybe_yield()  # a policy can have no rules
    return problems


def _conflict(own: Rule, rule: Rule, *, is_attached: bool) -> str:
    """Describe how ``rule`` prevents the conversion of the generated rule ``own``, or return an empty string.

    A narrower rule counts in every policy, as it does for a move. Other rules count only if a token of the holder can
    have their policy (``is_attached``), because the policy of an administrator is wider than everything.
    """
    if own.filter_path:  # it only lists a parent folder
        lists_more = is_attached and _lists_unreadable_keys(rule, own.path)
        return f'has a wider rule, "{rule.path}", which would then list more' if lists_more else ""
    if own.path == rule.path:
        # The two rules are merged, but the grant also covers API paths that neither names, such as subkeys/. Allowed
        # parameters are no obstacle, because every generated editor policy has some.
        is_restricted = is_attached and restricts(replace(rule, allowed={}))
        return f'restricts "{rule.path}", but not the other paths of the grant' if is_restricted else ""
    part = matched_part(rule.path, own.path.removesuffix("*"))
    if part is None:
        return ""
    if part != EVERYTHING:
        return f'has a narrower rule, "{rule.path}", which would not restrict the grant'
    if is_attached and (effect := _overridden_effect(rule, own)):
        return f'has a wider rule, "{rule.path}", {effect}'
    return ""


def _lists_unreadable_keys(rule: Rule, folder: str) -> bool:
    """Return whether ``rule`` would show keys of ``folder`` that the list filter of a generated policy hides."""
    if rule.filter_path or rule.capabilities.isdisjoint({"list", "scan"}):
        return False
    part = matched_part(rule.path, folder)
    return matches_listing(part) and not (part == EVERYTHING and rule.capabilities >= {"list", "read"})


def _overridden_effect(wider: Rule, own: Rule) -> str:
    if "deny" in wider.capabilities or not wider.capabilities:
        return "whose deny would override the grant"
    return "which would then allow more" if wider.capabilities - own.capabilities else ""


async def _policies_from_elsewhere(req: GrantRequest, holder: Holder, policies: Mapping[str, Policy]) -> set[str]:
    """Return the policies that a token of the holder or its members can have, apart from those of the holder itself."""
    identity, record = req.tenant.identity, holder.record
    ids = [record.id] if isinstance(record, Entity) else [id_ async for id_, _ in identity.entities.items(req.root)]
    names, yielder = {"default"}, CooperativeYield()
    can_have_any = isinstance(record, Group) and await _has_external_members(req, record)
    for id_ in ids:
        await yielder.maybe_yield()
        profile = await identity.profile(req.root, id_)
        sources: tuple[Entity | Group, ...] = () if profile is None else (profile.entity, *profile.groups)
        if profile is None or all(source.id != record.id for source in sources):
            continue
        names.update(name for source in sources if source.id != record.id for name in source.policies)
        names.update(name for token in await tokens_of(req, profile.entity) for name in token.policies)
        for _, alias, userpass in await all_logins(req, profile.entity):
            added = await _login_policies(req, userpass, alias.name)
            can_have_any = can_have_any or added is None
            names.update(added or ())
    if can_have_any:
        for name, policy in policies.items():
            # No policy restricts an administrator, who can rewrite it.
            acl = await asyncio.to_thread(ACL, [policy], now=req.tenant.clock.time())
            if not all(acl.always_allows("update", f"sys/policies/acl/{own}") for own in record.policies):
                names.add(name)
    return names


async def _login_policies(req: GrantRequest, userpass: Mount | None, username: str) -> tuple[str, ...] | None:
    """Return the policies that a login adds to its tokens, or None if they could be any.

    Without ``userpass``, a role, a directory, a plugin or a parent token chooses them. A batch token keeps the policies
    that the account had at the login, and cannot be looked up. A deleted account may have issued such tokens too.
    """
    if userpass is not None and "/" not in username:  # otherwise there can be no such user
        with suppress(NotFound, UnsupportedPath):
            user = (await userpass.call_engine(req.root, "read", f"users/{username}")).data
            if "batch" not in f"{userpass.entry.config.token_type} {user['token_type']}":
                return normalize_policy_names(user["token_policies"], default=False)
    return None


async def _has_external_members(req: GrantRequest, group: Group) -> bool:
    """Return whether users can join a group by logging in, because it or one of its subgroups has an alias."""
    groups = req.tenant.identity.groups
    external = [id_ async for id_, other in groups.items(req.root) if other.alias is not None]
    return group.id in await groups.with_parents(req.root, external)
