"""Operator tasks with real clients on a cluster of three processes, on Caveau and, for validation, on OpenBao."""

import json
from pathlib import Path
from typing import Any

import pytest
from caveau.tests.support.openbao import PRODUCTS
from caveau.tests.support.three import Node, three_node_cluster
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.own_client]


@pytest.mark.peer
@pytest.mark.parametrize("product", PRODUCTS)
def test_the_leader_itself_is_removed(product: str, tmp_path: Path) -> None:
    with three_node_cluster(tmp_path, product, multiplier=10) as cluster:
        assert cluster.run("a", "operator raft remove-peer", "a") == (0, "Peer removed successfully!\n", "")
        second = cluster.leader("b", "c")
        assert cluster.voters(second) == {"b", "c"}
        code, out, _ = cluster.run(second, "operator raft list-peers")
        assert code == 0
        assert sorted(line.split()[0] for line in out.splitlines()[2:]) == ["b", "c"]


def test_removed_leader_reports_its_removal_until_it_rejoins(tmp_path: Path) -> None:
    with three_node_cluster(tmp_path, multiplier=10) as cluster:
        a, message = cluster.nodes["a"], "node a was removed from the cluster"
        a.client.sys.enable_secrets_engine("kv", path="kv", options={"version": "1"})
        a.client.secrets.kv.v1.create_or_update_secret("x", {"v": "1"}, mount_point="kv")
        # Forwarded to the leader, which must still respond.
        result = cluster.run("b", "operator raft remove-peer", "a", program="caveau")
        assert result == (0, "Peer removed successfully!\n", ""), result[2]
        second = cluster.leader("b", "c")
        for _ in range(2):
            until(lambda: a.get("sys/health")[0] == 530)
            until(lambda: a.get("sys/seal-status")[1]["sealed"])
            assert a.get("sys/health")[1]["removed_from_cluster"] is True
            assert a.get("sys/health?removedcode=299")[0] == 299
            assert a.get("sys/seal-status")[1]["removed_from_cluster"] is True
            status, response = a.get("kv/x", cluster.token)
            assert (status, message in response["errors"][0]) == (503, True)
            assert message in a.log
            for command in ("operator unseal " + cluster.key, "operator raft join " + cluster.nodes[second].address):
                code, _, error = cluster.run("a", command, program="caveau")
                assert (code, message in error) == (2, True)
            code, out, _ = cluster.run("a", "status", program="caveau")
            assert code == 2
            assert ["Removed", "From", "Cluster", "true"] in [line.split() for line in out.splitlines()]
            a.stop()
            a.start()  # The removal is still reported after a restart.
        a.stop()
        a.wipe()
        a.configure(cluster.nodes[second].port)
        a.start()
        cluster.unseal("a")
        until(lambda: cluster.voters(second) == {"a", "b", "c"})
        assert a.client.secrets.kv.v1.read_secret("x", mount_point="kv")["data"] == {"v": "1"}


def test_last_node_of_three_reports_lost_quorum(tmp_path: Path) -> None:
    with three_node_cluster(tmp_path) as cluster:
        for name in "bc":
            cluster.nodes[name].stop()
        message = "this node cannot reach 2 of the 3 voters; see the server log for their names"
        until(lambda: message in cluster.run("a", "policy read default", program="caveau")[2])


@pytest.mark.peer
def test_the_commands_of_an_operator(tmp_path: Path) -> None:
    with three_node_cluster(tmp_path, multiplier=10) as cluster:
        code, out, _ = cluster.run("a", "operator raft list-peers")
        assert (code, [line.split()[::2] for line in out.splitlines()[2:]]) == (
            0, [["a", "leader"], ["b", "follower"], ["c", "follower"]]
        )  # fmt: skip
        assert cluster.run("b", "operator raft list-peers")[1] == out
        code, out, _ = cluster.run("b", "operator raft autopilot get-config", "-format=json")
        assert (code, json.loads(out)["server_stabilization_time"]) == (0, "1s")

        def state() -> dict[str, Any]:
            code, out, error = cluster.run("a", "operator raft autopilot state", "-format=json")
            assert code == 0, error
            autopilot_state: dict[str, Any] = json.loads(out)
            return autopilot_state

        until(lambda: state()["Healthy"] and state()["FailureTolerance"] == 1)
        assert (state()["Leader"], sorted(state()["Servers"]), sorted(state()["Voters"])) == (
            "a",
            list("abc"),
            list("abc"),
        )

        a = cluster.nodes["a"].client
        a.sys.enable_secrets_engine("kv", path="kv", options={"version": "1"})
        a.secrets.kv.v1.create_or_update_secret("x", {"v": "before"}, mount_point="kv")
        assert cluster.run("a", "operator raft snapshot save", "a.snap")[0] == 0
        a.secrets.kv.v1.create_or_update_secret("x", {"v": "after"}, mount_point="kv")
        assert cluster.run("a", "operator raft snapshot restore", "a.snap")[0] == 0
        for node in cluster.nodes.values():
            until(lambda node=node: _read_value(node) == "before")

        assert cluster.run("a", "operator raft remove-peer", "c") == (0, "Peer removed successfully!\n", "")
        until(lambda: cluster.voters("a") == {"a", "b"})
        cluster.nodes["c"].stop()
        cluster.nodes["c"].wipe()
        cluster.nodes["c"].configure(0)  # No node to join automatically; the command below names one.
        cluster.nodes["c"].start()
        code, out, _ = cluster.run("c", "operator raft join", cluster.nodes["a"].address)
        assert (code, out.split()[-2:]) == (0, ["Joined", "true"])
        cluster.unseal("c")
        until(lambda: cluster.voters("a") == {"a", "b", "c"})
        until(lambda: _read_value(cluster.nodes["c"]) == "before")


def test_the_calls_of_hvac(tmp_path: Path) -> None:
    with three_node_cluster(tmp_path, multiplier=10) as cluster:
        a, b, c = (cluster.nodes[name].client for name in "abc")
        config = b.sys.read_raft_config()["data"]["config"]
        assert {(server["node_id"], server["leader"], server["voter"]) for server in config["servers"]} == {
            ("a", True, True), ("b", False, True), ("c", False, True)
        }  # fmt: skip
        a.sys.enable_secrets_engine("kv", path="kv", options={"version": "1"})
        a.secrets.kv.v1.create_or_update_secret("x", {"v": "before"}, mount_point="kv")
        content = a.sys.take_raft_snapshot().content
        a.secrets.kv.v1.create_or_update_secret("x", {"v": "after"}, mount_point="kv")
        a.sys.restore_raft_snapshot(content)
        for node in cluster.nodes.values():
            until(lambda node=node: _read_value(node) == "before")
        a.sys.force_restore_raft_snapshot(content)
        for node in cluster.nodes.values():
            until(lambda node=node: _read_value(node) == "before")
        a.sys.remove_raft_node("c")
        until(lambda: cluster.voters("a") == {"a", "b"})
        cluster.nodes["c"].stop()
        cluster.nodes["c"].wipe()
        cluster.nodes["c"].configure(0)
        cluster.nodes["c"].start()
        assert c.sys.join_raft_cluster(cluster.nodes["a"].address)["joined"] is True
        cluster.unseal("c")
        until(lambda: cluster.voters("b") == {"a", "b", "c"})
        until(lambda: _read_value(cluster.nodes["c"]) == "before")


def _read_value(node: Node) -> str:
    status, response = node.get("kv/x", str(node.client.token))
    return str(response["data"]["v"]) if status == 200 else ""
