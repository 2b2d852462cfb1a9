"""``sys/internal/ui``: data for user interfaces. Every ``kv`` command calls it, so it imports little."""

import asyncio
from collections.abc import Callable
from typing import Annotated, Any

from ...common.errors import PermissionDenied
from ...framework import Field, NoParams, Params, read
from ...framework.messages import Response
from ...framework.wire import PATH_NAME
from ..access.namespaces.routing import RoutingTable
from ..access.requests.request import CoreRequest
from ..access.tokens.entry import TokenEntry
from ..access.wrapping.wrapping import invalid_token_error
from ..mounts.mounts import MountInfo
from ..mounts.route_groups import RouteGroup
from ..namespaces.inspector import Inspector
from .explain import explain_decision


class MountPath(Params):
    path: Annotated[str, Field("Path of the mount.", PATH_NAME)]


class ResultantParams(Params):
    path: Annotated[str, Field("The path of a request.")] = ""
    operation: Annotated[str, Field("Operation of the request: create, read, update, patch, delete, list or scan.")] = (
        "read"
    )


class InternalRoutes(RouteGroup):
    inspector: Inspector
    keep_deleted_for: Callable[[], float]

    @read("internal/ui/mounts", auth=False, in_namespaces=True, node="any", login_listener=True)
    async def ui_mounts(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the mounts that the caller may see. Without a token, these are the public ones.

        A login listener lists only the public auth methods, and the one with which the caller has logged in.
        """
        token = optional_token(req)
        data: dict[str, dict[str, Any]] = {"secret": {}, "auth": {}}
        if req.logical_request.login_listener:
            return data | {"auth": _login_mounts(self.inspector.routing, token)}
        for mount in self.inspector.routing.mounts():
            entry = mount.entry
            visible = entry.config.listing_visibility == "unauth"
            if not visible and (token is None or not await self.inspector.has_mount_access(token, mount)):
                continue
            kind = "auth" if entry.table == "auth" else "secret"
            routing = self.inspector.routing
            data[kind][entry.path] = _summary(mount) if token is None else _describe_with_ttls(routing, mount)
        return data

    @read("internal/ui/mounts/{path:some}", auth=False, in_namespaces=True, node="any")
    async def ui_mount(self, req: CoreRequest, p: MountPath) -> dict[str, Any]:
        """Show which mount serves a path, and for how many seconds it can be restored after it was disabled."""
        token = req.token
        if token is None:
            raise invalid_token_error(req.logical_request)
        tree, current = self.inspector.routing.tree, req.namespace
        namespace, path = tree.find(current.path, p.path)
        tree.check_lock(namespace)
        target = await self.inspector.of(namespace)
        mount = target.routing.mount_of(path)
        if mount is None or not await target.has_mount_access(token, mount):
            raise PermissionDenied(
                "preflight capability check returned 403, please ensure client's policies grant access to path "
                f'"{p.path.strip("/")}/"'
            )
        data = _describe_with_ttls(target.routing, mount) | {
            "path": namespace.path.removeprefix(current.path) + mount.entry.path
        }
        seconds = int(self.keep_deleted_for())
        return data | {"keep_deleted_for": seconds} if seconds else data

    @read("internal/ui/resultant-acl", in_namespaces=True, node="any")
    async def resultant_acl(self, req: CoreRequest, p: ResultantParams) -> dict[str, Any]:
        """Read the combined ACL of the caller's token. With a path, return only the rule that decides access to it."""
        if p.path:
            explanation = await explain_decision(self.inspector, req, req.caller, p.path, p.operation)
            del explanation["sudo_required"]  # this would reveal the types of mounts that the caller may not see
            return explanation
        return {"chroot_namespace": "", **await asyncio.to_thread(req.permissions.resultant)}

    @read("internal/ui/namespaces", auth=False, in_namespaces=True, node="any")
    async def ui_namespaces(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the namespaces that the token may use."""
        if req.token is None:
            raise invalid_token_error(req.logical_request)
        acl = await self.inspector.token_acl(req.token)
        children = [child.name for child in self.inspector.routing.tree.children(req.namespace) if not child.tainted]
        keys = [name for name in children if acl.grants_under(self.inspector.routing.acl_path(req.token, name))]
        if not children:
            keys = [""]  # only the current namespace
        return {"keys": keys} if keys else {}

    @read("internal/ui/feature-flags", auth=False, node="any")
    async def ui_feature_flags(self, req: CoreRequest, p: NoParams) -> Response:
        """List the feature flags that Vault's UI queries. There are none."""
        return Response(data={"feature_flags": None}, bare=True)

    @read("internal/ui/authenticated-messages", in_namespaces=True, node="any")
    @read("internal/ui/unauthenticated-messages", auth=False, in_namespaces=True, node="any")
    async def ui_messages(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the custom messages that the UI displays to users. Only Vault Enterprise has any."""
        return {}


def _summary(mount: MountInfo) -> dict[str, Any]:
    return {"description": mount.entry.description, "options": mount.entry.options, "type": mount.entry.display_type}


def _login_mounts(routing: RoutingTable, token: TokenEntry | None) -> dict[str, Any]:
    login_path = token.path if token is not None and token.entity_id else ""
    return {
        mount.entry.path: _summary(mount)
        for mount in routing.mounts()
        if mount.entry.table == "auth"
        and (mount.entry.config.listing_visibility == "unauth" or login_path.startswith(f"{mount.point}login/"))
    }


def _describe_with_ttls(routing: RoutingTable, mount: MountInfo) -> dict[str, Any]:
    """Describe a mount with its effective TTLs, where ``sys/mounts`` reports 0 for the server's default."""
    data = mount.describe()
    default, maximum = routing.ttls(mount.point)
    return data | {"config": data["config"] | {"default_lease_ttl": default, "max_lease_ttl": maximum}}


def optional_token(req: CoreRequest) -> TokenEntry | None:
    """Return the token of a request that does not require one, or None. Raises PermissionDenied if an invalid token was
    sent.
    """
    if req.token is None and req.logical_request.token:
        raise invalid_token_error(req.logical_request)
    return req.token
