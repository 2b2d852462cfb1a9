"""Disabled mounts can be restored with their data during the configured retention period."""

import asyncio

import orjson
import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied, RateLimited
from caveau.storage.transactions.prefix import PrefixView
from caveau.tests.server.harness import Server

DAY = 86400


@pytest.fixture
async def server():
    server = await Server(keep_deleted_for=DAY).start(("kv-v2",))
    yield server
    await server.core.stop()


async def write(server, value: str, path: str = "kv-v2/data/app") -> None:
    await server.call("update", path, {"data": {"v": value}})


async def value(server, path: str = "kv-v2/data/app") -> str:
    response = await server.call("read", path)
    return orjson.loads(orjson.dumps(response.data["data"]))["v"]


async def disable(server, path: str = "kv-v2/") -> str:
    """Disable a mount, and return the ID with which it can be restored."""
    await server.call("delete", f"sys/mounts/{path.strip('/')}")
    deletions = (await server.call("list", "sys/deletions")).data["key_info"]
    return next(id_ for id_, deletion in deletions.items() if deletion["path"] == path)


async def test_a_mount_is_restored_with_its_data_and_settings(server):
    await write(server, "one")
    await server.call("update", "sys/mounts/kv-v2/tune", {"description": "ours", "max_lease_ttl": "1h"})
    before = (await server.call("read", "sys/mounts/kv-v2")).data
    await server.call("delete", "sys/mounts/kv-v2")
    [(id_, deletion)] = (await server.call("list", "sys/deletions")).data["key_info"].items()
    assert deletion["mount"] == "kv-v2/"
    await server.call("update", f"sys/deletions/{id_}/restore")
    assert (await server.call("read", "sys/mounts/kv-v2")).data == before
    assert await value(server) == "one"
    server.clock.advance(2 * DAY)
    await server.reap()
    assert await value(server) == "one"


async def test_the_path_can_be_in_use_again(server):
    await write(server, "old")
    id_ = await disable(server)
    await server.call("update", "sys/mounts/kv-v2", {"type": "kv-v2"})
    await write(server, "new")
    with pytest.raises(InvalidRequest, match="path is already in use"):
        await server.call("update", f"sys/deletions/{id_}/restore")
    await server.call("update", f"sys/deletions/{id_}/restore", {"path": "old"})
    assert (await value(server), await value(server, "old/data/app")) == ("new", "old")


async def test_the_data_is_deleted_when_the_time_is_over(server):
    await write(server, "one")
    prefix = server.tenant.router.get("kv-v2/").prefix
    id_ = await disable(server)
    await server.seal()
    await server.unseal()
    assert await server.tenant.store.keys(prefix, "", 10)
    server.clock.advance(DAY + 1)
    with pytest.raises(NotFound):
        await server.call("update", f"sys/deletions/{id_}/restore")
    await server.reap()
    assert not await server.tenant.store.keys(prefix, "", 10)
    with pytest.raises(NotFound):
        await server.call("list", "sys/deletions")


async def test_the_data_can_be_deleted_immediately(server):
    await write(server, "one")
    prefix = server.tenant.router.get("kv-v2/").prefix
    id_ = await disable(server)
    await server.call("delete", f"sys/deletions/{id_}")
    assert not await server.tenant.store.keys(prefix, "", 10)


async def test_an_auth_method_is_restored_without_its_tokens(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/ann", {"password": "secret"})
    login = {"password": "secret"}
    token = (await server.call("update", "auth/userpass/login/ann", login, "")).auth["client_token"]
    await server.call("delete", "sys/auth/userpass")
    [id_] = (await server.call("list", "sys/deletions")).data["keys"]
    await server.call("update", f"sys/deletions/{id_}/restore")
    assert not await server.alive(token)
    assert (await server.call("update", "auth/userpass/login/ann", login, "")).auth["client_token"]


async def test_work_that_became_due_in_the_meantime_is_done_soon(server):
    """The overdue work here is the purge of a deleted secret. The secret cannot be restored while the purge is
    pending.
    """
    prefix = server.tenant.router.get("kv-v2/").prefix
    await write(server, "one")
    await server.call("delete", "kv-v2/metadata/app")
    server.clock.advance(DAY / 2)
    id_ = await disable(server)
    server.clock.advance(DAY / 2 + 1)
    await server.reap()
    await server.call("update", f"sys/deletions/{id_}/restore")
    for op, path in ("read", "kv-v2/deleted/app"), ("update", "kv-v2/restore/app"):
        with pytest.raises(NotFound):
            await server.call(op, path)
    assert await server.tenant.store.keys(prefix, "", 10)
    server.clock.advance(3601)
    await server.reap()
    assert not await server.tenant.store.keys(prefix, "", 10)


async def test_restoring_requires_sudo(server):
    id_ = await disable(server)
    await server.policy("system", 'path "sys/*" { capabilities = ["create", "read", "update", "delete", "list"] }')
    with pytest.raises(PermissionDenied):
        await server.call("update", f"sys/deletions/{id_}/restore", token=await server.token(["system"]))


LOGIN = {"password": "secret"}


@pytest.mark.parametrize("namespace", ["", "team/"])
async def test_an_auth_method_restored_to_another_path_stays_under_auth(server, namespace):
    if namespace:
        await server.call("update", "sys/namespaces/team")
    await server.call("update", "sys/auth/people", {"type": "userpass"}, namespace=namespace)
    await server.call("update", "sys/auth/people/tune", {"max_lease_ttl": "1h"}, namespace=namespace)
    await server.call("update", "auth/people/users/ann", LOGIN, namespace=namespace)
    before = (await server.call("read", "sys/auth/people", namespace=namespace)).data
    for path, point in ("folks", "auth/folks/"), ("auth/staff/", "auth/staff/"):
        current_path = next(
            mount_path
            for mount_path in (await server.call("read", "sys/auth", namespace=namespace)).data
            if mount_path != "token/"
        )
        await server.call("delete", f"sys/auth/{current_path.rstrip('/')}", namespace=namespace)
        [id_] = (await server.call("list", "sys/deletions", namespace=namespace)).data["keys"]
        restored = await server.call("update", f"sys/deletions/{id_}/restore", {"path": path}, namespace=namespace)
        assert restored.data == {"path": point}
        assert (await server.call("read", f"sys/{point}".rstrip("/"), namespace=namespace)).data == before
        assert (await server.call("update", f"{point}login/ann", LOGIN, "", namespace=namespace)).auth["client_token"]


@pytest.mark.parametrize("path", ["auth/kv", "auth", "sys/kv", "identity/kv", "cubbyhole", "audit/kv"])
async def test_an_engine_cannot_be_restored_to_a_reserved_path(server, path):
    id_ = await disable(server)
    with pytest.raises(InvalidRequest, match="cannot mount"):
        await server.call("update", f"sys/deletions/{id_}/restore", {"path": path})
    await server.call("update", f"sys/deletions/{id_}/restore")


@pytest.mark.parametrize(("path", "missing", "rules"), [
    ("", "sys/mounts/kv-v2", ()),
    ("mine", "sys/mounts/mine", ()),
    ("mine", "sys/remount", ("sys/mounts/mine",)),
])  # fmt: skip
async def test_restoring_requires_permission_to_enable_and_move_the_mount(server, path, missing, rules):
    """Otherwise, a caller could restore secrets to a path that is readable by users who had no access before."""
    await write(server, "one")
    id_ = await disable(server)
    for name, paths in {"few": ("sys/deletions/*", "mine/*", *rules), "more": (missing,)}.items():
        text = "".join(
            f'path "{rule_path}" {{ capabilities = ["create", "read", "update", "sudo"] }}\n' for rule_path in paths
        )
        await server.policy(name, text)
    request = "update", f"sys/deletions/{id_}/restore", {"path": path} if path else {}
    with pytest.raises(PermissionDenied, match=f"requires the capability update for {missing}"):
        await server.call(*request, await server.token(["few"]))
    if missing != "sys/mounts/mine":
        await server.call(*request, await server.token(["few", "more"]))


@pytest.mark.parametrize(("condition", "restores"), [
    ('denied_parameters = { "config" = [] }', False),
    ('allowed_parameters = { "type" = ["kv-v2"], "config" = [] }', True),
    ('allowed_parameters = { "type" = ["kv"], "options" = [], "config" = [] }', True),
    ('allowed_parameters = { "type" = ["transit"], "config" = [] }', False),
])  # fmt: skip
async def test_restoring_enforces_the_callers_parameter_constraints(server, condition, restores):
    await server.call("update", "sys/mounts/kv-v2/tune", {"max_lease_ttl": "1h"})
    id_ = await disable(server)
    capabilities = 'capabilities = ["update", "sudo"]'
    await server.policy(
        "some", f'path "sys/deletions/*" {{ {capabilities} }} path "sys/mounts/+" {{ {capabilities}\n{condition} }}'
    )
    request = "update", f"sys/deletions/{id_}/restore", {}, await server.token(["some"])
    if restores:
        await server.call(*request)
    else:
        with pytest.raises(PermissionDenied):
            await server.call(*request)


async def test_deleting_the_data_requires_permission_to_disable_the_mount(server):
    id_ = await disable(server)
    await server.policy("few", 'path "sys/deletions/*" { capabilities = ["delete", "sudo"] }')
    with pytest.raises(PermissionDenied, match="requires the capability delete for sys/mounts/kv-v2"):
        await server.call("delete", f"sys/deletions/{id_}", token=await server.token(["few"]))


async def test_namespaces_restore_only_their_own_mounts(server):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "sys/mounts/kv", {"type": "kv-v2"}, namespace="team/")
    await server.call("delete", "sys/mounts/kv", namespace="team/")
    id_ = await disable(server)
    [theirs] = (await server.call("list", "sys/deletions", namespace="team/")).data["keys"]
    for wrong, namespace in ((id_, "team/"), (theirs, "")):
        with pytest.raises(NotFound):
            await server.call("update", f"sys/deletions/{wrong}/restore", namespace=namespace)
    await server.call("update", f"sys/deletions/{theirs}/restore", namespace="team/")


async def test_deletions_in_child_namespaces_are_listed_only_with_permission_there(server):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "sys/mounts/kv-v2", {"type": "kv-v2"}, namespace="team/")
    deletion_id = await disable(server)
    await server.call("delete", "sys/mounts/kv-v2", namespace="team/")
    for name, path in ("here", "sys/deletions"), ("below", "team/sys/deletions"):
        await server.policy(name, f'path "{path}" {{ capabilities = ["list"] }}')
    here, both = await server.token(["here"]), await server.token(["here", "below"])
    assert (await server.call("list", "sys/deletions", token=here)).data["keys"] == [deletion_id]
    deletions = (await server.call("list", "sys/deletions", token=both)).data["key_info"].values()
    assert {deletion["path"]: "restorable_until" in deletion for deletion in deletions} == {
        "kv-v2/": True,
        "team/kv-v2/": False,
    }
    await server.call("update", "sys/namespaces/api-lock/lock/team")
    assert (await server.call("list", "sys/deletions", token=both)).data["keys"] == [deletion_id]


async def test_disabled_mounts_are_deleted_with_their_namespace(server):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "sys/mounts/kv", {"type": "kv-v2"}, namespace="team/")
    await server.call("delete", "sys/mounts/kv", namespace="team/")
    await server.call("delete", "sys/namespaces/team")
    await asyncio.gather(*server.core.namespaces._deletions)
    await server.call("update", "sys/namespaces/team")
    for namespace in ("team/", ""):
        with pytest.raises(NotFound):
            await server.call("list", "sys/deletions", namespace=namespace)


async def test_a_restored_mount_has_its_quotas(server):
    await server.call("update", "sys/quotas/rate-limit/few", {"path": "kv-v2", "rate": 1, "interval": "1h"})
    await server.call("update", "sys/quotas/lease-count/taken", {"path": "kv-v2/data/a", "max_leases": 3})
    id_ = await disable(server)
    await server.call("update", "sys/quotas/lease-count/taken", {"max_leases": 1000})
    await server.call("update", f"sys/deletions/{id_}/restore", {"path": "moved"})
    await write(server, "one", "moved/data/app")
    with pytest.raises(RateLimited):
        await write(server, "two", "moved/data/app")
    names = (await server.call("list", "sys/quotas/lease-count")).data["keys"]
    quotas = [(await server.call("read", f"sys/quotas/lease-count/{name}")).data for name in names]
    assert [(quota["path"], quota["max_leases"]) for quota in quotas] == [("", 1000), ("moved/data/a", 3)]


async def test_a_restored_mount_runs_its_overdue_jobs_immediately(server, monkeypatch):
    mount, calls = server.tenant.router["kv-v2/"], []

    async def due(engine, storage, id_):
        calls.append(id_)

    async def schedule(txn):
        mount.engine.system.schedule(PrefixView(txn, mount.prefix), server.clock.time() + 60, "rotation")

    monkeypatch.setattr(type(mount.engine), "due", due)
    await server.tenant.store.run(schedule)
    await server.token(ttl="30m")  # Its entry in the expiry index is no job.
    id_ = await disable(server)
    server.clock.advance(120)
    await server.reap()
    await server.call("update", f"sys/deletions/{id_}/restore")
    server.clock.advance(1)
    await server.reap()
    assert calls == ["rotation"]
