"""Combines the routes of the other modules into the engine."""

from collections.abc import Mapping
from typing import Any, override

from .check_outs import CheckOutRoutes
from .credentials import CredentialRoutes, convert_lease_data
from .library_accounts import MIGRATED_CHECK_OUT_ID
from .static_roles import StaticRoleRoutes


class Ldap(CredentialRoutes, StaticRoleRoutes, CheckOutRoutes):
    """Create LDAP accounts on demand, rotate the passwords of existing ones, and check out shared service accounts.

    A dynamically created account is deleted when its lease expires or is revoked.
    """

    @override
    def adopted_lease(self, secret_type: str, internal: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]] | None:
        """Convert a dynamic account's lease or a library check-out migrated from Vault to a lease kind and its internal
        data. Returns None for other leases.
        """
        if secret_type == "creds":
            return "creds", convert_lease_data(internal)
        if "service_account_name" in internal:
            names = {name: internal[name] for name in ("set_name", "service_account_name")}
            return "check-out", {**names, "check_out": MIGRATED_CHECK_OUT_ID}
        return None
