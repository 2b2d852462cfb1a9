"""The public keys that verify tokens. They are configured, or fetched from the issuer and cached."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from ...framework.clock import Clock
from ...framework.errors import InvalidRequest
from ...framework.http_client import HttpClient, TransportError
from ...framework.jsontext import object_in
from ...framework.offload import run_in_thread
from ...framework.server_files import NO_FILES, ServerFiles
from ...framework.trust import client_context, public_keys
from ...framework.web_tokens import Jws, WebToken, key_from_jwk
from ..refreshing import Refreshing
from .claims import invalid
from .products import known_as

if TYPE_CHECKING:
    from .config import Config

ALGORITHMS = ("RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512", "EdDSA")
"""All are asymmetric. HMAC is not allowed, since anybody could sign tokens with the public key as its secret."""
_KEPT_SECONDS = 300.0  # then the keys are fetched again, to remove withdrawn ones
_PAUSE_SECONDS = 10.0  # minimum time between fetches for unknown keys: anybody can send such tokens
_PATIENCE = 1.0  # how many seconds logins with a known key wait for newer keys
_MAX_INLINE_TOKEN_LENGTH = 4096  # characters; longer tokens are verified in a thread
_NO_KEY = "error verifying token signature: no known key successfully validated the token signature"


class Unreachable(InvalidRequest):
    """The issuer's keys cannot be fetched. The message contains the reason."""


class KeySet:
    """The keys for one configuration. ``own_issuer``: whether the issuer must have the name under which it is found.
    ``server_credentials`` and ``files``: see ``Context``."""

    def __init__(
        self, config: Config, clock: Clock, *, own_issuer: bool = True, server_credentials: bool = False,
        files: ServerFiles = NO_FILES,
    ) -> None:  # fmt: skip
        self.config = config
        self.issuer, self._own_issuer = config.bound_issuer, own_issuer
        self._clock = clock
        self._algorithms = config.jwt_supported_algs or ALGORITHMS
        trusted = config.jwks_ca_pem if config.jwks_url else config.oidc_discovery_ca_pem
        name = next(iter(config.override_allowed_server_names), "")
        self.client = HttpClient(trusted, server_name=name)
        self._pairs = [
            (pair["jwks_url"], HttpClient(pair.get("jwks_ca_pem", ""), server_name=name)) for pair in config.jwks_pairs
        ]
        self._sets: dict[int, Sequence[tuple[str, Any]]] = {}  # the last answer of each key set
        self.product = known_as(config.provider_config)(config, trusted, clock, files)
        self.product.server_credentials = server_credentials
        self.document: Mapping[str, Any] = {}
        self._keys: Sequence[tuple[str, Any]] = [
            ("", key) for pem in config.jwt_validation_pubkeys for key in parse_keys(pem)
        ]
        self._fixed = bool(self._keys)
        self._fetched = 0.0
        self._refreshing = Refreshing(clock, _PAUSE_SECONDS, _PATIENCE)

    async def close(self) -> None:
        await self._refreshing.close()
        await self.product.close()
        for client in (self.client, *(client for _, client in self._pairs)):
            await client.close()

    async def verify(self, token: str) -> Mapping[str, Any]:
        """Verify the signature of a token and return its claims. Raises InvalidRequest."""
        try:
            parsed = WebToken.parse(token)
        except ValueError as error:
            raise invalid(str(error)) from None
        if parsed.jws.header.get("alg") not in self._algorithms:
            raise invalid(_NO_KEY)
        if not self._fixed and abs(self._clock.time() - self._fetched) > _KEPT_SECONDS:
            await self._refresh()
        if await self._is_signed(parsed.jws):
            return parsed.claims
        if not self._fixed:
            await self._refresh(needed=True)  # the issuer may have a new key
            if await self._is_signed(parsed.jws):
                return parsed.claims
        raise invalid(_NO_KEY)

    async def _is_signed(self, token: Jws) -> bool:
        """Like ``_knows``. Verifies in a thread if that takes longer than waking one, which is not so with RSA,
        unless the token is long: PyJWT decodes it again for each key, which takes milliseconds at the maximum size."""
        if token.header["alg"].startswith(("RS", "PS")) and len(token.compact) <= _MAX_INLINE_TOKEN_LENGTH:
            return self._knows(token)
        return await run_in_thread(self._knows, token)

    def _knows(self, token: Jws) -> bool:
        """Return whether one of the keys has signed the token."""
        wanted = token.header.get("kid")
        candidates = (key for kid, key in self._keys if not kid or wanted in (None, kid))
        return any(token.is_signed_with(key, self._algorithms) for key in candidates)

    async def _refresh(self, *, needed: bool = False) -> None:
        """Fetch the keys if there are none, or if they may have changed. ``needed``: no known key fits. Raises
        InvalidRequest if there are still none."""
        usable = bool(self._keys) or self._fetched > 0
        problem = await self._refreshing.refresh(self.fetch, usable=usable, needed=needed)
        if problem and not self._keys:
            raise invalid(f"the keys of the issuer cannot be fetched: {problem}")

    async def discovered(self) -> Mapping[str, Any]:
        """Return the discovery document of the issuer. Raises InvalidRequest."""
        if not self.document:
            await self._refresh(needed=True)
        if not self.document:
            raise InvalidRequest("the discovery document of the provider cannot be fetched")
        return self.document

    async def fetch(self) -> None:
        """Fetch the keys of the issuer, unless the configuration contains them. If there are several key sets, all that
        answer are used. Raises Unreachable if one does not."""
        if self._fixed:
            return
        sources = self._pairs or [(await self._place(), self.client)]
        fetching = (self._fetch_set(number, *source) for number, source in enumerate(sources))
        for problem in await asyncio.gather(*fetching, return_exceptions=True):
            if problem is not None:
                raise problem
        self._fetched = self._clock.time()

    async def _place(self) -> str:
        """Return the URL of the key set, which the discovery document may name. Raises Unreachable."""
        config = self.config
        url = config.jwks_url
        if not url:
            base = config.oidc_discovery_url.rstrip("/")
            document = await self._json(f"{base}/.well-known/openid-configuration", self.client)
            issuer, url = document.get("issuer"), document.get("jwks_uri") or ""
            strange = self._own_issuer and str(issuer).rstrip("/") != base
            if not isinstance(url, str) or not isinstance(issuer, str) or strange:
                raise Unreachable("the discovery document is of another issuer, or names no jwks_uri")
            self.document, self.issuer = document, config.bound_issuer or issuer
        return url

    async def _fetch_set(self, number: int, url: str, client: HttpClient) -> None:
        found = (await self._json(url, client)).get("keys")
        if not isinstance(found, list):
            raise Unreachable("the answer is not a key set")
        keys = []
        for each in found:
            try:
                if isinstance(each, dict) and each.get("kty") != "oct" and each.get("use") in (None, "sig"):
                    keys.append((str(each.get("kid") or ""), key_from_jwk(each)))
            except ValueError:
                continue  # an unsupported key type
        self._sets[number] = keys
        self._keys = [key for each in self._sets.values() for key in each]

    async def _json(self, url: str, client: HttpClient) -> Mapping[str, Any]:
        try:
            response = await self.product.fetch(client, url)
        except TransportError as error:
            raise Unreachable(str(error)) from None
        answer = object_in(response.body) if response.status == 200 else None
        if answer is None:
            raise Unreachable(f"status {response.status}, and no JSON object")
        return answer


def parse_keys(pem: str) -> Sequence[Any]:
    """Parse public keys or certificates in PEM. Raises InvalidRequest."""
    try:
        return public_keys(pem)
    except ValueError:
        raise InvalidRequest("error parsing public key: data does not contain any valid public keys") from None


def check_certificates(pem: str) -> None:
    """Raise InvalidRequest if ``pem`` does not contain CA certificates."""
    try:
        client_context(pem)
    except ssl.SSLError:
        raise InvalidRequest("the CA certificates are not PEM") from None
