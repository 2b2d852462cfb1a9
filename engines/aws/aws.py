"""Combines the routes of the other modules into the ``aws`` engine."""

from collections.abc import Mapping
from typing import Any, override

from .credentials import CredentialRoutes
from .static_roles import StaticRoleRoutes


class Aws(CredentialRoutes, StaticRoleRoutes):
    """Generate dynamic AWS credentials, and rotate the access keys of existing IAM users.

    IAM users that were created on demand are deleted when their lease expires or is revoked.
    """

    @override
    def adopted_lease(self, secret_type: str, internal: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]] | None:
        """Convert the lease of an IAM user migrated from Vault to a lease kind and its internal data. Returns None for
        other leases, such as STS credentials, which cannot be revoked.
        """
        if secret_type != "access_keys" or internal.get("is_sts"):
            return None
        return "creds", {"username": internal["username"]}
