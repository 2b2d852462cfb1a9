"""Tests for the Redis and Valkey plugin, against a real Redis server."""

import asyncio
import json
import re
import time
from unittest.mock import patch

import pytest
import redis
from caveau.common.errors import InvalidRequest
from caveau.engines.accounts.pending import complete_rotation
from caveau.engines.database.account import DatabaseAccount
from caveau.engines.database.servers import Credential, DatabaseFailed
from caveau.engines.database.servers.redis import Redis
from caveau.tests.engines.database.conformance import Conformance
from caveau.tests.server.harness import Server
from caveau.tests.support.databases import redis_server
from caveau.tests.support.peers import REFUSING_ADDRESS

RULES = '["~shop:*", "+@read"]'


@pytest.fixture(scope="module")
def database():
    """A real server. The connection timeout is extended, because a busy machine can exceed it."""
    with redis_server() as server, patch("caveau.engines.database.servers.redis._CONNECT_TIMEOUT_SECONDS", 120):
        yield server


@pytest.fixture
def settings(database):
    return database.settings


@pytest.fixture
def server(database):
    return Redis(database.settings)


@pytest.fixture(autouse=True)
async def close_reserved_connections():
    with patch.object(Redis, "create", autospec=True, side_effect=Redis.create) as create:
        yield
    for call in create.call_args_list:
        await call.args[0].close()


@pytest.fixture
def create():
    return [RULES]


@pytest.mark.peer
class TestRedis(Conformance):
    plugin, change = "redis-database-plugin", rb"SETUSER"
    impossible = frozenset({"a b"})


@pytest.mark.peer
@pytest.mark.parametrize("permissions", [["+acl"], ["+acl|setuser", "+acl|deluser"]])
async def test_root_user_with_minimal_permissions(database, server, create, permissions):
    await server.create([json.dumps(permissions)], "keeper", Credential("first"), 0)
    limited_root = Redis(database.settings | {"username": "keeper", "password": "first"})
    await limited_root.verify()
    await limited_root.create(create, "till", Credential("old"), 0)
    await limited_root.set_credential((), "till", Credential("new"))
    assert await limited_root.can_log_in("till", "new")
    await limited_root.drop((), "till")
    assert not await server.exists("till")
    await limited_root.set_credential((), "keeper", Credential("second"))
    await limited_root.verify()
    await server.drop((), "keeper")


@pytest.mark.peer
async def test_users_and_their_permissions_last_as_long_as_the_lease(database):
    server = await Server().start(("database",))

    async def call(op, path, **data):
        return await server.call(op, f"database/{path}", data)

    async def run_as(user, *command):
        """Run a command as ``user``, and return the result."""

        def work():
            with redis.Redis("127.0.0.1", database.settings["port"], protocol=2, **user.data) as client:
                return client.execute_command(*command)

        return await asyncio.to_thread(work)

    async def saved():
        return await asyncio.to_thread((database.home / "users.acl").read_text)

    await call("update", "config/cache", plugin_name="valkey-database-plugin", allowed_roles="*", **database.settings)
    await call("update", "roles/any", db_name="cache")
    saved_on_windows = f"\ufeff{RULES}\r\n"
    await call("update", "roles/shop", db_name="cache", creation_statements=saved_on_windows)
    reader, buyer = [(await call("read", f"creds/{role}")) for role in ("any", "shop")]
    assert re.fullmatch(r"V_ROOT_SHOP_[A-Z0-9]{20}_\d+", buyer.data["username"])
    assert await run_as(buyer, "GET", "shop:1") is None
    assert await run_as(reader, "GET", "other") is None
    for forbidden in (("GET", "other"), ("SET", "shop:1", "x")):
        with pytest.raises(redis.exceptions.NoPermissionError):
            await run_as(buyer, *forbidden)
    assert buyer.data["username"] in await saved()
    await server.call("update", "sys/leases/revoke-prefix/database", {"sync": True})
    with pytest.raises(redis.exceptions.AuthenticationError):
        await run_as(buyer, "GET", "shop:1")
    assert buyer.data["username"] not in await saved()
    await server.seal()


@pytest.mark.peer
async def test_the_root_password_can_be_changed(database):
    root = Redis(database.settings)
    await root.create(['["+acl"]'], "caveau", Credential("first"), 0)
    server = await Server().start(("database",))
    settings = {**database.settings, "username": "caveau", "password": "first", "plugin_name": "redis-database-plugin"}
    await server.call("update", "database/config/cache", settings)
    await server.call("update", "database/rotate-root/cache")
    assert not await root.can_log_in("caveau", "first")
    await server.call("update", "database/rotate-root/cache")
    await server.call("update", "database/reset/cache")
    await server.seal()


@pytest.mark.peer
async def test_rules_cannot_add_another_password(server):
    await server.create(['["nopass", ">other", "+@read"]'], "someone", Credential("pass"), 0)
    assert await server.can_log_in("someone", "pass")
    assert not await server.can_log_in("someone", "other")
    await server.drop((), "someone")


@pytest.mark.peer
@pytest.mark.parametrize("statement", ['{"a": 1}', "[1]", "[", "[" * 9999, '["+@nonsense"]', "~* +@read"])
async def test_wrong_rules_create_nobody(server, statement):
    with pytest.raises((InvalidRequest, DatabaseFailed)):
        await server.create([statement], "someone", Credential("pass"), 0)
    assert not await server.exists("someone")


@pytest.fixture(scope="module")
def replica(database):
    """A replica of ``database``."""
    with redis_server() as replica_server:
        port, password = database.settings["port"], database.settings["password"]
        with redis.Redis("127.0.0.1", replica_server.settings["port"], password=password) as client:
            client.config_set("masterauth", password)
            client.replicaof("127.0.0.1", port)
        with redis.Redis("127.0.0.1", port, password=password) as client:
            client.set("replicated", "x")
            while not client.wait(1, 100):
                pass
        yield replica_server


@pytest.mark.peer
async def test_a_user_is_removed_from_all_nodes(database, replica):
    ports = [node.settings["port"] for node in (database, replica)]
    server = await Server().start(("database",))
    settings = {**database.settings, "plugin_name": "redis-database-plugin", "allowed_roles": "*"}
    response = await server.call("update", "database/config/cache", settings)
    assert "at least 2 nodes" in response.warnings[0]
    settings["host"] = ", ".join(f"127.0.0.1:{port}" for port in ports)
    assert not (await server.call("update", "database/config/cache", settings)).warnings
    await server.call("update", "database/roles/any", {"db_name": "cache"})
    user = (await server.call("read", "database/creds/any")).data
    nodes = [Redis({**database.settings, "port": port}) for port in ports]
    assert [await node.can_log_in(user["username"], user["password"]) for node in nodes] == [True, True]
    await server.call("update", "sys/leases/revoke-prefix/database", {"sync": True})
    assert [await node.exists(user["username"]) for node in nodes] == [False, False]
    await server.seal()


@pytest.fixture(scope="module")
def members(database):
    """The ports of two servers that form a cluster."""
    with redis_server(cluster=True) as one, redis_server(cluster=True) as other:
        ports = [node.settings["port"] for node in (one, other)]
        clients = [redis.Redis("127.0.0.1", port, password=database.settings["password"]) for port in ports]
        bus = clients[1].config_get("cluster-port")["cluster-port"]
        clients[0].execute_command("CLUSTER MEET", "127.0.0.1", ports[1], bus)
        while any(int(client.execute_command("CLUSTER INFO")["cluster_known_nodes"]) < 2 for client in clients):
            time.sleep(0.01)
        for client in clients:
            client.close()
        yield ports


@pytest.mark.peer
async def test_a_cluster(database, members):
    one = Redis({**database.settings, "port": members[0]})
    await one.verify()
    assert "at least 2 nodes" in one.warnings[0]
    both = Redis({**database.settings, "host": ",".join(f"127.0.0.1:{port}" for port in members)})
    await both.verify()
    assert not both.warnings


@pytest.mark.peer
async def test_unreachable_node(database, server):
    partly_down = Redis({**database.settings, "host": f"{REFUSING_ADDRESS},127.0.0.1"})
    await partly_down.create([RULES], "someone", Credential("password"), 0)
    assert await partly_down.exists("someone")
    with pytest.raises(DatabaseFailed, match=REFUSING_ADDRESS):  # nothing changes
        await partly_down.set_credential((), "someone", Credential("other"))
    assert await server.can_log_in("someone", "password")
    with pytest.raises(DatabaseFailed, match=REFUSING_ADDRESS):  # Caveau retries until the node is back
        await partly_down.drop((), "someone")
    assert not await server.exists("someone")


@pytest.mark.peer
async def test_a_root_password_that_only_some_nodes_have(database, replica, server):
    both = {**database.settings, "host": f"127.0.0.1,127.0.0.1:{replica.settings['port']}"}
    await Redis(both).create(['["+acl"]'], "half", Credential("first"), 0)
    await server.set_credential((), "half", Credential("second"))
    root = Redis({**both, "username": "half", "password": "first"})
    assert await complete_rotation(DatabaseAccount(root, "half"), "second", "first")
    await root.verify()
    assert await Redis(both).can_log_in("half", "second")
    await Redis(both).drop((), "half")


@pytest.mark.peer
async def test_error_names_the_unreachable_server(database):
    host, _, port = REFUSING_ADDRESS.partition(":")
    with pytest.raises(DatabaseFailed, match=f"Redis at {REFUSING_ADDRESS}") as failed:
        await Redis({**database.settings, "host": host, "port": port}).verify()
    assert database.settings["password"] not in str(failed.value)


@pytest.mark.peer
async def test_tls_trusts_only_the_configured_ca(database):
    settings = {**database.settings, "port": database.settings["port"] + 1}
    ca_cert = await asyncio.to_thread((database.home / "ca.pem").read_text)
    await Redis({**settings, "ca_cert": ca_cert}).verify()
    await Redis({**settings, "insecure_tls": True}).verify()
    with pytest.raises(DatabaseFailed, match="certificate verify failed"):
        await Redis({**settings, "tls": True}).verify()


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"host": ""}, "host cannot be empty"),
        ({"port": 0}, "port must be between"),
        ({"host": "a:1,b:70000"}, "ports must be between"),
        ({"port": 65536}, "port must be between"),
        ({"password": ""}, "password cannot be empty"),
        ({"ca_cert": "x"}, "ca_cert must contain certificates"),
    ],
)
def test_invalid_settings_are_rejected(settings, message):
    with pytest.raises(InvalidRequest, match=message):
        Redis({"host": "127.0.0.1", "port": 1, "username": "a", "password": "b", **settings})


@pytest.mark.parametrize("banner", [b"SSH-2.0-internal\r\n", b"* OK internal IMAP\r\n"])
async def test_the_banner_of_another_service_is_not_quoted(banner):
    async def greet(reader, writer):
        writer.write(banner)
        await reader.read()
        writer.close()

    async with await asyncio.start_server(greet, "127.0.0.1", 0) as service:
        port = service.sockets[0].getsockname()[1]
        with pytest.raises(DatabaseFailed, match="not in the Redis protocol") as failed:
            await Redis({"host": "127.0.0.1", "port": port, "username": "a", "password": "b"}).verify()
    assert "internal" not in str(failed.value)


async def test_terraforms_placeholder_for_an_omitted_certificate_does_not_enable_tls(database):
    await Redis(database.settings | {"ca_cert": "0"}).verify()
    with pytest.raises(InvalidRequest, match="ca_cert"):
        Redis(database.settings | {"ca_cert": "/etc/ca.pem"})


async def test_a_saved_rotation_ends_the_problem_of_an_unsaved_one(database, server):
    async def problems():
        return str((await caveau.call("read", "sys/problems")).data)

    await server.create(['["+acl|setuser"]'], "rotator", Credential("first"), 0)
    caveau = await Server().start(("database",))
    root = {"username": "rotator", "password": "first", "plugin_name": "redis-database-plugin", "allowed_roles": "*"}
    await caveau.call("update", "database/config/cache", database.settings | root)
    for name in ("wiki", "blog"):
        await server.create([RULES], name, Credential("first"), 0)
        role = {"db_name": "cache", "username": name, "rotation_period": "24h"}
        await caveau.call("update", f"database/static-roles/{name}", role)
    await server.create(['["+acl"]'], "rotator", Credential("first"), 0)
    for name in ("wiki", "blog"):
        assert name in await problems()
        await caveau.call("update", f"database/rotate-role/{name}")
        assert name not in await problems()
    assert "leftovers" not in await problems()
    await caveau.seal()
    for name in ("rotator", "wiki", "blog"):
        await server.drop((), name)


@pytest.fixture
async def mount_with(database, server):
    """A function that mounts the engine with a root user who has only the documented permissions and ``more``."""
    caveau = await Server().start(("database",))

    async def mount(*more, **settings):
        await server.create(
            [json.dumps(["+acl|setuser", "+acl|deluser", "+acl|save", *more])], "limited", Credential("a"), 0
        )
        settings = database.settings | {"username": "limited", "password": "a", "verify_connection": False} | settings
        await caveau.call(
            "update", "database/config/a", {"plugin_name": "redis-database-plugin", "allowed_roles": "*", **settings}
        )
        return caveau

    yield mount
    await caveau.seal()


@pytest.mark.peer
async def test_a_root_user_who_may_not_look_up_users_creates_them_while_a_node_is_down(server, mount_with):
    caveau = await mount_with(host=f"{REFUSING_ADDRESS},127.0.0.1")
    await caveau.call("update", "database/roles/a", {"db_name": "a"})
    user = (await caveau.call("read", "database/creds/a")).data
    assert await server.can_log_in(user["username"], user["password"])


@pytest.mark.peer
async def test_a_static_role_for_a_missing_user_is_rejected_or_else_gets_a_warning(server, mount_with):
    async def create(username):
        role = {"db_name": "a", "username": username, "rotation_period": "1h"}
        advice = {"X-Caveau-Advice": "true"}
        return (await caveau.call("update", f"database/static-roles/{username}", role, headers=advice)).warnings

    caveau = await mount_with("+acl|getuser")
    with pytest.raises(InvalidRequest, match="has no user"):
        await create("missing")
    await mount_with()
    await server.create([RULES], "present", Credential("a"), 0)
    assert not await create("present")
    assert "may not exist" in (await create("missing"))[0]
