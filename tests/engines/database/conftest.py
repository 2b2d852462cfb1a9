"""Fixtures for an in-process server with the database engine at ``database/``, and for a real PostgreSQL."""

import contextlib
import time
from collections.abc import AsyncIterator
from typing import Any

import asyncpg
import pytest
from caveau.engines.database.servers import open_server
from caveau.tests.server.harness import Server
from caveau.tests.support.postgresql import Cluster

PLUGIN = "postgresql-database-plugin"
CREATE = "CREATE ROLE \"{{name}}\" WITH LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"
open_server.__globals__["_load_plugin_class"](PLUGIN)  # imports must not block the event loop of a test


class Databases:
    """Test harness for the mounted engine and PostgreSQL. ``root`` is a database user that may only create users."""

    def __init__(self, server: Server, cluster: Cluster, root: str) -> None:
        self.server, self.cluster, self.root = server, cluster, root

    async def __call__(self, op: str, path: str, data: dict[str, Any] | None = None, /, **fields: Any) -> Any:
        response = await self.server.call(op, f"database/{path}", {**(data or {}), **fields})
        return response.data

    async def configure(self, name: str = "pg", **fields: Any) -> None:
        url = self.cluster.url("postgres", "{{username}}", "{{password}}")
        settings = {"plugin_name": PLUGIN, "connection_url": url, "username": self.root, "password": "first"}
        await self("update", f"config/{name}", {**settings, "allowed_roles": "*", **fields})

    async def sql(self, statement: str) -> list[Any]:
        connection = await asyncpg.connect(self.cluster.url("postgres"))
        try:
            if ";" in statement:
                await connection.execute(statement)
                return []
            return [tuple(row) for row in await connection.fetch(statement)]
        finally:
            await connection.close()

    async def login(self, username: str, password: str) -> bool:
        """Return whether the database accepts these credentials."""
        try:
            connection = await asyncpg.connect(
                host="127.0.0.1", port=self.cluster.port, user=username, password=password, database="postgres"
            )
        except asyncpg.InvalidAuthorizationSpecificationError:
            return False
        await connection.close()
        return True

    async def works(self, role: str) -> bool:
        """Return whether a static role's credentials work. Retries if the password is rotated before the login."""
        tried = None
        while (creds := await self("read", f"static-creds/{role}"))["password"] != tried:
            tried = creds["password"]
            if await self.login(creds["username"], tried):
                return True
        return False

    async def users(self) -> list[str]:
        """Return the names of the users that the engine has created."""
        return [name for (name,) in await self.sql("SELECT rolname FROM pg_roles WHERE rolname LIKE 'v-%'")]

    async def settled(self) -> None:
        """Wait until no intents are left to recover."""
        await self.server.wait_for_intents()


async def start_harness(cluster: Cluster, root: str) -> Databases:
    server = Server()
    server.clock.now = time.time()  # the database expires users by its own clock
    await server.start(("database",))
    return Databases(server, cluster, root)


@pytest.fixture
async def databases(postgresql: Cluster) -> AsyncIterator[Databases]:
    root = f"root{time.monotonic_ns()}"
    harness = Databases(None, postgresql, root)  # type: ignore[arg-type]
    await harness.sql(f"CREATE ROLE {root} LOGIN CREATEROLE PASSWORD 'first'")
    harness = await start_harness(postgresql, root)
    await harness.configure()
    yield harness
    with contextlib.suppress(Exception):
        await harness.server.seal()
