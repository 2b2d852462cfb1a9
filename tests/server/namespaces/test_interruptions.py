"""Namespaces, mounts and intents whose work is interrupted by a restart, by damage or by another request."""

import asyncio
from dataclasses import replace
from functools import partial
from unittest.mock import AsyncMock, patch

import pytest
from caveau.common.errors import (
    CorruptEntry,
    InvalidRequest,
    NotFound,
    PermissionDenied,
    StoreUnreachable,
    Unavailable,
)
from caveau.server.access.leases.revocations import Revocations
from caveau.server.mounts.layout import NAMESPACES
from caveau.server.mounts.mounts import MountEntry
from caveau.server.namespaces.intents import IntentEntry
from caveau.server.namespaces.namespaces import TOKEN_SALT_KEY
from caveau.server.namespaces.registered_plugins import OutOfService
from caveau.server.namespaces.tenant import Tenant
from caveau.tests.server.damaging import damage, key_ending
from caveau.tests.server.harness import Server
from caveau.tests.server.interleaving import run_after
from caveau.tests.support.waiting import eventually


@pytest.fixture
async def server():
    server = await Server(keep_deleted_for=3600).start(("kv-v1", "kv-v2"))
    yield server
    await server.core.stop()


async def restart(server):
    await server.seal()
    await server.unseal()
    return server.core.namespaces


async def test_a_standby_without_data_is_unavailable(server):
    await server.tenant.store.remove(TOKEN_SALT_KEY)
    with pytest.raises(Unavailable, match="does not have the cluster's data"):
        await server.core.serve(active=False)


async def test_the_children_of_a_damaged_namespace_are_unreachable(server):
    parent = await server.call("update", "sys/namespaces/a")
    await server.call("update", "a/sys/namespaces/child")
    await server.call("update", "sys/namespaces/b")
    await damage(server, NAMESPACES + parent.data["id"])
    tree = (await restart(server)).tree
    assert [path for path in ("a/", "a/child/", "b/") if tree.by_path(path)] == ["b/"]


async def test_a_namespace_does_not_open_without_a_built_in_mount(server):
    await server.call("update", "sys/namespaces/a")
    await damage(server, "/" + (await server.call("read", "a/sys/auth/token")).data["uuid"])
    namespaces = await restart(server)
    with pytest.raises(CorruptEntry):
        await namespaces.tenant(namespaces.tree.by_path("a/"))


async def test_concurrent_requests_open_a_namespace_once(server):
    await server.call("update", "sys/namespaces/a")
    namespaces = await restart(server)
    namespace = namespaces.tree.by_path("a/")
    first, second, _ = await asyncio.gather(
        namespaces.tenant(namespace), namespaces.tenant(namespace), namespaces.sync_mounts(namespace.id, ())
    )
    assert first is second
    assert await namespaces.store.run(lambda txn: namespaces.create(txn, server.tenant, "a", {}, "uuid")) == namespace


async def test_a_namespace_that_is_deleted_while_it_opens_is_not_found(server, monkeypatch):
    await server.call("update", "kv-v1/a", {"a": "b"})
    await server.call("delete", "sys/mounts/kv-v1")
    restorable = (await server.call("list", "sys/deletions")).data["keys"]
    await server.call("update", "sys/namespaces/a")
    namespaces = await restart(server)

    async def delete_twice():
        for _ in range(2):
            await server.call("delete", "sys/namespaces/a")

    run_after(monkeypatch, Tenant, "open", delete_twice)
    with pytest.raises(NotFound):
        await namespaces.tenant(namespaces.tree.by_path("a/"))
    await asyncio.gather(*namespaces._deletions)
    assert set(restorable) <= set((await server.call("list", "sys/deletions")).data["keys"])


async def test_a_built_in_mount_cannot_be_disabled(server):
    with pytest.raises(InvalidRequest, match="cannot unmount"):
        await server.tenant.store.run(lambda txn: server.tenant.mounts.disable(txn, "sys/"))


async def test_only_the_active_node_finishes_disabling_a_mount_even_without_its_engine(server):
    mount = server.tenant.router["kv-v1/"]
    key = await key_ending(server, f"/core/mounts/{mount.entry.uuid}")
    await server.tenant.store.change({key: replace(mount.entry, tainted=True, options={"version": "9"}).dump()})
    await server.core.serve(active=False)
    assert server.tenant.router.get("kv-v1/") is None
    assert await server.store.get(key)
    await restart(server)

    async def is_removed():
        return await server.store.get(key) is None

    await eventually(is_removed)


async def test_a_plugin_is_retired_after_its_recoveries_have_finished(server, monkeypatch):
    mounts, recovered = server.tenant.mounts, asyncio.Event()
    entry = MountEntry.new("plugin/", "kv", "mounts")
    mount = await server.tenant.store.run(lambda txn: mounts.enable(txn, entry, set_up=False))
    mount.engine = OutOfService(mount.engine.context, "no binary")
    steps = []

    async def recover():
        await recovered.wait()
        steps.append("recovered")

    mount.engine.retire = AsyncMock(side_effect=lambda: steps.append("retired"))
    mounts._background.spawn(recover(), f"recover {entry.uuid}")
    run_after(monkeypatch, mounts._in_progress, "wait_until_idle", AsyncMock(side_effect=recovered.set))
    await server.call("delete", "sys/mounts/plugin")
    assert steps[:2] == ["recovered", "retired"]


async def store_intent(server, mount_uuid):
    intents, now = server.tenant.intents, server.clock.time()
    server.core.namespaces.reaper.task.cancel()
    entry = IntentEntry("id", mount_uuid, "kv-v1/a", "user", now, now, holder=intents._holder.id)
    await server.tenant.store.run(lambda txn: intents._save(txn, entry))
    return intents, entry


@pytest.mark.parametrize(("is_mounted", "error"), [(True, "does not support"), (False, "no engine is mounted")])
async def test_an_intent_that_no_engine_can_recover_is_kept(server, is_mounted, error):
    intents, entry = await store_intent(server, server.tenant.router["kv-v1/"].entry.uuid if is_mounted else "other")
    await intents.resume()
    server.clock.advance(1)
    await server.reap()
    assert error in (await intents.get(server.tenant.store, entry.id)).error


async def test_an_intent_is_unchanged_while_it_is_in_use_or_the_store_fails(server, caplog):
    intents, entry = await store_intent(server, server.tenant.router["kv-v1/"].entry.uuid)
    with patch.object(intents, "_is_in_flight", return_value=True):
        await intents.recover_mount("kv-v1/")
    async with intents._recovery_locks(entry.id):
        await intents._recover_in_background(entry.id)
    with patch.object(intents, "get", side_effect=StoreUnreachable("no connection")):
        await intents._recover_in_background(entry.id)
    assert "will retry" in caplog.text
    assert await intents.get(server.tenant.store, entry.id) == entry


async def test_an_intent_that_is_settled_while_it_is_rescheduled_stays_deleted(server):
    intents = server.tenant.intents
    await server.tenant.store.run(lambda txn: intents._postpone(txn, "settled", server.clock.time()))
    assert not await intents.all()


async def test_unfinished_work_of_a_plugin_that_cannot_start_is_listed_when_its_mount_is_disabled():
    server = await Server().start()
    for name, key in (("clean", "config"), ("busy", "wal/1")):
        entry = MountEntry.new(f"{name}/", "rooms", registered=True)
        mount = await server.tenant.store.run(partial(server.tenant.mounts.enable, entry=entry, set_up=False))
        await server.tenant.store.change({mount.prefix + key: b"{}"})
        await server.call("delete", f"sys/mounts/{name}")
    (listed,) = (await server.call("read", "sys/problems/abandoned-credentials")).data["credentials"]
    assert listed["lease_id"] == "busy/"


async def test_an_intent_that_is_discarded_with_its_mount_is_listed(server):
    intents, _ = await store_intent(server, server.tenant.router["kv-v1/"].entry.uuid)
    server.tenant.router.remove("kv-v1/")  # as if its engine had failed to load
    await server.call("delete", "sys/mounts/kv-v1")
    assert not await intents.all()
    (listed,) = (await server.call("read", "sys/problems/abandoned-credentials")).data["credentials"]
    assert listed["lease_id"] == "kv-v1/a"


async def test_a_repeated_disable_waits_until_the_tokens_are_revoked(monkeypatch):
    server = await Server().start()
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/ann", {"password": "x"})
    token = (await server.call("update", "auth/userpass/login/ann", {"password": "x"}, token="")).auth["client_token"]
    hanging, released = asyncio.Event(), asyncio.Event()

    async def hang():
        hanging.set()
        await released.wait()

    monkeypatch.setattr(server.tenant.router["auth/userpass/"].engine, "cleanup", hang)
    first = asyncio.create_task(server.call("delete", "sys/auth/userpass"))
    await hanging.wait()
    second = asyncio.create_task(server.call("delete", "sys/auth/userpass"))
    first.cancel()  # as if it had timed out
    await asyncio.wait([second], timeout=0.05)
    assert not second.done()
    released.set()
    await second
    with pytest.raises(PermissionDenied):
        await server.call("read", "auth/token/lookup-self", token=token)


async def test_a_login_that_finishes_while_its_mount_is_disabled_is_revoked(server):
    """The clock stands still, so everything happens within one millisecond."""

    async def enable():
        await server.call("update", "sys/auth/userpass", {"type": "userpass"})
        await server.call("update", "auth/userpass/users/ann", {"password": "secret"})

    async def log_in():
        response = await server.call("update", "auth/userpass/login/ann", {"password": "secret"}, "")
        return response.auth["client_token"]

    async def authenticate_slowly(*arguments):
        user = await authenticate(*arguments)
        has_started.set()
        await may_finish.wait()
        return user

    async def finish_login(*_):
        may_finish.set()
        await login

    await enable()
    engine, has_started, may_finish = server.tenant.router["auth/userpass/"].engine, asyncio.Event(), asyncio.Event()
    authenticate = engine._authenticate
    with (
        patch.object(engine, "_authenticate", authenticate_slowly),
        patch.object(server.tenant.mounts, "_revoke_credentials", finish_login),
    ):
        login = asyncio.create_task(log_in())
        await has_started.wait()
        await server.call("delete", "sys/auth/userpass")
    assert not await server.alive(await login)
    await enable()
    token = await log_in()
    server.clock.advance(1)
    await server.reap()
    assert await server.alive(token)


@pytest.mark.parametrize("seconds", [1, 1.001])  # an even and an odd millisecond
async def test_a_new_mount_keeps_its_tokens_while_those_of_the_disabled_one_are_deleted(server, seconds):
    async def enable_and_log_in():
        await server.call("update", "sys/auth/userpass", {"type": "userpass"})
        await server.call("update", "auth/userpass/users/ann", {"password": "secret"})
        response = await server.call("update", "auth/userpass/login/ann", {"password": "secret"}, "")
        tokens.append(response.auth["client_token"])

    async def delete_late(*arguments):
        if next(is_removed):
            await enable_and_log_in()
        await delete(*arguments)

    tokens, delete = [], Revocations._expire_under_prefix
    is_removed = iter([False, True])  # The tokens are deleted before and after the mount's entry.
    await enable_and_log_in()
    server.clock.advance(seconds)
    with patch.object(Revocations, "_expire_under_prefix", delete_late):
        await server.call("delete", "sys/auth/userpass")
    assert [bool(await server.alive(token)) for token in tokens] == [False, True]
