"""A password reset and a lost phone name the logins that remain, and what their user still needs."""

from urllib.parse import parse_qs, urlsplit

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.framework.totp import Totp
from caveau.tests.server.identity.accounts import PASSWORD, allow, log_in
from caveau.tests.server.identity.users.test_offboarding import damage

TOTP = "identity/mfa/method/totp"
DESK = allow("identity/entity/*", "auth/*", "sys/policies/*", "sys/locked-users/*")


async def recover(server, action, rules="", **data):
    await server.policy("desk", rules or "# unused")
    token = await server.token(["desk"]) if rules else None
    return await server.call("update", f"identity/entity/id/{server.ann}/{action}", data, token)


def actions(response):
    steps = response.data.get("still_needed", ())
    assert all(step["message"] in response.warnings for step in steps)
    return [step["action"] for step in steps]


async def add_second_account(server):
    await server.call("update", "sys/auth/staff", {"type": "userpass"})
    await server.call("update", "auth/staff/users/ann", {"password": PASSWORD})
    accessor = (await server.call("read", "sys/auth/staff")).data["accessor"]
    alias = {"name": "ann", "mount_accessor": accessor, "canonical_id": server.ann}
    await server.call("update", "identity/entity-alias", alias)


async def use_passkey_for_required_2fa(server):
    await server.call("update", "identity/mfa/require", {"mount_accessor": server.accessor})
    await server.accept((await recover(server, "reset-password")).data)


async def test_an_ordinary_recovery_has_no_warning(server):
    for action in ("lost-phone", "reset-password"):
        assert not (await recover(server, action)).warnings


async def test_a_reset_names_the_account_that_it_has_changed_and_the_others(server):
    await add_second_account(server)
    response = await recover(server, "reset-password", mount="userpass")
    assert response.data["remaining_logins"] == ["ann at auth/staff/"]
    assert "Only the password of ann at auth/userpass/" in response.warnings[0]
    lost = await recover(server, "lost-phone")
    assert lost.data["remaining_logins"] == ["ann at auth/staff/", "ann at auth/userpass/"]


async def test_a_caller_who_may_not_read_the_entity_learns_no_names(server):
    await add_second_account(server)
    rules = allow("identity/entity/id/+/lost-phone", "auth/token/revoke-accessor")
    assert (await recover(server, "lost-phone", rules)).data["remaining_logins"] == ["", ""]


async def test_revoking_ones_own_sessions_names_the_logins_that_it_does_not_reach(server):
    await recover(server, "reset-password", password=PASSWORD)  # This adds the policy for her own account.
    session, revoke = await log_in(server, "ann"), ("update", "identity/self/sessions/revoke", {"all": True})
    assert not (await server.call(*revoke, session)).warnings
    await add_second_account(server)
    assert "ann at auth/staff/" in (await server.call(*revoke, session)).warnings[0]


async def test_a_reset_unbinds_the_passkey_of_a_former_login(server):
    device = await server.add_passkey()
    (alias,) = (await server.call("read", f"identity/entity/id/{server.ann}")).data["aliases"]
    await server.call("delete", f"identity/entity-alias/id/{alias['id']}")
    await add_second_account(server)
    await recover(server, "reset-password")
    link = {"name": "ann", "mount_accessor": server.accessor, "canonical_id": server.ann}
    await server.call("update", "identity/entity-alias", link)
    with pytest.raises((InvalidRequest, PermissionDenied)):
        await server.passkey_login(device)


async def test_removing_the_passkeys_lets_the_user_set_up_another_factor(server):
    await use_passkey_for_required_2fa(server)
    response = await recover(server, "reset-password", remove_passkeys=True)
    assert actions(response) == []
    assert (await server.passkey_login(await server.accept(response.data)))["client_token"]


async def test_a_caller_who_may_remove_only_passkeys_is_told_that_a_hidden_key_remains(server):
    await use_passkey_for_required_2fa(server)
    limit = 'allowed_parameters = { method_id = ["passkey"], entity_id = [] }'
    rules = DESK + f'path "{TOTP}/admin-destroy" {{ capabilities = ["update"] {limit} }}'
    assert actions(await recover(server, "reset-password", rules, remove_passkeys=True)) == ["issue_key"]


async def test_removing_the_passkeys_keeps_the_recovery_codes_and_says_that_one_is_needed(server):
    codes = await server.require_passkey(await server.add_passkey())
    assert actions(await recover(server, "reset-password", remove_passkeys=True, password="new")) == ["recovery_code"]
    assert await server.validate(await server.password_login("new"), authenticator=[codes[0]])


async def test_a_required_passkey_is_replaced_through_an_invitation(server):
    await server.add_passkey()
    await server.call("update", "identity/mfa/require", {"mount_accessor": server.accessor})
    await server.enforce("admins", "passkey")
    lost = await recover(server, "lost-phone")
    assert (set(actions(lost)), lost.data["new_keys"]) == ({"invite"}, [])  # A key would block the invitation.
    assert set(actions(await recover(server, "reset-password", DESK))) == {"invite"}
    reset = await recover(server, "reset-password")
    assert set(actions(reset)) == {"create_passkey"}
    assert (await server.passkey_login(await server.accept(reset.data)))["client_token"]


async def test_a_key_is_issued_only_after_a_required_passkey(server):
    method, _ = await server.assign_app()
    await server.enforce("codes", method)
    await server.enforce("admins", "passkey")
    assert actions(await recover(server, "reset-password")) == ["exempt"]  # She has an app.
    lost = await recover(server, "lost-phone")
    assert (actions(lost), lost.data["new_keys"]) == (["invite", "issue_key"], [])


async def test_a_phone_is_locked_out_even_if_the_caller_may_not_issue_a_key(server):
    method, _ = await server.assign_app()
    await server.enforce("codes", method)
    response = await recover(server, "lost-phone", DESK + allow(f"{TOTP}/admin-destroy"))
    assert (actions(response), response.data["still_needed"][0]["method_id"]) == (["issue_key"], method)
    assert not await server.alive(server.session)


@pytest.mark.parametrize("record", ["passkey-config/current", "staff account"])
async def test_a_lost_phone_gets_a_new_key_despite_damage_that_the_login_does_not_need(server, record):
    method, _ = await server.assign_app()
    await server.enforce("codes", method)
    await add_second_account(server)
    staff = (await server.call("read", "sys/auth/staff")).data["uuid"]
    await damage(server, record.replace("staff account", f"{staff}/user/ann"))
    (key,) = (await recover(server, "lost-phone")).data["new_keys"]
    app = Totp(parse_qs(urlsplit(key["url"]).query)["secret"][0])
    code = app.code(app.counter(server.clock.time()))
    assert await server.validate(await server.password_login(), **{method: [code]})


async def test_a_lost_phone_must_also_be_replaced_at_an_external_provider(server):
    duo = {"secret_key": "s", "integration_key": "i", "api_hostname": "duo.invalid"}
    await server.enforce("duo", (await server.post("identity/mfa/method/duo", server.root, **duo))["method_id"])
    assert actions(await recover(server, "lost-phone")) == ["replace_device"]
    assert actions(await recover(server, "reset-password")) == []


async def test_a_reset_of_a_disabled_user_says_that_the_invitation_will_not_work(server):
    await server.call("update", f"identity/entity/id/{server.ann}", {"disabled": True})
    assert actions(await recover(server, "reset-password")) == ["enable"]


async def test_an_account_without_a_password_needs_a_reset_after_its_passkey_is_gone(server):
    await server.accept((await recover(server, "reset-password")).data)
    await add_second_account(server)
    assert actions(await recover(server, "lost-phone")) == ["set_password"]
