"""A login listener limits password guessing, and a stranger cannot use that to lock a user out."""

import asyncio

import pytest
from caveau.auth import userpass
from caveau.common.errors import InvalidCredentials, PermissionDenied, RateLimited, ServiceFailed
from caveau.server.access.logins import listener_lockout
from caveau.tests.server.access.logins.test_lockout import accessor, locked, server_with_ann, tune

STRANGER, PHONE, HOTEL = "203.0.113.1", "198.51.100.1", "192.0.2.1"
MINUTE, DAY = 60, 86400


@pytest.fixture
async def server():
    return await server_with_ann()


async def login(server, address, name="ann", password="right", *, outside=True, **fields):
    path, fields = f"auth/userpass/login/{name}", fields | {"remote_address": address, "login_listener": outside}
    return await server.call("update", path, {"password": password}, "", **fields)


async def fail(server, address, times=5, name="ann", **fields):
    for _ in range(times):
        with pytest.raises(InvalidCredentials):
            await login(server, address, name, "wrong", **fields)


async def assert_blocked(server, address, name="ann", error=PermissionDenied, **fields):
    with pytest.raises(error):
        await login(server, address, name, **fields)


async def fail_from_everywhere(server, name="ann"):
    """Reach the limit for the whole account."""
    await tune(server, lockout_threshold=1)
    for host in range(10):
        await fail(server, f"203.0.113.{host}", 1, name)


async def locked_names(server):
    return [mount["alias_identifiers"] for mount in (await locked(server))["by_namespace"][0]["mount_accessors"]]


@pytest.mark.parametrize("name", ["ann", "nobody"])
async def test_wrong_passwords_block_only_their_own_address(server, name):
    await fail(server, STRANGER, name=name)
    await assert_blocked(server, STRANGER, name.upper())
    await fail(server, PHONE, 1, name)
    await login(server, PHONE)
    await login(server, STRANGER, outside=False)
    server.clock.advance(15 * MINUTE)
    await fail(server, STRANGER, 1, name)


async def test_a_lockout_on_another_listener_does_not_apply(server):
    await fail(server, PHONE, outside=False)
    await login(server, PHONE)
    await assert_blocked(server, PHONE, outside=False)


async def test_a_login_resets_the_count_of_its_address(server):
    for _ in range(2):
        await fail(server, PHONE, 4)
        await login(server, PHONE)


async def test_an_ipv6_network_counts_as_one_address(server):
    for host in range(5):
        await fail(server, f"2001:db8:0:1::{host}", 1)
    await assert_blocked(server, "2001:db8:0:1:ffff::1")
    await login(server, "2001:db8:0:2::1")


async def test_an_address_is_limited_before_its_passwords_are_hashed(server, monkeypatch):
    hashed, verify = [], userpass._verify_password
    monkeypatch.setattr(userpass, "_verify_password", lambda *args: hashed.append(args) or verify(*args))
    guesses = [login(server, STRANGER, f"user{number}") for number in range(40)]
    errors = [type(error) for error in await asyncio.gather(*guesses, return_exceptions=True)]
    assert (errors.count(InvalidCredentials), errors.count(RateLimited)) == (20, 20)
    await assert_blocked(server, STRANGER, error=RateLimited)
    assert len(hashed) == 20
    await login(server, PHONE)
    server.clock.advance(15 * MINUTE)
    await login(server, STRANGER)


async def test_an_outage_of_a_directory_does_not_count_against_an_address(server, monkeypatch):
    async def fail_to_connect(*_):
        raise ServiceFailed("the directory cannot be reached", temporary=True)

    with monkeypatch.context() as patch:
        patch.setattr(userpass, "_verify_password", fail_to_connect)
        for _ in range(21):
            await assert_blocked(server, PHONE, error=ServiceFailed)
    await login(server, PHONE)


async def test_a_household_can_log_in_concurrently(server):
    assert all(response.auth for response in await asyncio.gather(*(login(server, HOTEL) for _ in range(5))))


async def test_a_login_neither_counts_against_its_address_nor_resets_it(server):
    for number in range(20):
        await login(server, STRANGER)
        await fail(server, STRANGER, 1, f"user{number}")
    await assert_blocked(server, STRANGER, error=RateLimited)


async def test_concurrent_guesses_do_not_pass_the_limit_even_if_one_is_right(server):
    guesses = [login(server, STRANGER, password=password) for password in ["wrong"] * 5 + ["right"]]
    errors = [type(error) for error in await asyncio.gather(*guesses, return_exceptions=True)]
    assert errors == [InvalidCredentials] * 5 + [PermissionDenied]


async def test_a_flood_has_a_bounded_share_of_the_hashing(server, monkeypatch):
    await login(server, PHONE)
    verify, may_finish, hashing = userpass._verify_password, asyncio.Event(), []

    async def hold_the_guesses(password, stored):
        if password == "wrong":
            hashing.append(password)
            await may_finish.wait()
        return await verify(password, stored)

    monkeypatch.setattr(userpass, "_verify_password", hold_the_guesses)
    guesses = [asyncio.create_task(login(server, f"203.0.113.{n}", f"user{n}", "wrong")) for n in range(30)]
    await asyncio.wait(guesses, return_when=asyncio.FIRST_COMPLETED)
    assert all(each.auth for each in await asyncio.gather(*(login(server, HOTEL, outside=False) for _ in range(30))))
    assert len(hashing) == 1
    assert (await login(server, PHONE)).auth
    may_finish.set()
    errors = [type(error) for error in await asyncio.gather(*guesses, return_exceptions=True)]
    assert (errors.count(InvalidCredentials), errors.count(RateLimited)) == (24, 6)


@pytest.mark.parametrize("name", ["ann", "nobody"])
async def test_the_limit_for_an_account_blocks_new_addresses_whether_or_not_it_exists(server, name):
    await fail_from_everywhere(server, name)
    await assert_blocked(server, HOTEL, name)
    await login(server, HOTEL, outside=False)
    server.clock.advance(15 * MINUTE)
    await fail(server, HOTEL, 1, name)


async def test_the_limit_for_an_account_spares_its_earlier_addresses_even_after_a_restart(server):
    await server.call("update", "auth/userpass/users/bob", {"password": "right"})
    await login(server, PHONE)
    await login(server, HOTEL, "bob")
    await server.seal()
    await server.unseal()
    await fail_from_everywhere(server)
    await login(server, PHONE)
    await assert_blocked(server, HOTEL)


async def test_only_the_last_twenty_addresses_are_remembered_for_ninety_days(server):
    for host in range(21):
        await login(server, f"198.51.100.{host}")
    server.clock.advance(89 * DAY)
    await fail_from_everywhere(server)
    await assert_blocked(server, "198.51.100.0")
    await login(server, "198.51.100.1")
    server.clock.advance(DAY)
    await fail_from_everywhere(server)
    await assert_blocked(server, "198.51.100.2")
    await login(server, "198.51.100.1")
    server.clock.advance(90 * DAY)
    await server.seal()
    await server.unseal()
    assert not await server.keys_stored("namespaces/root/sys/login-networks/")


async def test_a_stranger_causes_no_writes(server):
    before = await server.plain()
    await fail(server, STRANGER)
    await fail(server, STRANGER, name="nobody")
    assert await server.plain() == before


async def test_locked_users_are_listed_once_and_an_unlock_covers_every_count(server):
    for number in range(15):
        await fail(server, PHONE, 1, f"typo{number}")
    await fail(server, PHONE)
    assert await locked_names(server) == [["ann"]]
    for host in range(9):  # With these, the account has 50 failures.
        await fail(server, f"203.0.113.{host}")
    await assert_blocked(server, HOTEL)
    await fail(server, PHONE, outside=False)
    assert await locked_names(server) == [["ann"]]
    await server.call("update", f"sys/locked-users/{await accessor(server)}/unlock/ann")
    assert await locked_names(server) == []
    await login(server, PHONE)
    await login(server, PHONE, outside=False)


async def test_a_namespace_unlocks_only_its_own_users_and_takes_its_counts_along(server):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "team/auth/userpass/users/ann", {"password": "right"})
    await fail(server, STRANGER)
    await fail(server, STRANGER, namespace="team/")
    await server.call("update", f"team/sys/locked-users/{await accessor(server)}/unlock/ann")
    await assert_blocked(server, STRANGER)
    assert (await locked(server))["total"] == 2
    server.core.current.lockout.drop_namespace(server.tenant.lockout_site)
    assert (await locked(server))["total"] == 1


async def test_a_new_user_does_not_inherit_the_failures_of_the_name(server):
    await fail(server, PHONE, name="bob")
    await fail(server, PHONE, 1, "bob", outside=False)
    await server.call("update", "auth/userpass/users/bob", {"password": "right"})
    await login(server, PHONE, "bob")


async def test_a_flood_of_unknown_names_does_not_displace_the_counts_of_users(server, monkeypatch):
    monkeypatch.setattr(listener_lockout, "MAX_UNKNOWN_NAMES", 2)
    await fail(server, STRANGER)
    await fail(server, PHONE, name="first")
    await fail(server, PHONE, 1, "second")
    await fail(server, PHONE, 1, "first")
    await assert_blocked(server, STRANGER)


async def test_a_failure_that_is_not_the_passwords_does_not_count_against_the_user(server, monkeypatch):
    async def reject(*_):
        raise InvalidCredentials("the second factor was not confirmed", known=True, counts=False)

    with monkeypatch.context() as patch:
        patch.setattr(userpass, "_verify_password", reject)
        await fail(server, PHONE)
    await login(server, PHONE)
