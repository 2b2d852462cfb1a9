"""``sys/events/webhooks``: webhooks, which post events to other servers."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Annotated, Any, Final

from ....common.errors import InvalidRequest, PermissionDenied, existing
from ....framework import Field, Params, Response, delete, list_, read, update
from ....framework.clients.probe import probe
from ....framework.messages import Trial
from ....framework.params import PageParams
from ...access.handler_checks import uses_sudo
from ...access.requests.area import Area
from ...access.requests.request import CoreRequest
from ...access.tokens.entry import random_id
from ...mounts.route_groups import RouteGroup
from .authorization import Owners
from .webhook import Webhook
from .webhooks import Webhooks, stored_webhooks

_MAX_WEBHOOKS: Final = 100  # per namespace
_MAX_NAME_LENGTH = 1024
_ID_LENGTH: Final = 12


class WebhookName(Params):
    name: Annotated[str, Field("Name of the webhook.")]


class WebhookParams(WebhookName, fields_of=Webhook):
    take_over: Annotated[
        bool,
        Field("If true, makes the caller the owner. The webhook then receives only events that the caller may see."),
    ] = False


class WebhookRoutes(RouteGroup):
    area: Area
    owners: Owners
    webhooks: Callable[[], Webhooks]  # raises NotActive on a standby

    @list_("events/webhooks", in_namespaces=True, not_in_vault=True)
    async def list_webhooks(self, req: CoreRequest, p: PageParams) -> dict[str, Any]:
        """List the webhooks."""
        return {
            "keys": existing(
                await self.area.of(req).list(stored_webhooks(req.namespace).path, p.after, max(p.limit, 0))
            )
        }

    @read("events/webhooks/{name}", in_namespaces=True, not_in_vault=True)
    async def read_webhook(self, req: CoreRequest, p: WebhookName) -> Response:
        """Read a webhook's settings (without its secret), its owner and its delivery status.

        Pending events survive a restart, and writing the webhook again retries them immediately. They are dropped if
        the URL changes, or if the settings or the owner's permissions no longer cover them.

        lost counts the events that failed for a day, or occurred while 10,000 were pending, since this node became
        active. It omits events that the owner may not see, unless they were dropped before that check because 10,000
        others were waiting for it.
        """
        delivery = self.webhooks().delivery(req.namespace, p.name)
        webhook = delivery.webhook
        data = {**webhook.wire(), **delivery.describe(), "owner": await self.owners.describe(req.namespace, webhook)}
        data["owned_by_caller"] = await self.owners.is_owner(webhook, req.caller)
        problem = await self.owners.problem(req.namespace, webhook)
        return Response(data, warnings=[problem] if problem else [])

    async def webhook_exists(self, req: CoreRequest, p: WebhookName) -> Webhook | None:
        return await stored_webhooks(req.namespace).get(self.area.of(req), p.name)

    @update("events/webhooks/{name}", exists="webhook_exists", in_namespaces=True, restricts=True, not_in_vault=True)
    async def write_webhook(self, req: CoreRequest, p: WebhookParams) -> Response:
        """Create or update a webhook. Omitted settings keep their values.

        A webhook receives the events that its owner may currently see, even after the owner's token has ended.
        The owner is the user who created it or who last set take_over. Anyone with update may take it over, enable
        it or disable it. Other changes need sudo, or a token with the owner's entity and policies, and keep the owner.
        """
        webhooks, namespace, old = self.webhooks(), req.namespace, req.existing
        if old is None and len(p.name) > _MAX_NAME_LENGTH:
            raise InvalidRequest(f"name must not be longer than {_MAX_NAME_LENGTH} characters")
        if old is None and len(await stored_webhooks(namespace).names(self.area.of(req))) >= _MAX_WEBHOOKS:
            raise InvalidRequest(
                f"the limit of {_MAX_WEBHOOKS} webhooks has been reached: delete one, or add event_types "
                "to an existing one"
            )
        webhook = (old or Webhook()).changed(p)
        if old is None or p.take_over:
            webhook, owner = await self.owners.with_caller(req, webhook)
            if missing := set(webhook.event_types) - set(owner.types):
                raise PermissionDenied(
                    hint=f"this request requires the read capability for sys/events/subscribe/{min(missing)}"
                )
        elif replace(webhook, enabled=old.enabled) != old:
            if not await self.owners.is_owner(old, req.caller):
                _require_sudo(req)
            elif webhook.url != old.url:
                # Several users can create tokens for one entity. The events must stop with the access of the user
                # who has chosen their receiver.
                webhook, _ = await self.owners.with_caller(req, webhook)
        warnings = []
        if old is None or webhook.url != old.url:
            webhook = replace(webhook, id=random_id(_ID_LENGTH))
            if old is not None and (pending := webhooks.delivery(namespace, p.name).pending):
                warnings.append(f"pending events for the old url were deleted: {pending}")
        new = not webhook.secret
        if new:
            webhook = webhook.with_new_secret()
        stored_webhooks(namespace).put(self.area.of(req), p.name, webhook)
        req.on_commit(partial(webhooks.activate, namespace, p.name, webhook))
        if webhook.url.startswith("http:"):
            warnings.append("url does not use TLS: others on the network can read the events")
        if problem := await self.owners.problem(req.namespace, webhook):
            warnings.append(problem)
        if webhook.enabled and "url" in p.given:
            req.try_setting(Trial("connecting to url", partial(probe, webhook.url), (webhook.url,)))
        data = {"owner": await self.owners.describe(req.namespace, webhook)} | (
            {"secret": webhook.secret} if new else {}
        )
        return Response(data, warnings=warnings)

    @delete("events/webhooks/{name}", in_namespaces=True, loses="details", restricts=True, not_in_vault=True)
    async def delete_webhook(self, req: CoreRequest, p: WebhookName) -> None:
        """Delete a webhook, and the events that it has not posted yet."""
        namespace = req.namespace
        if await stored_webhooks(namespace).get(self.area.of(req), p.name) is not None:
            stored_webhooks(namespace).delete(self.area.of(req), p.name)
            req.on_commit(partial(self.webhooks().deactivate, namespace, p.name))


def _require_sudo(req: CoreRequest) -> None:
    """Raise PermissionDenied unless the caller, who does not own the webhook, has sudo.

    Otherwise, anyone who may write webhooks could redirect another user's events to their own server.
    """
    if not uses_sudo(req):
        raise PermissionDenied(
            hint=(
                "this webhook is owned by another user and receives the events that they may see: set "
                "take_over=true to become its owner, or use a token with sudo for this path"
            )
        )
