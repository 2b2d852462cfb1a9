"""``sys/plugins/runtimes``: Vault's container runtimes for plugins.

Caveau runs plugins as ordinary processes under its own user. There is therefore nothing to list, and requests that
would have no effect are rejected.
"""

from typing import Annotated, Any

from ...common.errors import InvalidRequest, NotFound
from ...framework import Field, Params, delete, list_, read, update
from ..access.requests.request import CoreRequest
from ..mounts.route_groups import RouteGroup
from .base import unsupported_path

_CONTAINER = "container"


class RuntimeType(Params):
    type: Annotated[str, Field("Type of the runtimes: container.")] = ""


class RuntimeName(Params):
    type: Annotated[str, Field("Type of the runtime: container.")]
    name: Annotated[str, Field("Name of the runtime.")]


class RuntimeParams(RuntimeName):
    oci_runtime: Annotated[str, Field("OCI-compliant container runtime.")] = ""
    cgroup_parent: Annotated[str, Field("Parent cgroup for the containers.")] = ""
    cpu_nanos: Annotated[int, Field("CPU limit, in billionths of a core.")] = 0
    memory_bytes: Annotated[int, Field("Memory limit, in bytes.")] = 0
    rootless: Annotated[bool, Field("Whether the container runtime runs as a non-root user.")] = False


class PluginRuntimeRoutes(RouteGroup):
    @read("plugins/runtimes/catalog[/]", node="any")
    @list_("plugins/runtimes/catalog", sudo=True, node="any")
    async def list_runtimes(self, req: CoreRequest, p: RuntimeType) -> dict[str, Any]:
        """List the container runtimes for plugins."""
        if p.type and p.type != _CONTAINER:
            raise InvalidRequest(f'"{p.type[:64]}" is not a supported plugin runtime type')
        return {"runtimes": []}

    @read("plugins/runtimes/catalog/{type}/{name}", sudo=True, node="any")
    async def read_runtime(self, req: CoreRequest, p: RuntimeName) -> None:
        """Read a container runtime."""
        _check_runtime(p)
        raise NotFound("")

    @update("plugins/runtimes/catalog/{type}/{name}", sudo=True, writes=False)
    async def register_runtime(self, req: CoreRequest, p: RuntimeParams) -> None:
        """Register a container runtime. This is always rejected, because this server does not run plugins in
        containers.
        """
        _check_runtime(p)
        raise InvalidRequest("cannot register a plugin runtime: containerized plugins are not supported")

    @delete("plugins/runtimes/catalog/{type}/{name}", sudo=True, writes=False, loses="nothing")
    async def deregister_runtime(self, req: CoreRequest, p: RuntimeName) -> None:
        """Remove a container runtime."""
        _check_runtime(p)
        raise NotFound("plugin runtime not found")


def _check_runtime(p: RuntimeName) -> None:
    if p.type != _CONTAINER:
        raise unsupported_path()
