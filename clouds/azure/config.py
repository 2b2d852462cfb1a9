"""How to reach Azure, and as whom: the settings that the auth method and the secrets engine have in common."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import field, replace
from typing import Annotated, Any, Self

from ...framework.errors import InvalidRequest
from ...framework.messages import NOTHING
from ...framework.params import Field, Params
from ...framework.records import dataclass
from ...framework.schedules import AutomatedRotation, given_schedule
from ...framework.stored_config import check_url, still_sent
from ...framework.wire import LINE, SECONDS
from ..azure_hosts import cloud

_ENDPOINTS = ("login_endpoint", "management_endpoint", "graph_endpoint")
_ENVIRONMENT = {"tenant_id": "AZURE_TENANT_ID", "environment": "AZURE_ENVIRONMENT", "client_id": "AZURE_CLIENT_ID"}
"""Variables of the server's environment that stand for missing settings."""

HALF_A_YEAR = 4380 * 3600


@dataclass(frozen=True, slots=True)
class AzureAccess(AutomatedRotation):
    """The settings as stored. In those that ``complete`` returns, nothing that Azure needs is missing."""

    tenant_id: Annotated[str, Field("Id of the tenant (directory).")] = ""
    environment: Annotated[str, Field("AzurePublicCloud (default), AzureUSGovernmentCloud or AzureChinaCloud.")] = ""
    client_id: Annotated[str, Field("Id of the application as which this server asks Azure.")] = ""
    client_secret: Annotated[str, Field("Its secret.", LINE, sensitive=True)] = field(default="", repr=False)
    root_password_ttl: Annotated[
        int, Field("Lifetime of the secrets that rotate-root creates; 0: half a year, the default.", SECONDS)
    ] = HALF_A_YEAR
    login_endpoint: Annotated[str, Field("URL of Microsoft's identity platform, instead of that of the cloud.")] = ""
    management_endpoint: Annotated[str, Field("URL of the Resource Manager, instead of that of the cloud.")] = ""
    graph_endpoint: Annotated[str, Field("URL of Microsoft Graph, instead of that of the cloud.")] = ""
    client_secret_key_id: str = ""  # Azure's id of the secret, known after a rotation
    client_secret_ends: float = 0.0  # when it expires, in seconds since the epoch; 0: unknown

    def written(self, p: Params, now: float) -> Self:
        """Return the settings with the changes in a request. Raises InvalidRequest."""
        given = {name: getattr(p, name) for name in p.given & self.specs().keys()}
        settings = replace(self, **given_schedule(given))
        settings.check()
        for name in _ENDPOINTS:
            if url := getattr(settings, name):
                check_url(name, url)
        if settings.client_secret != self.client_secret:
            settings = replace(settings, client_secret_key_id="", client_secret_ends=0.0)
        cloud(settings.environment)
        return settings.scheduled(self, now)

    def moved(self, old: Self, p: Params) -> list[str]:
        """Return the warning if a request has changed where the stored secret of ``old`` is sent."""
        moved = old.client_secret and self.login_endpoint != old.login_endpoint
        return still_sent(p, "login_endpoint", "client_secret") if moved else []

    @property
    def retries(self) -> Mapping[str, Any]:
        """Arguments for ApiRetries."""
        return NOTHING

    def complete(self) -> Self:
        """Return the settings with what the environment and the cloud add. Raises InvalidRequest."""
        given: dict[str, Any] = {
            name: getattr(self, name) or os.environ.get(variable, "") for name, variable in _ENVIRONMENT.items()
        }
        if not given["tenant_id"]:
            raise InvalidRequest("tenant_id is required")
        usual = cloud(given["environment"])
        login = "" if self.client_secret else os.environ.get("AZURE_AUTHORITY_HOST", "")
        own = login or f"https://{usual.login}", f"https://{usual.management}", f"https://{usual.graph}"
        urls: dict[str, Any] = {
            name: (getattr(self, name) or url).rstrip("/") for name, url in zip(_ENDPOINTS, own, strict=True)
        }
        return replace(self, **given, **urls)
