"""A running cluster migrates from Shamir to auto-unseal, and then auto-unseals after all its nodes are killed."""

import contextlib
import os
import signal
from functools import partial

import hvac
import pytest
from caveau.tests.support.three import Node, three_node_cluster
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.timing

SEAL = """
seal "static" {
  current_key_id = "a"
  current_key    = "%s"
}
"""


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_cluster_auto_unseals_after_all_nodes_are_killed(tmp_path):
    with three_node_cluster(tmp_path) as cluster:
        nodes = cluster.nodes
        nodes["a"].client.sys.enable_secrets_engine("kv", options={"version": "1"})
        nodes["a"].client.secrets.kv.v1.create_or_update_secret("a", {"value": "kept"}, mount_point="kv")
        for name in "cba":  # the active node last
            nodes[name].stop()
            with (nodes[name].home / "server.hcl").open("a") as file:
                file.write(SEAL % ("6b" * 32))
            nodes[name].start()
            until(partial(try_unseal, nodes[name], cluster.key))
        until(lambda: not any(node.get("sys/seal-status")[1]["migration"] for node in nodes.values()))
        for node in nodes.values():
            os.kill(node.server.pid, signal.SIGKILL)
        for node in nodes.values():
            node.stop()
            node.start()
        for node in nodes.values():
            until(lambda node=node: node.get("kv/a", cluster.token)[0] == 200)
            assert node.get("kv/a", cluster.token)[1]["data"] == {"value": "kept"}


def try_unseal(node: Node, key: str) -> bool:
    """Submit an unseal key share for seal migration, ignoring errors, and return whether the node is unsealed."""
    with contextlib.suppress(hvac.exceptions.VaultError):
        node.client.sys.submit_unseal_key(key, migrate=True)
    return not node.client.sys.is_sealed()
