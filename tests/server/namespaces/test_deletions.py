"""The data of removed mounts and namespaces becomes inaccessible immediately, and is deleted despite any
interruption.
"""

import asyncio
from pathlib import Path

import pytest
from caveau.common.errors import NotFound, StoreError
from caveau.server.namespaces import deletions
from caveau.server.namespaces.deletions import Deletions
from caveau.storage.transactions import prefix_deletion
from caveau.tests.server.cluster.fake import cluster
from caveau.tests.server.harness import Server
from caveau.tests.server.snapshots.snapshotting import KINDS, on_disk, put, restore, save, value

COUNT = 60


@pytest.fixture(autouse=True)
def _small_steps(monkeypatch):
    monkeypatch.setattr(prefix_deletion, "DELETE_BATCH_SIZE", 2)
    monkeypatch.setattr(deletions, "_MAX_SYNC_DELETIONS", 4)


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


async def count_keys(server: Server, prefix: str) -> int:
    """Return the number of keys stored under ``prefix``."""
    return len(await server.tenant.store.keys(prefix, "", 10 * COUNT))


async def wait_for_deletions(server: Server) -> None:
    """Wait until all data of removed mounts and namespaces has been deleted."""
    tenant = server.tenant
    while tenant.namespaces._deletions or await tenant.namespaces.deletions.all(tenant.store):  # noqa: ASYNC110
        await asyncio.sleep(0)


async def test_the_path_of_a_large_mount_can_be_reused_immediately(server):
    prefix = await fill(server)
    response = await server.call("delete", "sys/mounts/kv-v2")
    assert "The server deletes its data" in response.warnings[0]
    assert await count_keys(server, prefix)
    [deletion] = (await server.call("list", "sys/deletions")).data["key_info"].values()
    assert (deletion["path"], deletion["type"]) == ("kv-v2/", "kv")
    await server.call("update", "sys/mounts/kv-v2", {"type": "kv-v2"})
    with pytest.raises(NotFound):
        await server.call("list", "kv-v2/metadata")
    await put(server, "0", "new")
    await wait_for_deletions(server)
    assert not await count_keys(server, prefix)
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
async def test_a_deletion_resumes_after_a_seal_and_after_a_restore(kind: str, tmp_path: Path, may_go_on):
    async with on_disk(kind, tmp_path / "data") as server:
        prefix = await fill(server)
        whole = await save(server)
        await server.call("delete", "sys/mounts/kv-v2")
        half = await save(server)
        await server.seal()
        await server.unseal()
        assert await count_keys(server, prefix)
        may_go_on.set()
        await wait_for_deletions(server)
        assert not await count_keys(server, prefix)

        may_go_on.clear()
        await restore(server, half)
        assert await count_keys(server, prefix)
        may_go_on.set()
        await wait_for_deletions(server)
        assert not await count_keys(server, prefix)

        await restore(server, half)
        await restore(server, whole)  # This restore happens while the data is being deleted.
        await wait_for_deletions(server)
        assert (await server.call("read", "kv-v2/data/0")).data
        assert await count_keys(server, prefix) >= 2 * COUNT


async def test_the_next_active_node_resumes_the_deletion(may_go_on):
    async with cluster(keep_deleted_for=0) as two:
        first, second = two.nodes
        prefix = await fill(first)
        await first.call("delete", "sys/mounts/kv-v2")
        two.set_leader(1)
        await two.wait_until_settled()
        assert await count_keys(second, prefix)
        may_go_on.set()
        await wait_for_deletions(second)
        assert not await count_keys(second, prefix)


async def test_a_failed_deletion_is_retried(server, monkeypatch, caplog):
    monkeypatch.setattr(deletions, "_RETRY_SECONDS", 0.0)
    prefix = await fill(server)
    commit, failures = server.store.commit, iter(range(4))

    def failing(batch):
        if not any(key.startswith(prefix) for key in batch) or next(failures, None) is None:
            return commit(batch)
        raise StoreError("the disk is full")

    monkeypatch.setattr(server.store, "commit", failing)
    assert (await server.call("delete", "sys/mounts/kv-v2")).warnings
    await server.call("update", "sys/mounts/kv-v2", {"type": "kv-v2"})
    await wait_for_deletions(server)
    assert not await count_keys(server, prefix)
    assert "the disk is full" in caplog.text


@pytest.mark.parametrize("kind", ["inmem", *KINDS])
async def test_deleting_a_large_mount_does_not_block_the_event_loop(kind: str, tmp_path: Path, monkeypatch, step_limit):
    """Regression test: deleting this many secrets used to block the event loop for a quarter of a second."""
    monkeypatch.undo()
    async with on_disk(kind, tmp_path / "data") as server:
        mount = server.tenant.router.get("kv-v2/")

        async def fill_up(txn):
            for number in range(4000):
                txn.put(f"{mount.prefix}metadata/{number % 64}/{number}", b"x")
                txn.put(f"{mount.prefix}versions/{number % 64}/{number}/1", b"x")

        await server.tenant.store.run(fill_up)
        async with step_limit(calls=15_000):
            await server.call("delete", "sys/mounts/kv-v2")
            await wait_for_deletions(server)
        assert not await count_keys(server, mount.prefix)
