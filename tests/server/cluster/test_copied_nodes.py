"""A copy of a running member is rejected, and so is a node that a recovery has given up."""

import json
import os
import shutil
import signal

import pytest
from caveau.tests.support.installation import RAFT, Nodes, paused
from caveau.tests.support.peers import free_port
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.long

PATH = "sys/storage/raft"


@pytest.fixture
def nodes(tmp_path):
    with Nodes(tmp_path, RAFT) as nodes:
        nodes.start("a")
        yield nodes


def kill(api):
    os.kill(api.server.pid, signal.SIGKILL)


def start_with_data(nodes, name):
    nodes.ports.setdefault(name, free_port())
    api = nodes.start(name)
    api.write("sys/unseal", {"key": nodes.key})
    return api


def members(api):
    return api.read(f"{PATH}/configuration")["config"]["servers"]


def reports_rejection(api):
    problems = api.call("GET", "sys/problems").body.get("data", {}).get("problems", ())
    return any(problem["kind"] == "cluster_rejection" for problem in problems)


def test_a_copy_of_a_running_member_is_rejected(nodes, tmp_path):
    original = nodes.start("b")
    with paused(original):
        shutil.copytree(tmp_path / "b/data", tmp_path / "copy/data")

    def copy_follows_leader():
        nodes.first.write("cubbyhole/a", {"value": os.urandom(8).hex()})
        return bool(copy.call("GET", "sys/leader").body.get("leader_address"))

    copy = start_with_data(nodes, "copy")
    until(lambda: reports_rejection(nodes.first) or copy_follows_leader(), 60)
    outcome = reports_rejection(nodes.first), copy_follows_leader()
    assert outcome == (True, False)


def test_a_member_moves_to_another_address(nodes, tmp_path):
    kill(nodes.start("b"))
    before = members(nodes.first)
    shutil.copytree(tmp_path / "b/data", tmp_path / "moved/data")
    nodes.assert_serves(start_with_data(nodes, "moved"))
    until(lambda: members(nodes.first)[1]["address"] != before[1]["address"])
    assert not reports_rejection(nodes.first)


@pytest.fixture
def recovered(nodes, tmp_path):
    """The standby, recovered as a cluster of its own after the loss of the leader."""
    standby = nodes.start("b")
    member = members(nodes.first)[1]
    kill(nodes.first)
    kill(standby)
    (tmp_path / "b/data/peers.json").write_text(json.dumps([{"id": member["node_id"], "address": member["address"]}]))
    api = start_with_data(nodes, "b")
    nodes.assert_serves(api)
    return api


def test_a_recovered_node_ignores_the_lost_leader(nodes, recovered):
    def is_active():
        return recovered.call("GET", "sys/health").status == 200

    kill(recovered)
    for _ in range(3):  # Each start is an election, so the lost node gets the higher term.
        lost = start_with_data(nodes, "a")
        nodes.assert_serves(lost)
        kill(lost)
    recovered = start_with_data(nodes, "b")
    until(is_active)
    lost = start_with_data(nodes, "a")
    until(lambda: reports_rejection(recovered) or not is_active())
    assert recovered.call("POST", "cubbyhole/b", {"value": "new"}).ok
    assert is_active()


def test_a_lost_node_joins_again_with_its_node_id_and_an_empty_disk(nodes, recovered, tmp_path):
    old = (tmp_path / "a/data").rename(tmp_path / "old")
    (tmp_path / "a/data").mkdir(mode=0o700)
    for name in ("node-id", "disk-id"):  # A script that deletes only the databases leaves these behind.
        shutil.copy(old / name, tmp_path / "a/data")
    api = nodes.start("a")
    api.write(f"{PATH}/join", {"leader_api_addr": recovered.server.address})
    api.write("sys/unseal", {"key": nodes.key})
    nodes.assert_serves(api)
    assert not reports_rejection(recovered)
