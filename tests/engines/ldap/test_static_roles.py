"""Tests for static roles, which rotate the passwords of accounts in a real directory."""

import asyncio
import contextlib
import re

import pytest
from caveau.common.errors import CaveauError, InvalidRequest, NotFound
from caveau.engines.ldap.directory import Directory
from caveau.framework.clients.ldap.connection import DirectoryError, NoResponse
from caveau.tests.auth.directory import active_directory
from caveau.tests.server.leaking import finishing_cases, lock_down, pending_cases, rotate_across
from caveau.tests.support.peers import REFUSING_ADDRESS
from ldap3.extend import StandardExtendedOperations


async def test_an_account_gets_new_passwords_on_time(accounts):
    await accounts.add("app")
    await accounts("update", "static-role/app", username="app", rotation_period="24h")
    first = await accounts("read", "static-cred/app")
    assert (first["username"], first["rotation_period"], first["ttl"]) == ("app", 86400, 86400)
    assert not await accounts.login("app", "first")
    assert await accounts.works("app")
    accounts.server.clock.advance(86401)
    await accounts.server.reap()
    second = await accounts("read", "static-cred/app")
    assert second["last_password"] == first["password"] != second["password"]
    assert await accounts.works("app")


async def test_names_with_slashes_are_listed_as_folders(accounts):
    await accounts.add("one", "two", "three")
    for role, username in (("Team/Web", "one"), ("team/db/main", "two"), ("x", "three")):
        await accounts("update", f"static-role/{role}", username=username, rotation_period="1h")
    assert await accounts("list", "static-role") == {"keys": ["team/", "x"]}
    assert await accounts("list", "static-role/team") == {"keys": ["db/", "web"]}
    await accounts("update", "rotate-role/team/db/main")
    assert await accounts.works("team/db/main")
    await accounts("delete", "static-role/team/web")
    with pytest.raises(NotFound):
        await accounts("read", "static-role/team/web")


@pytest.mark.advisory("CVE-2026-55770")
@pytest.mark.parametrize("username", ["*", "victi*", "victim)(cn=*", "x)(|(uid=victim"])
async def test_a_username_is_not_a_search_filter(accounts, username):
    await accounts.add("victim")
    with pytest.raises(InvalidRequest, match="but found 0"):
        await accounts("update", "static-role/r", username=username, rotation_period="1h")


async def test_an_account_belongs_to_one_role(accounts):
    await accounts.add("app")
    await accounts("update", "static-role/a", username="app", rotation_period="1h")
    for other in ("app", "APP"):
        with pytest.raises(InvalidRequest, match="already managed"):
            await accounts("update", "static-role/b", username=other, rotation_period="1h")
    with pytest.raises(InvalidRequest, match="already managed"):
        await accounts("update", "library/b", service_account_names="app")
    await accounts("delete", "static-role/a")
    await accounts("update", "static-role/b", username="app", rotation_period="1h")
    assert await accounts.works("b")


async def test_a_role_that_skips_its_first_rotation_is_saved_while_the_directory_is_down(accounts):
    await accounts.add("app")
    await accounts.configure(url=f"ldap://{REFUSING_ADDRESS}")
    for name in ("app", "alias"):
        role = {"username": name, "dn": accounts.dn("app"), "rotation_period": "1h", "skip_import_rotation": True}
        assert "not checked" in (await accounts.call("update", f"static-role/{name}", role)).warnings[0]
    await accounts.configure()
    await accounts("update", "rotate-role/app")
    with pytest.raises(InvalidRequest, match="already managed"):
        await accounts("update", "rotate-role/alias")
    assert await accounts.works("app")


async def test_the_first_password_can_stay(accounts):
    await accounts.add("app", "other")
    await accounts.configure(skip_static_role_import_rotation=True)
    response = await accounts.call("update", "static-role/app", username="app", rotation_period="1h")
    assert "the password is unknown" in response.warnings[0]
    with pytest.raises(InvalidRequest, match="the password is unknown"):
        await accounts("read", "static-cred/app")
    assert await accounts.login("app", "first")
    response = await accounts.call("update", "static-role/app", password="wrong")
    assert "does not accept" in response.warnings[0]
    await accounts("update", "static-role/app", password="first")
    assert await accounts.works("app")
    await accounts("update", "static-role/other", username="other", rotation_period="1h", skip_import_rotation=False)
    assert not await accounts.login("other", "first")
    accounts.server.clock.advance(3601)
    await accounts.server.reap()
    assert not await accounts.login("app", "first")
    assert await accounts.works("app")


@pytest.mark.parametrize("imported", ["", "wrong", "first"])
async def test_a_schedule_does_not_stick_on_a_rejected_password(accounts, monkeypatch, imported):
    real, attempts = Directory.set_password, []

    def reject_the_first(directory, username, dn, password):
        attempts.append(password)
        if password == attempts[0]:
            raise DirectoryError("the password is too weak")
        real(directory, username, dn, password)

    await accounts.add("app")
    role = {"username": "app", "rotation_period": "1h", "skip_import_rotation": True, "password": imported}
    await accounts("update", "static-role/app", role)
    monkeypatch.setattr(Directory, "set_password", reject_the_first)
    for _ in range(2):
        accounts.server.clock.advance(3601)
        await accounts.server.reap()
    assert not await accounts.login("app", "first")
    assert await accounts.works("app")


async def test_a_schedule_instead_of_a_period(accounts):
    await accounts.add("app")
    await accounts("update", "static-role/app", username="app", rotation_schedule="0 3 * * *", rotation_window="1h")
    role = await accounts("read", "static-role/app")
    assert (role["rotation_schedule"], role["rotation_window"]) == ("0 3 * * *", 3600)
    ttl = (await accounts("read", "static-cred/app"))["ttl"]
    assert 0 < ttl <= 86400
    before = await accounts("read", "static-cred/app")
    accounts.server.clock.advance(ttl + 3700)  # the server was down for too long
    await accounts.server.reap()
    assert (await accounts("read", "static-cred/app"))["password"] == before["password"]


async def test_changes_only_on_request(accounts):
    await accounts.add("app")
    with pytest.raises(InvalidRequest, match="rotation_period is required"):
        await accounts("update", "static-role/app", username="app")
    await accounts("update", "static-role/app", username="app", rotation_period="1h", disable_automated_rotation=True)
    assert (await accounts("read", "static-cred/app"))["ttl"] == 0
    await accounts("update", "rotate-role/app")
    assert await accounts.works("app")
    assert "next_vault_rotation" not in await accounts("read", "static-role/app")
    await accounts("update", "static-role/app", disable_automated_rotation=False)
    assert (await accounts("read", "static-role/app"))["next_vault_rotation"]


async def test_invalid_requests_are_rejected(accounts):
    await accounts.add("app")
    for settings, problem in (
        ({}, "username is a required field"),
        ({"username": "nobody", "rotation_period": "1h"}, "expected one entry with uid=nobody"),
        ({"username": "*", "rotation_period": "1h"}, "found 0"),
        ({"username": "app", "rotation_period": 2}, "5 seconds or more"),
        ({"username": "app", "dn": accounts.dn("x"), "rotation_period": 60}, "the directory has no entry"),
        ({"username": "manager", "dn": "cn=manager,dc=house,dc=example", "rotation_period": 60}, "rotate-root"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await accounts("update", "static-role/app", settings)
    assert await accounts.login("app", "first")
    await accounts("update", "static-role/app", username="app", dn=accounts.dn("app"), rotation_period=60)
    for settings in ({"username": "other"}, {"dn": "uid=other"}):
        with pytest.raises(InvalidRequest, match="cannot update static account"):
            await accounts("update", "static-role/app", settings)
    for op, path in (("read", "static-cred/none"), ("update", "rotate-role/none")):
        with pytest.raises(InvalidRequest, match="none"):
            await accounts(op, path)


async def test_bind_account_cannot_be_a_role(accounts):
    """Otherwise, the engine would lose its own password. ``binddn`` can be spelled in several ways."""
    await accounts.add("app")
    await accounts.configure(binddn=accounts.dn("app").replace(",", ", "), bindpass="first")
    for settings in ({"username": "app"}, {"username": "x", "dn": accounts.dn("APP")}):
        with pytest.raises(InvalidRequest, match="rotate-root"):
            await accounts("update", "static-role/app", settings, rotation_period="1h")
    with pytest.raises(InvalidRequest, match="rotate-root"):
        await accounts("update", "library/app", service_account_names="app")


@pytest.mark.parametrize("changed", [True, False])
async def test_rotation_with_a_lost_response(accounts, monkeypatch, changed):
    """The role returns a working password whether or not the directory has applied the change."""
    await accounts.add("app")
    await accounts("update", "static-role/app", username="app", rotation_period="1h")
    real = Directory.set_password

    def lost(self, username, dn, new):
        monkeypatch.setattr(Directory, "set_password", real)
        if changed:
            real(self, username, dn, new)
        raise NoResponse("the connection was lost")

    monkeypatch.setattr(Directory, "set_password", lost)
    with pytest.raises(CaveauError, match="did not respond"):
        await accounts("update", "rotate-role/app")
    assert await accounts.works("app")
    await accounts.settled()
    assert await accounts.works("app")


async def test_readers_never_get_an_old_password(accounts, monkeypatch):
    await accounts.add("app")
    await accounts("update", "static-role/app", username="app", rotation_period="1h")
    real, loop, seen = Directory.set_password, asyncio.get_running_loop(), []

    def meanwhile(self, username, dn, new):
        real(self, username, dn, new)
        seen.append(asyncio.run_coroutine_threadsafe(accounts.works("app"), loop).result())

    monkeypatch.setattr(Directory, "set_password", meanwhile)
    await accounts("update", "rotate-role/app")
    assert seen == [True]


@pytest.mark.parametrize(("code", "changed"), [(2, True), (19, False)])
async def test_directory_without_the_password_modify_operation(accounts, monkeypatch, code, changed):
    """The engine falls back to writing the attribute, unless the operation exists and only rejects the password."""

    def refuse(self, *_):
        self._connection.result = {"result": code, "description": "refused", "message": ""}
        return False

    await accounts.add("app")
    monkeypatch.setattr(StandardExtendedOperations, "modify_password", refuse)
    with contextlib.nullcontext() if changed else pytest.raises(CaveauError, match="refused"):
        await accounts("update", "static-role/app", username="app", rotation_period="1h")
    assert await accounts.login("app", "first") != changed


@pytest.fixture
def controller(ldap):
    """The URL of a domain controller."""
    with active_directory(ldap.port, ldap.tls) as url:
        yield url


async def test_active_directory_gets_passwords_in_its_own_form(accounts, controller):
    """Active Directory takes passwords in quotes, as UTF-16, and only over TLS."""
    await accounts.add("app")
    await accounts.configure(schema="ad", url=controller, certificate=accounts.directory.ca)
    await accounts("update", "static-role/app", username="app", rotation_period="1h")
    assert await accounts.works("app")
    response = await accounts.configure(url=accounts.directory.url)
    assert "only over TLS" in response.warnings[0]
    with pytest.raises(InvalidRequest, match="only over TLS"):
        await accounts("update", "rotate-role/app")


async def test_racf_gets_passwords_or_phrases(accounts):
    await accounts.add("app", racfid="APP")
    await accounts.configure(schema="racf", userattr="racfid")
    await accounts("update", "static-role/app", username="APP", rotation_period="1h")
    password = (await accounts("read", "static-cred/app"))["password"]
    assert re.fullmatch("[A-Z][A-Z0-9]{6}[0-9]", password)
    await accounts.configure(credential_type="phrase")
    await accounts("update", "rotate-role/app")
    stored = await accounts.attributes("app")
    assert stored["racfPassword"] == [password]
    assert stored["racfPassPhrase"] == [(await accounts("read", "static-cred/app"))["password"]]
    assert stored["racfAttributes"] == ["noexpired"]


async def test_self_managed_accounts(accounts):
    """No account may change other accounts, so each changes its own password."""
    await accounts.add("app")
    await accounts.server.call("update", "sys/mounts/own", {"type": "ldap"})
    call = accounts.server.call
    await call("update", "own/config", {"url": accounts.directory.url, "self_managed": True})
    role = {"username": "app", "dn": accounts.dn("app"), "rotation_period": "1h"}
    with pytest.raises(InvalidRequest, match="current password"):
        await call("update", "own/static-role/app", role)
    with pytest.raises(InvalidRequest, match="does not accept"):
        await call("update", "own/static-role/app", {**role, "password": "wrong"})
    await call("update", "own/static-role/app", {**role, "password": "first"})
    for _ in range(2):
        password = (await call("read", "own/static-cred/app")).data["password"]
        assert password != "first"
        assert await accounts.login("app", password)
        await call("update", "own/rotate-role/app")
    with pytest.raises(InvalidRequest, match="self-managed"):
        await call("update", "own/library/x", {"service_account_names": "app"})


@pending_cases
@finishing_cases
async def test_a_password_from_before_a_lockdown_does_not_stay(accounts, has_arrived, is_repeated):
    await accounts.add("app")
    await accounts("update", "static-role/app", username="app", rotation_period="24h")
    leaked = await rotate_across(
        lock_down,
        accounts.server,
        "ldap/rotate-role/app",
        (Directory, "set_password"),
        has_arrived=has_arrived,
        is_repeated=is_repeated,
    )
    assert not await accounts.login("app", leaked)
    assert await accounts.works("app")
