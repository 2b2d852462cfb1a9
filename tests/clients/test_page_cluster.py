"""The web UI's view of a Raft cluster, in a real browser."""

from dataclasses import replace

import pytest
from caveau.tests.clients.conftest import log_in
from caveau.tests.support.three import ThreeNodeCluster
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow


def test_a_sealed_member_is_shown_as_sealed(chromium, tmp_path, request):
    cluster = ThreeNodeCluster(tmp_path, multiplier=10)
    a, b = cluster.nodes["a"], cluster.nodes["b"]
    b.configure(0)
    (a.home / "server.hcl").write_text("ui = true" + (a.home / "server.hcl").read_text())
    for node in (a, b):
        request.addfinalizer(node.close)
        node.start()
    keys = a.client.sys.initialize(secret_shares=1, secret_threshold=1)
    token = a.client.token = keys["root_token"]
    a.client.sys.submit_unseal_key(keys["keys"][0])
    until(lambda: a.get("sys/health")[0] == 200)
    join_token = a.client.write_data("sys/storage/raft/join-token")["data"]["join_token"]
    b.client.write_data("sys/storage/raft/join", data={"leader_api_addr": a.address, "join_token": join_token})
    until(lambda: a.get("sys/storage/raft/autopilot/state", token)[1]["data"]["servers"]["b"].get("sealed"))

    log_in(chromium, replace(a.server, token=token))
    chromium.wait_for_text("1 of 2 nodes are healthy")
    chromium.open(f"{a.address}/ui/#/cluster")
    chromium.wait_for_text("Last contact")
    health = "return [...document.querySelectorAll('tbody span.good, tbody span.bad')].map((cell) => cell.textContent)"
    until(lambda: chromium.run(health) == ["healthy", "sealed"])
    chromium.open(f"{a.address}/ui/#/seal")
    chromium.wait_for_text("The other nodes of the cluster keep serving secrets.")

    log_in(chromium, replace(a.server, token=a.client.auth.token.create(policies=["default"])["auth"]["client_token"]))
    chromium.open(f"{a.address}/ui/#/cluster")
    chromium.wait_for_text("You do not have permission to view the nodes.")
    chromium.wait_for_text("You do not have permission to view the commit latency.")
