"""The address that a node advertises to the others."""

import pytest
from caveau.server.cluster.cluster import Cluster
from caveau.server.config import ListenerConfig, ServerConfig

from .members import ClusterStore, FakeClock

PUBLIC, LOCAL = ListenerConfig(address="0.0.0.0:8200"), ListenerConfig(address="127.0.0.1:8300")
METRICS = ListenerConfig(address="127.0.0.1:8210", role="metrics_only")


@pytest.mark.parametrize(("listeners", "host", "port"), [
    ((PUBLIC, METRICS), "node.example", 8201), ((METRICS, PUBLIC), "node.example", 8201),
    ((LOCAL, METRICS), "127.0.0.1", 8301), ((PUBLIC, LOCAL), "node.example", 8201),
    ((LOCAL, ListenerConfig(address="192.0.2.1:8400")), "127.0.0.1", 8301),
    ((PUBLIC, ListenerConfig(address="192.0.2.1:8400")), "192.0.2.1", 8401),
])  # fmt: skip
def test_the_port_is_one_that_other_nodes_can_reach(tmp_path, monkeypatch, listeners, host, port):
    store = ClusterStore.from_config({"path": str(tmp_path), "node_id": "a"})
    cluster = Cluster(store, ServerConfig(listeners=listeners, api_addr=f"https://{host}:8200"), FakeClock())
    monkeypatch.setattr(cluster.port, "bind", lambda host, port, free_bind: port)  # These addresses are not ours.
    cluster.bind()
    assert cluster.address == f"{host}:{port}"
