"""Merging entities."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied


async def merge(server, into, *others, **params):
    return await server.write("entity/merge", to_entity_id=into, from_entity_ids=list(others), **params)


async def test_the_target_entity_gets_the_aliases_groups_and_tokens_of_the_source(server):
    ann, other = await server.login("ann"), await server.login("ann", "two")
    group = await server.group("g", member_entity_ids=[other], policies=["of-group"])
    await server.write(f"entity/id/{ann}", policies=["mine"])
    await server.write(f"entity/id/{other}", policies=["theirs"], metadata={"a": "b"})
    token = await server.token_of(other)
    assert await merge(server, ann, other) == {}
    entity = await server.read(f"entity/id/{ann}")
    assert list(entity["merged_entity_ids"]) == [other]
    assert (list(entity["policies"]), entity["metadata"]) == (["mine"], None)
    assert {a["mount_accessor"] for a in entity["aliases"]} == {server.accessor(), server.accessor("two")}
    assert (await server.read(f"group/id/{group}"))["member_entity_ids"] == [ann]
    with pytest.raises(NotFound):
        await server.read(f"entity/id/{other}")
    assert await server.login("ann", "two") == ann
    assert list((await server.lookup(token))["identity_policies"]) == ["mine", "of-group"]
    await server.call("read", "auth/token/lookup-self", token=token)


async def test_tokens_follow_a_chain_of_merges_and_deletion_removes_the_chain(server):
    first, second, third = await server.login("a"), await server.entity("b"), await server.entity("c", policies=["p"])
    token = await server.token_of(first)
    await merge(server, second, first)
    await merge(server, third, second)
    assert list((await server.lookup(token))["identity_policies"]) == ["p"]
    assert await server.login("a") == third
    await server.call("delete", f"identity/entity/id/{third}")
    assert await server.keys_stored("namespaces/root/identity/") == []


async def test_a_merge_with_conflicting_aliases_requires_choosing_one(server):
    ann, eve = await server.login("ann"), await server.login("eve")
    ids = {
        name: (await server.read(f"entity/id/{id_}"))["aliases"][0]["id"] for name, id_ in (("ann", ann), ("eve", eve))
    }
    conflict = await server.call(
        "update", "identity/entity/merge", {"to_entity_id": ann, "from_entity_ids": [eve], "force": True}
    )
    assert conflict.status == 400
    assert ids["ann"] in conflict.data["errors"][0]
    assert [clash["alias"] for clash in conflict.data["data"]] == ["ann", "eve"]
    for keep, match in (["none"], "neither were present"), ([ids["ann"], ids["eve"]], "only one"):
        with pytest.raises(InvalidRequest, match=match):
            await merge(server, ann, eve, conflicting_alias_ids_to_keep=keep)
    joe = await server.login("joe", "two")
    with pytest.raises(InvalidRequest, match="merge one entity at a time"):
        await merge(server, ann, eve, joe, conflicting_alias_ids_to_keep=[ids["eve"]])
    await merge(server, ann, eve, conflicting_alias_ids_to_keep=[ids["eve"]])
    assert [a["name"] for a in (await server.read(f"entity/id/{ann}"))["aliases"]] == ["eve"]
    assert await server.login("eve") == ann
    assert await server.login("ann") != ann


async def test_merged_entities_cannot_share_a_mount(server):
    ann, eve, bob = await server.login("ann"), await server.login("eve"), await server.login("bob", "two")
    for keep in ([], [(await server.read(f"entity/id/{ann}"))["aliases"][0]["id"]]):
        with pytest.raises(InvalidRequest, match=f"{server.accessor()} found in multiple fromEntities"):
            await merge(server, bob, ann, eve, conflicting_alias_ids_to_keep=keep)


@pytest.mark.parametrize(
    ("data", "match"),
    [
        ({}, "missing entity id to merge to"),
        ({"to_entity_id": "{ann}"}, "missing entity ids to merge from"),
        ({"to_entity_id": "{ann}", "from_entity_ids": ["{ann}"]}, "should not be present"),
        ({"to_entity_id": "none", "from_entity_ids": ["{ann}"]}, "merge to is invalid"),
        ({"to_entity_id": "{ann}", "from_entity_ids": ["none"]}, "merge from is invalid"),
    ],
)
async def test_invalid_merges_are_rejected(server, data, match):
    ann = await server.entity("ann")
    filled = {k: [i.format(ann=ann) for i in v] if isinstance(v, list) else v.format(ann=ann) for k, v in data.items()}
    with pytest.raises(InvalidRequest, match=match):
        await server.write("entity/merge", **filled)


@pytest.mark.parametrize("token_type", ["service", "batch"])
@pytest.mark.parametrize("is_merged_before", [False, True])
async def test_a_merge_does_not_revive_the_tokens_of_a_disabled_entity(server, token_type, is_merged_before):
    async def log_in(name):
        path = f"auth/{name}/users/{name}"
        await server.call("update", path, {"password": "pw", "token_type": token_type})
        auth = (await server.call("update", path.replace("users", "login"), {"password": "pw"}, token="")).auth
        return auth["entity_id"], auth["client_token"]

    async def owner_of(token):
        return (await server.call("read", "auth/token/lookup-self", token=token)).data["entity_id"]

    for name in ("kept", "stolen"):
        await server.call("update", f"sys/auth/{name}", {"type": "userpass"})
    (target, kept), (source, stolen) = await log_in("kept"), await log_in("stolen")
    if is_merged_before:
        await merge(server, between := await server.entity("between"), source)
        source = between
    await server.write(f"entity/id/{source}", disabled=True)
    await merge(server, target, source)
    with pytest.raises(PermissionDenied):
        await owner_of(stolen)
    assert await owner_of(kept) == await owner_of((await log_in("stolen"))[1]) == target
