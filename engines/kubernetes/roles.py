"""Roles, which define the tokens that may be created: ``roles``."""

import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Annotated, Any, Self, override

from ...common.durations import format_duration
from ...common.errors import InvalidRequest, existing
from ...common.records import record_class
from ...framework import Field, Params, Request, Response, delete, list_, read, update
from ...framework.clients.kubernetes_api import parse_selector
from ...framework.concurrency.offload import run_in_thread
from ...framework.listing import list_response
from ...framework.messages import NOTHING
from ...framework.params import PageParams
from ...framework.settings import Settings
from ...framework.wire import COMMA_STRINGS, LOWER_NAME, PAIRS, SECONDS
from .. import stored_roles
from ..name_templates import reject_old_syntax, render
from . import rbac_rules

NAME_TEMPLATE = (
    '{{printf "v-%s-%s-%s-%s" (.DisplayName | truncate 8) (.RoleName | truncate 8) unix_time (random 24)'
    " | truncate 62 | lowercase}}"
)
MIN_TOKEN_TTL_SECONDS = 600  # the API server rejects shorter token lifetimes
_KINDS = {"": "Role", "role": "Role", "clusterrole": "ClusterRole"}
_SOURCES = ("service_account_name", "kubernetes_role_name", "generated_role_rules")


class RoleName(stored_roles.RoleName):
    name: Annotated[str, Field("Name of the role; not case-sensitive.", LOWER_NAME)]


@record_class(frozen=True, slots=True)
class Role(Settings):
    """A role as stored."""

    allowed_kubernetes_namespaces: Annotated[
        tuple[str, ...], Field("Kubernetes namespaces in which tokens may be created; * allows all.")
    ] = ()
    allowed_kubernetes_namespace_selector: Annotated[
        str, Field("Label selector for additional namespaces, as JSON or YAML.")
    ] = ""
    service_account_name: Annotated[str, Field("Existing service account that gets new tokens.")] = ""
    kubernetes_role_name: Annotated[
        str, Field("Existing Role or ClusterRole. New service accounts are bound to it.")
    ] = ""
    generated_role_rules: Annotated[
        str, Field("Rules, as JSON or YAML. New service accounts are bound to a new role with these rules.")
    ] = ""
    kubernetes_role_type: Annotated[
        str, Field("Kind of the role: Role or ClusterRole.", form_choices=("Role", "ClusterRole"))
    ] = "Role"
    kubernetes_role_ref_type: Annotated[
        str,
        Field(
            "Kind of role that bindings refer to, if it differs from kubernetes_role_type.",
            form_choices=("Role", "ClusterRole"),
        ),
    ] = ""
    name_template: Annotated[
        str, Field("Template for the names of new objects. It can use .RoleName and .DisplayName.")
    ] = ""
    extra_labels: Annotated[dict[str, str] | None, Field("Additional labels for new objects.", PAIRS)] = None
    extra_annotations: Annotated[dict[str, str] | None, Field("Additional annotations for new objects.", PAIRS)] = None
    token_default_ttl: Annotated[int, Field("Default TTL of tokens. 0 uses the mount's setting.", SECONDS)] = 0
    token_max_ttl: Annotated[int, Field("Maximum TTL of tokens. 0 uses the mount's setting.", SECONDS)] = 0
    token_default_audiences: Annotated[
        tuple[str, ...] | None,
        Field(
            "Audiences of tokens, if a request specifies none. Defaults to the API server's audience.", COMMA_STRINGS
        ),
    ] = None
    metadata: Annotated[dict[str, str] | None, Field("Notes about the role.", PAIRS)] = None

    @override
    def changed(self, p: Params, data: Mapping[str, Any] = NOTHING) -> Self:
        """Return a copy of the role with the parameters of a write request applied, and with its namespaces, audiences
        and role types normalized. Raises InvalidRequest if the result is invalid.
        """
        role = replace(self, **{name: getattr(p, name) for name in p.given & self.specs().keys()})
        kind, reference = role.kubernetes_role_type, role.kubernetes_role_ref_type
        role = replace(
            role,
            allowed_kubernetes_namespaces=_unique(map(str.lower, role.allowed_kubernetes_namespaces)),
            token_default_audiences=role.token_default_audiences and _unique(role.token_default_audiences),
            kubernetes_role_type=_KINDS.get(kind.lower(), kind),
            kubernetes_role_ref_type=reference and _KINDS.get(reference.lower(), reference),
        )
        role.check()
        return role

    @override
    def check(self) -> None:
        """Raise InvalidRequest if a setting is wrong. YAML and the template are checked elsewhere."""
        if not (self.allowed_kubernetes_namespaces or self.allowed_kubernetes_namespace_selector):
            raise InvalidRequest(
                "one (at least) of allowed_kubernetes_namespaces or allowed_kubernetes_namespace_selector must be set"
            )
        if sum(bool(getattr(self, name)) for name in _SOURCES) != 1:
            raise InvalidRequest(
                "one (and only one) of service_account_name, kubernetes_role_name or generated_role_rules must be set"
            )
        if 0 < self.token_max_ttl < self.token_default_ttl:
            default, maximum = map(format_duration, (self.token_default_ttl, self.token_max_ttl))
            raise InvalidRequest(f"token_default_ttl {default} cannot be greater than token_max_ttl {maximum}")
        for name in ("kubernetes_role_type", "kubernetes_role_ref_type"):
            if getattr(self, name) not in ("", *_KINDS.values()):
                raise InvalidRequest(f"{name} must be either 'Role' or 'ClusterRole'")
        if self.generated_role_rules and self.bound_kind != self.kubernetes_role_type:
            raise InvalidRequest(
                "kubernetes_role_ref_type must match kubernetes_role_type when generated_role_rules is set"
            )

    @property
    def bound_kind(self) -> str:
        """The kind of role that the generated bindings refer to."""
        return self.kubernetes_role_ref_type or self.kubernetes_role_type

    @override
    def wire(self) -> dict[str, Any]:
        """Return the role as API response data, omitting ``kubernetes_role_ref_type`` and ``metadata`` if they are not
        set.
        """
        data = Settings.wire(self)
        for name in ("kubernetes_role_ref_type", "metadata"):  # only new versions of Vault have them
            if not data[name]:
                del data[name]
        return data


class RoleParams(RoleName, fields_of=Role):
    pass


class KubernetesRoles(stored_roles.StoredRoles[Role]):
    role_record = Role
    event_family = "kubernetes"

    @list_("roles")
    async def list_roles(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the roles."""
        return await list_response(req, "role/", p)

    @read("roles/{name}")
    async def read_role(self, req: Request, p: RoleName) -> dict[str, Any]:
        """Read a role."""
        role = existing(await self.role(req.storage, p.name))
        return {"name": p.name, **role.wire()}

    @update("roles/{name}", exists="role_exists")
    async def write_role(self, req: Request, p: RoleParams) -> Response | None:
        """Create or update a role. Settings that are omitted keep their values."""
        old = await self.role(req.storage, p.name) or Role()
        role = old.changed(p)
        warnings = await validate_role_syntax(role, self.clock.time())
        reject_old_syntax("name_template", role.name_template, old.name_template)
        self.store_role(req, p.name, role)
        return Response(warnings=warnings) if warnings else None

    @delete("roles/{name}", loses="nothing")
    async def delete_role(self, req: Request, p: RoleName) -> None:
        """Delete a role. Its tokens remain valid until their leases expire."""
        if await self.role_exists(req, p):
            req.storage.delete(f"role/{p.name}")
            req.notify("kubernetes/role-delete", lambda: {"name": p.name})


async def validate_role_syntax(role: Role, now: float) -> list[str]:
    """Validate a role's label selector, RBAC rules and name template, and return warnings about the role.

    Raises InvalidRequest if one of them cannot be parsed.
    """
    warnings = []
    if role.allowed_kubernetes_namespace_selector:
        try:
            selector = await run_in_thread(parse_selector, role.allowed_kubernetes_namespace_selector)
        except ValueError as error:
            raise InvalidRequest(
                "failed to parse 'allowed_kubernetes_namespace_selector' as k8s.io/api/meta/v1/LabelSelector object:"
                f" {error}"
            ) from None
        if not selector:
            warnings.append("allowed_kubernetes_namespace_selector is empty and so allows all namespaces")
    if role.generated_role_rules:
        try:
            rules = await run_in_thread(rbac_rules.parse_rules, role.generated_role_rules)
        except ValueError as error:
            raise InvalidRequest(
                f"failed to parse 'generated_role_rules' as k8s.io/api/rbac/v1/Policy object: {error}"
            ) from None
        warnings += rbac_rules.warnings(rules)
    object_name(role, "role", "token", now)
    if 0 < role.token_default_ttl < MIN_TOKEN_TTL_SECONDS or 0 < role.token_max_ttl < MIN_TOKEN_TTL_SECONDS:
        warnings.append("Kubernetes requires a token TTL of at least 10 minutes")
    limited = "*" not in role.allowed_kubernetes_namespaces and not role.service_account_name
    if limited and role.bound_kind == "ClusterRole":
        warnings.append(
            "clients can get the permissions of the ClusterRole in all namespaces with "
            "cluster_role_binding=true: policies can deny this parameter"
        )
    return warnings


def object_name(role: Role, role_name: str, display_name: str, now: float) -> str:
    """Generate the name of new Kubernetes objects. Raises InvalidRequest if the template is invalid."""
    fields = {"DisplayName": display_name, "RoleName": role_name}
    return sanitize_name(render(role.name_template or NAME_TEMPLATE, fields, now))


def _unique(values: Any) -> tuple[str, ...]:
    return tuple(dict.fromkeys(values))


def sanitize_name(name: str) -> str:
    """Return ``name`` without the characters that names of service accounts cannot have."""
    return re.sub(r"[^a-z0-9.-]+", "-", name.lower()).strip("-.")
