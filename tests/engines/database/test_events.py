"""Tests for database events, which notify subscribers who can read a secret that it has changed."""

import aiohttp
import orjson
import pytest
from caveau.common.errors import CaveauError, InvalidRequest
from caveau.engines.database.servers.postgresql import PostgreSql
from caveau.server.events import subscription
from caveau.tests.engines.database.conftest import CREATE, PLUGIN
from caveau.tests.server.cluster.fake import cluster
from caveau.tests.server.overhttp import serving
from caveau.tests.server.subscribing import subscribed
from caveau.tests.support.peers import REFUSING_ADDRESS

# The policy from HashiCorp's documentation of the Vault Secrets Operator, for static and dynamic credentials.
OPERATOR_POLICY = """
path "sys/mounts/*" { capabilities = ["read"] }
path "database/*" { capabilities = ["read", "list", "subscribe"] subscribe_event_types = ["database*", "lease*"] }
path "sys/events/subscribe/database*" { capabilities = ["read"] }
path "sys/events/subscribe/lease*" { capabilities = ["read"] }
"""


@pytest.fixture
async def user(databases):
    """A user whose password the root user may change."""
    name = f"app_{databases.root}"
    await databases.sql(f"CREATE ROLE {name} LOGIN; GRANT {name} TO {databases.root} WITH ADMIN OPTION")
    return name


def expected_event(type_, path, data_path="", modified="true", **details):
    """Build the expected type and metadata of an event."""
    paths = {"path": f"database/{path}", "data_path": f"database/{data_path or path}"}
    return f"database/{type_}", {**paths, "operation": type_, "modified": modified, **details}


def password_event(type_, name="app", **details):
    """Build the expected event for the password of a static role."""
    return expected_event(type_, f"rotate-role/{name}", f"static-creds/{name}", name=name, **details)


async def test_settings(databases):
    async with serving(databases.server) as client, subscribed(client, "database/*") as subscriber:
        await databases.configure("other", allowed_roles="web")
        await databases("update", "reset/other")
        await databases("update", f"reload/{PLUGIN}")
        await databases("update", "reload/mysql-database-plugin")  # no connection uses this plugin
        for _ in range(2):
            await databases("update", "roles/web", db_name="other", creation_statements=CREATE)
        for _ in range(2):
            await databases("delete", "roles/web")
            await databases("delete", "config/other")
        await databases("update", "rotate-root/pg")
        assert await subscriber.types_and_metadata(10) == [
            expected_event("config-write", "config/other", name="other"),
            expected_event("reset", "reset/other", "config/other", "false", name="other"),
            expected_event("reload-connection", f"reload/{PLUGIN}", "config/other", name="other"),
            expected_event("reload-connection", f"reload/{PLUGIN}", "config/pg", name="pg"),
            expected_event("reload", f"reload/{PLUGIN}", plugin_name=PLUGIN),
            expected_event("role-create", "roles/web", name="web"),
            expected_event("role-update", "roles/web", name="web"),
            expected_event("role-delete", "roles/web", name="web"),
            expected_event("config-delete", "config/other", name="other"),
            expected_event("root-rotate", "rotate-root/pg", "config/pg", name="pg"),
        ]


async def test_credentials(databases, user):
    async with serving(databases.server) as client, aiohttp.ClientSession() as session:
        url = f"http://{client.listener.address}/v1/sys/events/subscribe/database/*?json=true"
        async with session.get(url, headers={"X-Vault-Token": databases.server.root}) as lines:
            await databases("update", "roles/web", db_name="pg", creation_statements=CREATE)
            await databases("read", "creds/web")
            await databases("update", "static-roles/app", db_name="pg", username=user, rotation_period="1h")
            await databases("update", "static-roles/app", rotation_period="2h")
            await databases("update", "rotate-role/app")
            databases.server.clock.advance(7201)
            await databases.server.reap()
            await databases("delete", "static-roles/app")
            events = [orjson.loads(await lines.content.readline())["data"] for _ in range(10)]
    assert [(event["event_type"], event["event"]["metadata"]) for event in events] == [
        expected_event("role-create", "roles/web", name="web"),
        expected_event("creds-create", "creds/web", name="web"),
        password_event("static-creds-create"),
        expected_event("static-role-create", "static-roles/app", name="app"),
        expected_event("static-role-update", "static-roles/app", name="app"),
        *[password_event("static-creds-create"), password_event("rotate")] * 2,
        expected_event("static-role-delete", "static-roles/app", name="app"),
    ]


async def test_failures(databases, user, monkeypatch):
    await databases("update", "static-roles/app", db_name="pg", username=user, rotation_period="1h")
    server = databases.server
    async with serving(server) as client, subscribed(client, "database/*") as subscriber:
        with monkeypatch.context() as patch:
            patch.setattr(PostgreSql, "exists", _unreachable)
            patch.setattr(PostgreSql, "verify", _unreachable)
            server.clock.advance(3601)
            await server.reap()
            for path in ("rotate-role/app", "rotate-root/pg"):
                with pytest.raises(CaveauError, match="unreachable"):
                    await databases("update", path)
        with pytest.raises(InvalidRequest, match="has no user"):
            await databases("update", "static-roles/new", db_name="pg", username="nobody", rotation_period="1h")
        with pytest.raises(InvalidRequest, match="unknown role"):
            await databases("read", "creds/web")
        server.clock.advance(61)
        await server.reap()
        failed = {"modified": "false"}
        assert await subscriber.types_and_metadata(9) == [
            *[password_event("static-creds-create-fail", **failed), password_event("rotate-fail", **failed)] * 2,
            expected_event("root-rotate-fail", "rotate-root/pg", "config/pg", name="pg", **failed),
            password_event("static-creds-create-fail", "new", **failed),
            expected_event("creds-create-fail", "creds/web", name="web", **failed),
            password_event("static-creds-create"),
            password_event("rotate"),
        ]


async def _unreachable(*_):
    raise CaveauError("unreachable")


async def test_a_password_that_is_only_stored_later(databases, user, monkeypatch):
    """The database has the new password, but its response was lost."""
    await databases("update", "static-roles/app", db_name="pg", username=user, rotation_period="1h")
    real = PostgreSql.set_credential

    async def lost(*arguments):
        await real(*arguments)
        raise CaveauError("the connection was closed")

    async with serving(databases.server) as client, subscribed(client, "database/*rotate*") as subscriber:
        monkeypatch.setattr(PostgreSql, "set_credential", lost)
        with pytest.raises(CaveauError, match="closed"):
            await databases("update", "rotate-role/app")
        assert await subscriber.types_and_metadata(2) == [
            password_event("rotate-fail", modified="false"),
            password_event("rotate"),
        ]
        assert await databases.works("app")


async def test_secrets_operator_instant_updates(databases, user):
    """Act as the Vault Secrets Operator does with ``instantUpdates``.

    It looks up the mount type, subscribes to the events of that type and of leases, and reads a secret again after an
    event about it.
    """
    server = databases.server
    await databases("update", "static-roles/app", db_name="pg", username=user, rotation_period="1h")
    await databases("update", "roles/web", db_name="pg", creation_statements=CREATE, default_ttl="1h")
    await server.policy("operator", OPERATOR_POLICY)
    token = await server.token(["operator"])

    async with serving(server) as client:

        async def read(path):
            response = await client.request("GET", f"/v1/{path}", token=token)
            assert response.status == 200
            return response.json["data"]

        async def wait_for_event(subscriber, matches):
            while True:
                data = (await subscriber.next())["data"]
                if matches(data["event_type"], data["plugin_info"]["mount_path"], data["event"]["metadata"]):
                    return

        kind = (await read("sys/mounts/database"))["type"]
        async with (
            subscribed(client, f"{kind}*", token) as engine,
            subscribed(client, "lease*", token) as leases,
        ):
            static, dynamic = await read("database/static-creds/app"), await read("database/creds/web")
            server.clock.advance(3601)
            await server.reap()
            await wait_for_event(engine, lambda type_, mount, event: (mount, event["name"]) == ("database/", "app"))
            fresh = await read("database/static-creds/app")
            assert fresh["password"] != static["password"]
            assert await databases.login(user, fresh["password"])
            await wait_for_event(leases, lambda type_, mount, event: event["operation"] in ("revoke", "expire"))
            assert not await databases.login(dynamic["username"], dynamic["password"])
            reissued = await read("database/creds/web")
            assert await databases.login(reissued["username"], reissued["password"])


async def test_subscriber_gets_events_only_for_readable_paths(databases, user):
    server = databases.server
    await databases("update", "static-roles/app", db_name="pg", username=user, rotation_period="1h")
    await databases("update", "roles/web", db_name="pg", creation_statements=CREATE, default_ttl="1h")
    path = 'path "database/{}" {{ capabilities = ["read", "list", "subscribe"] subscribe_event_types = ["*"] }}'
    await server.policy("all", 'path "sys/events/subscribe/*" { capabilities = ["read"] }')
    await server.policy("static", path.format("static-creds/app"))
    await server.policy("dynamic", path.format("creds/web"))
    async with (
        serving(server) as client,
        subscribed(client, "*", await server.token(["all", "static"])) as static,
        subscribed(client, "*", await server.token(["all", "dynamic"])) as dynamic,
    ):
        await databases("update", "rotate-root/pg")
        await databases("update", "rotate-role/app")
        await databases("read", "creds/web")
        await databases("update", "rotate-role/app")
        await databases("read", "creds/web")
        assert await static.types(4) == ["database/static-creds-create", "database/rotate"] * 2
        assert await dynamic.types(4) == ["database/creds-create", "lease/issued"] * 2


async def test_a_connection_is_reset_where_it_is_used(monkeypatch):
    """In a cluster, the active node resets the connection, whichever node receives the request."""
    monkeypatch.setattr(subscription, "_TOKEN_CHECK_INTERVAL_SECONDS", 0.05)
    async with cluster() as two:
        active, standby = two.nodes
        await active.ask("POST", "sys/mounts/database", {"type": "database"})
        settings = {
            "plugin_name": PLUGIN,
            "connection_url": f"postgres://root@{REFUSING_ADDRESS}/x",
            "verify_connection": False,
        }
        await active.ask("POST", "database/config/pg", settings)
        async with subscribed(standby.client, "database/reload*") as subscriber:
            await standby.ask("POST", f"database/reload/{PLUGIN}")
            assert await subscriber.types(2) == ["database/reload-connection", "database/reload"]
