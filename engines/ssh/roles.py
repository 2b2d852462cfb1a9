"""``roles``: the routes for roles, which define the certificates and one-time passwords that clients may request."""

from functools import partial
from typing import Annotated, Any

import orjson

from ...common.errors import InvalidRequest, NotFound
from ...framework.listing import list_response
from ...framework.messages import Request, Response, Trial
from ...framework.params import Field, PageParams, Params
from ...framework.routes import delete, list_, read, update
from .role_fields import CA, RoleFields, reject_address_limits, role_warnings, validate_role
from .store import ROLES, ZERO_ADDRESS, Store


class RoleName(Params):
    role: Annotated[str, Field("Name of the role.")]


_IGNORED_FIELD_HELP = (
    "Accepted for hvac, which sends it with every role; ignored. It belongs to a removed type of Vault's roles."
)


class IgnoredParams(Params):
    admin_user: Annotated[str, Field(_IGNORED_FIELD_HELP, deprecated=True)] = ""
    install_script: Annotated[str, Field(_IGNORED_FIELD_HELP, deprecated=True)] = ""
    key: Annotated[str, Field(_IGNORED_FIELD_HELP, deprecated=True)] = ""
    key_bits: Annotated[int, Field(_IGNORED_FIELD_HELP, deprecated=True)] = 0
    key_option_specs: Annotated[str, Field(_IGNORED_FIELD_HELP, deprecated=True)] = ""


class RoleParams(RoleFields, IgnoredParams, RoleName):
    pass


class RoleRoutes(Store):
    @list_("roles")
    async def list_roles(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the roles."""
        listing = await list_response(req, ROLES, p)
        info = {}
        for name in listing["keys"]:
            role = await self.role(req.storage, name)
            assert role is not None
            info[name] = {"key_type": role.key_type} | ({"issuer_ref": role.issuer_ref} if role.key_type == CA else {})
        return listing | {"key_info": info}

    @read("roles/{role:account}")
    async def read_role(self, req: Request, p: RoleName) -> dict[str, Any]:
        """Show a role."""
        raw = await req.storage.get(ROLES + p.role)
        if raw is None:
            raise NotFound
        fields: dict[str, Any] = orjson.loads(raw)
        return fields

    @update("roles/{role:account}")
    async def write_role(self, req: Request, p: RoleParams) -> Response:
        """Create or replace a role. Omitted fields are set to their defaults."""
        fields = validate_role(p)
        if p.key_type == CA:
            reject_address_limits(p)
            req.try_setting(Trial("the test of ttl", partial(self._try_ttl, req, p), ()))
        req.storage.put(ROLES + p.role, orjson.dumps(fields))
        return Response(warnings=role_warnings(p))

    async def _try_ttl(self, req: Request, p: RoleParams) -> None:
        """Raise InvalidRequest if the mount shortens the role's TTL, and the caller could see that by signing a key."""
        system = self.context.system
        assert system is not None
        if p.ttl > system.max_ttl() and req.subrequests().may("update", f"sign/{p.role}"):
            raise InvalidRequest(f"the mount's max_lease_ttl limits certificates to {system.max_ttl()} seconds")

    @delete("roles/{role:account}", loses="nothing")
    async def delete_role(self, req: Request, p: RoleName) -> None:
        """Delete a role. Certificates that it has issued stay valid."""
        req.storage.delete(ROLES + p.role)
        zero_address_roles = await self.zero_address_roles(req.storage)
        if p.role in zero_address_roles:  # A new role with this name must not inherit access to all addresses.
            zero_address_roles.remove(p.role)
            req.storage.put(ZERO_ADDRESS, orjson.dumps(zero_address_roles))
