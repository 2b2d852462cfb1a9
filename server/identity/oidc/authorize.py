"""``identity/oidc/provider/NAME/authorize``: issues an authorization code to an application for a logged-in user.

The checks and errors follow OpenID Connect Core 1.0 (section 3.1.2) and PKCE (RFC 7636). Vault adds three error codes
on which its UI does not redirect the user: ``invalid_client_id``, ``invalid_redirect_uri`` and ``max_age_violation``.
After the last one, the user has to log in again.

Unless the request has ``prompt=none``, the errors ``login_required``, ``consent_required`` and
``account_selection_required`` are also meant for the UI, which interacts with the user and then repeats the request.
"""

import hashlib
import re
from dataclasses import replace

from ....common.errors import LoginRefused
from ....framework import Response, read, update
from ...access.requests.request import CoreRequest
from ...access.tokens.entry import MFA, TokenEntry, random_id
from ..store.browsers import CODE_PREFIX_PATTERN, code_prefix
from ..store.records import Profile
from . import signing
from .base import OAuthError
from .clients import PUBLIC, AssignmentRoutes
from .parameters import (
    CHALLENGE_METHODS,
    RESPONSE_MODES,
    UNSUPPORTED_PARAMETERS,
    UNSUPPORTED_RESPONSE_MODE,
    AuthorizeParams,
    parse_claims,
)
from .providers import ProviderRoutes
from .records import GATE_PROVIDER, Client, Code, Provider
from .scopes import OPENID, allowed_scopes

_CODE_TTL_SECONDS = 300
_CODE_LENGTH = 32
_HOST_OF_ORIGIN = re.compile(r"https?://(\[.*\]|[^:]*)")
_UNMET_REQUIREMENTS = "unmet_authentication_requirements"  # The UI shows its description, and does not redirect.
_CHALLENGE_PATTERN = re.compile(r"[A-Za-z0-9\-._~]{43,128}")  # RFC 7636 section 4.2


class _GateDenial(OAuthError):
    """The user may not log in to a protected application."""


class AuthorizeRoutes(AssignmentRoutes, ProviderRoutes):
    @read("oidc/provider/{name}/authorize", writes=True, login_listener=True)
    @update("oidc/provider/{name}/authorize", login_listener=True)
    async def authorize_oidc(self, req: CoreRequest, p: AuthorizeParams) -> Response:
        """Issue an authorization code, which the application can exchange for the caller's ID token.

        An optional parameter that asks for nothing, such as claims=undefined, is ignored. The response names the
        issuer in iss.
        """
        issuer = await self._issuer_parameter(req, p)
        try:
            provider, client = await self._validate_request(req, p)
            code = await self._authorize(req, p, provider, client)
        except OAuthError as error:
            response = error.response(fields={"state": p.state, **issuer})
            if isinstance(error, _GateDenial):  # The audit log shows a denial only if it is raised.
                denial = LoginRefused(str(error))
                denial.response = response
                raise denial from None
            return response
        raw_code, headers = random_id(_CODE_LENGTH), dict[str, str]()
        if client.protected_address:
            browser_id, headers = await self.tokens.claim_browser(req)
            raw_code = code_prefix(browser_id) + raw_code
            login_site = self.login_site(self.login_host(req, provider), provider)
            code = replace(code, browser_id=browser_id, login_site=login_site)
        self.store_code(req, raw_code, code)
        return Response(data={"code": raw_code, "state": p.state, **issuer}, bare=True, headers=headers)

    # The active node creates the login's token, so its clock must also date the challenge.
    @update(
        "oidc/provider/{name}/authorize/check",
        auth=False,
        writes=False,
        node="active",
        not_in_vault=True,
        login_listener=True,
    )
    async def check_oidc_authorization(self, req: CoreRequest, p: AuthorizeParams) -> Response:
        """Validate an authorization request before the login, and return a login challenge and the client's name."""
        issuer = await self._issuer_parameter(req, p)
        try:
            await self._validate_request(req, p)
        except OAuthError as error:
            return error.response(fields={"state": p.state, **issuer})
        name = await self.client_name(req.storage, p.client_id)
        client = await self.oidc.clients.get(req.storage, name)
        name = (client and client.display_name) or name
        challenge = self.tokens.new_login_challenge(req, _request_identity(p))
        return Response(data={"client_name": name, "login_challenge": challenge, **issuer}, bare=True)

    async def _issuer_parameter(self, req: CoreRequest, p: AuthorizeParams) -> dict[str, str]:
        """Return the ``iss`` parameter. RFC 9207 requires it in error responses too."""
        provider = await self.oidc.providers.get(req.storage, p.name)
        return {"iss": self.provider_issuer(req, p.name, provider)} if provider else {}

    async def _validate_request(self, req: CoreRequest, p: AuthorizeParams) -> tuple[Provider, Client]:
        """Check what does not depend on the user, and return the provider and the client. Raises OAuthError."""
        # Checked first, because the user must not be redirected to an unverified client.
        client = await self._validate_client(req, p)
        for name in UNSUPPORTED_PARAMETERS:
            if getattr(p, name):
                raise OAuthError(f"{name}_not_supported", f"{name} parameter is not supported")
        if UNSUPPORTED_RESPONSE_MODE.fullmatch(p.response_mode):
            raise OAuthError("invalid_request", f"response_mode must be one of {', '.join(RESPONSE_MODES)}")
        provider = await self.oidc.providers.get(req.storage, p.name)
        if provider is None:
            raise OAuthError("invalid_request", "provider not found")
        if OPENID not in p.scope.split():
            raise OAuthError("invalid_request", f'scope parameter must contain the "{OPENID}" value')
        if not p.response_type:
            raise OAuthError("invalid_request", "response_type parameter is required")
        if p.response_type != "code":
            raise OAuthError("unsupported_response_type", "unsupported response_type value")
        if not provider.allows(client.client_id):
            raise OAuthError("unauthorized_client", "client is not authorized to use the provider")
        if not client.authorization_code:
            raise OAuthError("unauthorized_client", "client not allowed to perform authorization code credential flow")
        prompts = set(p.prompt.split())
        if "none" in prompts and len(prompts) > 1:
            raise OAuthError("invalid_request", "prompt=none cannot be combined with other values")
        if p.max_age < 0:
            raise OAuthError("invalid_request", "max_age must not be negative")
        return provider, client

    async def _authorize(self, req: CoreRequest, p: AuthorizeParams, provider: Provider, client: Client) -> Code:
        """Check that the caller may log in to the client, and return the record for the code. Raises OAuthError."""
        identity = await self._caller_profile(req)
        login = await self.tokens.login_token(req, req.caller)
        required = parse_claims(p.claims)
        # Checked first, so that the user can switch to an assigned account.
        self._check_interaction(req, p, login, _is_expected_user(p, required.subjects, identity))
        if not await self.oidc.is_assigned(req.storage, client, identity):
            if client.protected_address:
                raise _GateDenial("access_denied", f"the user is not assigned to {client.protected_address}")
            raise OAuthError("access_denied", "identity entity not authorized by client assignment")
        if client.protected_address:
            self._check_gate_login(req, p, provider, client, login)
        if await self.tokens.needs_mfa(req, without_mfa := self.tokens.mount_without_mfa(login), identity):
            raise OAuthError("login_required", "a second factor has become required since this login: log in again")
        self._check_challenge(client, p)
        has_auth_time = required.needs_auth_time or "max_age" in p.given or client.uses_extensions
        return Code(
            provider=p.name,
            client_id=client.client_id,
            entity_id=identity.id,
            redirect_uri=p.redirect_uri,
            scopes=allowed_scopes(provider, client, p.scope.split()),
            expires=self.clock.time() + _CODE_TTL_SECONDS,
            nonce=p.nonce,
            code_challenge=p.code_challenge,
            code_challenge_method=p.code_challenge_method if p.code_challenge else "",
            auth_time=int(login.creation_time) if has_auth_time else 0,
            session=req.caller.key if client.uses_extensions and req.caller.is_direct_login else "",
            client_instance=client.instance,
            source=await self.tokens.source_token(req, identity.id, without_mfa),
            has_mfa=MFA in login.extensions,
            is_delegated=not req.caller.is_direct_login,
        )

    def _check_gate_login(
        self, req: CoreRequest, p: AuthorizeParams, provider: Provider, client: Client, login: TokenEntry
    ) -> None:
        """Raise OAuthError unless the caller's login is of the kind that a protected application requires."""
        # The browser's ID would become a cookie of that other host, where no logout looks for it.
        page_host = _HOST_OF_ORIGIN.match(req.logical_request.headers.get("Origin", ""))
        if page_host and page_host[1].strip("[]") != self.login_host(req, provider):
            raise _GateDenial(_UNMET_REQUIREMENTS, "Caveau has another address now. Open the application again")
        if not req.caller.is_direct_login:  # the cookie would outlast the token
            raise _GateDenial(
                _UNMET_REQUIREMENTS,
                "this application needs a service token from a login, and not a batch, child or orphan token",
            )
        if client.login_ttl and self.clock.time() >= int(login.creation_time) + client.login_ttl:
            raise OAuthError("login_required", "this login is older than the application's login_ttl")
        if client.require_mfa and MFA not in login.extensions:
            # The user may have added a factor since this login. Asking more than once would never end for one without.
            if not self.tokens.is_login_after_challenge(req, _request_identity(p), p.login_challenge, login):
                raise OAuthError("login_required", "this application requires a login with a second factor")
            raise _GateDenial(
                _UNMET_REQUIREMENTS,
                "this application requires two-factor authentication or a passkey. Set that up in your account, "
                "and then log in again here",
            )

    async def _validate_client(self, req: CoreRequest, p: AuthorizeParams) -> Client:
        """Return the requesting client. Raises OAuthError if the client ID or redirect URI is invalid."""
        if not p.client_id:
            raise OAuthError("invalid_client_id", "client_id parameter is required")
        client = await self.client_by_id(req.storage, p.client_id)
        if client is None:
            raise OAuthError("invalid_client_id", "client with client_id not found")
        if not p.redirect_uri:
            raise OAuthError("invalid_request", "redirect_uri parameter is required")
        gate_provider = client.protected_address and await self.oidc.providers.get(req.storage, GATE_PROVIDER)
        if not client.allows_redirect(p.redirect_uri, self.login_host(req, gate_provider) if gate_provider else ""):
            raise OAuthError("invalid_redirect_uri", "redirect_uri is not allowed for the client")
        return client

    async def _caller_profile(self, req: CoreRequest) -> Profile:
        """Return the profile of the caller's entity. Raises OAuthError if there is none or it is disabled."""
        if not req.caller.entity_id:
            raise OAuthError("access_denied", "identity entity must be associated with the request")
        identity = await self.enabled_profile(req.caller.entity_id)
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
        if p.code_challenge_method not in CHALLENGE_METHODS:
            raise OAuthError("invalid_request", "invalid code_challenge_method")
        if not _CHALLENGE_PATTERN.fullmatch(p.code_challenge):
            raise OAuthError("invalid_request", "invalid code_challenge")

    def store_code(self, req: CoreRequest, raw_code: str, code: Code) -> None:
        """Store the record of an authorization code until it expires."""
        name = code_name(raw_code)
        self.oidc.codes.put(req.storage, name, code)
        self.code_deletions.add(req, code.expires, name)

    def delete_code(self, req: CoreRequest, raw_code: str, code: Code) -> None:
        name = code_name(raw_code)
        self.oidc.codes.delete(req.storage, name)
        self.code_deletions.remove(req, code.expires, name)

    def _check_interaction(
        self, req: CoreRequest, p: AuthorizeParams, login: TokenEntry, is_expected_user: bool
    ) -> None:
        """Raise OAuthError if the request requires something that the user has not done yet.

        Unknown values of ``prompt`` are ignored, as section 3.1.2.1 allows.
        """
        prompts = p.prompt.split()
        # A login after the request satisfies any max_age, including 0, however long the browser then takes to return.
        just_logged_in = self.tokens.is_login_after_challenge(req, _request_identity(p), p.login_challenge, login)
        if "login" in prompts and not just_logged_in:
            raise OAuthError("login_required", "active re-authentication is required by prompt=login")
        is_too_old = not p.max_age or abs(self.clock.time() - int(login.creation_time)) > p.max_age
        if "max_age" in p.given and is_too_old and not just_logged_in:
            error = "login_required" if "none" in prompts else "max_age_violation"
            raise OAuthError(error, "active re-authentication is required by max_age")
        if not is_expected_user:
            # The user gets one chance to switch accounts. Asking again would keep them on the login page forever.
            error = "access_denied" if just_logged_in else "login_required"
            raise OAuthError(error, "the user in id_token_hint or claims is not logged in")
        if "consent" in prompts and not p.confirmed:
            raise OAuthError("consent_required", "the user's consent is required by prompt=consent")
        if "select_account" in prompts and not (p.confirmed or just_logged_in):
            raise OAuthError("account_selection_required", "an account selection is required by prompt=select_account")


def _is_expected_user(p: AuthorizeParams, subjects: list[list[object]], identity: Profile) -> bool:
    """Return whether the user is the one whom ``id_token_hint`` and ``claims`` name, if any (section 3.1.2.2)."""
    # The hint can only prevent a login, so its signature does not matter.
    issuer, subject = (signing.unverified_claim(p.id_token_hint, name) for name in ("iss", "sub"))
    # Text that is no ID token, or one from another product, names none of our users. That is a reason to fail only
    # without any interaction, where the client relies on the hint alone to keep the user from changing unnoticed.
    has_hint = "/identity/oidc/provider/" in issuer or (p.id_token_hint and "none" in p.prompt.split())
    return (not has_hint or subject == identity.id) and all(identity.id in accepted for accepted in subjects)


def _request_identity(p: AuthorizeParams) -> tuple[str, ...]:
    """Return the parameters that bind a login challenge to one authorization request."""
    return p.name, p.client_id, p.redirect_uri, p.state, p.nonce, p.code_challenge


def code_name(raw_code: str) -> str:
    """Return the storage name of an authorization code. It is a hash, because storage keys are not encrypted."""
    prefix = match[0] if (match := CODE_PREFIX_PATTERN.match(raw_code)) else ""
    return prefix + hashlib.sha256(raw_code.encode("utf-8", "surrogatepass")).hexdigest()
