"""``identity/oidc/provider/NAME/token`` and ``userinfo``: exchange a code or a refresh token for tokens.

This implements RFC 6749 sections 4.1.3, 4.4, 5 and 6, RFC 7636 section 4.6, and OpenID Connect Core 1.0 sections 3.1.3,
5.3 and 12. An access token is a batch token without policies and without an entity. It only gives access to userinfo.
"""

import asyncio
import base64
import hashlib
import hmac
import re
import urllib.parse
import uuid
from dataclasses import replace
from typing import Annotated, Any, Final, NamedTuple

from ....framework import Field, Response, read, update
from ....framework.formats.base64text import encode_urlsafe
from ....framework.vault_types import lacks
from ...access.requests.request import CoreRequest
from ...access.tokens.entry import TokenEntry
from ..store.records import Profile
from ..store.refresh_grants import RefreshGrant
from . import signing
from .authorize import AuthorizeRoutes, code_name
from .base import Name, OAuthError, basic_claims
from .clients import CONFIDENTIAL
from .records import Client, Code, Key, Provider
from .refresh import RefreshToken, RefreshTokens
from .scopes import OPENID, allowed_scopes
from .session import TOKEN_PATH_PREFIX, session_id, token_path

_NO_CACHE_HEADERS: Final = {"Cache-Control": "no-store", "Pragma": "no-cache"}
_NOT_IN_DESCRIPTION: Final = re.compile(r"[^ !#-\[\]-~]")  # RFC 6750 section 3
_GRANT_TYPES: Final = ("authorization_code", "client_credentials", "refresh_token")


class TokenParams(Name):
    code: Annotated[str, Field("Authorization code from the authorize endpoint.", sensitive=True)] = ""
    grant_type: Annotated[
        str,
        Field(
            "authorization_code, refresh_token or client_credentials.",
            vault_check=lacks("client_credentials", "refresh_token"),
        ),
    ] = ""
    refresh_token: Annotated[str, Field("Refresh token from the previous token response.", sensitive=True)] = ""
    redirect_uri: Annotated[str, Field("Redirect URI that was used in the authorization request.")] = ""
    code_verifier: Annotated[str, Field("PKCE code verifier.", sensitive=True)] = ""
    client_id: Annotated[str, Field("ID of the client, unless it is in the Authorization header.")] = ""
    client_secret: Annotated[
        str, Field("Secret of the client, unless it is in the Authorization header.", sensitive=True)
    ] = ""
    scope: Annotated[str, Field(
        "Scopes, separated by spaces. For client_credentials, they must include openid. For refresh_token, they "
        "select from the granted scopes.",
    )] = ""  # fmt: skip


class _Login(NamedTuple):
    """What a token response tells the client about a user. ``claims`` are for the ID token. The access token gets the
    parent and the creators of ``source``, and does not outlast its expiry time.
    """

    identity: Profile
    scopes: tuple[str, ...]
    claims: dict[str, Any]
    refresh_token: RefreshToken | None
    source: TokenEntry = TokenEntry()
    without_mfa: str = ""  # see ``ProviderTokens.mount_without_mfa``


class TokenRoutes(AuthorizeRoutes, RefreshTokens):
    @update("oidc/provider/{name}/token", auth=False, login_listener=True)
    async def exchange_oidc_code(self, req: CoreRequest, p: TokenParams) -> Response:
        """Exchange an authorization code, a refresh token or the client's own credentials for tokens."""
        try:
            data = await self._exchange(req, p)
        except OAuthError as error:
            if error.error == "invalid_client":
                return error.response(401, {**_NO_CACHE_HEADERS, "WWW-Authenticate": "Basic"})
            return error.response(headers=_NO_CACHE_HEADERS)
        return Response(data=data, bare=True, headers=_NO_CACHE_HEADERS)

    async def _exchange(self, req: CoreRequest, p: TokenParams) -> dict[str, Any]:
        """Validate a token request and return the token response. Raises OAuthError if the request is invalid."""
        provider = await self.oidc.providers.get(req.storage, p.name)
        if provider is None:
            raise OAuthError("invalid_request", "provider not found")
        client = await self._authenticate(req, p)
        if client.protected_address:
            raise OAuthError("invalid_client", "a client with a protected_address gets no tokens")
        if not provider.allows(client.client_id):
            raise OAuthError("invalid_client", "client is not authorized to use the provider")
        key = await self.oidc.keys.get(req.storage, client.key)
        if key is None or key.signing is None or not key.allows(client.client_id):
            raise OAuthError("invalid_client", "client is not authorized to use the key")
        if p.grant_type not in _GRANT_TYPES:
            raise OAuthError("unsupported_grant_type", "unsupported grant_type or parameter is empty value")
        if p.grant_type == "refresh_token":
            if not (client.refresh_token_ttl and client.authorization_code):
                raise OAuthError("unsupported_grant_type", "unsupported grant_type or parameter is empty value")
            return await self._refresh(req, p, provider, client, key)
        if not getattr(client, p.grant_type):
            raise OAuthError("invalid_grant", "client is not authorized to use given credentials flow")
        if p.grant_type == "client_credentials":
            return await self._issue_client_token(req, p, provider, client, key)
        return await self._redeem(req, p, provider, client, key)

    async def _authenticate(self, req: CoreRequest, p: TokenParams) -> Client:
        """Authenticate the client with HTTP Basic credentials or request parameters.

        Raises OAuthError if the client is unknown, or if it is confidential and the secret is wrong.
        """
        client_id, secret = _parse_basic_auth(req.logical_request.headers.get("Authorization", "")) or (
            p.client_id,
            p.client_secret,
        )
        if not client_id:
            raise OAuthError("invalid_request", "client_id parameter is required")
        client = await self.client_by_id(req.storage, client_id)
        if client is None:
            raise OAuthError("invalid_client", "client failed to authenticate")
        secret_matches = hmac.compare_digest(client.client_secret.encode(), secret.encode("utf-8", "surrogatepass"))
        if client.client_type == CONFIDENTIAL and not secret_matches:
            raise OAuthError("invalid_client", "client failed to authenticate")
        return client

    async def _redeem(
        self, req: CoreRequest, p: TokenParams, provider: Provider, client: Client, key: Key
    ) -> dict[str, Any]:
        """Exchange an authorization code for tokens. Raises OAuthError."""
        if not p.code:
            raise OAuthError("invalid_request", "code parameter is required")
        code = await self._take_code(req, p, client)
        identity = await self.enabled_profile(code.entity_id)
        if identity is None:
            raise OAuthError("invalid_request", "identity entity for authorization grant not found")
        source = await self.tokens.code_source(req, code)
        if source is None or await self._is_revoked(req, source, identity):
            raise OAuthError("invalid_grant", "the user has logged out since the authorization code was issued")
        if not await self.oidc.is_assigned(req.storage, client, identity):
            raise OAuthError("invalid_request", "identity entity not authorized by client assignment")
        identity = identity.at_login(source.alias_metadata)
        claims = await self._user_claims(req, provider, client, code.scopes, identity)
        claims |= _login_claims(code) | {"c_hash": signing.half_hash(key.algorithm, p.code)}
        if code.nonce:
            claims["nonce"] = code.nonce
        refresh_token = None
        if client.refresh_token_ttl and code.session:
            refresh_token = await self.issue_refresh_token(req, client, code, identity)
        # Only a direct login can give an application access that lasts longer than the token itself.
        parent = source if code.is_delegated else TokenEntry()
        login = _Login(identity, code.scopes, claims, refresh_token, parent, source.meta.get("without_mfa", ""))
        response = await self._user_tokens(req, p, provider, client, key, login)
        lifetime = max(response["expires_in"], client.refresh_token_ttl if refresh_token else 0)
        grant_name = refresh_token.grant_name if refresh_token else ""
        # This record can outlast the user's session by weeks, so it drops the nonce, whose size the user chooses.
        used = replace(code, is_used=True, grant_name=grant_name, source="", nonce="")
        self.store_code(req, p.code, replace(used, expires=self.clock.time() + lifetime))
        return response

    async def _take_code(self, req: CoreRequest, p: TokenParams, client: Client) -> Code:
        """Consume the request's authorization code and return its record. Raises OAuthError unless it is valid.

        A second use revokes the tokens of the first, because one of the two was not the user's (RFC 6749 section
        4.1.2). That takes an otherwise valid request, so that a code from a browser's history cannot log a user out.
        """
        code = await self.oidc.codes.get(req.storage, code_name(p.code))
        if code is not None and code.expires > self.clock.time():
            if not (code.is_used or code.grant_name):
                self.delete_code(req, p.code, code)  # a failed attempt consumes the code too
                _check_code(code, p, client)
                return code
            _check_code(code, p, client)
            self.delete_code(req, p.code, code)  # an access token without a grant depends on this record
            if code.grant_name:
                self.identity.refresh_grants.delete(self.identity.view(req), code.entity_id, code.grant_name)
        raise OAuthError("invalid_grant", "authorization grant is invalid or expired")

    async def _refresh(
        self, req: CoreRequest, p: TokenParams, provider: Provider, client: Client, key: Key
    ) -> dict[str, Any]:
        """Exchange a refresh token for new tokens with the user's current claims. Raises OAuthError."""
        if not p.refresh_token:
            raise OAuthError("invalid_request", "refresh_token parameter is required")
        token, grant = await self.look_up_refresh_token(req, p.refresh_token, p.name, client)
        identity = await self.enabled_profile(token.entity_id)
        if (
            identity is None
            or identity.id != token.entity_id  # merged, so the sub claim would change
            or not await self.tokens.has_login(req, grant, identity)
            or not await self.oidc.is_assigned(req.storage, client, identity)
        ):
            self.revoke_refresh_token(req, token)
            raise OAuthError(
                "invalid_grant",
                "the user was disabled, deleted or merged, lost the alias, account or role used to log in, must log in "
                "with a second factor, or is no longer assigned to this client",
            )
        identity = identity.at_login(grant.alias_metadata)
        # Many clients repeat their original scopes, including unsupported ones, so additional scopes are ignored.
        requested = set(p.scope.split() or grant.scopes)
        scopes = allowed_scopes(provider, client, (scope for scope in grant.scopes if scope in requested))
        claims = await self._user_claims(req, provider, client, scopes, identity) | _login_claims(grant)
        login = _Login(identity, scopes, claims, self.rotate_refresh_token(req, token, grant))
        return await self._user_tokens(req, p, provider, client, key, login)

    async def _user_claims(
        self, req: CoreRequest, provider: Provider, client: Client, scopes: tuple[str, ...], identity: Profile
    ) -> dict[str, Any]:
        """Return the claims of ``scopes`` for an ID token. Raises OAuthError if two templates set the same claim."""
        templates = [scope for scope in scopes if scope in provider.scopes_supported]
        if conflicts := await self.claim_conflicts(req.storage, templates):
            claim, first, second = conflicts[0]
            raise OAuthError(
                "invalid_request",
                f'found scopes with conflicting top-level claim: claim "{claim}" in scopes "{first}", "{second}"',
            )
        return await self.scope_claims(req.storage, provider, client, scopes, identity)

    async def _issue_client_token(
        self, req: CoreRequest, p: TokenParams, provider: Provider, client: Client, key: Key
    ) -> dict[str, Any]:
        """Issue an access token for the client credentials grant (RFC 6749 section 4.4), in the format of RFC 9068."""
        if OPENID not in p.scope.split():
            raise OAuthError("invalid_request", f'scope parameter must contain the "{OPENID}" value')
        issuer, now = self.provider_issuer(req, p.name, provider), self.clock.time()
        claims = basic_claims(req, issuer, client.client_id, client.client_id, now, client.access_token_ttl)
        claims["jti"] = str(uuid.uuid4())
        return {
            "access_token": await _sign_claims(key, claims),
            "expires_in": client.access_token_ttl,
            "token_type": "Bearer",
        }

    @read("oidc/provider/{name}/userinfo", auth=False, login_listener=True)
    @update("oidc/provider/{name}/userinfo", auth=False, writes=False, login_listener=True)
    async def read_oidc_userinfo(self, req: CoreRequest, p: Name) -> Response:
        """Read the claims about the user to whom an access token belongs."""
        try:
            return Response(data=await self._userinfo(req, p.name), bare=True)
        except OAuthError as error:
            if error.error == "access_denied":
                return error.response(403)
            description = _NOT_IN_DESCRIPTION.sub("'", str(error))
            challenge = f'Bearer error="{error.error}",error_description="{description}"'
            status = 400 if error.error == "invalid_request" else 401  # RFC 6750 section 3.1
            return error.response(status, {"WWW-Authenticate": challenge})

    async def _userinfo(self, req: CoreRequest, name: str) -> dict[str, Any]:
        """Validate the request's access token for the provider ``name``, and return the user's claims. Raises
        OAuthError if it is invalid.
        """
        if req.token is None:
            raise OAuthError("invalid_token", "permission denied")
        provider = await self.oidc.providers.get(req.storage, name)
        if provider is None:
            raise OAuthError("invalid_request", "provider not found")
        if req.logical_request.headers.get("X-Vault-Token"):
            raise OAuthError("invalid_token", "access token must be sent as a Bearer token")
        # A wrapping token has the path of the request that it wraps, which can be the same in a mount named oidc.
        if req.token.type != "batch" or not req.token.path.startswith(TOKEN_PATH_PREFIX):
            raise OAuthError("invalid_token", "access token is malformed or invalid")
        if req.token.path != token_path(name):
            raise OAuthError("invalid_token", "permission denied")
        meta = req.token.meta
        identity = await self.enabled_profile(meta["entity_id"])
        if identity is None:
            raise OAuthError("invalid_token", "permission denied")
        client = await self.client_by_id(req.storage, meta["client_id"])
        instance = meta.get("client_instance", "")
        if client is None or not client.is_same(meta["client_id"], instance) or not provider.allows(client.client_id):
            raise OAuthError("access_denied", "client is not authorized to use the provider")
        is_code_reused = "code" in meta and await self.oidc.codes.get(req.storage, meta["code"]) is None
        if is_code_reused or await self._is_revoked(req, req.token, identity):
            raise OAuthError("invalid_token", "access token was revoked")
        if not await self.oidc.is_assigned(req.storage, client, identity):
            raise OAuthError("access_denied", "identity entity not authorized by client assignment")
        identity = identity.at_login(req.token.alias_metadata)
        claims = await self.scope_claims(req.storage, provider, client, meta["scopes"].split(), identity)
        return claims | {"sub": identity.id}

    async def _is_revoked(self, req: CoreRequest, token: TokenEntry, user: Profile) -> bool:
        identity, meta = self.identity, token.meta
        if user.id != meta.get("entity_id") or await self.tokens.has_disabled_creator(
            token
        ):  # the ID changes in a merge
            return True
        if "grant" in meta:
            grant = await identity.refresh_grants.get(self.identity.view(req), user.id, meta["grant"])
            return grant is None or not await self.tokens.has_login(req, grant, user)
        generation = await identity.access_token_generations.current(self.identity.view(req), user.id)
        return generation != meta.get("generation", "") or await self.tokens.needs_mfa(
            req, meta.get("without_mfa", ""), user
        )

    async def _user_tokens(
        self, req: CoreRequest, p: TokenParams, provider: Provider, client: Client, key: Key, login: _Login
    ) -> dict[str, Any]:
        """Build a token response: an access token, an ID token that identifies the user, and the refresh token if
        any."""
        now, issuer = self.clock.time(), self.provider_issuer(req, p.name, provider)
        access_token, lifetime = await self._create_access_token(req, p, client, login, now)
        claims = login.claims | basic_claims(req, issuer, login.identity.id, client.client_id, now, client.id_token_ttl)
        claims["at_hash"] = signing.half_hash(key.algorithm, access_token)
        response = {
            "access_token": access_token,
            "expires_in": lifetime,
            "id_token": await _sign_claims(key, claims),
            "token_type": "Bearer",
        }
        if client.uses_extensions:
            response["scope"] = " ".join((OPENID, *login.scopes))
        if login.refresh_token is not None:
            response["refresh_token"] = login.refresh_token.text
        return response

    async def _create_access_token(
        self, req: CoreRequest, p: TokenParams, client: Client, login: _Login, now: float
    ) -> tuple[str, int]:
        """Create the batch token with which an application reads its user's claims. Returns the token and its TTL in
        seconds.
        """
        default, maximum = self.routing.ttls(req.mount_point)
        lifetime = min(client.access_token_ttl or default, maximum)
        if login.source.expire_time:
            lifetime = min(lifetime, max(login.source.ttl(now), 1))  # 0 would mean no expiry
        meta = {
            "oidc_token_type": "access token",
            "client_id": client.client_id,
            "entity_id": login.identity.id,
            "scopes": " ".join(login.scopes),
        }
        if client.instance:
            meta["client_instance"] = client.instance
        if login.refresh_token is not None:
            meta["grant"] = login.refresh_token.grant_name
        else:
            meta |= {"code": code_name(p.code), "without_mfa": login.without_mfa}
            if generation := await self.identity.access_token_generations.current(
                self.identity.view(req), login.identity.id
            ):
                meta["generation"] = generation
        return await self.tokens.access_token(req, p.name, login.source, login.identity, meta, now, lifetime), lifetime


def _login_claims(record: Code | RefreshGrant) -> dict[str, Any]:
    """Return the claims that describe the user's login. They stay the same when the tokens are refreshed."""
    claims = {"auth_time": record.auth_time, "sid": record.session and session_id(record.session)}
    return {name: value for name, value in claims.items() if value}


async def _sign_claims(key: Key, claims: dict[str, Any]) -> str:
    """Sign ``claims`` with the key's current signing pair in a worker thread, and return the JWT."""
    assert key.signing is not None
    return await asyncio.to_thread(signing.sign, key.signing, claims)


def _check_code(code: Code, p: TokenParams, client: Client) -> None:
    """Raise OAuthError if the code does not match the client, provider and redirect URI, or if the PKCE verifier is
    wrong.
    """
    if not client.is_same(code.client_id, code.client_instance):
        raise OAuthError("invalid_grant", "authorization code was not issued to the client")
    if code.provider != p.name:
        raise OAuthError("invalid_grant", "authorization code was not issued by the provider")
    if not p.redirect_uri:
        raise OAuthError("invalid_request", "redirect_uri parameter is required")
    if code.redirect_uri != p.redirect_uri:
        raise OAuthError(
            "invalid_grant", "redirect_uri does not match the redirect_uri used in the authorization request"
        )
    if not code.code_challenge:
        if p.code_verifier:
            raise OAuthError("invalid_request", "unexpected code_verifier for token exchange")
        return
    if not p.code_verifier:
        raise OAuthError("invalid_request", "expected code_verifier for token exchange")
    verifier = p.code_verifier.encode("utf-8", "surrogatepass")
    if code.code_challenge_method == "S256":
        verifier = encode_urlsafe(hashlib.sha256(verifier).digest()).encode()
    if not hmac.compare_digest(verifier, code.code_challenge.encode()):
        raise OAuthError("invalid_grant", "invalid code_verifier for token exchange")


def _parse_basic_auth(header: str) -> tuple[str, str] | None:
    """Return the client ID and secret in a Basic Authorization header (RFC 7617), or None if there are none.

    Clients URL-encode both values (RFC 6749 section 2.3.1), and some libraries even encode ``-`` and ``_``.
    """
    scheme, _, credentials = header.partition(" ")
    if scheme.lower() != "basic":
        return None
    try:
        user, _, password = base64.b64decode(credentials.strip(), validate=True).decode().partition(":")
    except ValueError:
        return None
    return urllib.parse.unquote_plus(user), urllib.parse.unquote_plus(password)
