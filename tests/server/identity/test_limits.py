"""Invalid requests to the identity routes, and users with unusual logins or many leases."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.server.identity.store import store
from caveau.server.identity.users import offboarding
from caveau.server.identity.users import routes as users
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.accounts import add_user, allow, log_in
from caveau.tests.server.leasing import issue_lease


async def add_alias(server, entity, name, mount):
    accessor = (await server.call("read", "sys/auth")).data[f"{mount}/"]["accessor"]
    alias = {"name": name, "mount_accessor": accessor, "canonical_id": entity}
    return (await server.call("update", "identity/entity-alias", alias)).data["id"]


async def test_an_alias_cannot_be_moved_to_an_entity_that_does_not_exist(server):
    alias = await add_alias(server, await server.entity("ann"), "ann", "one")
    with pytest.raises(InvalidRequest, match="not associated with an entity"):
        await server.write(f"entity-alias/id/{alias}", canonical_id="unknown")


async def test_a_batch_deletion_needs_ids(server):
    with pytest.raises(InvalidRequest, match="missing entity ids"):
        await server.write("entity/batch-delete")


@pytest.mark.parametrize(("settings", "problem"), [
    ({"group_ids": [str(number) for number in range(101)]}, "more than 100 entries"),
    ({"group_ids": ["unknown"]}, 'group with ID "unknown" does not exist'),
    ({"mount": "one"}, "no matching userpass mount"),
])  # fmt: skip
async def test_a_user_with_invalid_settings_is_not_created(server, settings, problem):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    with pytest.raises(InvalidRequest, match=problem):
        await server.write("user", name="ann", **settings)
    with pytest.raises(NotFound):
        await server.read("entity/name/ann")


async def test_a_user_is_not_created_if_other_policies_have_all_names_for_the_own_login_policy(server, monkeypatch):
    monkeypatch.setattr(users, "_MAX_POLICY_NAME_ATTEMPTS", 3)
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    for name in ("userpass-own-login", "userpass-own-login-2"):
        await server.policy(name, allow("*"))
    with pytest.raises(InvalidRequest, match="are all used by other policies"):
        await server.write("user", name="ann")


async def test_no_password_is_reset_for_an_alias_that_is_not_a_username(server):
    await add_user(server, "ann")
    await add_alias(server, entity := await server.entity("other"), "ann/password", "userpass")
    with pytest.raises(InvalidRequest, match="not a valid username"):
        await server.write(f"entity/id/{entity}/reset-password", password="new")


async def test_the_password_of_a_user_with_a_login_at_a_disabled_auth_method_can_be_reset():
    server = await Server(keep_deleted_for=3600).start()
    ann = await add_user(server, "ann")
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await add_alias(server, ann, "role", "approle")
    await server.call("delete", "sys/auth/approle")
    await server.call("update", f"identity/entity/id/{ann}/reset-password", {"password": "new"})
    assert await log_in(server, "ann", "new")
    await server.core.stop()


@pytest.mark.parametrize("name", ["no-such-user", "ann/password", pytest.param("x" * 300, id="too-long")])
async def test_offboarding_an_alias_without_a_user_deletes_no_user(server, name):
    await add_user(server, "ann")
    await add_alias(server, entity := await server.entity("other"), name, "userpass")
    assert (await server.write(f"entity/id/{entity}/offboard"))["not_revoked"] == []
    assert await log_in(server, "ann")


async def test_offboarding_does_not_name_logins_to_a_caller_who_cannot_read_the_entity(server):
    await add_alias(server, entity := await server.entity("ann"), "ann", "one")
    rules = 'path "identity/entity/*" { capabilities = ["update", "delete"] }' + allow("auth/token/revoke-accessor")
    await server.policy("caller", rules)
    report = await server.call("update", f"identity/entity/id/{entity}/offboard", token=await server.token(["caller"]))
    assert [(item["kind"], item["name"]) for item in report.data["not_revoked"]] == [("login", "")]


async def test_offboarding_reports_the_leases_that_it_does_not_wait_for(db, monkeypatch):
    monkeypatch.setattr(offboarding, "_MAX_LEASES", 1)
    ann = await add_user(db, "ann", allow("db/*"))
    session = await log_in(db, "ann")
    for _ in range(3):
        await issue_lease(db, token=session)
    [item] = (await db.call("update", f"identity/entity/id/{ann}/offboard")).data["not_revoked"]
    assert item["reason"] == "the rest are revoked in the background"
    await db.reap()
    assert db.users.present == set()


async def test_a_full_profile_cache_gives_each_entity_its_own_policies(server, monkeypatch):
    monkeypatch.setattr(store, "_PROFILE_CACHE_SIZE", 1)
    await server.policy("p", 'path "kv-v1/a" { capabilities = ["read"] }')
    tokens = [await server.token_of(await server.entity(name, policies=[name])) for name in "pq"]
    assert [await server.capabilities(token, "kv-v1/a") for token in tokens * 2] == [["read"], ["deny"]] * 2
