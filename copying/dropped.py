"""Detects the settings that the new server does not keep, and decides which of them restrict access.

Servers ignore unknown fields, often without a warning. The OpenAPI document predicts this, and reading the object back
confirms it.
"""

import re
from collections.abc import Mapping
from typing import Any, Final

from ..framework.adoption import is_restriction as restricts
from ..server.apply.api_schema import ApiSchema
from ..server.apply.compare import is_equivalent

Fields = Mapping[str, Mapping[str, Any]]

_RESTRICTING_WORD: Final = re.compile(
    r"cidrs?|deny|disabled|disallow(ed)?|enforce|expiration|limit|lockout|max|mfa|min|no|ocsp|only|require|strictly"
    r"|threshold|ttl|uses|verify"
)
_OPERATIONAL_WORDS: Final = frozenset({"backoff", "cache", "cas", "entries", "retries", "retry", "versions"})
"""Limits with these words in their names are operational. Losing them does not widen anyone's access."""
_DEFAULT_SOURCES: Final = {"revoked_safety_buffer": "safety_buffer"}
"""Maps a setting to the setting whose value is its default."""
_NO_LIMIT: Final = "permit"  # e.g. in not_after_bound of PKI roles
_ALLOW_SLASHES_FIELD: Final = "allow_slashes_in_identity_templates"
_FREE_TEXT_TEMPLATE: Final = re.compile(r"\{\{(?![^}]*\.id\s*\}\})")  # an ID never contains a slash


def is_restriction(name: str, value: Any) -> bool:
    """Return whether an object would allow more without this setting, judging mainly by its name."""
    if name.startswith("allow_"):
        return value is False
    words = name.split("_")
    return _OPERATIONAL_WORDS.isdisjoint(words) and (restricts(name) or any(map(_RESTRICTING_WORD.fullmatch, words)))


def described_fields(description: ApiSchema | None, path: str, data: Mapping[str, Any]) -> Fields:
    """Return the fields that the OpenAPI document lists for ``path``, or an empty mapping if they are unknown.

    OpenBao documents some paths with the fields of others, so a schema is used only if it has at least half of the
    fields that are set in ``data``.
    """
    if description is None:
        return {}
    set_fields = {
        name for name, value in data.items() if name not in ("name", _ALLOW_SLASHES_FIELD) and not _is_empty(value)
    }
    parent, _, last = path.rpartition("/")
    for template in (path, f"{description.template(parent)}/{last}", description.template(path)):
        fields = description.fields(template)
        if set_fields and len(set_fields - fields.keys()) <= len(set_fields) // 2:
            return fields
    return {}


def settings_in_effect(data: Mapping[str, Any], source_fields: Fields) -> dict[str, Any]:
    """Return the settings in ``data`` whose loss would matter: those that are writable and not at their default.

    An enabled security check is included even if it is on by default.
    """
    settings = {}
    for name, value in data.items():
        if name == _ALLOW_SLASHES_FIELD:
            matters = value is False and _FREE_TEXT_TEMPLATE.search(data.get("policy", "")) is not None
        elif name == "name" or (source_fields and name not in source_fields):
            matters = False
        else:
            default = data.get(_DEFAULT_SOURCES.get(name, ""), source_fields.get(name, {}).get("default"))
            is_check = value is True and is_restriction(name, value)
            matters = not _is_empty(value) and (
                is_check or not (is_equivalent(value, default) or is_equivalent(default, value))
            )
        if matters:
            settings[name] = value
    return settings


def unsupported_fields(settings: Mapping[str, Any], actual: Mapping[str, Any], target_fields: Fields) -> set[str]:
    """Return the settings that are neither in the new server's response (``actual``) nor in its OpenAPI schema.

    The schema is consulted because some fields are write-only.
    """
    return settings.keys() - actual.keys() - target_fields.keys()


def extra_settings(source: Mapping[str, Any], actual: Mapping[str, Any], *schemas: Fields) -> list[str]:
    """Return the settings that only the new server's object (``actual``) has. Servers omit some that are cleared.

    A field counts only if it is writable, and not at its default, in the ``schemas`` of both servers.
    """
    return sorted(
        name
        for name in actual.keys() - source.keys() - {"name"}
        if not _is_empty(actual[name])
        and all(name in fields and not is_equivalent(fields[name].get("default"), actual[name]) for fields in schemas)
    )


def weakened_fields(data: Mapping[str, Any], actual: Mapping[str, Any]) -> set[str]:
    """Return the fields whose value as read back (``actual``) has less effect than the value that was written."""
    return {name for name, value in data.items() if name in actual and _is_weaker(name, value, actual[name])}


def _is_weaker(name: str, written: Any, actual: Any) -> bool:
    """Return whether a value was lost or changed in substance by the server, rather than only normalized."""
    # Differences not handled below are the server's normalization, such as lower case or another time format.
    if is_equivalent(written, actual):
        return False
    if _is_empty(written):
        return written is False and actual is True and is_restriction(name, written)
    if isinstance(written, list) and isinstance(actual, list):
        return len(actual) < len({str(item).lower() for item in written})
    if isinstance(written, int | float) and isinstance(actual, int | float):
        return True
    return _is_empty(actual)


def _is_empty(value: Any) -> bool:
    return is_equivalent(value, None) or value == _NO_LIMIT
