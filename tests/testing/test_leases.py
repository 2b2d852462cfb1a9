"""Seeded credentials and ``-dev-leased-kv``, which return fixed data with real leases."""

import json
from datetime import timedelta

import hvac
import pytest
import requests
from caveau.testing import Server
from caveau.tests.support import peers
from caveau.tests.support.databases import run_process
from caveau.tests.support.tools import find
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow

PATH = "database/creds/app"
USERS = [{"username": "first"}, {"username": "second"}]


def test_a_lease_is_renewed_up_to_its_maximum_and_expires(caveau):
    caveau.seed({PATH: {"ttl": "1h", "max_ttl": timedelta(minutes=90), "data": USERS}})
    client = caveau.client
    first, second, third = (client.secrets.database.generate_credentials("app") for _ in range(3))
    assert [secret["data"] for secret in (first, second, third)] == [*USERS, USERS[-1]]
    assert (first["lease_duration"], first["renewable"]) == (3600, True)
    client.sys.revoke_lease(second["lease_id"])
    caveau.advance("50m")
    assert 2000 < client.sys.renew_lease(first["lease_id"])["lease_duration"] <= 2400
    caveau.advance(timedelta(seconds=1000))
    assert client.sys.list_leases(PATH)["data"]["keys"] == [first["lease_id"].rpartition("/")[2]]
    assert client.sys.read_lease(first["lease_id"])["data"]["ttl"] > 0
    caveau.advance(1401)
    with pytest.raises(hvac.exceptions.InvalidRequest):
        client.sys.read_lease(first["lease_id"])


def test_a_seed_file_has_leases_and_a_reset_starts_its_sequence_again(tmp_path):
    seed = {
        PATH: {"ttl": 60, "data": USERS},
        "aws/creds/deploy": {"ttl": "1h", "data": {"access_key": "A"}},
        "aws/sts/deploy": {"ttl": "15m", "renewable": False, "data": {"access_key": "B"}},
        "secret/static": {"ttl": "1h", "data": "only text"},
    }
    (tmp_path / "seed.json").write_text(json.dumps(seed))
    with Server(f"-dev-seed={tmp_path}/seed.json") as server:
        client = server.client
        for _ in range(2):
            assert [client.read(PATH)["data"] for _ in USERS] == USERS
            server.reset()
        assert client.secrets.aws.generate_credentials("deploy")["data"] == {"access_key": "A"}
        assumed = client.write_data("aws/sts/deploy", data={"role_arn": "arn"})
        assert (assumed["data"], assumed["lease_duration"], assumed["renewable"]) == ({"access_key": "B"}, 900, False)
        assert client.read("secret/data/static")["data"]["data"] == seed["secret/static"]


def test_mistakes_are_named(caveau):
    with pytest.raises(RuntimeError, match="enable it first, or give ttl and data"):
        caveau.seed({PATH: {"username": "app"}})
    with pytest.raises(RuntimeError, match="its fields or a list of them in data"):
        caveau.seed({PATH: {"ttl": 60, "data": []}})
    assert caveau.client.read(PATH) is None


def test_every_node_of_a_cluster_has_the_engine(caveau_cluster):
    caveau_cluster.seed({PATH: {"ttl": "1h", "data": USERS}})
    lease = caveau_cluster.client.read(PATH)["lease_id"]
    caveau_cluster.failover()
    assert caveau_cluster.client.sys.renew_lease(lease)["lease_duration"] == 3600
    assert caveau_cluster.client.read(PATH)["data"] == USERS[1]


def test_a_regular_server_has_no_such_engine():
    with peers.caveau_server_sealed() as server:
        keys = requests.put(f"{server.address}/v1/sys/init", json={"secret_shares": 1, "secret_threshold": 1}).json()
        client = hvac.Client(server.address, token=keys["root_token"])
        client.sys.submit_unseal_key(keys["keys"][0])
        with pytest.raises(hvac.exceptions.InvalidRequest, match="dev-seeded"):
            client.sys.enable_secrets_engine("dev-seeded")


@pytest.mark.parametrize("start", [peers.caveau_server, pytest.param(peers.vault_server, marks=pytest.mark.peer)])
def test_leased_kv(start):
    with start("-dev-leased-kv") as server:
        client = hvac.Client(server.address, token=server.token)
        client.sys.enable_secrets_engine("kv", "other")
        for mount in ("secret", "other"):
            client.write_data(f"{mount}/a/timed", data={"x": 1, "ttl": "1h"})
            client.write_data(f"{mount}/a/plain", data={"x": 2})
            timed, plain = client.read(f"{mount}/a/timed"), client.read(f"{mount}/a/plain")
            assert (timed["data"], timed["lease_duration"], timed["renewable"]) == ({"x": 1, "ttl": "1h"}, 3600, True)
            assert (plain["lease_duration"], plain["renewable"]) == (2764800, False)
            renewed = client.sys.renew_lease(timed["lease_id"], 7200)
            assert (renewed["data"], renewed["lease_duration"]) == (timed["data"], 7200)
            client.sys.revoke_lease(plain["lease_id"])
            client.delete(f"{mount}/a/timed")
            assert [client.list(f"{mount}/{folder}")["data"]["keys"] for folder in ("", "a")] == [["a/"], ["plain"]]
            assert client.read(f"{mount}/a/timed") is None


@pytest.mark.peer
@pytest.mark.timing
def test_the_vault_agent_renews_a_lease_and_renders_the_next_credentials(caveau, tmp_path):
    caveau.seed({PATH: {"ttl": "4s", "max_ttl": "10s", "data": USERS}})
    (tmp_path / "token").write_text(caveau.token)
    (tmp_path / "agent.hcl").write_text(
        f'vault {{ address = "{caveau.address}" }}\n'
        'auto_auth {\n method "token_file" {\n config = { token_file_path = "token" }\n }\n}\n'
        f'template {{\n contents = "{{{{ (secret \\"{PATH}\\").Data.username }}}}"\n destination = "user"\n}}\n'
    )
    with run_process([find("vault"), "agent", "-config=agent.hcl"], tmp_path):
        until(lambda: (tmp_path / "user").read_text() == "second", problem=(tmp_path / "log").read_text)
    assert "PUT sys/leases/renew" in caveau.requests


def test_a_delay_is_a_duration_too(caveau):
    with caveau.slow("50ms"):
        assert requests.get(f"{caveau.address}/v1/secret/data/a", timeout=30).elapsed >= timedelta(milliseconds=45)
    with pytest.raises(RuntimeError, match="a duration such as 1h"):
        caveau.advance("an hour")
