"""Combines the routes of the other modules into the database engine."""

from collections.abc import Mapping
from typing import Any, override

from .credentials import CredentialRoutes
from .root_users import RootUserRoutes
from .static_roles import StaticRoleRoutes


class Database(CredentialRoutes, StaticRoleRoutes, RootUserRoutes):
    """Generate database credentials on demand, and rotate the passwords of existing database users.

    A dynamically created user is dropped when its lease expires or is revoked.
    """

    @override
    def adopted_lease(self, secret_type: str, internal: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]] | None:
        """Convert the lease of a database user migrated from Vault to a lease kind and the internal data needed to drop
        the user. Returns None for other secret types.
        """
        if secret_type != "creds":
            return None
        user = {name: internal[name] for name in ("username", "role", "db_name")}
        statements = internal.get("revocation_statements") or ()
        return "creds", {**user, "revocation_statements": statements, "rollback_statements": ()}
