"""``sys/internal/specs/openapi``: the API description for code generators."""

import asyncio
import logging
import re
from collections.abc import Iterable, Mapping
from typing import Annotated, Any

import orjson

from ... import VAULT_VERSION
from ...common.errors import CaveauError
from ...framework import Field, Params, read, update
from ...framework.formats.jsontext import dumps
from ...framework.help import openapi
from ...framework.messages import Response
from ...framework.toolkit.hosted import HostedEngine
from ..access.requests.request import CoreRequest
from ..mounts.mounts import MountInfo
from ..mounts.operation_names import operation_names
from ..mounts.route_groups import RouteGroup
from ..namespaces.inspector import Inspector
from .internal import optional_token

_log = logging.getLogger("caveau.server.sys.internal")


class OpenApiParams(Params):
    context: Annotated[str, Field("Accepted for older clients; ignored.")] = ""
    generic_mount_paths: Annotated[bool, Field("Use parameters for mount paths.")] = False


class OpenApiRoutes(RouteGroup):
    inspector: Inspector

    @read("internal/specs/openapi", auth=False, in_namespaces=True, node="any")
    @update("internal/specs/openapi", auth=False, writes=False, in_namespaces=True, node="any")
    async def openapi(self, req: CoreRequest, p: OpenApiParams) -> Response:
        """Generate an OpenAPI 3 document for the paths that the caller may use."""
        token = optional_token(req)
        mounts = [
            mount
            for mount in self.inspector.routing.mounts()
            if mount.point == "sys/" or (token is not None and await self.inspector.has_mount_access(token, mount))
        ]
        plugin_documents = {
            mount.point: await _plugin_openapi(self.inspector, mount)
            for mount in mounts
            if issubclass(mount.engine_class, HostedEngine)
        }
        document = await asyncio.to_thread(_build_openapi, mounts, plugin_documents, generic=p.generic_mount_paths)
        return Response(data=document, bare=True)


async def _plugin_openapi(inspector: Inspector, mount: MountInfo) -> Mapping[str, Any]:
    """Return the OpenAPI document that a plugin provides, or an empty one if the plugin fails to respond."""
    try:
        return (await inspector.plugin_help(mount)).get("openapi") or {}
    except CaveauError as error:
        _log.warning("mount %s was omitted from the OpenAPI document: %s", mount.point, error)
        return {}


def _build_openapi(
    mounts: Iterable[MountInfo], plugin_documents: Mapping[str, Mapping[str, Any]], *, generic: bool
) -> dict[str, Any]:
    """Build the OpenAPI document for ``mounts``, which takes about half a millisecond per mount.

    The first call also imports every route group, so it must not run on the event loop.

    ``plugin_documents`` holds the documents that plugins provide, by mount point. The paths in the result are already
    serialized, because orjson holds the GIL until it has written a whole document.
    """
    items: dict[str, Any] = {}
    for mount in mounts:
        if (plugin_document := plugin_documents.get(mount.point)) is not None:
            items |= openapi.mounted_paths(plugin_document, _openapi_prefix(mount, generic), mount.entry.type)
            continue
        names = operation_names(mount.entry)
        items |= openapi.paths(mount.engine_class, _openapi_prefix(mount, generic), mount.entry.tag, names=names)
    document = openapi.document(items, VAULT_VERSION)
    return document | {"paths": {path: orjson.Fragment(dumps(item)) for path, item in document["paths"].items()}}


def _openapi_prefix(mount: MountInfo, generic: bool) -> str:
    """Return a mount's path prefix in the OpenAPI document: its mount path or, if ``generic``, a path parameter."""
    if not generic or mount.entry.type.removeprefix("ns_") in ("system", "token", "cubbyhole", "identity"):
        return mount.point
    parameter = f"{re.sub('[^A-Za-z0-9]', '_', mount.entry.path.strip('/'))}_mount_path"
    return f"auth/{{{parameter}}}/" if mount.entry.table == "auth" else f"{{{parameter}}}/"
