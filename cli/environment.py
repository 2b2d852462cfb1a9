"""Environment variables: ``BAO_X`` has precedence over Vault's ``VAULT_X``."""

from __future__ import annotations

import os

PREFIXES = ("BAO_", "VAULT_")


def variable_name(name: str) -> str | None:
    """Return ``BAO_<name>`` or ``VAULT_<name>``, whichever is set and not empty first, or None."""
    return next((prefix + name for prefix in PREFIXES if os.environ.get(prefix + name)), None)


def lookup(name: str) -> str:
    """Return the value of ``BAO_<name>`` or ``VAULT_<name>``, or "" if both are unset or empty."""
    full_name = variable_name(name)
    return os.environ[full_name] if full_name else ""
