"""Adding and removing passkeys, on the account page and through an invitation."""

from dataclasses import replace

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.server.identity.passkeys import ceremonies
from caveau.tests.server.identity.accounts import PASSWORD, log_in
from caveau.tests.server.identity.passkeys.authenticator import Authenticator
from caveau.tests.server.identity.passkeys.conftest import OWN


async def test_a_token_alone_changes_nothing(server):
    device = await server.add_passkey()
    for route, data in (("options", {}), ("remove", {"id": device.id})):
        with pytest.raises(InvalidRequest, match="password is required"):
            await server.post(f"{OWN}/{route}", server.session, **data)
    options = await server.post(f"{OWN}/challenge", server.session)
    credential = Authenticator().create(options | {"rp": {"id": options["rpId"]}, "user": {"id": ""}})
    with pytest.raises(InvalidRequest, match="challenge has expired"):
        await server.post(f"{OWN}/add", server.session, credential=credential)
    await server.post(f"{OWN}/remove", server.session, id=device.id, password=PASSWORD)
    assert await server.passkeys() == []


async def test_wrong_passwords_lead_to_a_lockout(server):
    for _ in range(5):
        with pytest.raises(InvalidRequest, match="password is wrong"):
            await server.add_passkey(password="guess")
    with pytest.raises(PermissionDenied):
        await server.add_passkey()


async def test_child_tokens_batch_tokens_and_denied_tokens_cannot_add_passkeys(server):
    await server.policy("ann", 'path "auth/token/create" { capabilities = ["update"] }')
    with pytest.raises(InvalidRequest, match="child tokens"):
        await server.add_passkey(token=await server.token(by=server.session))
    await server.call("update", "auth/userpass/users/ann", {"token_type": "batch"})
    with pytest.raises(InvalidRequest, match="batch token"):
        await server.add_passkey(token=await log_in(server, "ann"))
    await server.policy("ann", 'path "identity/mfa/self/*" { capabilities = ["deny"] }')
    with pytest.raises(PermissionDenied):
        await server.add_passkey()


async def test_a_proof_is_good_for_one_passkey_and_one_token(server):
    proof = await server.proof(await server.add_passkey())
    other_session = await log_in(server, "ann")
    with pytest.raises(InvalidRequest, match="challenge has expired"):
        await server.add_passkey(token=other_session, **proof)
    options = await server.post(f"{OWN}/options", server.session, **proof)
    with pytest.raises(InvalidRequest, match="challenge has expired"):
        await server.post(f"{OWN}/add", other_session, credential=Authenticator().create(options))
    await server.post(f"{OWN}/add", server.session, credential=Authenticator().create(options))
    with pytest.raises(InvalidRequest, match="already used"):
        await server.post(f"{OWN}/add", server.session, credential=Authenticator().create(options))
    with pytest.raises(InvalidRequest, match="already used"):
        await server.add_passkey(**proof)


async def test_with_2fa_the_password_is_not_enough(server):
    codes = await server.enable_app()
    with pytest.raises(InvalidRequest, match="current_code is required"):
        await server.add_passkey()
    await server.add_passkey(password=PASSWORD, current_code=codes[0])
    with pytest.raises(InvalidRequest, match="current_code was not accepted"):
        await server.add_passkey(password=PASSWORD, current_code=codes[0])


async def test_an_old_token_and_passkey_give_no_access_after_a_reset(server):
    device = await server.add_passkey()
    options = await server.post(f"{OWN}/options", server.session, password=PASSWORD)
    await server.enforce("strict", "passkey")  # Otherwise, the reset would delete the passkey.
    await server.call("update", "auth/userpass/users/ann/password", {"password": "reset"})
    await server.call("delete", "identity/mfa/login-enforcement/strict")
    with pytest.raises(InvalidRequest, match="password is required"):
        await server.add_passkey(**await server.proof(device))
    with pytest.raises(InvalidRequest, match="challenge has expired"):
        await server.post(f"{OWN}/add", server.session, credential=Authenticator().create(options))


async def test_where_passkeys_are_enforced_a_password_does_not_change_them(server):
    device = await server.add_passkey()
    await server.enforce("strict", "passkey")
    with pytest.raises(InvalidRequest, match="current_passkey is required"):
        await server.add_passkey()
    server.clock.advance(301)
    await server.add_passkey(**await server.proof(device))


async def test_a_token_from_before_a_passkey_enforcement_cannot_create_the_first_passkey(server):
    await server.post("sys/auth/other", server.root, type="userpass")
    other = (await server.call("read", "sys/auth/other")).data["accessor"]
    await server.post("identity/entity-alias", server.root, name="ann", mount_accessor=other, canonical_id=server.ann)
    rule = "identity/mfa/login-enforcement/strict"
    await server.post(rule, server.root, mfa_method_ids="passkey", auth_method_accessors=other)
    with pytest.raises(InvalidRequest, match="log in with the auth method"):
        await server.add_passkey()
    await server.enforce("strict", "passkey")
    server.clock.advance(301)
    with pytest.raises(InvalidRequest, match="log in again"):
        await server.add_passkey()
    await server.call("delete", rule)
    await server.add_passkey()


async def test_a_proof_from_before_2fa_was_turned_on_adds_no_passkey(server):
    options = await server.post(f"{OWN}/options", server.session, password=PASSWORD)
    await server.enable_app()
    with pytest.raises(InvalidRequest, match="challenge has expired"):
        await server.post(f"{OWN}/add", server.session, credential=Authenticator().create(options))


async def test_turning_on_2fa_shows_the_passkeys_and_can_remove_them(server):
    device = await server.add_passkey()
    shown = (await server.post("identity/mfa/self/generate", server.session))["existing_passkeys"]
    assert [(passkey["id"], passkey["name"]) for passkey in shown] == [(device.id, "Phone")]
    with pytest.raises(InvalidRequest, match="password is required"):
        await server.enable_app(remove_passkeys=True)
    await server.enable_app(remove_passkeys=True, password=PASSWORD)
    assert "passkey" not in (await server.password_login())["mfa_requirement"]


@pytest.mark.parametrize("remove", [False, True])
async def test_turning_on_2fa_with_a_passkey_can_remove_the_others(server, remove):
    other, device = await server.add_passkey(), await server.add_passkey()
    result = await server.post(f"{OWN}/require", server.session, remove_passkeys=remove, **await server.proof(device))
    assert [passkey["id"] for passkey in result["existing_passkeys"]] == [other.id, device.id][remove:]


async def test_a_password_reset_shows_the_passkeys_and_can_remove_them(server):
    device, path = await server.add_passkey(), f"identity/entity/id/{server.ann}/reset-password"
    await server.require_passkey(device)
    before = (await server.call("read", f"identity/mfa/status/{server.ann}")).data["existing_passkeys"]
    assert (await server.post(path, server.root, password=PASSWORD))["existing_passkeys"] == before
    assert [passkey["id"] for passkey in before] == [device.id]
    with pytest.raises(InvalidRequest, match="invalid passkey"):  # although the password is the same
        await server.passkey_login(device)
    assert "existing_passkeys" not in await server.post(path, server.root, password=PASSWORD, remove_passkeys=True)
    assert "existing_passkeys" not in (await server.call("read", f"identity/mfa/status/{server.ann}")).data


async def test_passkeys_and_their_names_are_bounded(server, monkeypatch):
    monkeypatch.setattr(ceremonies, "MAX_PASSKEYS", 1)
    first, second = [await server.post(f"{OWN}/options", server.session, password=PASSWORD) for _ in range(2)]
    with pytest.raises(InvalidRequest, match="at most 64"):
        await server.post(f"{OWN}/add", server.session, name="x" * 65, credential=Authenticator().create(first))
    with pytest.raises(InvalidRequest, match="origin"):
        await server.post(
            f"{OWN}/add", server.session, credential=Authenticator().create(first, origin="https://a.example")
        )
    await server.post(f"{OWN}/add", server.session, credential=Authenticator().create(first))
    with pytest.raises(InvalidRequest, match="at most 1 passkeys"):
        await server.post(f"{OWN}/add", server.session, credential=Authenticator().create(second))


async def test_an_invitation_enrolls_one_passkey_that_can_replace_the_password(server):
    invitation = await server.post("identity/user", server.root, name="mia")
    with pytest.raises(InvalidRequest, match="cannot replace a password"):
        await server.accept(invitation, Authenticator(verifies=False))
    device = await server.accept(invitation)
    assert (await server.passkey_login(device))["metadata"] == {"username": "mia"}
    with pytest.raises(InvalidRequest, match="invitation is not valid"):
        await server.accept(invitation)


async def test_an_invitation_creates_no_passkey_for_another_user_of_an_adopted_entity(server):
    invitation = await server.post(f"identity/entity/id/{server.ann}/reset-password", server.root)
    token = invitation["invitation"]["token"]
    credential = Authenticator().create(await server.post("identity/invitation/passkey-options", token=token))
    await server.call("update", "auth/userpass/users/kim", {"password": PASSWORD})
    entities = server.tenant.identity.entities
    entity = await entities.get(server.tenant.store, server.ann)
    adopted = entity.with_alias(replace(entity.aliases[0], id="second", name="kim"))
    await server.tenant.store.run(lambda txn: entities.save(txn, adopted, entity))
    for route, data in (("passkey-options", {}), ("accept", {"credential": credential})):
        with pytest.raises(InvalidRequest, match="as another user"):
            await server.post(f"identity/invitation/{route}", token=token, **data)
    await server.post("identity/invitation/accept", token=token, password="new")
    assert await log_in(server, "ann", "new")


async def test_a_password_reset_and_its_invitation_do_not_bypass_the_second_factor(server):
    device = await server.add_passkey()
    await server.require_passkey(device)
    invitation = await server.post(f"identity/entity/id/{server.ann}/reset-password", server.root)
    with pytest.raises(InvalidRequest, match="has a second factor"):
        await server.accept(invitation)
    with pytest.raises(InvalidRequest, match="invalid passkey"):
        await server.passkey_login(device)
    await server.post("identity/invitation/accept", token=invitation["invitation"]["token"], password="new")
    assert await server.validate_with(await server.password_login("new"), device)


async def test_es256_is_offered_first(server):
    options = await server.post(f"{OWN}/options", server.session, password=PASSWORD)
    assert options["pubKeyCredParams"][0]["alg"] == -7


async def test_a_user_who_chose_only_a_passkey_keeps_one_until_they_get_a_password(server):
    async def passkey_only():
        own = (await server.call("read", OWN, token=token)).data
        status = (await server.call("read", f"identity/mfa/status/{bob['entity_id']}")).data
        return own["passkey_only"], status.get("passkey_only", False)

    bob = await server.post("identity/user", server.root, name="bob")
    phone = await server.accept(bob)
    token = (await server.passkey_login(phone))["client_token"]
    assert await passkey_only() == (True, True)
    with pytest.raises(InvalidRequest, match="only way to log in"):
        await server.post(f"{OWN}/remove", token, id=phone.id, **await server.proof(phone, token))
    laptop = await server.add_passkey(token=token, **await server.proof(phone, token))
    await server.post(f"{OWN}/remove", token, id=phone.id, **await server.proof(laptop, token))

    await server.post("sys/auth/other", server.root, type="userpass")
    accessor = (await server.call("read", "sys/auth")).data["other/"]["accessor"]
    alias = {"name": "bob", "mount_accessor": accessor, "canonical_id": bob["entity_id"]}
    await server.post("identity/entity-alias", server.root, **alias)
    assert await passkey_only() == (True, False)
    await server.post("auth/userpass/users/bob/password", server.root, password=PASSWORD)
    assert await passkey_only() == (False, False)


async def test_an_invited_user_may_choose_both_a_passkey_and_a_password(server):
    token = (await server.post("identity/user", server.root, name="bob"))["invitation"]["token"]
    credential = Authenticator().create(await server.post("identity/invitation/passkey-options", token=token))
    await server.post("identity/invitation/accept", token=token, credential=credential, password=PASSWORD)
    assert not (await server.call("read", OWN, token=await log_in(server, "bob"))).data["passkey_only"]


async def test_a_user_who_has_only_a_passkey_proves_it_to_add_an_app(server):
    phone = await server.accept(await server.post("identity/user", server.root, name="bob"))
    server.session = (await server.passkey_login(phone))["client_token"]
    with pytest.raises(InvalidRequest, match="current_passkey is required"):
        await server.enable_app()
    assert await server.enable_app(**await server.proof(phone))
