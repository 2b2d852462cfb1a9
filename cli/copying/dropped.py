"""Finds the settings that the new server does not keep, and decides which of them restrict access.

Servers ignore fields that they do not know, often without a warning. Their OpenAPI documents predict this, and reading
the object back shows it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from ...framework.adoption import restricts
from ...server.apply.compare import same
from ...server.apply.description import Description

Fields = Mapping[str, Mapping[str, Any]]

_RESTRICTING_WORD: Final = re.compile(
    r"cidrs?|deny|disabled|disallow(ed)?|enforce|expiration|limit|lockout|max|mfa|min|no|ocsp|only|require|strictly"
    r"|threshold|ttl|uses|verify"
)
_OPERATIONAL_WORDS: Final = frozenset({"backoff", "cache", "cas", "entries", "retries", "retry", "versions"})
"""Limits with these words in their names concern how the server works. Nobody gains access without them."""
_DEFAULTS_TO: Final = {"revoked_safety_buffer": "safety_buffer"}
"""Settings whose default is the value of another one."""
_NO_LIMIT: Final = "permit"  # for example in not_after_bound of roles for certificates
_SLASHES: Final = "allow_slashes_in_identity_templates"
_FREE_TEXT_TEMPLATE: Final = re.compile(r"\{\{(?![^}]*\.id\s*\}\})")  # an ID never contains a slash


def is_restriction(name: str, value: Any) -> bool:
    """Check whether an object would allow more without this setting, judging by its name."""
    if name.startswith("allow_"):
        return value is False
    words = name.split("_")
    return _OPERATIONAL_WORDS.isdisjoint(words) and (restricts(name) or any(map(_RESTRICTING_WORD.fullmatch, words)))


def described_fields(description: Description | None, path: str, data: Mapping[str, Any]) -> Fields:
    """Return the fields that a server accepts at ``path``, or nothing if that is not known.

    OpenBao describes some paths with the fields of others, so a description counts only if it has at least half of the
    fields that are set in ``data``."""
    if description is None:
        return {}
    wanted = {name for name, value in data.items() if name not in ("name", _SLASHES) and not _is_empty(value)}
    parent, _, last = path.rpartition("/")
    for template in (path, f"{description.template(parent)}/{last}", description.template(path)):
        fields = description.fields(template)
        if wanted and len(wanted - fields.keys()) <= len(wanted) // 2:
            return fields
    return {}


def settings_in_effect(data: Mapping[str, Any], source_fields: Fields) -> dict[str, Any]:
    """Return the part of ``data`` whose loss would matter: what is writable on the old server, and not at its default.
    A security check that is on by default matters too."""
    settings = {}
    for name, value in data.items():
        if name == _SLASHES:
            matters = value is False and _FREE_TEXT_TEMPLATE.search(data.get("policy", "")) is not None
        elif name == "name" or (source_fields and name not in source_fields):
            matters = False
        else:
            default = data.get(_DEFAULTS_TO.get(name, ""), source_fields.get(name, {}).get("default"))
            is_check = value is True and is_restriction(name, value)
            matters = not _is_empty(value) and (is_check or not (same(value, default) or same(default, value)))
        if matters:
            settings[name] = value
    return settings


def unknown(settings: Mapping[str, Any], shown: Mapping[str, Any], target_fields: Fields) -> set[str]:
    """Return the settings that the new server neither shows nor describes. It may describe one that it never shows."""
    return settings.keys() - shown.keys() - target_fields.keys()


def not_applied(data: Mapping[str, Any], shown: Mapping[str, Any]) -> set[str]:
    """Return the fields that the new server shows after the write, but with less effect than they were written with."""
    return {name for name, value in data.items() if name in shown and _is_weaker(name, value, shown[name])}


def _is_weaker(name: str, written: Any, shown: Any) -> bool:
    # Other differences are the server's own spelling of the value, such as lower case or another time format.
    if same(written, shown):
        return False
    if _is_empty(written):
        return written is False and shown is True and is_restriction(name, written)
    if isinstance(written, list) and isinstance(shown, list):
        return len(shown) < len({str(each).lower() for each in written})
    if isinstance(written, int | float) and isinstance(shown, int | float):
        return True
    return _is_empty(shown)


def _is_empty(value: Any) -> bool:
    return same(value, None) or value == _NO_LIMIT
