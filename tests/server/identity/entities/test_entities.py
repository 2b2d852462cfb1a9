"""Entities by id and by name."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied
from caveau.server.identity.store.records import name_key
from caveau.tests.server.damaging import damage, key_ending


async def test_missing_parameters_keep_their_values(server):
    id_ = await server.entity("Ann", metadata={"a": "b"}, policies=["X", " y ", "x"])
    assert await server.write("entity", name="ann", disabled=True) == {}
    entity = await server.read(f"entity/id/{id_}")
    assert entity["metadata"] == {"a": "b"}
    assert list(entity["policies"]) == ["X", "x", "y"]  # Sorted and trimmed, but case is preserved.
    assert (entity["disabled"], entity["name"], entity["namespace_id"]) == (True, "ann", "root")


async def test_names_are_case_insensitive_and_reusable_after_a_rename(server):
    id_ = await server.entity("Ann/of the/North")
    assert (await server.read("entity/name/ANN/of the/north"))["id"] == id_
    other = await server.entity("eve")
    with pytest.raises(InvalidRequest, match="already in use"):
        await server.write(f"entity/id/{other}", name="ann/of the/north")
    await server.write(f"entity/id/{id_}", name="ann")
    await server.write(f"entity/id/{other}", name="Ann/of the/North")
    assert (await server.read("entity/name/ann"))["id"] == id_


@pytest.mark.parametrize("kind", ["entity", "group"])
async def test_an_id_in_the_body_must_match_the_name_in_the_path(server, kind):
    """Policies apply to the path, so the id of another entity in the body must not count."""
    ann, eve = [await getattr(server, kind)(name) for name in ("ann", "eve")]
    for name in ("eve", "new"):
        with pytest.raises(InvalidRequest, match="does not match the name in the path"):
            await server.write(f"{kind}/name/{name}", id=ann, policies=["x"])
    await server.write(f"{kind}/name/eve", id=eve, policies=["x"])
    assert not (await server.read(f"{kind}/id/{ann}"))["policies"]
    assert (await server.read(f"{kind}/id/{eve}"))["policies"] == ("x",)


async def test_an_update_advances_last_update_time(server):
    id_ = await server.entity("ann")
    server.clock.advance(60)
    await server.write(f"entity/id/{id_}", policies=["a"])
    entity = await server.read(f"entity/id/{id_}")
    assert entity["creation_time"] < entity["last_update_time"]


@pytest.mark.advisory("HCSEC-2024-21", "CVE-2024-9180", "HCSEC-2025-13", "CVE-2025-5999", "CVE-2025-54996")
@pytest.mark.parametrize(
    ("data", "match"),
    [
        ({"id": "none"}, "entity not found from id"),
        *(({"policies": ["a", name]}, "cannot contain root") for name in ("root", "ROOT", " root ")),
        ({"metadata": {str(n): "v" for n in range(65)}}, "more than 64"),
        ({"metadata": {"a" * 129: "v"}}, "key is too long"),
        ({"metadata": {"a": "v" * 513}}, "value is too long"),
        ({"metadata": {"": "v"}}, "key cannot be blank"),
        ({"metadata": {"é": "v"}}, "invalid characters"),
    ],
)
async def test_a_rejected_entity_leaves_nothing_in_the_store(server, data, match):
    before = await server.keys_stored()
    with pytest.raises(InvalidRequest, match=match):
        await server.write("entity", name="ann", **data)
    assert await server.keys_stored() == before


async def test_deleting_leaves_nothing_behind(server):
    before = set(await server.keys_stored("namespaces/root/identity/"))
    id_ = await server.login("ann")
    group = await server.group("g", member_entity_ids=[id_])
    await server.call("delete", f"identity/entity/id/{id_}")
    assert (await server.read(f"group/id/{group}"))["member_entity_ids"] is None
    await server.call("delete", "identity/group/name/g")
    assert set(await server.keys_stored("namespaces/root/identity/")) == before
    with pytest.raises(NotFound):
        await server.read(f"entity/id/{id_}")
    await server.call("delete", f"identity/entity/id/{id_}")


async def test_batch_delete(server):
    ids = [await server.entity(name) for name in "abc"]
    await server.write("entity/batch-delete", entity_ids=[ids[0], "none", ids[2]])
    assert (await server.call("list", "identity/entity/id")).data["keys"] == [ids[1]]


async def test_lists(server):
    for kind in ("id", "name"):
        with pytest.raises(NotFound):
            await server.call("list", f"identity/entity/{kind}")
    ids = sorted([await server.entity(f"e{n}") for n in range(5)])
    ann = await server.login("ann")
    listed = (await server.call("list", "identity/entity/id")).data
    assert listed["keys"] == sorted([*ids, ann])
    (alias,) = listed["key_info"][ann]["aliases"]
    assert (alias["name"], alias["mount_accessor"]) == ("ann", server.accessor())
    assert set(listed["key_info"][ids[0]]) == {"name"}
    names = (await server.call("list", "identity/entity/name")).data["keys"]
    assert {"e0", "e4"} < set(names)
    assert len(names) == 6


async def test_the_default_policy_cannot_manage_entities(server):
    token = await server.token(["default"])
    for op, path in (("update", "entity"), ("read", "entity/name/x"), ("list", "entity/id"), ("delete", "entity/id/x")):
        with pytest.raises(PermissionDenied):
            await server.call(op, f"identity/{path}", token=token)


async def test_nothing_is_lost_when_the_server_seals(server):
    id_ = await server.login("ann", alias_meta={"a": "b"})
    await server.group("g", member_entity_ids=[id_], policies=["P"])
    before = await server.read(f"entity/id/{id_}")
    await server.seal()
    await server.unseal()
    assert await server.read(f"entity/id/{id_}") == before
    assert (await server.tenant.identity.profile(server.tenant.store, id_)).policies == ("p",)
    assert (await server.read("group/name/g"))["policies"] == ("P",)


async def test_the_identity_mount_is_added_to_an_older_store_on_unseal(server):
    entry = server.tenant.router.get("identity/").entry
    await server.tenant.store.run(lambda txn: _delete_key(txn, "namespaces/root/" + entry.key))
    await server.seal()
    await server.unseal()
    mounts = (await server.call("read", "sys/mounts")).data
    assert mounts["identity/"]["description"] == "identity store"
    assert [path for path in mounts if path == "cubbyhole/"] == ["cubbyhole/"]


async def _delete_key(txn, key):
    txn.delete(key)


@pytest.mark.parametrize("deleted", ["entity", "entity-alias"])
async def test_a_deletion_keeps_the_alias_that_another_entity_has_taken(server, deleted):
    """``caveau setup -new-password`` unlinks a user from a damaged entity, which a repair can bring back."""
    old = await server.login("ann")
    await server.tenant.store.remove(await key_ending(server, f"alias-name/{server.accessor()}/{name_key('ann')}"))
    new = await server.login("ann")
    assert new != old

    if deleted == "entity-alias":
        (alias,) = (await server.read(f"entity/id/{old}"))["aliases"]
        await server.call("delete", f"identity/entity-alias/id/{alias['id']}")
    await server.call("delete", f"identity/entity/id/{old}")
    assert await server.login("ann") == new
    await server.reap()
    assert not [key for key in await server.keys_stored() if old in key]


@pytest.mark.parametrize("target", ["old", "new"])
@pytest.mark.parametrize("kept", ["old", "new"])
async def test_a_user_logs_in_as_the_merged_entity_after_both_had_the_alias(server, target, kept):
    ids = {"old": await server.login("ann")}
    await server.tenant.store.remove(await key_ending(server, f"alias-name/{server.accessor()}/{name_key('ann')}"))
    ids["new"] = await server.login("ann")
    (alias,) = (await server.read(f"entity/id/{ids[kept]}"))["aliases"]

    merged = ids.pop(target)
    await server.write(
        "entity/merge", to_entity_id=merged, from_entity_ids=[*ids.values()], conflicting_alias_ids_to_keep=alias["id"]
    )
    assert await server.login("ann") == merged


async def test_deleting_an_entity_deletes_its_damaged_index_entries(server):
    id_ = await server.login("ann")
    key = await damage(server, f"alias-name/{server.accessor()}/{name_key('ann')}")
    await server.call("delete", f"identity/entity/id/{id_}")
    assert key not in await server.keys_stored()


@pytest.mark.parametrize("fields", [{"policies": ["admin"]}, {"disabled": True}])
async def test_a_persona_needs_the_entitys_permission_for_fields_that_vault_lacks(server, fields):
    id_ = await server.entity("ann")
    await server.policy("persona", 'path "identity/persona*" { capabilities = ["update"] }')
    token = await server.token(["persona"])
    await server.call("update", f"identity/persona/id/{id_}", {"policies": [], "disabled": False}, token)
    await server.policy("entity", 'path "identity/entity" { capabilities = ["update"] }')
    both = await server.token(["persona", "entity"])
    for path in ("persona", f"persona/id/{id_}"):
        with pytest.raises(PermissionDenied, match="require update on identity/entity"):
            await server.call("update", f"identity/{path}", fields, token)
        await server.call("update", f"identity/{path}", fields, both)


async def test_a_persona_cannot_evade_a_rule_that_only_allows_creating_entities(server):
    id_ = await server.entity("ann")
    rule = 'path "identity/entity" { capabilities = ["update"], denied_parameters = { id = [], name = [] } }'
    await server.policy("persona", 'path "identity/persona*" { capabilities = ["update"] }\n' + rule)
    token = await server.token(["persona"])
    await server.call("update", "identity/persona", {"policies": ["admin"]}, token)
    with pytest.raises(PermissionDenied, match="require update on identity/entity"):
        await server.call("update", f"identity/persona/id/{id_}", {"policies": ["admin"]}, token)


async def test_the_list_has_the_full_names_that_the_caller_may_read(server):
    ann, eve = [await server.entity(name, metadata={"name": f"{name} Smith"}) for name in ("ann", "eve")]
    await server.policy(
        "lister",
        f'path "identity/entity/id" {{ capabilities = ["list"] }} '
        f'path "identity/entity/id/{ann}" {{ capabilities = ["read"] }}',
    )
    info = (await server.call("list", "identity/entity/id", token=await server.token(["lister"]))).data["key_info"]
    assert (info[ann]["full_name"], info[eve]) == ("ann Smith", {"name": "eve"})
