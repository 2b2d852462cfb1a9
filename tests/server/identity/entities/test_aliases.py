"""Entity aliases, which identify an entity on an auth mount."""

from dataclasses import replace

import pytest
from caveau.common.errors import InvalidRequest, NotFound


async def alias(server, name, mount="one", **params):
    return await server.write("entity-alias", name=name, mount_accessor=server.accessor(mount), **params)


async def test_a_login_with_an_existing_alias_resolves_to_its_entity(server):
    ann = await server.entity("ann")
    created = await alias(server, "Ann@example.com", canonical_id=ann, custom_metadata={"k": "v"})
    assert created["canonical_id"] == ann
    assert await server.login("ann@EXAMPLE.com", alias_meta={"a": "b"}) == ann
    stored = await server.read(f"entity-alias/id/{created['id']}")
    assert (stored["metadata"], stored["custom_metadata"]) == ({"a": "b"}, {"k": "v"})
    assert stored["namespace_id"] == "root"


async def test_an_alias_without_an_entity_gets_a_new_one(server):
    created = await alias(server, "ann")
    assert await server.login("ann") == created["canonical_id"]


async def test_an_entity_has_one_alias_on_a_mount(server):
    ann = await server.entity("ann")
    first = await alias(server, "a", canonical_id=ann)
    second = await alias(server, "a", "two", entity_id=ann)
    with pytest.raises(InvalidRequest, match="already exists for requested entity"):
        await alias(server, "b", canonical_id=ann)
    bob = await server.entity("bob")
    with pytest.raises(InvalidRequest, match="already exists"):
        await alias(server, "a", "two", id=first["id"], canonical_id=bob)
    with pytest.raises(InvalidRequest, match="already has an alias for the given"):
        await server.write(f"entity-alias/id/{first['id']}", mount_accessor=server.accessor("two"))
    other = await alias(server, "c")
    with pytest.raises(InvalidRequest, match="given entity already has an alias"):
        await server.write(f"entity-alias/id/{other['id']}", canonical_id=ann)
    assert {a["id"] for a in (await server.read(f"entity/id/{ann}"))["aliases"]} == {first["id"], second["id"]}


async def test_a_renamed_alias_resolves_only_by_its_new_name(server):
    created = await alias(server, "ann")
    assert await server.login("ann") == created["canonical_id"]
    await server.write(f"entity-alias/id/{created['id']}", name="anna")
    assert await server.login("anna") == created["canonical_id"]
    assert await server.login("ann") != created["canonical_id"]
    with pytest.raises(InvalidRequest, match="already exists"):
        await server.write(f"entity-alias/id/{created['id']}", name="ANN")


async def test_a_write_by_name_replaces_an_alias_and_a_write_by_id_updates_it(server):
    created = await alias(server, "ann", custom_metadata={"k": "v"})
    await server.write(f"entity-alias/id/{created['id']}", name="anna")
    assert (await server.read(f"entity-alias/id/{created['id']}"))["custom_metadata"] == {"k": "v"}
    assert await alias(server, "anna") == created
    assert (await server.read(f"entity-alias/id/{created['id']}"))["custom_metadata"] == {}


async def test_an_alias_moves_to_another_entity(server):
    created = await alias(server, "ann")
    assert await server.login("ann") == created["canonical_id"]
    target = await server.entity("target")
    assert (await alias(server, "ann", canonical_id=target))["canonical_id"] == target
    assert await server.login("ann") == target
    assert (await server.read(f"entity/id/{created['canonical_id']}"))["aliases"] == []


async def adopted_spellings(server):
    """Return the alias kim, whose entity also has the alias Kim."""
    created = await alias(server, "kim")
    entities = server.tenant.identity.entities
    entity = await entities.get(server.tenant.store, created["canonical_id"])
    adopted = entity.with_alias(replace(entity.aliases[0], id="second", name="Kim"))
    await server.tenant.store.run(lambda txn: entities.save(txn, adopted, entity))
    return created


async def test_an_adopted_alias_moves_only_without_its_other_spelling(server):
    created, bob = await adopted_spellings(server), await server.entity("bob")
    with pytest.raises(InvalidRequest, match="only in case"):
        await server.write(f"entity-alias/id/{created['id']}", canonical_id=bob)
    assert await server.login("kim") == created["canonical_id"]
    await server.call("delete", "identity/entity-alias/id/second")
    await server.write(f"entity-alias/id/{created['id']}", canonical_id=bob)
    assert await server.login("kim") == bob


async def test_disabling_the_mount_does_not_let_one_spelling_move(server):
    created, bob = await adopted_spellings(server), await server.entity("bob")
    await server.call("delete", "sys/auth/one")
    with pytest.raises(InvalidRequest, match="only in case"):
        await server.write(f"entity-alias/id/{created['id']}", canonical_id=bob)


async def test_an_unchanged_alias_returns_an_empty_response(server):
    created = await alias(server, "ann")
    assert await alias(server, "ann") == {}
    assert await server.write(f"entity-alias/id/{created['id']}", name="ann") == {}


@pytest.mark.parametrize(
    ("data", "match"),
    [
        ({}, "must be provided"),
        ({"name": "a", "mount_accessor": "none"}, "invalid mount accessor"),
        ({"id": "none"}, "invalid alias ID"),
        ({"name": "a", "mount_accessor": "{one}", "canonical_id": "none"}, "invalid canonical ID"),
        ({"name": "a", "mount_accessor": "{one}", "custom_metadata": {"a": "v" * 513}}, "value is too long"),
    ],
)
async def test_invalid_aliases_are_rejected(server, data, match):
    if data.get("mount_accessor") == "{one}":
        data = data | {"mount_accessor": server.accessor()}
    with pytest.raises(InvalidRequest, match=match):
        await server.write("entity-alias", **data)


async def test_deleting(server):
    created = await alias(server, "ann")
    await server.call("delete", f"identity/entity-alias/id/{created['id']}")
    with pytest.raises(NotFound):
        await server.read(f"entity-alias/id/{created['id']}")
    with pytest.raises(NotFound):
        await server.call("list", "identity/entity-alias/id")
    assert await server.login("ann") != created["canonical_id"]


async def test_aliases_can_be_moved_from_a_disabled_mount(server):
    """Terraform does this when it replaces an auth method."""
    ann, group = await server.entity("ann"), await server.group("g", type="external")
    created = await alias(server, "ann", canonical_id=ann)
    team = await server.write("group-alias", name="team", mount_accessor=server.accessor(), canonical_id=group)
    await server.call("delete", "sys/auth/one")
    new = server.accessor("two")
    for kind, old, owner in (("entity", created["id"], ann), ("group", team["id"], group)):
        stored = await server.read(f"{kind}-alias/id/{old}")
        assert (stored["canonical_id"], stored["mount_path"]) == (owner, "")
        moved = {"name": stored["name"], "mount_accessor": new, "canonical_id": owner}
        assert (await server.write(f"{kind}-alias/id/{old}", **moved))["id"] == old
        assert (await server.read(f"{kind}-alias/id/{old}"))["mount_path"] == "auth/two/"
    assert await server.login("ann", "two") == ann
