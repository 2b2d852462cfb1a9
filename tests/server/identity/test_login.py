"""Logins resolve to an entity, and tokens inherit the policies of their entity."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.server.identity.store import directory
from caveau.tests.server.harness import SlowStore
from caveau.tests.server.identity.conftest import IdentityServer


async def stored_ciphertexts(server):
    """Return the ciphertext of every stored entry. It changes on each write, even if the plaintext does not."""
    return {key: await server.store.get(key) for key in await server.keys_stored()}


async def test_the_first_login_creates_an_entity_and_later_logins_reuse_it(server):
    first = await server.login("Bob", alias_meta={"city": "Bern"})
    assert await server.login("bob", alias_meta={"city": "Bern"}) == first
    assert await server.login("bob", "two") != first
    details = await server.read(f"entity/id/{first}")
    assert details["name"].startswith("entity_")
    (alias,) = details["aliases"]
    assert (alias["name"], alias["metadata"]) == ("Bob", {"city": "Bern"})
    assert (alias["mount_path"], alias["mount_type"]) == ("auth/one/", "token")


async def test_a_generated_name_is_regenerated_on_collision(server, monkeypatch):
    """A collision is likely among 80,000 entities, and the two would share what a templated policy grants."""
    random_names = iter([*["0a0a0a0a"] * 3, "0b0b0b0b"] * 2)
    monkeypatch.setattr(directory, "secrets", SimpleNamespace(token_hex=lambda size: next(random_names)))
    users = [await server.login(name) for name in ("ann", "bob")]
    names = [(await server.read(f"entity/id/{id_}"))["name"] for id_ in users]
    names += [(await server.write("group"))["name"] for _ in range(2)]
    assert names == ["entity_0a0a0a0a", "entity_0b0b0b0b", "group_0a0a0a0a", "group_0b0b0b0b"]


async def test_a_login_that_changes_nothing_writes_nothing(server):
    await server.login("bob", alias_meta={"a": "b"})
    before = await stored_ciphertexts(server)
    await server.login("bob", alias_meta={"a": "b"})
    assert await stored_ciphertexts(server) == before


async def test_metadata_of_the_alias_is_that_of_the_last_login(server):
    id_ = await server.login("bob", alias_meta={"a": "b"})
    await server.login("bob", alias_meta={"c": "d"})
    assert (await server.read(f"entity/id/{id_}"))["aliases"][0]["metadata"] == {"c": "d"}


async def test_a_disabled_entity_can_neither_log_in_nor_use_its_tokens(server):
    id_ = await server.login("bob")
    token = await server.token_of(id_)
    await server.call("read", "auth/token/lookup-self", token=token)
    await server.write(f"entity/id/{id_}", disabled=True)
    with pytest.raises(PermissionDenied):
        await server.login("bob")
    with pytest.raises(PermissionDenied):
        await server.call("read", "auth/token/lookup-self", token=token)
    await server.write(f"entity/id/{id_}", disabled=False)
    await server.call("read", "auth/token/lookup-self", token=token)


@pytest.mark.parametrize("type_", ["service", "batch"])
async def test_entity_and_group_policies_take_effect_immediately(server, type_):
    for name in ("of-entity", "of-group", "of-parent"):
        await server.policy(name, f'path "kv-v1/{name}" {{ capabilities = ["read"] }}')
    id_ = await server.login("bob")
    token = await server.token_of(id_, type_=type_)
    for name in ("of-entity", "of-group", "of-parent"):
        assert await server.capabilities(token, f"kv-v1/{name}") == ["deny"]
    await server.write(f"entity/id/{id_}", policies="of-entity")
    assert await server.capabilities(token, "kv-v1/of-entity") == ["read"]
    group = await server.group("g", member_entity_ids=[id_])
    assert await server.capabilities(token, "kv-v1/of-group") == ["deny"]
    await server.write(f"group/id/{group}", policies=["of-group"])
    assert await server.capabilities(token, "kv-v1/of-group") == ["read"]
    parent = await server.group("p", member_group_ids=[group], policies=["of-parent"])
    assert await server.capabilities(token, "kv-v1/of-parent") == ["read"]
    await server.call("delete", f"identity/group/id/{group}")
    assert await server.capabilities(token, "kv-v1/of-group") == ["deny"]
    assert await server.capabilities(token, "kv-v1/of-parent") == ["deny"]
    assert (await server.read(f"group/id/{parent}"))["member_group_ids"] is None
    await server.write(f"entity/id/{id_}", policies=[])
    assert await server.capabilities(token, "kv-v1/of-entity") == ["deny"]


async def test_templates_are_rendered_per_entity_and_again_when_it_changes(server):
    rules = (
        'path "kv-v1/{{identity.entity.name}}/*" { capabilities = ["read"] }\n'
        'path "kv-v1/meta/{{identity.entity.metadata.team}}" { capabilities = ["list"] }\n'
        f'path "kv-v1/alias/{{{{identity.entity.aliases.{server.accessor()}.name}}}}" {{ capabilities = ["update"] }}\n'
        'path "kv-v1/group/{{identity.groups.names.ops.id}}" { capabilities = ["delete"] }\n'
    )
    await server.policy("templated", rules)
    bob, eve = await server.login("bob"), await server.login("eve")
    await server.write(f"entity/id/{bob}", name="robert", metadata={"team": "blue"})
    bob_token, eve_token = (
        await server.token_of(bob, "templated", "default"),
        await server.token_of(eve, "templated", "default"),
    )
    assert await server.capabilities(bob_token, "kv-v1/robert/x") == ["read"]
    assert await server.capabilities(eve_token, "kv-v1/robert/x") == ["deny"]
    assert await server.capabilities(bob_token, "kv-v1/meta/blue") == ["list"]
    assert await server.capabilities(bob_token, "kv-v1/alias/bob") == ["update"]
    assert await server.capabilities(eve_token, "kv-v1/alias/eve") == ["update"]
    group = await server.group("ops", member_entity_ids=[bob])
    assert await server.capabilities(bob_token, f"kv-v1/group/{group}") == ["delete"]
    assert await server.capabilities(eve_token, f"kv-v1/group/{group}") == ["deny"]
    await server.write(f"entity/id/{bob}", name="bobby")
    assert await server.capabilities(bob_token, "kv-v1/robert/x") == ["deny"]
    assert await server.capabilities(bob_token, "kv-v1/bobby/x") == ["read"]
    assert (await server.call("read", f"identity/entity/id/{bob}", token=bob_token)).data["id"] == bob
    with pytest.raises(PermissionDenied):
        await server.call("read", f"identity/entity/id/{bob}", token=eve_token)


async def test_tokens_of_a_deleted_entity_are_denied(server):
    id_ = await server.login("bob")
    token = await server.token_of(id_)
    await server.capabilities(token, "kv-v1/a")
    await server.call("delete", f"identity/entity/id/{id_}")
    with pytest.raises(PermissionDenied):
        await server.capabilities(token, "kv-v1/a")
    assert await server.login("bob") != id_


async def test_external_group_membership_follows_the_group_aliases_of_the_login(server):
    groups = {name: await server.group(name, type="external", policies=[name]) for name in ("a", "b", "c")}
    for name, mount in (("a", "one"), ("b", "one"), ("c", "two")):
        await server.write("group-alias", name=name, mount_accessor=server.accessor(mount), canonical_id=groups[name])
    inner = await server.group("inner")
    id_ = await server.login("bob", group_aliases=["A", "c", "unknown"])
    await server.write(f"group/id/{inner}", member_entity_ids=[id_])
    assert sorted((await server.read(f"entity/id/{id_}"))["direct_group_ids"]) == sorted([groups["a"], inner])
    await server.login("bob", group_aliases=["b"])
    assert sorted((await server.read(f"entity/id/{id_}"))["direct_group_ids"]) == sorted([groups["b"], inner])
    assert (await server.read(f"group/id/{groups['a']}"))["member_entity_ids"] is None
    assert (await server.read(f"group/id/{groups['b']}"))["member_entity_ids"] == [id_]
    assert (await server.tenant.identity.profile(server.tenant.store, id_)).policies == ("b",)
    await server.login("bob")  # Through an auth method that does not report groups.
    assert groups["b"] in (await server.read(f"entity/id/{id_}"))["direct_group_ids"]
    await server.login("bob", group_aliases=[])
    assert (await server.read(f"entity/id/{id_}"))["direct_group_ids"] == [inner]


@pytest.mark.parametrize("groups", [None, [], ["g"]])
async def test_members_leave_an_external_group_without_an_alias_when_they_log_in(server, groups):
    group = await server.group("g", type="external", policies=["p"])
    created = await server.write("group-alias", name="g", mount_accessor=server.accessor(), canonical_id=group)
    id_ = await server.login("bob", group_aliases=["g"])
    await server.call("delete", f"identity/group-alias/id/{created['id']}")
    assert (await server.read(f"entity/id/{id_}"))["direct_group_ids"] == [group]
    await server.login("bob", group_aliases=groups)
    assert (await server.read(f"entity/id/{id_}"))["direct_group_ids"] == []


async def test_disabling_an_auth_method_removes_its_external_group_memberships(server):
    groups = {mount: await server.group(mount, type="external", policies=[mount]) for mount in ("one", "two")}
    for mount, id_ in groups.items():
        await server.write("group-alias", name="g", mount_accessor=server.accessor(mount), canonical_id=id_)
    id_ = await server.login("bob", group_aliases=["g"])
    await server.write("entity-alias", name="bob", mount_accessor=server.accessor("two"), canonical_id=id_)
    assert await server.login("bob", "two", group_aliases=["g"]) == id_
    for number in range(120):  # More members than one transaction removes.
        await server.login(f"user-{number}", group_aliases=["g"])
    await server.call("delete", "sys/auth/one")
    assert (await server.read(f"group/id/{groups['one']}"))["member_entity_ids"] in (None, [])
    assert (await server.read(f"entity/id/{id_}"))["group_ids"] == [groups["two"]]


async def test_an_external_group_keeps_its_members_when_it_is_written_with_empty_lists(server):
    group = await server.group("g", type="external")
    await server.write("group-alias", name="g", mount_accessor=server.accessor(), canonical_id=group)
    id_ = await server.login("bob", group_aliases=["g"])
    await server.write(f"group/id/{group}", policies=["p"], member_entity_ids=[], member_group_ids=[])
    assert (await server.read(f"group/id/{group}"))["member_entity_ids"] == [id_]


async def test_a_profile_is_cached_until_it_changes(server):
    id_ = await server.login("bob")
    identity, store = server.tenant.identity, server.tenant.store
    group = await server.group("g", member_entity_ids=[id_], policies=["p"])
    profile = await identity.profile(store, id_)
    assert await identity.profile(store, id_) is profile
    store.invalidate()
    assert await identity.profile(store, id_) is profile
    await server.write(f"group/id/{group}", policies=["q"])
    assert (await identity.profile(store, id_)).policies == ("q",)


async def test_login_and_lookup_return_identity_policies(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/bob", {"password": "p", "token_policies": ["own", "both"]})
    login = (await server.call("update", "auth/userpass/login/bob", {"password": "p"}, "")).auth
    assert login["entity_id"]
    assert "identity_policies" not in login
    await server.write(f"entity/id/{login['entity_id']}", policies=["extra", "both"])
    again = (await server.call("update", "auth/userpass/login/bob", {"password": "p"}, "")).auth
    assert again["entity_id"] == login["entity_id"]
    assert list(again["token_policies"]) == ["both", "default", "own"]
    assert list(again["identity_policies"]) == ["both", "extra"]
    assert list(again["policies"]) == ["both", "default", "extra", "own"]
    details = await server.lookup(login["client_token"])
    assert list(details["policies"]) == ["both", "default", "own"]
    assert list(details["identity_policies"]) == ["both", "extra"]
    renewed = (await server.call("update", "auth/token/renew-self", token=login["client_token"])).auth
    assert list(renewed["identity_policies"]) == ["both", "extra"]


async def test_a_child_token_has_the_entity_of_its_parent_and_an_orphan_has_none(server):
    await server.policy("maker", 'path "auth/token/create*" { capabilities = ["update", "sudo"] }')
    id_ = await server.login("bob")
    token = await server.token_of(id_, "maker")
    child = (await server.call("update", "auth/token/create", {}, token)).auth
    assert child["entity_id"] == id_
    orphan = (await server.call("update", "auth/token/create-orphan", {}, token)).auth
    assert orphan["entity_id"] == ""


async def test_a_token_role_binds_to_the_entity_of_an_alias_it_allows(server):
    await server.call(
        "update", "auth/token/roles/r", {"allowed_entity_aliases": ["bob", "app-*"], "allowed_policies": "default"}
    )
    created = (await server.call("update", "auth/token/create/r", {"entity_alias": "Bob"})).auth
    again = (await server.call("update", "auth/token/create/r", {"entity_alias": "bob", "type": "batch"})).auth
    assert created["entity_id"] == again["entity_id"] != ""
    assert (await server.lookup(created["client_token"]))["entity_id"] == created["entity_id"]
    other = (await server.call("update", "auth/token/create/r", {"entity_alias": "app-1"})).auth
    assert other["entity_id"] != created["entity_id"]
    with pytest.raises(InvalidRequest, match="invalid 'entity_alias' value"):
        await server.call("update", "auth/token/create/r", {"entity_alias": "eve"})
    with pytest.raises(InvalidRequest, match="in combination with token role"):
        await server.call("update", "auth/token/create", {"entity_alias": "bob"})
    await server.write(f"entity/id/{created['entity_id']}", disabled=True)
    with pytest.raises(PermissionDenied, match="is disabled"):
        await server.call("update", "auth/token/create/r", {"entity_alias": "bob"})


async def test_concurrent_logins_create_one_entity():
    server = await IdentityServer(SlowStore()).prepare()
    group = await server.group("devs", type="external")
    await server.write("group-alias", name="devs", mount_accessor=server.accessor(), canonical_id=group)
    names = ["ann", "bob", "Ann", "eve", "ANN", "bob"]
    ids = await asyncio.gather(*(server.login(name, group_aliases=["devs"]) for name in names))
    assert ids[0] == ids[2] == ids[4]
    assert ids[1] == ids[5]
    assert (await server.read(f"group/id/{group}"))["member_entity_ids"] == sorted(set(ids))
    assert len((await server.call("list", "identity/entity/id")).data["keys"]) == 3
    await server.core.stop()


async def test_concurrent_writes_of_the_same_name_create_one_entity():
    server = await IdentityServer(SlowStore()).prepare()
    responses = await asyncio.gather(*(server.write("entity", name=name) for name in ("ann", "Ann", "ANN")))
    assert sum("id" in response for response in responses) == 1
    assert len((await server.call("list", "identity/entity/id")).data["keys"]) == 1
    await server.core.stop()


async def test_a_login_leaves_the_groups_of_other_mounts_alone(server):
    other_group = await server.group("there", type="external")
    await server.write("group-alias", name="g", mount_accessor=server.accessor("two"), canonical_id=other_group)
    id_ = await server.login("bob", "two", group_aliases=["g"])
    await server.write("entity-alias", name="bob", mount_accessor=server.accessor(), canonical_id=id_)
    assert await server.login("bob", group_aliases=["g"]) == id_
    assert (await server.read(f"entity/id/{id_}"))["direct_group_ids"] == [other_group]


async def test_changes_of_an_entity_that_were_not_stored_have_no_effect(server):
    id_ = await server.login("bob")
    await server.write(f"entity/id/{id_}", policies=["old"])
    identity, store = server.tenant.identity, server.tenant.store
    assert (await identity.profile(store, id_)).policies == ("old",)

    async def change(txn):
        entity = await identity.entities.get(txn, id_)
        await identity.entities.save(txn, replace(entity, policies=("new",)), entity)
        assert (await identity.profile(txn, id_)).policies == ("new",)
        assert (await identity.login(txn, server.mounts["one"], "bob")).policies == ("new",)
        raise InvalidRequest("no")

    with pytest.raises(InvalidRequest):
        await store.run(change)
    assert (await identity.profile(store, id_)).policies == ("old",)
    assert (await store.run(lambda txn: identity.profile(txn, id_))).policies == ("old",)
