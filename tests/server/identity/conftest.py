"""A server with two auth mounts, whose accessors the tests use in aliases."""

from collections.abc import AsyncIterator
from typing import Any

import pytest
from caveau.server.access.tokens.tokens import TokenEntry
from caveau.server.mounts.mounts import MountEntry
from caveau.tests.server.harness import Server, enable


class IdentityServer(Server):
    """A server with helpers for identity tests. ``mounts`` holds the entries of the auth mounts ``one`` and ``two``."""

    mounts: dict[str, MountEntry]

    async def prepare(self) -> IdentityServer:
        await self.start(("kv-v1",))
        self.mounts = {}
        # The engine type is irrelevant, because the tests call the identity store's login directly.
        for name in ("one", "two"):
            entry = MountEntry.new(f"{name}/", "token", table="auth")
            await enable(self.tenant, entry)
            self.mounts[name] = entry
        return self

    def accessor(self, mount: str = "one") -> str:
        return self.mounts[mount].accessor

    async def write(self, path: str, **data: Any) -> dict[str, Any]:
        response = await self.call("update", f"identity/{path}", data)
        return response.data or {}

    async def read(self, path: str) -> dict[str, Any]:
        return (await self.call("read", f"identity/{path}")).data

    async def entity(self, name: str, **data: Any) -> str:
        return (await self.write("entity", name=name, **data))["id"]

    async def group(self, name: str, **data: Any) -> str:
        return (await self.write("group", name=name, **data))["id"]

    async def login(self, name: str, mount: str = "one", **options: Any) -> str:
        """Log in with the alias ``name`` and return the entity ID."""
        login = self.tenant.identity.login
        return (await self.tenant.store.run(lambda txn: login(txn, self.mounts[mount], name, **options))).id

    async def token_of(self, entity_id: str, *policies: str, type_: str = "service") -> str:
        """Create a token for the entity, as a login would."""
        now = self.clock.time()
        policies = policies or ("default",)
        entry = TokenEntry(
            "", policies, "auth/one/login", now, creation_ttl=3600, type=type_, entity_id=entity_id, renewable=True
        )
        _, text = await self.tenant.store.run(lambda txn: self.tenant.tokens.create(txn, entry))
        return text

    async def capabilities(self, token: str, path: str) -> list[str]:
        return (await self.call("update", "sys/capabilities-self", {"paths": [path]}, token)).data[path]


@pytest.fixture
async def server() -> AsyncIterator[IdentityServer]:
    instance = await IdentityServer().prepare()
    yield instance
    await instance.core.stop()
