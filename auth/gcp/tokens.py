"""Tokens for logins: identity tokens of Google, and those that a service account has signed itself."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from ...framework.clock import Clock
from ...framework.errors import InvalidRequest
from ...framework.records import dataclass
from ...framework.web_tokens import WebToken
from ..jwt.config import Config as Issuer
from ..jwt.keysets import KeySet
from .instances import Instance

_GOOGLE = ("https://accounts.google.com", "accounts.google.com")
_ACCOUNT = re.compile(r"[a-z0-9.-]{1,128}@[a-z0-9.-]{1,128}\.gserviceaccount\.com|[0-9]{10,30}")
_REMEMBERED = 100
_LONGEST = 3600  # seconds until a token expires
SKEW = 60  # seconds by which clocks may differ


@dataclass(frozen=True, slots=True)
class Token:
    """A verified token. ``account``: e-mail address or id of the service account. ``ends``: in seconds since the epoch.
    ``instance``: only in identity tokens of instances."""

    account: str
    ends: float
    by_google: bool
    instance: Instance | None


class Tokens:
    """Verifies tokens, with keys that are fetched from Google and cached."""

    def __init__(self, api: str, clock: Clock) -> None:
        self._api, self._clock = api, clock
        self._keys: dict[str, KeySet] = {}  # by the path of their URL

    async def close(self) -> None:
        for keys in self._keys.values():
            await keys.close()

    async def verify(self, text: str, role: str) -> Token:
        """Verify a token for the role ``role``. Raises InvalidRequest."""
        try:
            unverified = WebToken.parse(text).claims
        except ValueError:
            raise InvalidRequest("unable to parse signed JWT") from None
        by_google = unverified.get("iss") in _GOOGLE
        self._check(unverified, role)  # before keys are fetched for anybody
        account = str(unverified["sub"])
        if not _ACCOUNT.fullmatch(account):
            raise InvalidRequest("expected JWT to have 'sub' claim with service account id or email")
        path = "oauth2/v3/certs" if by_google else f"service_accounts/v1/jwk/{account}"
        found = await (await self._set(path)).verify(text)
        return Token(account, found["exp"], by_google, _instance(found) if by_google else None)

    def _check(self, found: Mapping[str, Any], role: str) -> None:
        now, audience = self._clock.time(), found.get("aud")
        starts, ends = found.get("nbf", 0), found.get("exp")
        if not isinstance(ends, int | float) or ends <= now - SKEW:
            raise InvalidRequest("JWT is expired or does not have proper 'exp' claim")
        if not isinstance(starts, int | float) or starts > now + SKEW:
            raise InvalidRequest("JWT is not valid yet")
        if ends > now + _LONGEST + SKEW:
            raise InvalidRequest(f"JWT must expire in {_LONGEST // 60} minutes")
        audiences = audience if isinstance(audience, list) else [audience]
        if not audiences or not all(str(each).lower().endswith(f"vault/{role}") for each in audiences):
            raise InvalidRequest(f"the JWT claim 'aud' must end in \"vault/{role}\"")
        if not isinstance(found.get("sub"), str):
            raise InvalidRequest("expected JWT to have 'sub' claim with service account id or email")

    async def _set(self, path: str) -> KeySet:
        keys = self._keys.get(path)
        if keys is None:
            issuer = Issuer(jwks_url=f"{self._api}/{path}", jwt_supported_algs=("RS256",))
            keys = self._keys[path] = KeySet(issuer, self._clock)
            if len(self._keys) > _REMEMBERED:
                await self._keys.pop(next(iter(self._keys))).close()
        return keys


def _instance(found: Mapping[str, Any]) -> Instance | None:
    """Return the instance that an identity token describes (format=full)."""
    google = found.get("google")
    compute = google.get("compute_engine") if isinstance(google, dict) else None
    if not isinstance(compute, dict):
        return None
    names = ("instance_id", "instance_name", "project_id", "project_number", "zone", "instance_creation_timestamp")
    id, name, project, number, zone, created = (str(compute.get(each, "")) for each in names)
    return Instance(id, name, project, number, zone, created) if id else None
