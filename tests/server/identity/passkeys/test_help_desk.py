"""A help desk that manages accounts, but not MFA, cannot replace a user's passkeys."""

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.tests.server.identity.accounts import allow

HELP_DESK = allow("auth/*", "identity/entity*", "identity/user", "sys/policies/*")


@pytest.fixture
async def desk(server):
    await server.policy("desk", HELP_DESK)
    return await server.token(["desk"])


async def test_deleting_the_account_and_resetting_it_keeps_the_required_passkey(server, desk):
    device = await server.add_passkey()
    await server.enforce("strict", "passkey")
    await server.call("delete", "auth/userpass/users/ann", token=desk)
    invitation = await server.post(f"identity/entity/id/{server.ann}/reset-password", desk)
    with pytest.raises(InvalidRequest, match="has a second factor"):
        await server.accept(invitation)
    await server.post("identity/invitation/accept", token=invitation["invitation"]["token"], password="new")
    assert await server.validate_with(await server.password_login("new"), device)


async def test_a_reset_also_unbinds_the_passkeys_of_the_users_other_accounts(server, desk):
    device = await server.add_passkey()
    for mount in ("other", "unused"):  # the alias on "unused" has no account
        await server.call("update", f"sys/auth/{mount}", {"type": "userpass"})
        accessor = (await server.call("read", f"sys/auth/{mount}")).data["accessor"]
        alias = {"name": "ann", "mount_accessor": accessor, "canonical_id": server.ann}
        await server.call("update", "identity/entity-alias", alias)
    await server.post(f"identity/entity/id/{server.ann}/reset-password", desk, mount="other")
    with pytest.raises(InvalidRequest, match="invalid passkey"):
        await server.passkey_login(device)


@pytest.mark.parametrize(("action", "data"), [("reset-password", {"remove_passkeys": True}), ("lost-phone", {})])
async def test_removing_passkeys_needs_the_permission(server, desk, action, data):
    device = await server.add_passkey()
    await server.require_passkey(device)
    with pytest.raises(PermissionDenied, match="admin-destroy"):
        await server.post(f"identity/entity/id/{server.ann}/{action}", desk, **data)
    assert (await server.passkey_login(device))["client_token"]


async def test_lost_phone_reports_that_a_user_has_no_password(server):
    await server.add_passkey()
    lost_phone = f"identity/entity/id/{server.ann}/lost-phone"
    assert "passkey_only" not in await server.post(lost_phone, server.root)
    await server.accept(await server.post(f"identity/entity/id/{server.ann}/reset-password", server.root))
    for _ in range(2):  # The administrator may have lost the first invitation.
        assert (await server.post(lost_phone, server.root))["passkey_only"] is True


async def test_its_invitation_creates_a_required_passkey_only_for_a_new_user(server, desk):
    reset = f"identity/entity/id/{server.ann}/reset-password"
    await server.accept(await server.post(reset, desk))  # nothing is required yet
    await server.post(f"identity/entity/id/{server.ann}/lost-phone", server.root)
    await server.enforce("strict", "passkey")
    with pytest.raises(InvalidRequest, match="an administrator who manages MFA"):
        await server.accept(await server.post(reset, desk))
    device = await server.accept(await server.post("identity/user", desk, name="mia"))
    assert (await server.passkey_login(device))["client_token"]


async def test_a_user_with_only_a_passkey_keeps_their_alias(server, desk):
    await server.add_passkey()
    (alias,) = (await server.call("read", f"identity/entity/id/{server.ann}")).data["aliases"]
    deletion = "delete", f"identity/entity-alias/id/{alias['id']}", {}, desk
    with pytest.raises(PermissionDenied, match="admin-destroy"):
        await server.call(*deletion)
    rule = 'capabilities = ["update"]\nallowed_parameters = { method_id = ["passkey"], entity_id = [] }'
    await server.policy("desk", HELP_DESK + f'path "identity/mfa/method/totp/admin-destroy" {{\n{rule}\n}}')
    await server.call(*deletion)


async def test_a_passkey_cannot_be_merged_into_another_user(server, desk):
    await server.add_passkey()
    target = (await server.post("identity/entity", server.root, name="boss"))["id"]
    await server.policy("desk", HELP_DESK + allow("identity/mfa/method/totp/admin-destroy"))
    with pytest.raises(PermissionDenied, match="admin-generate"):
        await server.post("identity/entity/merge", desk, from_entity_ids=[server.ann], to_entity_id=target)
