"""Tests for scheduled root password rotation while the connection is in use."""

import asyncio

import pytest
from caveau.common.errors import CaveauError, InvalidRequest
from caveau.engines.accounts import rotation
from caveau.engines.database.servers import DatabaseFailed
from caveau.engines.database.servers.postgresql import PostgreSql
from caveau.tests.engines.database.conftest import CREATE
from caveau.tests.support.problems import appears, clears

TERMINATE_SESSIONS = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{}'"


async def root_password_changed(databases):
    """Return whether the root password has changed since the previous call."""
    ((stored,),) = await databases.sql(f"SELECT rolpassword FROM pg_authid WHERE rolname = '{databases.root}'")
    before, databases.stored = getattr(databases, "stored", stored), stored
    return stored != before


async def pass_time(databases, seconds):
    databases.server.clock.advance(seconds)
    await databases.server.reap()


async def test_after_each_period(databases):
    await databases("update", "config/pg", rotation_period="1h")
    assert (await databases("read", "config/pg"))["rotation_period"] == 3600
    await root_password_changed(databases)
    await pass_time(databases, 3599)
    assert not await root_password_changed(databases)
    for _ in range(2):
        await pass_time(databases, 3601)
        assert await root_password_changed(databases)
        await databases("update", "reset/pg")
    await databases("update", "rotate-root/pg")
    await root_password_changed(databases)
    await pass_time(databases, 3500)  # the period has restarted
    assert not await root_password_changed(databases)
    await databases("update", "config/pg", disable_automated_rotation=True)
    await pass_time(databases, 7200)
    assert not await root_password_changed(databases)
    await databases("update", "config/pg", disable_automated_rotation=False)
    await pass_time(databases, 3601)
    assert await root_password_changed(databases)


async def test_by_schedule_and_only_in_its_window(databases, monkeypatch):
    await databases("update", "config/pg", rotation_schedule="0 3 * * *", rotation_window="1h")
    until_three = 86400 - (databases.server.clock.now - 3 * 3600) % 86400
    await root_password_changed(databases)
    with monkeypatch.context() as patch:
        patch.setattr(PostgreSql, "verify", _unreachable)
        await pass_time(databases, until_three + 1)
    assert not await root_password_changed(databases)
    await appears(databases.server.core, "scheduled_job", "pg")
    await pass_time(databases, 61)  # the next attempt
    assert await root_password_changed(databases)
    await clears(databases.server.core, "scheduled_job")
    await pass_time(databases, 86400 + 3700)  # the server was down for too long
    assert not await root_password_changed(databases)
    await appears(databases.server.core, "rotation_missed", "pg")
    await pass_time(databases, 86400 - 3700)
    assert await root_password_changed(databases)
    await clears(databases.server.core, "rotation_missed")


async def _unreachable(*_):
    raise CaveauError("unreachable")


async def test_invalid_settings_are_rejected(databases):
    for settings, message in [
        ({"rotation_period": 4}, "5 seconds or more"),
        ({"rotation_period": 60, "rotation_schedule": "* * * * *"}, "mutually exclusive"),
        ({"rotation_period": 60, "rotation_window": 7200}, "needs a rotation_schedule"),
        ({"rotation_schedule": "soon"}, "not a cron expression"),
        ({"rotation_period": 60, "username": ""}, "unable to rotate root credentials"),
    ]:
        with pytest.raises(InvalidRequest, match=message):
            await databases("update", "config/pg", settings)


async def test_users_can_be_created_during_a_change(databases):
    await databases("update", "roles/web", db_name="pg", creation_statements=CREATE)

    for _ in range(3):
        users = (databases("read", "creds/web") for _ in range(12))
        await asyncio.gather(databases("update", "rotate-root/pg"), *users)
    await databases.server.call("update", "sys/leases/revoke-prefix/database", {"sync": True})


async def test_the_connection_works_until_an_interrupted_change_is_completed(databases, monkeypatch):
    """The database stopped after it applied the new password, and its response was lost."""
    await databases("update", "roles/web", db_name="pg", creation_statements=CREATE)

    async def lost(_, statements, username, credential):
        await databases.sql(
            f"ALTER ROLE {username} PASSWORD '{credential.password}'; {TERMINATE_SESSIONS.format(username)}"
        )
        raise DatabaseFailed("the connection was lost")

    with monkeypatch.context() as patch:
        patch.setattr(PostgreSql, "set_credential", lost)
        patch.setattr(rotation, "complete_rotation", _unreachable)
        with pytest.raises(DatabaseFailed):
            await databases("update", "rotate-root/pg")
        await databases("read", "creds/web")
    await databases.server.call("update", "sys/leases/revoke-prefix/database", {"sync": True})


async def test_other_settings_are_written_during_a_change(databases, monkeypatch):
    real, writing = PostgreSql.set_credential, []

    async def meanwhile(*arguments):
        writing.append(asyncio.create_task(databases("update", "config/pg", allowed_roles="web")))
        for _ in range(50):  # let the write start waiting for the rotation to finish
            await asyncio.sleep(0)
        await real(*arguments)

    monkeypatch.setattr(PostgreSql, "set_credential", meanwhile)
    await databases("update", "rotate-root/pg")
    await writing[0]
    assert list((await databases("read", "config/pg"))["allowed_roles"]) == ["web"]
    await databases("update", "reset/pg")


async def test_concurrent_rotations(databases):
    for _ in range(3):
        await asyncio.gather(*(databases("update", "rotate-root/pg") for _ in range(5)))
        await databases("update", "reset/pg")


async def test_database_connections_are_reused(databases):
    await databases("update", "roles/web", db_name="pg", creation_statements=CREATE)
    for _ in range(3):
        await databases("read", "creds/web")
        await databases("update", "config/pg", allowed_roles="w*")
        await databases("update", "rotate-root/pg")
    assert await databases.sql(f"SELECT count(*) FROM pg_stat_activity WHERE usename = '{databases.root}'") == [(1,)]
    await databases.server.call("update", "sys/leases/revoke-prefix/database", {"sync": True})


async def test_a_root_user_with_a_single_connection(databases):
    await databases("update", "reset/pg")
    await databases.sql(f"ALTER ROLE {databases.root} CONNECTION LIMIT 1")
    await databases("update", "rotate-root/pg")
    assert not await databases.login(databases.root, "first")
    await databases("update", "config/pg", allowed_roles="*", verify_connection=False)
