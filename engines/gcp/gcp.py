"""Combines the routes of the other modules into the ``gcp`` engine."""

from collections.abc import Mapping
from typing import Any, override

from .impersonated_accounts import ImpersonatedAccountRoutes
from .rolesets import RolesetRoutes
from .secrets import SecretRoutes
from .static_accounts import StaticAccountRoutes


class Gcp(RolesetRoutes, StaticAccountRoutes, SecretRoutes, ImpersonatedAccountRoutes):
    """Generate access tokens and keys for Google Cloud service accounts."""

    @override
    def adopted_lease(self, secret_type: str, internal: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]] | None:
        """Convert the lease of a service account key migrated from Vault to a lease kind and its internal data. Returns
        None for access tokens, which need no lease.
        """
        from .adoption import adopted_lease

        return adopted_lease(secret_type, internal)
