"""Roles: ``roles``.

With ``persist_app``, a role owns one service principal for as long as it exists, and clients get secrets for it.
"""

from collections.abc import Collection
from dataclasses import replace
from typing import Annotated, Any

from ...clouds.azure.applications import unique_name
from ...common.errors import InvalidRequest, existing
from ...framework import Field, Intent, Request, Response, delete, list_, read, recover, update
from ...framework.listing import list_response
from ...framework.params import PageParams
from ...framework.storage import View
from ...framework.wire import LOWER_NAME
from ..stored_roles import ROLE_PREFIX, RoleName, StoredRoles
from .creation import PrincipalLifecycle
from .grants import resolve_groups, resolve_roles
from .role import Role

_NO_EFFECT_WARNING = "azure_roles and azure_groups have no effect, because the application exists already"
_MAX_NAME_LENGTH = 120  # of an application


class AzureRoleName(RoleName):
    name: Annotated[str, Field("Name of the role.", LOWER_NAME)]


class RoleParams(AzureRoleName, fields_of=Role):
    pass


class AzureRoles(PrincipalLifecycle, StoredRoles[Role]):
    role_record = Role
    event_family = "azure"

    @list_("roles")
    async def list_roles(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the roles."""
        return await list_response(req, ROLE_PREFIX, p)

    @read("roles/{name}")
    async def read_role(self, req: Request, p: AzureRoleName) -> dict[str, Any]:
        """Read a role."""
        return existing(await self.role(req.storage, p.name)).wire()

    async def current_role(self, name: str) -> Role | None:
        """Load a role in a separate transaction, for handlers that manage their own transactions."""
        return await self.system.transact(lambda view: self.role(view, name))

    @update("roles/{name}", exists="role_exists", external=True)
    async def write_role(self, req: Request, p: RoleParams) -> Response | None:
        """Create or update a role. The roles, groups and application that it names must exist in Azure. Settings that
        are omitted keep their values. Service principals that were already issued keep their permissions.
        """
        async with self.locks(f"roles/{p.name}"):
            old = await self.current_role(p.name) or Role()
            role, azure = old.changed(p), await self.azure()
            if "azure_roles" in p.given:
                role = replace(role, azure_roles=await resolve_roles(azure, role.azure_roles))
            if "azure_groups" in p.given:
                role = replace(role, azure_groups=await resolve_groups(azure, role.azure_groups))
            if role.application_object_id != old.application_object_id:
                role = replace(role, client_id=await self.look_up_client_id(role.application_object_id))
            await self._apply_role(p.name, old, role)
        self.system.notify(f"azure/role-{req.op}", req.path, lambda: {"name": p.name})
        ignored = role.application_object_id and (role.azure_roles or role.azure_groups)
        return Response(warnings=[_NO_EFFECT_WARNING]) if ignored else None

    @delete("roles/{name}", external=True, loses="details")
    async def delete_role(self, req: Request, p: AzureRoleName) -> None:
        """Delete a role and its persistent service principal. Principals that were issued to clients remain until their
        leases expire.
        """
        async with self.locks(f"roles/{p.name}"):
            role = await self.current_role(p.name)
            if role is None:
                return
            await self._delete_persistent_principal(role)

            async def forget(view: View) -> None:
                view.delete(ROLE_PREFIX + p.name)

            await self.system.transact(forget)
        self.system.notify("azure/role-delete", req.path, lambda: {"name": p.name})

    async def look_up_client_id(self, application: str) -> str:
        """Return the client ID of an existing application. Raises InvalidRequest if it is unknown or is the server's
        own.
        """
        if not application:
            return ""
        details = await (await self.principals()).applications.get(application)
        if details is None:
            raise InvalidRequest(
                f"no application with the object ID {application[:64]!r} was found in Azure. Note that "
                "the object ID is not the client ID"
            )
        client_id = str(details["appId"])
        await self.reject_root_application(client_id)
        return client_id

    # Persistent service principals

    async def _apply_role(self, name: str, old: Role, role: Role) -> None:
        """Store a role, and create, update or delete its persistent service principal to match."""
        if not role.persist_app:
            await self._delete_persistent_principal(old)
            client_id = role.client_id if role.application_object_id else ""
            await self._save_role(name, replace(role, persistent={}, client_id=client_id))
        elif not old.persistent:
            unique_app_name = f"{unique_name()}-{name}"[:_MAX_NAME_LENGTH]
            async with self.system.intend("service_principal", self.planned_principal(unique_app_name, role)) as intent:
                record = await self.create_principal(unique_app_name, role)
                await self._save_role(
                    name, replace(role, persistent=record, client_id=record["client_id"]), settles=intent
                )
        elif (old.azure_roles, old.azure_groups) != (role.azure_roles, role.azure_groups):
            desired = [*role.assignments(role.persistent["name"])]
            assignments = [*{*old.persistent["assignments"], *desired}]
            groups = [*old.groups | role.groups]
            details = {"role": name, "assignments": assignments, "groups": groups}
            async with self.system.intend("rights", details) as intent:
                await self._set_permissions(role, assignments, groups)
                changed = replace(role, persistent={**role.persistent, "assignments": desired})
                await self._save_role(name, changed, settles=intent)
        else:
            await self._save_role(name, role)

    async def _save_role(self, name: str, role: Role, *, settles: Intent | None = None) -> None:
        """Store the role in its own transaction. ``settles`` is an intent that the same transaction marks as complete,
        so that it is not rolled back.
        """

        async def keep(view: View) -> None:
            view.put(ROLE_PREFIX + name, role.dump())

        await self.system.transact(keep, settles=settles)

    async def _delete_persistent_principal(self, role: Role) -> None:
        if role.persistent:
            await self.delete_recorded_principal({**role.persistent, "permanently_delete": role.permanently_delete})

    @recover("rights")
    async def restore_permissions(self, req: Request, intent: Intent) -> None:
        """Reset the permissions of a persistent service principal to those of the stored role, after a failed
        update.
        """
        name = intent.details["role"]
        async with self.locks(f"roles/{name}"):
            role = await self.current_role(name)
            if role is not None and role.persistent:
                await self._set_permissions(role, intent.details["assignments"], intent.details["groups"])

    async def _set_permissions(self, role: Role, assignments: Collection[str], groups: Collection[str]) -> None:
        """Grant a role's permissions to its service principal, and remove any others in ``assignments`` and
        ``groups``.
        """
        principals, principal = await self.principals(), role.persistent["principal"]
        desired = role.assignments(role.persistent["name"])
        await principals.revoke_grants(principal, {*assignments} - desired.keys(), {*groups} - role.groups)
        await principals.grant(principal, desired, role.groups)
