import pytest
from caveau.tests.server.identity.grants.harness import GrantsServer


@pytest.fixture
async def server():
    server = await GrantsServer(keep_deleted_for=3600).start()
    await server.put("family/wifi", "family/kids/school", "taxes/2026")
    yield server
    await server.core.stop()


@pytest.fixture
async def ann(server):
    return await server.user("ann")
