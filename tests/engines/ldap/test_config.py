"""Tests for the connection to the directory, and for rotating the bind password."""

import asyncio
import json

import pytest
from caveau.common.errors import CaveauError, InvalidRequest, NotFound
from caveau.engines.ldap.directory import Directory
from caveau.framework.clients.ldap.connection import NoResponse
from caveau.tests.auth.directory import MANAGER, MANAGER_PASSWORD
from caveau.tests.server.leaking import finishing_cases, lock_down, pending_cases, rotate_across
from caveau.tests.support.peers import REFUSING_ADDRESS


async def test_read_and_delete_config(accounts):
    config = await accounts("read", "config")
    assert (config["binddn"], config["userattr"], config["schema"]) == (MANAGER, "uid", "openldap")
    assert MANAGER_PASSWORD not in json.dumps(config)
    await accounts("delete", "config")
    with pytest.raises(NotFound):
        await accounts("read", "config")
    with pytest.raises(InvalidRequest, match="missing LDAP configuration"):
        await accounts("update", "rotate-root")
    await accounts("update", "config", binddn="cn=x", bindpass="x", schema="ad")
    assert (await accounts("read", "config"))["userattr"] == "userPrincipalName"


async def test_invalid_settings_are_rejected(accounts):
    for settings, problem in (
        ({"binddn": ""}, "binddn is required"),
        ({"schema": "x"}, "unsupported schema"),
        ({"userattr": "uid=*)("}, "not the name of an attribute"),
        ({"length": 20, "password_policy": "x"}, "cannot set both"),
        ({"url": "x"}, "url must have the form"),
        ({"certificate": "x"}, "no certificates in PEM"),
        ({"self_managed": True}, "mutually exclusive"),
        ({"rotation_schedule": "soon"}, "not a cron expression"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await accounts("update", "config", settings)


async def test_passwords_follow_the_policy(accounts):
    policy = 'length = 12\nrule "charset" { charset = "xy" }'
    await accounts.server.call("update", "sys/policies/password/xy", {"policy": policy})
    await accounts.add("app")
    await accounts("update", "static-role/app", username="app", rotation_period="1h")
    assert len((await accounts("read", "static-cred/app"))["password"]) == 64
    for settings, length in (({"length": 20}, 20), ({"password_policy": "xy"}, 12)):
        await accounts("update", "config", settings)
        await accounts("update", "rotate-role/app")
        assert len((await accounts("read", "static-cred/app"))["password"]) == length


async def test_the_bind_password_changes_on_time(accounts):
    await accounts.add("app")
    await accounts("update", "config", rotation_period="24h")
    accounts.server.clock.advance(86401)
    await accounts.server.reap()
    assert not await accounts.login(MANAGER, MANAGER_PASSWORD)
    assert (await accounts("read", "config"))["last_bind_password_rotation"]
    await accounts("update", "static-role/app", username="app", rotation_period="1h")
    await accounts("update", "config", disable_automated_rotation=True)


async def test_others_use_the_directory_during_a_change(accounts, monkeypatch):
    await accounts.add("app")
    await accounts("update", "static-role/app", username="app", rotation_period="1h")
    real, loop = Directory.set_bind_password, asyncio.get_running_loop()

    def meanwhile(self, new):
        real(self, new)
        asyncio.run_coroutine_threadsafe(accounts("update", "rotate-role/app"), loop).result()

    monkeypatch.setattr(Directory, "set_bind_password", meanwhile)
    await accounts("update", "rotate-root")
    await accounts("update", "rotate-role/app")
    assert await accounts.works("app")


@pytest.mark.parametrize("changed", [True, False])
async def test_bind_password_rotation_with_a_lost_response(accounts, monkeypatch, changed):
    await accounts.add("app")
    real = Directory.set_bind_password

    def lost(self, new):
        monkeypatch.setattr(Directory, "set_bind_password", real)
        if changed:
            real(self, new)
        raise NoResponse("the connection was lost")

    monkeypatch.setattr(Directory, "set_bind_password", lost)
    with pytest.raises(CaveauError, match="did not respond"):
        await accounts("update", "rotate-root")
    await accounts("update", "static-role/app", username="app", rotation_period="1h")
    await accounts.settled()
    await accounts("update", "rotate-role/app")
    assert await accounts.works("app")


async def test_unreachable_directory_does_not_block_forced_unmount(accounts):
    role = {"creation_ldif": accounts.creation, "deletion_ldif": accounts.deletion}
    await accounts("update", "role/web", role)
    await accounts("read", "creds/web")
    await accounts("update", "config", url=f"ldap://{REFUSING_ADDRESS}", bindpass="x")
    with pytest.raises(CaveauError):
        await accounts.server.call("delete", "sys/mounts/ldap")
    await accounts.server.call("update", "sys/leases/revoke-force/ldap")
    await accounts.server.call("delete", "sys/mounts/ldap")


async def test_encrypted_connections(accounts):
    directory = accounts.directory
    await accounts.add("app")
    await accounts.configure(url=directory.tls_url, certificate=directory.ca)
    await accounts("update", "static-role/app", username="app", rotation_period="1h")
    await accounts.configure(url=directory.url, starttls=True)
    await accounts("update", "rotate-role/app")
    assert await accounts.works("app")


async def test_the_older_name_of_the_engine(accounts):
    """Vault also accepts the type ``openldap``, but has removed its older ``ad`` engine."""
    await accounts.server.call("update", "sys/mounts/openldap", {"type": "openldap"})
    await accounts.server.call("update", "openldap/config", {"binddn": "cn=x", "bindpass": "x"})
    with pytest.raises(InvalidRequest, match="plugin not found"):
        await accounts.server.call("update", "sys/mounts/ad", {"type": "ad"})


@pending_cases
@finishing_cases
async def test_a_password_from_before_a_lockdown_does_not_stay(accounts, has_arrived, is_repeated):
    leaked = await rotate_across(
        lock_down,
        accounts.server,
        "ldap/rotate-root",
        (Directory, "set_bind_password"),
        has_arrived=has_arrived,
        is_repeated=is_repeated,
    )
    assert not await accounts.login((await accounts("read", "config"))["binddn"], leaked)
    await accounts("update", "rotate-root")
