"""The public keys that verify JWTs, which are either configured statically or fetched from the issuer and cached."""

import asyncio
import math
from collections.abc import Mapping, Sequence
from typing import Any

from ...common.clock import Clock
from ...common.errors import InvalidRequest
from ...framework.clients.http_client import HttpClient, TransportError
from ...framework.concurrency.offload import run_in_thread
from ...framework.formats.jsontext import parse_object
from ...framework.formats.web_tokens import Jws, WebToken, key_from_jwk
from ...framework.problems import Job
from ...framework.server_files import NO_FILES, ServerFiles
from ..refresher import Refresher
from .claims import invalid_token
from .config import ALGORITHMS, Config, parse_keys
from .products import handler_class

_CACHE_TTL_SECONDS = 300.0  # Keys are then fetched again, so that withdrawn keys are dropped.
_MIN_FETCH_INTERVAL_SECONDS = 10.0  # Rate limit for fetches caused by unknown keys, which anyone can trigger.
_REFRESH_WAIT_SECONDS = 1.0  # How long a login with a cached key waits for a refresh.
_MAX_INLINE_TOKEN_LENGTH = 4096  # In characters. Longer tokens are verified in a thread.
_NO_KEY_MESSAGE = "error verifying token signature: no known key successfully validated the token signature"


class KeyFetchError(InvalidRequest):
    """The issuer's keys cannot be fetched. The message contains the reason."""


class KeySet:
    """The verification keys for one configuration.

    If ``match_issuer`` is true, the issuer in the discovery document must equal the discovery URL. See ``Context`` for
    ``server_credentials`` and ``files``.
    """

    def __init__(
        self, config: Config, clock: Clock, *, match_issuer: bool = True, server_credentials: bool = False,
        files: ServerFiles = NO_FILES, job: Job | None = None,
    ) -> None:  # fmt: skip
        self.config = config
        self.issuer, self._match_issuer = config.bound_issuer, match_issuer
        self._clock = clock
        self._algorithms = config.jwt_supported_algs or ALGORITHMS
        ca_pem = config.jwks_ca_pem if config.jwks_url else config.oidc_discovery_ca_pem
        server_name = next(iter(config.override_allowed_server_names), "")
        self.client = HttpClient(ca_pem, server_name=server_name)
        self._pairs = [
            (pair["jwks_url"], HttpClient(pair.get("jwks_ca_pem", ""), server_name=server_name))
            for pair in config.jwks_pairs
        ]
        self._keys_by_source: dict[int, Sequence[tuple[str, Any]]] = {}  # The last keys fetched from each JWKS URL.
        self.product = handler_class(config.provider_config)(config, ca_pem, clock, files)
        self.product.server_credentials = server_credentials
        self.client_auth_method = ""  # How the client last authenticated successfully; see ``Provider``.
        self.document: Mapping[str, Any] = {}
        self._keys: Sequence[tuple[str, Any]] = [
            ("", key) for pem in config.jwt_validation_pubkeys for key in parse_keys(pem)
        ]
        self._is_static = bool(self._keys)
        self._fetched_at = -math.inf
        self._refresher = Refresher(clock, _MIN_FETCH_INTERVAL_SECONDS, _REFRESH_WAIT_SECONDS, job)

    async def close(self) -> None:
        """Stop refreshing the keys, and close the provider handler and all HTTP clients."""
        await self._refresher.close()
        await self.product.close()
        for client in (self.client, *(client for _, client in self._pairs)):
            await client.close()

    async def verify(self, token: str) -> Mapping[str, Any]:
        """Verify the signature of a JWT and return its claims. Raises InvalidRequest if verification fails."""
        try:
            parsed = WebToken.parse(token)
        except ValueError as error:
            raise invalid_token(str(error)) from None
        if parsed.jws.header.get("alg") not in self._algorithms:
            raise invalid_token(_NO_KEY_MESSAGE)
        if not self._is_static and self._clock.monotonic() - self._fetched_at > _CACHE_TTL_SECONDS:
            await self._refresh()
        if await self._is_signed(parsed.jws):
            return parsed.claims
        if not self._is_static:
            await self._refresh(needed=True)  # The issuer may have rotated its keys.
            if await self._is_signed(parsed.jws):
                return parsed.claims
        raise invalid_token(_NO_KEY_MESSAGE)

    async def _is_signed(self, token: Jws) -> bool:
        """Return whether a cached key verifies the signature, using a thread if verification is slow.

        RSA verification is faster than a thread handoff, so it runs inline unless the token is long: PyJWT decodes the
        token again for each key.
        """
        if token.header["alg"].startswith(("RS", "PS")) and len(token.compact) <= _MAX_INLINE_TOKEN_LENGTH:
            return self._is_signed_by_cached_key(token)
        return await run_in_thread(self._is_signed_by_cached_key, token)

    def _is_signed_by_cached_key(self, token: Jws) -> bool:
        """Return whether any cached key that matches the token's ``kid`` verifies its signature."""
        token_kid = token.header.get("kid")
        candidates = (key for kid, key in self._keys if not kid or token_kid in (None, kid))
        return any(token.is_signed_with(key, self._algorithms) for key in candidates)

    async def _refresh(self, *, needed: bool = False) -> None:
        """Refresh the keys, subject to the rate limit. ``needed`` means that no cached key verified the token.

        Raises InvalidRequest if the fetch fails and no keys are cached.
        """
        usable = bool(self._keys) or self._fetched_at > -math.inf
        problem = await self._refresher.refresh(self.fetch, usable=usable, needed=needed)
        if problem and not self._keys:
            raise invalid_token(f"the keys of the issuer cannot be fetched: {problem}")

    async def discovery_document(self) -> Mapping[str, Any]:
        """Return the issuer's OIDC discovery document. Raises InvalidRequest if it cannot be fetched."""
        if not self.document:
            await self._refresh(needed=True)
        if not self.document:
            raise InvalidRequest("the discovery document of the provider cannot be fetched")
        return self.document

    async def fetch(self) -> None:
        """Fetch the issuer's keys, unless they are configured statically.

        Raises KeyFetchError if any JWKS URL fails. The keys from the others are still used.
        """
        if self._is_static:
            return
        sources = self._pairs or [(await self._resolve_jwks_url(), self.client)]
        fetches = (self._fetch_jwks(index, *source) for index, source in enumerate(sources))
        for error in await asyncio.gather(*fetches, return_exceptions=True):
            if error is not None:
                raise error
        self._fetched_at = self._clock.monotonic()

    async def _resolve_jwks_url(self) -> str:
        """Return the JWKS URL, from the configuration or by OIDC discovery. Raises KeyFetchError if discovery fails."""
        config = self.config
        url = config.jwks_url
        if not url:
            base = config.oidc_discovery_url.rstrip("/")
            document = await self._get_json(f"{base}/.well-known/openid-configuration", self.client)
            issuer, url = document.get("issuer"), document.get("jwks_uri") or ""
            issuer_mismatch = self._match_issuer and str(issuer).rstrip("/") != base
            if not isinstance(url, str) or not isinstance(issuer, str) or issuer_mismatch:
                raise KeyFetchError(
                    "the issuer in the discovery document does not match oidc_discovery_url, or its jwks_uri is invalid"
                )
            self.document, self.issuer = document, config.bound_issuer or issuer
        return url

    async def _fetch_jwks(self, index: int, url: str, client: HttpClient) -> None:
        """Fetch one JWKS, and replace the signing keys cached for the source at ``index``."""
        jwks = (await self._get_json(url, client)).get("keys")
        if not isinstance(jwks, list):
            raise KeyFetchError("the response is not a key set")
        keys = []
        for jwk in jwks:
            try:
                if isinstance(jwk, dict) and jwk.get("kty") != "oct" and jwk.get("use") in (None, "sig"):
                    keys.append((str(jwk.get("kid") or ""), key_from_jwk(jwk)))
            except ValueError:
                continue  # Unsupported key type.
        self._keys_by_source[index] = keys
        self._keys = [key for key_list in self._keys_by_source.values() for key in key_list]

    async def _get_json(self, url: str, client: HttpClient) -> Mapping[str, Any]:
        """Fetch a JSON object. Raises KeyFetchError on failure."""
        try:
            response = await self.product.fetch(client, url)
        except TransportError as error:
            raise KeyFetchError(str(error)) from None
        body = parse_object(response.body) if response.status == 200 else None
        if body is None:
            raise KeyFetchError(f"expected status 200 with a JSON object, got status {response.status}")
        return body
