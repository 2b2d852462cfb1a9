"""A damaged node next to nodes of an earlier release, which may not know its messages."""

from __future__ import annotations

import pytest
from caveau.tests.support.peers import CAVEAU
from caveau.tests.support.released import RELEASES, unpack
from caveau.tests.support.waiting import until

from .test_upgrade import UpgradeCluster, with_retries

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]

WITHOUT_RECOVERY = list(RELEASES)[:2]


@pytest.mark.parametrize("release", RELEASES)
def test_older_nodes_keep_serving_and_the_node_recovers_after_their_upgrade(tmp_path, release):
    cluster = UpgradeCluster(tmp_path, unpack(tmp_path / "released", release))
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
        if release in WITHOUT_RECOVERY:
            assert marker.exists()
        else:
            until(lambda: not marker.exists(), problem=lambda: damaged.log)
        for name in "ab":
            cluster.restart(name, CAVEAU)
        until(lambda: not marker.exists(), problem=lambda: damaged.log)
        until(lambda: damaged.get("kv/x", cluster.token)[1].get("data") == {"v": "c"})
    finally:
        for node in cluster.nodes.values():
            node.close()
