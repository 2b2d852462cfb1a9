"""Creating users, resetting their passwords, and invitations."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.accounts import add_user, allow, log_in


@pytest.fixture
async def server():
    server = await Server().start()
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    yield server
    await server.core.stop()


async def create(server, name, token=None, **data):
    return (await server.call("update", "identity/user", {"name": name, **data}, token)).data


async def invitation(server, action, token, namespace="", **data):
    path = f"{namespace}identity/invitation/{action}"
    return (await server.call("update", path, {"token": token, **data}, "")).data


async def test_an_invited_user_chooses_a_password_and_manages_the_account(server):
    group = (await server.call("update", "identity/group", {"name": "family"})).data["id"]
    user = await create(server, "Mia", policies=["kids"], group_ids=[group])
    token = user["invitation"]["token"]
    assert (await invitation(server, "lookup", token))["username"] == "mia"
    with pytest.raises(InvalidRequest, match="72 bytes"):  # a rejected password does not use up the invitation
        await invitation(server, "accept", token, password="x" * 100)
    await invitation(server, "accept", token, password="only Mia knows")
    with pytest.raises(InvalidRequest, match="not valid"):
        await invitation(server, "accept", token, password="a second time")

    session = await log_in(server, "mia", "only Mia knows")
    entity = (await server.call("read", f"identity/entity/id/{user['entity_id']}", token=session)).data
    assert (entity["name"], entity["policies"], entity["group_ids"]) == ("Mia", ("kids", "userpass-own-login"), [group])
    assert (await server.call("read", "identity/self/sessions", token=session)).data["total"] == 1
    change = {"password": "only Mia knows", "new_password": "another"}
    await server.call("update", "auth/userpass/users/mia/change-password", change, session)


async def test_the_name_and_email_address_are_stored_where_applications_get_them(server):
    await create(server, "mia", full_name="Mia Hall", email=" mia@example.com ")
    await create(server, "tom")
    mia, tom = [(await server.call("read", f"identity/entity/name/{name}")).data for name in ("mia", "tom")]
    assert (mia["metadata"], tom["metadata"]) == ({"name": "Mia Hall", "email": "mia@example.com"}, None)


async def test_a_caller_who_may_not_set_metadata_cannot_give_a_new_user_an_email_address(server):
    limit = 'path "identity/entity" { capabilities = ["update"] denied_parameters = { metadata = [] } }'
    await server.policy("desk", allow("*") + limit)
    desk = await server.token(["desk"])
    with pytest.raises(PermissionDenied):
        await create(server, "mia", desk, email="admin@example.com")
    await create(server, "mia", desk)


async def test_disabling_oneself_works_as_in_vault_but_explains_the_way_back(server):
    ann, bob = await add_user(server, "ann", allow("*"), token_no_default_policy=True), await add_user(server, "bob")
    session = await log_in(server, "ann")
    assert not (await server.call("update", f"identity/entity/id/{bob}", {"disabled": True}, session)).warnings
    (warning,) = (await server.call("update", f"identity/entity/id/{ann}", {"disabled": True}, session)).warnings
    assert "caveau setup -new-password" in warning


async def test_an_invitation_for_another_user_cannot_be_forged(server):
    ann, mallory = await create(server, "ann"), await create(server, "mallory", password="known")
    session = await log_in(server, "mallory", "known")
    wrapped = await server.call("update", "sys/wrapping/wrap", {"name": "ann"}, session, wrap_ttl=60)
    eve_token = (await create(server, "eve"))["invitation"]["token"]
    spliced = f"{ann['entity_id']}.{eve_token.rpartition('.')[2]}"
    for forged in (wrapped.wrap_info.token, spliced, f"{ann['entity_id']}.", "", "../entity/x.y", "\ud800.x"):
        with pytest.raises(InvalidRequest, match="not valid"):
            await invitation(server, "lookup", forged)
    await server.policy("identity", allow("identity/*", "sys/policies/*"))
    path = f"identity/entity/id/{ann['entity_id']}/reset-password"
    with pytest.raises(PermissionDenied, match="auth/userpass/users/ann"):
        await server.call("update", path, token=await server.token(["identity"]))
    assert mallory["invitation"] is None


@pytest.mark.parametrize("event", ["expired", "withdrawn", "replaced", "reset", "rewritten", "disabled", "offboarded"])
async def test_what_invalidates_an_invitation(server, event):
    user = await create(server, "mia")
    entity = f"identity/entity/id/{user['entity_id']}"
    expected = {"expire_time": user["invitation"]["expire_time"], "mount": "userpass/", "username": "mia"}
    assert (await server.call("read", f"{entity}/invitation")).data == expected | {"namespace": ""}
    if event == "expired":
        server.clock.advance(7 * 86_400)
    else:
        await server.call(
            *{
                "withdrawn": ("delete", f"{entity}/invitation"),
                "replaced": ("update", f"{entity}/reset-password"),
                "reset": ("update", f"{entity}/reset-password", {"password": "temporary"}),
                "rewritten": ("update", "auth/userpass/users/mia/password", {"password": "by Terraform"}),
                "disabled": ("update", entity, {"disabled": True}),
                "offboarded": ("update", f"{entity}/offboard"),
            }[event]
        )
    with pytest.raises(InvalidRequest, match="this invitation"):
        await invitation(server, "accept", user["invitation"]["token"], password="too late")
    if event != "replaced":  # The reset has created another invitation.
        with pytest.raises(NotFound):
            await server.call("read", f"{entity}/invitation")


async def test_a_name_that_userpass_cannot_store_is_explained(server):
    with pytest.raises(InvalidRequest, match="letters without accents, digits, dots or hyphens"):
        await create(server, "mia@example.com")
    assert (await create(server, "mia.hall-2"))["username"] == "mia.hall-2"


async def test_a_failed_step_creates_nothing(server):
    await server.policy("no-groups", allow("identity/user", "identity/entity*", "auth/userpass/*", "sys/policies/*"))
    token, before = await server.token(["no-groups"]), await server.keys_stored()
    with pytest.raises(PermissionDenied, match="identity/group/id/family"):
        await create(server, "mia", token, group_ids=["family"])
    assert await server.keys_stored() == before


async def test_names_that_are_taken_or_invalid(server):
    await add_user(server, "ann")
    with pytest.raises(InvalidRequest, match="a user named ann already exists"):
        await create(server, "Ann")
    await server.call("delete", "auth/userpass/users/ann")
    with pytest.raises(InvalidRequest, match="an entity named Ann already exists"):
        await create(server, "Ann")
    entity = (await server.call("read", "identity/entity/name/ann")).data["id"]
    await server.call("update", f"identity/entity/id/{entity}", {"name": "former"})
    with pytest.raises(InvalidRequest, match="still has the alias"):
        await create(server, "ann")
    for name in ("", "ann/password", 'a"b', "ann ", "a" * 129):
        with pytest.raises(InvalidRequest, match="name must have"):
            await create(server, name)


async def test_the_mount_path_never_becomes_policy_syntax(server):
    await server.call("update", "sys/auth/+", {"type": "userpass"})
    with pytest.raises(InvalidRequest, match="meaning in policies"):
        await create(server, "mia", mount="+")


async def test_a_changed_policy_of_the_same_name_is_not_assigned(server):
    await server.policy("userpass-own-login", allow("*"))
    await create(server, "mia", password="temporary")
    assert (await server.call("read", "identity/entity/name/mia")).data["policies"] == ("userpass-own-login-2",)


async def test_a_reset_revokes_the_sessions_and_unlocks_the_user(server):
    ann = await add_user(server, "ann")
    session = await log_in(server, "Ann")
    for _ in range(5):
        with pytest.raises(InvalidRequest):
            await log_in(server, "ann", "forgotten")
    await server.call("update", f"identity/entity/id/{ann}/reset-password", {"password": "temporary"})
    assert not await server.alive(session)
    login = await server.call("update", "auth/userpass/login/ann", {"password": "temporary"}, "")
    assert login.data == {"must_change_password": True}
    assert login.auth["identity_policies"] == ("ann", "userpass-own-login")
    with pytest.raises(NotFound):
        await server.call("update", "identity/entity/id/unknown/reset-password")


async def test_an_invitation_names_its_namespace(server):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/auth/people", {"type": "userpass"})
    token = (await server.call("update", "team/identity/user", {"name": "ann"})).data["invitation"]["token"]
    with pytest.raises(InvalidRequest, match="not valid"):
        await invitation(server, "lookup", token)
    account = await invitation(server, "accept", token, "team/", password="chosen")
    assert (account["namespace"], account["mount"], account["username"]) == ("team/", "people/", "ann")


async def test_an_invitation_obeys_the_addresses_of_its_account(server):
    token = (await create(server, "mia"))["invitation"]["token"]
    await server.call("update", "auth/userpass/users/mia", {"token_bound_cidrs": "192.0.2.0/24"})
    with pytest.raises(InvalidRequest, match="not allow logins from your address"):
        await invitation(server, "accept", token, password="only Mia knows")


async def test_a_new_user_cannot_have_both_a_password_and_a_hash(server):
    with pytest.raises(InvalidRequest, match="only one of"):
        await create(server, "mia", password="a password", password_hash="a hash")
