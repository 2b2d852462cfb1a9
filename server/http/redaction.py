"""The ``redact_*`` settings, which the listeners of servers and agents share."""

from __future__ import annotations

from ..config import ListenerConfig

_FIELDS = {
    "redact_addresses": ("leader_address", "leader_cluster_address"),
    "redact_cluster_name": ("cluster_name",),
    "redact_version": ("version", "caveau_version", "build_date"),
}


def redacted_fields(listener: ListenerConfig) -> frozenset[str]:
    """Return the fields of status responses whose values the listener hides."""
    return frozenset(key for setting, keys in _FIELDS.items() if getattr(listener, setting) for key in keys)
