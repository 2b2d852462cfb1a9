"""Copies, lost nodes and nodes that have missed a lockdown are rejected, and both sides are told the right thing."""

import asyncio
import shutil

import pytest
from caveau.storage.raft.interface import Server
from caveau.storage.raft.repair import force
from caveau.tests.simulation.sockets import Network
from caveau.tests.support.waiting import eventually

from .servers import poll, three_servers

pytestmark = pytest.mark.simulated


def problems_of(node):
    return " ".join(f"{problem.cause}. {problem.advice}" for problem in node.problems.current())


async def start_copy(servers, name):
    copy = servers.add_spare("copy")
    await asyncio.to_thread(shutil.copytree, servers.nodes[name].home / "data", copy.home / "data")
    copy.name = name
    await copy.start()
    await servers.unseal("copy")
    return copy


def address_of(node, name):
    return node.raft_status.configuration.find(name).address


async def test_a_copy_is_rejected_and_reported_until_it_stops(tmp_path):
    async with three_servers(tmp_path) as servers:
        a, b, c = servers.nodes.values()
        address = address_of(a, "c")
        copy = await start_copy(servers, "c")
        await b.stop()
        index = copy.raft_status.last_index
        for number in range(5):
            await a.write(f"sys/mounts/kv{number}", type="kv")
            await asyncio.sleep(4)
        assert (copy.raft_status.last_index, address_of(a, "c")) == (index, address)
        assert "has the identity of node c" in problems_of(a)
        assert "another one is running as node c" in problems_of(copy)
        for advice in ("recover", "remove"):
            assert advice not in problems_of(a) + problems_of(copy)
        assert not problems_of(c)
        await copy.stop()
        await asyncio.sleep(20)
        assert not problems_of(a)


async def test_a_copy_does_not_displace_a_running_node_whose_address_does_not_respond(tmp_path, monkeypatch):
    """Behind NAT, a member can connect to its peers although they cannot reach it."""
    async with three_servers(tmp_path) as servers:
        a, b, c = servers.nodes.values()
        address = address_of(a, "c")
        for node in (a, b):
            monkeypatch.setattr(node._process.ha.store.transport.gatekeeper, "probe", lambda _: asyncio.sleep(0))
        copy = await start_copy(servers, "c")
        await eventually(lambda: "has the identity of node c" in problems_of(a), 60)
        await a.write("sys/mounts/kv", type="kv")
        index = a.raft_status.commit_index
        await eventually(lambda: c.raft_status.last_applied >= index, 60)
        assert (copy.raft_status.last_index < index, address_of(a, "c")) == (True, address)


async def test_a_leader_reports_its_own_copy(tmp_path):
    async with three_servers(tmp_path) as servers:
        a = servers.nodes["a"]
        copy = await start_copy(servers, "a")
        await eventually(lambda: "has the identity of this node" in problems_of(a))
        await copy.stop()
        await asyncio.sleep(20)
        assert not problems_of(a)


async def test_the_original_displaces_a_copy_that_connected_while_it_was_cut_off(tmp_path):
    async with three_servers(tmp_path) as servers:
        a, b, c = servers.nodes.values()
        await c.stop()
        await a.stop()  # so that no leader records a move
        copy = servers.add_spare("copy")
        await asyncio.to_thread(shutil.copytree, c.home / "data", copy.home / "data")
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("caveau.server.cluster.addresses.MemberAddresses.update", lambda _: asyncio.sleep(0))
            copy.name = "c"
            await servers.start("copy")
            await eventually(lambda: "b" in copy.raft_status.connected)
            await servers.start("c")
            await eventually(lambda: "b" in c.raft_status.connected and not copy.raft_status.connected)
            await eventually(lambda: "has the identity of node c" in problems_of(b))


@pytest.mark.parametrize("moves", [False, True], ids=["restart", "move"])
async def test_a_node_that_lost_power_is_not_taken_for_a_copy(tmp_path, moves):
    async with three_servers(tmp_path) as servers:
        a, b, c = servers.nodes.values()
        address = address_of(a, "c")
        Network.current.partition((c.machine,))  # Its peers keep their connections.
        await c.crash()
        if moves:
            c = await start_copy(servers, "c")
        else:
            Network.current.partition(())
            await servers.start("c")
        started = asyncio.get_running_loop().time()
        await eventually(lambda: len(c.raft_status.connected) == 2, 60)
        assert asyncio.get_running_loop().time() - started < 5  # The dead connections last for ten seconds.
        await a.write("sys/mounts/kv", type="kv")
        index = a.raft_status.commit_index
        await eventually(lambda: c.raft_status.last_applied >= index and (address_of(a, "c") != address) == moves, 60)
        assert "copy" not in a.log + b.log + c.log.replace("/copy", "")
        Network.current.partition(())


async def test_a_recovered_cluster_ignores_the_nodes_that_it_has_given_up(tmp_path):
    async with three_servers(tmp_path) as servers:
        a, b, c = servers.nodes.values()
        member = Server("a", address_of(a, "a"))
        for node in (c, b, a):
            await node.stop()
        await asyncio.to_thread(force, a.home / "data", [member])
        await servers.start("a")
        await a.write("sys/mounts/new", type="kv")
        await (d := servers.add_spare("d")).start()
        await servers.unseal("d")
        await eventually(lambda: len(a.raft_status.configuration.voters) == 2)
        assert len(d.raft_status.configuration.dropped_disks) == 3
        for node in (d, a):
            await node.stop()
        for name in "bc":
            await servers.start(name)
        while b.raft_status.term < 10:
            await servers.nodes[await servers.leader()].request("POST", "sys/step-down")
            await asyncio.sleep(1)
        for name in "ad":
            await servers.start(name)
        await asyncio.sleep(20)
        await a.write("new/secret", value="1")
        assert a.raft_status.term < 10
        assert "node b at 127.0.0.1 was left out" in problems_of(a)
        assert "the cluster was recovered on node a" in problems_of(b) or b.raft_status.removed


async def lose_nodes_that_outgrew(servers, survivors):
    """Stop all nodes after others have joined that the ``survivors`` never knew. Return the names of the lost ones."""
    lost = [name for name in servers.nodes if name not in survivors]
    for name in survivors:
        await servers.nodes[name].stop()
    leader = servers.nodes[await servers.leader()]
    for name in "xy":
        (node := servers.add_spare(name)).retries_join, node.token = False, leader.token
        await node.start()
        await node.write("sys/storage/raft/join", leader_api_addr=leader.url)
        await servers.unseal(name)
    for number in range(60):  # so that their configuration has a later index than any in the new cluster
        await leader.write(f"cubbyhole/{number}", value="1")
    await eventually(lambda: len(leader.raft_status.configuration.voters) == len(servers.nodes), 60)
    await leader.write("sys/storage/raft/demote", server_id=lost[0])
    for name in (*lost, "x", "y"):
        await servers.nodes[name].stop()
    return [*lost, "x", "y"]


async def start_under_unknown_leader(servers, lost):
    for name in lost:
        await servers.start(name)
    while (leader := await servers.leader()) not in "xy":
        await servers.nodes[leader].request("POST", "sys/step-down")
        await asyncio.sleep(1)


@pytest.mark.slow
@pytest.mark.parametrize("survivors", ["a", "ab"])
async def test_survivors_ignore_lost_nodes_that_they_never_knew(tmp_path, survivors):
    async with three_servers(tmp_path, extra_config='seal "peer" {}') as servers:
        a = servers.nodes["a"]
        for name in "defg"[: 4 * (len(survivors) - 1)]:  # The lost nodes need a quorum without the survivors.
            await servers.add_spare(name).start()
            await servers.unseal(name)
            servers.nodes[name].token = a.token
        await eventually(lambda: len(a.raft_status.configuration.voters) == len(servers.nodes), 60)
        await asyncio.sleep(2)
        members = [Server(name, address_of(a, name)) for name in survivors]
        lost = await lose_nodes_that_outgrew(servers, survivors)
        for name in survivors:
            await asyncio.to_thread(force, servers.nodes[name].home / "data", members)
            await servers.start(name)
        await servers.nodes[await servers.leader()].write("sys/mounts/new", type="kv")
        for name in survivors:
            await servers.nodes[name].stop()

        await start_under_unknown_leader(servers, lost)
        for name in survivors:
            await servers.nodes[name].start()
            await asyncio.sleep(10)  # sealed, and then without a quorum
            await servers.unseal(name)
            await asyncio.sleep(10)
        await a.write("new/secret", value="1")
        assert not any(servers.nodes[name].raft_status.removed for name in survivors)


async def add_voter(servers, name):
    leader = servers.nodes[await servers.leader()]
    count = len(leader.raft_status.configuration.voters)
    (node := servers.add_spare(name)).retries_join, node.token = False, leader.token
    await node.start()
    await node.write("sys/storage/raft/join", leader_api_addr=leader.url)
    await servers.unseal(name)
    await eventually(lambda: len(leader.raft_status.configuration.voters) > count, 60)


@pytest.mark.slow
async def test_a_survivor_that_is_listed_with_half_of_its_voters_ignores_an_unknown_leader(tmp_path):
    """Nothing in its files distinguishes this from the needless recovery in the next test."""
    async with three_servers(tmp_path) as servers:
        a, b, _ = servers.nodes.values()
        await add_voter(servers, "d")
        members = [Server(name, address_of(a, name)) for name in "ab"]
        for survivor, successor in ((a, "x"), (b, "y")):
            await survivor.stop()
            await add_voter(servers, successor)
        for name in "cdxy":
            await servers.nodes[name].stop()
        for node in (a, b):
            await asyncio.to_thread(force, node.home / "data", members)
            await servers.start(node.name)
        await servers.nodes[await servers.leader()].write("sys/mounts/new", type="kv")
        for node in (a, b):
            await node.stop()

        for name in "cdxy":
            await servers.start(name)
        while (leader := await servers.leader()) != "y" or servers.nodes["y"].raft_status.term < 10:
            await servers.nodes[leader].request("POST", "sys/step-down")
            await asyncio.sleep(1)
        for name in "ab":
            await servers.start(name)
        await asyncio.sleep(20)
        await a.write("new/secret", value="1")


async def test_a_node_that_a_needless_recovery_has_cut_off_is_told_to_join_again(tmp_path):
    async with three_servers(tmp_path) as servers:
        a, b, _ = servers.nodes.values()
        await add_voter(servers, "d")
        await a.write("sys/mounts/old", type="kv")
        await eventually(lambda: b.raft_status.last_index == a.raft_status.last_index)
        await b.stop()
        await asyncio.to_thread(force, b.home / "data", [Server(name, address_of(a, name)) for name in "ab"])
        await servers.start("b")
        await eventually(lambda: "the recovery has cut this node off from it" in b.log, 60)
        await a.write("sys/mounts/kv", type="kv")


async def test_both_sides_of_a_needless_recovery_warn_about_its_new_writes(tmp_path):
    async with three_servers(tmp_path) as servers:
        a, b, c = servers.nodes.values()
        await add_voter(servers, "d")
        await add_voter(servers, "e")
        await eventually(lambda: b.raft_status.last_index == c.raft_status.last_index == a.raft_status.last_index)
        members = [Server(name, address_of(a, name)) for name in "bc"]
        for node in (b, c):
            await node.stop()
            await asyncio.to_thread(force, node.home / "data", members)
        for name in "bc":
            await servers.start(name)
        await eventually(lambda: b.raft_status.leader, 60)
        await b.write("sys/mounts/new", type="kv")
        await a.write("sys/mounts/new", type="kv")  # the path is still free in the old cluster
        await eventually(lambda: all("copy any writes" in node.log for node in (a, b)), 60)


@pytest.mark.slow
async def test_a_regrown_cluster_restarts_while_the_lost_nodes_run(tmp_path):
    async with three_servers(tmp_path) as servers:
        a, b, _ = servers.nodes.values()
        member = Server("a", address_of(a, "a"))
        await servers.add_spare("d").start()
        await servers.unseal("d")
        servers.nodes["d"].token = a.token
        await eventually(lambda: len(a.raft_status.configuration.voters) == 4, 60)
        lost = await lose_nodes_that_outgrew(servers, "a")
        await asyncio.to_thread(force, a.home / "data", [member])
        await servers.start("a")
        await servers.leader()
        await a.write("sys/mounts/new", type="kv")
        b.home = tmp_path / "new-b"  # The lost nodes dial this address, and find another disk there.
        await servers.start("b")
        await eventually(lambda: len(b.raft_status.configuration.voters) == 2, 60)
        await asyncio.sleep(2)
        for node in (b, a):
            await node.stop()

        await start_under_unknown_leader(servers, [name for name in lost if name != "b"])
        for name in "ba":
            await servers.start(name)
            await asyncio.sleep(10)
        assert (a.raft_status.removed, b.raft_status.removed) == (False, False)
        await b.write("new/secret", value="1")
        await a.write("sys/storage/raft/remove-peer", server_id="b")
        await eventually(lambda: b.raft_status.removed, 60)  # It still believes a member.


@pytest.mark.parametrize("survivors", ["ab", "cba", "abcd"])
async def test_survivors_can_apply_the_new_members_one_restart_at_a_time(tmp_path, survivors):
    async with three_servers(tmp_path) as servers:
        a = servers.nodes["a"]
        await servers.add_spare("d").start()
        await servers.unseal("d")
        servers.nodes["d"].token = a.token
        await eventually(lambda: len(a.raft_status.configuration.voters) == 4, 60)
        members = [Server(name, address_of(a, name)) for name in survivors]
        for name in servers.nodes.keys() - {*survivors}:
            await servers.nodes[name].stop()
        for name in survivors:
            await asyncio.sleep(10)
            await servers.nodes[name].stop()
            await asyncio.to_thread(force, servers.nodes[name].home / "data", members)
            await servers.start(name)
        await asyncio.sleep(10)
        for name in survivors:
            await servers.nodes[name].write(f"sys/mounts/{name}", type="kv")


async def test_a_second_recovery_takes_back_the_nodes_that_the_first_has_omitted(tmp_path):
    async with three_servers(tmp_path) as servers:
        nodes = list(servers.nodes.values())
        members = [Server(node.name, address_of(node, node.name)) for node in nodes]
        for node in reversed(nodes):
            await node.stop()
        await asyncio.to_thread(force, nodes[0].home / "data", members[:1])
        for node in nodes:
            await asyncio.to_thread(force, node.home / "data", members)
        for node in nodes:
            await servers.start(node.name)
        await eventually(lambda: all(len(node.raft_status.connected) == 2 for node in nodes))
        await servers.leader()


async def test_a_node_that_has_missed_a_lockdown_is_told_to_join_again(tmp_path):
    async with three_servers(tmp_path) as servers:
        a, _, c = servers.nodes.values()
        await c.stop()
        new = (await a.write("sys/lockdown", keys=[servers.key], secret_shares=1, secret_threshold=1))["data"]
        await a.write(new["verification_path"], key=new["keys"][0], nonce=new["verification_nonce"])
        await poll(lambda: asyncio.sleep(1, "If it has missed the lockdown" in problems_of(a)), seconds=120)
        await servers.start("c")
        await asyncio.sleep(20)
        for node in (a, c):
            assert "lockdown" in problems_of(node)
            assert "empty its data directory, and join it again" in problems_of(node)
        assert "Start and unseal" not in problems_of(a)
        assert "recover from lost quorum" not in c.log
