"""Dynamic roles, which define the accounts that may be created: ``role``."""

from dataclasses import replace
from typing import Annotated, Any, override

from ...common.errors import InvalidRequest, existing
from ...common.records import record_class
from ...framework import Field, Request, Response, delete, list_, read, update
from ...framework.formats.base64text import decode_text
from ...framework.settings import Settings
from ...framework.wire import SECONDS, STRING
from ..name_templates import reject_old_syntax, render
from ..stored_roles import StoredRoles
from .config_routes import ConfigRoutes
from .ldif import RenderedChange, parse
from .names import FolderParams, NestedName, list_folder

DEFAULT_USERNAME_TEMPLATE = 'v_{{.DisplayName}}_{{.RoleName | replace "/" "_"}}_{{random 10}}_{{unix_time}}'
"""The default username template. It is Vault's, except that it replaces the slashes in role names, which Active
Directory does not allow.
"""

_SAMPLE_FIELDS = {
    "Username": "user", "Password": "password", "DisplayName": "token", "RoleName": "role", "IssueTime": "",
    "IssueTimeSeconds": "0", "ExpirationTime": "", "ExpirationTimeSeconds": "0",
}  # fmt: skip
_LDIF_SETTINGS = ("creation_ldif", "deletion_ldif", "rollback_ldif")
_LDIF = replace(STRING, parse=lambda raw: decode_text(STRING.parse(raw)))


@record_class(frozen=True, slots=True)
class Role(Settings):
    """A stored dynamic role."""

    creation_ldif: Annotated[
        str,
        Field(
            "LDIF that creates an account, with {{.Username}} and {{.Password}}, optionally base64-encoded.",
            _LDIF,
            form_required=True,
        ),
    ] = ""
    deletion_ldif: Annotated[str, Field("LDIF that removes the account.", _LDIF, form_required=True)] = ""
    rollback_ldif: Annotated[
        str, Field("LDIF that removes an account whose creation failed. Defaults to deletion_ldif.", _LDIF)
    ] = ""
    username_template: Annotated[str, Field("Template for names of accounts.")] = ""
    password_policy: Annotated[
        str, Field("Password policy for the accounts. Default: that of config.", names_policy="password")
    ] = ""
    default_ttl: Annotated[int, Field("Default TTL of accounts. 0 uses the mount's setting.", SECONDS)] = 0
    max_ttl: Annotated[int, Field("Maximum TTL of accounts. 0 uses the mount's setting.", SECONDS)] = 0

    @override
    def check(self) -> None:
        """Raise InvalidRequest if the creation or deletion LDIF is missing, an LDIF template yields no changes, or a
        template cannot be rendered with sample values.
        """
        for name in ("creation_ldif", "deletion_ldif"):
            if not getattr(self, name):
                raise InvalidRequest(f"missing {name}")
        for name in _LDIF_SETTINGS:
            if (text := getattr(self, name)) and not _render_sample(name, text):
                raise InvalidRequest(f"invalid {name}: it has no changes")
        render(self.username_template or DEFAULT_USERNAME_TEMPLATE, {"DisplayName": "token", "RoleName": "role"}, 0.0)

    def warnings(self) -> list[str]:
        """Return a warning for each entry that ``creation_ldif`` adds but ``deletion_ldif`` does not mention."""
        deleted = {change.dn.lower() for change in _render_sample("deletion_ldif", self.deletion_ldif)}
        leftover_dns = [
            change.dn for change in _render_sample("creation_ldif", self.creation_ldif)
            if change.kind == "add" and change.dn.lower() not in deleted
        ]  # fmt: skip
        return [
            f"deletion_ldif does not contain {dn!r}, which creation_ldif adds: it would remain" for dn in leftover_dns
        ]

    @override
    def wire(self) -> dict[str, Any]:
        """Return the role as API response data, omitting ``password_policy`` if it is not set."""
        data = Settings.wire(self)
        if not self.password_policy:
            del data["password_policy"]
        return data


class RoleParams(NestedName, fields_of=Role):
    pass


def _render_sample(name: str, text: str) -> list[RenderedChange]:
    """Render the LDIF in the setting ``name`` with sample values. Raises InvalidRequest if it is invalid."""
    try:
        return [change.render(_SAMPLE_FIELDS, 0.0) for change in parse(text)]
    except InvalidRequest as error:
        raise InvalidRequest(f"invalid {name}: {error}") from None


class RoleRoutes(ConfigRoutes, StoredRoles[Role]):
    role_record = Role
    event_family = "ldap"

    @list_("role[/{path:path}]")
    async def list_roles(self, req: Request, p: FolderParams) -> dict[str, Any]:
        """List the dynamic roles, or those in a folder. Folders end in a slash."""
        return await list_folder(req, "role/", p)

    @read("role/{name:nested}")
    async def read_role(self, req: Request, p: NestedName) -> dict[str, Any]:
        """Read a dynamic role."""
        return existing(await self.role(req.storage, p.name)).wire()

    @update("role/{name:nested}", exists="role_exists")
    async def write_role(self, req: Request, p: RoleParams) -> Response | None:
        """Create or update a dynamic role. Omitted settings keep their values."""
        old = await self.role(req.storage, p.name) or Role()
        role = old.changed(p)
        reject_old_syntax("username_template", role.username_template, old.username_template)
        for name in _LDIF_SETTINGS:
            if (text := getattr(role, name)) != getattr(old, name):
                for value in (value for change in parse(text) for value in change.values):
                    reject_old_syntax(name, value.template)
        self.store_role(req, p.name, role)
        return Response(warnings=warnings) if (warnings := role.warnings()) else None

    @delete("role/{name:nested}", loses="nothing")
    async def delete_role(self, req: Request, p: NestedName) -> None:
        """Delete a dynamic role. Its accounts remain until their leases expire or are revoked, and cannot be
        renewed.
        """
        if await self.role_exists(req, p):
            req.storage.delete(f"role/{p.name}")
            req.notify("ldap/role-delete", lambda: {"name": p.name})
