"""Pure functions that validate the claims of a JWT and extract login data from them."""

import hashlib
import re
from collections.abc import Mapping, Sequence
from typing import Any

import orjson

from ...common.errors import InvalidRequest
from ...common.formats.globs import matches
from ...framework.formats.base64text import encode_urlsafe
from ...framework.leniency import is_compared_with_vault, vault_would_reject

Claims = Mapping[str, Any]

_DEFAULT_SKEW_SECONDS, _DEFAULT_LEEWAY_SECONDS = 60, 150
"""In seconds: the allowed clock skew, and the lifetime of a token without ``exp``. Both are Vault's defaults."""
_MISSING = object()
_EXPRESSION = re.compile(r"\{\{([^{}]*)\}\}")
_FIELD = re.compile(r"\s*((?:\.\w+)+)\s*")


def check_times(claims: Claims, now: float, skew: int, expiration: int, not_before: int) -> None:
    """Raise InvalidRequest unless the token is valid at ``now``.

    ``skew``, ``expiration`` and ``not_before`` are leeways in seconds. 0 selects the default, and a negative value
    disables the leeway.
    """
    issued, valid_from, expires_at = _time_claim(claims, "iat"), _time_claim(claims, "nbf"), _time_claim(claims, "exp")
    if not (issued or valid_from or expires_at):
        raise invalid_token("no issued at (iat), not before (nbf), or expiration time (exp) claims in token")
    leeway = _effective_leeway(skew, _DEFAULT_SKEW_SECONDS)
    if not expires_at:
        expires_at = max(issued, valid_from) + _effective_leeway(expiration, _DEFAULT_LEEWAY_SECONDS)
    if not valid_from:
        valid_from = issued or expires_at - _effective_leeway(not_before, _DEFAULT_LEEWAY_SECONDS)
    if now >= expires_at + leeway:
        raise invalid_token("invalid expiration time (exp) claim: token is expired")
    if valid_from > now + leeway:
        raise invalid_token("invalid not before (nbf) claim: token not yet valid")
    if issued > now + leeway:
        raise invalid_token("invalid issued at (iat) claim: token issued in the future")


def check_access_token_hash(claims: Claims, access_token: str, algorithm: str) -> None:
    """Record that Vault would reject an ID token whose ``at_hash`` is wrong (OpenID Connect Core 3.1.3.8).

    The check is optional, because both tokens arrive in one response from the provider. EdDSA has no such hash.
    """
    claimed = claims.get("at_hash")
    if not (claimed and is_compared_with_vault() and algorithm[2:] in ("256", "384", "512")):
        return
    digest = hashlib.new(f"sha{algorithm[2:]}", access_token.encode()).digest()
    if str(claimed).rstrip("=") != encode_urlsafe(digest[: len(digest) // 2]):
        vault_would_reject("the ID token's at_hash does not match the access token")


def check_login_time(claims: Claims, now: float, max_age: int) -> None:
    """Raise InvalidRequest if the user authenticated at the issuer more than ``max_age`` seconds ago.

    This checks ``auth_time`` (OpenID Connect Core 3.1.3.7). A ``max_age`` of 0 disables the check.
    """
    auth_time = claims.get("auth_time")
    if max_age and not (isinstance(auth_time, int | float) and now - max_age - _DEFAULT_SKEW_SECONDS <= auth_time):
        raise invalid_token("the auth_time claim is missing, or is older than the role's max_age allows")


def check_audience(claims: Claims, expected: Sequence[str]) -> None:
    """Raise InvalidRequest unless the token has one of the ``expected`` audiences. If ``expected`` is empty, the token
    must not have an audience."""
    audiences = claims.get("aud") or []
    audiences = [audiences] if isinstance(audiences, str) else audiences
    if not expected:
        if audiences:
            raise InvalidRequest("audience claim found in JWT but no audiences bound to the role")
    elif not isinstance(audiences, list) or not any(audience in expected for audience in audiences):
        raise invalid_token("invalid audience (aud) claim: audience claim does not match any expected audience")


def check_authorized_party(claims: Claims, client_id: str) -> None:
    """Raise InvalidRequest if the ID token was issued to another client (``azp``, OpenID Connect Core 3.1.3.7). The
    claim may be missing if there is only one audience."""
    audiences = claims.get("aud")
    several = isinstance(audiences, list) and len(audiences) > 1
    if ("azp" in claims or several) and claims.get("azp") != client_id:
        raise invalid_token("invalid authorized party (azp) claim")


def check_bound(claims: Claims, bound: Mapping[str, Any], *, globs: bool) -> None:
    """Raise InvalidRequest unless each claim in ``bound`` has an allowed value. ``globs`` enables ``*`` wildcards."""
    for name, allowed in bound.items():
        value = find_claim(claims, name)
        if value is _MISSING:
            raise InvalidRequest(f'error validating claims: claim "{name}" is missing')
        values = value if isinstance(value, list) else [value]
        allowed_values = allowed if isinstance(allowed, list) else [allowed]
        # Vault compares strings and booleans, and a whole number unless it is in a list.
        if not isinstance(value, str | int) and not (isinstance(value, float) and value.is_integer()):
            comparable = [item for item in values if isinstance(item, str | bool)]
            if not any(_is_allowed_value(item, allowed_values, globs=globs) for item in comparable):
                vault_would_reject("a bound claim is an object, a fraction or a list of numbers")
        if not any(_is_allowed_value(item, allowed_values, globs=globs) for item in values):
            raise InvalidRequest(
                f'error validating claims: claim "{name}" does not match any associated bound claim values'
            )


def get_user(claims: Claims, name: str, *, pointer: bool) -> str:
    """Return the claim that identifies the user. If ``pointer`` is true, ``name`` may be a JSON pointer.

    Raises InvalidRequest unless the claim is a non-empty string.
    """
    value = find_claim(claims, name) if pointer else claims.get(name, _MISSING)
    if value is _MISSING:
        raise InvalidRequest(f'claim "{name}" not found in token')
    if not isinstance(value, str) or not value:
        raise InvalidRequest(f'claim "{name}" could not be converted to string')
    return value


def has_claim(claims: Claims, name: str) -> bool:
    """Return whether a claim, given by its name or by a JSON pointer, is present and not null."""
    return claims.get(name) is not None or find_claim(claims, name) is not _MISSING


def omits_groups(claims: Claims, name: str) -> bool:
    """Return whether the issuer left the groups out of the token because there are too many (group overage)."""
    names = claims.get("_claim_names")  # OpenID Connect Core 5.6.2
    return (isinstance(names, dict) and name.removeprefix("/") in names) or str(
        claims.get("hasgroups")
    ).lower() == "true"


def get_groups(claims: Claims, name: str) -> list[str] | None:
    """Return the user's group names, or None if the claim is absent, as it often is for users without groups.

    Raises InvalidRequest if the groups were omitted because of overage, or are not strings.
    """
    value = find_claim(claims, name)
    if value is _MISSING:
        if omits_groups(claims, name):
            raise InvalidRequest(
                "failed to fetch groups: the user is in too many groups to list in the token. With Azure "
                'AD, set provider_config to {"provider": "azure"}'
            )
        return None
    values = value if isinstance(value, list) else [value]
    for group in values:
        if not isinstance(group, str):
            raise InvalidRequest(f"value {str(group)[:64]} in groups claim could not be parsed as string")
    return values


def lacks_groups(claims: Claims, other: Claims, name: str) -> bool:
    """Return whether the groups claim of ``other`` has a group that the one in ``claims`` does not have."""

    def group_names(source: Claims) -> set[str]:
        value = find_claim(source, name)
        return {group for group in (value if isinstance(value, list) else [value]) if isinstance(group, str)}

    return not group_names(other) <= group_names(claims)


def map_metadata(claims: Claims, mappings: Mapping[str, str]) -> dict[str, str]:
    """Return login metadata from claims. ``mappings`` maps each claim to a metadata key.

    Missing claims are skipped, and values that are not strings are encoded as JSON.
    """
    result = {}
    for claim, name in mappings.items():
        value = find_claim(claims, claim)
        if value is _MISSING:
            continue
        vault_would_reject("a claim in claim_mappings is not a string", when=not isinstance(value, str))
        result[name] = value if isinstance(value, str) else orjson.dumps(value).decode()
    return result


def render_template(template: str, claims: Claims) -> str:
    """Replace each ``{{ .claim }}`` in ``template`` with its value. Raises InvalidRequest unless that is a string."""

    def value(expression: re.Match[str]) -> str:
        name = _FIELD.fullmatch(expression[1])
        claim = None if name is None else find_claim(claims, name[1].replace(".", "/"))
        if not isinstance(claim, str):
            raise InvalidRequest(
                f"invalid policy name template: {expression[0][:64]} must refer to a string claim in the JWT"
            )
        return claim

    return _EXPRESSION.sub(value, template)


def template_pattern(template: str) -> str:
    """Return a glob pattern that matches every result of ``render_template``."""
    return _EXPRESSION.sub("*", template)


def check_template(template: str) -> None:
    """Raise InvalidRequest if ``template`` contains an expression that ``render_template`` does not support."""
    rest = _EXPRESSION.sub(lambda match: match[0] if _FIELD.fullmatch(match[1]) is None else " ", template)
    start = rest.find("{{")
    if start >= 0:
        unsupported = rest[start : start + 64].partition("}}")
        raise InvalidRequest(f"{''.join(unsupported[:2])} is not supported in token_policies: use {{{{ .claim }}}}")


def find_claim(claims: Claims, name: str) -> Any:
    """Return the value of a claim, by its name or by a JSON pointer (RFC 6901), or ``_MISSING``. A claim that is null
    counts as missing."""
    parts = [name]
    if name.startswith("/"):
        parts = [part.replace("~1", "/").replace("~0", "~") for part in name[1:].split("/")]
    value: Any = claims
    for part in parts:
        if isinstance(value, dict) and part in value:
            value = value[part]
        elif isinstance(value, list) and part.isascii() and part.isdigit() and int(part) < len(value):
            value = value[int(part)]
        else:
            return _MISSING
    return _MISSING if value is None else value


def invalid_token(reason: str) -> InvalidRequest:
    """Return the error for a token that fails validation."""
    return InvalidRequest(f"error validating token: {reason}")


def _time_claim(claims: Claims, name: str) -> float:
    """Return a timestamp claim, or 0 if it is absent. Raises InvalidRequest if it is not a number."""
    value = claims.get(name)
    if not value:  # Some issuers send an empty value for a claim that they do not set.
        vault_would_reject(f"the claim {name} is not a timestamp", when=value is False or value not in (None, 0))
        return 0
    if not isinstance(value, int | float) or isinstance(value, bool):
        raise invalid_token(f"the claim {name} is not a timestamp")
    return value


def _effective_leeway(seconds: int, default: int) -> int:
    """Return the effective leeway: ``default`` for 0, and 0 for a negative setting."""
    return default if seconds == 0 else max(seconds, 0)


def _is_allowed_value(value: Any, allowed: Sequence[Any], *, globs: bool) -> bool:
    """Return whether a claim value equals, or with ``globs`` matches, an allowed value. Booleans never equal
    numbers.
    """
    if globs:
        return isinstance(value, str) and matches(value, [str(candidate) for candidate in allowed])
    return any(value == candidate and isinstance(value, bool) == isinstance(candidate, bool) for candidate in allowed)
