"""Dynamic RabbitMQ credentials: the ``creds`` route, and the renewal and revocation of its leases."""

from dataclasses import replace

from ...common.errors import InvalidRequest
from ...framework import Lease, Request, Response, read, renew, revoke
from .. import passwords
from ..failures import notify_on_failure
from ..issuing_server import report_if_elsewhere, with_server
from ..name_templates import render
from ..stored_roles import RoleName
from .config import PASSWORD_LENGTH, ConfigRoutes, LeaseConfig
from .roles import RabbitmqRoles

_DEFAULT_USERNAME_TEMPLATE = '{{ printf "%s-%s" (.DisplayName) (uuid) }}'
_CREATE_EVENT = "rabbitmq/creds-create"


class CredentialRoutes(ConfigRoutes, RabbitmqRoles):
    @read("creds/{name}", writes=True, external=True)
    async def create_user(self, req: Request, p: RoleName) -> Response:
        """Generate RabbitMQ credentials for a role. The user is deleted when its lease expires or is revoked."""
        with notify_on_failure(self.system, [_CREATE_EVENT], req.path, {"name": p.name}):
            response = await self._create_user(req, p.name)
        req.notify(_CREATE_EVENT, lambda: {"name": p.name})
        return response

    async def _create_user(self, req: Request, name: str) -> Response:
        """Create a RabbitMQ user for the role ``name``, and return its credentials with a lease."""
        role = await self.system.transact(lambda view: self.role(view, name))
        if role is None:
            raise InvalidRequest(f"unknown role: {name}")
        connection = await self.require_connection()
        fields = {"DisplayName": req.client.display_name if req.client else "", "RoleName": name}
        username = render(connection.username_template or _DEFAULT_USERNAME_TEMPLATE, fields, self.clock.time())
        password = await passwords.generate(self.system, connection.password_policy, PASSWORD_LENGTH)
        lease = await self._with_configured_ttls(Lease("creds", internal={"username": username, "role": name}))
        async with self.locks(f"creds/{username}"):
            if connection.username_template:
                await self._check_username_unused(username)
            await req.intend("creds", lease.internal)
            await self.run_as_root(lambda root: self.rabbitmq.create_user(root, username, password, role))
        lease = with_server(lease, connection.connection_uri)
        return Response(data={"username": username, "password": password}, lease=lease)

    async def _check_username_unused(self, username: str) -> None:
        """Raise InvalidRequest if the user exists, because creation would overwrite it and revocation delete it."""
        if await self.run_as_root(lambda root: self.rabbitmq.user_exists(root, username)):
            raise InvalidRequest(f"the user {username!r} already exists: add {{{{random 20}}}} to username_template")

    @renew("creds")
    async def extend_user(self, req: Request, lease: Lease, increment: int) -> Lease:
        """Renew a lease with the current lease settings."""
        if "role" in lease.internal:  # Older leases do not record their role.
            await self.role_to_renew(req.storage, lease.internal["role"])
        return await self._with_configured_ttls(lease)

    async def _with_configured_ttls(self, lease: Lease) -> Lease:
        """Return ``lease`` with the TTL and maximum TTL from ``config/lease``."""
        lease_config = await self.system.transact(self.load_lease_config) or LeaseConfig()
        return replace(lease, ttl=lease_config.ttl, max_ttl=lease_config.max_ttl)

    @revoke("creds", external=True)
    async def remove_user(self, req: Request, lease: Lease) -> None:
        """Delete the user of a lease, which also closes its connections."""
        username, connection = lease.internal["username"], await self.require_connection()

        async def exists() -> bool:
            return await self.run_as_root(lambda root: self.rabbitmq.user_exists(root, username))

        await report_if_elsewhere(self.system, req, lease, connection.connection_uri, exists)
        await self.run_as_root(lambda root: self.rabbitmq.delete_user(root, username))
