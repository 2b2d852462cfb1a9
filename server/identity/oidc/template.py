"""Claim templates: JSON with directives, such as ``{"name": {{identity.entity.name}}}``.

Each directive is replaced by a complete JSON value, which is empty if the entity has no such value.
"""

from collections.abc import Mapping
from typing import Any, Final

from ....common.errors import InvalidRequest
from ....framework.formats import jsontext
from ....framework.wire import parse_duration
from ..store.records import Entity, Profile

RESERVED_CLAIMS: Final = ("iat", "aud", "exp", "iss", "sub", "namespace", "nonce", "auth_time", "at_hash", "c_hash")
"""Claims that the server sets itself, as Vault lists them in its error message."""
_EMPTY_PROFILE: Final = Profile.of(Entity("", "", 0, 0), {}, ())


def check(template: str) -> None:
    """Raise InvalidRequest if a template is invalid or sets a reserved claim."""
    claims = _parse(template, _EMPTY_PROFILE, 0)
    for claim in RESERVED_CLAIMS:
        if claim in claims:
            raise InvalidRequest(f'top level key "{claim}" not allowed. Restricted keys: {", ".join(RESERVED_CLAIMS)}')


def claims_of(template: str) -> dict[str, Any]:
    """Return the claims that a template sets, rendered for an empty entity. Raises InvalidRequest if the template is
    invalid.
    """
    return render(template, _EMPTY_PROFILE, 0)


def render(template: str, identity: Profile, now: float) -> dict[str, Any]:
    """Render a template for an entity and return the claims. ``now`` is in seconds since the epoch.

    Reserved claims are omitted. ``check`` does not see all of them, because a directive can also be a claim's name.
    Raises InvalidRequest if the template is invalid.
    """
    claims = _parse(template, identity, now)
    return {name: value for name, value in claims.items() if name not in RESERVED_CLAIMS}


def _parse(template: str, identity: Profile, now: float) -> dict[str, Any]:
    if not template.strip():
        return {}
    first, *rest = template.split("{{")
    rendered = [first]
    for part in rest:
        directive, closed, plain_text = part.partition("}}")
        if not closed:
            raise InvalidRequest("error parsing template: unbalanced templating characters")
        rendered += jsontext.dumps(_evaluate_directive(directive.strip(), identity, now)).decode(), plain_text
    try:
        claims = jsontext.loads("".join(rendered).encode())
    except ValueError as error:
        raise InvalidRequest(f"error parsing template JSON: {error}") from None
    if not isinstance(claims, dict):
        raise InvalidRequest("error parsing template JSON: it must be an object")
    return claims


def _evaluate_directive(directive: str, identity: Profile, now: float) -> Any:
    """Evaluate one template directive. Raises InvalidRequest if it is unknown or malformed."""
    match directive.split("."):
        case ["time", "now"]:
            return int(now)
        case ["time", "now", "plus" | "minus" as way, *duration] if any(duration):
            try:
                seconds = int(parse_duration(".".join(duration)))
            except ValueError as error:
                raise InvalidRequest(f"error parsing template: {error}") from None
            return int(now) + (seconds if way == "plus" else -seconds)
        case ["identity", "entity", "groups", "ids"]:
            return sorted(group.id for group in identity.groups)
        case ["identity", "entity", "groups", "names"]:
            return sorted(group.name for group in identity.groups)
        case ["identity", "entity", "id"]:
            return identity.id
        case ["identity", "entity", "name"]:
            return identity.name
        case ["identity", "entity", "metadata", *key]:
            return _metadata(identity.metadata, key)
        case ["identity", "entity", "aliases", accessor, "id" | "name" as field]:
            alias = identity.aliases.get(accessor)
            return getattr(alias, field) if alias else ""
        case ["identity", "entity", "aliases", accessor, "metadata" | "custom_metadata" as field, *key]:
            alias = identity.aliases.get(accessor)
            return _metadata(getattr(alias, field) if alias else {}, key)
    raise InvalidRequest("error parsing template: no value could be found for one of the template directives")


def _metadata(metadata: Mapping[str, str], key: list[str]) -> Any:
    """Return the metadata value for the dot-joined ``key``, or all metadata if ``key`` is empty."""
    return metadata.get(".".join(key), "") if key else dict(metadata)
