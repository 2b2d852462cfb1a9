"""A damaged node next to nodes of the previous release."""

import pytest
from caveau.tests.support.peers import CAVEAU
from caveau.tests.support.released import NEWEST, command
from caveau.tests.support.waiting import until

from .test_upgrade import UpgradeCluster, with_retries

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]


def test_a_damaged_node_recovers_from_nodes_of_the_previous_release(tmp_path):
    cluster = UpgradeCluster(tmp_path, command(NEWEST))
    damaged = cluster.nodes["c"]
    try:
        cluster.form()
        cluster.restart("c", CAVEAU)
        damaged.stop()
        for segment in (damaged.home / "data").glob("*.wal"):
            segment.unlink()
        cluster.restart("c", CAVEAU)
        for name in "abc":
            with_retries(lambda name=name: cluster.nodes[name].client.write_data("kv/x", data={"v": name}))
        marker = damaged.home / "data" / "recovering"
        until(lambda: not marker.exists(), problem=lambda: damaged.log)
        until(lambda: damaged.get("kv/x", cluster.token)[1].get("data") == {"v": "c"})
    finally:
        for node in cluster.nodes.values():
            node.close()
