"""``sys/self/links``: the one-time links that the caller has sent, and ``sys/links/status`` for their recipients."""

from typing import Annotated, Any

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest, NotFound
from ...framework import Field, NoParams, Params, read, update
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..access.tokens.entry import LOGIN
from ..access.tokens.tokens import TokenStore
from ..access.wrapping.sent_links import UNOPENED, SentLink, SentLinks, find_link
from ..access.wrapping.wrapping import Wrapping
from ..mounts.route_groups import RouteGroup

_MAX_NAME_LENGTH = 256


class LinkToken(Params):
    token: Annotated[str, Field("The wrapping token in the link.", sensitive=True)] = ""


class NewLink(LinkToken):
    name: Annotated[str, Field(f"What the link is for, in up to {_MAX_NAME_LENGTH} characters. Not a secret.")] = ""


class LinkAccessor(Params):
    accessor: Annotated[str, Field("The accessor of the link's wrapping token.")] = ""


class SentLinkRoutes(RouteGroup):
    sent_links: SentLinks
    tokens: TokenStore
    wrapping: Wrapping

    @update("self/links", any_token=True, own_account=True, in_namespaces=True, not_in_vault=True)
    async def add_sent_link(self, req: CoreRequest, p: NewLink) -> dict[str, Any]:
        """Record a token from sys/wrapping/wrap as a one-time link that you send.

        The server keeps your last 100 links, until a week after they expire. They belong to your entity if your
        token is from a login, and otherwise to the token.
        """
        if len(p.name) > _MAX_NAME_LENGTH:
            raise InvalidRequest(f"name must not be longer than {_MAX_NAME_LENGTH} characters")
        if not (sender := _sender(req)):
            raise InvalidRequest("a batch token that is not from a login cannot record links: use a service token")
        token, _ = await self.wrapping.look_up(root_view(req), p.token)
        return await self._describe(req, await self.sent_links.add(root_view(req), sender, token, p.name))

    @read("self/links", any_token=True, own_account=True, in_namespaces=True, not_in_vault=True)
    async def list_sent_links(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the one-time links that you have sent, newest first. Each is unopened, opened, revoked or expired."""
        return {"links": [await self._describe(req, link) for link in await self._own_links(req)]}

    @update("self/links/revoke", any_token=True, own_account=True, in_namespaces=True, not_in_vault=True)
    async def revoke_sent_link(self, req: CoreRequest, p: LinkAccessor) -> dict[str, Any]:
        """Revoke a one-time link that you have sent, and return its status, which is opened if it is too late."""
        for link in await self._own_links(req):
            if link.accessor == p.accessor:
                return {"status": await self.sent_links.revoke(root_view(req), link)}
        raise NotFound("you have not sent a link with this accessor")

    @update("links/status", auth=False, writes=False, in_namespaces=True, not_in_vault=True)
    async def read_link_status(self, req: CoreRequest, p: LinkToken) -> dict[str, Any]:
        """Read the status of a one-time link without consuming it. It is unknown if the server has no record of it."""
        if (link := await find_link(root_view(req), self.tokens.hash(p.token))) is not None:
            return {"status": await self.sent_links.status(root_view(req), link)}
        token = await self.tokens.lookup(root_view(req), p.token)
        return {"status": UNOPENED if token is not None and token.is_wrapping else "unknown"}

    async def _own_links(self, req: CoreRequest) -> list[SentLink]:
        sender = _sender(req)
        return await self.sent_links.of_sender(root_view(req), sender) if sender else []

    async def _describe(self, req: CoreRequest, link: SentLink) -> dict[str, Any]:
        return {
            "accessor": link.accessor,
            "name": link.name,
            "creation_time": rfc3339(link.creation_time),
            "expire_time": rfc3339(link.expire_time),
            "status": await self.sent_links.status(root_view(req), link),
        }


def _sender(req: CoreRequest) -> str:
    """Return the entity ID for a token from a login, or else the hash of the token. A batch token has no hash.

    No policy guards these routes, so a child token that a user gives to an application must not get the user's links.
    """
    return req.caller.entity_id if LOGIN in req.caller.extensions else req.caller.key
