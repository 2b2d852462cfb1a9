"""``identity/oidc/provider/NAME/authorize``: issues an authorization code to an application for a logged-in user.

The checks and errors follow OpenID Connect Core 1.0 (section 3.1.2) and PKCE (RFC 7636). Vault adds three error codes
on which its UI does not redirect the user: ``invalid_client_id``, ``invalid_redirect_uri`` and ``max_age_violation``.
After the last one, the user has to log in again.
"""

from __future__ import annotations

import hashlib
import re
import urllib.parse
from typing import Annotated, Final

from ....framework import Field, Response, read, update
from ....framework.storage import ReadView
from ...requests.request import CoreRequest
from ...tokens.tokens import random_id
from ..records import Profile
from .assignments import AssignmentRoutes
from .base import Name, OAuthError
from .clients import PUBLIC
from .providers import ProviderRoutes
from .records import Client, Code
from .scopes import OPENID

CODE_KIND: Final = "oidc-code"
"""The kind of entries in the expiry index that delete unused codes."""
_CODE_TTL_SECONDS = 300
_CODE_LENGTH = 32
_LOOPBACK_HOSTS = frozenset({"127.0.0.1", "::1", "localhost"})
_CHALLENGE_PATTERN = re.compile(r"[A-Za-z0-9\-._~]{43,128}")  # RFC 7636 section 4.2
_CHALLENGE_METHODS = ("plain", "S256")


class AuthorizeParams(Name):
    client_id: Annotated[str, Field("ID of the client.")] = ""
    scope: Annotated[str, Field("Scopes, separated by spaces; must include openid.")] = ""
    redirect_uri: Annotated[str, Field("Where to redirect the user.")] = ""
    response_type: Annotated[str, Field("The type of response; must be code.")] = ""
    state: Annotated[str, Field("Opaque value that is returned to the client unchanged.")] = ""
    nonce: Annotated[str, Field("Value for the nonce claim in the ID token.")] = ""
    max_age: Annotated[int, Field("Maximum time since the user's login, in seconds.")] = 0
    code_challenge: Annotated[str, Field("PKCE code challenge.")] = ""
    code_challenge_method: Annotated[
        str, Field("How the challenge was computed from the code verifier: plain or S256.")
    ] = "plain"
    request: Annotated[str, Field("Not supported.")] = ""
    request_uri: Annotated[str, Field("Not supported.")] = ""


class AuthorizeRoutes(AssignmentRoutes, ProviderRoutes):
    @read("oidc/provider/{name}/authorize", writes=True)
    @update("oidc/provider/{name}/authorize")
    async def authorize_oidc(self, req: CoreRequest, p: AuthorizeParams) -> Response:
        """Issue an authorization code, which the application can exchange for the caller's ID token."""
        try:
            code = await self._authorize(req, p)
        except OAuthError as error:
            return error.response(state=p.state)
        raw_code = random_id(_CODE_LENGTH)
        name = code_name(raw_code)
        self.oidc.codes.put(req.storage, name, code)
        req.tenant.expiry.add(req.root, code.expires, CODE_KIND, name)
        return Response(data={"code": raw_code, "state": p.state}, bare=True)

    async def _authorize(self, req: CoreRequest, p: AuthorizeParams) -> Code:
        """Validate an authorization request, and return the record to store for its code. Raises OAuthError if it is
        invalid.
        """
        # Checked first, because the user must not be redirected to an unverified client.
        client = await self._validate_client(req.storage, p)
        if p.request:
            raise OAuthError("request_not_supported", "request parameter is not supported")
        if p.request_uri:
            raise OAuthError("request_uri_not_supported", "request_uri parameter is not supported")
        provider = await self.oidc.providers.get(req.storage, p.name)
        if provider is None:
            raise OAuthError("invalid_request", "provider not found")
        scopes = p.scope.split()
        if OPENID not in scopes:
            raise OAuthError("invalid_request", f'scope parameter must contain the "{OPENID}" value')
        if not p.response_type:
            raise OAuthError("invalid_request", "response_type parameter is required")
        if p.response_type != "code":
            raise OAuthError("unsupported_response_type", "unsupported response_type value")
        if not provider.allows(client.client_id):
            raise OAuthError("unauthorized_client", "client is not authorized to use the provider")
        if not client.authorization_code:
            raise OAuthError("invalid_grant", "client not allowed to perform authorization code credential flow")
        identity = await self._caller_profile(req)
        if not await self.is_assigned(req.storage, client, identity):
            raise OAuthError("access_denied", "identity entity not authorized by client assignment")
        self._check_challenge(client, p)
        now = self.clock.time()
        auth_time = int(req.caller.creation_time)
        if "max_age" in p.given:
            if p.max_age <= 0:
                raise OAuthError("invalid_request", "max_age must be greater than zero")
            if now - auth_time > p.max_age:
                raise OAuthError("max_age_violation", "active re-authentication is required by max_age")
        return Code(
            provider=p.name,
            client_id=client.client_id,
            entity_id=identity.id,
            redirect_uri=p.redirect_uri,
            scopes=tuple(dict.fromkeys(scope for scope in scopes if scope in provider.scopes_supported)),
            expires=now + _CODE_TTL_SECONDS,
            nonce=p.nonce,
            code_challenge=p.code_challenge,
            code_challenge_method=p.code_challenge_method if p.code_challenge else "",
            auth_time=auth_time if "max_age" in p.given else 0,
        )

    async def _validate_client(self, view: ReadView, p: AuthorizeParams) -> Client:
        """Return the requesting client. Raises OAuthError if the client ID or redirect URI is invalid."""
        if not p.client_id:
            raise OAuthError("invalid_client_id", "client_id parameter is required")
        client = await self.client_by_id(view, p.client_id)
        if client is None:
            raise OAuthError("invalid_client_id", "client with client_id not found")
        if not p.redirect_uri:
            raise OAuthError("invalid_request", "redirect_uri parameter is required")
        if not is_allowed_redirect(p.redirect_uri, client.redirect_uris):
            raise OAuthError("invalid_redirect_uri", "redirect_uri is not allowed for the client")
        return client

    async def _caller_profile(self, req: CoreRequest) -> Profile:
        """Return the profile of the caller's entity. Raises OAuthError if there is none or it is disabled."""
        if not req.caller.entity_id:
            raise OAuthError("access_denied", "identity entity must be associated with the request")
        identity = await self.enabled_profile(req, req.caller.entity_id)
        if identity is None:
            raise OAuthError("access_denied", "identity entity associated with the request not found")
        return identity

    def _check_challenge(self, client: Client, p: AuthorizeParams) -> None:
        """Validate the PKCE code challenge, which is required for public clients. Raises OAuthError if it is
        invalid.
        """
        if not p.code_challenge:
            if client.client_type == PUBLIC:
                raise OAuthError("invalid_request", "PKCE is required for public clients")
            return
        if p.code_challenge_method not in _CHALLENGE_METHODS:
            raise OAuthError("invalid_request", "invalid code_challenge_method")
        if not _CHALLENGE_PATTERN.fullmatch(p.code_challenge):
            raise OAuthError("invalid_request", "invalid code_challenge")

    async def redeem_code(self, req: CoreRequest, raw_code: str) -> Code | None:
        """Redeem an authorization code, which invalidates it. Returns None if the code is unknown or has expired."""
        name = code_name(raw_code)
        code = await self.oidc.codes.get(req.storage, name)
        if code is not None:
            self.oidc.codes.delete(req.storage, name)
            req.tenant.expiry.remove(req.root, code.expires, CODE_KIND, name)
        return None if code is None or code.expires <= self.clock.time() else code


def code_name(raw_code: str) -> str:
    """Return the storage name of an authorization code. It is a hash, because storage keys are not encrypted."""
    return hashlib.sha256(raw_code.encode("utf-8", "surrogatepass")).hexdigest()


def is_allowed_redirect(uri: str, allowed: tuple[str, ...]) -> bool:
    """Return whether the redirect URI is in ``allowed``. For loopback addresses, any port matches (RFC 8252 section
    7.3).
    """
    if uri in allowed:
        return True
    loopback = _strip_loopback_port(uri)
    return loopback is not None and any(_strip_loopback_port(candidate) == loopback for candidate in allowed)


def _strip_loopback_port(uri: str) -> urllib.parse.SplitResult | None:
    """Return a parsed loopback URI without its port, or None for any other URI."""
    try:
        parts = urllib.parse.urlsplit(uri)
        _ = parts.port  # raises an exception for an invalid port
    except ValueError:
        return None
    if parts.hostname not in _LOOPBACK_HOSTS or parts.username is not None:
        return None
    return parts._replace(netloc=parts.hostname)
