"""Drivers with damaged files."""

import asyncio
import sqlite3
from contextlib import closing

import pytest
from caveau.common.errors import CorruptEntry
from caveau.tests.support.waiting import eventually

from .cluster import cluster

pytestmark = pytest.mark.simulated


def execute(directory, statement, *values):
    with closing(sqlite3.connect(max(directory.glob("state-*.sqlite3")))) as state, state:
        state.execute(statement, values)


@pytest.mark.parametrize("stored", [b"old", None])
async def test_recent_writes_that_the_state_file_has_lost_are_applied_again(tmp_path, stored):
    async with cluster(tmp_path, "a") as one:
        for batch in ({"changed": b"old", "revoked": b"token"}, {"changed": b"new"}, {"revoked": None}):
            await one.nodes["a"].propose(batch)
        await one.nodes["a"].close()
        lose_writes = "INSERT INTO entries VALUES ('changed', ?), ('revoked', x'01')"
        await asyncio.to_thread(execute, tmp_path / "a", lose_writes, stored)
        await (node := await one.create_node("a")).open()
        assert (node.table.get("changed"), node.table.get("revoked")) == (b"new", None)


async def test_a_leader_does_not_send_a_snapshot_that_fails_its_verification(tmp_path):
    async with cluster(tmp_path, "a", "b", long_timeouts=True) as two:
        leader, follower = two.nodes["a"], two.nodes["b"]
        await leader.propose({"k": b"v"})
        errors = []

        def reject(key, value):
            raise CorruptEntry(key)

        leader.check_snapshots_with(reject)
        leader.on_damaged_snapshot = errors.append
        follower.set_state_damaged(True)
        await eventually(lambda: leader.is_damaged)
        assert [error.key for error in errors] == ["k"]
        assert follower.is_damaged
        leader.check_snapshots_with(lambda key, value: None)
        leader.set_state_damaged(False)
        await eventually(lambda: not follower.is_damaged)
        await eventually(lambda: follower.table.get("k") == b"v")


async def test_a_running_node_that_cannot_write_its_state_file_starts_over(tmp_path):
    async with cluster(tmp_path, "a", "b", "c", long_timeouts=True) as three:
        leader, damaged = three.nodes["a"], three.nodes["c"]

        def destroy_the_table():
            with closing(sqlite3.connect(max((tmp_path / "c").glob("state-*.sqlite3")), timeout=60)) as state, state:
                state.execute("PRAGMA writable_schema = ON")
                state.execute("UPDATE sqlite_master SET rootpage = 9999 WHERE name = 'kv'")
                state.execute("PRAGMA schema_version = 9999")

        await asyncio.to_thread(destroy_the_table)
        index = await leader.propose({"k": b"v"})
        await eventually(lambda: any(event[0] == "failed" for event in three.listeners["c"].events))
        (reason,) = {event[1] for event in three.listeners["c"].events if event[0] == "failed"}
        assert "gets a good copy from its peers" in reason
        assert "operator repair" not in reason  # that advice is for a single node
        await eventually(
            lambda: not damaged.status.failure and not damaged.is_damaged and damaged.last_applied >= index
        )
        assert damaged.table.get("k") == b"v"
