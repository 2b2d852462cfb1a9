"""Groups, nested groups, and the aliases of external groups."""

import asyncio

import pytest
from caveau.common.errors import InvalidRequest, MultipleErrors, NotFound, PermissionDenied
from caveau.tests.server.damaging import forget


async def test_members_are_added_and_removed(server):
    one, two = await server.entity("one"), await server.entity("two")
    group = await server.group("Ops", member_entity_ids=[one, one], policies="P,a", metadata={"a": "b"})
    stored = await server.read("group/name/ops")
    assert (stored["member_entity_ids"], list(stored["policies"]), stored["type"]) == ([one], ["P", "a"], "internal")
    await server.write(f"group/id/{group}", member_entity_ids=f"{one},{two}")
    assert (await server.read(f"group/id/{group}"))["member_entity_ids"] == sorted([one, two])
    await server.write("group/name/OPS", member_entity_ids=[two])
    assert (await server.read(f"entity/id/{one}"))["group_ids"] == []
    assert (await server.read(f"entity/id/{two}"))["direct_group_ids"] == [group]
    stored = await server.read(f"group/id/{group}")
    assert (stored["metadata"], stored["modify_index"]) == ({"a": "b"}, 3)


async def test_concurrent_changes_of_members_all_take_effect(server):
    stays, leaves, *new = [await server.entity(f"user-{number}") for number in range(6)]
    await server.group("ops", member_entity_ids=[stays, leaves])
    await asyncio.gather(
        server.write("group/name/ops", remove_member_entity_ids=[leaves]),
        *(server.write("group/name/ops", add_member_entity_ids=[id_]) for id_ in new),
    )
    assert (await server.read("group/name/ops"))["member_entity_ids"] == sorted([stays, *new])


async def test_an_invalid_change_of_members_is_rejected(server):
    ann = await server.entity("ann")
    await server.group("ops")
    await server.group("ldap", type="external")
    for name, others, message in (
        ("typo", {}, "does not exist"),
        ("ldap", {}, "external groups"),
        ("ops", {"member_entity_ids": []}, "cannot be combined"),
        ("ops", {"remove_member_entity_ids": [ann]}, "both added and removed"),
    ):
        with pytest.raises(InvalidRequest, match=message):
            await server.write(f"group/name/{name}", add_member_entity_ids=[ann], **others)
    assert (await server.read(f"entity/id/{ann}"))["group_ids"] == []


@pytest.mark.parametrize(
    "constraint",
    [
        'denied_parameters = { member_entity_ids = ["EVE"] }',
        'allowed_parameters = { member_entity_ids = ["ANN"], "*" = [] }',
    ],
)
async def test_a_rule_for_the_list_of_members_also_limits_additions(server, constraint):
    ann, eve = await server.entity("ann"), await server.entity("eve")
    await server.group("ops")
    constraint = constraint.replace("ANN", ann).replace("EVE", eve)
    await server.policy("lead", f'path "identity/group/name/ops" {{ capabilities = ["update"]\n{constraint} }}')
    token = await server.token(["lead"])
    with pytest.raises(PermissionDenied, match="resulting member_entity_ids"):
        await server.call("update", "identity/group/name/OPS", {"add_member_entity_ids": [eve]}, token)
    await server.call("update", "identity/group/name/ops", {"add_member_entity_ids": [ann]}, token)
    assert (await server.read("group/name/ops"))["member_entity_ids"] == [ann]


async def test_nested_groups(server):
    ann = await server.entity("ann")
    low = await server.group("low", member_entity_ids=[ann], policies=["l"])
    mid = await server.group("mid", member_group_ids=[low], policies=["m"])
    top = await server.group("top", member_group_ids=[mid], policies=["t"])
    stored = await server.read(f"entity/id/{ann}")
    assert (stored["direct_group_ids"], sorted(stored["inherited_group_ids"])) == ([low], sorted([mid, top]))
    assert (await server.tenant.identity.profile(server.tenant.store, ann)).policies == ("l", "m", "t")
    for id_ in (mid, top):
        with pytest.raises(InvalidRequest, match="cyclic relationship"):
            await server.write(f"group/id/{low}", member_group_ids=[id_])
    with pytest.raises(InvalidRequest, match="same as the ID of the group"):
        await server.write(f"group/id/{low}", member_group_ids=[low])
    await server.write(f"group/id/{top}", member_group_ids=[low])
    assert list((await server.read(f"group/id/{low}"))["parent_group_ids"]) == sorted([mid, top])
    assert (await server.read(f"group/id/{mid}"))["parent_group_ids"] is None
    await server.call("delete", f"identity/group/id/{mid}")
    assert list((await server.read(f"group/id/{low}"))["parent_group_ids"]) == [top]
    assert (await server.tenant.identity.profile(server.tenant.store, ann)).policies == ("l", "t")


async def test_lists(server):
    for kind in ("id", "name"):
        with pytest.raises(NotFound):
            await server.call("list", f"identity/group/{kind}")
    ann = await server.entity("ann")
    low = await server.group("low", member_entity_ids=[ann])
    top = await server.group("top", member_group_ids=[low])
    listed = (await server.call("list", "identity/group/id")).data
    assert listed["keys"] == sorted([low, top])
    assert listed["key_info"][low] == {"name": "low", "num_member_entities": 1, "num_parent_groups": 1}
    assert set((await server.call("list", "identity/group/name")).data["keys"]) == {"low", "top"}


@pytest.mark.advisory("CVE-2025-64761")
@pytest.mark.parametrize(
    ("data", "match"),
    [
        ({"type": "weird"}, "invalid group type"),
        ({"id": "none"}, "invalid group ID"),
        *(({"policies": ["a", name]}, "cannot contain root") for name in ("root", "ROOT", " root ")),
        ({"member_entity_ids": ["none"]}, 'invalid entity ID "none"'),
        ({"member_group_ids": ["none"]}, 'invalid member group ID "none"'),
        ({"type": "external", "member_entity_ids": ["none"]}, "set manually for external groups"),
        ({"type": "external", "member_group_ids": ["none"]}, "set for external groups"),
    ],
)
async def test_a_rejected_group_leaves_nothing_in_the_store(server, data, match):
    before = await server.keys_stored()
    with pytest.raises(InvalidRequest, match=match):
        await server.write("group", name="g", **data)
    assert await server.keys_stored() == before


async def test_a_group_cannot_take_a_name_in_use_or_change_its_type(server):
    group = await server.group("a")
    await server.group("b")
    with pytest.raises(InvalidRequest, match="already in use"):
        await server.write(f"group/id/{group}", name="B")
    with pytest.raises(InvalidRequest, match="type cannot be changed"):
        await server.write("group", name="a", type="external")


async def test_the_alias_of_an_external_group(server):
    group, other = await server.group("a", type="external"), await server.group("b", type="external")
    internal = await server.group("i")
    mount_params = {"mount_accessor": server.accessor()}
    first = await server.write("group-alias", name="Devs", canonical_id=group, **mount_params)
    for data, match in (
        ({"name": "DEVS", "canonical_id": other}, "already in use"),
        ({"name": "x", "canonical_id": internal}, "internal group"),
        ({"name": "x", "canonical_id": "none"}, "invalid group ID"),
        ({"canonical_id": other}, "missing alias name"),
        ({"name": "x", "canonical_id": other, "mount_accessor": "none"}, "invalid mount accessor"),
        ({"name": "x", "canonical_id": other, "mount_accessor": ""}, "missing mount_accessor"),
        ({"id": "none", "name": "x"}, "invalid group alias ID"),
    ):
        with pytest.raises(InvalidRequest, match=match):
            await server.write("group-alias", **(mount_params | data))
    assert (await server.read(f"group-alias/id/{first['id']}"))["canonical_id"] == group
    moved = await server.write(f"group-alias/id/{first['id']}", name="devs", canonical_id=other, **mount_params)
    assert moved == {"canonical_id": other, "id": first["id"]}
    assert (await server.read(f"group/id/{group}"))["alias"] == {}
    second = await server.write("group-alias", name="new", canonical_id=other, **mount_params)
    with pytest.raises(NotFound):
        await server.read(f"group-alias/id/{first['id']}")
    assert (await server.call("list", "identity/group-alias/id")).data["keys"] == [second["id"]]
    listed = (await server.call("list", "identity/group/id")).data["key_info"]
    assert (listed[other]["alias"]["id"], listed[other]["alias"]["name"]) == (second["id"], "new")
    assert "alias" not in listed[internal]
    await server.call("delete", f"identity/group-alias/id/{second['id']}")
    assert (await server.read(f"group/id/{other}"))["alias"] == {}
    created = await server.write("group-alias", name="new", **mount_params)
    assert (await server.read(f"group/id/{created['canonical_id']}"))["type"] == "external"


async def test_deleting_leaves_nothing_behind(server):
    group = await server.group("a", type="external")
    await server.write("group-alias", name="a", mount_accessor=server.accessor(), canonical_id=group)
    ann = await server.login("ann", group_aliases=["a"])
    await server.call("delete", "identity/group/name/A")
    await server.call("delete", f"identity/entity/id/{ann}")
    assert await server.keys_stored("namespaces/root/identity/") == []


async def test_repeating_the_members_of_a_group_changes_nothing(server):
    ann, bob = await server.entity("ann"), await server.entity("bob")
    low = await server.group("low", member_entity_ids=[bob])
    members = {"member_entity_ids": [ann], "member_group_ids": [low]}
    top = await server.group("top", **members)
    await server.write("group/name/top", **members)
    stored = await server.read("group/name/top")
    assert {name: list(stored[name]) for name in members} == members
    assert (await server.read(f"entity/id/{bob}"))["inherited_group_ids"] == [top]


async def test_listing_groups_does_not_list_the_members_of_each_group_separately(server):
    entities = [await server.entity(f"user-{number}") for number in range(3)]
    counts = {await server.group(f"g{n}", member_entity_ids=entities[: n % 4]): n % 4 for n in range(20)}
    listings = server.core.metrics.timing("barrier.list")
    listings.flush()
    before = listings.count
    listed = (await server.call("list", "identity/group/id")).data["key_info"]
    listings.flush()
    assert {id_: info["num_member_entities"] for id_, info in listed.items()} == counts
    assert listings.count - before == 2


async def test_the_members_of_a_lost_group_do_not_break_the_list(server):
    ann = await server.entity("ann")
    kept, lost = [await server.group(name, member_entity_ids=[ann]) for name in ("kept", "lost")]
    await forget(server, f"identity/group/{lost}")
    listed = (await server.call("list", "identity/group/id")).data["key_info"]
    assert {id_: info["num_member_entities"] for id_, info in listed.items()} == {kept: 1}


async def test_removing_a_member_by_name_fails_but_removing_them_twice_does_not(server):
    ann = await server.entity("ann")
    await server.group("family", member_entity_ids=[ann])
    with pytest.raises(MultipleErrors, match="invalid entity ID"):
        await server.write("group/name/family", remove_member_entity_ids=["ann"])
    for _ in range(2):
        await server.write("group/name/family", remove_member_entity_ids=[ann])
