import asyncio
from pathlib import Path

import pytest
from caveau.common.errors import StoreError
from caveau.storage.raft import repair
from caveau.storage.raft.driver import Driver
from caveau.storage.raft.interface import Server

from .cluster import cluster

pytestmark = pytest.mark.simulated


async def test_the_last_survivor_becomes_a_single_node_cluster(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", long_timeouts=True) as three:
        for i in range(20):
            await three.nodes["a"].propose({f"k{i}": b"v"})
        await three.nodes["b"].read_index()
        with pytest.raises(StoreError, match="in use by another process"):
            await asyncio.to_thread(repair.inspect, tmp_path / "b")
        for name in "acb":
            await three.crash(name)
    before = await asyncio.to_thread(repair.inspect, tmp_path / "b")
    assert {server.id for server in before.configuration.servers} == set("abc")
    address = three.address("b")
    forced = await asyncio.to_thread(repair.force, tmp_path / "b", [Server("b", address)])
    assert (forced.term, forced.last) == (before.term, before.last)
    node = Driver("b", tmp_path / "b")
    await node.open()
    assert node.is_leader
    assert len(await node.table.list("")) == 20
    await node.propose({"after": b""})
    await node.close()


def test_a_missing_directory_and_a_configuration_without_voters_are_rejected(tmp_path: Path) -> None:
    with pytest.raises(StoreError, match="Raft data directory not found"):
        repair.inspect(tmp_path / "nowhere")
    with pytest.raises(StoreError, match="needs at least one voter"):
        repair.force(tmp_path, [Server("a", "b:1", voter=False)])
