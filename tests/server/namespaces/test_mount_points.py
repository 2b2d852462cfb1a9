"""Mounts and namespaces never overlap, and checking that costs the same however many exist."""

import asyncio
from unittest.mock import create_autospec

import pytest
from caveau.common.errors import DamagedEntry, InvalidRequest, StoreError
from caveau.server.mounts.layout import ROOT
from caveau.server.mounts.mounts import MountEntry
from caveau.server.namespaces.mount_points import MountPoints
from caveau.storage.transactions.transaction import Transaction
from caveau.tests.server.cluster.fake import cluster
from caveau.tests.server.damaging import damage
from caveau.tests.server.harness import Server
from caveau.tests.server.http.test_listener_directives import BlockingStore
from caveau.tests.support.waiting import eventually

KV = {"type": "kv"}
RIVALS = [
    ("mounts/a", "mounts/a"), ("mounts/a", "mounts/a/b"), ("mounts/a/b", "mounts/a"), ("mounts/a/b", "namespaces/a"),
    ("namespaces/a", "mounts/a/b"),
]  # fmt: skip


@pytest.fixture
async def held():
    store = BlockingStore()
    server = await Server(store).start(())
    yield server, store
    store.released.set()
    await server.core.stop()


def create(server, path):
    return server.call("update", f"sys/{path}", {} if path.startswith("namespaces/") else KV)


@pytest.mark.parametrize(("first", "second"), RIVALS)
async def test_one_of_two_concurrent_requests_gets_the_path(held, first, second):
    results = await asyncio.gather(create(held[0], first), create(held[0], second), return_exceptions=True)
    assert sum(isinstance(result, InvalidRequest) for result in results) == 1


@pytest.mark.parametrize(("first", "second"), RIVALS)
async def test_a_path_is_taken_before_its_commit_is_durable(held, monkeypatch, first, second):
    server, store = held
    depends_on = create_autospec(Transaction._depends_on, side_effect=Transaction._depends_on)
    monkeypatch.setattr(Transaction, "_depends_on", depends_on)
    store.hold()
    creating = asyncio.create_task(create(server, first))
    await store.holds.wait()
    rival = asyncio.create_task(create(server, second))
    await eventually(lambda: depends_on.called)
    store.released.set()
    await creating
    with pytest.raises(InvalidRequest):
        await rival


@pytest.mark.parametrize(("first", "second"), RIVALS)
async def test_a_path_is_taken_if_a_failed_commit_was_stored(held, monkeypatch, first, second):
    server, store = held

    async def lose_the_reply(batch, commit=store.commit):
        await commit(batch)
        raise StoreError("no reply")

    with monkeypatch.context() as patch:
        patch.setattr(store, "commit", lose_the_reply)
        with pytest.raises(StoreError):
            await create(server, first)
    with pytest.raises(InvalidRequest):
        await create(server, second)


async def test_creating_reads_no_other_mount_or_namespace(monkeypatch):
    async with cluster() as two:
        active, standby = two.nodes
        used = []
        for view in (Transaction, type(standby.tenant.store)):

            async def spy(self, prefix="", *arguments, original=view.list, **options):
                names = await original(self, prefix, *arguments, **options)
                used.extend(prefix + name for name in names)
                return names

            monkeypatch.setattr(view, "list", spy)
        paths = [f"sys/{kind}/{kind}{number}" for kind in ("mounts", "namespaces") for number in range(8)]
        await asyncio.gather(*(active.call("update", path, KV) for path in paths))
        await standby.core.role.catch_up()
        assert not [key for key in used if "core/" in key]
        assert len([*standby.core.namespaces.tree]) == 8
        assert standby.tenant.router.get("mounts7/")


async def test_the_paths_below_a_moved_or_disabled_mount_are_free(held):
    server, _ = held
    await create(server, "mounts/a")
    await create(server, "mounts/unrelated")
    await server.call("update", "sys/remount", {"from": "a", "to": "b"})
    await create(server, "mounts/a/below")
    with pytest.raises(InvalidRequest):
        await create(server, "mounts/b/below")
    await server.call("delete", "sys/mounts/b")
    await create(server, "mounts/b/below")


def test_an_entry_that_is_being_changed_is_ignored():
    first, second = MountEntry.new("a/b/", "kv"), MountEntry.new("a/c/", "kv")
    points = MountPoints([first, second])
    assert points.find_overlap("a/", {first.key}) is second
    assert points.find_overlap("a/b/c/", {first.key}) is None


async def test_no_path_is_given_away_while_an_entry_is_damaged(held):
    server, _ = held
    await create(server, "mounts/a")
    await damage(server, key := ROOT.prefix + server.tenant.router["a/"].entry.key)
    await server.seal()
    await server.unseal()
    with pytest.raises(DamagedEntry):
        await create(server, "mounts/b")
    await server.tenant.store.remove(key)
    await create(server, "mounts/b")
    with pytest.raises(InvalidRequest):
        await create(server, "mounts/b/c")


@pytest.mark.parametrize(
    ("path", "data"), [("sys/mounts/a/tune", {"description": "new"}), ("sys/remount", {"from": "a", "to": "c"})]
)
async def test_a_mount_cannot_be_changed_under_its_old_path_while_it_moves(held, monkeypatch, path, data):
    server, store = held
    await create(server, "mounts/a")
    depends_on = create_autospec(Transaction._depends_on, side_effect=Transaction._depends_on)
    monkeypatch.setattr(Transaction, "_depends_on", depends_on)
    store.hold()
    moving = asyncio.create_task(server.call("update", "sys/remount", {"from": "a", "to": "b"}))
    await store.holds.wait()
    changing = asyncio.create_task(server.call("update", path, data))
    await eventually(lambda: depends_on.called)
    store.released.set()
    _, result = await asyncio.gather(moving, changing, return_exceptions=True)
    assert {"a/", "b/", "c/"} & (await server.call("read", "sys/mounts")).data.keys() == {"b/"}
    assert isinstance(result, InvalidRequest)
    await server.call("delete", "sys/mounts/b")
    await create(server, "mounts/b")


async def test_a_standby_forgets_a_namespace_that_was_replaced_while_it_was_behind():
    async with cluster() as two:
        active, standby = two.nodes
        await active.ask("POST", "sys/namespaces/team", {})
        batch = {"type": "batch", "policies": ["default"]}
        token = (await active.ask("POST", "team/auth/token/create", batch)).json["auth"]["client_token"]
        assert (await standby.ask("GET", "auth/token/lookup-self", token=token)).status == 200
        standby.engine.awake = False
        await active.ask("DELETE", "sys/namespaces/team")
        await eventually(lambda: not active.core.namespaces.tree.by_path("team/"))
        await active.ask("POST", "sys/namespaces/team", {})
        standby.engine.awake = True
        standby.engine.catch_up()
        assert (await standby.ask("GET", "auth/token/lookup-self", token=token)).status == 403
        assert standby.core.namespaces.tree.live == active.core.namespaces.tree.live
