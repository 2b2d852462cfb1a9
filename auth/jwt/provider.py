"""A client for the endpoints of an OIDC provider."""

from __future__ import annotations

import hashlib
import logging
from base64 import b64encode
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote, urlencode

from ...framework.base64text import encode_urlsafe
from ...framework.clock import Clock
from ...framework.errors import InvalidRequest, ServiceFailed
from ...framework.http_client import TransportError
from ...framework.jsontext import parse_object
from . import claims
from .config import Config
from .keysets import KeySet
from .states import State

_log = logging.getLogger(__name__)
DEVICE_GRANT = "urn:ietf:params:oauth:grant-type:device_code"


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
            raise InvalidRequest(f"the provider has no {name}")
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

    async def request_tokens(self, grant: Mapping[str, str]) -> Mapping[str, Any]:
        """Exchange a grant for tokens at the token endpoint. Raises InvalidRequest on failure."""
        return await self._post("token_endpoint", grant)

    async def verify_id_token(
        self, tokens: Mapping[str, Any], nonce: str, audiences: tuple[str, ...], max_age: int
    ) -> dict[str, Any]:
        """Verify the ID token in ``tokens``, and return its claims merged with those from the userinfo endpoint.

        Raises InvalidRequest if the ID token is missing or invalid.
        """
        id_token = tokens.get("id_token")
        if not isinstance(id_token, str):
            raise claims.invalid_token("the provider did not return an ID token")
        payload = dict(await self._keys.verify(id_token))
        if payload.get("iss") != self._keys.issuer:
            raise claims.invalid_token("invalid issuer (iss) claim")
        claims.check_audience(payload, (self._config.oidc_client_id,))
        claims.check_authorized_party(payload, self._config.oidc_client_id)
        if audiences:
            claims.check_audience(payload, audiences)
        if nonce and payload.get("nonce") != nonce:
            raise claims.invalid_token("the ID token belongs to another login")
        now = self._clock.time()
        claims.check_times(payload, now, 0, 0, 0)
        claims.check_login_time(payload, now, max_age)
        if isinstance(access_token := tokens.get("access_token"), str):
            payload |= await self._fetch_userinfo(access_token, str(payload.get("sub")), payload)
        return payload

    async def _fetch_userinfo(self, token: str, subject: str, id_claims: Mapping[str, Any]) -> dict[str, Any]:
        """Fetch the claims from the userinfo endpoint that are not already in ``id_claims``."""
        url = (await self._keys.discovery_document()).get("userinfo_endpoint")
        if not isinstance(url, str):
            return {}
        try:
            userinfo = await self._request_json("GET", url, {"Authorization": f"Bearer {token}"})
        except InvalidRequest as error:  # Some providers reject access tokens issued for another API.
            _log.warning("ignoring the userinfo endpoint of %s: %.200r", self._keys.issuer, str(error))
            return {}
        if userinfo.get("sub") != subject:
            raise claims.invalid_token("the userinfo response is for a different user")
        return {name: value for name, value in userinfo.items() if name not in id_claims}

    async def _post(self, endpoint: str, fields: Mapping[str, str]) -> Mapping[str, Any]:
        """POST a form to the named endpoint with client authentication, and return the JSON response.

        Uses the client ID and secret (RFC 6749 section 2.3.1), or the provider handler's credentials.
        """
        config, url = self._config, await self.endpoint(endpoint)
        name, secret = (quote(value, safe="") for value in (config.oidc_client_id, config.oidc_client_secret))
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        methods = (await self._keys.discovery_document()).get("token_endpoint_auth_methods_supported") or [
            "client_secret_basic"
        ]
        if config.oidc_client_secret and "client_secret_basic" in methods:
            headers["Authorization"] = "Basic " + b64encode(f"{name}:{secret}".encode()).decode()
        else:
            fields = {**fields, "client_id": config.oidc_client_id}
            if config.oidc_client_secret:
                fields["client_secret"] = config.oidc_client_secret
            fields |= await self._keys.product.credentials(url)
        if endpoint == "device_authorization_endpoint":
            fields = {**fields, "client_id": config.oidc_client_id}
        return await self._request_json("POST", url, headers, urlencode(fields).encode())

    async def _request_json(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | None = None
    ) -> Mapping[str, Any]:
        """Send a request and return its JSON object. Raises ProviderError for an error response."""
        try:
            response = await self._keys.client.request(
                method, url, headers={**headers, "Accept": "application/json"}, body=body
            )
        except TransportError as error:
            raise ServiceFailed(
                f"Vault login failed. The provider cannot be reached: {error}", temporary=True
            ) from None
        data = parse_object(response.body)
        if data is None or response.status != 200:
            details = data or {}
            raise ProviderError(
                str(details.get("error", f"status {response.status}")), str(details.get("error_description", ""))
            )
        return data
