"""Static roles, which rotate the passwords of existing accounts: ``static-role``, ``static-cred``, ``rotate-role``."""

from dataclasses import replace
from typing import Any

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest, existing
from ...framework import Context, Intent, Request, Response, delete, list_, read, recover, update
from ...framework.storage import View
from ...framework.toolkit.schedules import normalize_schedule_changes
from ..accounts import AccountError
from .config import Config
from .config_routes import ConfigRoutes
from .managed import release
from .names import FolderParams, NestedName, list_folder
from .static_accounts import StaticPasswordRotator, StaticRole

_UNKNOWN_PASSWORD_MESSAGE = (
    "the password is unknown until its first rotation: write it to static-role/{name} as password, or "
    "rotate it with rotate-role/{name}"
)
_UNCHECKED_WARNING = "the account was not checked, because the directory cannot be searched now"


class StaticRoleParams(NestedName, fields_of=StaticRole):
    pass


class StaticRoleRoutes(ConfigRoutes):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.static = StaticPasswordRotator(self)

    @list_("static-role[/{path:path}]")
    async def list_static_roles(self, req: Request, p: FolderParams) -> dict[str, Any]:
        """List the static roles, or those in a folder. Folders end in a slash."""
        return await list_folder(req, "static-role/", p)

    @read("static-role/{name:nested}")
    async def read_static_role(self, req: Request, p: NestedName) -> dict[str, Any]:
        """Read a static role, without its password."""
        return existing(await self.static.load_record(req.storage, p.name)).wire()

    async def static_role_exists(self, req: Request, p: NestedName) -> bool:
        return await self.static.load_record(req.storage, p.name) is not None

    @update("static-role/{name:nested}", exists="static_role_exists", external=True)
    async def write_static_role(self, req: Request, p: StaticRoleParams) -> Response | None:
        """Create or update a static role. Creating one rotates the password, unless skip_import_rotation is set."""
        old = await self.static.load_record(req.storage, p.name)
        updates = normalize_schedule_changes({name: getattr(p, name) for name in p.given - {"name"}})
        role = replace(old or StaticRole(), **updates)
        role.check()
        if old is None:
            if not p.given & {"rotation_period", "rotation_schedule"}:
                raise InvalidRequest(
                    "rotation_period is required to create static accounts; use 0 to rotate only on request"
                )
            return await self._create_static_role(req, p, role)
        if role.username != old.username:
            raise InvalidRequest("cannot update static account username: create another static role")
        if role.dn not in ("", old.dn):
            raise InvalidRequest("cannot update static account distinguished name (dn): create another static role")
        if role.schedule() != old.schedule():  # Past occurrences of a new cron expression do not count.
            now = self.clock.time()
            role = replace(role, due=role.due_after(now if role.rotation_schedule else role.rotated or now))
        warnings = []
        if role.password != old.password:
            warnings = await self._password_warnings(p.name, role)
            if warnings and old.password:  # Keep the stored password, e.g. if a script is rerun with the original one.
                role = replace(role, password=old.password)
        self.static.store_and_schedule(req.storage, p.name, old, role)
        req.notify("ldap/static-role-update", lambda: {"name": p.name})
        return Response(warnings=warnings) if warnings else None

    async def _create_static_role(self, req: Request, p: StaticRoleParams, role: StaticRole) -> Response | None:
        """Look up the role's account, and create the role while no other request can claim that account."""
        config = await self.require_config()
        if "skip_import_rotation" not in p.given:
            role = replace(role, skip_import_rotation=config.skip_static_role_import_rotation)
        try:
            dn = await self.static.resolve_dn(role)
        except AccountError:
            if not role.skip_import_rotation:
                raise
            dn = ""  # Nothing changes in the directory yet, and the first rotation repeats the checks.
        async with self.locks(f"entry/{dn.lower()}"):
            return await self._claim_and_store(req, p, role, dn, config)

    async def _claim_and_store(
        self, req: Request, p: StaticRoleParams, role: StaticRole, dn: str, config: Config
    ) -> Response | None:
        """Claim the account ``dn``, store the role, and rotate its password unless ``skip_import_rotation`` applies."""
        await self.static.reserve(p.name, role, dn)
        warnings: list[str] = []
        if role.skip_import_rotation or config.self_managed:
            warnings = await self._password_warnings(p.name, role) if dn else [_UNCHECKED_WARNING]
            if warnings and config.self_managed:
                raise InvalidRequest(warnings[0])
            stored = replace(role, due=role.due_after(self.clock.time()))

            async def create(view: View) -> None:
                self.static.store_and_schedule(view, p.name, None, stored)

            await self.system.transact(create)
        if not role.skip_import_rotation:
            # A self-managed role is stored before its first rotation. Otherwise, a crash could lose its password, and
            # there is no bind account to reset it.
            await self.static.rotate(p.name, None if config.self_managed else role)
        self.system.notify("ldap/static-role-create", req.path, lambda: {"name": p.name})
        return Response(warnings=warnings) if warnings else None

    async def _password_warnings(self, name: str, role: StaticRole) -> list[str]:
        """Return a warning if the password of a role is unknown or wrong."""
        if not role.password:
            return [_UNKNOWN_PASSWORD_MESSAGE.format(name=name)]
        if not await (await self.static.get_account(name, role)).accepts_password(role.password):
            return [f"the directory does not accept the password of {role.username[:64]!r}"]
        return []

    @delete("static-role/{name:nested}", loses="details")
    async def delete_static_role(self, req: Request, p: NestedName) -> None:
        """Delete a static role. The account remains, with its current password."""
        role = await self.static.load_record(req.storage, p.name)
        if role is not None:
            self.static.unschedule(req.storage, p.name, role)
            self.static.pending.clear(req.storage, p.name)
            await release(req.storage, role.username)
            req.storage.delete(f"static-role/{p.name}")
            req.notify("ldap/static-role-delete", lambda: {"name": p.name})

    @read("static-cred/{name:nested}")
    async def read_static_credentials(self, req: Request, p: NestedName) -> dict[str, Any]:
        """Read the current credentials of a static role."""

        async def load_state(view: View) -> tuple[StaticRole | None, list[str]]:
            return await self.static.load_record(view, p.name), await self.static.pending.passwords(view, p.name)

        # Use one transaction: a rotation could finish between two reads, and the old password would be returned.
        role, pending = await self.system.transact(load_state)
        if role is None:
            raise InvalidRequest(f"unknown role: {p.name}")
        password = await self.static.current_password(p.name, role, pending)
        if not password:
            raise InvalidRequest(_UNKNOWN_PASSWORD_MESSAGE.format(name=p.name))
        return {
            "dn": role.dn,
            "last_password": role.last_password if password == role.password else role.password,
            "last_vault_rotation": rfc3339(role.rotated) if role.rotated else "0001-01-01T00:00:00Z",
            "password": password,
            **role.schedule(),
            "ttl": max(round(role.due - self.clock.time()), 0),
            "username": role.username,
        }

    @update("rotate-role/{name:nested}", external=True)
    async def rotate_role(self, req: Request, p: NestedName) -> None:
        """Rotate the password of a static role immediately."""
        if await self.static.load_record(req.storage, p.name) is None:
            raise InvalidRequest(f"role doesn't exist: {p.name}")
        await self.static.rotate(p.name)

    @recover("static")
    async def recover_static_rotation(self, req: Request, intent: Intent) -> None:
        """Recover an interrupted rotation, so that the directory and the stored role have the same password."""
        await self.static.recover_rotation(intent)
