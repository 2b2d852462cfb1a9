"""A revocation closes the sessions of a database user, and an expiry leaves them to a connection pool."""

import asyncio
import contextlib
import time

import asyncpg
import pymysql
import pytest
from caveau.tests.server.harness import Server
from caveau.tests.support.mariadb import mariadb

from .conftest import CREATE
from .servers.test_postgresql_revocation import CLOSED

pytestmark = [pytest.mark.peer, pytest.mark.slow]


@pytest.fixture(scope="module")
def mysql():
    import caveau.engines.database.servers.mysql  # noqa: F401  # imports must not block the event loop of a test

    with mariadb() as server:
        yield server


@contextlib.asynccontextmanager
async def postgresql_session(cluster, user):
    async def is_open():
        with contextlib.suppress(*CLOSED):
            return bool(await session.execute("SELECT 1"))
        return False

    session = await asyncpg.connect(cluster.url("postgres", user["username"], user["password"]))
    yield is_open
    session.terminate()


@contextlib.asynccontextmanager
async def mysql_session(mysql, user):
    async def is_open():
        with contextlib.suppress(pymysql.Error):
            await asyncio.to_thread(session.query, "DO 1")
            return True
        return False

    login = {"host": "127.0.0.1", "port": mysql.port, "user": user["username"], "password": user["password"]}
    with await asyncio.to_thread(pymysql.connect, **login) as session:
        yield is_open


@pytest.mark.parametrize("plugin", ["postgresql", "mysql"])
@pytest.mark.parametrize(
    ("ending", "close_sessions", "stays_open"),
    [
        ("sync", False, False),
        ("async", False, False),
        ("prefix", False, False),
        ("token", False, False),
        ("lease expiry", False, True),
        ("token expiry", False, True),
        ("lease expiry", True, False),
        ("token expiry", True, False),
    ],
)
async def test_the_end_of_a_lease(postgresql, mysql, plugin, ending, close_sessions, stays_open):
    settings, create, connect, database = {
        "postgresql": ({"connection_url": postgresql.url("postgres")}, CREATE, postgresql_session, postgresql),
        "mysql": (mysql.settings, "CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'", mysql_session, mysql),
    }[plugin]
    server = Server()
    server.clock.now = time.time()
    await server.start(("database",))
    connection = {"plugin_name": f"{plugin}-database-plugin", "allowed_roles": "*", **settings}
    await server.call("update", "database/config/a", connection)
    role = {"db_name": "a", "creation_statements": create, "close_sessions": close_sessions}
    await server.call("update", "database/roles/app", role | {"default_ttl": 60 if ending == "lease expiry" else 600})
    await server.policy("app", 'path "database/creds/app" { capabilities = ["read"] }')
    token = await server.token(["app"], ttl=60 if ending == "token expiry" else 600)
    user = await server.call("read", "database/creds/app", token=token)
    revocations = {
        "sync": ("sys/leases/revoke", {"lease_id": user.lease_id, "sync": True}),
        "async": ("sys/leases/revoke", {"lease_id": user.lease_id, "sync": False}),
        "prefix": ("sys/leases/revoke-prefix/database", {"sync": False}),
        "token": ("auth/token/revoke", {"token": token}),
    }
    async with connect(database, user.data) as is_open:
        if ending in revocations:
            await server.call("update", *revocations[ending])
        server.clock.advance(70)
        while await server.reap():
            pass
        assert await server.tenant.leases.get(server.tenant.store, user.lease_id) is None
        assert await is_open() == stays_open
    assert not (await server.call("read", "sys/problems")).data["problems"]
    await server.core.stop()
