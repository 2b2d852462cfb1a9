"""A snapshot restored on the leader is replicated to all nodes."""

import asyncio
from functools import partial
from pathlib import Path

import aiohttp
import pytest
from caveau.server.snapshots.restore_report import RestoreReport
from caveau.tests.server.interleaving import run_after
from caveau.tests.simulation.servers import three_servers
from caveau.tests.support.waiting import eventually

from .members import cluster

pytestmark = pytest.mark.simulated


async def test_followers_apply_the_restore(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c") as (nodes, _):
        leader = next(node for node in nodes if node.is_leader)
        large = {f"large/{number}": bytes(1 << 20) for number in range(3)}  # one chunk each
        await leader.store.commit({"k": b"before", **large})
        await leader.store.snapshot(str(tmp_path / "state"))
        await leader.store.commit({"k": b"after", "large/0": None, "new": b"1"})
        async with leader.store.restoring(str(tmp_path / "state")) as switch:
            await leader.store.commit({"meanwhile": b"1"})
            index = await switch()
            # The leader may be sealed from here on, so the followers must already know of the commit.
            assert all(node.cluster.engine.status.commit_index >= index for node in nodes)
        for node in nodes:
            await eventually(lambda node=node: node.cluster.engine.status.last_applied >= index)  # type: ignore[misc]
            assert await node.store.get("k") == b"before"
            assert await node.store.get("new") is None
            assert await node.store.get("meanwhile") is None
            assert await node.store.get("large/0") == bytes(1 << 20)
        await leader.store.commit({"k": b"later"})
        await eventually(lambda: all(node.store.driver.table.get("k") == b"later" for node in nodes))
        await asyncio.to_thread((tmp_path / "state").unlink)


async def test_the_switch_to_the_data_of_another_cluster_does_not_look_like_damage(tmp_path, monkeypatch):
    async def transfer(node, method, path, snapshot=None):
        url, headers = f"{node.url}/v1/sys/storage/raft/{path}", {"X-Vault-Token": node.token}
        async with aiohttp.request(method, url, headers=headers, data=snapshot, raise_for_status=True) as response:
            return await response.read()

    async with three_servers(tmp_path / "other", names="a") as other:
        snapshot = await transfer(other.nodes["a"], "GET", "snapshot")
    async with three_servers(tmp_path / "own", names="a") as servers:
        node, reported = servers.nodes["a"], []
        monkeypatch.setattr(node.problems, "report", lambda *problem, **_: reported.append(problem))
        run_after(monkeypatch, RestoreReport, "hold", partial(asyncio.sleep, 3))  # before the keys are reloaded
        await transfer(node, "POST", "snapshot-force", snapshot)
        assert not node.is_unsealed
        assert reported == []
