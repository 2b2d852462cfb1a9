"""Nodes whose directories were replaced by older copies, as when machines of a cluster are restored from backups."""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path

import pytest

from .cluster import cluster, until


async def test_a_node_that_lost_confirmed_entries_stops_and_says_why(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", patient=True) as three:
        leader, old = three.nodes["a"], three.nodes["c"]
        await until(lambda: old.status.applied == leader.status.last)
        await old.close()
        await asyncio.to_thread(shutil.copytree, tmp_path / "c", tmp_path / "saved")
        await (await three.make("c")).open()
        for n in range(20):
            await leader.propose({f"k{n}": b"v"})
        last = leader.status.last
        await until(lambda: three.nodes["c"].status.last == last)
        await three.nodes["c"].close()
        three._folder = tmp_path / "restored"
        await asyncio.to_thread(shutil.copytree, tmp_path / "saved", tmp_path / "restored" / "c")
        restored = await three.make("c")
        await restored.open()
        await until(lambda: bool(restored.status.failure))
        assert f"had confirmed entry {last} to the leader a, but its log ends at entry" in restored.status.failure
        assert "was replaced by an older copy" in restored.status.failure
        await leader.propose({"after": b"v"})


@pytest.mark.parametrize("newest_led", [False, True])
async def test_copies_of_different_times_do_not_go_on_together(tmp_path: Path, newest_led: bool) -> None:
    """After all machines were restored, a term can have two leaders: one before, and one now."""
    restored = tmp_path / "restored"
    async with cluster(tmp_path, "a", "b", "c") as three:
        leader = three.nodes["a"]
        await until(lambda: all(node.status.applied == leader.status.last for node in three.nodes.values()))
        for name in "abc":
            await three.crash(name)
        for name in "ab":
            await asyncio.to_thread(shutil.copytree, tmp_path / name, restored / name)
        for name in "abc":
            await (await three.make(name)).open()
        leader = await three.leader()
        await leader.propose({"k": b"before"})
        if newest_led and not three.nodes["c"].leading:
            await leader.transfer("c")
            await until(lambda: three.nodes["c"].leading)
        leader = await three.leader()
        await until(lambda: three.nodes["c"].status.applied == leader.status.last)
        for name in "abc":
            await three.crash(name)
        await asyncio.to_thread(shutil.copytree, tmp_path / "c", restored / "c")
        three._folder = restored
        for name in "ab":
            await (await three.make(name)).open()
        leader = await three.leader()
        for number in range(9):
            await leader.propose({"k": b"after", f"k{number}": b"after"})
        await (await three.make("c")).open()
        await until(lambda: any("one of them is an old copy" in node.status.failure for node in three.nodes.values()))
