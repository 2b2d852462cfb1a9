"""Members that have joined with a token, and wait for a key holder."""

import asyncio

import pytest
from caveau.common.errors import Unavailable
from caveau.tests.simulation.servers import poll, three_servers
from caveau.tests.support.problems import appears, clears
from caveau.tests.support.waiting import eventually

from .members import cluster, members, unique_address

pytestmark = pytest.mark.simulated


async def test_a_sealed_leader_hands_over_to_the_unsealed_voter_and_keeps_its_vote(tmp_path):
    async with cluster(tmp_path, "a", patience=3) as ((a,), _), members(tmp_path, *"bc") as sealed:
        for node in sealed:
            await node.join(a, token=await a.create_join_token(60))
            await a.cluster.promote(node.cluster.node)
        term = a.cluster.engine.status.term
        await a.cluster.engine.transfer_leadership("c")
        await eventually(lambda: a.is_leader, 1)
        assert a.cluster.engine.status.term == term + 2
        await a.cluster.write({"some/key": b"1"})


async def test_a_sealed_voter_is_shown_and_passed_over_by_a_step_down(tmp_path):
    async with three_servers(tmp_path) as servers:
        a, d = servers.nodes["a"], servers.add_spare("d")

        async def shows(*names):
            state = (await a.get("sys/storage/raft/autopilot/state"))[1]["data"]["servers"]
            return tuple(name for name in state if state[name].get("sealed")) == names

        d.retries_join = False
        await d.start()
        token = (await a.write("sys/storage/raft/join-token"))["data"]["join_token"]
        await d.write("sys/storage/raft/join", leader_api_addr=a.url, join_token=token)
        await a.write("sys/storage/raft/promote", server_id="d")
        await poll(lambda: shows("d"))
        term = a.raft_status.term
        await a.write("sys/step-down")
        await asyncio.sleep(2)
        assert a.raft_status.term == term + 1
        await servers.unseal("d")
        await poll(shows)


async def test_a_share_immediately_after_the_join_unseals_the_node(tmp_path):
    async with members(tmp_path, *"ab") as (a, b):
        key = await a.initialize()
        await b.join(a, token=await a.create_join_token(60))
        assert not (await b.seal.unseal(key))["sealed"]


async def test_a_node_that_the_cluster_cannot_reach_names_its_address(tmp_path):
    async with members(tmp_path, *"ab") as (a, b):
        key, reachable, b.cluster.address = await a.initialize(), b.cluster.address, unique_address()
        await b.join(a, token=await a.create_join_token(60))
        with pytest.raises(Unavailable, match="has not received its data"):
            await b.seal.unseal(key)
        await appears(b.seal, "cluster", b.cluster.address)
        await a.cluster.engine.change_address("b", reachable)
        await clears(b.seal, "cluster")
