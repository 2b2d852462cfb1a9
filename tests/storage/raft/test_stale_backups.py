"""Nodes whose directories were replaced by older copies, as when machines of a cluster are restored from backups."""

import asyncio
import shutil
from pathlib import Path

import pytest
from caveau.tests.support.waiting import eventually

from .cluster import cluster

pytestmark = pytest.mark.simulated


async def test_a_node_that_lost_acknowledged_entries_reports_it_and_recovers(tmp_path: Path, caplog) -> None:
    async with cluster(tmp_path, "a", "b", "c", long_timeouts=True) as three:
        leader, old = three.nodes["a"], three.nodes["c"]
        await eventually(lambda: old.status.last_applied == leader.status.last_index)
        await old.close()
        await asyncio.to_thread(shutil.copytree, tmp_path / "c", tmp_path / "saved")
        await (await three.create_node("c")).open()
        for n in range(20):
            await leader.propose({f"k{n}": b"v"})
        last = leader.status.last_index
        await eventually(lambda: three.nodes["c"].status.last_index == last)
        await three.nodes["c"].close()
        three._directory = tmp_path / "restored"
        await asyncio.to_thread(shutil.copytree, tmp_path / "saved", tmp_path / "restored" / "c")
        restored = await three.create_node("c")
        await restored.open()
        await eventually(lambda: restored.last_applied == last and not restored.is_damaged)
        assert f"acknowledged entry {last} to the leader a, but its log ends at entry" in caplog.text
        assert "was replaced by an older copy" in caplog.text
        assert restored.table.get("k19") == b"v"
        await leader.propose({"after": b"v"})


@pytest.mark.parametrize("newest_led", [False, True])
async def test_backups_of_different_ages_are_detected(tmp_path: Path, newest_led: bool) -> None:
    """After all machines were restored, a term can have two leaders: one before, and one now."""
    restored = tmp_path / "restored"
    async with cluster(tmp_path, "a", "b", "c") as three:
        leader = three.nodes["a"]
        await eventually(
            lambda: all(node.status.last_applied == leader.status.last_index for node in three.nodes.values())
        )
        for name in "abc":
            await three.crash(name)
        for name in "ab":
            await asyncio.to_thread(shutil.copytree, tmp_path / name, restored / name)
        for name in "abc":
            await (await three.create_node(name)).open()
        leader = await three.leader()
        await leader.propose({"k": b"before"})
        if newest_led and not three.nodes["c"].is_leader:
            await leader.transfer_leadership("c")
            await eventually(lambda: three.nodes["c"].is_leader)
        leader = await three.leader()
        await eventually(lambda: three.nodes["c"].status.last_applied == leader.status.last_index)
        for name in "abc":
            await three.crash(name)
        await asyncio.to_thread(shutil.copytree, tmp_path / "c", restored / "c")
        three._directory = restored
        for name in "ab":
            await (await three.create_node(name)).open()
        leader = await three.leader()
        for number in range(9):
            await leader.propose({"k": b"after", f"k{number}": b"after"})
        await (await three.create_node("c")).open()
        await eventually(lambda: any("disagree on log entry" in node.status.failure for node in three.nodes.values()))
