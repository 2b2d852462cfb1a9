"""Which events a webhook gets: those that its owner may see now, by the rules of a live subscription.

The owner is whoever has created the webhook, or has taken it over since.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Self

from ...framework.errors import NotFound, PermissionDenied
from ...framework.globs import matches
from ..events.events import Event
from ..events.subscription import Recipient
from ..identity.records import Profile
from ..mounts.path_names import PathName
from ..namespaces.tenant import Tenant
from ..tokens.tokens import TokenEntry
from .webhook import Webhook


class Owner:
    """An owner with the permissions at this moment. ``types`` are those of the webhook's ``event_types`` to which the
    owner may subscribe."""

    def __init__(self, webhook: Webhook, recipient: Recipient) -> None:
        self._recipient = recipient
        self.types = [each for each in webhook.event_types if recipient.may_subscribe(webhook.subscription(each))]

    @classmethod
    async def of(cls, tenant: Tenant, webhook: Webhook) -> Self | None:
        """``tenant``: the namespace of the webhook. None if the owner is disabled or no longer exists."""
        owner = webhook.owner()
        try:
            return cls(webhook, Recipient(tenant, owner, await tenant.acl(owner)))
        except (PermissionDenied, NotFound):
            return None

    def type_for(self, event: Event, names: Sequence[PathName]) -> str:
        """The one of ``types`` because of which the owner may get an event; empty if there is none. ``names`` is the
        result of ``path_names``."""
        fitting = (each for each in self.types if matches(event.type, (each,)))
        return next(fitting, "") if self._recipient.may_receive(event, names) else ""


async def owns(tenant: Tenant, webhook: Webhook, token: TokenEntry) -> bool:
    """Whether a token has the same permissions as the owner: those of the same entity and the same policies."""
    if (token.namespace, set(token.policies)) != (webhook.home, set(webhook.policies)):
        return False
    if token.entity_id == webhook.entity_id:
        return True
    mine, theirs = await _profile(tenant, token), await _profile(tenant, webhook.owner())
    return mine is not None and theirs is not None and mine.id == theirs.id  # entities that were merged


async def described(tenant: Tenant, webhook: Webhook) -> dict[str, Any]:
    """The owner, for those who read the webhook. Of the owners in parent namespaces, they see only the namespace."""
    owner = webhook.owner()
    try:
        namespace = tenant.namespaces.of_token(owner).path
        if not tenant.holds(owner):
            return {"namespace": namespace}
        profile = await _profile(tenant, owner)
    except PermissionDenied:  # the namespace was deleted
        return {}
    return {
        "entity_id": profile.id if profile else owner.entity_id,
        "entity_name": profile.name if profile else "",
        "namespace": namespace,
        "policies": owner.policies,
    }


async def objection(tenant: Tenant, webhook: Webhook) -> str:
    """Why the webhook does not get some of its events, or none; empty if it gets all."""
    owner = await Owner.of(tenant, webhook)
    if owner is None:
        return "the webhook gets no events, because its owner is disabled or no longer exists"
    if missing := [each for each in webhook.event_types if each not in owner.types]:
        return f"the webhook does not get {', '.join(missing)}, because its owner may not subscribe to it"
    return ""


async def _profile(tenant: Tenant, token: TokenEntry) -> Profile | None:
    identity = (await tenant.home(token)).identity
    return await identity.profile(tenant.store, token.entity_id) if token.entity_id else None
