"""Roles (``role/NAME``), which define the identities that may log in, and their token settings."""

from typing import Annotated, override

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Field, Request, update
from ...framework.token_params import TokenParams
from ...framework.wire import LIMITS
from ..roles import PolicyRoles, RoleName, StoredRole
from .config import ConfigRoutes


@record_class(frozen=True, slots=True)
class Role(StoredRole):
    """A stored role."""

    bound_service_principal_ids: Annotated[
        tuple[str, ...],
        Field("Object IDs of the service principals and managed identities that may log in. * allows all.", LIMITS),
    ] = ()
    bound_group_ids: Annotated[
        tuple[str, ...], Field("The identity must be in one of these groups. * allows all.", LIMITS)
    ] = ()
    bound_subscription_ids: Annotated[
        tuple[str, ...], Field("If set, the machine must be in one of these subscriptions.", LIMITS)
    ] = ()
    bound_resource_groups: Annotated[
        tuple[str, ...], Field("If set, the machine must be in one of these resource groups.", LIMITS)
    ] = ()
    bound_locations: Annotated[
        tuple[str, ...], Field("If set, the machine must be in one of these locations.", LIMITS)
    ] = ()
    bound_scale_sets: Annotated[
        tuple[str, ...], Field("If set, the machine must belong to one of these scale sets.", LIMITS)
    ] = ()

    @property
    def has_machine_bindings(self) -> bool:
        """Whether the role has constraints on the machine, which must then be looked up in Azure."""
        return bool(
            self.bound_subscription_ids or self.bound_resource_groups or self.bound_locations or self.bound_scale_sets
        )

    @override
    def check(self) -> None:
        """Raise InvalidRequest if the role would allow any identity."""
        if not (self.bound_service_principal_ids or self.bound_group_ids or self.has_machine_bindings):
            raise InvalidRequest("must have at least one bound constraint when creating/updating a role")
        if self.bound_service_principal_ids == self.bound_group_ids == ("*",):
            raise InvalidRequest("expected specific bound_group_ids or bound_service_principal_ids; both cannot be '*'")


class RoleParams(RoleName, TokenParams, fields_of=Role, old=("max_ttl", "num_uses", "period", "policies", "ttl")):
    pass


class Roles(PolicyRoles[Role], ConfigRoutes):
    """Role endpoints."""

    stored = Role

    @update("role/{name}", exists="role_exists")
    async def write_role(self, req: Request, p: RoleParams) -> None:
        """Create or update a role. Settings that are omitted keep their values."""
        await self.upsert_role(req, p)
