"""The data of a mount stays reachable, and its restrictions stay in force, after its entry in the table is lost."""

import bcrypt
import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied, Unavailable
from caveau.server.mounts.layout import NAMESPACES, Namespace
from caveau.server.namespaces.deletions import FOLDER, Deletion
from caveau.server.namespaces.lost_mounts import FOREVER, detach_mount
from caveau.tests.server.damaging import damage, key_ending
from caveau.tests.server.harness import Server
from caveau.tests.support.waiting import eventually

from .test_damaged_entries import data, repair, verify
from .test_older_versions import snapshot_entry

PASSWORD_HASH = bcrypt.hashpw(b"correct-horse", bcrypt.gensalt(5)).decode()


@pytest.fixture
async def server():
    server = await Server().start()
    yield server
    await server.seal()


async def lose_entry(server, mount_path):
    """Destroy the entry of a mount and repair it without a snapshot. Returns the entry's former content."""
    entry = await data(server, mount_path)
    await damage(server, f"/{entry['uuid']}")
    await verify(server)
    assert list((await repair(server)).values()) == ["detached"]
    return entry


@pytest.mark.parametrize("namespace", ["", "home/"])
@pytest.mark.parametrize(("kind", "path", "claimed"), [("kv-v2", "data/wifi", "kv"), ("kv", "wifi", "kv-v2")])
async def test_secrets_come_back_with_the_version_of_their_engine(server, namespace, kind, path, claimed):
    await server.call("update", "sys/namespaces/home")
    await server.call("update", f"{namespace}sys/mounts/secret", {"type": kind})
    await server.call("update", f"{namespace}secret/{path}", {"data": {"password": "1"}})
    restore = f"{namespace}sys/deletions/{(await lose_entry(server, f'{namespace}sys/mounts/secret'))['uuid']}/restore"

    for body in ({}, {"type": "transit"}):
        with pytest.raises(InvalidRequest, match="specify"):
            await server.call("update", restore, body)
    await server.call("update", restore, {"path": "secret", "type": claimed})
    assert (await data(server, f"{namespace}secret/{path}"))["data"] == {"password": "1"}
    assert await verify(server) == [""]  # only the alarm


async def test_mounts_can_be_enabled_after_the_id_of_the_last_change_was_lost(server):
    await server.tenant.store.change({"namespaces/root/core/mounts-changed": b"from 0.4.0"})
    await damage(server, "/core/mounts-changed")
    await verify(server)
    assert list((await repair(server)).values()) == ["discarded"]
    await server.call("update", "sys/mounts/secret", {"type": "kv"})


async def enable_with_user(server, path):
    await server.call("update", f"sys/auth/{path}", {"type": "userpass"})
    await server.call("update", f"auth/{path}/users/ann", {"password_hash": PASSWORD_HASH})
    return (await data(server, f"sys/auth/{path}"))["accessor"]


def log_in(server, path="userpass"):
    return server.call("update", f"auth/{path}/login/ann", {"password": "correct-horse"}, "")


async def test_an_auth_method_comes_back_only_with_the_accessor_that_its_enforcement_names(server):
    accessor, other = await enable_with_user(server, "userpass"), await enable_with_user(server, "other")
    await log_in(server, "other")
    method = (await server.call("update", "identity/mfa/method/totp", {"issuer": "home"})).data["method_id"]
    enforcement = {"mfa_method_ids": method, "auth_method_accessors": accessor}
    await server.call("update", "identity/mfa/login-enforcement/all", enforcement)
    restore = f"sys/deletions/{(await lose_entry(server, 'sys/auth/userpass'))['uuid']}/restore"

    body = {"path": "userpass", "type": "userpass"}
    for wrong in ("", other, "auth_userpass_00000000"):
        with pytest.raises(InvalidRequest, match=f"one of {accessor}, new$"):
            await server.call("update", restore, body | {"accessor": wrong})
    await server.call("update", restore, body | {"accessor": accessor})
    auth = (await log_in(server)).auth
    assert (auth["client_token"], bool(auth["mfa_requirement"])) == ("", True)


@pytest.mark.parametrize("keeps_accessor", [True, False])
async def test_a_disabled_user_stays_disabled_unless_the_operator_chooses_a_new_accessor(server, keeps_accessor):
    accessor = await enable_with_user(server, "userpass")
    await server.call("update", f"identity/entity/id/{(await log_in(server)).auth['entity_id']}", {"disabled": True})
    restore = f"sys/deletions/{(await lose_entry(server, 'sys/auth/userpass'))['uuid']}/restore"

    body = {"path": "userpass", "type": "userpass"}
    with pytest.raises(InvalidRequest, match=accessor):
        await server.call("update", restore, body)
    await server.call("update", restore, body | {"accessor": accessor if keeps_accessor else "new"})
    if keeps_accessor:
        with pytest.raises(PermissionDenied):
            await log_in(server)
    else:
        assert (await log_in(server)).auth["client_token"]


@pytest.mark.parametrize("wrong", ["kv", "kv-v2", "pki", "totp"])
async def test_a_wrong_type_can_be_corrected(server, wrong):
    await server.call("update", "sys/mounts/transit", {"type": "transit"})
    await server.call("update", "transit/keys/backup")
    ciphertext = (await server.call("update", "transit/encrypt/backup", {"plaintext": "MQ=="})).data["ciphertext"]
    restore = f"sys/deletions/{(await lose_entry(server, 'sys/mounts/transit'))['uuid']}/restore"

    await server.call("update", restore, {"path": "transit", "type": wrong})
    await server.call("delete", "sys/mounts/transit")
    await server.call("update", restore, {"type": "transit"})
    assert (await server.call("update", "transit/decrypt/backup", {"ciphertext": ciphertext})).data[
        "plaintext"
    ] == "MQ=="


async def test_an_auth_method_keeps_its_accessor_when_its_type_is_corrected(server):
    accessor = await enable_with_user(server, "userpass")
    entity = (await log_in(server)).auth["entity_id"]
    restore = f"sys/deletions/{(await lose_entry(server, 'sys/auth/userpass'))['uuid']}/restore"

    await server.call("update", restore, {"path": "userpass", "type": "approle", "accessor": accessor})
    await server.call("delete", "sys/auth/userpass")
    await server.call("update", restore, {"type": "userpass"})
    assert (await log_in(server)).auth["entity_id"] == entity


async def test_the_type_of_a_mount_that_was_never_lost_cannot_be_changed():
    server = await Server(keep_deleted_for=3600).start()
    await server.call("update", "sys/mounts/transit", {"type": "transit"})
    uuid = (await data(server, "sys/mounts/transit"))["uuid"]
    await server.call("delete", "sys/mounts/transit")
    await server.call("update", f"sys/deletions/{uuid}/restore", {"type": "kv"})
    assert (await data(server, "sys/mounts/transit"))["type"] == "transit"
    await server.seal()


@pytest.mark.parametrize("namespace", ["", "home/"])
async def test_token_roles_come_back_with_their_aliases(server, namespace):
    await server.call("update", "sys/namespaces/home")
    roles, create = f"{namespace}auth/token/roles", f"{namespace}auth/token/create/people"
    await server.call("update", f"{roles}/people", {"allowed_entity_aliases": "ann"})
    token = {"entity_alias": "ann", "policies": ["default"]}
    entity = (await server.call("update", create, token)).auth["entity_id"]
    entry = await lose_entry(server, f"{namespace}sys/auth/token")
    restore, body = (
        f"{namespace}sys/deletions/{entry['uuid']}/restore",
        {"type": "token", "accessor": entry["accessor"]},
    )

    await server.call("update", f"{roles}/since")
    for fields, error in (({"accessor": ""}, entry["accessor"]), ({"path": "other"}, "only at"), ({}, "delete them")):
        with pytest.raises(InvalidRequest, match=error):
            await server.call("update", restore, body | fields)
    await server.call("delete", f"{roles}/since")
    await server.call("update", restore, body | {"path": "token"})
    assert (await server.call("update", create, token)).auth["entity_id"] == entity
    await server.seal()
    await server.unseal()
    assert (await server.call("update", create, token)).auth["entity_id"] == entity
    assert await verify(server) == [""]  # only the alarm


async def test_the_data_of_another_auth_method_does_not_become_that_of_the_token_mount(server):
    await enable_with_user(server, "userpass")
    restore = f"sys/deletions/{(await lose_entry(server, 'sys/auth/userpass'))['uuid']}/restore"
    for kind, error in (("token", "cannot mount"), ("userpass", "already in use")):
        with pytest.raises(InvalidRequest, match=error):
            await server.call("update", restore, {"path": "token", "type": kind})


async def test_a_discarded_namespace_comes_back_locked_under_another_name(server):
    id_ = (await server.call("update", "sys/namespaces/home")).data["id"]
    await server.call("update", "home/sys/namespaces/kids")
    for namespace in ("home", "home/kids"):
        await server.call("update", f"{namespace}/sys/mounts/secret", {"type": "kv"})
        await server.call("update", f"{namespace}/secret/wifi", {"password": namespace})
    await damage(server, f"core/namespaces/{id_}")
    assert len(await verify(server)) == 1
    assert list((await repair(server, discard=True)).values()) == ["discarded"]
    assert await verify(server) == [""]  # only the alarm

    (path,) = (await server.call("list", "sys/namespaces")).data["keys"]
    with pytest.raises(Unavailable, match="locked"):
        await data(server, f"{path}secret/wifi")
    await server.call("update", f"sys/namespaces/api-lock/unlock/{path.rstrip('/')}")
    assert await data(server, f"{path}secret/wifi") == {"password": "home"}
    await server.call("update", "sys/namespaces/home")
    assert await data(server, "home/kids/secret/wifi") == {"password": "home/kids"}


async def test_a_repair_does_not_revive_a_deleted_namespace(server):
    id_ = (await server.call("update", "sys/namespaces/home")).data["id"]
    await server.call("update", "home/sys/mounts/secret", {"type": "kv"})
    await server.call("update", "home/secret/wifi", {"password": "1"})

    async def delete_all_but_the_data(txn):
        txn.delete(NAMESPACES + id_)
        txn.put(FOLDER + id_, Deletion(id_, Namespace(id_).prefix, "home/", "namespace", 0, FOREVER, "").dump())

    await server.tenant.store.run(delete_all_but_the_data)
    await server.store.commit({NAMESPACES + id_: bytes(60)})
    await verify(server)
    await repair(server, discard=True)
    assert await server.store.get(NAMESPACES + id_) is None


async def test_a_discarded_record_without_data_leaves_no_namespace(server):
    await server.store.commit({"core/namespaces/abcdef": b"damaged"})
    await verify(server)
    assert list((await repair(server, discard=True)).values()) == ["discarded"]
    with pytest.raises(NotFound):
        await server.call("list", "sys/namespaces")


async def test_a_lock_applies_below_a_discarded_namespace(server):
    await server.call("update", "sys/namespaces/home")
    id_ = (await server.call("update", "home/sys/namespaces/kids")).data["id"]
    await server.call("update", "home/kids/sys/namespaces/ann")
    await server.call("update", "sys/namespaces/api-lock/lock/home")
    await damage(server, f"core/namespaces/{id_}")
    await verify(server)
    await repair(server, discard=True)
    with pytest.raises(Unavailable, match="locked"):
        await server.call("read", "sys/mounts", namespace="home/kids/ann/")


@pytest.mark.parametrize("outcome", ["restored", "moved", "deleted"])
async def test_the_tokens_of_a_lost_auth_method_survive_only_if_it_returns_to_its_path(server, outcome):
    await enable_with_user(server, "userpass")
    token = (await log_in(server)).auth["client_token"]
    uuid, store = (await data(server, "sys/auth/userpass"))["uuid"], server.tenant.store
    older = await store.get(key := await key_ending(server, f"core/auth/{uuid}"))
    await store.run(lambda txn: detach_mount(txn, key, older, server.clock.time()))  # as if its path had been taken
    await server.seal()
    await server.unseal()

    if outcome == "restored":
        await server.call("update", f"sys/deletions/{uuid}/restore", {"path": "userpass"})
        assert await server.alive(token)
        return
    server.clock.advance(1)
    await enable_with_user(server, "userpass")
    newer = (await log_in(server)).auth["client_token"]
    if outcome == "moved":
        await server.call("update", f"sys/deletions/{uuid}/restore", {"path": "other"})
    else:
        await server.call("delete", f"sys/deletions/{uuid}")
    assert (await server.alive(token), await server.alive(newer)) == (False, True)


async def test_correcting_the_type_keeps_the_accessor_and_the_settings(server):
    accessor = await enable_with_user(server, "userpass")
    await server.call("update", f"identity/entity/id/{(await log_in(server)).auth['entity_id']}", {"disabled": True})
    restore = f"sys/deletions/{(await lose_entry(server, 'sys/auth/userpass'))['uuid']}/restore"
    await server.call("update", restore, {"path": "userpass", "type": "userpass", "accessor": accessor})
    await server.call("update", "sys/auth/userpass/tune", {"default_lease_ttl": 60, "max_lease_ttl": 60})
    await server.call("delete", "sys/auth/userpass")

    with pytest.raises(InvalidRequest, match="cannot be changed"):
        await server.call("update", restore, {"type": "userpass", "accessor": "new"})
    await server.call("update", restore, {"type": "userpass", "accessor": accessor})
    assert (await data(server, "sys/auth/userpass/tune"))["max_lease_ttl"] == 60
    with pytest.raises(PermissionDenied):
        await log_in(server)


async def test_the_owner_of_a_discarded_namespace_cannot_unlock_it(server):
    id_ = (await server.call("update", "sys/namespaces/home")).data["id"]
    await server.call(
        "update", "home/sys/policies/acl/owner", {"policy": 'path "*" { capabilities = ["update", "sudo"] }'}
    )
    owner = (await server.call("update", "home/auth/token/create", {"policies": ["owner"]})).auth["client_token"]
    await damage(server, f"core/namespaces/{id_}")
    await verify(server)
    await repair(server, discard=True)

    (path,) = (await server.call("list", "sys/namespaces")).data["keys"]
    with pytest.raises(InvalidRequest, match="token of the root namespace"):
        await server.call("update", f"{path}sys/namespaces/api-lock/unlock", token=owner)
    await server.call("update", f"{path}sys/namespaces/api-lock/unlock")


@pytest.mark.parametrize(("since", "action"), [("tuned", "restored"), ("disabled", "discarded"), ("moved", "detached")])
async def test_an_older_mount_returns_only_with_consent_and_if_it_still_fits(since, action):
    server = await Server(keep_deleted_for=3600).start(("kv",))
    await server.call("update", "kv/wifi", {"password": "1"})
    uuid = (await data(server, "sys/mounts/kv"))["uuid"]
    (key,) = older = await snapshot_entry(server, f"core/mounts/{uuid}")
    if since == "disabled":
        await server.call("delete", "sys/mounts/kv")
    elif since == "moved":
        await server.call("update", "sys/remount", {"from": "kv", "to": "moved"})
        await eventually(lambda: "moved/" in [mount.point for mount in server.tenant.router])
        await server.call("update", "sys/mounts/kv", {"type": "kv"})
    await server.store.commit({key: bytes(60)})
    await verify(server)
    if since == "tuned":
        assert list((await repair(server, entries=older)).values()) == ["withheld"]
    assert list((await repair(server, entries=older, allow_older=[key])).values()) == [action]
    if since != "tuned":
        await server.call("update", f"sys/deletions/{uuid}/restore", {"path": "back"})
    assert await data(server, "kv/wifi" if since == "tuned" else "back/wifi") == {"password": "1"}
    await server.seal()
