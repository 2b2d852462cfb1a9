"""Tests for static roles. Whenever a server crashes, the password that the next one returns must work."""

import asyncio

import asyncpg
import pytest
from caveau.common.errors import CaveauError, InvalidRequest
from caveau.engines.accounts import PendingPasswords
from caveau.engines.database.servers import DatabaseFailed, Refused
from caveau.engines.database.servers.postgresql import PostgreSql
from caveau.storage.inmem import InmemStore
from caveau.tests.engines.database.conftest import Databases
from caveau.tests.server.harness import Server


@pytest.fixture
async def app(databases):
    """A user whose password the root user may change, with the static role ``app``."""
    name = f"app_{databases.root}"
    await databases.sql(f"CREATE ROLE {name} LOGIN; GRANT {name} TO {databases.root} WITH ADMIN OPTION")
    await databases("update", "static-roles/app", db_name="pg", username=name, rotation_period="1h")
    return name


async def read_creds(databases):
    return await databases("read", "static-creds/app")


async def test_the_password_changes_on_time(databases, app):
    first = await read_creds(databases)
    assert (first["username"], first["ttl"], first["rotation_period"]) == (app, 3600, 3600)
    assert await databases.works("app")
    databases.server.clock.advance(3599)
    await databases.server.reap()
    assert (await read_creds(databases))["password"] == first["password"]
    databases.server.clock.advance(2)
    await databases.server.reap()
    second = await read_creds(databases)
    assert second["password"] != first["password"]
    assert second["ttl"] == 3600
    assert await databases.works("app")
    assert not await databases.login(app, first["password"])


async def test_by_request_and_by_schedule(databases, app):
    before = await read_creds(databases)
    await databases("update", "rotate-role/app")
    after = await read_creds(databases)
    assert after["password"] != before["password"]
    await databases("update", "static-roles/app", rotation_schedule="0 3 ? * SUN", rotation_window="1h")
    now = await read_creds(databases)
    assert now["password"] == after["password"]
    assert (now["rotation_schedule"], now["rotation_window"]) == ("0 3 ? * SUN", 3600)
    databases.server.clock.advance(now["ttl"] + 3700)  # too late: the window is over
    await databases.server.reap()
    missed = await read_creds(databases)
    assert missed["password"] == now["password"]
    assert 6 * 86400 < missed["ttl"] < 7 * 86400
    databases.server.clock.advance(missed["ttl"] + 1)
    await databases.server.reap()
    assert (await read_creds(databases))["password"] != now["password"]
    assert await databases.works("app")


async def test_the_password_stays_if_the_statements_do_not_change_it(databases, app):
    before = await read_creds(databases)
    await databases("update", "static-roles/app", rotation_statements=["SELECT 1"])
    with pytest.raises(DatabaseFailed, match="check rotation_statements"):
        await databases("update", "rotate-role/app")
    await databases.settled()
    assert (await read_creds(databases))["password"] == before["password"]
    assert await databases.works("app")


async def test_a_database_that_is_down_gets_the_new_password_later(databases, app, monkeypatch):
    first = await read_creds(databases)
    databases.server.clock.advance(3601)
    with monkeypatch.context() as patch:
        patch.setattr(PostgreSql, "exists", _unreachable)
        await databases.server.reap()
    assert (await read_creds(databases))["password"] == first["password"]
    databases.server.clock.advance(61)
    await databases.server.reap()
    assert (await read_creds(databases))["password"] != first["password"]
    assert await databases.works("app")


async def _unreachable(*_):
    raise CaveauError("unreachable")


async def test_retries_reuse_the_same_new_password(databases, app, monkeypatch):
    """Otherwise, each read of the password would try all candidates, and the database could lock the user out."""
    tried = []

    async def lose_response(_, statements, username, credential):
        tried.append(credential.password)
        raise DatabaseFailed("the connection was lost")

    databases.server.clock.advance(3601)
    with monkeypatch.context() as patch:
        patch.setattr(PostgreSql, "set_credential", lose_response)
        for _ in range(5):
            await databases.server.reap()
            databases.server.clock.advance(600)
    assert len(tried) > 5
    assert len(set(tried)) == 1
    await databases.server.reap()
    assert (await read_creds(databases))["password"] == tried[0]
    assert await databases.works("app")


async def test_deleting_a_role_leaves_the_user_alone(databases, app):
    user = await read_creds(databases)
    await databases("delete", "static-roles/app")
    databases.server.clock.advance(3601)
    await databases.server.reap()
    assert await databases.login(app, user["password"])


@pytest.mark.parametrize("moment", ["before", "after"])
@pytest.mark.parametrize("what", ["static", "root"])
async def test_a_server_that_dies_locks_nobody_out(databases, app, monkeypatch, what, moment):
    """``moment`` is whether the server crashes before or after the database gets the new password."""
    real, reached = PostgreSql.set_credential, asyncio.Event()

    async def die(*arguments):
        if moment == "after":
            await real(*arguments)
        reached.set()
        await asyncio.Event().wait()

    with monkeypatch.context() as patch:
        patch.setattr(PostgreSql, "set_credential", die)
        path = "rotate-role/app" if what == "static" else "rotate-root/pg"
        request = asyncio.create_task(databases("update", path))
        await reached.wait()
        snapshot = InmemStore()
        snapshot._values, snapshot._keys = dict(databases.server.store._values), list(databases.server.store._keys)
    old = databases.server
    server = Server(snapshot)
    server.keys, server.root = old.keys, old.root
    server.clock.now = old.clock.now
    await server.unseal()
    restarted = Databases(server, databases.cluster, databases.root)
    assert await restarted.works("app")  # immediately
    await restarted("update", "reset/pg")
    await restarted("update", "static-roles/app", rotation_period="2h")
    await restarted("update", "config/pg", allowed_roles="*")
    assert await restarted.works("app")
    server.clock.advance(200)
    await server.reap()
    await restarted.settled()
    assert await restarted.works("app")
    await restarted("update", "rotate-role/app")
    assert await restarted.works("app")
    await server.seal()
    request.cancel()
    await asyncio.gather(request, return_exceptions=True)


INVALID_SETTINGS = [
    ({"username": "x"}, "cannot update static account username"),
    ({"rotation_period": 4}, "must be 5 seconds or more"),
    ({"rotation_period": 60, "rotation_schedule": "* * * * *"}, "mutually exclusive"),
    ({"rotation_schedule": "soon"}, "not a cron expression"),
    ({"rotation_schedule": "0 0 31 2 *"}, "not a cron expression"),
    ({"rotation_schedule": "* * * * * *"}, "not a cron expression"),
    ({"rotation_schedule": f"{'9' * 5000} * * * *"}, "not a cron expression"),
    ({"rotation_schedule": "* * * * *", "rotation_window": 60}, "1 hour or more"),
    ({"rotation_window": 7200}, "needs a rotation_schedule"),
    ({"credential_type": "rsa_private_key"}, "cannot update the credential type"),
]


async def test_invalid_settings_are_rejected(databases, app):
    for settings, message in INVALID_SETTINGS:
        with pytest.raises(InvalidRequest, match=message):
            await databases("update", "static-roles/app", settings)
    assert await databases.works("app")


async def test_a_user_that_does_not_exist(databases):
    with pytest.raises(InvalidRequest, match="has no user 'nobody'"):
        await databases("update", "static-roles/x", db_name="pg", username="nobody", rotation_period=60)
    assert not [key for key in await databases.server.plain() if "sys/intent/" in key]


async def test_the_root_user_is_rotated_in_another_way(databases):
    with pytest.raises(InvalidRequest, match="use rotate-root"):
        await databases("update", "static-roles/x", db_name="pg", username=databases.root, rotation_period=60)


async def test_a_request_during_a_scheduled_change(databases, app, monkeypatch):
    real, requested = PostgreSql.set_credential, []

    async def meanwhile(*arguments):
        if not requested:  # the scheduled change
            requested.append(asyncio.create_task(databases("update", "rotate-role/app")))
        await real(*arguments)

    databases.server.clock.advance(3601)
    with monkeypatch.context() as patch:
        patch.setattr(PostgreSql, "set_credential", meanwhile)
        await databases.server.reap()
        await requested[0]
    assert await databases.works("app")


@pytest.mark.parametrize("path", ["rotate-role/app", "rotate-root/pg"])
async def test_a_database_that_finishes_the_change_after_a_crash(databases, app, monkeypatch, path):
    other, real = await asyncpg.connect(databases.cluster.url("postgres")), PostgreSql.set_credential

    async def crash(_, statements, username, credential):
        monkeypatch.setattr(PostgreSql, "set_credential", real)
        await other.execute(f"BEGIN; ALTER ROLE {username} PASSWORD '{credential.password}'")
        raise DatabaseFailed("the server has crashed")

    monkeypatch.setattr(PostgreSql, "set_credential", crash)
    with pytest.raises(DatabaseFailed, match="crashed"):
        await databases("update", path)
    while not await other.fetchval("SELECT count(*) FROM pg_locks WHERE NOT granted"):
        assert [key for key in await databases.server.plain() if "sys/intent/" in key], "the change was given up"
    await other.execute("COMMIT")
    await databases.settled()
    await databases("update", "reset/pg")
    assert await databases.works("app")
    await other.close()


async def test_lock_timeout_behind_an_earlier_attempt(databases, app, monkeypatch):
    """A lock timeout says nothing about the earlier attempt, which may still succeed."""
    other, real = await asyncpg.connect(databases.cluster.url("postgres")), PostgreSql.set_credential
    await databases.sql(f"ALTER ROLE {databases.root} SET lock_timeout = '10ms'; SELECT 1")
    await databases("update", "reset/pg")

    async def crash(_, statements, username, credential):
        monkeypatch.setattr(PostgreSql, "set_credential", real)
        await other.execute(f"BEGIN; ALTER ROLE {username} PASSWORD '{credential.password}'")
        raise DatabaseFailed("the server has crashed")

    monkeypatch.setattr(PostgreSql, "set_credential", crash)
    with pytest.raises(DatabaseFailed, match="crashed"):
        await databases("update", "rotate-role/app")
    (id_,) = (await databases.server.call("list", "sys/intents")).data["keys"]
    while "lock timeout" not in (await databases.server.call("list", "sys/intents")).data["key_info"][id_]["error"]:  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    await other.execute("COMMIT")
    assert await databases.works("app")
    await other.close()


async def test_concurrent_rotations(databases, app):
    for _ in range(3):
        await asyncio.gather(*(databases("update", "rotate-role/app") for _ in range(5)))
        assert await databases.works("app")


async def test_rotation_that_finishes_during_a_read(databases, app, monkeypatch):
    """After a restart, an interrupted rotation is completed while applications read the password."""
    real, begun = PendingPasswords.passwords, []

    async def late(*arguments):
        if not begun:
            begun.append(True)
            await databases("update", "rotate-role/app")
        return await real(*arguments)

    monkeypatch.setattr(PendingPasswords, "passwords", late)
    assert await databases.works("app")
    assert begun


async def test_a_role_that_is_no_longer_allowed_shows_no_password(databases, app):
    await databases.configure(allowed_roles="others", verify_connection=False)
    with pytest.raises(InvalidRequest, match='"app" is not an allowed role'):
        await read_creds(databases)


async def test_new_schedule_does_not_rotate_immediately(databases, app):
    await databases("update", "static-roles/app", rotation_period="720h")
    before = await read_creds(databases)
    databases.server.clock.advance(10 * 86400)
    await databases("update", "static-roles/app", rotation_schedule="0 3 * * SUN")
    assert (await read_creds(databases))["ttl"] >= 0
    await databases.server.reap()
    assert (await read_creds(databases))["password"] == before["password"]


@pytest.fixture
async def running(databases):
    """The role settings for a running application's user, whose password is ``in-use``."""
    name = f"running_{databases.root}"
    await databases.sql(
        f"CREATE ROLE {name} LOGIN PASSWORD 'in-use'; GRANT {name} TO {databases.root} WITH ADMIN OPTION"
    )
    return {"db_name": "pg", "username": name, "rotation_period": "1h"}


@pytest.mark.parametrize("on", ["role", "connection"])
async def test_the_password_of_a_running_application_stays_until_it_is_due(databases, running, on):
    if on == "connection":
        await databases("update", "config/pg", skip_static_role_import_rotation=True)
        assert (await databases("read", "config/pg"))["skip_static_role_import_rotation"]
    else:
        running["skip_import_rotation"] = True
    response = await databases.server.call("update", "database/static-roles/app", {**running, "password": "in-use\n"})
    assert not response.warnings
    user = await read_creds(databases)
    assert (user["password"], user["ttl"]) == ("in-use", 3600)
    assert await databases.works("app")
    databases.server.clock.advance(3601)
    await databases.server.reap()
    assert (await read_creds(databases))["password"] != "in-use"
    assert await databases.works("app")
    response = await databases.server.call("update", "database/static-roles/app", {**running, "password": "in-use"})
    assert "does not accept the password" in response.warnings[0]
    assert await databases.works("app")  # even though the initial setup script has run again


async def test_unknown_password_before_the_first_rotation(databases, running):
    running["skip_import_rotation"] = True
    response = await databases.server.call("update", "database/static-roles/app", running)
    assert "unknown until its first rotation" in response.warnings[0]
    assert await databases.login(running["username"], "in-use")
    with pytest.raises(InvalidRequest, match="rotate it with rotate-role/app"):
        await read_creds(databases)
    await databases("update", "static-roles/app", password="in-use")
    assert await databases.works("app")
    await databases("update", "rotate-role/app")
    assert await databases.works("app")
    assert not await databases.login(running["username"], "in-use")


async def test_a_role_moves_to_another_connection_with_its_password(databases, app):
    before = await read_creds(databases)
    await databases.configure("renamed")
    response = await databases.server.call("update", "database/static-roles/app", {"db_name": "renamed"})
    assert response is None or not response.warnings
    assert (await read_creds(databases))["password"] == before["password"]
    await databases("update", "rotate-role/app")
    assert await databases.works("app")


async def test_a_self_managed_role_needs_the_right_password(databases, running):
    url = databases.cluster.url("postgres", "{{username}}", "{{password}}")
    settings = {"plugin_name": "postgresql-database-plugin", "connection_url": url, "self_managed": True}
    with pytest.raises(InvalidRequest, match="mutually exclusive"):
        await databases("update", "config/own", settings, username="a")
    await databases("update", "config/own", settings, allowed_roles="*")
    running["db_name"] = "own"
    for password, message in (("", "is self-managed"), ("wrong", "password authentication failed")):
        with pytest.raises(CaveauError, match=message):
            await databases("update", "static-roles/own", running, password=password)
    await databases("update", "static-roles/own", running, password="in-use")
    assert await databases.works("own")
    assert not await databases.login(running["username"], "in-use")
    with pytest.raises(InvalidRequest, match="has no root user"):
        await databases("update", "rotate-root/own")
    await databases("update", "reset/own")
    assert await databases.works("own")


async def test_a_schedule_does_not_stick_on_a_rejected_first_password(databases, running, monkeypatch):
    real, attempts = PostgreSql.set_credential, []

    async def reject_the_first(server, statements, username, credential):
        attempts.append(credential.password)
        if credential.password == attempts[0]:
            raise Refused("the password is too weak")
        await real(server, statements, username, credential)

    await databases("update", "static-roles/app", **running, skip_import_rotation=True)
    monkeypatch.setattr(PostgreSql, "set_credential", reject_the_first)
    for _ in range(2):
        databases.server.clock.advance(3601)
        await databases.server.reap()
    assert await databases.works("app")
