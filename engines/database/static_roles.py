"""Static roles, which rotate the passwords of existing users: ``static-roles``, ``static-creds``, ``rotate-role``."""

from contextlib import suppress
from dataclasses import field, replace
from typing import Annotated, Any, override

from ...common.clock import rfc3339
from ...common.errors import CaveauError, InvalidRequest, NotFound, existing
from ...common.records import record_class
from ...framework import Context, Field, Intent, Request, Response, delete, list_, read, recover, update
from ...framework.listing import list_response
from ...framework.messages import Advice
from ...framework.params import PageParams
from ...framework.storage import ReadView, View
from ...framework.stored_record import to_stored
from ...framework.toolkit.schedules import AutomatedRotation, normalize_schedule_changes
from ...framework.wire import LINE, STRINGS
from ..accounts import PasswordRotator, RotationEvent
from ..stored_roles import RoleName
from .account import DatabaseAccount
from .connection import Connection
from .connection_routes import ConnectionRoutes
from .credential_types import check_support, config_warnings
from .roles import CredentialConfig, CredentialParams, CredentialType, DbName, redact_credential_config, role_updates
from .servers import DatabaseServer, Refused, UrlServer

_UNKNOWN_PASSWORD_MESSAGE = (
    "the password is unknown until its first rotation: write it to static-roles/{name} as password, or "
    "rotate it with rotate-role/{name}"
)
_UNCHECKED_USER_WARNING = (
    "the user {username!r} cannot log in with its new password, so it may not exist or be disabled. The root user "
    "lacks the permission to check that (in Redis, +acl|getuser)"
)


@record_class(frozen=True, slots=True)
class StaticRole(AutomatedRotation):
    """A stored static role.

    ``password`` can also be a private key, and is empty while it is unknown. ``rotated`` is the time of the last
    rotation, in seconds since the epoch.
    """

    db_name: DbName = ""
    username: Annotated[str, Field("An existing user of the database.", form_required=True)] = ""
    credential_type: CredentialType = "password"
    credential_config: CredentialConfig = field(default_factory=dict)
    rotation_statements: Annotated[
        tuple[str, ...], Field("Statements that rotate the password. Defaults to the plugin's statements.", STRINGS)
    ] = ()
    skip_import_rotation: Annotated[
        bool,
        Field(
            "If true, keep the user's password until the first scheduled rotation. Defaults to the "
            "connection's setting."
        ),
    ] = False
    password: Annotated[
        str, Field("Current password of the user.", LINE, sensitive=True, aliases=("self_managed_password",))
    ] = field(default="", repr=False)
    rotated: float = 0.0

    @override
    def check(self) -> None:
        """Raise InvalidRequest if the connection name, username or rotation schedule is missing or invalid, or the
        credential type is ``client_certificate``.
        """
        if not self.db_name:
            raise InvalidRequest("database name is a required field")
        if not self.username:
            raise InvalidRequest("username is a required field to create a static account")
        if self.credential_type == "client_certificate":
            raise InvalidRequest(
                "static roles do not support client certificates: use a dynamic role, which issues one for each user"
            )
        AutomatedRotation.check(self)
        if not (self.rotation_period or self.rotation_schedule):
            raise InvalidRequest("rotation_period is required to create static accounts")

    @override
    def wire(self) -> dict[str, Any]:
        """Return the role's settings and last rotation time as API response data, without its password."""
        return {
            "credential_type": self.credential_type,
            **redact_credential_config(self.credential_config),
            "db_name": self.db_name,
            "last_vault_rotation": rfc3339(self.rotated),
            **self.schedule(),
            "rotation_statements": self.rotation_statements,
            "skip_import_rotation": self.skip_import_rotation,
            "username": self.username,
        }


class StaticRoleParams(CredentialParams, fields_of=StaticRole):
    pass


class StaticPasswordRotator(PasswordRotator[StaticRole]):
    """Stores and rotates the passwords of static roles."""

    kind = "static"
    engine: StaticRoleRoutes

    @override
    async def load_record(self, view: ReadView, name: str) -> StaticRole | None:
        return await self.engine.static_role(view, name)

    @override
    def put_record(self, view: View, name: str, record: StaticRole) -> None:
        view.put(f"static-role/{name}", to_stored(record))

    @override
    def get_password(self, record: StaticRole) -> str:
        return record.password

    @override
    def with_password(self, record: StaticRole, password: str, now: float) -> StaticRole:
        return replace(record, password=password, rotated=now, due=record.due_after(now))

    @override
    def is_new(self, record: StaticRole) -> bool:
        return not record.rotated

    @override
    async def is_configured(self, view: ReadView, record: StaticRole) -> bool:
        return await view.get(f"config/{record.db_name}") is not None

    @override
    async def check_rotatable(self, name: str, record: StaticRole) -> None:
        await self.engine.connect_for_role(name, record)

    @override
    async def get_account(self, name: str, record: StaticRole) -> DatabaseAccount:
        """Connect to the role's database, and return its user as an account whose credential can be set."""
        _, server = await self.engine.connect(record.db_name, (record.username, record.password))
        return DatabaseAccount(
            server, record.username, record.rotation_statements, record.credential_type, record.password
        )

    @override
    async def is_reset_by_root(self, record: StaticRole) -> bool:
        connection = await self.engine.system.transact(lambda view: self.engine.load_connection(view, record.db_name))
        return not connection.self_managed

    @override
    async def generate_password(self, name: str, record: StaticRole) -> str:
        """Generate the role's next password or RSA private key according to its credential settings, without applying
        it.
        """
        connection, _ = await self.engine.connect(record.db_name, (record.username, record.password))
        return await self.engine.generate_secret(record.credential_type, record.credential_config, connection)

    @override
    async def password_policy(self, record: StaticRole) -> str:
        if record.credential_type != "password":
            return ""
        connection = await self.engine.system.transact(lambda view: self.engine.load_connection(view, record.db_name))
        return connection.password_policy_for(record.credential_config)

    @override
    def rotation_event(self, name: str, record: StaticRole) -> RotationEvent:
        """Return the events for a new password. Setting a role's first password does not count as a rotation."""
        types = ["database/static-creds-create", *(["database/rotate"] if record.rotated else [])]
        return RotationEvent(types, f"rotate-role/{name}", {"name": name, "data_path": f"static-creds/{name}"})


class StaticRoleRoutes(ConnectionRoutes):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.static = StaticPasswordRotator(self)

    async def static_role(self, storage: ReadView, name: str) -> StaticRole | None:
        """Return the stored static role ``name``, or None if it does not exist."""
        raw = await storage.get(f"static-role/{name}")
        return None if raw is None else StaticRole.load(raw)

    @list_("static-roles")
    async def list_static_roles(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the static roles."""
        return await list_response(req, "static-role/", p)

    @read("static-roles/{name}")
    async def read_static_role(self, req: Request, p: RoleName) -> dict[str, Any]:
        """Read a static role, without its password."""
        role = await self.static_role(req.storage, p.name)
        if role is None:
            raise NotFound
        return role.wire()

    async def static_role_exists(self, req: Request, p: RoleName) -> bool:
        return await req.storage.get(f"static-role/{p.name}") is not None

    @update("static-roles/{name}", exists="static_role_exists", external=True)
    async def write_static_role(self, req: Request, p: StaticRoleParams) -> Response | None:
        """Create or update a static role. Creating one rotates the user's password, unless skip_import_rotation is
        set.
        """
        if await req.storage.get(f"role/{p.name}") is not None:
            raise InvalidRequest("Role and Static Role names must be unique")
        old = await self.static_role(req.storage, p.name)
        current = old or StaticRole()
        role = replace(current, **normalize_schedule_changes(await role_updates(p, current.credential_type)))
        role.check()
        if old is None:
            return await self._create_static_role(req, p, role)
        if role.username != old.username:
            raise InvalidRequest("cannot update static account username: create another static role")
        if role.credential_type != old.credential_type:
            raise InvalidRequest("cannot update the credential type of a static account: create another static role")
        if role.schedule() != old.schedule():  # Past occurrences of a new cron expression do not count.
            role = replace(role, due=role.due_after(self.clock.time() if role.rotation_schedule else role.rotated))
        warnings = config_warnings(role.credential_type, p.credential_config)
        if (role.db_name, role.password) != (old.db_name, old.password):
            _, server = await self.connect_for_role(p.name, role)
            password_warnings = await _password_warnings(server, role, p.name)
            # Keep the stored password, e.g. if a script is rerun with the original one.
            if password_warnings and old.password:
                role = replace(role, password=old.password)
            warnings += password_warnings
        self.static.store_and_schedule(req.storage, p.name, old, role)
        req.notify("database/static-role-update", lambda: {"name": p.name})
        return Response(warnings=warnings) if warnings else None

    async def _create_static_role(self, req: Request, p: StaticRoleParams, role: StaticRole) -> Response | None:
        """Store a new static role, and rotate its password unless ``skip_import_rotation`` applies."""
        raw = await req.storage.get(f"config/{role.db_name}")
        connection = Connection() if raw is None else Connection.load(raw)
        if "skip_import_rotation" not in p.given:
            role = replace(role, skip_import_rotation=connection.skip_static_role_import_rotation)
        warnings = config_warnings(role.credential_type, p.credential_config)
        if role.skip_import_rotation or connection.self_managed:
            _, server = await self.connect_for_role(p.name, role)
            password_warnings = await _password_warnings(server, role, p.name)
            if password_warnings and connection.self_managed:
                raise InvalidRequest(password_warnings[0])
            now = self.clock.time()
            stored = replace(role, rotated=now, due=role.due_after(now))

            async def create(view: View) -> None:
                self.static.store_and_schedule(view, p.name, None, stored)

            await self.system.transact(create)
            warnings += password_warnings if role.skip_import_rotation else []
        if not role.skip_import_rotation:
            # A self-managed role is stored before its first rotation. Otherwise, a crash could lose its password, and
            # there is no root user to reset it.
            await self.static.rotate(p.name, None if connection.self_managed else role)
            warnings += await self._missing_user_warnings(p.name)
        self.system.notify("database/static-role-create", req.path, lambda: {"name": p.name})
        return Response(warnings=warnings) if warnings else None

    async def _missing_user_warnings(self, name: str) -> list[str]:
        """Warn if a user cannot log in after its first rotation, and the root user may not check that it exists.

        Redis creates a missing user when its password is set, which then looks like one that is only disabled.
        """
        with suppress(CaveauError):  # the role is stored, so its creation must not fail any more
            role = existing(await self.system.transact(lambda view: self.static_role(view, name)))
            _, server = await self.connect(role.db_name, (role.username, role.password))
            try:
                await server.exists(role.username)
            except Refused:
                if await _password_warnings(server, role, name):
                    return [Advice(_UNCHECKED_USER_WARNING.format(username=role.username[:64]))]
        return []

    @delete("static-roles/{name}", loses="details")
    async def delete_static_role(self, req: Request, p: RoleName) -> None:
        """Delete a static role. The user remains, with its current password."""
        role = await self.static_role(req.storage, p.name)
        if role is not None:
            self.static.unschedule(req.storage, p.name, role)
            req.storage.delete(f"static-role/{p.name}")
            self.static.pending.clear(req.storage, p.name)
            req.notify("database/static-role-delete", lambda: {"name": p.name})

    @read("static-creds/{name}")
    async def read_static_credentials(self, req: Request, p: RoleName) -> dict[str, Any]:
        """Read the current credentials of a static role."""

        async def load_state(view: View) -> tuple[StaticRole, list[str]]:
            role = await self.static_role(view, p.name)
            if role is None:
                raise InvalidRequest(f"unknown role: {p.name}")
            connection = await self.load_connection(view, role.db_name)
            connection.check_role_allowed(p.name)
            return role, await self.static.pending.passwords(view, p.name)

        # Use one transaction: a rotation could finish between two reads, and the old password would be returned.
        role, pending = await self.system.transact(load_state)
        password = await self.static.current_password(p.name, role, pending)
        if not password:
            raise InvalidRequest(_UNKNOWN_PASSWORD_MESSAGE.format(name=p.name))
        return {
            "last_vault_rotation": rfc3339(role.rotated),
            role.credential_type: password,
            **role.schedule(),
            "ttl": max(round(role.due - self.clock.time()), 0),
            "username": role.username,
        }

    @update("rotate-role/{name}", external=True)
    async def rotate_role(self, req: Request, p: RoleName) -> None:
        """Rotate the password of a static role immediately."""
        if await self.static_role(req.storage, p.name) is None:
            raise InvalidRequest("no static role found for role name")
        await self.static.rotate(p.name)

    @recover("static")
    async def recover_static_rotation(self, req: Request, intent: Intent) -> None:
        """Recover an interrupted rotation, so that the database and the stored role have the same password."""
        await self.static.recover_rotation(intent)

    async def connect_for_role(self, name: str, role: StaticRole) -> tuple[Connection, DatabaseServer]:
        """Return the connection and plugin instance of a static role, after checking that the role is usable.

        Raises InvalidRequest if, for example, the connection does not allow the role or the user does not exist.
        """
        connection, server = await self.connect(role.db_name, (role.username, role.password))
        connection.check_role_allowed(name)
        check_support(server, role.credential_type)
        if connection.self_managed and not role.password:
            raise InvalidRequest("the connection is self-managed: write the user's current password as password")
        is_login_user = isinstance(server, UrlServer) and server.is_root_user(role.username)
        if (is_login_user and not connection.self_managed) or role.username == connection.details.get("username"):
            raise InvalidRequest("the root user of a connection cannot have a static role: use rotate-root")
        with suppress(Refused):  # The root user may not check; a missing user makes the rotation fail.
            if not await server.exists(role.username):
                raise InvalidRequest(f"the database has no user {role.username[:64]!r}")
        return connection, server


async def _password_warnings(server: DatabaseServer, role: StaticRole, name: str) -> list[str]:
    """Return a warning if the password of a role is unknown or wrong."""
    if not role.password:
        return [_UNKNOWN_PASSWORD_MESSAGE.format(name=name)]
    if not server.generates_usernames and not await server.can_log_in(role.username, role.password):
        return [f"the database does not accept the password of {role.username[:64]!r} from this server"]
    return []
