"""``verify`` reports the indexes that disagree with their records, and a repair derives them."""

import base64
from contextlib import nullcontext

import orjson
import pytest
from caveau.common.errors import DamagedEntry, InvalidRequest, PermissionDenied
from caveau.server.damage.engine import UncachedView
from caveau.server.damage.links.scan import Links
from caveau.tests.server.damaging import damage, forget
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.accounts import add_user, log_in

from .test_damaged_entries import data, repair, verify

IDENTITY = "namespaces/root/identity/"


@pytest.fixture
async def server():
    server = await Server().start()
    server.bob = await add_user(server, "bob")
    yield server
    await server.seal()


async def write(server, path, **fields):
    return ((await server.call("update", f"identity/{path}", fields)).data or {}).get("id")


async def only_key(server, folder):
    (key,) = await server.keys_stored(f"namespaces/root/{folder}")
    return key


def consent(older, *keys):
    return {"entries": {key: base64.b64encode(older[key]).decode() for key in keys}, "allow_older": [*keys]}


async def groups_of(server, entity_id):
    return set((await data(server, f"identity/entity/id/{entity_id}"))["group_ids"] or ())


@pytest.mark.parametrize(
    "folder", ["sys/lease/id/auth/", "sys/expire/", "identity/alias-name/", "identity/entity-name/", "identity/alias/"]
)
async def test_a_missing_link_is_reported_and_repaired(server, folder):
    await log_in(server, "bob")
    await forget(server, key := await only_key(server, folder))
    assert await verify(server) == [key]
    assert "so a revocation or a login can miss it" in server.core.problems.of_kind("storage_index")[key].cause
    assert [*(await repair(server)).values()] == ["repaired"]
    assert await only_key(server, folder) == key
    assert [problem.kind for problem in server.core.problems.current()] == ["storage_lost_writes"]


async def test_a_stale_link_that_readers_ignore_is_not_reported(server):
    token = await log_in(server, "bob")
    await server.token(by=server.root)
    await forget(server, f"token/id/{server.tenant.tokens.hash(token)}")
    await forget(server, f"entity/{server.bob}")
    assert await verify(server) == []


async def test_a_token_that_is_being_expired_is_not_reported(server):
    key = server.tenant.tokens.hash(await server.token(ttl="1m"))
    server.clock.advance(120)
    await server.tenant.store.run(lambda txn: server.tenant.tokens.prepare_to_expire(txn, key))
    assert not await server.keys_stored("namespaces/root/sys/lease/id/")
    barrier = server.core.seal.barrier
    assert await Links(UncachedView(server.store, barrier.decrypt)).scan() == []


async def test_a_token_that_is_revoked_during_the_scan_is_not_reported(server, monkeypatch):
    token = await server.token(ttl="1m")
    view = UncachedView(server.store, server.core.seal.barrier.decrypt)
    read, key = view.get, server.tenant.tokens.storage_key(server.tenant.tokens.hash(token))

    async def read_and_revoke(name):
        value = await read(name)
        if name == key and value:
            await server.call("update", "auth/token/revoke", {"token": token})
        return value

    monkeypatch.setattr(view, "get", read_and_revoke)
    assert await Links(view).scan() == []


@pytest.mark.parametrize("is_entity_damaged", [False, True])
async def test_a_disabled_user_gets_no_new_entity(server, is_entity_damaged):
    await write(server, f"entity/id/{server.bob}", disabled=True)
    older, entity = server.store.copy(), f"{IDENTITY}entity/{server.bob}"
    await write(server, f"entity/id/{server.bob}", metadata={"a": "b"})
    await damage(server, await only_key(server, "identity/alias-name/"))
    if is_entity_damaged:
        await damage(server, entity)
    await verify(server)
    await repair(server, entries=consent(older, entity)["entries"], discard=True)
    with pytest.raises(DamagedEntry if is_entity_damaged else PermissionDenied):
        await log_in(server, "bob")
    await repair(server, **consent(older, entity))
    with pytest.raises(PermissionDenied):
        await log_in(server, "bob")


@pytest.mark.parametrize("are_links_damaged", [False, True])
async def test_an_older_entity_takes_no_name_from_an_intact_one(server, are_links_damaged):
    older, entity = server.store.copy(), f"{IDENTITY}entity/{server.bob}"
    (alias,) = (await data(server, f"identity/entity/id/{server.bob}"))["aliases"]
    await write(server, f"entity/id/{server.bob}", name="robert")
    other = await write(server, "entity", name="bob")
    await write(server, f"entity-alias/id/{alias['id']}", canonical_id=other)
    folders = ("alias/", "alias-name/", "entity-name/") if are_links_damaged else ()
    for key in [entity, *[key for folder in folders for key in await server.keys_stored(IDENTITY + folder)]]:
        await damage(server, key)
    await verify(server)
    await repair(server, **consent(older, entity))
    assert (await data(server, "identity/entity/name/bob"))["id"] == other
    assert (await server.lookup(await log_in(server, "bob")))["entity_id"] == other
    assert await only_key(server, "identity/entity-name/")
    assert [name for name in await verify(server) if name] == []


@pytest.mark.parametrize("lose", [damage, forget])
async def test_aliases_that_differ_in_case_keep_their_entities(server, lose):
    await server.call("update", "sys/auth/jwt", {"type": "jwt", "config": {"case_sensitive_alias": True}})
    accessor, ids = (await data(server, "sys/auth"))["jwt/"]["accessor"], {}
    for name in ("ann", "Ann"):
        ids[name] = await write(server, "entity")
        await write(server, "entity-alias", name=name, mount_accessor=accessor, canonical_id=ids[name])
    for key in await server.keys_stored(f"{IDENTITY}alias-name/{accessor}/"):
        await lose(server, key)
        await verify(server)
        await repair(server)
        for name, id_ in ids.items():
            assert await write(server, "lookup/entity", alias_name=name, alias_mount_accessor=accessor) == id_


async def test_a_membership_whose_sides_are_both_lost_needs_consent(server):
    old = await write(server, "group", member_entity_ids=[server.bob])
    older, listed = server.store.copy(), f"{IDENTITY}entity-groups/{server.bob}"
    new = await write(server, "group", member_entity_ids=[server.bob])
    for key in (listed, f"group-member/{old}/{server.bob}"):
        await damage(server, key)
    await verify(server)
    assert "withheld" in (await repair(server, entries=consent(older, listed)["entries"])).values()
    with pytest.raises(DamagedEntry):
        await log_in(server, "bob")
    await repair(server, **consent(older, listed))
    assert await groups_of(server, server.bob) == {old, new}
    assert await verify(server) == [""]
    assert server.core.storage_health.has("lost_writes")


async def test_an_older_group_gets_its_nesting_from_the_intact_groups(server):
    child = await write(server, "group", member_entity_ids=[server.bob])
    left, joined = await write(server, "group", member_group_ids=[child]), await write(server, "group")
    older = server.store.copy()
    await write(server, f"group/id/{left}", member_group_ids=[])
    await write(server, f"group/id/{joined}", member_group_ids=[child])
    key = await damage(server, f"identity/group/{child}")
    await verify(server)
    await repair(server, **consent(older, key))
    assert await groups_of(server, server.bob) == {child, joined}


@pytest.mark.parametrize("is_nested", [False, True])
@pytest.mark.parametrize("is_member", [False, True])
async def test_intact_sides_that_disagree_are_reported_until_the_change_is_repeated(server, is_nested, is_member):
    child = await write(server, "group", member_entity_ids=[server.bob])
    field, member = ("member_group_ids", child) if is_nested else ("member_entity_ids", server.bob)
    group = await write(server, "group", **{field: [] if is_member else [member]})
    side = IDENTITY + (f"group/{child}" if is_nested else f"entity-groups/{server.bob}")
    older, change = await server.tenant.store.get(side), {field: [member] if is_member else []}
    await write(server, f"group/id/{group}", **change)
    await server.tenant.store.change({side: older})  # as a repair by release 0.9.0 does
    assert await verify(server)
    assert await repair(server) == {}
    assert "disagree" in orjson.dumps(await data(server, "sys/storage/verify")).decode()
    await write(server, f"group/id/{group}", **change)
    assert (group in await groups_of(server, server.bob), await verify(server)) == (is_member, [])


async def test_an_external_group_lists_the_members_that_have_its_policies(server):
    group, identity = await write(server, "group", type="external"), server.tenant.identity
    await server.tenant.store.run(lambda txn: identity.groups.add_member(txn, group, server.bob))
    await forget(server, f"group-member/{group}/{server.bob}")
    await verify(server)
    await repair(server)
    assert (await data(server, f"identity/group/id/{group}"))["member_entity_ids"] == [server.bob]


@pytest.mark.parametrize("change", ["disable", "move", "replace"])
async def test_a_token_whose_mount_is_gone_is_revoked_instead_of_linked(server, change):
    await server.policy("default", 'path "auth/token/*" { capabilities = ["read", "update"] }')
    token = await log_in(server, "bob")
    await forget(server, await only_key(server, "sys/lease/id/auth/"))
    child = await server.token(by=token)
    await forget(server, await only_key(server, "sys/token/parent/"))
    if change == "move":
        await server.call("update", "sys/remount", {"from": "auth/userpass", "to": "auth/staff"})
    else:
        await server.call("delete", "sys/auth/userpass")
    if change == "replace":
        await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.reap()
    assert await server.alive(token)
    await verify(server)
    assert any("a revocation has missed" in problem.cause for problem in server.core.problems.current())
    assert "revoked" in (await repair(server)).values()
    assert not await server.alive(token)
    assert not await server.alive(child)
    assert not server.core.problems.of_kind("storage_index")


@pytest.mark.parametrize("change", ["rename", "delete"])
async def test_a_token_that_has_outlived_its_alias_is_linked_again(server, change):
    token = await log_in(server, "bob")
    (alias,) = (await data(server, f"identity/entity/id/{server.bob}"))["aliases"]
    path = f"identity/entity-alias/id/{alias['id']}"
    await (server.call("update", path, {"name": "robert"}) if change == "rename" else server.call("delete", path))
    await forget(server, await only_key(server, "sys/lease/id/auth/"))
    await verify(server)
    assert [*(await repair(server)).values()] == ["repaired"]
    assert await server.alive(token)


@pytest.mark.parametrize("is_revoked", [True, False])
async def test_a_token_without_the_link_from_its_parent_follows_that_parent(server, is_revoked):
    parent = await server.token(["root"], at="auth/token/create-orphan")
    child = await server.token(by=parent)
    await forget(server, await only_key(server, "sys/token/parent/"))
    if is_revoked:
        await server.call("update", "auth/token/revoke-self", token=parent)
    await verify(server)
    await repair(server)
    assert await server.alive(child) != is_revoked


@pytest.mark.parametrize("namespace", ["", "team/"])
@pytest.mark.parametrize("is_revoked", [True, False])
async def test_a_lease_without_the_link_from_its_token_follows_that_token(server, namespace, is_revoked):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", f"{namespace}sys/mounts/ssh", {"type": "ssh"})
    role = {"key_type": "otp", "default_user": "a", "cidr_list": "10.0.0.0/8"}
    await server.call("update", f"{namespace}ssh/roles/a", role)
    token = await server.token(["root"])
    lease = await server.call("update", f"{namespace}ssh/creds/a", {"ip": "10.0.0.1"}, token)
    await forget(server, await only_key(server, "sys/lease/token/"))
    if is_revoked:
        await server.call("update", "auth/token/revoke-self", token=token)
    await server.core.namespaces.reaper.reap()
    await verify(server)
    await repair(server)
    await server.core.namespaces.reaper.reap()
    with pytest.raises(InvalidRequest, match="OTP not found") if is_revoked else nullcontext():
        await server.call("update", f"{namespace}ssh/verify", {"otp": lease.data["key"]})


async def test_a_damaged_marker_of_a_former_login_that_no_record_needs_is_repaired(server):
    await server.tenant.store.change({(key := f"{IDENTITY}former-logins-of/{server.bob}/unused"): b""})
    await damage(server, key)
    await verify(server)
    assert [*(await repair(server)).values()] == ["repaired"]
    assert await verify(server) == []
