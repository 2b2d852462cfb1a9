"""Servers whose damaged files are repaired by their peers. ``tests/corruption`` damages those of real processes."""

import asyncio
import sqlite3
from contextlib import closing
from unittest.mock import patch

import pytest
from caveau.server.cluster.cluster import Cluster
from caveau.server.damage import monitor
from caveau.storage.raft.consensus.damage import Damage
from caveau.storage.raft.interface import MembershipRefused
from caveau.storage.sqlite_file import digest
from caveau.tests.simulation.servers import poll, three_servers
from caveau.tests.support.waiting import eventually

pytestmark = pytest.mark.simulated

HEALTHY_AGAIN = "the storage of this node is healthy again"


@pytest.fixture
async def cluster(tmp_path):
    async with three_servers(tmp_path) as three:
        a = three.nodes["a"]
        await a.write("sys/mounts/kv", type="kv", options={"version": "1"})
        await a.write("sys/audit/file", type="file", options={"file_path": "discard"})
        for name in ("wifi", "everywhere", "intact", "uncached"):
            await a.write(f"kv/{name}", password=name)
        await a.write("auth/token/roles/app", orphan=True)

        async def is_replicated():
            return len({(await node.get("sys/leader"))[1]["raft_applied_index"] for node in three.nodes.values()}) == 1

        await poll(is_replicated)
        yield three


@pytest.fixture
async def restarted(cluster):
    """A cluster in which every entry is in the state files, and none is cached."""
    for name in "abc":
        await cluster.nodes[name].stop()
    for name in "abc":
        await cluster.start(name)
    return cluster


async def read(node, secret):
    status, response = await node.get(f"kv/{secret}")
    return response["data"]["password"] if status == 200 else status


async def wait_until_readable(node, secret):
    async def is_readable():
        return await read(node, secret) == secret

    await poll(is_readable, problem=lambda: node.log)


async def data_files(node, pattern):
    return await asyncio.to_thread(lambda: sorted((node.home / "data").glob(pattern)))


async def state_file(node):
    return (await data_files(node, "state-*.sqlite3"))[-1]


async def stop_and_damage(cluster, name, pattern):
    """Stop a node, and flip a bit in the entries whose keys are like ``pattern``."""
    node = cluster.nodes[name]
    await node.stop()

    def damage(path):
        with closing(sqlite3.connect(path)) as state, state:
            rows = state.execute("SELECT k, v FROM entries WHERE k LIKE ?", (pattern,)).fetchall()
            assert rows
            flipped = [(k, v[:-1] + bytes([v[-1] ^ 1])) for k, v in rows]
            state.executemany("INSERT INTO entries VALUES (?, ?)", flipped)

    await asyncio.to_thread(damage, await state_file(node))
    return node


async def damage_while_running(node, pattern):
    def damage(path):
        with closing(sqlite3.connect(path)) as state, state:
            assert state.execute("UPDATE kv SET v = zeroblob(60) WHERE k LIKE ?", (pattern,)).rowcount

    await asyncio.to_thread(damage, await state_file(node))


async def lose_entries(node, pattern):
    """Remove entries as a dropped flush does, so that the file stays valid and only its digest shows the loss."""

    def lose(path):
        with closing(sqlite3.connect(path)) as state, state, digest.unchanged(state):
            assert state.execute("DELETE FROM kv WHERE k LIKE ?", (pattern,)).rowcount

    await asyncio.to_thread(lose, await state_file(node))


async def find_lost_entries(node):
    await lose_entries(node, "%/uncached")
    await node.write("sys/storage/verify")
    await eventually(lambda: "storage damage in" in node.log, problem=lambda: node.log)


async def write_past_the_log_comparison(node):
    """Write so much that a restarted node does not restore the earlier writes from its log."""
    for _ in range(5):
        await node.write("kv/filler", password="x" * 500_000)
    await node.write("kv/recent", password="recent")


async def autopilot(cluster):
    return (await cluster.nodes[await cluster.leader()].get("sys/storage/raft/autopilot/state"))[1].get("data", {})


async def wait_until_healthy(cluster):
    async def is_healthy():
        return (await autopilot(cluster)).get("healthy")

    await poll(is_healthy)


async def test_a_standby_forwards_a_damaged_entry_and_gets_a_good_copy(cluster):
    node = await stop_and_damage(cluster, "c", "%/wifi")
    damaged_file = await state_file(node)
    await cluster.start("c")
    await wait_until_readable(node, "intact")
    assert await read(node, "wifi") == "wifi"
    await eventually(lambda: HEALTHY_AGAIN in node.log, problem=lambda: node.log)
    assert await state_file(node) != damaged_file


async def test_an_entry_that_is_needed_to_unseal_is_repaired_from_its_second_copy(cluster):
    for key in ("core/keyring", "core/stored-root", "core/seal-config", "core/raft/authority"):
        node = await stop_and_damage(cluster, "c", key)
        await cluster.start("c")
        assert f"the entry {key!r} was damaged" in node.log
        await wait_until_readable(node, "wifi")


async def test_a_damaged_leader_transfers_its_leadership_and_forwards_the_read(restarted):
    node = restarted.nodes[await restarted.leader()]
    await damage_while_running(node, "%/uncached")
    assert await read(node, "uncached") == "uncached"
    assert "transferring the leadership" in node.log
    await eventually(lambda: HEALTHY_AGAIN in node.log, problem=lambda: node.log)


@pytest.mark.parametrize("is_elected_while_unsealing", [False, True])
async def test_a_damaged_node_that_wins_an_election_does_not_become_active(
    cluster, monkeypatch, is_elected_while_unsealing
):
    a, b, c = cluster.nodes.values()
    await b.stop()  # so that it cannot be elected, because its log is shorter
    await write_past_the_log_comparison(a)
    await c.stop()
    await a.stop()
    await lose_entries(c, "%/uncached")
    await cluster.start("b")
    check_file = monitor.StorageMonitor.start

    async def check_file_slowly(self):
        await check_file(self)
        await eventually(lambda: "transferring the leadership" in c.log)

    if is_elected_while_unsealing:
        monkeypatch.setattr(monitor.StorageMonitor, "start", check_file_slowly)
    results = []

    async def is_healed():
        results.extend(await asyncio.gather(read(b, "uncached"), read(c, "uncached")))
        return HEALTHY_AGAIN in c.log

    with patch.object(Cluster, "step_down", side_effect=MembershipRefused("the transfer timed out")):
        await cluster.start("c")
        await eventually(lambda: "the leadership was not transferred" in c.log, problem=lambda: c.log)
        results.extend(await asyncio.gather(read(b, "uncached"), read(c, "uncached")))
    await poll(is_healed, problem=lambda: c.log)
    assert set(results) <= {"uncached", 503}
    assert "this node is active" not in c.log
    await wait_until_readable(c, "uncached")


async def test_a_damaged_leader_serves_nothing_until_its_transfer_has_succeeded(restarted):
    node = restarted.nodes[await restarted.leader()]
    await lose_entries(node, "%/uncached")
    with patch.object(Cluster, "step_down", side_effect=MembershipRefused("the transfer timed out")):
        await node.write("sys/storage/verify")
        await eventually(lambda: "the leadership was not transferred" in node.log, problem=lambda: node.log)
        assert await read(node, "uncached") == 503
        assert (await node.request("POST", "kv/wifi", {"password": "new"}))[0] == 503
    assert await read(node, "uncached") == "uncached"


async def test_a_damaged_leader_runs_no_background_jobs_while_its_transfer_fails(restarted):
    node = restarted.nodes[await restarted.leader()]
    await node.write("auth/token/create", ttl="10s", policies=["default"])
    await lose_entries(node, "%/uncached")
    with patch.object(Cluster, "step_down", side_effect=MembershipRefused("the transfer timed out")):
        await node.write("sys/storage/verify")
        await eventually(lambda: "the leadership was not transferred" in node.log, problem=lambda: node.log)
        index, attempts = node.raft_status.commit_index, node.log.count("not transferred")
        for count in range(attempts, attempts + 15):  # one per second, until the token has expired
            await eventually(lambda count=count: node.log.count("not transferred") > count)
        assert node.raft_status.commit_index == index

    async def is_revoked():
        return (await node.get("sys/leases/lookup/auth/token/create?list=true"))[0] == 404

    await poll(is_revoked)


async def test_a_damaged_leader_fails_its_health_check_while_it_waits_for_a_frozen_successor(restarted):
    await wait_until_healthy(restarted)
    leader = restarted.nodes[await restarted.leader()]
    damaged, healthy = (node for node in restarted.nodes.values() if node is not leader)

    async def health(query=""):
        return (await leader.get(f"sys/health?{query}"))[0]

    with patch.object(Damage, "wants_snapshot", False):
        await find_lost_entries(damaged)
        await eventually(lambda: any(peer.damaged for peer in leader.raft_status.peers))
        healthy.machine.pause()
        try:
            await find_lost_entries(leader)
            assert [await health(), await health("perfstandbyok=true")] == [474, 474]
            assert await health("perfstandbyok=true&sealedcode=204") == 200  # a liveness probe
            assert await read(leader, "intact") == 503
            await wait_until_readable(leader, "intact")  # it has given up on the frozen voter
            assert await health() == 200
            await leader.write("kv/wifi", password="new")
        finally:
            healthy.machine.resume()
    await wait_until_readable(leader, "uncached")
    assert await read(leader, "wifi") == "new"


@pytest.mark.parametrize("frozen", [0, 1])
async def test_a_damaged_leader_does_not_choose_a_frozen_successor(restarted, frozen):
    await wait_until_healthy(restarted)
    node = restarted.nodes[await restarted.leader()]
    machine = [other for other in restarted.nodes.values() if other is not node][frozen].machine
    await lose_entries(node, "%/uncached")
    machine.pause()
    try:
        await eventually(lambda: max(peer.seconds_since_contact for peer in node.raft_status.peers) > 1)
        await node.write("sys/storage/verify")
        await eventually(lambda: HEALTHY_AGAIN in node.log, problem=lambda: node.log)
    finally:
        machine.resume()
    assert "the leadership was not transferred" not in node.log


@pytest.mark.parametrize("is_leader", [False, True])
async def test_a_node_that_has_lost_a_denial_does_not_authorize_requests_about_itself(cluster, is_leader):
    a = cluster.nodes["a"]
    await a.write("sys/policy/all", policy='path "*" { capabilities = ["read", "sudo"] }')
    await a.write("sys/policy/no-sys", policy='path "sys/*" { capabilities = ["deny"] }')
    token = (await a.write("auth/token/create", policies=["all", "no-sys"]))["auth"]["client_token"]
    for name in "abc":
        await cluster.nodes[name].stop()
    for name in "abc":
        await cluster.start(name)
    leader = await cluster.leader()
    node = next(node for name, node in cluster.nodes.items() if (name == leader) == is_leader)
    await lose_entries(node, "%/no-sys")

    async def status():
        return (await node.request("GET", "sys/config/state/sanitized", token=token))[0]

    with (
        patch.object(Cluster, "step_down", side_effect=MembershipRefused("the transfer timed out")),
        patch.object(Damage, "wants_snapshot", False),
    ):
        await node.write("sys/storage/verify")
        await eventually(lambda: "storage damage in" in node.log, problem=lambda: node.log)
        assert await status() == 503
        assert (await node.get("sys/seal-status"))[1]["storage_damaged"]
    assert await status() == 403


async def test_the_leader_of_a_cluster_without_a_healthy_node_can_be_inspected(restarted):
    leader = restarted.nodes[await restarted.leader()]
    with patch.object(Damage, "wants_snapshot", False):
        for node in sorted(restarted.nodes.values(), key=lambda node: node is leader):
            assert not (await leader.get("sys/storage/verify"))[1]["data"]["lacks_healthy_peer"]
            await find_lost_entries(node)
    assert (await leader.get("sys/storage/verify"))[1]["data"]["lacks_healthy_peer"]
    assert await read(leader, "intact") == "intact"


@pytest.mark.parametrize("has_lost_recent_write", [False, True])
async def test_a_large_file_is_checked_before_the_unseal_if_it_has_lost_recent_writes(
    cluster, monkeypatch, has_lost_recent_write
):
    monkeypatch.setattr(monitor, "_MAX_UNSEAL_CHECK_BYTES", 0)
    # The background check of this small file would finish before the unseal does.
    monkeypatch.setattr(monitor.StorageMonitor, "_run_schedule", lambda *_: asyncio.Event().wait())
    await write_past_the_log_comparison(cluster.nodes["a"])
    await wait_until_readable(node := cluster.nodes["c"], "recent")
    await node.stop()
    await lose_entries(node, "%/uncached")
    if has_lost_recent_write:
        await lose_entries(node, "%/recent")
    await cluster.start("c")
    assert ("storage damage in" in node.log) == has_lost_recent_write


async def test_a_damaged_leader_does_not_replace_an_entry_that_its_peers_have(restarted):
    node = restarted.nodes[await restarted.leader()]
    await damage_while_running(node, "%/roles/app")
    await node.request("POST", "auth/token/roles/app", {"renewable": False})  # it may fail, or be forwarded
    await eventually(lambda: HEALTHY_AGAIN in node.log, problem=lambda: node.log)

    async def role():
        return (await node.get("auth/token/roles/app"))[1].get("data")

    assert (await poll(role))["orphan"] is True


async def test_a_node_whose_log_is_damaged_while_it_runs_recovers_at_its_restart(cluster):
    await wait_until_healthy(cluster)
    node = cluster.nodes[leader := await cluster.leader()]

    def damage(segment):
        with segment.open("r+b") as file:
            file.write(b"damaged")

    async def is_reported():
        await node.write("sys/storage/verify")
        return (await node.get("sys/seal-status"))[1].get("storage_damaged")

    async def is_cleared():
        return "storage_damaged" not in (await node.get("sys/seal-status"))[1]

    await asyncio.to_thread(damage, (await data_files(node, "*.wal"))[-1])
    await poll(is_reported)
    assert await read(node, "wifi") == "wifi"
    assert "it forwards requests" not in node.log
    await node.stop()
    await cluster.start(leader)
    await wait_until_readable(node, "wifi")
    await wait_until_healthy(cluster)
    await poll(is_cleared)


async def test_a_node_that_cannot_load_its_data_unseals_after_the_repair(cluster):
    node = await stop_and_damage(cluster, "c", "core/audit/device/%")
    for name in "ab":  # or the repair could finish before the request does
        await cluster.nodes[name].stop()
    await node.start()
    status, response = await node.request("POST", "sys/unseal", {"key": cluster.key})
    assert status >= 400
    assert "unseals automatically" in response["errors"][0]
    for name in "ab":
        await cluster.start(name)
    await wait_until_readable(node, "wifi")


async def test_a_node_without_its_state_forwards_requests_and_recovers_when_all_voters_are_back(cluster):
    node = await stop_and_damage(cluster, "c", "%/wifi")
    await asyncio.to_thread((await state_file(node)).unlink)
    await cluster.nodes["b"].stop()
    await cluster.start("c")
    assert await data_files(node, "recovering")
    await cluster.start("b")
    await wait_until_readable(node, "wifi")

    async def has_recovered():
        return HEALTHY_AGAIN in node.log and not await data_files(node, "set-aside-*")

    await poll(has_recovered, problem=lambda: node.log)
    await wait_until_healthy(cluster)


async def test_if_all_nodes_are_damaged_one_keeps_leading_until_the_entry_is_overwritten(cluster):
    nodes = [await stop_and_damage(cluster, name, "%/everywhere") for name in "abc"]
    for name in "abc":
        await cluster.start(name)

    async def all_reported():
        assert "everywhere" not in [await read(node, "everywhere") for node in nodes]
        servers = (await autopilot(cluster)).get("servers", {})
        return sum("storage_damaged" in server for server in servers.values()) == 3

    await poll(all_reported)
    assert not (await autopilot(cluster))["healthy"]
    for node in nodes:
        await wait_until_readable(node, "intact")
    assert not any(HEALTHY_AGAIN in node.log for node in nodes)
    await cluster.nodes["b"].write("kv/everywhere", password="new")
    await wait_until_healthy(cluster)
    assert await read(cluster.nodes["c"], "everywhere") == "new"
