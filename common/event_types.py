"""The types of the built-in events. Tests compare the code that sends them, and the manual, with this list."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from .formats.globs import matches

_CREDENTIALS: Final = "creds-create creds-create-fail"
_ROTATE: Final = "rotate rotate-fail"
_ROOT_ROTATE: Final = "root-rotate root-rotate-fail"


def _changes(*objects: str) -> str:
    return " ".join(f"{name}-{change}" for name in objects for change in ("create", "update", "delete"))


_ENGINE: Final = f"{_CREDENTIALS} {_changes('role')} config-write"
_ACCOUNTS: Final = f"static-creds-create static-creds-create-fail {_ROTATE} {_ROOT_ROTATE} {_changes('static-role')}"
_NAMES_BY_PREFIX: Final = {
    "kv-v1": "write delete",
    "kv-v2": "data-write data-patch data-delete delete undelete destroy metadata-write metadata-patch metadata-delete "
    "restore config-write expires",
    "database": f"{_ENGINE} {_ACCOUNTS} config-delete reset reload-connection reload",
    "ldap": f"{_ENGINE} {_ACCOUNTS} config-delete library-check-out library-check-in library-check-in-fail",
    "aws": f"{_ENGINE} {_ROTATE}",
    "azure": f"{_ENGINE} {_ROTATE} config-delete",
    "gcp": f"key-create key-create-fail {_changes('roleset', 'static-account', 'impersonated-account')} roleset-rotate "
    "roleset-rotate-key static-account-rotate-key config-write",
    "kubernetes": f"{_ENGINE} config-delete",
    "rabbitmq": f"{_ENGINE} {_ROOT_ROTATE}",
    "consul": _ENGINE,
    "nomad": _ENGINE,
    "lease": "issued renewed revoked expired",
    "applied": "change drift failure deletion",
    "storage": "problem resolved",
    "server": "problem resolved",
    "anomaly": "rate path refusals network",
}
EVENT_TYPES: Final = tuple(f"{prefix}/{name}" for prefix, names in _NAMES_BY_PREFIX.items() for name in names.split())
_MAX_PATTERNS: Final = 100


def event_types_warning(patterns: Sequence[str]) -> str:
    """Return the end of a sentence about the first pattern that matches no built-in type, or ""."""
    for pattern in patterns[:_MAX_PATTERNS]:
        if not any(matches(name, (pattern,)) for name in EVENT_TYPES):
            from difflib import get_close_matches

            (similar,) = get_close_matches(pattern[:64], EVENT_TYPES, n=1, cutoff=0)
            return f"has {pattern[:64]!r}, which matches no built-in event type, such as {similar}."
    return ""
