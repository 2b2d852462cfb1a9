"""Tests for the InfluxDB 1.x plugin, against a real server."""

import asyncio
import re
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import urlopen

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.database.servers import Credential, DatabaseFailed
from caveau.engines.database.servers.influxdb import InfluxDb
from caveau.tests.engines.database.conformance import SPECIAL_STRINGS, ConformanceWithStatements
from caveau.tests.server.harness import Server
from caveau.tests.support.databases import influxdb
from caveau.tests.support.peers import REFUSING_ADDRESS


@pytest.fixture(scope="module")
def database():
    with influxdb() as server:
        yield server


@pytest.fixture
def settings(database):
    return database.settings


@pytest.fixture
async def server(database):
    server = InfluxDb(database.settings)
    yield server
    await server.close()


@pytest.fixture
def create():
    return list(InfluxDb.creation_statements)


@pytest.mark.peer
class TestInfluxDb(ConformanceWithStatements):
    plugin, change = "influxdb-database-plugin", rb"SET\+PASSWORD"
    harmless = "SHOW DATABASES"

    @pytest.mark.parametrize("text", ["".join(SPECIAL_STRINGS)])  # the database is slow to hash each password
    async def test_special_characters_are_escaped(self, server, create, text):
        await super().test_special_characters_are_escaped(server, create, text)


@pytest.mark.peer
async def test_user_has_the_role_permissions_until_revoked(database):
    server = await Server().start(("database",))

    async def call(op, path, **data):
        return await server.call(op, f"database/{path}", data)

    def query_status(user, query, name):
        """Run a query as ``user``, and return the HTTP status."""
        params = urlencode({"u": user["username"], "p": user["password"], "db": name, "q": query}).encode()
        try:
            with urlopen(f"http://127.0.0.1:{database.settings['port']}/query?{params.decode()}") as response:
                return response.status
        except HTTPError as error:
            with error:
                return error.code

    await call("update", "config/metrics", plugin_name="influxdb-database-plugin", allowed_roles="*",
               **database.settings)  # fmt: skip
    statements = [*InfluxDb.creation_statements, 'CREATE DATABASE shop; GRANT READ ON shop TO "{{username}}"']
    await call("update", "roles/read-shop", db_name="metrics", creation_statements=statements)
    user = (await call("read", "creds/read-shop")).data
    assert re.fullmatch(r"v_root_read_shop_[a-z0-9]{20}_\d+", user["username"])
    assert await asyncio.to_thread(query_status, user, "SHOW MEASUREMENTS", "shop") == 200
    assert await asyncio.to_thread(query_status, user, "SHOW MEASUREMENTS", "other") == 403
    await server.call("update", "sys/leases/revoke-prefix/database", {"sync": True})
    assert await asyncio.to_thread(query_status, user, "SHOW MEASUREMENTS", "shop") == 401
    await server.seal()


@pytest.mark.peer
async def test_the_root_user_keeps_working_with_a_new_password(database, server):
    make_root = """CREATE USER {{name}} WITH PASSWORD '{{password}}' WITH ALL PRIVILEGES"""
    await server.create([make_root], "second", Credential("first"), 0)
    second = InfluxDb({**database.settings, "username": "second", "password": "first"})
    await second.set_credential((), "second", Credential("other"))
    await second.verify()
    await second.close()


@pytest.mark.peer
async def test_root_user_needs_admin_privilege(database, server, create):
    await server.create(create, "reader", Credential("pass"), 0)
    reader = InfluxDb({**database.settings, "username": "reader", "password": "pass"})
    with pytest.raises(DatabaseFailed, match="requires admin privilege"):
        await reader.verify()
    await reader.close()


@pytest.mark.peer
@pytest.mark.slow
async def test_a_server_with_very_many_users(server, create):
    """The list of users has more than a megabyte. A few long names have the same effect as many short ones."""
    names = [f"{number}" + "x" * 120_000 for number in range(10)]
    for name in names:
        await server.create(["CREATE USER \"{{username}}\" WITH PASSWORD 'x'"], name, Credential("pass"), 0)
    await server.verify()
    await server.create(create, "one", Credential("pass"), 0)
    assert await server.can_log_in("one", "pass")
    await server.drop((), "one")
    assert not await server.exists("one")
    for name in names:
        await server.drop((), name)


async def test_error_names_the_unreachable_server():
    host, _, port = REFUSING_ADDRESS.partition(":")
    unreachable = InfluxDb({"host": host, "port": port, "username": "a", "password": "hunter2", "tls": False})
    with pytest.raises(DatabaseFailed, match=f"InfluxDB at {REFUSING_ADDRESS}") as failed:
        await unreachable.verify()
    assert "hunter2" not in str(failed.value)
    await unreachable.close()


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"host": ""}, "host cannot be empty"),
        ({"host": "http://db.example"}, "invalid host"),
        ({"port": 0}, "port must be"),
        ({"pem_bundle": "x"}, "pem_bundle must contain certificates"),
        ({"pem_json": "x"}, "pem_json must be a JSON object"),
        ({"pem_json": '{"certificate": 1}'}, "pem_json must be a JSON object"),
        ({"pem_bundle": "-----BEGIN PRIVATE KEY-----"}, "the client's certificate and its key"),
    ],
)
def test_invalid_settings_are_rejected(settings, message):
    with pytest.raises(InvalidRequest, match=message):
        InfluxDb({"host": "127.0.0.1", "username": "a", "password": "b", **settings})
