"""Provider-specific handling for OIDC identity providers (``provider_config``).

``base`` defines the interface, and the other modules have a class for each value of ``provider``.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ....framework.errors import InvalidRequest
from .azure import Azure
from .gsuite import Gsuite
from .joined import IbmIsam, SecureAuth
from .kubernetes import Kubernetes
from .okta import Okta
from .product import Product

__all__ = ["Product", "known_as", "shown", "without_effect"]

_KNOWN: Mapping[str, type[Product]] = {
    "azure": Azure, "gsuite": Gsuite, "ibmisam": IbmIsam, "kubernetes": Kubernetes, "okta": Okta,
    "secureauth": SecureAuth,
}  # fmt: skip


def known_as(settings: Mapping[str, Any]) -> type[Product]:
    """Return the handler class for a ``provider_config``, or the default if it is empty.

    Raises InvalidRequest if ``provider`` is missing or unknown.
    """
    if not settings:
        return Product
    name = settings.get("provider")
    if not name:
        raise InvalidRequest("invalid provider_config: 'provider' field not found in provider_config")
    if name not in _KNOWN:
        raise InvalidRequest(f"invalid provider_config: {str(name)[:64]!r} is not one of {', '.join(_KNOWN)}")
    return _KNOWN[name]


def without_effect(settings: Mapping[str, Any]) -> list[str]:
    """Return the settings in a ``provider_config`` that its provider does not support."""
    return sorted(settings.keys() - known_as(settings).settings.specs.keys())


def shown(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return a ``provider_config`` without its secrets.

    Settings of other providers are kept. Names that no provider supports are omitted, because they could be misspelled
    secrets.
    """
    specs = {name: spec for handler in _KNOWN.values() for name, spec in handler.settings.specs.items()}
    return {name: value for name, value in settings.items() if name in specs and not specs[name].field.sensitive}
