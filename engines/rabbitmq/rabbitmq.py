"""Combines the routes of the other modules into the rabbitmq engine."""

from collections.abc import Mapping
from typing import Any, override

from .config import RootUserRoutes
from .credentials import CredentialRoutes


class RabbitMq(CredentialRoutes, RootUserRoutes):
    """Generate RabbitMQ users on demand. A user is deleted when its lease expires or is revoked."""

    @override
    def adopted_lease(self, secret_type: str, internal: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]] | None:
        return ("creds", {"username": internal["username"]}) if secret_type == "creds" else None
