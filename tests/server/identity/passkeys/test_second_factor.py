"""Passkeys in login MFA."""

import jwt
import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.tests.server.identity.accounts import PASSWORD, add_user, log_in
from caveau.tests.server.identity.passkeys.authenticator import Authenticator, encode
from caveau.tests.server.identity.passkeys.conftest import OWN
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat


def methods(auth):
    (constraint,) = auth["mfa_requirement"]["mfa_constraints"].values()
    return constraint["any"]


async def test_a_passkey_is_required_after_the_password_only_if_the_user_chooses_that(server):
    device = await server.add_passkey()
    assert (await server.password_login())["client_token"]
    codes = await server.require_passkey(device)
    login = await server.password_login()
    assert methods(login)[0]["recovery_codes_only"]
    with pytest.raises(PermissionDenied, match="your second factor is a passkey"):
        await server.validate(login, authenticator=["123456"])
    assert await server.validate_with(login, device)
    assert await server.validate(await server.password_login(), authenticator=[codes[0]])
    assert (await server.passkey_login(device))["client_token"]

    with pytest.raises(InvalidRequest, match="only second factor"):
        await server.post(f"{OWN}/remove", server.session, id=device.id, **await server.proof(device))
    await server.post("identity/mfa/self/disable", server.session, **await server.proof(device))
    assert (await server.password_login())["client_token"]


async def test_a_passkey_is_an_alternative_to_the_app_and_clients_still_see_one_method(server):
    device = await server.add_passkey(Authenticator(verifies=False))
    await server.enable_app()
    login = await server.password_login()
    assert [(method["type"], "recovery_codes_only" in method) for method in methods(login)] == [("totp", False)]
    assert await server.validate_with(login, device)


async def test_the_status_names_the_users_whose_only_second_factor_is_a_passkey(server):
    async def is_named():
        statuses = (await server.call("list", "identity/mfa/status")).data["key_info"]
        return any(status.get("needs_passkey") for status in statuses.values())

    device = await server.add_passkey()
    assert not await is_named()
    await server.require_passkey(device)
    assert await is_named()


async def test_only_the_users_own_signature_for_this_login_is_accepted(server):
    device = await server.add_passkey()
    await server.require_passkey(device)
    await add_user(server, "bob")
    bobs_device = await server.add_passkey(token=await log_in(server, "bob"))
    first, second = await server.password_login(), await server.password_login()
    with pytest.raises(PermissionDenied, match="not registered"):
        await server.validate_with(first, bobs_device)
    signed = device.sign(first["mfa_requirement"]["passkey"]["options"])
    with pytest.raises(PermissionDenied, match="challenge"):
        await server.validate(second, passkey=[signed])
    assert await server.validate(first, passkey=[signed])
    with pytest.raises(InvalidRequest, match="invalid request ID"):
        await server.validate(first, passkey=[signed])


async def test_the_user_handle_must_be_absent_or_the_users_own(server):
    device = await server.add_passkey()
    await server.require_passkey(device)
    target = (await server.post("identity/entity", server.root, name="target"))["id"]
    await server.post("identity/entity/merge", server.root, from_entity_ids=[server.ann], to_entity_id=target)
    assert await server.validate_with(await server.password_login(), device)
    for handle in ((await add_user(server, "bob")).encode(), b"\xff"):
        device.user_handle = encode(handle)
        with pytest.raises(PermissionDenied, match="not registered"):
            await server.validate_with(await server.password_login(), device)
    device.user_handle = None
    assert await server.validate_with(await server.password_login(), device)


async def test_a_passkey_does_not_satisfy_an_enforcement_that_does_not_list_it(server):
    device = await server.add_passkey()
    await server.require_passkey(device)
    method, code = await server.assign_app()
    await server.enforce("issued", method)
    login = await server.passkey_login(device)
    assert not login["client_token"]
    assert "passkey" not in login["mfa_requirement"]
    with pytest.raises(PermissionDenied, match="enforcement issued"):
        await server.validate_with(await server.password_login(), device)
    assert await server.validate(login, **{method: [code]})
    await server.enforce("issued", method, "passkey")
    assert (await server.passkey_login(device))["client_token"]


async def test_an_administrator_can_require_passkeys_and_invite_users_to_create_one(server):
    await server.enforce("strict", "passkey")
    login = await server.password_login()
    assert methods(login) == [{"type": "passkey", "id": "passkey"}]
    with pytest.raises(PermissionDenied, match="this login requires a passkey"):
        await server.validate(login, passkey=[])
    device = await server.accept(await server.post(f"identity/entity/id/{server.ann}/reset-password", server.root))
    assert (await server.passkey_login(device))["client_token"]


async def test_where_2fa_is_required_a_passkey_prevents_enrolling_an_app_with_the_password(server):
    device = await server.add_passkey()
    await server.post("identity/mfa/require", server.root, mount_accessor=server.accessor)
    login = await server.password_login()
    ids = {"mfa_request_id": login["mfa_requirement"]["mfa_request_id"], "mfa_method_id": methods(login)[0]["id"]}
    with pytest.raises(PermissionDenied, match="self-enrollment"):
        await server.post("identity/mfa/login-enrollment", **ids)
    with pytest.raises(InvalidRequest, match="current_passkey is required"):
        await server.enable_app()
    assert await server.validate_with(login, device)
    assert await server.enable_app(**await server.proof(device))


@pytest.mark.parametrize("required", [False, True])
async def test_the_second_factor_stays_required_where_passkeys_are_unknown(server, required):
    """An earlier release does not read passkeys. Deleting them from the store shows what it sees."""
    device = await server.add_passkey()
    if required:
        await server.post("identity/mfa/require", server.root, mount_accessor=server.accessor)
        await server.passkey_login(device)
    else:
        await server.require_passkey(device)
    await server.tenant.store.change({f"{server.tenant.namespace.prefix}identity/passkey/{server.ann}": None})
    login = await server.password_login()
    assert not login["client_token"]
    assert "passkey" not in login["mfa_requirement"]
    assert "self_enrollment_enabled" not in methods(login)[0]


async def test_lost_phone_lets_the_user_start_again_with_the_password(server):
    device = await server.add_passkey()
    await server.require_passkey(device)
    pending = await server.password_login()
    assert (await server.post(f"identity/entity/id/{server.ann}/lost-phone", server.root))["new_keys"] == []
    with pytest.raises(InvalidRequest, match="invalid request ID"):
        await server.validate_with(pending, device)
    assert await server.passkeys(await log_in(server, "ann", PASSWORD)) == []


async def test_for_other_auth_methods_a_passkey_is_only_a_second_factor(server):
    key = ec.generate_private_key(ec.SECP256R1())
    public_key = key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    await server.post("sys/auth/jwt", server.root, type="jwt")
    await server.post("auth/jwt/config", server.root, jwt_validation_pubkeys=[public_key], default_role="all")
    await server.post("auth/jwt/role/all", server.root, role_type="jwt", user_claim="sub", bound_subject="eve")
    signed = jwt.encode(
        {"sub": "eve", "nbf": int(server.clock.time()), "exp": int(server.clock.time()) + 3600}, key, "ES256"
    )

    async def jwt_login():
        return (await server.call("update", "auth/jwt/login", {"jwt": signed}, "")).auth

    old_token = (await jwt_login())["client_token"]
    with pytest.raises(InvalidRequest, match="not used for logins through auth/jwt/"):
        await server.add_passkey(token=old_token)
    server.clock.advance(301)
    new_token = (await jwt_login())["client_token"]
    accessor = (await server.call("read", "sys/auth")).data["jwt/"]["accessor"]
    await server.post("identity/mfa/require", server.root, mount_accessor=accessor)
    with pytest.raises(InvalidRequest, match="log in again"):
        await server.add_passkey(token=old_token)
    device = await server.add_passkey(token=new_token)
    assert await server.validate_with(await jwt_login(), device)
    with pytest.raises(InvalidRequest, match="invalid passkey"):
        await server.passkey_login(device)


async def test_required_2fa_does_not_let_a_passkey_replace_the_code_of_another_enforcement(server):
    await server.post("identity/mfa/require", server.root, mount_accessor=server.accessor)
    codes = await server.enable_app()
    rules = "identity/mfa/login-enforcement"
    (method,) = (await server.call("read", f"{rules}/two-factor-required")).data["mfa_method_ids"]
    await server.post(
        f"{rules}/codes", server.root, mfa_method_ids=method, auth_method_types="userpass", with_key_only=True
    )
    assert len((await server.password_login())["mfa_requirement"]["mfa_constraints"]) == 1  # as Vault's CLI needs
    device = await server.add_passkey(password=PASSWORD, current_code=codes[0])
    auth = await server.passkey_login(device)
    assert not auth["client_token"]
    assert await server.validate(auth, **{method: [codes[1]]})
