"""A passkey that someone has added with a leaked password is worth nothing once that password is replaced."""

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.server.damaging import damage
from caveau.tests.server.identity.accounts import PASSWORD, allow, log_in


async def change(server, **data):
    data |= {"password": PASSWORD, "new_password": "new"}
    return await server.call("update", "auth/userpass/users/ann/change-password", data, server.session)


async def reset(server):
    """The caller may not administer MFA."""
    await server.policy("desk", allow("identity/entity/*", "auth/*", "sys/*"))
    path = f"identity/entity/id/{server.ann}/reset-password"
    return await server.call("update", path, {"password": "new"}, await server.token(["desk"]))


async def overwrite(server):
    await server.call("update", "auth/userpass/users/ann/password", {"password": "new"})


async def recreate(server):
    await server.call("delete", "auth/userpass/users/ann")
    await server.call("update", "auth/userpass/users/ann", {"password": "new"})


@pytest.fixture(autouse=True)
async def _may_change_password(server):
    await server.policy("ann", allow("auth/userpass/users/ann/change-password"))


@pytest.mark.parametrize("replace", [change, reset, overwrite, recreate])
async def test_a_user_without_2fa_loses_their_passkeys(server, replace):
    planted = await server.add_passkey()
    await replace(server)
    with pytest.raises(InvalidRequest):
        await server.passkey_login(planted)
    server.session = await log_in(server, "ann", "new")
    await server.enable_app()
    assert "passkey" not in (await server.password_login("new"))["mfa_requirement"]


@pytest.mark.parametrize("replace", [change, reset, overwrite, recreate])
async def test_the_passkeys_of_a_user_with_2fa_stay_as_second_factors(server, replace):
    device = await server.add_passkey()
    await server.require_passkey(device)
    await replace(server)
    with pytest.raises(InvalidRequest):
        await server.passkey_login(device)
    auth = await server.password_login("new")
    assert not auth["client_token"]
    assert await server.validate_with(auth, device)


async def test_keep_sessions_keeps_the_passkeys(server):
    device = await server.add_passkey()
    await change(server, keep_sessions=True)
    assert (await server.passkey_login(device))["client_token"]


async def test_users_can_add_their_own_passkey_again(server):
    device = await server.add_passkey()
    await change(server)
    await server.add_passkey(device, password="new")
    assert (await server.passkey_login(device))["client_token"]


@pytest.mark.parametrize("replace", [change, overwrite, recreate])
async def test_the_users_other_account_keeps_its_passkeys(server, replace):
    await server.call("update", "sys/auth/other", {"type": "userpass"})
    await server.call("update", "auth/other/users/ann", {"password": PASSWORD})
    accessor = (await server.call("read", "sys/auth")).data["other/"]["accessor"]
    await server.post(
        "identity/entity-alias", server.root, name="ann", mount_accessor=accessor, canonical_id=server.ann
    )
    other = (await server.call("update", "auth/other/login/ann", {"password": PASSWORD}, "")).auth["client_token"]
    device = await server.add_passkey(token=other)
    await replace(server)
    assert (await server.passkey_login(device))["client_token"]


async def test_a_change_reports_the_passkeys_that_damage_has_kept(server):
    await server.add_passkey()
    await damage(server, f"namespaces/root/identity/passkey/{server.ann}")
    assert "passkeys of the user were kept" in (await change(server)).warnings[0]
    assert await log_in(server, "ann", "new")
