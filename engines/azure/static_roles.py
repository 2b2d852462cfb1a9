"""Static roles and the rotation of their secrets: ``static-roles``.

With ``seamless_rotation``, the next secret is created long before it becomes valid, so that it has time to propagate in
Azure. When the current one expires, it is removed and another one is created.
"""

from dataclasses import replace
from typing import Annotated, Any, override

from ...clouds.azure.applications import password_credentials, unique_name
from ...common.clock import parse_rfc3339
from ...common.errors import CaveauError, InvalidRequest, existing
from ...framework import Field, Intent, Params, Request, Response, delete, list_, read, update
from ...framework.listing import list_response
from ...framework.messages import Advice
from ...framework.params import PageParams
from ...framework.storage import ReadView, View
from ...framework.wire import LINE, LOWER_NAME
from ..failures import notify_on_failure
from .config import Config
from .credentials import CredentialRoutes
from .static_role import StaticRole, StaticSecret

_SCHEDULE_PREFIX = "static/"
_ROTATE_EVENT = "azure/rotate"
_RETRY_INTERVAL_SECONDS = 60.0
_MANUAL_ROTATION_WARNING = (
    "Without seamless_rotation, the new rotation_period applies from the next secret. To replace the current one, "
    "write to rotate-role/{name}."
)


class StaticRoleName(Params):
    name: Annotated[str, Field("Name of the static role.", LOWER_NAME)]


class StaticRoleParams(StaticRoleName, fields_of=StaticRole):
    secret_id: Annotated[str, Field("Azure ID of an existing secret of the application.")] = ""
    client_secret: Annotated[str, Field("Value of the existing secret.", LINE, sensitive=True)] = ""
    expiration: Annotated[str, Field("Accepted and ignored. The expiration time is read from Azure.")] = ""
    defer_initial_creds: Annotated[
        bool,
        Field(
            "Keep the secret in secret_id, or create the first one only when it is read.",
            aliases=("skip_import_rotation",),
        ),
    ] = False


class StaticRoleRoutes(CredentialRoutes):
    async def static_role(self, storage: ReadView, name: str) -> StaticRole | None:
        """Return the stored static role ``name``, or None if it does not exist."""
        raw = await storage.get(f"static-roles/{name}")
        return None if raw is None else StaticRole.load(raw)

    async def current_static_role(self, name: str) -> StaticRole | None:
        """Load a static role in a separate transaction, for handlers that manage their own transactions."""
        return await self.system.transact(lambda view: self.static_role(view, name))

    @list_("static-roles", not_in_vault=True)
    async def list_static_roles(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the static roles."""
        return await list_response(req, "static-roles/", p)

    @read("static-roles/{name}", not_in_vault=True)
    async def read_static_role(self, req: Request, p: StaticRoleName) -> dict[str, Any]:
        """Read a static role. The secret is not returned."""
        return existing(await self.static_role(req.storage, p.name)).wire()

    async def static_role_exists(self, req: Request, p: StaticRoleName) -> bool:
        return await req.storage.get(f"static-roles/{p.name}") is not None

    @update("static-roles/{name}", exists="static_role_exists", external=True, not_in_vault=True)
    async def write_static_role(self, req: Request, p: StaticRoleParams) -> Response | None:
        """Create or update a static role. A new role immediately gets a new secret, unless client_secret or
        defer_initial_creds is set.
        """
        async with self.locks(f"static-roles/{p.name}"):
            warnings = await self._write(p, imports=False, rotates=not (p.defer_initial_creds or p.client_secret))
        return Response(warnings=warnings) if warnings else None

    @update("static-roles/{name}/import", external=True, not_in_vault=True)
    async def import_static_role(self, req: Request, p: StaticRoleParams) -> None:
        """Create a static role for an existing secret of the application. The secret is rotated immediately, unless
        skip_import_rotation is set.
        """
        if not p.secret_id:
            raise InvalidRequest("missing required field 'secret_id'")
        async with self.locks(f"static-roles/{p.name}"):
            await self._write(p, imports=True, rotates=not p.defer_initial_creds)

    async def _write(self, p: StaticRoleParams, *, imports: bool, rotates: bool) -> list[str]:
        """Create or update a static role, and return warnings. The caller must hold its lock.

        ``imports`` applies ``secret_id`` even to an existing role; it is otherwise ignored there, because Terraform
        sends it with every update. ``rotates`` immediately rotates a role that is new or imports a secret.
        """
        old = await self.current_static_role(p.name)
        config = await self.system.transact(self.config) or Config()
        role = (old or StaticRole(seamless_rotation=config.seamless_rotation)).changed(p)
        warnings: list[str] = []
        if old is None or role.application_object_id != old.application_object_id:
            client_id = await self.look_up_client_id(role.application_object_id)
            role = replace(role, client_id=client_id, secrets=(), retired=(*role.retired, *role.secrets))
            imports = True
        elif role.seamless_rotation and (role.period, role.grace) != (old.period, old.grace):
            role = role.reschedule(self.clock.time())
        elif role.secrets and role.period < old.period:
            warnings.append(Advice(_MANUAL_ROTATION_WARNING.format(name=p.name)))
        if imports and p.secret_id:
            imported = await self._find_existing_secret(role.application_object_id, p.secret_id, p.client_secret)
            others = tuple(secret for secret in role.secrets if secret["key_id"] != p.secret_id)
            role = replace(role, secrets=(imported,), retired=(*role.retired, *others))
        if imports and rotates:
            await self.rotate_static_secret(p.name, role)
        else:
            await self._reconcile_secrets(p.name, await self._store(p.name, role))
        return warnings

    async def _find_existing_secret(self, application: str, key_id: str, text: str) -> StaticSecret:
        """Look up an existing secret of an application. Raises InvalidRequest if there is none with ``key_id``."""
        details = await (await self.principals()).applications.get(application)
        for secret in password_credentials(details or {}):
            if secret["keyId"] == key_id:
                starts, ends = (parse_rfc3339(secret[name]) for name in ("startDateTime", "endDateTime"))
                return {"application": application, "key_id": key_id, "text": text, "starts": starts, "ends": ends}
        raise InvalidRequest(f"the application has no secret with the id {key_id[:64]!r}")

    @delete("static-roles/{name}", external=True, loses="details", not_in_vault=True)
    async def delete_static_role(self, req: Request, p: StaticRoleName) -> None:
        """Delete a static role, and remove its secrets from the application."""
        async with self.locks(f"static-roles/{p.name}"):
            role = await self.current_static_role(p.name)
            if role is None:
                return
            role = replace(role, secrets=(), retired=(*role.retired, *role.secrets))
            await self._reconcile_secrets(p.name, await self._store(p.name, role))

            async def forget(view: View) -> None:
                view.delete(f"static-roles/{p.name}")

            await self.system.transact(forget)

    # Rotation. The caller of each of these methods must hold the role's lock.

    async def rotate_static_secret(self, name: str, role: StaticRole) -> StaticRole:
        """Create and store a secret that is valid immediately, and remove all others. Raises InvalidRequest on
        failure.
        """
        with notify_on_failure(self.system, [_ROTATE_EVENT], f"rotate-role/{name}", _event_metadata(name)):
            retired = replace(role, secrets=(), retired=(*role.retired, *role.secrets))
            role = await self._reconcile_secrets(name, await self._add_static_secret(name, retired, 0.0))
        self._notify_rotation(name)
        return role

    def _notify_rotation(self, name: str) -> None:
        self.system.notify(_ROTATE_EVENT, f"rotate-role/{name}", lambda: _event_metadata(name))

    async def _reconcile_secrets(self, name: str, role: StaticRole) -> StaticRole:
        """Create a role's next secret if it is missing, and remove retired ones. Raises InvalidRequest on failure."""
        now = self.clock.time()
        role = role.retire_leaked_next(await self.system.last_lockdown()).retire_expired(now)
        if role.needs_next_secret(now):
            role = await self._add_static_secret(name, role, max(role.secrets[-1]["ends"] - role.grace, now))
        applications = (await self.principals()).applications
        for secret in role.retired:
            await applications.remove_secret(secret["application"], secret["key_id"])
            remaining = tuple(other for other in role.retired if other != secret)
            role = await self._store(name, replace(role, retired=remaining), removed=secret)
        return role

    async def _add_static_secret(self, name: str, role: StaticRole, starts: float) -> StaticRole:
        """Create a secret that is valid from ``starts`` (0 means now), and store the role with it."""
        if role.client_id:
            await self.reject_root_application(role.client_id)  # config may have changed
        else:  # migrated from Vault without a secret
            role = replace(role, client_id=await self.look_up_client_id(role.application_object_id))
        application, secret_name, now = role.application_object_id, unique_name(), self.clock.time()
        ends = (starts or now) + role.period
        applications = (await self.principals()).applications
        async with self.system.intend("secret", {"application": application, "name": secret_name}) as intent:
            secret = await applications.add_secret(application, secret_name, ends, starts)
            record = {
                "application": application, "key_id": secret.key_id, "text": secret.text, "starts": starts,
                "ends": ends, "created": now, "lockdown": await self.system.last_lockdown(),
            }  # fmt: skip
            return await self._store(name, replace(role, secrets=(*role.secrets, record)), settles=intent)

    async def _store(
        self, name: str, role: StaticRole, *, settles: Intent | None = None, removed: StaticSecret | None = None
    ) -> StaticRole:
        """Store a role and schedule its next action. For a ``removed`` secret, also schedule a check that it is
        gone.
        """
        now = self.clock.time()
        unfinished = role.retired or role.needs_next_secret(now)
        role = replace(role, due=now + _RETRY_INTERVAL_SECONDS if unfinished else role.next_change(now))

        async def keep(view: View) -> None:
            old = await self.static_role(view, name)
            if old is not None and old.due:
                self.system.unschedule(view, old.due, _SCHEDULE_PREFIX + name)
            if role.due:
                self.system.schedule(view, role.due, _SCHEDULE_PREFIX + name)
            view.put(f"static-roles/{name}", role.dump())
            if removed is not None:
                details = {"application": removed["application"], "key_id": removed["key_id"]}
                self.schedule_recheck(view, Intent("secret", details, removed["key_id"], removed.get("created", 0.0)))

        await self.system.transact(keep, settles=settles)
        return role

    @override
    async def due(self, storage: View, id: str) -> None:
        """Handle the timer ``id``: if a static role is due, create its next secret and remove retired ones, and
        schedule a retry on failure. Other timers go to the base class.
        """
        if not id.startswith(_SCHEDULE_PREFIX):
            await super().due(storage, id)
            return
        name = id.removeprefix(_SCHEDULE_PREFIX)
        try:
            async with self.locks(f"static-roles/{name}"):
                role = await self.current_static_role(name)
                if role is None or not role.due or not self.clock.is_due(role.due):
                    return
                if role.secrets and role.secrets[-1]["starts"] == role.due:
                    self._notify_rotation(name)
                await self._reconcile_secrets(name, role)
        except CaveauError as error:
            self.context.job(id).fail(f"failed to rotate the secret of the static role {name}", error)
            self.retry_later(storage, id)


def _event_metadata(name: str) -> dict[str, str]:
    return {"name": name, "data_path": f"static-creds/{name}"}
