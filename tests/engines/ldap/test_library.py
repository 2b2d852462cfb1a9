"""Tests for checking service accounts of a real directory out and in."""

import asyncio

import pytest
from caveau.common.errors import CaveauError, InvalidRequest, NotFound
from caveau.engines.ldap.directory import Directory
from caveau.framework.clients.ldap.connection import DirectoryError
from caveau.tests.server.leaking import finishing_cases, lock_down, pending_cases, rotate_across

LIBRARY_POLICY = 'path "ldap/library/*" { capabilities = ["read", "update"] }'


@pytest.fixture
async def library(accounts):
    await accounts.add("one", "two")
    await accounts("update", "library/team/ops", service_account_names=["one", "two"], ttl="1h", max_ttl="2h")
    await accounts.server.policy("lend", LIBRARY_POLICY)
    return accounts


async def status(library):
    return {name: state["available"] for name, state in (await library("read", "library/team/ops/status")).items()}


async def test_each_client_gets_another_account(library):
    assert await library("list", "library") == {"keys": ["team/"]}
    checked_out = await asyncio.gather(*(library("update", "library/team/ops/check-out") for _ in range(2)))
    assert {creds["service_account_name"] for creds in checked_out} == {"one", "two"}
    for creds in checked_out:
        assert await library.login(creds["service_account_name"], creds["password"])
    with pytest.raises(InvalidRequest, match="No service accounts available"):
        await library("update", "library/team/ops/check-out")
    await library("update", "library/team/ops/check-in", service_account_names="one")
    assert await status(library) == {"one": True, "two": False}
    again = await library("update", "library/team/ops/check-out")
    assert again["password"] not in [creds["password"] for creds in checked_out]
    assert not await library.login(
        "one", next(e["password"] for e in checked_out if e["service_account_name"] == "one")
    )


async def test_account_is_checked_in_when_its_lease_expires(library):
    response = await library.call("update", "library/team/ops/check-out", ttl=60)
    assert response.lease_duration <= 60 or response.lease is None
    library.server.clock.advance(61)
    await library.server.reap()
    assert await status(library) == {"one": True, "two": True}
    assert not await library.login("one", response.data["password"])


async def test_stale_lease_does_not_affect_the_next_borrower(library):
    first = await library.call("update", "library/team/ops/check-out")
    await library("update", "library/team/ops/check-in")
    second = await library("update", "library/team/ops/check-out")
    assert second["service_account_name"] == first.data["service_account_name"]
    with pytest.raises(InvalidRequest, match="already checked in"):
        await library.server.call("update", "sys/leases/renew", {"lease_id": first.lease_id})
    await library.end(first.lease_id)
    assert await library.login(second["service_account_name"], second["password"])


async def test_only_the_borrower_checks_in(library):
    ann, bob = await library.server.token(["lend"]), await library.server.token(["lend"])
    call = library.server.call
    checked_out = await call("update", "ldap/library/team/ops/check-out", token=ann)
    name = {"service_account_names": checked_out.data["service_account_name"]}
    with pytest.raises(InvalidRequest, match="wasn't checked out by the caller"):
        await call("update", "ldap/library/team/ops/check-in", name, token=bob)
    assert (await call("update", "ldap/library/team/ops/check-in", token=bob)).data == {"check_ins": []}
    assert (await call("update", "ldap/library/team/ops/check-in", name, token=ann)).data["check_ins"] == ["one"]
    await call("update", "ldap/library/team/ops/check-out", token=ann)
    assert (await library("update", "library/manage/team/ops/check-in"))["check_ins"] == ["one"]
    await call("update", "ldap/library/team/ops/check-out", token=ann)
    await library("update", "library/team/ops", disable_check_in_enforcement=True)
    assert (await call("update", "ldap/library/team/ops/check-in", token=bob)).data["check_ins"] == ["one"]


async def test_changes_of_a_set(library):
    await library.add("three")
    await library("update", "library/team/ops/check-out")
    for op, settings in (("update", {"service_account_names": "two"}), ("delete", {})):
        with pytest.raises(InvalidRequest, match="currently checked out"):
            await library(op, "library/team/ops", settings)
    await library("update", "library/team/ops", service_account_names="one,three")
    assert await status(library) == {"one": False, "three": True}
    await library("update", "library/other", service_account_names="two")
    await library("update", "library/team/ops/check-in")
    await library("delete", "library/team/ops")
    with pytest.raises(NotFound):
        await library("read", "library/team/ops")
    await library("update", "library/other", service_account_names=["one", "two"])


async def test_an_account_under_another_name(library):
    """The directory ignores case and some spaces, and a static role can name any DN."""
    await library.add("b 1")
    for name in ("b 1", "b  1"):
        with pytest.raises(InvalidRequest, match="twice"):
            await library("update", "library/new", service_account_names=["b 1", "b  1"])
        await library("update", "library/new", service_account_names=[name])
        for other in ("b 1", "B  1", "b   1"):
            with pytest.raises(InvalidRequest, match=r"already managed .* library/new"):
                await library("update", "library/other", service_account_names=[other])
        with pytest.raises(InvalidRequest, match=r"already managed .* library/new"):
            await library("update", "static-role/x", username="x", dn=library.dn("B 1"), rotation_period="1h")
        await library("delete", "library/new")
    await library("update", "static-role/x", username="x", dn=library.dn("b 1"), rotation_period="1h")
    with pytest.raises(InvalidRequest, match=r"already managed .* static-role/x"):
        await library("update", "library/new", service_account_names="b 1")


async def test_invalid_requests_are_rejected(library):
    for settings, problem in (
        ({}, "must be provided"),
        ({"service_account_names": "one"}, "already managed"),
        ({"service_account_names": "nobody"}, "expected one entry"),
        ({"service_account_names": "x,X"}, "twice"),
        ({"service_account_names": "x", "ttl": 7200, "max_ttl": 3600}, "may not be less than ttl"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await library("update", "library/new", settings)
    with pytest.raises(InvalidRequest, match='cannot begin with "manage/"'):
        await library("update", "library/manage/new", service_account_names="two")
    with pytest.raises(InvalidRequest, match="is not in the set"):
        await library("update", "library/team/ops/check-in", service_account_names="three")


async def test_a_directory_that_refuses_new_passwords(library, monkeypatch):
    await library.add("three", "four")
    real = Directory.set_password

    def refuse(self, username, dn, new):
        if username in refused:
            raise DirectoryError("insufficientAccessRights")
        real(self, username, dn, new)

    monkeypatch.setattr(Directory, "set_password", refuse)
    refused = {"three", "four"}  # The scheduler may try the second account before the set is removed again.
    with pytest.raises(CaveauError, match="insufficientAccessRights"):
        await library("update", "library/new", service_account_names=["three", "four"])
    with pytest.raises(NotFound):
        await library("read", "library/new")
    refused = {"four"}
    response = await library.call("update", "library/new", service_account_names=["three", "four"])
    assert "four is not available" in response.warnings[0]
    refused = set()
    library.server.clock.advance(61)
    await library.server.reap()
    assert all(state["available"] for state in (await library("read", "library/new/status")).values())


@pending_cases
@finishing_cases
async def test_a_password_from_before_a_lockdown_does_not_stay(library, has_arrived, is_repeated):
    name = (await library("update", "library/team/ops/check-out"))["service_account_name"]
    path = "ldap/library/manage/team/ops/check-in"
    leaked = await rotate_across(
        lock_down, library.server, path, (Directory, "set_password"), has_arrived=has_arrived, is_repeated=is_repeated
    )
    assert not await library.login(name, leaked)
    assert await library.login(name, (await library("update", "library/team/ops/check-out"))["password"])
