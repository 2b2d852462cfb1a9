"""Fixtures for an in-process server with the Azure engine at ``azure/``, and for a local mock Azure."""

import asyncio
import json
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest
from caveau.tests.auth.loopback import only_loopback
from caveau.tests.auth.microsoft import CLIENT, TENANT, Azure, azure
from caveau.tests.auth.microsoft_authorization import SUBSCRIPTION
from caveau.tests.server.harness import Server

SCOPE = f"/subscriptions/{SUBSCRIPTION}/resourceGroups/shop"
ROLES = [
    {"role_name": "contributor", "scope": SCOPE},
    {"role_name": "Reader", "scope": f"/subscriptions/{SUBSCRIPTION}"},
]


class Mount:
    """Test harness for the mounted engine and the mock Azure."""

    def __init__(self, server: Server, microsoft: Azure) -> None:
        self.server, self.microsoft = server, microsoft

    async def __call__(self, op: str, path: str, data: dict[str, Any] | None = None, /, **fields: Any) -> Any:
        return (await self.server.call(op, f"azure/{path}", {**(data or {}), **fields})).data

    async def configure(self, **fields: Any) -> None:
        endpoints = dict.fromkeys(("login_endpoint", "management_endpoint", "graph_endpoint"), self.microsoft.address)
        credentials = {"tenant_id": TENANT, "client_id": CLIENT, "client_secret": "s3cret"}
        await self("update", "config", {**credentials, **endpoints, **fields})

    async def role(self, name: str = "web", **fields: Any) -> None:
        await self("update", f"roles/{name}", {"azure_roles": json.dumps(ROLES), **fields})

    async def revoke(self, lease_id: str) -> None:
        await self.server.call("update", "sys/leases/revoke", {"lease_id": lease_id, "sync": True})

    def works(self, credentials: Any) -> bool:
        """Return whether an application could log in with ``credentials``."""
        return not self.microsoft.directory.accepts(credentials["client_id"], credentials["client_secret"])

    async def intents(self) -> list[str]:
        """Return the storage keys of the pending intents."""
        return [key for key in await self.server.plain() if "sys/intent/" in key]

    async def settled(self) -> None:
        """Wait until no intents are left to recover."""
        async with asyncio.timeout(120):
            while await self.intents():  # noqa: ASYNC110
                await asyncio.sleep(0.01)


@pytest.fixture
def microsoft() -> Iterator[Azure]:
    with only_loopback(), azure() as mock_azure:
        yield mock_azure


async def build_harness(server: Server, microsoft: Azure) -> Mount:
    """Return a harness for ``server``, and make the mock Azure use the server's clock."""
    microsoft.directory.now = server.clock.time
    return Mount(server, microsoft)


@pytest.fixture
async def mount(microsoft: Azure) -> AsyncIterator[Mount]:
    server = Server()
    server.clock.now = microsoft.directory.now()  # so that what is in the mock directory is already valid
    harness = await build_harness(await server.start(("azure",)), microsoft)
    await harness.configure()
    yield harness
    await harness.server.core.stop()
