"""Verifies login JWTs: identity tokens signed by Google, and tokens signed by a service account."""

import re
from collections.abc import Mapping
from typing import Any

from ...common.clock import Clock
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.formats.web_tokens import WebToken
from ..jwt.claims import invalid_token
from ..jwt.config import Config as Issuer
from ..jwt.keysets import KeyFetchError, KeySet
from .instances import Instance

_GOOGLE_ISSUERS = ("https://accounts.google.com", "accounts.google.com")
_ACCOUNT = re.compile(r"[a-z0-9.-]{1,128}@[a-z0-9.-]{1,128}\.gserviceaccount\.com|[0-9]{10,30}")
_KEY_SET_CACHE_SIZE = 100
_MAX_JWT_EXP_SECONDS = 3600
CLOCK_SKEW_SECONDS = 60


@record_class(frozen=True, slots=True)
class Token:
    """A verified login JWT.

    ``account`` is the email address or ID of the service account, and ``expires_at`` is a Unix time. ``instance`` is
    set only for instance identity tokens.
    """

    account: str
    expires_at: float
    by_google: bool
    instance: Instance | None


class TokenVerifier:
    """Verifies login JWTs with public keys that are fetched from Google. Only Google's own keys are cached."""

    def __init__(self, api: str, clock: Clock) -> None:
        self._api, self._clock = api, clock
        self._keys: dict[str, KeySet] = {}  # By URL path.

    async def close(self) -> None:
        for keys in self._keys.values():
            await keys.close()

    async def verify(self, text: str, role: str) -> Token:
        """Verify a JWT that is presented for ``role``. Raises InvalidRequest if it is invalid."""
        try:
            unverified = WebToken.parse(text).claims
        except ValueError:
            raise InvalidRequest("unable to parse signed JWT") from None
        by_google = unverified.get("iss") in _GOOGLE_ISSUERS
        self._check_claims(unverified, role)  # Checked first, so that invalid tokens do not trigger key fetches.
        account = str(unverified["sub"])
        if not _ACCOUNT.fullmatch(account):
            raise InvalidRequest("expected JWT to have 'sub' claim with service account id or email")
        path = "oauth2/v3/certs" if by_google else f"service_accounts/v1/jwk/{account}"
        keys = await self._get_key_set(path)
        if not by_google:  # Deleting a service account's key is how a leak is ended, so no cached key may count.
            try:
                await keys.fetch()
            except KeyFetchError as error:
                raise invalid_token(f"the keys of the issuer cannot be fetched: {error}") from None
        claims = await keys.verify(text)
        return Token(account, claims["exp"], by_google, _parse_instance(claims) if by_google else None)

    def _check_claims(self, claims: Mapping[str, Any], role: str) -> None:
        """Raise InvalidRequest unless the ``exp``, ``nbf``, ``aud`` and ``sub`` claims are valid for ``role``."""
        now, audience = self._clock.time(), claims.get("aud")
        not_before, expires_at = claims.get("nbf", 0), claims.get("exp")
        if not isinstance(expires_at, int | float) or expires_at <= now - CLOCK_SKEW_SECONDS:
            raise InvalidRequest("JWT is expired or does not have proper 'exp' claim")
        if not isinstance(not_before, int | float) or not_before > now + CLOCK_SKEW_SECONDS:
            raise InvalidRequest("JWT is not valid yet")
        if expires_at > now + _MAX_JWT_EXP_SECONDS + CLOCK_SKEW_SECONDS:
            raise InvalidRequest(f"JWT must expire in {_MAX_JWT_EXP_SECONDS // 60} minutes")
        audiences = audience if isinstance(audience, list) else [audience]
        if not audiences or not all(str(value).lower().endswith(f"vault/{role}") for value in audiences):
            raise InvalidRequest(f"the JWT claim 'aud' must end in \"vault/{role}\"")
        if not isinstance(claims.get("sub"), str):
            raise InvalidRequest("expected JWT to have 'sub' claim with service account id or email")

    async def _get_key_set(self, path: str) -> KeySet:
        """Return the cached key set for a URL path, creating it and evicting the oldest if necessary."""
        keys = self._keys.get(path)
        if keys is None:
            issuer = Issuer(jwks_url=f"{self._api}/{path}", jwt_supported_algs=("RS256",))
            keys = self._keys[path] = KeySet(issuer, self._clock)
            if len(self._keys) > _KEY_SET_CACHE_SIZE:
                await self._keys.pop(next(iter(self._keys))).close()
        return keys


def _parse_instance(claims: Mapping[str, Any]) -> Instance | None:
    """Return the instance that an identity token describes (format=full)."""
    google = claims.get("google")
    compute = google.get("compute_engine") if isinstance(google, dict) else None
    if not isinstance(compute, dict):
        return None
    names = ("instance_id", "instance_name", "project_id", "project_number", "zone", "instance_creation_timestamp")
    id, name, project, number, zone, created = (str(compute.get(claim, "")) for claim in names)
    return Instance(id, name, project, number, zone, created) if id else None
