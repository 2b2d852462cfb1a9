"""``caveau setup -restore`` warns of snapshots next to the chosen one that may be newer."""

import asyncio

import pytest
from caveau.installer.newer_snapshots import describe_newer
from caveau.tests.server.snapshots.snapshotting import on_disk, put, save


@pytest.mark.parametrize("seconds", [3600, -400 * 86400], ids=["right clock", "corrected clock"])
async def test_the_plan_names_a_newer_snapshot_of_the_same_server(tmp_path, seconds):
    async with on_disk("raft", tmp_path / "data") as server, on_disk("raft", tmp_path / "other") as other:
        contents = {"old.snap": await save(server), "damaged.snap": b"x"}
        await put(server, "app", "new")
        server.clock.advance(seconds)
        other.clock.advance(7200)
        contents |= {"new.snap": await save(server), "other.snap": await save(other)}
    for name, content in contents.items():
        await asyncio.to_thread((tmp_path / name).write_bytes, content)
    assert "new.snap" in await asyncio.to_thread(describe_newer, tmp_path / "old.snap")
    if seconds > 0:
        assert await asyncio.to_thread(describe_newer, tmp_path / "new.snap") == ""
