"""``sys/internal/counters`` and ``sys/internal/inspect``: token and entity counts, and the routing table.

For client counts, see ``audit/client_counts/routes.py``.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Annotated, Any

from ...common.errors import NotFound
from ...framework import Field, NoParams, Params, read
from ...framework.storage import ReadView
from ..access.namespaces.routing import RoutingTable
from ..access.requests.request import CoreRequest
from ..mounts.route_groups import RouteGroup
from .base import unsupported_path

_PAGE_SIZE = 5000


class InspectTag(Params):
    tag: Annotated[str, Field("The index to show: root, uuid, accessor or storage.")]


class CounterRoutes(RouteGroup):
    routing: RoutingTable
    allows_introspection: Callable[[], bool]
    token_count: Callable[[], Awaitable[int]]
    entity_count: Callable[[], Awaitable[int]]

    @read("internal/counters/tokens", in_namespaces=True, not_in_vault=True)
    async def count_tokens(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Count the service tokens. Batch tokens are not stored, and therefore not counted."""
        return {"counters": {"service_tokens": {"total": await self.token_count()}}}

    @read("internal/counters/entities", in_namespaces=True)
    async def count_entities(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Count the entities."""
        return {"counters": {"entities": {"total": await self.entity_count()}}}

    @read("internal/counters/requests", in_namespaces=True)
    async def count_requests(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Removed: Vault no longer counts requests here. Use the metrics instead."""
        raise NotFound("The functionality has been removed on this path")

    @read("internal/inspect/router/{tag}", sudo=True, node="any")
    async def inspect_router(self, req: CoreRequest, p: InspectTag) -> dict[str, Any]:
        """Show the mounts in the router."""
        if not self.allows_introspection() or p.tag not in ("root", "uuid", "accessor", "storage"):
            raise unsupported_path()
        with_storage = p.tag in ("root", "storage")
        entries = []
        for mount in self.routing.mounts():
            entry = mount.entry
            data: dict[str, Any] = {
                "accessor": entry.accessor,
                "mount_namespace": req.namespace.path,
                "mount_path": entry.path,
                "mount_type": entry.type,
                "uuid": entry.uuid,
            }
            entries.append(data | {"storage_prefix": mount.prefix, "tainted": entry.tainted} if with_storage else data)
        return {p.tag: entries}


async def count_keys(view: ReadView, prefix: str, after: str = "") -> int:
    """Count the keys under a storage prefix, page by page, so that other requests can run and memory use stays low."""
    total = 0
    while names := await view.list(prefix, after, _PAGE_SIZE):
        total, after = total + len(names), names[-1]
        await asyncio.sleep(0)
    return total
