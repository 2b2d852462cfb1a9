"""The Nomad secrets engine."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Annotated, Any, override

from ...common.errors import InvalidRequest, existing
from ...common.records import record_class
from ...framework import (
    Field,
    Intent,
    Lease,
    NoParams,
    Params,
    Request,
    Response,
    delete,
    read,
    recover,
    renew,
    revoke,
    update,
)
from ...framework.params import PageParams
from ...framework.routes import Declaration, list_
from ...framework.settings import Settings
from ...framework.storage import ReadView
from ...framework.toolkit.stored_config import KEY
from ...framework.wire import SECONDS
from ..issuing_server import report_if_elsewhere, with_server
from ..name_templates import shorten_name
from ..stored_roles import RoleName
from .access import Access, build_base_url
from .tokens import TokenRoutes

LEASE_CONFIG_KEY = "lease"
_MAX_TOKEN_NAME_LENGTH = 256  # in Nomad 0.8.4 and later


@record_class(frozen=True, slots=True)
class NomadAccess(Access):
    max_token_name_length: Annotated[
        int, Field("Maximum length of token names. 0 means 256 bytes. Nomad 0.8.3 and earlier need 64.")
    ] = 0

    @property
    @override
    def url(self) -> str:
        return build_base_url(self.address or "127.0.0.1:4646")


class AccessParams(Params, fields_of=NomadAccess):
    pass


@record_class(frozen=True, slots=True)
class LeaseConfig(Settings):
    """The stored lease settings (``config/lease``), which apply to all tokens."""

    ttl: Annotated[int, Field("TTL of tokens. 0 uses the mount's setting.", SECONDS)] = 0
    max_ttl: Annotated[int, Field("Maximum TTL of tokens. 0 uses the mount's setting.", SECONDS)] = 0


class LeaseConfigParams(Params, fields_of=LeaseConfig):
    pass


@record_class(frozen=True, slots=True)
class Role(Settings):
    """A stored Nomad role."""

    policies: Annotated[tuple[str, ...], Field("Policies of the tokens.")] = ()
    global_: Annotated[bool, Field("If true, tokens are valid in all regions.")] = False
    type: str = "client"

    @override
    def check(self) -> None:
        """Raise InvalidRequest unless the role is for client tokens with policies, or for management tokens without
        any.
        """
        if self.type not in ("client", "management"):
            raise InvalidRequest('type must be "client" or "management"')
        if self.type == "client" and not self.policies:
            raise InvalidRequest("policies cannot be empty when using client tokens")
        if self.type == "management" and self.policies:
            raise InvalidRequest(
                "policies should be empty when using management tokens, which have unrestricted access"
            )

    @override
    def wire(self) -> dict[str, Any]:
        return {"policies": self.policies, "global": self.global_, "type": self.type}


class RoleParams(RoleName, fields_of=Role):
    type: Annotated[
        str, Field("Token type: client, or management for unrestricted access.", form_choices=("client", "management"))
    ] = "client"


class Nomad(TokenRoutes[NomadAccess, Role]):
    """Generate Nomad ACL tokens on demand. A token is deleted when its lease expires or is revoked."""

    service = "Nomad"
    record = NomadAccess
    role_record = Role
    event_family = "nomad"

    @classmethod
    @override
    def offers(cls, declaration: Declaration) -> bool:
        """Exclude the inherited ``roles/`` routes, because Nomad's roles are at ``role/``."""
        return not declaration.template.startswith("roles")

    @read("config/access")
    async def read_access(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Read the Nomad connection settings, without secrets."""
        return existing(await self.config(req.storage)).wire()

    async def access_exists(self, req: Request, p: Params) -> bool:
        return await self.config(req.storage) is not None

    @update("config/access", exists="access_exists", external=True)
    async def write_access(self, req: Request, p: AccessParams) -> Response | None:
        """Configure the connection to Nomad. Omitted settings keep their values, except ``max_token_name_length``."""
        old = await self.config(req.storage) or NomadAccess()
        return await self.store_access(req, p, replace(old, max_token_name_length=0).changed(p))

    @delete("config/access")
    async def delete_access(self, req: Request, p: NoParams) -> None:
        """Delete the Nomad connection settings. Tokens can then no longer be revoked, even when their leases expire."""
        req.storage.delete(KEY)

    async def load_lease_config(self, storage: ReadView) -> LeaseConfig | None:
        """Return the stored lease settings, or None if there are none."""
        raw = await storage.get(LEASE_CONFIG_KEY)
        return None if raw is None else LeaseConfig.load(raw)

    @read("config/lease")
    async def read_lifetime(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Read the TTL and maximum TTL of tokens."""
        return existing(await self.load_lease_config(req.storage)).wire()

    @update("config/lease")
    async def write_lifetime(self, req: Request, p: LeaseConfigParams) -> None:
        """Set the TTL and maximum TTL of tokens. Omitted settings are reset to their defaults."""
        req.storage.put(LEASE_CONFIG_KEY, LeaseConfig.given(p).dump())

    @delete("config/lease")
    async def delete_lifetime(self, req: Request, p: NoParams) -> None:
        """Delete the lease settings, so that tokens use the TTLs of the mount again."""
        req.storage.delete(LEASE_CONFIG_KEY)

    @list_("role")
    async def list_role(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the roles."""
        return await self.list_roles(req, p)

    @read("role/{name:account}")
    async def read_one_role(self, req: Request, p: RoleName) -> dict[str, Any]:
        """Read a role."""
        return await self.read_role(req, p)

    @delete("role/{name:account}", loses="nothing")
    async def delete_one_role(self, req: Request, p: RoleName) -> None:
        """Delete a role. Its tokens remain valid until their leases expire or are revoked."""
        await self.delete_role(req, p)

    @update("role/{name:account}", exists="role_exists")
    async def write_role(self, req: Request, p: RoleParams) -> None:
        """Create or update a role. Omitted settings keep their values, except ``type``."""
        old = await self.role(req.storage, p.name) or Role()
        base_role = replace(old, type=p.type, policies=old.policies if p.type == "client" else ())
        self.store_role(req, p.name, base_role.changed(p))

    @override
    async def issue_token(self, req: Request, name: str, role: Role) -> Response:
        """Create a Nomad ACL token for the role ``name``, and return it with a lease that has the TTLs from
        ``config/lease``. An intent is recorded first, so that the token is deleted if the request does not complete.
        """
        server = await self.get_client()
        access = await self.system.transact(self.config)
        max_name_length = (
            access.max_token_name_length if access and access.max_token_name_length > 0 else _MAX_TOKEN_NAME_LENGTH
        )
        token_name = shorten_name(self.token_name("vault-{}-{}-{}", name, req), max_name_length)
        with self.track_rejection(token_name):
            await req.intend("token", {"name": token_name})
            token = await server.create_token(
                {"Name": token_name, "Type": role.type, "Policies": role.policies, "Global": role.global_}
            )
        lease_config = await self.system.transact(self.load_lease_config) or LeaseConfig()
        internal = {"accessor": token["AccessorID"], "role": name}
        lease = Lease("token", lease_config.ttl, lease_config.max_ttl, internal=internal)
        data = {"secret_id": token["SecretID"], "accessor_id": token["AccessorID"]}
        return Response(data=data, lease=with_server(lease, server.url))

    @renew("token")
    async def renew_token(self, req: Request, lease: Lease, increment: int) -> Lease:
        """Renew a lease with the current lease settings. This needs no request to Nomad."""
        if "role" in lease.internal:  # Older leases do not record their role.
            await self.role_to_renew(req.storage, lease.internal["role"])
        lease_config = await self.load_lease_config(req.storage) or LeaseConfig()
        return replace(lease, ttl=lease_config.ttl, max_ttl=lease_config.max_ttl)

    @revoke("token", external=True)
    async def delete_token(self, req: Request, lease: Lease) -> None:
        """Delete the Nomad token of a lease."""
        server, accessor = await self.get_client(), lease.internal["accessor"]
        await report_if_elsewhere(self.system, req, lease, server.url, lambda: server.has_token(accessor))
        await server.delete_token(accessor)

    @recover("token")
    async def delete_orphaned_token(self, req: Request, intent: Intent) -> None:
        """Delete the token that a failed request may have created.

        The token is looked up by name, because Nomad chooses the accessor.
        """
        name = intent.details["name"]
        if self.pop_rejection(name):
            return
        server = await self.get_client()
        if accessor := (await server.accessors_by_name()).get(name):
            await server.delete_token(accessor)

    @override
    def adopted_lease(self, secret_type: str, internal: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]] | None:
        """Convert a token lease migrated from Vault to a lease kind and internal data with the token's accessor.
        Returns None if there is no token to revoke.
        """
        accessor = internal.get("accessor_id")
        return ("token", {"accessor": accessor}) if secret_type == "token" and accessor else None
