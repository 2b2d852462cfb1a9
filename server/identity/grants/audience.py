"""Finds the users whom the grants of a holder concern, and the policies that their tokens can have."""

import re
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from ...access.policy import Policy
from ...access.policy.policies import normalize_policy_names
from ...access.policy.samples import OTHER
from ...access.policy.templating import render_rule
from ...access.requests.request import CoreRequest
from ...access.tokens.entry import TokenEntry
from ..accounts import Accounts, Login
from ..store.records import Entity, Group, Profile
from ..store.store import IdentityStore

_TEMPLATE: Final = re.compile(r"{{(.*?)}}", re.DOTALL)


class TokenPolicies(NamedTuple):
    """The policies that logins are known to add to the tokens of a user. With ``is_open``, they can add any other."""

    known: frozenset[str]
    is_open: bool


@dataclass
class Audience:
    _identity: IdentityStore
    _accounts: Accounts
    _tokens_of: Callable[[Entity], Awaitable[list[TokenEntry]]]

    async def members_of(self, req: CoreRequest, holder: Entity | Group) -> AsyncIterator[Profile]:
        """Yield the entity itself, or the members of a group and of its subgroups.

        Each group also gets a member with an empty ID, who stands for those who join it later. Their policies need
        ``with_placeholders``.
        """
        identity, view = self._identity, self._identity.view(req)
        if isinstance(holder, Entity):
            entity_ids, group_ids = {holder.id}, []
        else:
            entity_ids, group_ids = set(), [holder.id]
        seen = set(group_ids)
        for id_ in group_ids:  # grows during the loop
            groups = await identity.groups.with_parents(view, [id_])
            yield Profile.of(Entity("", "", 0, 0), groups, [id_])
            entity_ids.update(await identity.groups.members(view, id_))
            subgroups = {child for group in groups.values() if group.id == id_ for child in group.member_groups} - seen
            group_ids += sorted(subgroups)
            seen |= subgroups
        for id_ in sorted(entity_ids):
            if (profile := await identity.profile(view, id_)) is not None:  # pragma: no branch - only after damage
                yield profile
                if profile.suspended:  # Restoring the auth method must not give the member more access either.
                    yield profile.with_suspended_groups

    async def token_policies(self, req: CoreRequest, member: Profile) -> TokenPolicies:
        """Return the policies that a member's tokens can have in addition to those of the entity and its groups."""
        names = {"default"}
        if not member.id:  # A user joins a group that has an alias by logging in.
            return TokenPolicies(frozenset(names), any(group.alias is not None for group in member.direct))
        names.update(name for token in await self._tokens_of(member.entity) for name in token.policies)
        logins = await self._accounts.logins(req, member.entity, former=False)
        added = [await self._login_policies(req, login) for login in logins if not login.is_purged]
        return TokenPolicies(frozenset(names.union(*filter(None, added))), None in added)

    async def _login_policies(self, req: CoreRequest, login: Login) -> tuple[str, ...] | None:
        """Return the policies that a login adds to its tokens, or None if they could be any.

        Except in userpass, a role, a directory, a plugin or a parent token chooses them. A batch token keeps the
        policies that the account had at the login, and cannot be looked up. A deleted account may have issued such
        tokens too.
        """
        if login.entry is None or login.type != "userpass" or (user := await self._accounts.read(req, login)) is None:
            return None
        if "batch" in f"{login.entry.config.token_type} {user['token_type']}":
            return None
        return normalize_policy_names(user["token_policies"], default=False)


def with_placeholders(policy: Policy, future_member: Profile) -> Policy:
    """Replace each template whose value is not yet known with text that stands for any name that no rule mentions."""

    def placeholder(template: re.Match[str]) -> str:
        name = template[1].strip()
        if name.startswith("identity.groups.") and render_rule(template[0], future_member):
            return template[0]
        # Templates must differ from each other, because a deny by ID does not replace a deny by name. The encoding
        # hides the slashes in a metadata key, and the terminator keeps one placeholder from being a prefix of another.
        return OTHER + name.encode().hex() + OTHER

    rules = (replace(rule, path=_TEMPLATE.sub(placeholder, rule.path)) for rule in policy.rules)
    return replace(policy, rules=tuple(rules))
