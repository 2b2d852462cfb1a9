"""The data of removed mounts and namespaces becomes inaccessible immediately, and is deleted despite any
interruption.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from caveau.framework.errors import NotFound, StoreError
from caveau.server.namespaces import deletions
from caveau.server.namespaces.deletions import Deletions
from caveau.storage import clearing
from caveau.tests.server.cluster.fake import cluster
from caveau.tests.server.harness import Server
from caveau.tests.server.snapshots.snapshotting import KINDS, on_disk, put, restore, save, value
from caveau.tests.steps import watched_steps

COUNT = 60


@pytest.fixture(autouse=True)
def _small_steps(monkeypatch):
    monkeypatch.setattr(clearing, "STEP", 2)
    monkeypatch.setattr(deletions, "_AT_ONCE", 4)


@pytest.fixture
def may_go_on(monkeypatch) -> asyncio.Event:
    """Return an event that blocks background deletion until it is set."""
    event, delete_all = asyncio.Event(), Deletions._delete_all

    async def blocked(deletions: Deletions) -> None:
        await event.wait()
        await delete_all(deletions)

    monkeypatch.setattr(Deletions, "_delete_all", blocked)
    return event


async def fill(server: Server, **call) -> str:
    """Write secrets at several depths, and return the storage prefix of the mount."""
    for number in range(COUNT):
        await server.call("update", f"kv-v2/data/{'d/' * (number % 4)}{number}", {"data": {"v": number}}, **call)
    mount = server.tenant.router.get("kv-v2/")
    assert mount is not None
    return mount.prefix


async def stored(server: Server, prefix: str) -> int:
    """Return the number of keys stored under ``prefix``."""
    return len(await server.tenant.store.keys(prefix, "", 10 * COUNT))


async def finished(server: Server) -> None:
    """Wait until all data of removed mounts and namespaces has been deleted."""
    tenant = server.tenant
    while tenant.namespaces._deletions or await tenant.namespaces.deletions.all(tenant.store):  # noqa: ASYNC110
        await asyncio.sleep(0)


async def test_the_path_of_a_large_mount_can_be_used_again_at_once(server):
    prefix = await fill(server)
    response = await server.call("delete", "sys/mounts/kv-v2")
    assert "The server deletes its data" in response.warnings[0]
    assert await stored(server, prefix)
    [deletion] = (await server.call("list", "sys/deletions")).data["key_info"].values()
    assert (deletion["path"], deletion["type"]) == ("kv-v2/", "kv")
    await server.call("update", "sys/mounts/kv-v2", {"type": "kv-v2"})
    with pytest.raises(NotFound):
        await server.call("list", "kv-v2/metadata")
    await put(server, "0", "new")
    await finished(server)
    assert not await stored(server, prefix)
    assert await value(server, "0") == "new"
    with pytest.raises(NotFound):
        await server.call("list", "sys/deletions")


async def test_a_namespace_sees_only_its_own_deletions(server):
    for name in ("a", "b"):
        await server.call("update", f"sys/namespaces/{name}")
        await server.call("update", "sys/mounts/kv-v2", {"type": "kv-v2"}, namespace=f"{name}/")
    await fill(server, namespace="a/")
    await server.call("delete", "sys/mounts/kv-v2", namespace="a/")
    [deletion] = (await server.call("list", "sys/deletions", namespace="a/")).data["key_info"].values()
    assert deletion["path"] == "a/kv-v2/"
    with pytest.raises(NotFound):
        await server.call("list", "sys/deletions", namespace="b/")


@pytest.mark.parametrize("kind", KINDS)
async def test_a_deletion_goes_on_after_a_seal_and_after_a_restore(kind: str, tmp_path: Path, may_go_on):
    async with on_disk(kind, tmp_path / "data") as server:
        prefix = await fill(server)
        whole = await save(server)
        await server.call("delete", "sys/mounts/kv-v2")
        half = await save(server)
        await server.seal()
        await server.unseal()
        assert await stored(server, prefix)
        may_go_on.set()
        await finished(server)
        assert not await stored(server, prefix)

        may_go_on.clear()
        await restore(server, half)
        assert await stored(server, prefix)
        may_go_on.set()
        await finished(server)
        assert not await stored(server, prefix)

        await restore(server, half)
        await restore(server, whole)  # This restore happens while the data is being deleted.
        await finished(server)
        assert (await server.call("read", "kv-v2/data/0")).data
        assert await stored(server, prefix) >= 2 * COUNT


async def test_the_next_active_node_goes_on(may_go_on):
    async with cluster() as two:
        first, second = two.nodes
        prefix = await fill(first)
        await first.call("delete", "sys/mounts/kv-v2")
        two.lead(1)
        await two.settled()
        assert await stored(second, prefix)
        may_go_on.set()
        await finished(second)
        assert not await stored(second, prefix)


async def test_a_deletion_that_fails_is_tried_again(server, monkeypatch, caplog):
    monkeypatch.setattr(deletions, "_AGAIN_SECONDS", 0.0)
    prefix = await fill(server)
    commit, failures = server.store.commit, iter(range(4))

    def failing(batch):
        if not any(key.startswith(prefix) for key in batch) or next(failures, None) is None:
            return commit(batch)
        raise StoreError("the disk is full")

    monkeypatch.setattr(server.store, "commit", failing)
    assert (await server.call("delete", "sys/mounts/kv-v2")).warnings
    await server.call("update", "sys/mounts/kv-v2", {"type": "kv-v2"})
    await finished(server)
    assert not await stored(server, prefix)
    assert "the disk is full" in caplog.text


@pytest.mark.parametrize("kind", ["inmem", *KINDS])
async def test_others_hardly_wait_for_the_deletion_of_a_large_mount(kind: str, tmp_path: Path, monkeypatch):
    """Regression test: deleting this many secrets used to block the event loop for a quarter of a second."""
    monkeypatch.undo()
    async with on_disk(kind, tmp_path / "data") as server:
        mount = server.tenant.router.get("kv-v2/")

        async def fill_up(txn):
            for number in range(4000):
                txn.put(f"{mount.prefix}metadata/{number % 64}/{number}", b"x")
                txn.put(f"{mount.prefix}versions/{number % 64}/{number}/1", b"x")

        await server.tenant.store.run(fill_up)
        async with watched_steps() as steps:
            await server.call("delete", "sys/mounts/kv-v2")
            await finished(server)
        assert not await stored(server, mount.prefix)
        steps.check()
