"""References to records that no longer exist. An older node in the cluster, or a repair, can leave them behind."""

from dataclasses import replace

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.server.access.expiry.lease_index import escape
from caveau.server.access.leases.leases import token_leases_prefix
from caveau.tests.server.damaging import forget
from caveau.tests.server.identity.accounts import add_user, allow, log_in
from caveau.tests.server.interleaving import run_after


async def invite(server, name):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    user = await server.write("user", name=name)
    return user["entity_id"], user["invitation"]["token"]


async def test_the_grants_of_a_missing_entity_block_neither_a_move_nor_disabling_the_mount(server):
    ann = await server.entity("ann")
    await server.call("update", "kv-v1/a", {"a": "b"})
    await server.call("patch", f"sys/grants/entity/id/{ann}", {"grants": {"kv-v1/a": "reader"}})
    await forget(server, f"/entity/{ann}")
    await server.call("update", "sys/move", {"from": "kv-v1/a", "to": "kv-v1/b"})
    assert (await server.call("list", "kv-v1")).data["keys"] == ["b"]
    await server.call("delete", "sys/mounts/kv-v1")
    assert [key for key in await server.keys_stored() if "entity-grants/" in key] == []


async def test_a_group_whose_parent_and_subgroup_are_missing_can_be_deleted(server):
    child = await server.group("child")
    group = await server.group("group", member_group_ids=[child])
    parent = await server.group("parent", member_group_ids=[group])
    method = (await server.write("mfa/method/totp", issuer="Caveau"))["method_id"]
    await server.write("mfa/login-enforcement/all", mfa_method_ids=[method], identity_group_ids=[group])
    for missing in (child, parent):
        await forget(server, f"/group/{missing}")
    await server.call("delete", f"identity/group/id/{group}")
    with pytest.raises(NotFound):
        await server.read(f"group/id/{group}")


async def test_the_invitation_of_a_missing_entity_does_not_block_disabling_its_auth_method(server):
    ann, _ = await invite(server, "ann")
    await forget(server, f"/entity/{ann}")
    await server.call("delete", "sys/auth/userpass")
    assert "userpass/" not in (await server.call("read", "sys/auth")).data


async def test_an_invitation_is_not_valid_for_a_username_that_an_older_node_has_changed(server):
    ann, token = await invite(server, "ann")
    entities = server.tenant.identity.entities

    async def rename(txn):
        entity = await entities.get(txn, ann)
        await entities.save(txn, entity.with_alias(replace(entity.aliases[0], name="admin")), entity)

    await server.tenant.store.run(rename)
    with pytest.raises(InvalidRequest, match="not valid"):
        await server.call("update", "identity/invitation/accept", {"token": token, "password": "a password"}, "")


async def test_a_missing_token_is_not_a_session(server):
    await add_user(server, "ann", allow("identity/self/*"))
    kept, missing = await log_in(server, "ann"), await log_in(server, "ann")
    await forget(server, f"/token/id/{server.tenant.tokens.hash(missing)}")
    assert (await server.call("read", "identity/self/sessions", token=kept)).data["total"] == 1


async def test_a_lease_in_a_deleted_namespace_counts_as_revoked_when_its_user_is_offboarded(server):
    ann = await add_user(server, "ann")
    prefix = token_leases_prefix(server.tenant.tokens.hash(await log_in(server, "ann")))

    async def add_pointer(txn):
        txn.put(f"{prefix}gone.{escape('ssh/creds/nas/1')}", b"")

    await server.tenant.store.run(add_pointer)
    report = await server.write(f"entity/id/{ann}/offboard")
    assert (report["revoked_leases"], report["not_revoked"]) == (1, [])


async def test_a_group_that_moves_to_another_auth_method_keeps_its_members_when_the_first_is_purged(
    server, monkeypatch
):
    group = await server.group("staff", type="external")
    alias = {"name": "staff", "canonical_id": group}
    alias["id"] = (await server.write("group-alias", mount_accessor=server.accessor("one"), **alias))["id"]

    async def move_and_log_in():
        await server.write("group-alias", mount_accessor=server.accessor("two"), **alias)
        members.append(await server.login("ann", "two", group_aliases=["staff"]))

    members, store = [], server.tenant.store
    run_after(monkeypatch, store, "list", move_and_log_in)
    await server.tenant.identity.groups.suspend_mount_memberships(server.tenant.identity.area, server.accessor("one"))
    assert (await server.read(f"group/id/{group}"))["member_entity_ids"] == members != []
