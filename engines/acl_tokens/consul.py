"""The Consul secrets engine."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Annotated, Any, Self, override
from uuid import uuid4

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Field, Lease, NoParams, Params, Request, Response, read, renew, revoke, update
from ...framework.formats.base64text import decode
from ...framework.settings import Settings
from ...framework.wire import SECONDS, STRINGS, Wire
from ..issuing_server import report_if_elsewhere, with_server
from ..stored_roles import RoleName
from .access import Access, build_base_url
from .tokens import TokenRoutes

_GLOBAL_MANAGEMENT_POLICY_ID = "00000000-0000-0000-0000-000000000001"
"""The ID of Consul's built-in global-management policy, which allows everything."""


@record_class(frozen=True, slots=True)
class ConsulAccess(Access):
    scheme: Annotated[str, Field("http or https.", form_choices=("http", "https"))] = "http"

    @property
    @override
    def url(self) -> str:
        return build_base_url(self.address or "127.0.0.1:8500", self.scheme or "http")


class AccessParams(Params, fields_of=ConsulAccess):
    pass


def _parse_identities(raw: Any) -> list[str]:
    """Parse a list of service identities, in which each string may hold several separated by semicolons."""
    return [identity.strip() for text in STRINGS.parse(raw) for identity in text.split(";") if identity.strip()]


@record_class(frozen=True, slots=True)
class Role(Settings):
    """A stored Consul role."""

    consul_policies: Annotated[tuple[str, ...], Field("Policies of the tokens.", aliases=("policies",))] = ()
    consul_roles: Annotated[tuple[str, ...], Field("Roles of the tokens in Consul.")] = ()
    service_identities: Annotated[
        tuple[str, ...],
        Field(
            "Service identities of the tokens, such as web or web:dc1,dc2, separated by semicolons.",
            Wire(STRINGS.name, STRINGS.schema, _parse_identities, list),
        ),
    ] = ()
    node_identities: Annotated[
        tuple[str, ...], Field("Node identities of the tokens, each with its datacenter, such as node1:dc1.")
    ] = ()
    consul_namespace: Annotated[str, Field("Namespace of the tokens, in Consul Enterprise.")] = ""
    partition: Annotated[str, Field("Admin partition of the tokens, in Consul Enterprise.")] = ""
    local: Annotated[bool, Field("If true, tokens are valid only in the server's datacenter.")] = False
    ttl: Annotated[int, Field("TTL of tokens. 0 uses the mount's setting.", SECONDS, aliases=("lease",))] = 0
    max_ttl: Annotated[int, Field("Maximum TTL of tokens. 0 uses the mount's setting.", SECONDS)] = 0
    policy: Annotated[
        str, Field("Rules of the tokens as base64, for Consul 1.10 and earlier.", deprecated=True)
    ] = ""  # fmt: skip
    token_type: Annotated[
        str, Field("Token type: client, or management for unrestricted access.", deprecated=True)
    ] = "client"  # fmt: skip

    @override
    def check(self) -> None:
        """Raise InvalidRequest if the token type is unknown, ``policy`` is not base64, or client tokens would have no
        permissions.
        """
        if self.token_type not in ("client", "management"):
            raise InvalidRequest('token_type must be "client" or "management"')
        decode(self.policy, "policy is not base64")
        allowed = (self.consul_policies, self.consul_roles, self.service_identities, self.node_identities, self.policy)
        if self.token_type == "client" and not any(allowed):
            raise InvalidRequest(
                "the tokens would have no permissions: set consul_policies, consul_roles, "
                "service_identities or node_identities"
            )

    def warnings(self) -> list[str]:
        """Return warnings about management tokens and legacy policies."""
        if self.token_type == "management":
            return ["the tokens have unrestricted access: token_type=management attaches the global-management policy"]
        if self.policy:
            return ["Consul 1.11 and later do not accept policy: create it in Consul, and name it in consul_policies"]
        return []

    @override
    def wire(self) -> dict[str, Any]:
        """Return the role as API response data, omitting most empty fields."""
        data = Settings.wire(self) | {"lease": self.ttl}
        return {name: value for name, value in data.items() if value not in ((), "") or name in _ALWAYS_RETURNED_FIELDS}

    @property
    def scope(self) -> dict[str, str]:
        """The query parameters (namespace and partition) that requests for this role's existing tokens need."""
        scope = {"ns": self.consul_namespace, "partition": self.partition}
        return {name: value for name, value in scope.items() if value}

    def token_body(self) -> dict[str, Any]:
        """Return the request body that creates a token for this role.

        Empty fields are omitted, because older Consul versions reject fields that they do not know.
        """
        policies = [{"Name": name} for name in self.consul_policies]
        if self.token_type == "management":
            policies = [{"ID": _GLOBAL_MANAGEMENT_POLICY_ID}]
        token = {
            "Policies": policies,
            "Roles": [{"Name": name} for name in self.consul_roles],
            "ServiceIdentities": [_service_identity(text) for text in self.service_identities],
            "NodeIdentities": [_node_identity(text) for text in self.node_identities],
            "Local": self.local,
            "Namespace": self.consul_namespace,
            "Partition": self.partition,
        }
        return {name: value for name, value in token.items() if value}


_ALWAYS_RETURNED_FIELDS = ("consul_namespace", "partition")


def _service_identity(text: str) -> dict[str, Any]:
    """Convert ``NAME`` or ``NAME:DC1,DC2`` to a service identity for the Consul API."""
    name, _, datacenters = text.partition(":")
    return {"ServiceName": name} | ({"Datacenters": datacenters.split(",")} if datacenters else {})


def _node_identity(text: str) -> dict[str, Any]:
    """Convert ``NAME:DATACENTER`` to a node identity for the Consul API."""
    name, _, datacenter = text.partition(":")
    return {"NodeName": name, "Datacenter": datacenter}


class RoleParams(RoleName, fields_of=Role):
    @classmethod
    @override
    def load(cls, body: Mapping[str, Any], captures: Mapping[str, str]) -> tuple[Self, list[str]]:
        """Parse the parameters, using ``policies`` if ``consul_policies`` is empty.

        Terraform always sends both names, but fills in only one of them.
        """
        if body.get("policies") and not body.get("consul_policies"):
            body = {**body, "consul_policies": body["policies"]}
        return super().load(body, captures)


class Consul(TokenRoutes[ConsulAccess, Role]):
    """Generate Consul ACL tokens on demand. A token is deleted when its lease expires or is revoked."""

    service = "Consul"
    record = ConsulAccess
    role_record = Role
    event_family = "consul"

    @read("config/access")
    async def read_access(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Read the Consul connection settings, without secrets."""
        access = await self.config(req.storage)
        if access is None:  # Terraform's provider crashes on an empty response.
            raise InvalidRequest("no Consul server is configured: write its address and token to config/access")
        return access.wire()

    @update("config/access", external=True)
    async def write_access(self, req: Request, p: AccessParams) -> Response | None:
        """Configure the connection to Consul. Omitted settings are reset to their defaults."""
        return await self.store_access(req, p, ConsulAccess.given(p))

    @update("roles/{name:account}", exists="role_exists")
    async def write_role(self, req: Request, p: RoleParams) -> Response | None:
        """Create or replace a role. Omitted settings are reset to their defaults."""
        role = Role.given(p)
        self.store_role(req, p.name, role)
        warnings = role.warnings()
        return Response(warnings=warnings) if warnings else None

    @override
    async def issue_token(self, req: Request, name: str, role: Role) -> Response:
        """Create a Consul ACL token for the role ``name``, and return it with a lease. A client role with an inline
        ``policy`` gets a legacy token. An intent is recorded first, so that the token is deleted if the request does
        not complete.
        """
        server, description = await self.get_client(), self.token_name("Vault {} {} {}", name, req)
        if role.policy and role.token_type == "client":
            secret = str(uuid4())
            internal: dict[str, Any] = {"token": secret, "role": name}
            with self.track_rejection(secret):
                await req.intend("legacy", internal)
                await server.create_legacy_token(secret, description, decode(role.policy).decode())
            lease = Lease("legacy", role.ttl, role.max_ttl, internal=internal)
            return Response(data={"token": secret}, lease=with_server(lease, server.url))
        accessor = str(uuid4())
        internal = {"accessor": accessor, "role": name, "place": role.scope}
        with self.track_rejection(accessor):
            await req.intend("token", internal)
            token = await server.create_token({"AccessorID": accessor, "Description": description, **role.token_body()})
        data = {
            "token": token["SecretID"],
            "accessor": accessor,
            "local": role.local,
            "consul_namespace": token.get("Namespace", ""),
            "partition": token.get("Partition", ""),
        }
        lease = Lease("token", role.ttl, role.max_ttl, internal=internal)
        return Response(data=data, lease=with_server(lease, server.url))

    @renew("legacy")
    @renew("token")
    async def renew_token(self, req: Request, lease: Lease, increment: int) -> Lease:
        """Renew a lease with the current TTLs of its role. This needs no request to Consul."""
        role = await self.role_to_renew(req.storage, lease.internal["role"])
        return replace(lease, ttl=role.ttl, max_ttl=role.max_ttl)

    @revoke("token", external=True)
    async def delete_token(self, req: Request, lease: Lease) -> None:
        """Delete the Consul token of a lease."""
        accessor, scope = lease.internal["accessor"], lease.internal["place"]
        if self.pop_rejection(accessor):
            return
        if scope is None:  # A migrated lease: the old server did not store the scope.
            role = await self.role(req.storage, lease.internal["role"])
            scope = role.scope if role else {}
        server = await self.get_client()
        await report_if_elsewhere(self.system, req, lease, server.url, lambda: server.has_token(accessor, scope))
        await server.delete_token(accessor, scope)

    @revoke("legacy", external=True)
    async def delete_legacy_token(self, req: Request, lease: Lease) -> None:
        """Delete the legacy Consul token (one with inline rules) of a lease."""
        secret = lease.internal["token"]
        if not self.pop_rejection(secret):
            server = await self.get_client()
            await report_if_elsewhere(self.system, req, lease, server.url, lambda: server.has_legacy_token(secret))
            await server.delete_legacy_token(secret)

    @override
    def adopted_lease(self, secret_type: str, internal: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]] | None:
        """Convert a token lease migrated from Vault to a lease kind (``token`` or ``legacy``) and its internal data.
        Returns None if there is no token to revoke.
        """
        token, role = internal.get("token"), internal.get("role", "")
        if secret_type != "token" or not token:
            return None
        if internal.get("version"):
            return "token", {"accessor": token, "role": role, "place": None}
        return "legacy", {"token": token, "role": role}
