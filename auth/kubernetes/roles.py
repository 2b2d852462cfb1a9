"""Roles (``role/NAME``), which define the service accounts that may log in, and their token settings."""

from collections.abc import Mapping
from typing import Annotated, Any, override

from ...common.errors import InvalidRequest
from ...common.formats.globs import matches
from ...common.records import record_class
from ...framework import Field, Request, Response, update
from ...framework.clients.kubernetes_api import parse_selector
from ...framework.token_params import TokenParams
from ...framework.vault_types import empty_problem
from ..roles import PolicyRoles, RoleName, StoredRole
from .config import ConfigRoutes

_ALIAS_NAME_SOURCES = ("serviceaccount_uid", "serviceaccount_name")
_AUDIENCE_WARNING = (
    "without an audience, this role also accepts tokens that service accounts have requested for other services"
)


@record_class(frozen=True, slots=True)
class Role(StoredRole):
    """A stored role."""

    never_empty = ("alias_name_source",)
    bound_service_account_names: Annotated[
        tuple[str, ...],
        Field("Names of the service accounts that may log in. Supports * wildcards.", form_required=True),
    ] = ()
    bound_service_account_namespaces: Annotated[
        tuple[str, ...], Field("Kubernetes namespaces of the service accounts that may log in. Supports * wildcards.")
    ] = ()
    bound_service_account_namespace_selector: Annotated[
        str,
        Field(
            "Label selector for additional namespaces, as JSON or YAML. This requires the permission to get namespaces."
        ),
    ] = ""
    audience: Annotated[str, Field("Audience that tokens must have.")] = ""
    alias_name_source: Annotated[
        str,
        Field(
            "Source of the entity alias: serviceaccount_uid, or serviceaccount_name (namespace and name, "
            "which a recreated account shares).",
            form_choices=("serviceaccount_uid", "serviceaccount_name"),
            vault_check=empty_problem,
        ),
    ] = "serviceaccount_uid"

    @override
    def wire(self) -> dict[str, Any]:
        """Return the role as API response data, omitting ``audience`` if it is not set."""
        data = StoredRole.wire(self)
        if not self.audience:
            del data["audience"]
        return data

    @override
    def check(self) -> None:
        """Raise InvalidRequest if a setting is invalid or conflicts with another."""
        if not self.bound_service_account_names:
            raise InvalidRequest('"bound_service_account_names" can not be empty')
        if not (self.bound_service_account_namespaces or self.bound_service_account_namespace_selector):
            raise InvalidRequest(
                '"bound_service_account_namespaces" can not be empty if "bound_service_account_namespace_selector" is'
                " not set"
            )
        for values in (self.bound_service_account_names, self.bound_service_account_namespaces):
            if "*" in values and len(values) > 1:
                raise InvalidRequest('can not mix "*" with values')
        if self.alias_name_source not in _ALIAS_NAME_SOURCES:
            raise InvalidRequest(f"invalid alias_name_source, must be one of: {', '.join(_ALIAS_NAME_SOURCES)}")
        if self.bound_service_account_namespace_selector:
            parse_namespace_selector(self.bound_service_account_namespace_selector)


class RoleParams(
    RoleName, TokenParams, fields_of=Role, old=("bound_cidrs", "max_ttl", "num_uses", "period", "policies", "ttl")
):
    pass


class Roles(PolicyRoles[Role], ConfigRoutes):
    """Role endpoints."""

    stored = Role

    @update("role/{name}", exists="role_exists")
    async def write_role(self, req: Request, p: RoleParams) -> Response | None:
        """Create or update a role. Settings that are omitted keep their values."""
        role = await self.upsert_role(req, p)
        return None if role.audience else Response(warnings=[_AUDIENCE_WARNING])


def allows_namespace(role: Role, namespace: str) -> bool:
    """Return whether the role allows the namespace by name. Its label selector is not checked here."""
    return matches(namespace, role.bound_service_account_namespaces)


def parse_namespace_selector(text: str) -> Mapping[str, Any]:
    """Parse a label selector in JSON or YAML. Raises InvalidRequest if it is malformed or empty."""
    try:
        parsed = parse_selector(text)
    except ValueError:
        parsed = {}
    if not parsed:
        raise InvalidRequest('invalid "bound_service_account_namespace_selector" configured')
    return parsed
