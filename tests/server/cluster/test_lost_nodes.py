"""Raft nodes that have stopped, or have lost their quorum."""

import contextlib
import os
import signal

import pytest
from caveau.tests.support.installation import RAFT, Installation
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.long


@pytest.fixture
def standby(tmp_path):
    """The standby of two voters, and a function that stops the active node."""
    with contextlib.ExitStack() as first_node:
        active = first_node.enter_context(Installation(tmp_path / "a", RAFT).running())
        with Installation(tmp_path / "b", RAFT, active.server.token).running(join=active) as second:

            def voters():
                return sum(node["voter"] for node in active.read("sys/storage/raft/configuration")["config"]["servers"])

            def cut_off():
                # A node that shuts down gracefully would hand over the leadership first.
                os.kill(active.server.pid, signal.SIGKILL)
                until(lambda: second.call("GET", "sys/mounts").status == 503)

            until(lambda: voters() == 2)
            yield second, cut_off


def test_a_node_without_a_quorum_still_serves_what_needs_no_token(standby):
    api, cut_off = standby
    assert api.call("GET", "sys/loggers").ok
    cut_off()
    assert api.require("GET", "sys/seal-status", token="").body["sealed"] is False


@pytest.fixture
def non_voter(tmp_path):
    """An active node, a non-voter that has caught up, and a function that joins its ID again with a join token."""
    storage = 'storage "raft" {\n path = "$HOME/data"\n node_id = "b"\n}'
    with contextlib.ExitStack() as stack:
        active = stack.enter_context(Installation(tmp_path / "a", RAFT).running())

        def join(folder):
            node = stack.enter_context(Installation(tmp_path / folder, storage).uninitialized())
            token = active.write("sys/storage/raft/join-token").data["join_token"]
            body = {"leader_api_addr": active.server.address, "join_token": token, "non_voter": True}
            return node, node.call("POST", "sys/storage/raft/join", body)

        first, _ = join("b")
        until(lambda: first.accepts(active.server.token))
        yield active, first, lambda: join("again")[1]


def kill_non_voter(active, node):
    os.kill(node.server.pid, signal.SIGKILL)
    until(lambda: active.read("sys/storage/raft/autopilot/state")["servers"]["b"]["node_status"] == "left")


def test_a_join_token_does_not_evict_a_running_non_voter(non_voter):
    assert not non_voter[2]().ok


def test_a_join_token_replaces_a_stopped_non_voter(non_voter):
    active, node, join_again = non_voter
    kill_non_voter(active, node)
    assert join_again().ok


def test_promoting_a_stopped_node_does_not_end_the_cluster(non_voter):
    active, node, _ = non_voter
    kill_non_voter(active, node)
    active.call("POST", "sys/storage/raft/promote", {"server_id": "b"})
    assert active.call("POST", "auth/token/create").ok


def test_a_node_can_be_promoted_immediately_after_it_has_joined(non_voter):
    active, node, join_again = non_voter
    kill_non_voter(active, node)
    join_again()
    assert active.call("POST", "sys/storage/raft/promote", {"server_id": "b"}).ok


def wait_for_health_to_settle(api):
    """Wait until the node has had no leader for five seconds, which is how long it holds each request."""
    for _ in range(2):
        assert api.call("POST", "auth/token/create").status == 503


def test_a_node_without_a_quorum_fails_the_check_of_a_load_balancer(standby):
    api, cut_off = standby
    cut_off()
    wait_for_health_to_settle(api)
    status = api.call("GET", "sys/health?standbyok=true&perfstandbyok=true").status
    on_request = api.call("GET", "sys/health?perfstandbyok=true&sealedcode=204&haunhealthycode=500").status
    assert (status, on_request) == (474, 500)


def test_a_node_without_a_quorum_passes_a_liveness_probe(standby):
    api, cut_off = standby
    cut_off()
    wait_for_health_to_settle(api)
    probe = "sys/health?standbyok=true&perfstandbyok=true&sealedcode=204&uninitcode=204"
    assert api.call("GET", probe).status == 200
    assert api.call("GET", f"{probe}&removedcode=204&haunhealthycode=204").ok
