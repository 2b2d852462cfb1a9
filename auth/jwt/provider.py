"""A client for the endpoints of an OIDC provider."""

import hashlib
import logging
from base64 import b64encode
from collections.abc import Mapping
from typing import Any
from urllib.parse import parse_qsl, quote, urlencode

from ...common.clock import Clock
from ...common.errors import InvalidRequest, ServiceFailed
from ...framework.clients.http_client import Response, TransportError
from ...framework.formats.base64text import encode_urlsafe
from ...framework.formats.jsontext import parse_object
from ...framework.formats.web_tokens import Jws
from . import claims
from .config import Config
from .keysets import KeySet
from .roles import Role
from .states import State

_log = logging.getLogger(__name__)
DEVICE_GRANT = "urn:ietf:params:oauth:grant-type:device_code"
_SECRET_IN_HEADER, _SECRET_IN_FORM = "client_secret_basic", "client_secret_post"
_FORM_MEDIA_TYPE = "application/x-www-form-urlencoded"
_CLIENT_ERRORS = ("invalid_client", "unauthorized_client", "invalid_request", "status 400", "status 401")
"""Errors with which providers reject a client authentication method."""
_DEVICE_FLOW_ERRORS = ("authorization_pending", "slow_down", "expired_token")
"""Errors that providers return only after they have authenticated the client (RFC 8628 section 3.5)."""
_ACCESS_TOKEN_REJECTED = (400, 401, 403)  # RFC 6750 section 3.1


class ProviderError(InvalidRequest):
    """The provider returned an error. ``code`` is an error code from RFC 6749 section 5.2."""

    def __init__(self, code: str, description: str) -> None:
        super().__init__(f"Vault login failed. The provider returned {code}: {description or 'no reason given'}")
        self.code = code


class Provider:
    def __init__(self, config: Config, keys: KeySet, clock: Clock) -> None:
        self._config, self._keys, self._clock = config, keys, clock

    async def endpoint(self, name: str) -> str:
        """Return the URL of an endpoint. Raises InvalidRequest if the provider does not have it."""
        url = (await self._keys.discovery_document()).get(name)
        if not isinstance(url, str):
            raise InvalidRequest(f"the provider's discovery document has no {name}")
        return url

    async def authorization_url(self, state: State, sealed_state: str, scopes: tuple[str, ...], max_age: int) -> str:
        """Return the URL at which the user logs in. ``sealed_state`` is the encrypted ``state``."""
        config = self._config
        response_types = config.oidc_response_types or ("code",)
        query = {
            "client_id": config.oidc_client_id,
            "nonce": state.nonce,
            "redirect_uri": state.redirect_uri,
            "response_type": " ".join(response_types),
            "scope": " ".join(dict.fromkeys(("openid", *scopes))),
            "state": sealed_state,
        }
        if "code" in response_types:
            challenge = encode_urlsafe(hashlib.sha256(state.verifier.encode()).digest())
            query |= {"code_challenge": challenge, "code_challenge_method": "S256"}
        if config.oidc_response_mode:
            query["response_mode"] = config.oidc_response_mode
        if max_age:
            query["max_age"] = str(max_age)
        url = await self.endpoint("authorization_endpoint")
        return f"{url}{'&' if '?' in url else '?'}{urlencode(query)}"

    async def device_authorization(self, scopes: tuple[str, ...]) -> Mapping[str, Any]:
        """Start a device authorization, and return the provider's response (RFC 8628 section 3.2)."""
        scope = " ".join(dict.fromkeys(("openid", *scopes)))
        return await self._post("device_authorization_endpoint", {"scope": scope})

    async def check_response_issuer(self, issuer: str, *, trust_bound_issuer: bool) -> None:
        """Raise InvalidRequest unless the ``iss`` parameter of an authorization response names this provider.

        This prevents mix-up attacks (RFC 9700 section 4.4): a malicious provider sends the user on to an honest one,
        and would then receive the honest provider's code at its token endpoint. The owner of a namespace could do so
        and set ``bound_issuer`` to the honest provider, so that setting counts only with ``trust_bound_issuer``.
        """
        issuers = [(await self._keys.discovery_document())["issuer"]]
        if trust_bound_issuer:
            issuers.append(self._keys.issuer)
        if issuer not in issuers:
            raise InvalidRequest("Vault login failed. The response is from a different provider (iss parameter).")

    async def request_tokens(self, grant: Mapping[str, str]) -> Mapping[str, Any]:
        """Exchange a grant for tokens at the token endpoint. Raises InvalidRequest on failure."""
        return await self._post("token_endpoint", grant)

    async def verify_id_token(self, tokens: Mapping[str, Any], nonce: str, role: Role) -> dict[str, Any]:
        """Verify the ID token in ``tokens``, and return its claims merged with those from the userinfo endpoint.

        Raises InvalidRequest if the ID token is missing or invalid, or if the userinfo request fails.
        """
        id_token = tokens.get("id_token")
        if not isinstance(id_token, str):
            raise claims.invalid_token("the provider did not return an ID token")
        payload = dict(await self._keys.verify(id_token))
        if payload.get("iss") != self._keys.issuer:
            raise claims.invalid_token("invalid issuer (iss) claim")
        client_id = self._config.oidc_client_id
        # Some providers name an API as the audience, and the client only in azp. OpenID Connect Core 3.1.3.7
        # forbids such tokens, so the mount must opt in, and the role must allow that audience.
        if not (self._config.oidc_allow_azp_only and role.bound_audiences and payload.get("azp") == client_id):
            claims.check_audience(payload, (client_id,))
        claims.check_authorized_party(payload, client_id)
        if role.bound_audiences:
            claims.check_audience(payload, role.bound_audiences)
        if nonce and payload.get("nonce") != nonce:
            raise claims.invalid_token("the ID token's nonce does not match this login attempt")
        now = self._clock.time()
        claims.check_times(payload, now, 0, 0, 0)
        claims.check_login_time(payload, now, role.max_age)
        access_token = tokens.get("access_token")
        if not isinstance(access_token, str):
            return payload
        claims.check_access_token_hash(payload, access_token, Jws.parse(id_token).header["alg"])
        if self._config.oidc_skip_userinfo:
            return payload
        userinfo = await self._fetch_userinfo(access_token, payload, role)
        merged = {**userinfo, **payload}
        if role.groups_claim and claims.lacks_groups(merged, userinfo, role.groups_claim):
            _log.warning(
                'ignoring groups that only the userinfo endpoint of %s lists, because the claim "%s" in the ID token '
                "takes precedence: configure the provider to put either all groups or no such claim in the ID token",
                self._keys.issuer, role.groups_claim,
            )  # fmt: skip
        return merged

    async def _fetch_userinfo(self, access_token: str, id_claims: claims.Claims, role: Role) -> claims.Claims:
        """Fetch the user's claims from the userinfo endpoint, if there is one (OpenID Connect Core 5.3).

        Raises InvalidRequest if the request fails or the response is invalid.
        """
        url = (await self._keys.discovery_document()).get("userinfo_endpoint")
        if not url or not isinstance(url, str):
            return {}
        response = await self._send("GET", url, {"Authorization": f"Bearer {access_token}"})
        # A login replaces the user's groups and alias metadata in all their sessions, so it must not go ahead with
        # only some of the claims. There is one exception. AD FS and Entra ID always reject an access token that they
        # issued for another API, and Vault works with them. Claims in the ID token take precedence, so if it has all
        # the claims that the role uses, the userinfo response could not have changed the result.
        if response.status in _ACCESS_TOKEN_REJECTED and self._has_role_claims(id_claims, role):
            _log.warning("ignoring status %d from the userinfo endpoint of %s", response.status, self._keys.issuer)
            return {}
        if response.status != 200:
            message = f"Vault login failed. The provider's userinfo endpoint returned status {response.status}."
            if response.status == 429 or response.status >= 500:
                raise ServiceFailed(message, temporary=True)
            raise InvalidRequest(f"{message} If the ID token has all claims, set oidc_skip_userinfo.")
        userinfo: claims.Claims | None = parse_object(response.body)
        if userinfo is None and _media_type(response) == "application/jwt":
            userinfo = await self._verify_signed_userinfo(response.body.decode(errors="replace").strip())
        if userinfo is None:
            raise InvalidRequest("Vault login failed. The provider's userinfo response is neither JSON nor a JWT.")
        if id_claims.get("sub") is None or userinfo.get("sub") != str(id_claims["sub"]):
            raise claims.invalid_token("the userinfo response is for a different user")
        return userinfo

    @staticmethod
    def _has_role_claims(id_claims: claims.Claims, role: Role) -> bool:
        """Return whether the ID token has every claim that the role stores or checks.

        Groups that the provider left out because there are too many count as present: userinfo has none either, and
        the login then fetches them from the provider's API or fails.
        """
        names = [role.user_claim, *role.bound_claims, *role.claim_mappings]
        if role.groups_claim and not claims.omits_groups(id_claims, role.groups_claim):
            names.append(role.groups_claim)
        return all(claims.has_claim(id_claims, name) for name in names)

    async def _verify_signed_userinfo(self, token: str) -> claims.Claims:
        """Verify a userinfo response that is a JWT, and return its claims. ``iss`` and ``aud`` are optional."""
        userinfo = await self._keys.verify(token)
        if userinfo.get("iss", self._keys.issuer) != self._keys.issuer:
            raise claims.invalid_token("the userinfo response is from a different issuer")
        if "aud" in userinfo:
            claims.check_audience(userinfo, (self._config.oidc_client_id,))
        return userinfo

    async def _post(self, endpoint: str, fields: Mapping[str, str]) -> Mapping[str, Any]:
        """POST a form to the named endpoint with client authentication, and return the response's fields.

        Uses the client ID and secret (RFC 6749 section 2.3.1), or the provider handler's credentials.
        """
        url = await self.endpoint(endpoint)
        if endpoint == "device_authorization_endpoint":
            fields = {**fields, "client_id": self._config.oidc_client_id}
        if not self._config.oidc_client_secret:
            return await self._post_form(url, fields, _SECRET_IN_FORM)
        # The discovery document lists the methods that the provider supports, but each client is registered for one of
        # them, which we cannot look up. So we try both, as Vault does, starting with the one that worked last.
        # Providers report a wrong method with all kinds of error codes, so until a method has worked, any error causes
        # a second attempt.
        supported = (await self._keys.discovery_document()).get("token_endpoint_auth_methods_supported")
        known_method = self._keys.client_auth_method
        prefers_form = isinstance(supported, list) and supported and _SECRET_IN_HEADER not in supported
        method = known_method or (_SECRET_IN_FORM if prefers_form else _SECRET_IN_HEADER)
        try:
            return await self._post_form(url, fields, method)
        except ProviderError as error:
            if error.code in _DEVICE_FLOW_ERRORS or (known_method and error.code not in _CLIENT_ERRORS):
                raise
            first_error = error
        try:
            return await self._post_form(
                url, fields, _SECRET_IN_FORM if method != _SECRET_IN_FORM else _SECRET_IN_HEADER
            )
        except ProviderError as error:
            # Report the attempt that got past client authentication, if any did.
            is_second_relevant = error.code in _DEVICE_FLOW_ERRORS or first_error.code in _CLIENT_ERRORS
            raise error if is_second_relevant else first_error from None

    async def _post_form(self, url: str, fields: Mapping[str, str], auth_method: str) -> Mapping[str, Any]:
        """POST a form with one client authentication method. Raises ProviderError for an error response."""
        client_id, secret = self._config.oidc_client_id, self._config.oidc_client_secret
        headers = {"Content-Type": _FORM_MEDIA_TYPE}
        if auth_method == _SECRET_IN_HEADER:
            credentials = f"{quote(client_id, safe='')}:{quote(secret, safe='')}"
            headers["Authorization"] = "Basic " + b64encode(credentials.encode()).decode()
        else:
            fields = {**fields, "client_id": client_id, **({"client_secret": secret} if secret else {})}
            fields |= await self._keys.product.credentials(url)
        response = await self._send("POST", url, headers, urlencode(fields).encode())
        data = parse_object(response.body)
        if data is None and _media_type(response) in (_FORM_MEDIA_TYPE, "text/plain"):  # from drafts of OAuth 2.0
            data = dict(parse_qsl(response.body.decode(errors="replace")))
        if not data or data.get("error") or not 200 <= response.status < 300:
            details = data or {}
            raise ProviderError(
                str(details.get("error") or f"status {response.status}"), str(details.get("error_description", ""))
            )
        self._keys.client_auth_method = auth_method
        return data

    async def _send(self, method: str, url: str, headers: Mapping[str, str], body: bytes | None = None) -> Response:
        """Send a request to the provider. Raises ServiceFailed if there is no response."""
        accept = "application/json" if method == "POST" else "application/json, application/jwt"
        try:
            return await self._keys.client.request(method, url, headers={**headers, "Accept": accept}, body=body)
        except TransportError as error:
            raise ServiceFailed(
                f"Vault login failed. The provider cannot be reached: {error}", temporary=True
            ) from None


def _media_type(response: Response) -> str:
    """Return the Content-Type of a response in lower case, without its parameters."""
    return response.headers.get("Content-Type", "").partition(";")[0].strip().lower()
