"""``identity/oidc/provider/NAME/logout``: OpenID Connect RP-Initiated Logout 1.0.

The user's token is in the browser's storage, which only the UI can read. The endpoint therefore redirects to the UI.
The UI calls ``logout/check`` to learn whether it must ask the user first, and where it may redirect afterwards.
"""

import asyncio
import hmac
import math
import urllib.parse
from typing import Annotated, Any, Final

from ....common.errors import InvalidRequest, existing
from ....common.formats.redirect_uris import is_allowed_redirect
from ....framework import Field, Response, read, update
from ...access.requests.request import CoreRequest
from . import signing
from .base import Name
from .parameters import REPEATABLE
from .providers import ProviderRoutes
from .records import Client, Provider
from .session import session_id

_MAX_QUERY_LENGTH: Final = 4096


class RedirectParams(Name):
    client_id: Annotated[str, Field("ID of the client.")] = ""
    post_logout_redirect_uri: Annotated[
        str, Field("Where to redirect the user after the logout: one of the client's post_logout_redirect_uris.")
    ] = ""


class LogoutParams(RedirectParams):
    id_token_hint: Annotated[
        str, Field("An ID token that the client received for the user. It may have expired.", sensitive=True)
    ] = ""
    state: Annotated[str, Field("Opaque value that is returned to the client unchanged.")] = ""
    logout_hint: Annotated[str, Field("The user to log out. A browser has only one session.", REPEATABLE)] = ""
    ui_locales: Annotated[str, Field("Preferred languages of the logout page, which is in English.", REPEATABLE)] = ""


class LogoutCheckParams(RedirectParams):
    sid: Annotated[str, Field("The sid claim of the ID token that the client sent as a hint.")] = ""


class LogoutRoutes(ProviderRoutes):
    @read("oidc/provider/{name}/logout", auth=False, writes=True, not_in_vault=True, login_listener=True)
    @update("oidc/provider/{name}/logout", auth=False, not_in_vault=True, login_listener=True)
    async def start_oidc_logout(self, req: CoreRequest, p: LogoutParams) -> Response:
        """Revoke the client's refresh tokens from the session in id_token_hint, and redirect to the web UI.

        The UI asks for confirmation unless the hint's sid is that of the browser's session. A hint is accepted for
        100 rotations after its key was last published. Without a hint, client_id identifies the client. With an
        invalid hint or URI, the user can log out but is not redirected.
        """
        provider = existing(await self.oidc.providers.get(req.storage, p.name))
        query = {"client_id": p.client_id, "post_logout_redirect_uri": p.post_logout_redirect_uri, "state": p.state}
        if p.id_token_hint:
            # With an invalid hint, the user can still log out, but must not be redirected to the client (section 4).
            query = {"error": "invalid_id_token_hint"}
            if (claims := await self._verify_hint(req, p, provider)) is not None:
                client_id, sid = claims["aud"], str(claims.get("sid", ""))
                await self.identity.refresh_grants.revoke(
                    self.identity.view(req),
                    claims["sub"],
                    lambda grant: grant.client_id == client_id and session_id(grant.session) == sid,
                )
                query = {"client_id": client_id, "post_logout_redirect_uri": p.post_logout_redirect_uri}
                query |= {"state": p.state, "sid": sid}
        encoded = urllib.parse.urlencode({name: value for name, value in query.items() if value})
        if len(encoded) > _MAX_QUERY_LENGTH:
            raise InvalidRequest(f"the parameters of a logout request must not exceed {_MAX_QUERY_LENGTH} characters")
        page = self.oidc_url(req, provider.issuer, f"/provider/{p.name}/logout", "ui/vault")
        return Response(body=b"", content_type="text/html", headers={"Location": f"{page}?{encoded}"}, status=303)

    @update("oidc/provider/{name}/logout/check", auth=False, writes=False, not_in_vault=True, login_listener=True)
    async def check_oidc_logout(self, req: CoreRequest, p: LogoutCheckParams) -> dict[str, bool]:
        """Check whether a logout request refers to the caller's session, and whether its redirect URI is allowed."""
        provider = existing(await self.oidc.providers.get(req.storage, p.name))
        client = await self._allowed_client(req, provider, p.client_id)
        session = req.token and (await self.tokens.login_token(req, req.token)).key
        return {
            "current_session": bool(session and p.sid.isascii() and hmac.compare_digest(p.sid, session_id(session))),
            "logged_in": req.token is not None or self.tokens.has_browser_id(req),
            "redirect_allowed": client is not None
            and is_allowed_redirect(p.post_logout_redirect_uri, client.post_logout_redirect_uris),
        }

    async def _allowed_client(self, req: CoreRequest, provider: Provider, client_id: str) -> Client | None:
        return await self.client_by_id(req.storage, client_id) if provider.allows(client_id) else None

    async def _verify_hint(self, req: CoreRequest, p: LogoutParams, provider: Provider) -> dict[str, Any] | None:
        """Return the claims of ``id_token_hint``, or None unless this provider issued it to the requesting client."""
        client_id = signing.unverified_claim(p.id_token_hint, "aud")
        client = await self._allowed_client(req, provider, client_id)
        if client is None or p.client_id not in ("", client_id):
            return None
        # The hint may be older than every published key. It grants no access, so any key that we still have will do.
        jwks = existing(await self.oidc.keys.get(req.storage, client.key)).jwks(-math.inf)
        try:
            claims = await asyncio.to_thread(signing.verify, p.id_token_hint, jwks)
        except ValueError:
            return None
        return claims if claims.get("iss") == self.provider_issuer(req, p.name, provider) else None
