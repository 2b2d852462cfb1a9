"""Authorizes webhook events: a webhook gets those that its owner could receive through a live subscription.

The owner is the user who created the webhook, or who last took ownership of it.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Final

from ....common.errors import NotFound, PermissionDenied
from ....common.formats.globs import matches
from ...access.requests.request import CoreRequest, LogicalRequest, new_request_id
from ...access.tokens.tokens import TokenEntry
from ...identity.store.records import Profile
from ...mounts.layout import Namespace
from ...mounts.path_names import PathName
from ...namespaces.events import Event
from ...namespaces.namespaces import Namespaces
from ..subscription import Recipient, path_names
from . import origin
from .webhook import Webhook

_TOKEN_TTL_SECONDS: Final = 60
_TAKE_OVER: Final = "take_over=true makes you the owner"


class OwnerUnavailable(Exception):
    """Nothing may be delivered for a webhook's owner. The message completes "it receives no events, because"."""


def _subscription(webhook: Webhook, type_: str) -> LogicalRequest:
    """Build the request for a live subscription to events of this type, without a token."""
    options = {"json": "true", "filter": webhook.filter, "namespaces": list(webhook.namespaces)}
    data = {name: value for name, value in options.items() if value}
    return LogicalRequest(new_request_id(), "read", f"sys/events/subscribe/{type_}", data=data)


class Owner:
    """A webhook's owner with their current permissions. ``types`` are the ``event_types`` they may subscribe to."""

    def __init__(self, webhook: Webhook, recipients: Sequence[Recipient]) -> None:
        self._recipients = recipients
        self.types = [
            event_type
            for event_type in webhook.event_types
            if all(recipient.may_subscribe(_subscription(webhook, event_type)) for recipient in recipients)
        ]

    @property
    def has_event_rule(self) -> bool:
        """Whether the owner's policies allow any event at all."""
        return all(recipient.has_event_rule for recipient in self._recipients)

    def matching_type(self, event: Event, names: Sequence[PathName]) -> str:
        """Return the pattern in ``types`` that lets the owner receive an event, or an empty string if there is none.

        ``names`` is the result of ``path_names``.
        """
        matching = (pattern for pattern in self.types if matches(event.type, (pattern,)))
        return next(matching, "") if all(each.may_receive(event, names) for each in self._recipients) else ""


class Owners:
    """Sets, describes and authorizes the owners of the webhooks of all namespaces."""

    def __init__(self, namespaces: Namespaces) -> None:
        self._namespaces = namespaces

    async def load(self, namespace: Namespace, webhook: Webhook) -> Owner:
        """Load the owner of a webhook in ``namespace``. Raises OwnerUnavailable."""
        tenant, owner = await self._namespaces.tenant(namespace), webhook.owner()
        try:
            recipients = [Recipient(tenant.routing, owner, await tenant.acl(owner))]
            if await origin.is_revoked(tenant, webhook):
                raise OwnerUnavailable("it was revoked when its owner's account was recovered")
            policies = await origin.current_policies(tenant, webhook)
            if policies is None:
                raise OwnerUnavailable("the user, role, alias or auth method with which its owner logged in is gone")
            if policies != owner.policies:
                # Both sets must allow an event. The current one alone would give a restricted child token the access
                # of its login, and their intersection would lack a deny rule that the owner has been given since.
                recipients.append(Recipient(tenant.routing, owner, await tenant.acl(owner._replace(policies=policies))))
        except PermissionDenied, NotFound:
            raise OwnerUnavailable("its owner is disabled or no longer exists") from None
        return Owner(webhook, recipients)

    async def with_caller(self, req: CoreRequest, webhook: Webhook) -> tuple[Webhook, Owner]:
        """Make the caller the owner. Raises PermissionDenied if the webhook would then receive nothing."""
        webhook = await origin.with_caller_as_owner(self._namespaces.root, req, webhook)
        try:
            return webhook, await self.load(req.namespace, webhook)
        except OwnerUnavailable as reason:
            raise PermissionDenied(hint=f"the webhook would receive no events, because {reason}") from None

    async def with_inferred_login(self, webhook: Webhook) -> Webhook:
        return await origin.with_inferred_login(self._namespaces.root, webhook)

    async def path_names(self, event: Event) -> Sequence[PathName]:
        return await path_names(self._namespaces.root, event)

    async def subscribe(self, namespace: Namespace, webhook: Webhook, type_: str, metadata: dict[str, str]) -> None:
        """Make a subscription request with a short-lived token of the owner, so that it is authorized and audited."""
        now = self._namespaces.clock.time()
        token = webhook.owner()._replace(
            type="batch", display_name="webhook", meta=metadata, creation_time=now, expire_time=now + _TOKEN_TTL_SECONDS
        )
        text = await self._namespaces.root.encode_batch_token(token)
        request = replace(_subscription(webhook, type_), token=text, namespace=namespace.path)
        await self._namespaces.hooks.handle(request)

    async def is_owner(self, webhook: Webhook, token: TokenEntry) -> bool:
        """Return whether a token has the same namespace, entity and policies as the webhook's owner."""
        if (token.namespace, set(token.policies)) != (webhook.home, set(webhook.policies)):
            return False
        if token.entity_id == webhook.entity_id:
            return True
        caller_profile, owner_profile = await self._profile(token), await self._profile(webhook.owner())
        # entities that were merged
        return caller_profile is not None and owner_profile is not None and caller_profile.id == owner_profile.id

    async def describe(self, namespace: Namespace, webhook: Webhook) -> dict[str, Any]:
        """Describe a webhook's owner for the API. For an owner in a parent namespace, only the namespace is
        revealed."""
        owner = webhook.owner()
        try:
            home = self._namespaces.tree.of_token(owner)
            if not namespace.contains(home):
                return {"namespace": home.path}
            profile = await self._profile(owner)
        except PermissionDenied:  # the namespace was deleted
            return {}
        return {
            "entity_id": profile.id if profile else owner.entity_id,
            "entity_name": profile.name if profile else "",
            "namespace": home.path,
            "policies": owner.policies,
        }

    async def problem(self, namespace: Namespace, webhook: Webhook) -> str:
        """Return a warning about the permissions of the webhook's owner, or an empty string."""
        try:
            owner = await self.load(namespace, webhook)
        except OwnerUnavailable as reason:
            return f"the webhook receives no events, because {reason}; if you trust its url, {_TAKE_OVER}"
        if missing := [event_type for event_type in webhook.event_types if event_type not in owner.types]:
            return (
                f"the webhook does not receive {', '.join(missing)}, because its owner lacks permission to subscribe; "
                f"{_TAKE_OVER}"
            )
        if not owner.has_event_rule:
            return (
                "the webhook receives no events, because no policy of its owner has a rule with the capabilities list "
                'and subscribe and with subscribe_event_types, such as subscribe_event_types = ["*"]'
            )
        if webhook.has_unknown_origin:
            return (
                "the webhook keeps its token policies even if its owner loses them, because an earlier release created "
                "it: the owner should write take_over=true"
            )
        return ""

    async def _profile(self, token: TokenEntry) -> Profile | None:
        """Return the identity profile of the token's entity, from the token's own namespace, or None if it has no
        entity.
        """
        identity = (await self._namespaces.root.token_tenant(token)).identity
        return await identity.profile(self._namespaces.store, token.entity_id) if token.entity_id else None
