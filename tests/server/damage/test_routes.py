"""Repairs that ``sys/storage/repair`` cannot carry out."""

from unittest.mock import AsyncMock

import pytest
from caveau.common.errors import (
    InvalidRequest,
    Sealed,
    StoreUnreachable,
)
from caveau.server.damage.routes import StorageHealthRoutes
from caveau.server.mounts.route_groups import route_group


async def test_a_repair_needs_valid_entries_and_the_active_node(server):
    with pytest.raises(InvalidRequest, match="base64"):
        await server.call("update", "sys/storage/repair", {"entries": {"a": "?"}})
    await server.core.serve(active=False)
    with pytest.raises(InvalidRequest, match="only the active node"):
        await server.call("update", "sys/storage/repair")


async def test_a_server_that_cannot_load_its_repaired_data_is_sealed_and_stays_so(server):
    routes = route_group(server.tenant.router["sys/"].engine, StorageHealthRoutes)
    routes.resume = AsyncMock(side_effect=StoreUnreachable("no connection"))
    for error in (StoreUnreachable, Sealed):
        with pytest.raises(error):
            await routes._reload()
        assert server.core.seal.sealed
