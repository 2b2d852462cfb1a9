"""Changes to passkeys that are rejected, and logins during which a passkey or a challenge stops being valid."""

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.accounts import PASSWORD
from caveau.tests.server.identity.passkeys.authenticator import Authenticator, encode
from caveau.tests.server.identity.passkeys.conftest import OWN
from caveau.tests.server.interleaving import run_after


async def test_a_server_without_origins_offers_no_passkey_login():
    server = await Server().start()
    with pytest.raises(InvalidRequest, match="passkeys are not"):
        await server.call("update", "identity/passkey/challenge", token="")
    await server.core.stop()


@pytest.mark.parametrize(("action", "problem"), [
    ("challenge", "you have no passkey$"),
    ("remove", "you have no passkey with this ID"),
    ("require", "current_passkey is required"),
])  # fmt: skip
async def test_a_user_without_a_passkey_cannot_use_one(server, action, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await server.post(f"{OWN}/{action}", server.session)


async def test_a_passkey_is_registered_only_once(server):
    device = await server.add_passkey()
    with pytest.raises(InvalidRequest, match="already registered"):
        await server.add_passkey(device, **await server.proof(device), password=PASSWORD)
    assert len(await server.passkeys()) == 1


async def test_the_length_of_a_credential_id_is_limited(server):
    device = Authenticator()
    device.raw_id = bytes(1024)
    device.id = encode(device.raw_id)
    with pytest.raises(InvalidRequest, match="the credential ID has an invalid length"):
        await server.add_passkey(device)


async def test_two_factor_authentication_is_not_turned_on_twice(server):
    device = await server.add_passkey()
    await server.require_passkey(device)
    with pytest.raises(InvalidRequest, match="already on"):
        await server.require_passkey(device)


async def test_setting_up_an_app_does_not_remove_passkeys_that_an_enforcement_needs(server):
    await server.add_passkey()
    await server.enforce("passkeys", "passkey")
    with pytest.raises(InvalidRequest, match="your passkeys are your only second factor"):
        await server.enable_app(remove_passkeys=True)
    assert len(await server.passkeys()) == 1


async def test_a_passkey_that_is_removed_during_a_login_does_not_complete_it(server, monkeypatch):
    device = await server.add_passkey()
    await server.enforce("passkeys", "passkey")
    auth = await server.password_login()
    run_after(
        monkeypatch, server.tenant.mfa_logins, "_verify_enforcements",
        lambda: server.post(f"identity/entity/id/{server.ann}/lost-phone", server.root),
    )  # fmt: skip
    with pytest.raises(PermissionDenied, match="the passkey has been removed"):
        await server.validate_with(auth, device)


async def test_a_challenge_that_expires_while_it_is_used_cannot_be_used_again(server, monkeypatch):
    challenges = server.tenant.ceremonies._challenges
    challenge, is_valid = challenges.issue("login"), challenges.is_valid

    def expire_after_the_check(*arguments):
        result = is_valid(*arguments)
        server.clock.advance(3600)
        return result

    monkeypatch.setattr(challenges, "is_valid", expire_after_the_check)
    assert challenges.use(challenge, "login", "first")
    server.clock.advance(-3600)  # Not even a clock that is set back revives it.
    assert not challenges.use(challenge, "login", "second")
