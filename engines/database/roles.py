"""Dynamic roles, which define the users that may be created: ``roles``."""

from collections.abc import Mapping
from dataclasses import field, replace
from functools import partial
from typing import Annotated, Any, override

from ...common.errors import InvalidRequest
from ...common.formats.globs import matches
from ...common.records import record_class
from ...framework import Field, Request, Response, update
from ...framework.messages import Trial
from ...framework.settings import Settings
from ...framework.stored_record import later_field
from ...framework.wire import PAIRS, SECONDS, STRINGS
from ..name_templates import reject_old_syntax
from ..stored_roles import RoleName, RoleRoutes
from .connection import Connection
from .credential_types import CREDENTIAL_TYPES, SECRET_SETTINGS, check_config, config_warnings

DbName = Annotated[str, Field("Name of the connection.", form_required=True)]
CredentialType = Annotated[str, Field("Type of credential to generate.", choices=CREDENTIAL_TYPES)]
CredentialConfig = Annotated[
    dict[str, Any],
    Field(
        "Settings of the credential type, such as password_policy or key_bits. Client certificates take ca_cert, "
        "ca_private_key, common_name_template, key_type (rsa, ec or ed25519) and signature_bits.",
        PAIRS,
    ),
]


class CredentialParams(RoleName):
    """The parameters that dynamic and static roles have in common."""

    db_name: DbName = ""
    credential_type: CredentialType = "password"
    credential_config: CredentialConfig = field(default_factory=dict)


@record_class(frozen=True, slots=True)
class Role(Settings):
    """A stored dynamic role."""

    db_name: DbName = ""
    credential_type: CredentialType = "password"
    credential_config: CredentialConfig = field(default_factory=dict)
    creation_statements: Annotated[
        tuple[str, ...],
        Field("Statements that create a user. They can also be a JSON list, or base64-encoded.", STRINGS),
    ] = ()
    revocation_statements: Annotated[
        tuple[str, ...], Field("Statements that remove a user. Defaults to the plugin's statements.", STRINGS)
    ] = ()
    rollback_statements: Annotated[
        tuple[str, ...], Field("Statements that remove a user whose creation has failed.", STRINGS)
    ] = ()
    renew_statements: Annotated[
        tuple[str, ...],
        Field("Statements that extend the validity of a user. Defaults to the plugin's statements.", STRINGS),
    ] = ()
    default_ttl: Annotated[int, Field("Default TTL of credentials. 0 uses the mount's setting.", SECONDS)] = 0
    max_ttl: Annotated[int, Field("Maximum TTL of credentials. 0 uses the mount's setting.", SECONDS)] = 0
    close_sessions: Annotated[
        bool, Field("Close a user's open database sessions when its lease expires. A revocation always closes them.")
    ] = later_field(False, ignorable=True)  # A release that rejected the role could not revoke its users at all.

    @override
    def wire(self) -> dict[str, Any]:
        """Return the role as API response data, with the secrets in ``credential_config`` redacted."""
        data = Settings.wire(self)
        del data["credential_config"]
        if not self.close_sessions:  # Vault lacks this field
            data.pop("close_sessions", None)
        return data | redact_credential_config(self.credential_config)


class RoleParams(CredentialParams, fields_of=Role):
    pass


async def role_updates(p: CredentialParams, old_type: str) -> dict[str, Any]:
    """Return the role fields that the request sets, with ``credential_config`` validated.

    ``old_type`` is the role's current credential type. Raises InvalidRequest if the configuration is invalid.
    """
    updates = {name: getattr(p, name) for name in p.given - {"name"}}
    kind = updates.get("credential_type", old_type)
    if "credential_config" in updates or kind != old_type:
        updates["credential_config"] = await check_config(kind, updates.get("credential_config", {}))
    return updates


def redact_credential_config(config: Mapping[str, Any]) -> dict[str, Any]:
    """Return the ``credential_config`` field of a read response without secrets, or an empty dict if there is none."""
    return {"credential_config": {k: v for k, v in config.items() if k not in SECRET_SETTINGS}} if config else {}


class DatabaseRoles(RoleRoutes[Role]):
    role_record = Role
    event_family = "database"

    @update("roles/{name:account}", exists="role_exists")
    async def write_role(self, req: Request, p: RoleParams) -> Response | None:
        """Create or update a role. Omitted settings keep their values."""
        if await req.storage.get(f"static-role/{p.name}") is not None:
            raise InvalidRequest("Role and Static Role names must be unique")
        old = await self.role(req.storage, p.name) or Role()
        role = replace(old, **await role_updates(p, old.credential_type))
        if not role.db_name:
            raise InvalidRequest("database name is required")
        if role.credential_type == "client_certificate":
            template, stored = (each.credential_config.get("common_name_template", "") for each in (role, old))
            reject_old_syntax("common_name_template", template, stored)
        self.store_role(req, p.name, role)
        req.try_setting(Trial("the test of db_name", partial(self._try_connection, req, p.name, role.db_name), ()))
        warnings = config_warnings(role.credential_type, p.credential_config)
        return Response(warnings=warnings) if warnings else None

    async def _try_connection(self, req: Request, role: str, name: str) -> None:
        """Raise InvalidRequest if the caller could see that the connection is missing, or does not allow the role."""
        if req.subrequests().may("read", f"config/{name}"):
            if (raw := await self.system.transact(lambda view: view.get(f"config/{name}"))) is None:
                raise InvalidRequest(f"the connection {name[:64]!r} does not exist")
            if not matches(role, Connection.load(raw).allowed_roles):
                raise InvalidRequest(f"this role is not in allowed_roles of the connection {name!r}")
