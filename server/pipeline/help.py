"""Serves the ``help`` operation (``caveau path-help`` and ``?help=1``)."""

import asyncio

from ... import VAULT_VERSION
from ...common.errors import MultipleErrors, PermissionDenied, UnsupportedPath
from ...framework import Response
from ...framework.routes import Route
from ...framework.toolkit.hosted import HostedEngine
from ..access.requests.request import LogicalRequest
from ..access.wrapping.wrapping import invalid_token_error
from ..mounts.mounts import Mount
from ..mounts.route_groups import GroupedEngine
from ..namespaces.tenant import Tenant
from .authorization import DENIED
from .token_uses import TokenUses


async def serve_help(tenant: Tenant, request: LogicalRequest, token_uses: TokenUses) -> Response:
    """Return the help for the request's path. Unless the path is public, this needs a token whose policies grant
    something on the mount."""
    match = tenant.router.match(request.path)
    if match is None or not is_public(*match):
        token = await token_uses.authenticate_and_count(tenant, request)
        if token is None:
            raise invalid_token_error(request)
        mount_point = match[0].point if match else request.path
        if not (await tenant.acl(token)).grants_under(tenant.routing.acl_path(token, mount_point)):
            raise PermissionDenied(DENIED)
    if match is None:
        raise UnsupportedPath(f'no handler for route "{request.path}". route entry not found.')
    mount, path = match
    if isinstance(mount.engine, HostedEngine):
        return Response(data=await mount.engine.describe(path), bare=True)
    return await asyncio.to_thread(_build_help, mount, path)  # the first call reads files


def _build_help(mount: Mount, path: str) -> Response:
    """Build the help text and OpenAPI document for a path, or for the whole mount if it is empty.

    Raises UnsupportedPath.
    """
    from ...framework.help import openapi
    from ...framework.help.pathhelp import mount_help, path_help
    from ..mounts.operation_names import operation_names

    engine, routes = type(mount.engine), _routes_at(mount, path) if path else []
    if path and not routes:
        raise UnsupportedPath(MultipleErrors("unsupported path").args[0])
    text = path_help(routes, path) if path else mount_help(engine)
    openapi_paths = openapi.paths(engine, "", mount.entry.tag, routes, operation_names(mount.entry))
    document = openapi.document(openapi_paths, VAULT_VERSION)
    return Response(data={"help": text, "see_also": None, "openapi": document}, bare=True)


def is_public(mount: Mount, path: str) -> bool:
    """Return whether a path has an unauthenticated operation, so that its existence is public."""
    return any(not route.auth for route in _routes_at(mount, path))


def _routes_at(mount: Mount, path: str) -> list[Route]:
    routes = mount.engine.routes_for(path) if isinstance(mount.engine, GroupedEngine) else mount.engine.routes
    return [route for route in routes if route.regex.fullmatch(path)]
