"""Namespaces: request routing, which tokens have access, and deletion."""

import asyncio
from functools import partial

import orjson
import pytest
from caveau.common.errors import CaveauError, InvalidRequest, NotFound, PermissionDenied, StoreError, Unavailable
from caveau.server.mounts.layout import ROOT
from caveau.tests.server.harness import Server, SlowStore

EVERYTHING = 'path "*" { capabilities = ["create", "read", "update", "patch", "delete", "list", "scan", "sudo"] }'


@pytest.fixture
async def nested():
    """Return a server with the namespaces ``a``, ``a/b`` and ``z``. Each has the secret ``kv/who`` and a token in
    ``admins``.
    """
    server = await Server(SlowStore()).start()
    server.admins = {"": server.root}
    for path in ("a/", "a/b/", "z/"):
        parent, _, name = path[:-1].rpartition("/")
        await server.call("update", f"sys/namespaces/{name}", namespace=f"{parent}/" if parent else "")
        await server.call("update", "sys/mounts/kv", {"type": "kv"}, namespace=path)
        await server.call("update", "kv/who", {"i": path}, namespace=path)
        server.admins[path] = await admin(server, path)
    return server


async def admin(server: Server, path: str, rules: str = EVERYTHING, **params) -> str:
    """Write ``rules`` to the policy ``admin`` in the namespace ``path``, and return a token with that policy."""
    await server.call("update", "sys/policies/acl/admin", {"policy": rules}, namespace=path)
    body = {"policies": ["admin"]} | params
    return (await server.call("update", "auth/token/create", body, namespace=path)).auth["client_token"]


async def read_owner(server: Server, path: str, token: str | None = None, **options) -> str:
    """Read a secret and return its field ``i``, which identifies the namespace that it was written in."""
    data = (await server.call("read", path, token=token, **options)).data
    return orjson.loads(orjson.dumps(data))["i"]


async def assert_denied(server: Server, op: str, path: str, token: str, data=None, **options) -> None:
    with pytest.raises(PermissionDenied):
        await server.call(op, path, data, token, **options)


async def delete_namespace(server: Server, path: str) -> None:
    """Delete a namespace and wait until it is gone."""
    parent, _, name = path[:-1].rpartition("/")
    await server.call("delete", f"sys/namespaces/{name}", namespace=f"{parent}/" if parent else "")
    await asyncio.gather(*server.core.namespaces._deletions)


# Addressing


@pytest.mark.parametrize(
    ("header", "path"), [("a/b/", "kv/who"), ("a/", "b/kv/who"), ("", "a/b/kv/who")], ids=["header", "both", "path"]
)
async def test_header_and_path_lead_to_the_same_namespace(nested, header, path):
    assert await read_owner(nested, path, namespace=header) == "a/b/"


async def test_an_unknown_namespace_in_the_header_is_not_found_for_any_token(nested):
    for token in (nested.root, "nonsense", ""):
        with pytest.raises(NotFound, match="namespace not found"):
            await nested.call("read", "kv/who", token=token, namespace="a/nowhere/")


async def test_without_namespaces_the_header_has_no_effect(server):
    """As in Vault Community Edition, the header is ignored, because it may come from a forgotten environment
    variable.
    """
    await server.call("update", "sys/mounts/kv", {"type": "kv"})
    await server.call("update", "kv/app", {"i": "root"})
    for header in ("a/", "a/b/"):
        assert await read_owner(server, "kv/app", namespace=header) == "root"
        write = partial(server.call, "update", "kv/app", {"i": "root"}, namespace=header)
        assert not (await write(headers={})).warnings  # They would turn the status 204 into 200.
        assert "VAULT_NAMESPACE" in (await write(headers={"X-Caveau-Advice": "true"})).warnings[0]
        assert "VAULT_NAMESPACE" in (await server.call("update", "sys/tools/random", namespace=header)).warnings[0]
        # These requests manage namespaces, so the header does matter.
        for op, path in (("update", "sys/namespaces/c"), ("list", "sys/namespaces/")):
            with pytest.raises(NotFound, match="namespace not found"):
                await server.call(op, path, namespace=header)
    await server.seal()
    await server.unseal()
    assert await read_owner(server, "kv/app", namespace="a/") == "root"


async def test_a_namespace_that_was_deleted_never_becomes_the_root_one(server):
    await server.call("update", "sys/mounts/kv", {"type": "kv"})
    await server.call("update", "kv/app", {"a": 1})
    await server.call("update", "sys/namespaces/other")
    for _ in range(2):
        with pytest.raises(NotFound, match="namespace not found"):
            await server.call("read", "kv/app", namespace="a/")
        if server.core.namespaces.tree:
            await delete_namespace(server, "other/")
    await server.seal()
    await server.unseal()
    with pytest.raises(NotFound, match="namespace not found"):
        await server.call("read", "kv/app", namespace="a/")


async def test_server_wide_paths_are_rejected_in_a_namespace(nested):
    for path in ("sys/health", "sys/seal", "sys/raw/core/keyring", "sys/rekey/init", "sys/generate-root/attempt",
                 "sys/storage/raft/snapshot", "sys/audit", "sys/config/cors", "sys/quotas/config", "sys/metrics",
                 "sys/host-info", "sys/rotate", "sys/key-status", "sys/step-down"):  # fmt: skip
        for token in (nested.root, nested.admins["a/"], ""):
            with pytest.raises(InvalidRequest, match="namespace"):
                await nested.call("read", path, token=token, namespace="a/")


async def test_a_namespace_begins_with_the_mounts_and_the_policy_that_the_root_one_has(nested):
    mounts = (await nested.call("read", "sys/mounts", namespace="a/")).data
    assert {path: mount["type"] for path, mount in mounts.items()} == {
        "cubbyhole/": "ns_cubbyhole",
        "identity/": "ns_identity",
        "kv/": "kv",
        "sys/": "ns_system",
    }
    assert (await nested.call("read", "sys/auth", namespace="a/")).data["token/"]["type"] == "ns_token"
    root = await nested.call("read", "sys/policies/acl/default")
    assert (await nested.call("read", "sys/policies/acl/default", namespace="a/")).data == root.data


# Tokens


async def test_a_token_works_only_in_its_namespace_and_below(nested):
    for home in ("a/", "a/b/", "z/"):
        for target in ("a/", "a/b/", "z/", ""):
            token, path = nested.admins[home], "kv/who" if target else "sys/mounts"
            if target.startswith(home):
                assert await read_owner(nested, path, token, namespace=target) == target
            else:
                await assert_denied(nested, "read", path, token, namespace=target)
                await assert_denied(nested, "read", "auth/token/lookup", token, namespace=target)


async def test_token_self_operations_work_from_any_namespace(nested):
    """Clients that have only a token look it up to learn which namespace to use."""
    for namespace in ("", "z/", "a/b/"):
        token = await admin(nested, "a/", ttl="1h")
        lookup = (await nested.call("read", "auth/token/lookup-self", token=token, namespace=namespace)).data
        assert (lookup["id"], lookup["namespace_path"]) == (token, "a/")
        assert (await nested.call("update", "auth/token/renew-self", token=token, namespace=namespace)).auth
        await nested.call("update", "auth/token/revoke-self", token=token, namespace=namespace)
        await assert_denied(nested, "read", "auth/token/lookup-self", token, namespace="a/")


async def test_policies_of_a_namespace_name_the_paths_of_those_below_it(nested):
    token = await admin(nested, "a/", 'path "b/kv/*" { capabilities = ["read"] }')
    assert await read_owner(nested, "kv/who", token, namespace="a/b/") == "a/b/"
    assert await read_owner(nested, "b/kv/who", token, namespace="a/") == "a/b/"
    await assert_denied(nested, "read", "kv/who", token, namespace="a/")
    await assert_denied(nested, "delete", "kv/who", token, namespace="a/b/")


async def test_tokens_accessors_and_lookups_name_the_namespace(nested):
    id_ = (await nested.call("read", "sys/namespaces/a")).data["id"]
    for kind in ("service", "batch"):
        token = await admin(nested, "a/", type=kind)
        assert token.endswith(f".{id_}")
        data = (await nested.call("read", "auth/token/lookup-self", token=token, namespace="a/")).data
        assert data["namespace_path"] == "a/"
        assert not data["accessor"] or data["accessor"].endswith(f".{id_}")


async def test_a_lease_is_shown_with_its_namespace(nested):
    prefix = "auth/token/create"
    (name,) = (await nested.call("list", f"sys/leases/lookup/{prefix}", namespace="a/")).data["keys"]
    lease = await nested.call("update", "sys/leases/lookup", {"lease_id": f"{prefix}/{name}"}, namespace="a/")
    assert lease.data["namespace_path"] == "a/"


async def test_there_is_no_list_of_tokens_where_there_are_none(nested):
    assert (await nested.call("list", "auth/token/accessors", namespace="a/")).data["keys"]
    await nested.call("update", "sys/namespaces/empty")
    with pytest.raises(NotFound):
        await nested.call("list", "auth/token/accessors", namespace="empty/")


async def test_a_token_with_the_id_of_another_namespace_is_denied(nested):
    for kind in ("service", "batch"):
        bare = (await admin(nested, "a/", type=kind)).rpartition(".")[0]
        ids = [(await nested.call("read", f"sys/namespaces/{name}")).data["id"] for name in ("a", "z")]
        for text, namespace in ((bare, ""), (bare, "a/"), (f"{bare}.{ids[1]}", "z/"), (f"{bare}.{ids[0]}x", "a/")):
            await assert_denied(nested, "read", "auth/token/lookup-self", text, namespace=namespace)


@pytest.mark.advisory("CVE-2026-40264")
@pytest.mark.parametrize(
    "op", ["lookup", "renew", "revoke", "revoke-orphan", "lookup-accessor", "renew-accessor", "revoke-accessor"]
)
async def test_tokens_of_other_namespaces_cannot_be_managed(nested, op):
    for mine, other in (("z/", "a/"), ("a/b/", "a/"), ("a/", "")):
        victim = nested.admins[other] if other else await nested.token(["default"])
        before = (await nested.call("read", "auth/token/lookup-self", token=victim, namespace=other)).data
        data = {"accessor": before["accessor"]} if "accessor" in op else {"token": victim}
        try:
            response = await nested.call("update", f"auth/token/{op}", data, nested.admins[mine], namespace=mine)
            assert not response.data
        except CaveauError:
            pass
        after = await nested.call("read", "auth/token/lookup-self", token=victim, namespace=other)
        assert after.data["expire_time"] == before["expire_time"]


@pytest.mark.parametrize(
    "op", ["lookup", "renew", "revoke", "lookup-accessor", "renew-accessor", "capabilities-accessor", "revoke-accessor"]
)
async def test_tokens_below_are_managed_by_those_who_may_do_it_there(nested, op):
    """This also works while the namespace is locked, for example after a token was stolen."""
    path = f"sys/{op}" if op.startswith("capabilities") else f"auth/token/{op}"
    rule = 'path "%s" { capabilities = ["update"] }'
    here = await admin(nested, "", rule % path)
    token = (await nested.call("update", "auth/token/create", {}, namespace="a/b/")).auth
    data = (
        {"accessor": token["accessor"], "paths": ["kv/who"]} if "accessor" in op else {"token": token["client_token"]}
    )
    await assert_denied(nested, "update", path, here, data)
    await nested.call("update", "sys/namespaces/api-lock/lock/a/b")
    await admin(nested, "", f"{rule % path}\n{rule % f'a/b/{path}'}")
    await nested.call("update", path, data, here)


async def test_a_token_in_a_child_namespace_is_revoked_with_its_parent(nested):
    parent = await admin(nested, "a/")
    child = (await nested.call("update", "auth/token/create", {}, parent, namespace="a/b/")).auth
    assert child["policies"] == ("default",)
    await nested.call("update", "auth/token/revoke-self", token=parent, namespace="a/")
    await assert_denied(nested, "read", "auth/token/lookup-self", child["client_token"], namespace="a/b/")


@pytest.mark.parametrize("kind", ["service", "batch"])
async def test_a_disabled_entity_cannot_use_tokens_that_it_has_made_below(nested, kind):
    role = {"allowed_entity_aliases": ["ada"], "allowed_policies": ["admin"]}
    await nested.call("update", "auth/token/roles/people", role, namespace="a/")
    login = {"entity_alias": "ada", "policies": ["admin"]}
    ada = (await nested.call("update", "auth/token/create/people", login, namespace="a/")).auth
    data = {"policies": ["admin"]}
    below = (await nested.call("update", "auth/token/create", data, ada["client_token"], namespace="a/b/")).auth
    data["type"] = kind
    token = (await nested.call("update", "auth/token/create", data, below["client_token"], namespace="a/b/")).auth
    assert await read_owner(nested, "kv/who", token["client_token"], namespace="a/b/") == "a/b/"
    hook = "sys/events/webhooks/chat", {"url": "https://127.0.0.1/", "event_types": "kv*", "enabled": False}
    saved = await nested.call("update", *hook, token["client_token"], namespace="a/b/")
    assert "take_over=true" not in str(saved.warnings)
    entity = f"identity/entity/id/{ada['entity_id']}"
    await nested.call("update", entity, {"disabled": True}, namespace="a/")
    for auth in (ada, below, token):
        await assert_denied(nested, "read", "kv/who", auth["client_token"], namespace="a/b/")
    assert "take_over=true" in (await nested.call("update", *hook, namespace="a/b/")).warnings[0]
    await nested.call("update", entity, {"disabled": False}, namespace="a/")
    assert await read_owner(nested, "kv/who", token["client_token"], namespace="a/b/") == "a/b/"
    await nested.call("delete", entity, namespace="a/")
    await assert_denied(nested, "read", "kv/who", token["client_token"], namespace="a/b/")


async def test_no_token_of_a_child_namespace_is_root(nested):
    for data in ({"policies": ["root"]}, {"policies": [" ROOT "]}, {"id": "chosen"}):
        for token in (nested.root, nested.admins["a/"]):
            with pytest.raises(InvalidRequest):
                await nested.call("update", "auth/token/create", data, token, namespace="a/")
    weak = await admin(nested, "a/", 'path "b/auth/token/create" { capabilities = ["update"] }')
    with pytest.raises(InvalidRequest, match="child namespace"):
        await nested.call("update", "auth/token/create", {"policies": ["admin"]}, weak, namespace="a/b/")


async def test_there_is_no_root_policy_in_a_namespace(nested):
    assert (await nested.call("list", "sys/policies/acl", namespace="a/")).data["keys"] == ["admin", "default"]
    tenant = await nested.core.namespaces.tenant(nested.core.namespaces.tree.by_path("a/"))
    acl = await tenant.policies.acl(tenant.store, ("root",))
    assert not acl.allow("read", "kv/who").allowed


async def test_tokens_expire_in_idle_namespaces(nested):
    await admin(nested, "z/", ttl="10s")
    before = len(await nested.keys_stored())
    await nested.seal()
    await nested.unseal()
    nested.clock.advance(11)
    await nested.core.namespaces.reaper.reap()
    # Removed: the token, its parent's pointer, its lease and its expiry entry.
    assert len(await nested.keys_stored()) == before - 2 - 2


async def test_cubbyholes_are_per_namespace_and_all_are_deleted_with_their_token(nested):
    before = set(await nested.keys_stored())
    token = await admin(nested, "a/", ttl="1h")
    for path in ("a/", "a/b/"):
        await nested.call("update", "cubbyhole/x", {"i": path}, token, namespace=path)
    for path in ("a/", "a/b/"):
        assert await read_owner(nested, "cubbyhole/x", token, namespace=path) == path
    await nested.call("update", "auth/token/revoke-self", token=token, namespace="a/")
    assert set(await nested.keys_stored()) == before


async def test_a_wrapped_response_can_be_unwrapped_from_any_namespace(nested):
    for made_in, fetch_in, token_in_body in (
        ("a/", "z/", False), ("a/", "", True), ("a/", "a/", False), ("a/", "a/b/", True), ("", "a/", False),
    ):  # fmt: skip
        path = "kv/who" if made_in else "z/kv/who"
        wrapped = await nested.call("read", path, token=nested.admins[made_in], namespace=made_in, wrap_ttl=60.0)
        token = wrapped.wrap_info.token
        if token_in_body:
            body, caller = {"token": token}, nested.admins[fetch_in]
        else:
            body, caller = {}, token
        response = await nested.call("update", "sys/wrapping/unwrap", body, caller, namespace=fetch_in)
        assert response.data["data"] == {"i": made_in or "z/"}
        with pytest.raises(CaveauError):
            await nested.call("update", "sys/wrapping/unwrap", body, caller, namespace=fetch_in)


async def test_uses_of_a_token_are_counted_over_all_namespaces(nested):
    token = await admin(nested, "a/", num_uses=2)
    await read_owner(nested, "kv/who", token, namespace="a/")
    await read_owner(nested, "kv/who", token, namespace="a/b/")
    await assert_denied(nested, "read", "kv/who", token, namespace="a/")


async def test_capabilities_are_shown_for_paths_relative_to_the_namespace_of_the_request(nested):
    token = await admin(nested, "a/", 'path "b/kv/*" { capabilities = ["read"] }')

    async def capabilities(namespace: str, *paths: str) -> list[list[str]]:
        response = await nested.call(
            "update", "sys/capabilities", {"token": token, "paths": list(paths)}, namespace=namespace
        )
        return [response.data[path] for path in paths]

    assert await capabilities("a/", "b/kv/x", "kv/x") == [["read"], ["deny"]]
    assert await capabilities("a/b/", "kv/x", "b/kv/x") == [["read"], ["deny"]]
    assert await capabilities("", "a/b/kv/x", "b/kv/x") == [["read"], ["deny"]]


# The namespaces themselves


async def test_invalid_and_reserved_names_are_rejected(nested):
    for name in ("root", "sys", "auth", "cubbyhole", "identity", "audit", "x/y", "x y", "x+", "x*", "kv", "n" * 129):
        with pytest.raises(InvalidRequest):
            await nested.call("update", f"sys/namespaces/{name}", namespace="a/")


async def test_mounts_and_namespaces_do_not_hide_each_other(nested):
    for path in ("a", "a/x", "z/x/y"):
        with pytest.raises(InvalidRequest, match="in use"):
            await nested.call("update", f"sys/mounts/{path}", {"type": "kv"})
    await nested.call("update", "sys/mounts/ab", {"type": "kv"})
    with pytest.raises(InvalidRequest, match="in use"):
        await nested.call("update", "sys/remount", {"from": "ab", "to": "a"})
    for source, target in (("ab", "a/x"), ("a/kv", "x")):
        with pytest.raises(InvalidRequest, match="cannot be moved to another namespace"):
            await nested.call("update", "sys/remount", {"from": source, "to": target})


async def test_only_one_of_many_simultaneous_creations_of_a_name_succeeds(nested):
    calls = [nested.call("update", "sys/namespaces/new") for _ in range(4)]
    calls.append(nested.call("update", "sys/mounts/new", {"type": "kv"}))
    results = await asyncio.gather(*calls, return_exceptions=True)
    created = {result.data["id"] for result in results if not isinstance(result, Exception) and result.data}
    mounted = "new/" in (await nested.call("read", "sys/mounts")).data
    assert len(created) + mounted == 1
    assert len(await nested.store.list("core/namespaces/")) == 3 + len(created)


async def test_a_child_made_while_its_parent_is_deleted_is_not_left_over(nested):
    await asyncio.gather(
        nested.call("delete", "sys/namespaces/z"),
        nested.call("update", "sys/namespaces/late", namespace="z/"),
        return_exceptions=True,
    )
    await asyncio.gather(*nested.core.namespaces._deletions)
    listed = (await nested.call("scan", "sys/namespaces")).data["keys"]
    assert ("z/" in listed) == ("z/late/" in listed)


async def test_lists_show_what_is_below(nested):
    assert (await nested.call("list", "sys/namespaces")).data["keys"] == ["a/", "z/"]
    assert (await nested.call("scan", "sys/namespaces")).data["keys"] == ["a/", "a/b/", "z/"]
    assert (await nested.call("scan", "sys/namespaces", namespace="a/")).data["keys"] == ["b/"]
    with pytest.raises(NotFound):
        await nested.call("list", "sys/namespaces", namespace="a/b/")


async def test_custom_metadata_is_set_patched_and_persisted(nested):
    await nested.call("update", "sys/namespaces/a", {"custom_metadata": {"x": "1", "y": "2"}})
    changed = await nested.call("patch", "sys/namespaces/a", {"custom_metadata": {"x": None, "z": "3"}})
    assert changed.data["custom_metadata"] == {"y": "2", "z": "3"}
    await nested.seal()
    await nested.unseal()
    assert (await nested.call("read", "sys/namespaces/a")).data["custom_metadata"] == {"y": "2", "z": "3"}
    for bad in ({"x": 1}, {"x" * 129: "1"}, {"x": "1" * 513}, {str(i): "" for i in range(65)}):
        with pytest.raises(InvalidRequest):
            await nested.call("patch", "sys/namespaces/a", {"custom_metadata": bad})


async def test_a_deleted_namespace_leaves_no_data_and_no_valid_tokens(nested):
    before = set(await nested.keys_stored())
    await nested.call("update", "sys/namespaces/doomed")
    await nested.call("update", "sys/mounts/kv", {"type": "kv-v2"}, namespace="doomed/")
    for i in range(600):
        await nested.call("update", f"kv/data/{i}", {"data": {"x": i}}, namespace="doomed/")
    token = await admin(nested, "doomed/", no_parent=True)
    await delete_namespace(nested, "doomed/")
    assert set(await nested.keys_stored()) == before
    for namespace in ("", "a/"):
        await assert_denied(nested, "read", "auth/token/lookup-self", token, namespace=namespace)
    with pytest.raises(NotFound):
        await nested.call("read", "sys/namespaces/doomed")


@pytest.mark.advisory("CVE-2026-42186")
async def test_a_deletion_that_was_cut_off_goes_on_after_the_next_unseal(nested):
    before = set(await nested.keys_stored())
    await nested.call("update", "sys/namespaces/doomed")
    await admin(nested, "doomed/", no_parent=True)
    await nested.call("delete", "sys/namespaces/doomed")
    await nested.seal()
    assert set(await nested.keys_stored()) > before
    await nested.unseal()
    await asyncio.gather(*nested.core.namespaces._deletions)
    assert set(await nested.keys_stored()) == before


async def test_a_deletion_that_failed_can_be_tried_again(nested, monkeypatch):
    async def fail(txn, namespace):
        raise StoreError("the disk is full")

    with monkeypatch.context() as full:
        full.setattr(nested.core.namespaces, "_remove", fail)
        await delete_namespace(nested, "z/")
    assert (await nested.call("read", "sys/namespaces/z")).data["tainted"] is True
    await delete_namespace(nested, "z/")
    with pytest.raises(NotFound):
        await nested.call("read", "sys/namespaces/z")


async def test_a_namespace_being_deleted_is_tainted_and_serves_no_requests(nested, monkeypatch):
    gate = asyncio.Event()

    async def blocked(txn, namespace):
        await gate.wait()
        return False

    monkeypatch.setattr(nested.core.namespaces, "_remove", blocked)
    await nested.call("delete", "sys/namespaces/z")
    assert (await nested.call("read", "sys/namespaces/z")).data["tainted"] is True
    await assert_denied(nested, "read", "auth/token/lookup-self", nested.admins["z/"])
    with pytest.raises(NotFound):
        await nested.call("read", "kv/who", namespace="z/")
    with pytest.raises(InvalidRequest, match="being deleted"):
        await nested.call("update", "sys/namespaces/z", {"custom_metadata": {"a": "b"}})
    gate.set()


async def test_a_namespace_with_children_cannot_be_deleted(nested):
    with pytest.raises(InvalidRequest, match="containing child"):
        await nested.call("delete", "sys/namespaces/a")


async def test_a_locked_namespace_rejects_all_requests_until_it_is_unlocked(nested):
    key = (await nested.call("update", "sys/namespaces/api-lock/lock/a")).data["unlock_key"]
    assert key.encode() not in b"".join((await nested.plain()).values())
    for namespace in ("a/", "a/b/"):
        for token in (nested.root, nested.admins["a/"], "nonsense"):
            with pytest.raises(Unavailable, match='"a/" must be unlocked'):
                await nested.call("read", "kv/who", token=token, namespace=namespace)
    assert await read_owner(nested, "kv/who", namespace="z/") == "z/"
    await nested.seal()
    await nested.unseal()
    with pytest.raises(Unavailable):
        await nested.call("read", "kv/who", namespace="a/")
    unlocker = await admin(nested, "", 'path "sys/namespaces/api-lock/*" { capabilities = ["update"] }')
    for wrong in ("", key[::-1]):
        with pytest.raises(InvalidRequest):
            await nested.call("update", "sys/namespaces/api-lock/unlock/a", {"unlock_key": wrong}, unlocker)
    await nested.call("update", "sys/namespaces/api-lock/unlock/a", {"unlock_key": key}, unlocker)
    assert await read_owner(nested, "kv/who", namespace="a/b/") == "a/b/"


async def test_wrapped_responses_of_a_locked_namespace_are_kept_until_it_is_unlocked(nested):
    response = await nested.call("read", "kv/who", namespace="a/b/", wrap_ttl=60.0)
    wrapped = response.wrap_info.token
    await nested.call("update", "sys/namespaces/api-lock/lock/a")
    for path in ("lookup", "rewrap", "unwrap"):
        for token in (nested.root, nested.admins["z/"]):
            with pytest.raises(Unavailable, match='"a/" must be unlocked'):
                await nested.call("update", f"sys/wrapping/{path}", {"token": wrapped}, token, namespace="z/")
    await nested.call("update", "sys/namespaces/api-lock/unlock/a")
    response = await nested.call("update", "sys/wrapping/unwrap", {"token": wrapped}, namespace="z/")
    assert response.data["data"] == {"i": "a/b/"}


async def test_locking_from_inside_and_unlocking_with_sudo(nested):
    await nested.call("update", "sys/namespaces/api-lock/lock", token=nested.admins["a/"], namespace="a/")
    with pytest.raises(InvalidRequest, match="already locked"):
        await nested.call("update", "sys/namespaces/api-lock/lock/a")
    response = await nested.call("update", "sys/namespaces/api-lock/unlock", {}, nested.admins["a/"], namespace="a/")
    assert response.warnings == ["Namespace unlocked using sudo capabilities"]
    with pytest.raises(InvalidRequest, match="root namespace"):
        await nested.call("update", "sys/namespaces/api-lock/lock")


async def test_the_ui_lists_the_namespaces_a_token_may_enter(nested):
    token = await admin(nested, "", 'path "a/b/kv/*" { capabilities = ["read"] }')
    assert (await nested.call("read", "sys/internal/ui/namespaces", token=token)).data == {"keys": ["a/"]}
    assert (await nested.call("read", "sys/internal/ui/namespaces")).data == {"keys": ["a/", "z/"]}
    assert (await nested.call("read", "sys/internal/ui/namespaces", token=await nested.token(["default"]))).data == {}


async def test_the_mount_of_a_path_is_found_in_namespaces_below(nested):
    response = await nested.call("read", "sys/internal/ui/mounts/b/kv/who", token=nested.admins["a/"], namespace="a/")
    assert response.data["path"] == "b/kv/"
    await assert_denied(nested, "read", "sys/internal/ui/mounts/z/kv/who", await nested.token(["default"]))


# Many namespaces


async def test_namespaces_are_loaded_when_they_are_first_used(nested):
    await nested.seal()
    await nested.unseal()
    namespaces = nested.core.namespaces
    assert not namespaces._open
    await read_owner(nested, "kv/who", nested.admins["z/"], namespace="z/")
    assert [tenant.namespace.path for tenant in namespaces._open.values()] == ["z/"]
    assert namespaces.tree.by_path("") is ROOT


async def test_an_unreachable_store_does_not_flood_the_log(nested, monkeypatch, caplog):
    async def fail(*_, wait):
        raise StoreError("the database is away")

    monkeypatch.setattr(nested.tenant.expiry, "reap", fail)
    for _ in range(10):
        await nested.core.namespaces.reaper.reap()
        nested.clock.advance(1)
    assert caplog.text.count("the database is away") == 1
