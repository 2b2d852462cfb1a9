"""Sessions and API keys that outlive a revoked user are reported, and the revocation still succeeds."""

import asyncio
import sys

import pytest
from aiohttp import web
from caveau.tests.engines.database import sqlserver
from caveau.tests.engines.database.cassandra import Cassandra
from caveau.tests.engines.database.servers.test_elasticsearch import CREATE, database  # noqa: F401
from caveau.tests.support.database_engine import configure, revoke
from caveau.tests.support.tools import require


def offboard(api, user):
    report = api.write(f"identity/entity/id/{user['entity_id']}/offboard").data
    assert (report["revoked_leases"], report["not_revoked"]) == (1, [])
    return report


@pytest.mark.skipif(sys.version_info >= (3, 15), reason="the lock file has no Cassandra driver for this Python")
def test_offboarding_reports_cassandra_sessions_but_an_ordinary_revocation_does_not(api):
    with Cassandra() as ring:
        ann = configure(api, "cassandra", ring.settings)
        assert revoke(api, api.require("GET", "database/creds/app")).ok
        assert not api.read("sys/problems")["total"]
        api.read("database/creds/app", ann["client_token"])
        report = offboard(api, ann)
        assert list(ring.replicas[0]) == ["root"]
    assert "leftovers" in report


def test_offboarding_reports_the_sessions_of_a_contained_sql_server_user_but_not_of_a_login(api):
    require("libltdl.so.7", "libgssapi_krb5.so.2")
    create = "CREATE %s [{{name}}] WITH PASSWORD = '{{password}}'"
    with sqlserver.SqlServer() as server:
        ann = configure(api, "mssql", server.settings("encrypt=disable"), creation_statements=create % "LOGIN")
        api.read("database/creds/app", ann["client_token"])
        assert "leftovers" not in offboard(api, ann)

        contained = server.settings("encrypt=disable&database=shop", "owner") | {"contained_db": True}
        api.write("database/config/a", contained)
        api.write("database/roles/app", {"creation_statements": create % "USER"})
        assert revoke(api, api.require("GET", "database/creds/app")).ok
        assert not api.read("sys/problems")["total"]
        bob = api.log_in("bob", token_policies=["app"])
        api.read("database/creds/app", bob["client_token"])
        report = offboard(api, bob)
        assert (list(server.logins), list(server.users)) == (["root"], [("shop", "owner")])
    assert "leftovers" in report


# The fake runs on the test's event loop, so the blocking requests need a thread. It comes before ``api``, because its
# shutdown waits for the server's idle connections.
@pytest.mark.parametrize("database", ["Elasticsearch"], indirect=True)
async def test_offboarding_reports_only_valid_elasticsearch_api_keys(database, api):  # noqa: F811
    def offboard_with_key(name, *, invalidated):
        user = api.log_in(name, token_policies=["app"])
        username = api.read("database/creds/app", user["client_token"])["username"]
        database.api_keys.append({"username": username, "invalidated": invalidated})
        return offboard(api, user)

    settings = {"url": database.url, "username": "root", "password": "First-root"}
    await asyncio.to_thread(configure, api, "elasticsearch", settings, creation_statements=CREATE)
    assert "leftovers" not in await asyncio.to_thread(offboard_with_key, "bob", invalidated=True)
    report = await asyncio.to_thread(offboard_with_key, "eve", invalidated=False)
    assert list(database.users) == ["root"]
    assert "leftovers" in report


@pytest.mark.parametrize("database", ["Elasticsearch"], indirect=True)
async def test_a_user_is_revoked_if_elasticsearch_rejects_the_search_for_api_keys(database, api):  # noqa: F811
    async def reply(request):
        if request.path.endswith("/api_key"):
            return web.json_response({"error": {"reason": "rejected"}}, status=status)
        return await original_reply(request)

    original_reply, database.reply = database.reply, reply
    settings = {"url": database.url, "username": "root", "password": "First-root"}
    await asyncio.to_thread(configure, api, "elasticsearch", settings, creation_statements=CREATE, close_sessions=True)
    for status in (400, 403, 500):  # noqa: B007
        user = await asyncio.to_thread(api.require, "GET", "database/creds/app")
        assert (await asyncio.to_thread(revoke, api, user)).ok
    assert list(database.users) == ["root"]
