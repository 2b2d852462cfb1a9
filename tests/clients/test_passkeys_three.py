"""Passkey logins in a cluster, whose nodes each receive some of the requests."""

import hvac
import pytest
from caveau.tests.server.identity.passkeys.authenticator import ORIGIN, Authenticator
from caveau.tests.support.three import three_node_cluster
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.long


def test_a_challenge_from_one_node_works_once_on_any_node(tmp_path):
    with three_node_cluster(tmp_path) as cluster:
        root, device = cluster.nodes["a"].client, Authenticator()
        a, b, c = (hvac.Client(cluster.nodes[name].address) for name in "abc")
        root.sys.enable_auth_method("userpass")
        root.write("identity/passkey/config", origins=[ORIGIN])
        token = root.write("identity/user", name="ann")["data"]["invitation"]["token"]
        options = b.write("identity/invitation/passkey-options", token=token)["data"]
        c.write("identity/invitation/accept", token=token, credential=device.create(options))

        credential = device.sign(b.write("identity/passkey/challenge")["data"])
        assert c.write("identity/passkey/login", credential=credential)["auth"]["client_token"]
        for node in (a, b, c):
            with pytest.raises(hvac.exceptions.InvalidRequest, match="invalid passkey"):
                node.write("identity/passkey/login", credential=credential)

        cluster.nodes["a"].stop()
        leader = cluster.nodes[cluster.leader("b", "c")]
        until(lambda: leader.get("sys/health")[0] == 200)
        client = hvac.Client(leader.address)
        with pytest.raises(hvac.exceptions.InvalidRequest, match="invalid passkey"):
            client.write("identity/passkey/login", credential=credential)
        credential = device.sign(client.write("identity/passkey/challenge")["data"])
        assert client.write("identity/passkey/login", credential=credential)["auth"]["client_token"]
