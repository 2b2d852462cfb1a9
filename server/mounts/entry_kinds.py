"""Classifies storage entries by their keys, for reports to operators. See ``layout.py`` for the keys."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final

_IN_NAMESPACE: Final = {
    "core/mounts": "secrets engines",
    "core/auth": "auth methods",
    "logical": "entries of secrets engines",
    "auth": "entries of auth methods",
    "identity/entity": "entities",
    "identity/group": "groups",
    "sys/policy": "policies",
    "sys/password": "password policies",
    "sys/token/id": "tokens",
    "sys/cubbyhole": "entries in cubbyholes",
    "sys/lease/id": "leases, with those of tokens",
}
_IN_CORE: Final = {
    "core/namespaces": "namespaces below the root",
    "core/audit/device": "audit devices",
    "core/webhooks/config": "webhooks",
}
_OTHER: Final = "other entries"
_KINDS: Final = _IN_CORE | _IN_NAMESPACE
_KEY: Final = re.compile(f"(?:({'|'.join(_IN_CORE)})|namespaces/[^/]+/({'|'.join(_IN_NAMESPACE)}))/")


def kind_of(key: str) -> str:
    """Return the category of the storage entry with this key, such as ``policies``."""
    match = _KEY.match(key)
    return _KINDS[match[1] or match[2]] if match else _OTHER


def ordered(counts: Mapping[str, int]) -> Iterable[tuple[str, int]]:
    """Return the nonzero counts by category, in a fixed order."""
    return [(kind, counts[kind]) for kind in (*_KINDS.values(), _OTHER) if counts.get(kind)]
