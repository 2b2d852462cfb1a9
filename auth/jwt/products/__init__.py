"""Provider-specific handling for OIDC identity providers (``provider_config``).

``base`` defines the interface, and the other modules have a class for each value of ``provider``.
"""

from collections.abc import Mapping
from typing import Any

from ....common.errors import InvalidRequest
from .azure import Azure
from .base import ProviderHandler
from .delimited_groups import IbmIsam, SecureAuth
from .gsuite import Gsuite
from .kubernetes import Kubernetes
from .okta import Okta

__all__ = ["ProviderHandler", "handler_class", "redact_provider_config", "unsupported_settings"]

_HANDLERS: Mapping[str, type[ProviderHandler]] = {
    "azure": Azure, "gsuite": Gsuite, "ibmisam": IbmIsam, "kubernetes": Kubernetes, "okta": Okta,
    "secureauth": SecureAuth,
}  # fmt: skip


def handler_class(settings: Mapping[str, Any]) -> type[ProviderHandler]:
    """Return the handler class for a ``provider_config``, or the default if it is empty.

    Raises InvalidRequest if ``provider`` is missing or unknown.
    """
    if not settings:
        return ProviderHandler
    name = settings.get("provider")
    if not name:
        raise InvalidRequest("invalid provider_config: 'provider' field not found in provider_config")
    if name not in _HANDLERS:
        raise InvalidRequest(f"invalid provider_config: {str(name)[:64]!r} is not one of {', '.join(_HANDLERS)}")
    return _HANDLERS[name]


def unsupported_settings(settings: Mapping[str, Any]) -> list[str]:
    """Return the settings in a ``provider_config`` that its provider does not support."""
    return sorted(settings.keys() - handler_class(settings).settings.specs.keys())


def redact_provider_config(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return a ``provider_config`` without its secrets.

    Settings of other providers are kept. Names that no provider supports are omitted, because they could be misspelled
    secrets.
    """
    specs = {name: spec for handler in _HANDLERS.values() for name, spec in handler.settings.specs.items()}
    return {name: value for name, value in settings.items() if name in specs and not specs[name].field.sensitive}
