"""OIDC login: the authorization code flow with PKCE, and the device authorization flow.

The role's ``callback_mode`` determines how the client gets the result. With ``client``, the provider redirects the
browser to the client, which sends the code to ``oidc/callback``. With ``direct``, it redirects the browser to this
server. With ``device``, there is no redirect. In the last two modes, the client polls ``oidc/poll`` until the login is
complete.
"""

import re
import secrets
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from typing import Annotated, Any, override
from urllib.parse import urlencode

import orjson

from ...common.errors import InvalidRequest
from ...common.formats.redirect_uris import is_allowed_redirect
from ...framework import Context, Field, Params, Request, Response, View, read, update
from ...framework.wire import LOWER_NAME
from . import pages, states
from .config import Config
from .login_base import LoginBase
from .provider import DEVICE_GRANT, Provider, ProviderError
from .roles import Role
from .states import State

_ClaimsAndTokens = tuple[Mapping[str, Any], Mapping[str, Any]]
_RESULT_PREFIX = "done/"
_FORM_POST = "form_post"
_SCHEME_AND_HOST = re.compile(r"\A[A-Za-z][A-Za-z0-9+.-]*:(?://[\w.:\[\]-]*(?=[/?#]|\Z))?")
_UI_PREFIX = "/ui/vault/auth/"
_FORWARDED_PARAMS = ("state", "code", "iss", "error", "error_description")
_PENDING_ERRORS = ("authorization_pending", "slow_down")


class BeginParams(Params):
    role: Annotated[str, Field("Name of the role.", LOWER_NAME)] = ""
    redirect_uri: Annotated[str, Field("URI to which the provider redirects the browser. The role must allow it.")] = ""
    client_nonce: Annotated[
        str, Field("Client-generated nonce, which the client must send again to complete the login.", sensitive=True)
    ] = ""


class CallbackParams(Params):
    state: Annotated[str, Field("State of the login, as the provider returned it.")] = ""
    code: Annotated[str, Field("Authorization code of the provider.", sensitive=True)] = ""
    iss: Annotated[str, Field("Issuer, if the provider returned it with the code (RFC 9207).")] = ""
    id_token: Annotated[str, Field("ID token, if the provider returns it instead of a code.", sensitive=True)] = ""
    client_nonce: Annotated[str, Field("The nonce with which the client started the login.", sensitive=True)] = ""
    confirmation: Annotated[str, Field("Proof that the user confirmed the login.", sensitive=True)] = ""
    error: Annotated[str, Field("Error code returned by the provider.")] = ""
    error_description: Annotated[str, Field("Description of the provider's error.")] = ""
    error_uri: Annotated[str, Field("URL of a page that describes the provider's error.")] = ""


class PollParams(Params):
    state: Annotated[str, Field("State of the login.")] = ""
    client_nonce: Annotated[str, Field("The nonce with which the client started the login.", sensitive=True)] = ""


class OidcLogins(LoginBase):
    """OIDC login endpoints."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._in_progress: set[State] = set()

    @override
    async def setup(self, storage: View) -> None:
        await states.ensure_key(storage)

    @update("oidc/auth_url", auth=False, writes=False, login_listener=True)
    async def begin(self, req: Request, p: BeginParams) -> dict[str, Any]:
        """Start an OIDC login. Returns the authorization URL that the user must open."""
        config, name, role = await self.resolve_role(req.storage, p.role)
        if role.role_type != "oidc" or not config.oidc_client_id:
            raise InvalidRequest("OIDC login is not configured for this mount")
        provider = await self._get_provider(config)
        expires_at = int(self.clock.time()) + states.TTL_SECONDS
        state = State(role=name, ends=expires_at, client_nonce=p.client_nonce, address=req.remote_address)
        if role.callback_mode == "device":
            return await self._begin_device(req, role, state, provider)
        if not p.redirect_uri:
            raise InvalidRequest("missing redirect_uri")
        uri, page = p.redirect_uri, ""
        # This server's API callback that corresponds to a UI callback.
        server_uri = uri.replace(_UI_PREFIX, f"/v1/{self.context.namespace}auth/", 1)
        direct = role.callback_mode == "direct"
        if not (
            _is_allowed_redirect(uri, role.allowed_redirect_uris)
            or (direct and _is_allowed_redirect(server_uri, role.allowed_redirect_uris))
        ):
            return {"auth_url": ""}
        if direct:
            uri = server_uri
        # The UI cannot receive a form POST, so the server receives it and redirects to the UI.
        elif config.oidc_response_mode == _FORM_POST and server_uri != uri:
            uri, page = server_uri, uri
        nonce, verifier = secrets.token_urlsafe(16), secrets.token_urlsafe(48)
        state = replace(state, redirect_uri=uri, page=page, nonce=nonce, verifier=verifier)
        sealed = await states.encrypt(req.storage, state)
        url = await provider.authorization_url(state, sealed, role.oidc_scopes, role.max_age)
        if direct:
            return {"auth_url": url, "state": sealed, "poll_interval": str(role.poll_interval or 5)}
        return {"auth_url": url}

    async def _begin_device(self, req: Request, role: Role, state: State, provider: Provider) -> dict[str, Any]:
        """Start a device authorization flow, and return the verification URL, user code and state for the client."""
        authorization = await provider.device_authorization(role.oidc_scopes)
        sealed = await states.encrypt(req.storage, replace(state, device=str(authorization.get("device_code", ""))))
        names = "verification_uri_complete", "verification_uri", "verification_url"  # Google uses the last name.
        return {
            "auth_url": next((authorization[name] for name in names if authorization.get(name)), ""),
            "user_code": authorization.get("user_code", ""),
            "state": sealed,
            "poll_interval": str(role.poll_interval or authorization.get("interval") or 5),
        }

    @update("oidc/callback", auth=False, external=True, login_listener=True)
    async def post_callback(self, req: Request, p: CallbackParams) -> Response:
        """Receive the provider's form_post response from the browser. The client then completes the login.

        Unless oidc_response_mode is form_post, this completes the login immediately.
        """
        await self._check_configured(req)
        state = await states.decrypt(req.storage, p.state, self.clock.time())
        config, _, role = await self.resolve_role(req.storage, state.role)
        if config.oidc_response_mode != _FORM_POST or role.callback_mode != "client":
            return await self.callback(req, p)
        if p.id_token and "id_token" in config.oidc_response_types:
            provider = await self._get_provider(config)
            await provider.verify_id_token({"id_token": p.id_token}, state.nonce, role)
            await self._store_result(req, state, {"id_token": p.id_token})
        if not state.page:
            return pages.success_page()
        query = {name: getattr(p, name) for name in _FORWARDED_PARAMS if getattr(p, name)}
        return pages.redirect(f"{state.page}?{urlencode(query)}")

    @read("oidc/callback", auth=False, writes=True, external=True, login_listener=True)
    async def callback(self, req: Request, p: CallbackParams) -> Response:
        """Complete an OIDC login with the parameters from the provider's redirect."""
        await self._check_configured(req)
        state = await states.decrypt(req.storage, p.state, self.clock.time())
        if state.device:  # A device flow state has no nonce, so any ID token from the provider would be accepted.
            raise states.expired_error()
        with self._exclusive(state, states.expired_error()):
            config, name, role = await self.resolve_role(req.storage, state.role)
            if role.callback_mode == "direct":
                return await self._handle_direct_callback(req, state, config, role, p)
            if not _constant_time_equal(p.client_nonce, state.client_nonce):
                raise InvalidRequest("invalid client_nonce")
            if not p.code:
                p.id_token = p.id_token or str((await self._load_result(req, state)).get("id_token", ""))
                req.storage.delete(_result_key(state))
            payload, tokens = await self._redeem(state, config, role, p)
            await states.mark_used(req.storage, state, self.clock.earliest())
            return await self.complete_login(req, name, role, payload, tokens, await self.key_set(config))

    @update("oidc/poll", auth=False, external=True, not_in_vault=True, login_listener=True)
    async def poll(self, req: Request, p: PollParams) -> Response:
        """Poll a direct or device login. Returns the token once the user has logged in at the provider."""
        await self._check_configured(req)
        state = await states.decrypt(req.storage, p.state, self.clock.time())
        if not state.client_nonce or not _constant_time_equal(p.client_nonce, state.client_nonce):
            raise InvalidRequest("invalid client_nonce")
        with self._exclusive(state, InvalidRequest("slow_down")):
            config, name, role = await self.resolve_role(req.storage, state.role)
            result: dict[str, Any] = {}
            if state.device:
                payload, tokens = await self._redeem_device(state, config, role)
            else:
                result = await self._load_result(req, state)
                if failure := result.get("refused"):
                    raise InvalidRequest(failure)
                if not result.get("confirmed"):
                    raise InvalidRequest(_PENDING_ERRORS[0])
                payload, tokens = result["claims"], result["tokens"]
                req.storage.delete(_result_key(state))
            await states.mark_used(req.storage, state, self.clock.earliest())
            response = await self.complete_login(req, name, role, payload, tokens, await self.key_set(config))
            response.auth.verified_time = result.get("time", 0)
            return response

    async def _check_configured(self, req: Request) -> None:
        if await self.config(req.storage) is None:
            raise InvalidRequest("Vault login failed. Could not load configuration")

    @contextmanager
    def _exclusive(self, state: State, error: InvalidRequest) -> Iterator[None]:
        """Mark this login as being completed, or raise ``error`` if another request is already completing it."""
        if state in self._in_progress:
            raise error
        self._in_progress.add(state)
        try:
            yield
        finally:
            self._in_progress.discard(state)

    async def _redeem(self, state: State, config: Config, role: Role, p: CallbackParams) -> _ClaimsAndTokens:
        """Redeem the authorization code or ID token of a callback. Return the verified claims and the provider's
        tokens.

        Raises InvalidRequest if the provider reported an error or verification fails.
        """
        if p.error:
            raise ProviderError(p.error[:64], p.error_description[:256])
        provider = await self._get_provider(config)
        if p.iss:
            await provider.check_response_issuer(p.iss, trust_bound_issuer=not self.context.namespace)
        if p.code:
            grant = {"grant_type": "authorization_code", "code": p.code, "redirect_uri": state.redirect_uri,
                     "code_verifier": state.verifier}  # fmt: skip
            tokens = await provider.request_tokens(grant)
        elif p.id_token and "id_token" in config.oidc_response_types:
            tokens = {"id_token": p.id_token}
        else:
            raise InvalidRequest("Vault login failed. No code or id_token received.")
        return await provider.verify_id_token(tokens, state.nonce, role), tokens

    async def _redeem_device(self, state: State, config: Config, role: Role) -> _ClaimsAndTokens:
        """Redeem a device code. Return the verified claims and the provider's tokens.

        Raises InvalidRequest on failure, and also while authorization is still pending.
        """
        provider = await self._get_provider(config)
        try:
            tokens = await provider.request_tokens({"grant_type": DEVICE_GRANT, "device_code": state.device})
        except ProviderError as error:
            if error.code in _PENDING_ERRORS:
                raise InvalidRequest(error.code) from None
            raise
        return await provider.verify_id_token(tokens, "", role), tokens

    async def _handle_direct_callback(
        self, req: Request, state: State, config: Config, role: Role, p: CallbackParams
    ) -> Response:
        """Handle a callback in ``direct`` mode: store the result for the polling client, and return a page to the
        browser.

        Unless the role disables it, the user must first confirm that they started this login, because an attacker may
        have sent them the link in order to obtain their token.
        """
        stored = await self._load_result(req, state)
        if p.confirmation:
            if not _constant_time_equal(str(stored.get("confirmation", "")), p.confirmation):
                raise InvalidRequest("Vault login failed. The confirmation does not match this login attempt.")
            if p.error:
                return await self._store_failure(req, state, "Vault login failed. The user did not confirm it.")
            req.storage.put(_result_key(state), orjson.dumps({**stored, "confirmed": True}))
            return pages.success_page()
        if stored:
            raise states.expired_error()
        try:
            payload, tokens = await self._redeem(state, config, role, p)
        except InvalidRequest as error:
            return await self._store_failure(req, state, str(error))
        confirmation, confirmed = secrets.token_urlsafe(24), role.oidc_disable_confirmation
        stored_tokens = {name: tokens[name] for name in ("access_token", "refresh_token", "id_token") if name in tokens}
        result = {"claims": payload, "tokens": stored_tokens, "confirmation": confirmation, "confirmed": confirmed}
        await self._store_result(req, state, result | {"time": self.clock.time()})
        if confirmed:
            return pages.success_page()
        return pages.confirmation_page(state, req.data["state"], confirmation)

    async def _load_result(self, req: Request, state: State) -> dict[str, Any]:
        """Return the stored callback result of a login. It is empty until the browser has reached the callback."""
        raw = await req.storage.get(_result_key(state))
        result: dict[str, Any] = orjson.loads(raw) if raw else {}
        return result

    async def _store_result(self, req: Request, state: State, result: Mapping[str, Any]) -> None:
        """Store the callback result of a login, and remove expired results."""
        req.storage.put(_result_key(state), orjson.dumps(result))
        await states.sweep(req.storage, _RESULT_PREFIX, self.clock.earliest())

    async def _store_failure(self, req: Request, state: State, reason: str) -> Response:
        """Store a login failure for the polling client, and return the error page for the browser."""
        await self._store_result(req, state, {"refused": reason})
        return pages.failure_page(reason)


def _constant_time_equal(first: str, second: str) -> bool:
    return secrets.compare_digest(first.encode("utf-8", "surrogatepass"), second.encode("utf-8", "surrogatepass"))


def _result_key(state: State) -> str:
    return f"{_RESULT_PREFIX}{state.ends:012x}.{state.nonce}"


def _normalize_uri(uri: str) -> str:
    """Lowercase the scheme and host of a URI, as browsers do. The path is case-sensitive."""
    # Only ASCII letters, because IDNA maps others differently than ``str.lower`` does.
    return _SCHEME_AND_HOST.sub(lambda match: match[0].encode().lower().decode(), uri)


def _is_allowed_redirect(uri: str, allowed: tuple[str, ...]) -> bool:
    return is_allowed_redirect(_normalize_uri(uri), tuple(map(_normalize_uri, allowed)))
