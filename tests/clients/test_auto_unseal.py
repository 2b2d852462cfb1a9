"""Transit auto-unseal in both directions: Caveau with OpenBao's transit engine, and OpenBao with Caveau's."""

import hvac
import pytest
from caveau.tests.support.peers import CAVEAU, bao_binary, bao_server, caveau_server, server_at
from caveau.tests.support.waiting import until

POLICY = """
path "transit/encrypt/unseal" { capabilities = ["update"] }
path "transit/decrypt/unseal" { capabilities = ["update"] }
"""
CONFIG = """
storage "raft" {
  path    = "$HOME"
  node_id = "a"
}
listener "tcp" {
  address     = "127.0.0.1:$PORT"
  tls_disable = true
}
api_addr     = "http://127.0.0.1:$PORT"
cluster_addr = "http://127.0.0.1:1"
seal "transit" {
  address    = "KEEPER"
  token      = "TOKEN"
  key_name   = "unseal"
  mount_path = "transit/"
}
"""


def set_up_transit(server) -> tuple[hvac.Client, str]:
    """Set up a transit key for auto-unseal. Return a root client and a token that may use the key."""
    client = hvac.Client(server.address, token=server.token)
    client.sys.enable_secrets_engine("transit")
    client.secrets.transit.create_key("unseal")
    client.sys.create_or_update_policy("unseal", POLICY)
    response = client.auth.token.create(policies=["unseal"], period="1h", no_parent=True)
    return client, response["auth"]["client_token"]


def wait_until_active(server, token: str = "") -> hvac.Client:
    """Wait until the server has auto-unsealed and is active, and return a client for it."""
    client = hvac.Client(server.address, token=token)
    until(lambda: isinstance(client.sys.read_health_status(method="GET"), dict), problem=server.log.read_text)  # a 200
    return client


@pytest.mark.peer
@pytest.mark.slow
@pytest.mark.parametrize(("keeper", "server"), [
    (bao_server, CAVEAU), (caveau_server, CAVEAU), (caveau_server, [bao_binary()]),
], ids=["caveau by openbao", "caveau by caveau", "openbao by caveau"])  # fmt: skip
def test_server_auto_unseals_after_every_start(keeper, server, tmp_path):
    with keeper() as other:
        transit, token = set_up_transit(other)
        config = CONFIG.replace("KEEPER", other.address).replace("TOKEN", token)
        with server_at(tmp_path, server, config) as first:
            init_response = hvac.Client(first.address).sys.initialize(secret_shares=None, secret_threshold=None,
                                                             recovery_shares=1, recovery_threshold=1)  # fmt: skip
            assert len(init_response["recovery_keys"]) == 1
            client = wait_until_active(first, init_response["root_token"])
            client.sys.enable_secrets_engine("kv", options={"version": "1"})
            client.secrets.kv.v1.create_or_update_secret("a", {"value": "kept"}, mount_point="kv")
        transit.secrets.transit.rotate_key("unseal")
        with server_at(tmp_path, server, config) as again:
            client = wait_until_active(again, init_response["root_token"])
            assert client.secrets.kv.v1.read_secret("a", mount_point="kv")["data"] == {"value": "kept"}
