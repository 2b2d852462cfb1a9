"""The Azure endpoints and credentials that the auth method and the secrets engine share."""

import os
from collections.abc import Mapping
from dataclasses import field, replace
from typing import Annotated, Any, Self

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.messages import NOTHING
from ...framework.params import Field, Params
from ...framework.toolkit.schedules import AutomatedRotation, normalize_schedule_changes
from ...framework.toolkit.stored_config import changed_address_warnings, check_url
from ...framework.wire import PASTED, SECONDS
from ..azure_hosts import get_cloud

_ENDPOINTS = ("login_endpoint", "management_endpoint", "graph_endpoint")
_ENVIRONMENT_VARIABLES = {
    "tenant_id": "AZURE_TENANT_ID",
    "environment": "AZURE_ENVIRONMENT",
    "client_id": "AZURE_CLIENT_ID",
}
"""The environment variables that provide defaults for missing settings."""

DEFAULT_SECRET_TTL_SECONDS = 4380 * 3600


@record_class(frozen=True, slots=True)
class AzureAccess(AutomatedRotation):
    """The stored Azure connection settings. ``with_defaults`` fills in the missing ones."""

    tenant_id: Annotated[
        str, Field("ID of the tenant (directory). Defaults to the server's AZURE_TENANT_ID.", PASTED)
    ] = ""
    environment: Annotated[str, Field("AzurePublicCloud (default), AzureUSGovernmentCloud or AzureChinaCloud.")] = ""
    client_id: Annotated[
        str, Field("Client ID of the application with which this server authenticates to Azure.", PASTED)
    ] = ""
    client_secret: Annotated[str, Field("Client secret of the application.", PASTED, sensitive=True)] = field(
        default="", repr=False
    )
    root_password_ttl: Annotated[
        int, Field("Lifetime of the secrets that rotate-root creates. 0 means the default of six months.", SECONDS)
    ] = DEFAULT_SECRET_TTL_SECONDS
    login_endpoint: Annotated[str, Field("Custom URL of the Microsoft identity platform.", PASTED)] = ""
    management_endpoint: Annotated[str, Field("Custom URL of Azure Resource Manager.", PASTED)] = ""
    graph_endpoint: Annotated[str, Field("Custom URL of Microsoft Graph.", PASTED)] = ""
    client_secret_key_id: str = ""  # Azure's ID of the secret, known after a rotation.
    client_secret_ends: float = 0.0  # Unix time at which the secret expires, or 0 if unknown.

    def apply_update(self, p: Params, now: float) -> Self:
        """Return the settings with a request's changes applied. Raises InvalidRequest if the result is invalid."""
        updates = {name: getattr(p, name) for name in p.given & self.specs().keys()}
        settings = replace(self, **normalize_schedule_changes(updates))
        settings.check()
        for name in _ENDPOINTS:
            if url := getattr(settings, name):
                check_url(name, url)
        if settings.client_secret != self.client_secret:
            settings = replace(settings, client_secret_key_id="", client_secret_ends=0.0)
        get_cloud(settings.environment)
        return settings.with_next_rotation(self, now)

    def endpoint_warnings(self, old: Self, p: Params) -> list[str]:
        """Return a warning if an update from ``old`` has changed where the stored client secret is sent."""
        changed = old.client_secret and self.login_endpoint != old.login_endpoint
        return changed_address_warnings(p, "login_endpoint", "client_secret") if changed else []

    def rotation_warnings(self) -> list[str]:
        """Return a warning if a rotated secret would expire before the next scheduled rotation."""
        lifetime = self.root_password_ttl or DEFAULT_SECRET_TTL_SECONDS
        if not self.due or self.next_rotation(self.due) < self.due + lifetime:
            return []
        return [
            "A rotated secret expires after root_password_ttl, before the next rotation, and Caveau cannot rotate an "
            "expired secret. Rotate more often, or increase root_password_ttl."
        ]

    @property
    def retries(self) -> Mapping[str, Any]:
        """The retry settings for requests to Azure, as keyword arguments for ``ApiRetries``. Empty unless a subclass
        overrides it.
        """
        return NOTHING

    def with_defaults(self) -> Self:
        """Return the settings with missing values taken from the environment and from the cloud's default endpoints.

        Raises InvalidRequest if there is no tenant ID or the cloud is unknown.
        """
        values: dict[str, Any] = {
            name: getattr(self, name) or os.environ.get(variable, "")
            for name, variable in _ENVIRONMENT_VARIABLES.items()
        }
        if not values["tenant_id"]:
            raise InvalidRequest("tenant_id is required")
        hosts = get_cloud(values["environment"])
        login = "" if self.client_secret else os.environ.get("AZURE_AUTHORITY_HOST", "")
        default_urls = login or f"https://{hosts.login}", f"https://{hosts.management}", f"https://{hosts.graph}"
        urls: dict[str, Any] = {
            name: (getattr(self, name) or url).rstrip("/") for name, url in zip(_ENDPOINTS, default_urls, strict=True)
        }
        return replace(self, **values, **urls)
