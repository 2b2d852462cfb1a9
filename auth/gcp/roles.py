"""Roles (``role/NAME``), which define the service accounts or instances that may log in, and their token settings."""

import uuid
from dataclasses import field, replace
from typing import Annotated, Any, override

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Field, Request, list_, update
from ...framework.params import PageParams
from ...framework.stored_record import later_field
from ...framework.token_params import TokenParams
from ...framework.wire import LIMITS, SECONDS, Wire
from ..roles import PolicyRoles, RoleName, StoredRole
from .config import ConfigRoutes

_FIELDS_BY_TYPE = {
    "iam": ("max_jwt_exp", "allow_gce_inference", "deny_identity_tokens"),
    "gce": ("bound_zones", "bound_regions", "bound_instance_groups", "bound_labels"),
}
"""The settings that apply to only one role type."""
_BOUND_FIELDS = ("bound_service_accounts", "bound_projects", "bound_zones", "bound_regions", "bound_labels")
_MAX_JWT_EXP_SECONDS = 3600


def _parse_labels(raw: Any) -> list[str]:
    """Parse labels given as ``KEY:VALUE`` strings, or as the map that a read returns."""
    pairs = [f"{key}:{value}" for key, value in raw.items()] if isinstance(raw, dict) else raw
    labels: list[str] = LIMITS.parse(pairs)
    return labels


_LABELS = Wire("slice", LIMITS.schema, _parse_labels, list)


class EditParams(RoleName):
    add: Annotated[list[str], Field("Values to add.")] = field(default_factory=list)
    remove: Annotated[list[str], Field("Values to remove. For labels, specify the keys.")] = field(default_factory=list)


@record_class(frozen=True, slots=True)
class Role(StoredRole):
    """A stored role. ``role_id`` is random."""

    role_id: str = ""
    type: Annotated[
        str,
        Field(
            "iam for service accounts, gce for instances. It cannot be changed.",
            form_required=True,
            form_choices=("iam", "gce"),
        ),
    ] = ""
    bound_service_accounts: Annotated[
        tuple[str, ...],
        Field(
            "Email addresses or IDs of the service accounts that may log in. * allows all.",
            LIMITS,
            aliases=("service_accounts",),
        ),
    ] = ()
    bound_projects: Annotated[
        tuple[str, ...],
        Field(
            "If set, the service account or instance must belong to one of these projects.",
            LIMITS,
            aliases=("project_id",),
        ),
    ] = ()
    add_group_aliases: Annotated[
        bool,
        Field("If true, add the group aliases project-ID, folder-ID and organization-ID for the entity's project."),
    ] = False
    max_jwt_exp: Annotated[
        int, Field("Maximum remaining lifetime of a JWT that a service account has signed.", SECONDS)
    ] = 900
    allow_gce_inference: Annotated[bool, Field("Let instances log in as their service account.")] = True
    deny_identity_tokens: Annotated[
        bool, Field("Accept only JWTs that a service account has signed, and no identity tokens from Google.")
    ] = later_field(False)
    bound_zones: Annotated[
        tuple[str, ...], Field("If set, the instance must be in one of these zones.", LIMITS, aliases=("bound_zone",))
    ] = ()
    bound_regions: Annotated[
        tuple[str, ...],
        Field(
            "If set, the instance must be in one of these regions. Use it instead of bound_zones.",
            LIMITS,
            aliases=("bound_region",),
        ),
    ] = ()
    bound_instance_groups: Annotated[
        tuple[str, ...],
        Field(
            "If set, the instance must be in one of these instance groups in the bound zones or regions.",
            LIMITS,
            aliases=("bound_instance_group",),
        ),
    ] = ()
    bound_labels: Annotated[tuple[str, ...], Field("Labels that the instance must have: KEY:VALUE.", _LABELS)] = ()

    @property
    def labels(self) -> dict[str, str]:
        return dict(label.split(":", 1) for label in self.bound_labels)

    @override
    def wire(self) -> dict[str, Any]:
        """Return the role as API response data, with its role ID and without the fields that apply only to the other
        role type.
        """
        inapplicable = _FIELDS_BY_TYPE["gce" if self.type == "iam" else "iam"]
        data = {
            name: value for name, value in StoredRole.wire(self).items() if name not in (*inapplicable, "bound_labels")
        }
        return data | {"role_id": self.role_id} | ({"bound_labels": self.labels} if self.labels else {})

    @override
    def check(self) -> None:
        """Raise InvalidRequest if a setting is invalid or conflicts with another."""
        if self.type not in _FIELDS_BY_TYPE:
            raise InvalidRequest(
                f"role type '{self.type[:64]}' is invalid" if self.type else "role type cannot be empty"
            )
        other_type = "gce" if self.type == "iam" else "iam"
        if inapplicable := [
            name for name in _FIELDS_BY_TYPE[other_type] if getattr(self, name) != getattr(Role(), name)
        ]:
            raise InvalidRequest(f"invalid args found for role of type {self.type}: {', '.join(inapplicable)}")
        if self.type == "iam" and not self.bound_service_accounts:
            raise InvalidRequest("IAM role type must have at least one service account")
        if not any(getattr(self, name) for name in _BOUND_FIELDS):
            raise InvalidRequest("at least one bound parameter should be specified on the role")
        if self.max_jwt_exp > _MAX_JWT_EXP_SECONDS:
            raise InvalidRequest(f"max_jwt_exp cannot be more than {_MAX_JWT_EXP_SECONDS} seconds")
        if self.bound_instance_groups and not (self.bound_zones or self.bound_regions):
            raise InvalidRequest("bound_instance_groups needs bound_zones or bound_regions")
        if malformed := [label for label in self.bound_labels if ":" not in label]:
            raise InvalidRequest(f"invalid label {malformed[0][:64]!r}: use KEY:VALUE")


class RoleParams(RoleName, TokenParams, fields_of=Role, old=("max_ttl", "period", "policies", "ttl")):
    pass


class Roles(PolicyRoles[Role], ConfigRoutes):
    """Role endpoints."""

    stored = Role

    @list_("roles")
    async def list_all_roles(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the roles."""
        return await self.list_roles(req, p)

    @update("role/{name}", exists="role_exists")
    async def write_role(self, req: Request, p: RoleParams) -> None:
        """Create or update a role. Settings that are omitted keep their values."""
        old = await self.get_role(req.storage, p.name)
        role = (old or Role(role_id=str(uuid.uuid4()))).changed(p, req.data)
        if old is not None and role.type != old.type:
            raise InvalidRequest("the type of a role cannot be changed")
        req.storage.put(f"role/{p.name}", role.dump())

    @update("role/{name}/service-accounts")
    async def edit_service_accounts(self, req: Request, p: EditParams) -> None:
        """Add or remove bound service accounts of an iam role."""
        role = await self._role_to_edit(req, p, "iam")
        accounts = [
            account for account in dict.fromkeys((*role.bound_service_accounts, *p.add)) if account not in p.remove
        ]
        self._validate_and_store(req, p.name, replace(role, bound_service_accounts=tuple(accounts)))

    @update("role/{name}/labels")
    async def edit_labels(self, req: Request, p: EditParams) -> None:
        """Add or remove bound labels of a gce role."""
        role = await self._role_to_edit(req, p, "gce")
        keys = {*p.remove, *(label.partition(":")[0] for label in p.add)}
        kept = [label for label in role.bound_labels if label.partition(":")[0] not in keys]
        added = [label for label in p.add if label.partition(":")[0] not in p.remove]
        self._validate_and_store(req, p.name, replace(role, bound_labels=(*kept, *added)))

    async def _role_to_edit(self, req: Request, p: EditParams, kind: str) -> Role:
        """Return the role to edit. Raises InvalidRequest if it is missing or not of type ``kind``, or the edit is
        empty.
        """
        role = await self.get_role(req.storage, p.name)
        if role is None:
            raise InvalidRequest(f'role "{p.name}" not found')
        if role.type != kind:
            raise InvalidRequest(f"role is type '{role.type}', cannot edit this (expected role type: '{kind}')")
        if not (p.add or p.remove):
            raise InvalidRequest("must provide at least one value to add or remove")
        return role

    def _validate_and_store(self, req: Request, name: str, role: Role) -> None:
        """Store the role under ``name`` in the request's transaction. Raises InvalidRequest if its settings are
        invalid.
        """
        role.check()
        req.storage.put(f"role/{name}", role.dump())
