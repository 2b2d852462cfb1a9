"""Clients of a node's workers do not notice that another node becomes the active one."""

import contextlib
import http.client
import json

import pytest
from caveau.tests.support.three import ThreeNodeCluster
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.timing

CLIENTS = 9  # Enough for every process to get some.


@pytest.mark.slow
def test_connections_stay_usable_when_another_node_leads(tmp_path):
    three = ThreeNodeCluster(tmp_path, multiplier=10)
    with contextlib.ExitStack() as stack:
        for node in three.nodes.values():
            stack.callback(node.close)
            with (node.home / "server.hcl").open("a") as config:
                config.write("worker_processes = 2\n")
        three.form()
        a = three.nodes["a"]
        a.client.sys.enable_secrets_engine("kv", path="kv")
        until(lambda: a.log.count("is ready") == 2)
        clients = [http.client.HTTPConnection("127.0.0.1", a.port, timeout=60) for _ in range(CLIENTS)]
        for client in clients:
            stack.callback(client.close)
            client.connect()

        def write(client: http.client.HTTPConnection) -> int:
            client.request("POST", "/v1/kv/a", json.dumps({"a": 1}), {"X-Vault-Token": three.token})
            response = client.getresponse()
            response.read()
            return response.status

        assert {write(client) for client in clients} == {204}
        a.client.sys.step_down()
        assert {write(client) for client in clients} == {204}
