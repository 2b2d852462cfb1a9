"""Keeps a Raft node's damage from its clients: requests wait for the healing, and reads are repeated after it."""

import asyncio
from math import inf
from typing import TYPE_CHECKING

from ...common.errors import StorageDamaged, Unavailable
from ..cluster.standby_routing import READ_OPERATIONS

if TYPE_CHECKING:
    from ...framework import Response
    from ..access.requests.request import LogicalRequest
    from ..cluster.role import LocalServer, Role
    from ..http.http_request import HttpRequest
    from .healing import Healer

_WAIT_TIMEOUT_SECONDS = 5.0
_RETRY_SECONDS = 0.02


async def handle_with_failover(
    healer: Healer, server: LocalServer, role: Role, request: HttpRequest, logical_request: LogicalRequest
) -> Response:
    if healer.is_damaged or healer.local.attempt:
        await _wait_for_healing(healer, server, logical_request)
    deadline = inf
    while True:
        try:
            return await role.handle(request, logical_request)
        except StorageDamaged:
            now = asyncio.get_running_loop().time()
            deadline = min(deadline, now + _WAIT_TIMEOUT_SECONDS)
            is_read = logical_request.op in READ_OPERATIONS  # Other handlers may have had effects.
            if healer.local.attempt:
                if not (await healer.local.heal() or is_read):  # another attempt would fail too
                    raise
                if not is_read:
                    raise Unavailable("this node has found damage in its storage; try again") from None
            elif not (
                is_read and not server.node_local_route(logical_request) and now < deadline and await healer.step_down()
            ):
                raise
        await asyncio.sleep(_RETRY_SECONDS)


async def _wait_for_healing(healer: Healer, server: LocalServer, request: LogicalRequest) -> None:
    route = server.node_local_route(request)
    if route is None and healer.local.attempt:
        await asyncio.wait({healer.local.attempt})
    elif route is not None and route.auth and server.namespaces is not None:
        await healer.require_reliable_entries(_WAIT_TIMEOUT_SECONDS)
