"""Recovery with ``peers.json``, which is applied once at startup and rejected entirely if it is invalid."""

import asyncio
from pathlib import Path
from typing import Any

import orjson
import pytest
from caveau.common.errors import StoreError
from caveau.server.cluster.store import ClusterStore
from caveau.storage.raft.interface import Server
from caveau.storage.sqlite.store import SqliteStore
from caveau.tests.support.waiting import eventually

from .members import cluster

GOOD = [{"id": "a", "address": "127.0.0.1:8201", "non_voter": False}, {"id": "d", "address": "h:1", "non_voter": True}]


async def write(file: Path, content: Any) -> None:
    raw = content if isinstance(content, bytes) else orjson.dumps(content)
    await asyncio.to_thread(lambda: (file.parent.mkdir(exist_ok=True), file.write_bytes(raw)))


def new_store(folder: Path) -> ClusterStore:
    return ClusterStore.from_config({"path": str(folder / "a"), "node_id": "a"})


@pytest.mark.parametrize(("where", "encoding"), [("peers.json", "utf-16"), ("raft/peers.json", "utf-8")])
@pytest.mark.simulated
async def test_one_of_three_nodes_recovers_alone(tmp_path, where, encoding):
    async with cluster(tmp_path, "a", "b", "c") as (nodes, _):
        await nodes[0].cluster.write({"k": b"v"})
        applied = nodes[0].cluster.engine.status.last_applied
    await write(tmp_path / "a" / where, orjson.dumps(GOOD).decode().encode(encoding))
    store = await asyncio.to_thread(new_store, tmp_path)
    await store.open()
    try:
        await store.gate.unlock()
        await eventually(lambda: store.driver.is_leader)
        assert store.driver.status.configuration.servers == (
            Server("a", "127.0.0.1:8201"), Server("d", "h:1", voter=False),
        )  # fmt: skip
        assert store.driver.status.last_applied > applied
        await store.commit({"after": b"1"})
    finally:
        await store.close()
    assert not await asyncio.to_thread((tmp_path / "a" / where).exists)
    store = await asyncio.to_thread(new_store, tmp_path)
    await store.open()
    assert await store.get("after") == b"1"
    await store.close()


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"{", "unexpected end"),
        ({}, "expected a list"),
        ([1], "expected a list"),
        ([{"id": "../a", "address": "h:1"}], "an id"),
        ([{"id": "a"}], "an address"),
        ([{"id": "a", "address": "h:1", "non_voter": 1}], "non_voter must be true or false"),
        ([{"id": "b", "address": "h:1"}], "this node, a, is not listed as a member"),
        ([{"id": "a", "address": "h:1"}] * 2, "the same id"),
        ([{"id": "a", "address": "h:1", "non_voter": True}], "needs at least one voter"),
    ],
)
@pytest.mark.simulated
async def test_an_invalid_file_changes_nothing(tmp_path, content, message):
    store = await asyncio.to_thread(new_store, tmp_path)
    await store.open()
    await store.bootstrap("127.0.0.1:8201")
    await store.close()
    file = tmp_path / "a" / "peers.json"
    await write(file, content)
    with pytest.raises(StoreError, match=message):
        await (await asyncio.to_thread(new_store, tmp_path)).open()
    await asyncio.to_thread(file.unlink)
    store = await asyncio.to_thread(new_store, tmp_path)
    await store.open()
    assert store.driver.status.configuration.servers == (Server("a", "127.0.0.1:8201"),)
    await store.close()


async def test_a_new_raft_store_does_not_shadow_a_sqlite_store(tmp_path):
    old = SqliteStore(tmp_path)
    await old.open()
    await old.commit({"k": b"v"})
    await old.close()
    for _ in range(2):  # The second start must fail too.
        store = await asyncio.to_thread(ClusterStore.from_config, {"path": str(tmp_path), "node_id": "a"})
        with pytest.raises(StoreError, match="operator migrate"):
            await store.open()
    await old.open()
    assert await old.get("k") == b"v"
    await old.close()
