"""Tests for PostgreSQL behind a real PgBouncer in transaction pooling mode."""

import asyncio
import time

import pytest
from caveau.engines.database.servers import Credential, DatabaseFailed
from caveau.engines.database.servers.postgresql import PostgreSql
from caveau.tests.engines.database.conformance import HOUR, Conformance
from caveau.tests.engines.database.conftest import CREATE
from caveau.tests.support.databases import pgbouncer


@pytest.fixture(scope="module")
def pooler(postgresql):
    with pgbouncer(postgresql) as port:
        yield port


@pytest.fixture
async def settings(databases, pooler):
    url = f"postgres://{{{{username}}}}:{{{{password}}}}@127.0.0.1:{pooler}/postgres"
    await databases.sql(f"ALTER ROLE {databases.root} SUPERUSER")
    return {"connection_url": url, "username": databases.root, "password": "first"}


@pytest.fixture
async def server(settings):
    server = PostgreSql(settings)
    yield server
    await server.close()


@pytest.fixture
def create():
    return [CREATE]


class TestPgBouncer(Conformance):
    plugin, change = "postgresql-database-plugin", rb"ALTER ROLE"


async def test_many_concurrent_users(server):
    names = [f"pooled{number}" for number in range(12)]
    await asyncio.gather(*(server.create([CREATE], name, Credential("pass"), time.time() + HOUR) for name in names))
    assert all(await asyncio.gather(*(server.exists(name) for name in names)))
    await asyncio.gather(*(server.drop((), name) for name in names))


@pytest.mark.parametrize("moment", ["before", "after"])
async def test_interrupted_root_rotation_is_recovered(databases, pooler, monkeypatch, moment):
    """``moment`` is whether the interruption comes before or after the database gets the new password."""
    url = f"postgres://{{{{username}}}}:{{{{password}}}}@127.0.0.1:{pooler}/postgres"
    await databases("update", "config/pg", connection_url=url)
    real = PostgreSql.set_credential

    async def interrupted(*arguments):
        monkeypatch.setattr(PostgreSql, "set_credential", real)
        if moment == "after":
            await real(*arguments)
        raise DatabaseFailed("interrupted")

    monkeypatch.setattr(PostgreSql, "set_credential", interrupted)
    with pytest.raises(DatabaseFailed, match="interrupted"):
        await databases("update", "rotate-root/pg")
    await databases("update", "reset/pg")
    await databases.settled()
    await databases("update", "rotate-root/pg")
    await databases("update", "reset/pg")


@pytest.fixture
def static_auth_pooler(postgresql):
    """The port of a PgBouncer that reads passwords only from a static file."""
    postgresql.psql("CREATE ROLE listed LOGIN CREATEROLE PASSWORD 'first'")
    with pgbouncer(postgresql, {"listed": "first"}) as port:
        yield port


async def test_root_rotation_is_rejected_without_auth_query(static_auth_pooler, databases):
    url = f"postgres://{{{{username}}}}:{{{{password}}}}@127.0.0.1:{static_auth_pooler}/postgres"
    await databases("update", "config/pg", connection_url=url, username="listed", password="first")
    with pytest.raises(DatabaseFailed, match="needs auth_query"):
        await databases("update", "rotate-root/pg")
    await databases.settled()
    await databases("update", "reset/pg")
    assert await databases.login("listed", "first")
