"""Authorizes webhook events: a webhook gets those that its owner could receive through a live subscription.

The owner is the user who created the webhook, or who last took ownership of it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Protocol, Self

from ....framework.errors import NotFound, PermissionDenied
from ....framework.formats.globs import matches
from ...access.tokens.tokens import TokenEntry
from ...identity.records import Profile
from ...mounts.path_names import PathName
from ...namespaces.events import Event
from ..subscription import Recipient
from .webhook import Webhook

if TYPE_CHECKING:
    from ...identity.scope import IdentityScope
    from ..subscription import SubscriberScope

    class OwnerScope(SubscriberScope, Protocol):
        """For also looking up the owner of a webhook, who may belong to another namespace."""

        def contains_token(self, token: TokenEntry) -> bool: ...
        async def token_tenant(self, token: TokenEntry) -> IdentityScope: ...


class Owner:
    """A webhook's owner with their current permissions. ``types`` are the ``event_types`` they may subscribe to."""

    def __init__(self, webhook: Webhook, recipient: Recipient) -> None:
        self._recipient = recipient
        self.types = [
            event_type
            for event_type in webhook.event_types
            if recipient.may_subscribe(webhook.subscription(event_type))
        ]

    @classmethod
    async def load(cls, tenant: OwnerScope, webhook: Webhook) -> Self | None:
        """Load the owner of a webhook in the namespace of ``tenant``. Return None if the owner is disabled or
        deleted.
        """
        owner = webhook.owner()
        try:
            return cls(webhook, Recipient(tenant, owner, await tenant.acl(owner)))
        except (PermissionDenied, NotFound):
            return None

    def matching_type(self, event: Event, names: Sequence[PathName]) -> str:
        """Return the pattern in ``types`` that lets the owner receive an event, or an empty string if there is none.

        ``names`` is the result of ``path_names``.
        """
        matching = (pattern for pattern in self.types if matches(event.type, (pattern,)))
        return next(matching, "") if self._recipient.may_receive(event, names) else ""


async def is_owner(tenant: OwnerScope, webhook: Webhook, token: TokenEntry) -> bool:
    """Return whether a token has the same namespace, entity and policies as the webhook's owner."""
    if (token.namespace, set(token.policies)) != (webhook.home, set(webhook.policies)):
        return False
    if token.entity_id == webhook.entity_id:
        return True
    caller_profile, owner_profile = await _profile(tenant, token), await _profile(tenant, webhook.owner())
    # entities that were merged
    return caller_profile is not None and owner_profile is not None and caller_profile.id == owner_profile.id


async def describe_owner(tenant: OwnerScope, webhook: Webhook) -> dict[str, Any]:
    """Describe a webhook's owner for the API. For an owner in a parent namespace, only the namespace is revealed."""
    owner = webhook.owner()
    try:
        namespace = tenant.namespaces.of_token(owner).path
        if not tenant.contains_token(owner):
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


async def authorization_problem(tenant: OwnerScope, webhook: Webhook) -> str:
    """Return why the webhook does not get some or all of its events, or an empty string if it gets all."""
    owner = await Owner.load(tenant, webhook)
    if owner is None:
        return "the webhook receives no events, because its owner is disabled or no longer exists"
    if missing := [event_type for event_type in webhook.event_types if event_type not in owner.types]:
        return f"the webhook does not receive {', '.join(missing)}, because its owner lacks permission to subscribe"
    return ""


async def _profile(tenant: OwnerScope, token: TokenEntry) -> Profile | None:
    """Return the identity profile of the token's entity, from the token's own namespace, or None if it has no
    entity.
    """
    identity = (await tenant.token_tenant(token)).identity
    return await identity.profile(tenant.store, token.entity_id) if token.entity_id else None
