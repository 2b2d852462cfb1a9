"""Dynamic Azure credentials: ``creds``.

A client gets its own service principal, or a new secret for the role's application. The secret expires in Azure after
the lease's maximum TTL, even if this server is no longer running.
"""

from collections.abc import Mapping
from dataclasses import field, replace
from typing import Annotated, Any, override

from ...clouds.azure.applications import Secret, unique_name
from ...common.errors import InvalidRequest
from ...framework import Field, Lease, Params, Request, Response, read, renew, revoke
from ...framework.wire import LOWER_NAME
from ..failures import notify_on_failure
from ..issuing_server import with_server
from .role import Metadata, Role
from .roles import AzureRoles

_CREATE_EVENT = "azure/creds-create"
_CLOCK_SKEW_SECONDS = 300  # a secret outlives its lease by this much
_UNLIMITED_SECONDS = 1 << 32  # longer than any lease


class CredentialParams(Params):
    role: Annotated[str, Field("Name of the role.", LOWER_NAME)]
    metadata: Metadata = field(default_factory=dict)


class CredentialRoutes(AzureRoles):
    @read("creds/{role}", writes=True, external=True)
    async def create_credentials(self, req: Request, p: CredentialParams) -> Response:
        """Generate Azure credentials. They are deleted when their lease expires or is revoked. They can take a minute
        to propagate in Azure.
        """
        with notify_on_failure(self.system, [_CREATE_EVENT], req.path, {"name": p.role}):
            response = await self._create_credentials(req, p)
        req.notify(_CREATE_EVENT, lambda: {"name": p.role})
        return response

    async def _create_credentials(self, req: Request, p: CredentialParams) -> Response:
        """Create a client secret for the role's shared application, or else a new service principal, and return the
        credentials with a lease. Raises InvalidRequest if the role does not exist or uses the mount's own application.
        """
        role = await self.current_role(p.role)
        if role is None:
            raise InvalidRequest(f"role '{p.role}' does not exist")
        await self.reject_root_application(role.client_id)  # config may have changed
        tenant = (await self.azure()).access.tenant_id
        lease = Lease("secret" if role.shared_application else "service_principal", role.ttl, role.effective_max_ttl)
        expires_at = self.clock.time() + self.system.lease_ttl(lease, _UNLIMITED_SECONDS) + _CLOCK_SKEW_SECONDS
        record, secret = await (self._new_secret if role.shared_application else self._new_principal)(
            req, role, expires_at
        )
        data: dict[str, Any] = {"client_id": record["client_id"], "client_secret": secret.text}
        if metadata := {**p.metadata, **role.metadata}:
            data["metadata"] = metadata
        lease = replace(lease, internal={**record, "role": p.role, "ends": expires_at})
        return Response(data=data, lease=with_server(lease, tenant))

    async def _new_principal(self, req: Request, role: Role, expires_at: float) -> tuple[dict[str, Any], Secret]:
        """Create a service principal with a secret. Returns the lease's internal data and the secret."""
        name = unique_name()
        await req.intend("service_principal", self.planned_principal(name, role))
        record = await self.create_principal(name, role)
        applications = (await self.principals()).applications
        return record, await applications.add_secret(record["application"], "vault", expires_at)

    async def _new_secret(self, req: Request, role: Role, expires_at: float) -> tuple[dict[str, Any], Secret]:
        """Add a secret to the role's existing application. Returns the lease's internal data and the secret."""
        applications, record = (
            (await self.principals()).applications,
            {"application": role.shared_application, "name": unique_name()},
        )
        await req.intend("secret", record)
        secret = await applications.add_secret(record["application"], record["name"], expires_at)
        return {**record, "key_id": secret.key_id, "client_id": role.client_id}, secret

    @renew("service_principal")
    @renew("secret")
    async def renew_credentials(self, req: Request, lease: Lease, increment: int) -> Lease:
        """Renew a lease, but not beyond the expiration of its secret in Azure."""
        role = await self.role_to_renew(req.storage, lease.internal["role"])
        expires_at = lease.internal["ends"]  # 0 in old Vault leases, whose secrets are valid for years
        secret_max_ttl = max(int(expires_at - lease.issue_time) - _CLOCK_SKEW_SECONDS, 1) if expires_at else 0
        return replace(
            lease, ttl=role.ttl, max_ttl=min(filter(None, (role.effective_max_ttl, secret_max_ttl)), default=0)
        )

    @revoke("secret", external=True)
    async def remove_secret(self, req: Request, lease: Lease) -> None:
        """Remove the secret of a revoked lease or a failed operation from its application."""
        await self.report_other_tenant(req, lease)
        applications, record = (await self.principals()).applications, lease.internal
        if "key_id" in record:
            await applications.remove_secret(record["application"], record["key_id"])
        else:
            await applications.remove_secret_named(record["application"], record["name"])

    @override
    def adopted_lease(self, secret_type: str, internal: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]] | None:
        """Convert a lease migrated from Vault to a lease kind and its internal data, or return None if there is nothing
        to revoke.
        """
        from .adoption import adopted_lease

        return adopted_lease(secret_type, internal)
