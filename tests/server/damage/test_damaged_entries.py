"""A damaged entry grants nothing, breaks nothing else, and can be replaced."""

import asyncio
import base64
from contextlib import suppress

import orjson
import pytest
from caveau.common.errors import CaveauError, DamagedEntry, InvalidRequest, NotFound, PermissionDenied
from caveau.server.access.leases.lease import failure_message
from caveau.server.http.edge.rendering import render_error
from caveau.storage.inmem import InmemStore
from caveau.storage.postgresql.store import PostgresqlStore
from caveau.tests.server.damaging import damage, key_ending
from caveau.tests.server.harness import Server
from caveau.tests.support.waiting import eventually

ALLOW = 'path "kv/*" { capabilities = ["read"] }'
DENY = 'path "kv/wifi" { capabilities = ["deny"] }'


@pytest.fixture
async def server():
    server = await Server(keep_deleted_for=3600).start(("kv", "kv-v2"))
    await server.call("update", "kv/wifi", {"password": "1"})
    for number in "12":
        await server.call("update", "kv-v2/data/wifi", {"data": {"password": number}})
    yield server
    await server.seal()


async def data(server, path, **options):
    return orjson.loads(orjson.dumps((await server.call("read", path, **options)).data))


async def token_with(server, path, *capabilities):
    name = "-".join(capabilities)
    await server.policy(name, f'path "{path}" {{ capabilities = {orjson.dumps(capabilities).decode()} }}')
    return await server.token([name])


async def verify(server):
    """Verify the storage, and return the names of what is damaged."""
    await server.call("update", "sys/storage/verify")
    await eventually(lambda: server.core.storage_monitor.scrub is None)
    status = await data(server, "sys/storage/verify")
    assert not status["last_error"]
    return sorted(problem["name"] for problem in status["problems"])


async def repair(server, **fields):
    response = await server.call("update", "sys/storage/repair", fields)
    return {entry["name"]: entry["action"] for entry in response.data["entries"]}


async def test_verification_bypasses_the_cache_and_is_reported_without_names(server):
    assert await verify(server) == []
    await data(server, "kv-v2/data/wifi")
    await damage(server, "versions/wifi/2", evict=False)
    events = []
    server.core.namespaces.events.publish_storage_health = lambda change, details: events.append(
        (change, details["name"])
    )
    stored = server.store.copy()

    assert await verify(server) == ["kv-v2/wifi, version 2"]
    assert server.store.copy() == stored
    for path in ("sys/health", "sys/seal-status"):
        response = await server.call("read", path, token="")
        assert (response.status in (0, 200), response.data["storage_damaged"]) == (True, True)
        assert "wifi" not in str(response.data)

    await server.call("update", "kv-v2/destroy/wifi", {"versions": [2]})
    assert "storage_damaged" not in await data(server, "sys/health")
    assert events == [("problem", "kv-v2/wifi, version 2"), ("resolved", "kv-v2/wifi, version 2")]


@pytest.mark.slow
async def test_postgresql_is_verified_and_repaired(postgresql):
    store = PostgresqlStore(postgresql.url(await asyncio.to_thread(postgresql.create_database)))
    await store.open()
    server = await Server(store).start(("kv",))
    try:
        await server.call("update", "kv/wifi", {"password": "1"})
        await damage(server, "v1/wifi", evict=False)
        assert await verify(server) == ["kv/wifi"]
        assert await repair(server, discard=True) == {"kv/wifi": "discarded"}
    finally:
        await server.core.stop()
        await store.close()


async def test_the_scrub_runs_without_a_request():
    server = await Server(storage_scrub_interval=0.01).start(("kv",))
    await server.call("update", "kv/wifi", {"password": "1"})
    await damage(server, "v1/wifi")
    await eventually(lambda: server.core.storage_health.damaged)
    await server.seal()


@pytest.mark.parametrize(("op", "path"), [("read", "verify"), ("update", "verify"), ("update", "repair")])
async def test_verifying_and_repairing_need_sudo(server, op, path):
    token = await token_with(server, "sys/*", "read", "update")
    with pytest.raises(PermissionDenied):
        await server.call(op, f"sys/storage/{path}", token=token)


async def test_overwriting_a_kv_1_secret_is_an_update(server):
    await damage(server, "v1/wifi")
    with pytest.raises(PermissionDenied):
        await server.call("update", "kv/wifi", {"password": "2"}, await token_with(server, "kv/*", "create"))
    await server.call("update", "kv/wifi", {"password": "2"}, await token_with(server, "kv/*", "update"))
    assert await data(server, "kv/wifi") == {"password": "2"}


async def test_overwriting_damaged_metadata_needs_the_permission_to_delete_it(server):
    await damage(server, "metadata/wifi")
    new = {"data": {"password": "3"}}
    with pytest.raises(PermissionDenied):
        await server.call("update", "kv-v2/data/wifi", new, await token_with(server, "kv-v2/*", "create", "delete"))
    with pytest.raises(DamagedEntry, match="caveau operator verify -repair"):
        await server.call("update", "kv-v2/data/wifi", new, await token_with(server, "kv-v2/*", "update"))
    with pytest.raises(InvalidRequest, match="check-and-set"):
        await server.call("update", "kv-v2/data/wifi", new | {"options": {"cas": 0}})

    response = await server.call("update", "kv-v2/data/wifi", new)
    assert (response.data["version"], len(response.warnings)) == (3, 1)
    assert (await data(server, "kv-v2/data/wifi", data={"version": 1}))["data"] is None
    await server.call("update", "kv-v2/undelete/wifi", {"versions": [1]})
    assert (await data(server, "kv-v2/data/wifi", data={"version": 1}))["data"] == {"password": "1"}


@pytest.mark.parametrize("suffix", ["metadata/wifi", "versions/wifi/2"])
async def test_a_damaged_kv_2_secret_can_be_listed_and_deleted(server, suffix):
    await damage(server, suffix)
    assert (await server.call("list", "kv-v2/detailed-metadata")).data["keys"] == ["wifi"]
    await server.call("delete", "kv-v2/metadata/wifi")
    await server.call("delete", "kv-v2/deleted/wifi")
    assert await verify(server) == []
    assert not [key for key in await server.keys_stored() if "/wifi/" in key]


OBJECTS = [
    ("sys/policies/acl/thing", {"policy": ALLOW}),
    ("auth/token/roles/thing", {"orphan": True}),
    ("auth/userpass/users/thing", {"password": "correct-horse"}),
    ("auth/approle/role/thing", {"token_ttl": 60}),
]


@pytest.mark.parametrize(("path", "fields"), OBJECTS)
async def test_a_damaged_object_can_be_overwritten_and_deleted(server, path, fields):
    for kind in ("userpass", "approle"):
        await server.call("update", f"sys/auth/{kind}", {"type": kind})
    await server.call("update", path, fields)
    suffix = "user/thing" if "userpass" in path else "/thing"
    await damage(server, suffix)
    with pytest.raises(DamagedEntry):  # this caller could not have reset the settings before
        await server.call("update", path, fields, await token_with(server, path, "create", "update"))
    with pytest.raises(PermissionDenied):
        await server.call("update", path, fields, await token_with(server, path, "read"))
    await server.call("update", path, fields)
    await server.call("read", path)

    await damage(server, suffix)
    await server.call("delete", path)
    with pytest.raises(NotFound):
        await server.call("read", path)


async def test_the_role_id_of_a_replaced_role_does_not_log_in(server):
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    fields = {"bind_secret_id": False, "secret_id_bound_cidrs": "127.0.0.1/32"}
    await server.call("update", "auth/approle/role/app", fields)
    old_id = await data(server, "auth/approle/role/app/role-id")
    await damage(server, "role/app")
    await server.call("update", "auth/approle/role/app", fields)
    with pytest.raises(InvalidRequest):
        await server.call("update", "auth/approle/login", old_id, "")
    await server.call("update", "auth/approle/role/app/role-id", old_id)
    assert (await server.call("update", "auth/approle/login", old_id, "")).auth


async def test_a_request_does_not_replace_an_entry_that_it_only_depends_on(server):
    await server.call("update", "kv-v2/config", {"cas_required": True})
    await damage(server, "/config")
    with pytest.raises(DamagedEntry):
        await server.call("update", "kv-v2/data/config", {"data": {}})
    await server.call("update", "sys/mounts/transit", {"type": "transit"})
    await server.call("update", "transit/keys/app")
    await damage(server, "/app")
    with pytest.raises(DamagedEntry):
        await server.call("update", "transit/keys/app")


@pytest.mark.parametrize("record", ["sys/policy/deny", "identity/entity/{entity}", "identity/group/{group}",
                                    "identity/entity-groups/{entity}"])  # fmt: skip
async def test_a_damaged_deny_grants_nothing(server, record):
    await server.policy("allow", ALLOW)
    await server.policy("deny", DENY)
    await server.call("update", "auth/token/roles/people", {"allowed_entity_aliases": "ann"})
    token = await server.token(["allow"], at="auth/token/create/people", entity_alias="ann")
    entity = (await server.lookup(token))["entity_id"]
    group = await server.call("update", "identity/group", {"policies": "deny", "member_entity_ids": entity})
    await damage(server, record.format(entity=entity, group=group.data["id"]))
    with pytest.raises(DamagedEntry):
        await server.call("read", "kv/wifi", token=token)


async def test_a_damaged_mfa_enforcement_denies_logins_until_it_is_deleted(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/ann", {"password": "correct-horse"})
    method = (await server.call("update", "identity/mfa/method/totp", {"issuer": "home"})).data["method_id"]
    path = "identity/mfa/login-enforcement/everyone"
    await server.call("update", path, {"mfa_method_ids": method, "auth_method_types": "userpass"})
    await server.seal()
    await damage(server, "/everyone")
    await server.unseal()
    login = "update", "auth/userpass/login/ann", {"password": "correct-horse"}, ""
    with pytest.raises(DamagedEntry):
        await server.call(*login)
    await server.call("delete", path)
    assert (await server.call(*login)).auth["client_token"]


@pytest.mark.parametrize("how", ["itself", "parent", "expiry", "repair"])
async def test_a_damaged_token_grants_nothing_and_is_revoked_with_its_children(server, how):
    parent = await server.token(["root"])
    token = await server.token(["root"], by=parent, ttl=60)
    child, other = await server.token(["root"], by=token, ttl=600), await server.token(ttl=60)
    await damage(server, f"id/{server.tenant.tokens.hash(token)}")
    with pytest.raises(DamagedEntry):
        await server.call("read", "kv/wifi", token=token)
    await server.call("read", "sys/health", token=token)
    if how == "expiry":
        server.clock.advance(61)
        await server.reap()
        assert await server.tenant.tokens.by_key(server.tenant.store, server.tenant.tokens.hash(other)) is None
    elif how == "repair":
        assert await repair(server) == {"a token": "revoked"}
    else:
        await server.call("update", "auth/token/revoke", {"token": parent if how == "parent" else token})
    assert not await server.alive(child)
    assert await verify(server) == []


async def test_repair_restores_or_discards_only_on_request(server):
    await server.policy("deny", DENY)
    key = await key_ending(server, "policy/deny")
    older = base64.b64encode(await server.store.get(key)).decode()
    for suffix in ("policy/deny", "v1/wifi", "core/keyring"):
        await damage(server, suffix)
    assert await verify(server) == ["kv/wifi", "policy deny", "the keyring"]
    assert await repair(server) == {"the keyring": "repaired"}
    wrong_entry = {await key_ending(server, "v1/wifi"): older}
    assert await repair(server, entries={key: older} | wrong_entry) == {"policy deny": "restored"}
    assert (await data(server, "sys/policies/acl/deny"))["policy"] == DENY
    assert await repair(server, discard=True) == {"kv/wifi": "discarded"}
    await server.call("delete", "sys/storage/lost-writes")
    await server.seal()
    await server.unseal()
    assert await verify(server) == []


@pytest.mark.slow
async def test_only_essential_entries_prevent_unsealing(server):
    """Damage each entry in turn. The server unseals, serves the other secrets, and is as before after the repair."""
    for path, fields in {
        "sys/namespaces/home": {},
        "home/sys/namespaces/kids": {},
        "home/kids/sys/mounts/kv": {"type": "kv"},
        "sys/quotas/rate-limit/all": {"rate": 100_000},
        "sys/config/cors": {"allowed_origins": "*"},
        "sys/config/ui/headers/x-a": {"values": "b"},
        "sys/policies/acl/allow": {"policy": ALLOW},
        "identity/entity": {"name": "ann"},
        "auth/token/create": {"ttl": 60},
    }.items():
        await server.call("update", path, fields)
    root_token = server.tenant.tokens.hash(server.root)
    builtin = {f"namespaces/root/{mount.entry.key}" for mount in server.tenant.router if "kv" not in mount.point}
    await server.seal()
    intact, fatal = server.store.copy(), set()
    for key in intact:
        copy = Server(InmemStore())
        copy.store.replace(intact | {key: intact[key][:-1] + bytes([intact[key][-1] ^ 1])})
        copy.keys, copy.root = server.keys, server.root
        try:
            await copy.unseal()
        except CaveauError, ValueError:
            fatal.add(key)
            continue
        if root_token not in key:
            readable = []
            for path in ("kv/wifi", "kv-v2/data/wifi"):
                with suppress(CaveauError):
                    readable.append(await copy.call("read", path))
            assert len(readable) >= (1 if "/logical/" in key or "/core/mounts/" in key else 2), key
            assert len(await verify(copy)) == 1, key
            await repair(copy, entries={key: base64.b64encode(intact[key]).decode()})
            assert await verify(copy) == [], key
            await copy.call("read", "kv/wifi")
            await copy.call("read", "home/kids/sys/mounts/kv")
        await copy.seal()
    assert fatal == {"core/keyring", "core/seal-config", "core/stored-root", "namespaces/root/sys/token/salt", *builtin}


async def test_a_response_names_the_repair_command_but_not_the_storage_key(server):
    await damage(server, "versions/wifi/2")
    with pytest.raises(DamagedEntry, match="versions/wifi/2") as raised:  # the log has this text
        await server.call("read", "kv-v2/data/wifi")
    for text in (render_error(raised.value, "id").body.decode(), failure_message(raised.value)):
        assert "caveau operator verify -repair" in text
        assert "wifi" not in text


async def test_disabling_a_damaged_entity_says_to_repair_it(server):
    entity_id = (await server.call("update", "identity/entity", {"name": "bob"})).data["id"]
    await damage(server, f"identity/entity/{entity_id}")
    with pytest.raises(DamagedEntry, match="operator verify -repair"):
        await server.call("update", f"identity/entity/id/{entity_id}", {"disabled": True})


async def test_a_secret_id_stays_listed_if_its_accessor_is_discarded(server):
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", "auth/approle/role/app", {"role_id": "app"})
    issued = (await server.call("update", "auth/approle/role/app/secret-id")).data
    await damage(server, accessor := issued["secret_id_accessor"])
    await verify(server)
    assert [*(await repair(server, discard=True)).values()] == ["rebuilt"]
    assert (await server.call("list", "auth/approle/role/app/secret-id")).data["keys"] == [accessor]
    await server.call("update", "auth/approle/role/app/secret-id-accessor/destroy", {"secret_id_accessor": accessor})
    with pytest.raises(InvalidRequest):
        await server.call("update", "auth/approle/login", {"role_id": "app", "secret_id": issued["secret_id"]}, "")
