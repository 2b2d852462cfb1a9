"""``identity/self/applications``: the applications that the caller may log in to."""

import re
from typing import Any, Final

from ....framework import NoParams, read
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from .clients import AssignmentRoutes
from .icons import icon_field
from .protected_addresses import is_wildcard
from .records import Client

# Users follow these URLs as links, so other schemes, such as javascript:, and embedded credentials must not match.
_ORIGIN: Final = re.compile(r"https?://(?P<host>[\w.-]+|\[[\da-f:]+\])(:\d+)?(?=[/?]|\Z)", re.IGNORECASE)
_LOOPBACK_HOSTS: Final = ("localhost", "127.0.0.1", "[::1]")


class ApplicationRoutes(AssignmentRoutes):
    # An upgrade does not change the stored default policy, so this route must work without a rule of its own.
    @read("self/applications", any_token=True, own_account=True, not_in_vault=True, login_listener=True)
    async def list_own_applications(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the name and URL of each web application that the caller may log in to with OIDC.

        An application that has a display_name or an icon is listed with it.

        This needs no policy rule, but a deny rule blocks it. The list is empty for a token without an entity.
        """
        identity = await self.enabled_profile(req.caller.entity_id) if req.caller.entity_id else None
        if identity is None:
            return {"applications": []}
        subrequests = Subrequests(req, req.mount_point)
        providers = [
            (f"oidc/provider/{name}/authorize", provider)
            async for name, provider in self.oidc.providers.items(req.storage)
        ]

        def may_authorize(client_id: str) -> bool:
            return any(
                provider.allows(client_id) and subrequests.may(op, path, {"client_id": client_id})
                for path, provider in providers
                for op in ("update", "read")
            )

        applications = [
            {"name": name, "url": url}
            | ({"display_name": client.display_name} if client.display_name else {})
            | await icon_field(req.storage, name, client)
            async for name, client in self.oidc.clients.items(req.storage)
            if client.authorization_code
            and client.has_redirect
            and (url := _home_url(client))
            and await self.oidc.is_assigned(req.storage, client, identity)
            and (key := await self.oidc.keys.get(req.storage, client.key))
            and (client.protected_address or key.allows(client.client_id))
            and may_authorize(client.client_id)
        ]
        return {"applications": applications}


def _home_url(client: Client) -> str:
    """Return the URL at which users open an application, or "" if it is not a website."""
    if client.protected_address:
        return "" if is_wildcard(client.protected_address) else f"{client.protected_address}/"
    for uri in client.post_logout_redirect_uris:  # The web UI stores the address here, with its sub-path.
        if uri.endswith("/") and _ORIGIN.match(uri):
            return uri
    for uri in client.redirect_uris:
        # A loopback redirect belongs to a command or desktop application, which listens only during a login.
        if (origin := _ORIGIN.match(uri)) and origin["host"].lower() not in _LOOPBACK_HOSTS:
            return f"{origin[0]}/"
    return ""
