"""Server processes whose damaged files are repaired by their peers. ``tests/corruption`` damages files at random."""

from __future__ import annotations

import sqlite3
from contextlib import closing, suppress

import hvac
import pytest
from caveau.tests.waiting import until

from ...three import three_node_cluster

pytestmark = pytest.mark.slow

HEALTHY_AGAIN = "the storage of this node is healthy again"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with three_node_cluster(tmp_path_factory.mktemp("healing")) as three:
        client = three.nodes["a"].client
        client.sys.enable_secrets_engine("kv", path="kv", options={"version": "1"})
        client.sys.enable_audit_device("file", options={"file_path": "discard"})
        for name in ("wifi", "everywhere", "intact", "uncached"):
            client.write_data(f"kv/{name}", data={"password": name})
        client.write_data("auth/token/roles/app", data={"orphan": True})
        until(lambda: all(applied_index(node) >= applied_index(three.nodes["a"]) for node in three.nodes.values()))
        for name in "abc":  # so that every entry is in the state files, and none is cached
            three.nodes[name].stop()
        for name in "abc":
            start(three, name)
        yield three


def applied_index(node):
    return node.get("sys/leader")[1]["raft_applied_index"]


def read(cluster, name, secret):
    status, response = cluster.nodes[name].get(f"kv/{secret}", cluster.token)
    return response["data"]["password"] if status == 200 else status


def state_file(node):
    return max((node.home / "data").glob("state-*.sqlite3"))


def stop_and_damage(cluster, name, pattern):
    """Stop a node, and flip a bit in the entries whose keys are like ``pattern``."""
    node = cluster.nodes[name]
    node.stop()
    with closing(sqlite3.connect(state_file(node))) as state, state:
        rows = state.execute("SELECT k, v FROM entries WHERE k LIKE ?", (pattern,)).fetchall()
        assert rows
        state.executemany("INSERT INTO entries VALUES (?, ?)", [(k, v[:-1] + bytes([v[-1] ^ 1])) for k, v in rows])
    return node


def autopilot(cluster):
    return cluster.nodes[cluster.leader()].get("sys/storage/raft/autopilot/state", cluster.token)[1].get("data", {})


def start(cluster, name):
    cluster.nodes[name].start()
    cluster.unseal(name)


def test_a_standby_forwards_a_damaged_entry_and_gets_a_good_copy(cluster):
    node = stop_and_damage(cluster, "c", "%/wifi")
    damaged_file = state_file(node)
    start(cluster, "c")
    until(lambda: read(cluster, "c", "intact") == "intact")
    assert read(cluster, "c", "wifi") == "wifi"
    until(lambda: HEALTHY_AGAIN in node.log, problem=lambda: node.log)
    assert state_file(node) != damaged_file


@pytest.mark.parametrize("key", ["core/keyring", "core/stored-root", "core/seal-config", "core/raft/authority"])
def test_an_entry_that_is_needed_to_unseal_is_repaired_from_its_second_copy(cluster, key):
    node = stop_and_damage(cluster, "c", key)
    start(cluster, "c")
    assert f"the entry {key!r} was damaged" in node.log
    until(lambda: read(cluster, "c", "wifi") == "wifi")


def test_a_damaged_leader_transfers_its_leadership_and_forwards_the_read(cluster):
    node = cluster.nodes[leader := cluster.leader()]
    with closing(sqlite3.connect(state_file(node), timeout=60)) as state, state:
        assert state.execute("UPDATE kv SET v = zeroblob(60) WHERE k LIKE '%/uncached'").rowcount
    assert read(cluster, leader, "uncached") == "uncached"
    assert "transferring the leadership" in node.log
    until(lambda: HEALTHY_AGAIN in node.log, problem=lambda: node.log)


def test_a_damaged_leader_does_not_replace_an_entry_that_its_peers_have(cluster):
    node = cluster.nodes[cluster.leader()]
    repairs = node.log.count(HEALTHY_AGAIN)
    with closing(sqlite3.connect(state_file(node), timeout=60)) as state, state:
        assert state.execute("UPDATE kv SET v = zeroblob(60) WHERE k LIKE '%/roles/app'").rowcount
    node.client.token = cluster.token
    with suppress(hvac.exceptions.VaultError):  # it succeeds if the scrub has already caused a failover
        node.client.write_data("auth/token/roles/app", data={"renewable": False})
    until(lambda: node.log.count(HEALTHY_AGAIN) > repairs, problem=lambda: node.log)
    until(lambda: node.get("auth/token/roles/app", cluster.token)[0] == 200)
    assert node.get("auth/token/roles/app", cluster.token)[1]["data"]["orphan"] is True


def test_a_node_whose_log_is_damaged_while_it_runs_recovers_at_its_restart(cluster):
    until(lambda: autopilot(cluster).get("healthy"))
    node = cluster.nodes[leader := cluster.leader()]
    segment = max((node.home / "data").glob("*.wal"))
    with segment.open("r+b") as file:
        file.write(b"damaged")
    node.client.token, logged = cluster.token, len(node.log)

    def is_reported():
        node.client.write_data("sys/storage/verify")
        return node.get("sys/seal-status")[1].get("storage_damaged")

    until(is_reported)
    assert read(cluster, leader, "wifi") == "wifi"
    assert "it forwards requests" not in node.log[logged:]
    node.stop()
    start(cluster, leader)
    until(lambda: read(cluster, leader, "wifi") == "wifi" and autopilot(cluster).get("healthy"))
    until(lambda: "storage_damaged" not in node.get("sys/seal-status")[1])


def test_a_node_that_cannot_load_its_data_unseals_after_the_repair(cluster):
    node = stop_and_damage(cluster, "c", "core/audit/device/%")
    node.start()
    with pytest.raises(Exception, match="unseals automatically"):
        node.client.sys.submit_unseal_key(cluster.key)
    until(lambda: read(cluster, "c", "wifi") == "wifi", problem=lambda: node.log)


def test_a_node_without_its_state_forwards_requests_and_recovers_when_all_voters_are_back(cluster):
    node = stop_and_damage(cluster, "c", "%/wifi")
    state_file(node).unlink()
    cluster.nodes["b"].stop()
    start(cluster, "c")
    assert (node.home / "data" / "recovering").exists()
    start(cluster, "b")
    until(lambda: read(cluster, "c", "wifi") == "wifi")
    until(lambda: HEALTHY_AGAIN in node.log and not list((node.home / "data").glob("set-aside-*")))
    until(lambda: autopilot(cluster).get("healthy"))


def test_if_all_nodes_are_damaged_one_keeps_leading_until_the_entry_is_overwritten(cluster):
    for name in "abc":
        stop_and_damage(cluster, name, "%/everywhere")
    for name in "abc":
        start(cluster, name)

    def all_reported():
        assert all(read(cluster, name, "everywhere") != "everywhere" for name in "abc")
        return sum("storage_damaged" in server for server in autopilot(cluster).get("servers", {}).values()) == 3

    until(all_reported)
    assert not autopilot(cluster)["healthy"]
    until(lambda: all(read(cluster, name, "intact") == "intact" for name in "abc"))
    assert not any(HEALTHY_AGAIN in node.log for node in cluster.nodes.values())
    cluster.nodes["b"].client.write_data("kv/everywhere", data={"password": "new"})
    until(lambda: autopilot(cluster).get("healthy"))
    assert read(cluster, "c", "everywhere") == "new"
