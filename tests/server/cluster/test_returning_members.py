"""Members that return without their data, at another address, or over new connections."""

import asyncio
from itertools import count

import pytest
from caveau.common.errors import InvalidRequest, StoreError
from caveau.storage.raft.interface import Listener, MembershipRefused, Server
from caveau.storage.raft.transport.base import is_on_replication_stream
from caveau.tests.support.problems import appears
from caveau.tests.support.waiting import eventually

from .members import Member, cluster, members, unique_address
from .test_cluster import voters, wait_for_leader

pytestmark = pytest.mark.simulated


async def start_again(nodes, position, folder, address):
    """Replace a stopped node with one that has the same ID."""
    nodes[position] = await asyncio.to_thread(Member, nodes[position].cluster.node, folder, (), address, 1)
    await nodes[position].start()
    return nodes[position]


def address_of(name, member):
    return member.cluster.engine.status.committed_configuration.find(name).address


class Votes(Listener):
    """Whether a node is a voter in each configuration that ``member`` adopts, or None if it is not listed."""

    def __init__(self, member, name):
        self.name, self.history = name, []
        member.cluster.engine.subscribe(self)

    def on_configuration_change(self, configuration):
        server = configuration.find(self.name)
        if self.history[-1:] != [server and server.voter]:
            self.history.append(server and server.voter)


@pytest.mark.parametrize("position", [0, 2], ids=["the first node", "a later node"])
async def test_an_emptied_voter_is_removed_and_votes_only_after_its_promotion(tmp_path, position):
    async with cluster(tmp_path, *"abc", patience=1) as (nodes, key):
        old = nodes[position].cluster
        await nodes[0].cluster.write({"some/key": bytes(70_000)})  # so that the log does not fit into one request
        await nodes[position].stop()
        leader = await wait_for_leader(*nodes[:position], *nodes[position + 1 :])
        emptied = await start_again(nodes, position, tmp_path / "empty", old.address)
        on_leader, on_itself = Votes(leader, old.node), Votes(emptied, old.node)
        await emptied.join(leader, key)
        assert (on_leader.history, on_itself.history) == ([None, False], [False])
        assert emptied.cluster.engine._raft.election.min_candidate_log[0] == leader.cluster.engine.status.term
        assert await emptied.cluster.read("some/key") == bytes(70_000)
        await leader.cluster.autopilot.configure({"server_stabilization_time": 0})
        await eventually(lambda: len(voters(emptied)) == 3)


@pytest.mark.parametrize(
    ("name", "reason"), [("a", "is running"), ("b", "is running"), ("c", "another address"), ("c", "join token")]
)
async def test_a_voter_is_not_replaced_otherwise(tmp_path, name, reason):
    async with cluster(tmp_path, *"abc") as ((a, _, c), key), members(tmp_path / "empty", name) as (new,):
        await c.seal.seal()
        await eventually(lambda: "c" not in a.cluster.engine.status.connected)
        before = a.cluster.engine.status.configuration
        if reason != "another address":
            new.cluster.address = address_of(name, a)
        token = await a.create_join_token(60) if reason == "join token" else ""
        with pytest.raises(StoreError, match=reason):
            await new.join(a, key, token=token)
        assert a.cluster.engine.status.configuration == before


async def test_an_emptied_voter_gets_no_certificate_unless_the_others_can_remove_it(tmp_path):
    async with cluster(tmp_path, *"abc") as (nodes, key):
        a, b, c = nodes
        await c.stop()
        emptied = await start_again(nodes, 2, tmp_path / "empty", c.cluster.address)
        await b.seal.seal()
        with pytest.raises(StoreError):
            await emptied.join(a, key)
        assert emptied.cluster.tls.credentials is None


async def test_a_term_that_was_modified_in_transit_is_rejected(tmp_path, monkeypatch):
    async with members(tmp_path, "a", "b") as (a, b):
        key, admit = await a.initialize(), a.cluster.admission.admit

        async def modified(request):
            return await admit(request) | {"term": 1 << 60}

        monkeypatch.setattr(a.cluster.admission, "admit", modified)
        with pytest.raises(InvalidRequest, match="invalid answer"):
            await b.join(a, key)


async def test_a_node_that_does_not_respond_is_not_promoted(tmp_path):
    async with members(tmp_path, "a", "b") as (a, b):
        await b.join(a, await a.initialize(), non_voter=True)
        await a.cluster.engine.add(Server("absent", unique_address()))
        b.store.transport.send = lambda peer, message: None  # it stays connected, and has the whole log
        await asyncio.sleep(0.1)
        for name in ("b", "absent"):
            with pytest.raises(MembershipRefused, match=f"can reach it at {address_of(name, a)}"):
                await a.cluster.promote(name)
        await a.cluster.write({"some/key": b"1"})


async def test_a_promotion_waits_until_a_slow_node_has_caught_up(tmp_path):
    async with members(tmp_path, "a", "b", patience=1) as (a, b):
        await b.join(a, await a.initialize(), non_voter=True)
        loop, send = asyncio.get_running_loop(), a.store.transport.send
        arrivals = count(loop.time(), 0.1)

        def send_slowly(peer, message):
            loop.call_at(next(arrivals) if is_on_replication_stream(message) else 0, send, peer, message)

        a.store.transport.send = send_slowly
        for _ in range(30):
            await a.cluster.write({"some/key": b"1"})
        backlog_end = a.cluster.engine.status.last_index
        await asyncio.sleep(2)
        promotion = asyncio.create_task(a.cluster.promote("b"))
        await eventually(lambda: len(a.cluster.engine.status.configuration.voters) == 2)
        assert b.cluster.engine.status.last_index >= backlog_end
        await promotion


@pytest.mark.parametrize("is_swap", [False, True])
async def test_moved_followers_elect_a_leader(tmp_path, is_swap):
    async with cluster(tmp_path, *"abc") as (nodes, key):
        a, b, c = nodes
        addresses = (c.cluster.address, b.cluster.address) if is_swap else (unique_address(), unique_address())
        await b.stop()
        await c.stop()
        for position, address in enumerate(addresses, 1):
            await (await start_again(nodes, position, tmp_path, address)).seal.unseal(key)
        await eventually(lambda: (address_of("b", a), address_of("c", a)) == addresses)
        await a.store.gate.lock()
        await (await wait_for_leader(*nodes[1:])).cluster.write({"some/key": b"1"})


async def test_an_address_at_which_the_member_is_not_found_is_reported_instead_of_recorded(tmp_path):
    async with cluster(tmp_path, *"abc") as (nodes, key):
        a, b, c = nodes
        await c.stop()
        moved = await start_again(nodes, 2, tmp_path, unique_address())
        moved.cluster.address = b.cluster.address
        await moved.seal.unseal(key)
        await appears(a.seal, "cluster_member", "check its cluster_addr")
        assert address_of("c", a) == c.cluster.address
        autopilot = a.cluster.autopilot
        assert autopilot.failure_tolerance(autopilot.check_health(await autopilot.settings())) == 0


async def test_a_copy_does_not_redirect_a_running_member(tmp_path):
    async with cluster(tmp_path, *"abc") as ((a, _, c), _), members(tmp_path / "copy", "c") as (copy,):
        await copy.cluster.set_credentials(c.cluster.tls.credentials)
        copy.cluster.port.serve()
        assert await a.cluster.fetch_node_info(Server("c", copy.cluster.address))
        c.store.transport.address = copy.cluster.address
        c.store.transport.reconnect("a")
        await eventually(lambda: a.store.transport.advertised_address("c") == copy.cluster.address)
        await a.cluster.run_maintenance()
        assert address_of("c", a) == c.cluster.address


@pytest.mark.parametrize("dead", [slice(1), slice(None)], ids=["the replication streams", "all connections"])
async def test_writes_resume_when_connections_stay_open_but_deliver_nothing(tmp_path, dead):
    async with cluster(tmp_path, *"abc", patience=1) as (nodes, _):
        await asyncio.sleep(1)  # for the second connections
        for node in nodes:
            for connections in node.store.transport._connections.values():
                for connection in connections[dead]:
                    connection.send = lambda data: None
        async with asyncio.timeout(10):
            while True:
                try:
                    return await (await wait_for_leader(*nodes)).cluster.write({"some/key": b"1"})
                except StoreError:
                    await asyncio.sleep(0.1)
