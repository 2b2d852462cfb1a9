"""Parses service account tokens, which are JWTs signed by the API server."""

from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any

from ...common.errors import LoginRefused
from ...common.records import record_class
from ...common.trust import public_keys
from ...framework.formats.web_tokens import WebToken
from .config import Config

_CLOCK_SKEW_SECONDS = 60.0
_MAX_NAME_LENGTH = 253  # Kubernetes' limit, in characters.
_ALGORITHMS = ["RS256", "RS384", "RS512", "ES256", "ES384", "ES512"]
_parsed_keys = lru_cache(100)(public_keys)
_LEGACY_CLAIM_PREFIX = "kubernetes.io/serviceaccount/"  # Used by legacy Secret-based tokens, which do not expire.


@record_class(frozen=True, slots=True)
class ServiceAccount:
    """The service account of a token. ``secret`` names the Secret that contains the token, if any."""

    namespace: str
    name: str
    uid: str
    audiences: Sequence[str] = ()
    secret: str = ""


def parse(token: str, config: Config, audience: str, now: float) -> ServiceAccount:
    """Parse a token and run all checks that do not need the API server. Raises LoginRefused if one fails."""
    claims = _parse_claims(token, config)
    for name in ("exp", "nbf"):
        if not isinstance(claims.get(name, 0), int | float):
            raise LoginRefused(f"the claim {name} is not a timestamp")
    if "exp" in claims and claims["exp"] <= now:
        raise LoginRefused("the token has expired")
    if claims.get("nbf", 0) > now + _CLOCK_SKEW_SECONDS:
        raise LoginRefused("the token is not valid yet")
    if config.issuer and not config.disable_iss_validation and claims.get("iss") != config.issuer:
        raise LoginRefused("the token has an unexpected issuer")
    audiences = claims.get("aud", [])
    audiences = [audiences] if isinstance(audiences, str) else audiences
    if not isinstance(audiences, list):
        raise LoginRefused("the claim aud is not a list")
    if audience and audience not in audiences:
        raise LoginRefused(f"the token's audience does not include {audience!r}")
    return _account_from_claims(claims, [str(value) for value in audiences])


def _parse_claims(token: str, config: Config) -> Mapping[str, Any]:
    """Return a token's claims, verifying its signature if ``pem_keys`` is set. Raises LoginRefused on failure."""
    try:
        parsed = WebToken.parse(token)
    except ValueError as error:
        raise LoginRefused(f"invalid service account token: {error}") from None
    if config.pem_keys:  # Otherwise only the API server verifies the signature.
        keys = (key for pem in config.pem_keys for key in _parsed_keys(pem))
        if not any(parsed.jws.is_signed_with(key, _ALGORITHMS) for key in keys):
            raise LoginRefused("the token is not signed by any key in pem_keys")
    return parsed.claims


def _account_from_claims(claims: Mapping[str, Any], audiences: Sequence[str]) -> ServiceAccount:
    """Return the service account named in the claims of a bound or legacy token. Raises LoginRefused if there is
    none.
    """
    bound = claims.get("kubernetes.io")
    if isinstance(bound, dict) and isinstance(account := bound.get("serviceaccount"), dict):
        names = bound.get("namespace"), account.get("name"), account.get("uid")
        secret = ""
    else:
        names = tuple(
            claims.get(_LEGACY_CLAIM_PREFIX + key)
            for key in ("namespace", "service-account.name", "service-account.uid")
        )  # type: ignore[assignment]
        secret = str(claims.get(_LEGACY_CLAIM_PREFIX + "secret.name", ""))
    namespace, name, uid = names
    if not (isinstance(namespace, str) and isinstance(name, str) and isinstance(uid, str) and namespace and name):
        raise LoginRefused("the token does not name a service account")
    if max(len(namespace), len(name)) > _MAX_NAME_LENGTH:  # The names are logged when a login is denied.
        raise LoginRefused(
            f"the service account name or namespace in the token is longer than {_MAX_NAME_LENGTH} characters"
        )
    return ServiceAccount(namespace, name, uid, audiences, secret)
