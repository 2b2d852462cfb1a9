"""Creates service principals with the permissions of a role, and deletes them."""

from collections.abc import Mapping
from typing import Any

from ...framework import Lease, Request, revoke
from ..issuing_server import report_if_elsewhere
from .config import ConfigRoutes
from .principals import Principals
from .role import Role


class PrincipalLifecycle(ConfigRoutes):
    async def principals(self) -> Principals:
        """Return the service principal API. Raises InvalidRequest if the engine is not configured."""
        return Principals(await self.azure())

    def planned_principal(self, name: str, role: Role) -> dict[str, Any]:
        """Return what ``delete_recorded_principal`` needs to clean up after a failed creation.

        Record it as an intent before the creation starts. ``name`` must be new and unique.
        """
        return {"name": name, "assignments": [*role.assignments(name)], "permanently_delete": True}

    async def create_principal(self, name: str, role: Role) -> dict[str, Any]:
        """Create an application with a service principal and the role's permissions.

        Returns ``client_id`` and what ``delete_recorded_principal`` needs. Raises ApiError on failure.
        """
        principals, roles = await self.principals(), role.assignments(name)
        application = await principals.create_application(name, role.sign_in_audience, role.tags)
        principal = await principals.create(application["appId"])
        await principals.grant(principal, roles, role.groups)
        return {
            "name": name, "application": application["id"], "client_id": application["appId"], "principal": principal,
            "assignments": [*roles], "permanently_delete": role.permanently_delete,
        }  # fmt: skip

    async def delete_recorded_principal(self, record: Mapping[str, Any]) -> None:
        """Delete the application and service principal that ``record`` describes. Raises ApiError on failure.

        If the ID that Azure assigned was never recorded, the application is looked up by name.
        """
        principals = await self.principals()
        application = record.get("application", "")
        if not application:
            match = await principals.applications.find_by("displayName", record["name"])
            application = "" if match is None else match["id"]
        principal, permanently = record.get("principal", ""), record["permanently_delete"]
        await principals.delete(application, principal, record["assignments"], permanently=permanently)

    @revoke("service_principal", external=True)
    async def delete_principal(self, req: Request, lease: Lease) -> None:
        """Delete the service principal of a revoked lease or a failed request."""
        await self.report_other_tenant(req, lease)
        await self.delete_recorded_principal(lease.internal)

    async def report_other_tenant(self, req: Request, lease: Lease) -> None:
        """Report the credential of a lease if the mount now manages a tenant that lacks its application."""
        azure = await self.azure()

        async def exists() -> bool:
            return await Principals(azure).applications.get(lease.internal["application"]) is not None

        await report_if_elsewhere(self.system, req, lease, azure.access.tenant_id, exists)
