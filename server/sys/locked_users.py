"""``sys/locked-users``: lists users that are locked out after failed logins, and unlocks them."""

import contextlib
from collections.abc import Callable
from typing import Annotated, Any

from ...common.errors import NotFound, PermissionDenied
from ...framework import Field, Params, read, update
from ...framework.wire import name_wire
from ..access.logins.failures import LockoutSite
from ..access.logins.lockout import Lockout, lockout_name, namespaces_with_lockouts
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..access.requests.subrequests import is_allowed_in_namespace
from ..mounts.route_groups import RouteGroup
from ..namespaces.namespaces import Namespaces


class LockedParams(Params):
    mount_accessor: Annotated[str, Field("Only show users of this auth mount.")] = ""


class LockedUser(Params):
    mount_accessor: Annotated[str, Field("Accessor of the auth mount.")]
    alias_identifier: Annotated[str, Field("Username or role ID.", name_wire(lockout_name))]


class LockedUserRoutes(RouteGroup):
    namespaces: Namespaces
    lockout: Callable[[], Lockout]
    lockout_site: LockoutSite

    @read("locked-users", in_namespaces=True)
    async def list_locked_users(self, req: CoreRequest, p: LockedParams) -> dict[str, Any]:
        """Show locked users, by namespace and auth mount."""
        current, namespaces = req.namespace, self.namespaces
        for namespace in await namespaces_with_lockouts(root_view(req), namespaces.tree.children(current, deep=True)):
            with contextlib.suppress(NotFound):  # it is being deleted
                await namespaces.tenant(namespace)  # loads its lockouts
        locked = [
            entry
            for entry in self.lockout().list_locked(current, p.mount_accessor)
            if is_allowed_in_namespace(req, entry[0].path)
        ]
        by_namespace: list[dict[str, Any]] = []
        for namespace, mounts in locked or [(current, {})]:
            if p.mount_accessor:
                mounts.setdefault(p.mount_accessor, [])
            by_namespace.append({
                "namespace_id": namespace.id,
                "namespace_path": namespace.path,
                "counts": sum(map(len, mounts.values())),
                "mount_accessors": [
                    {"mount_accessor": accessor, "counts": len(names), "alias_identifiers": names or None}
                    for accessor, names in mounts.items()
                ],
            })  # fmt: skip
        return {"by_namespace": by_namespace, "total": sum(entry["counts"] for entry in by_namespace)}

    @update("locked-users/{mount_accessor:segment}/unlock/{alias_identifier:some}", writes=False, in_namespaces=True)
    async def unlock_user(self, req: CoreRequest, p: LockedUser) -> None:
        """Unlock a user."""
        for namespace in self.lockout().namespaces_of(p.mount_accessor, p.alias_identifier):
            if namespace.startswith(req.namespace.path) and not is_allowed_in_namespace(req, namespace):
                raise PermissionDenied(hint=f"the user belongs to {namespace}, where your policies do not allow this")
        await self.lockout().unlock(self.lockout_site, p.mount_accessor, p.alias_identifier)
