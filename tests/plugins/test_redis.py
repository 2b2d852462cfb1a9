"""HashiCorp's own plugin for Redis, with a real Redis."""

import asyncio
import hashlib

import pytest
import redis
from caveau.tests.plugins.building import install
from caveau.tests.server.harness import Server
from caveau.tests.support.databases import redis_server

pytestmark = pytest.mark.long  # building the plugin takes a minute

NAME = "vault-plugin-database-redis"


@pytest.fixture
def registration(tmp_path):
    install(tmp_path, f"github.com/hashicorp/{NAME}/cmd/{NAME}@v0.7.0")
    return {"command": NAME, "sha256": hashlib.sha256((tmp_path / NAME).read_bytes()).hexdigest()}


@pytest.fixture
def database():
    with redis_server() as running:
        yield running.settings


async def test_users_of_redis(registration, tmp_path, database):
    server = await Server(plugin_directory=str(tmp_path)).start(("database",))

    async def call(op, path, **data):
        return await server.call(op, f"database/{path}", data)

    def execute(user, *command):
        with redis.Redis(port=database["port"], username=user["username"], password=user["password"]) as client:
            return client.execute_command(*command)

    await server.call("update", "sys/plugins/catalog/database/theirs", registration)
    await call("update", "config/cache", plugin_name="theirs", allowed_roles="*", **{**database, "tls": False})
    await call("update", "roles/app", db_name="cache", creation_statements='["~shop:*", "+@read"]')
    await call("update", "rotate-root/cache")
    user = (await call("read", "creds/app")).data
    assert await asyncio.to_thread(execute, user, "GET", "shop:1") is None
    await call("update", "static-roles/web", db_name="cache", username=user["username"], rotation_period="1h")
    await call("update", "rotate-role/web")
    static_user = (await call("read", "static-creds/web")).data
    assert await asyncio.to_thread(execute, static_user, "GET", "shop:1") is None
    await server.call("update", "sys/leases/revoke-prefix/database", {"sync": True})
    with pytest.raises(redis.AuthenticationError):
        await asyncio.to_thread(execute, static_user, "GET", "shop:1")
    await server.seal()
