"""Old disks, join tokens and challenges admit no node, and a lockdown cannot be disturbed."""

import asyncio
import os
import signal
from base64 import b64decode

import pytest
from caveau.framework.tls.certificates import new_key
from caveau.server.cluster import proof
from caveau.storage.seals.shamir import ShamirSeal
from caveau.tests.support.installation import ONE_SHARE, RAFT, Nodes
from caveau.tests.support.peers import free_port
from caveau.tests.support.waiting import until
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

pytestmark = pytest.mark.slow

PATH = "sys/storage/raft"


@pytest.fixture
def nodes(tmp_path):
    with Nodes(tmp_path, RAFT) as nodes:
        nodes.start("a")
        yield nodes


def start_lockdown(nodes):
    return nodes.first.call("POST", "sys/lockdown", {"keys": [nodes.key], **ONE_SHARE})


def lock_down(nodes):
    new = start_lockdown(nodes).data
    nodes.first.write(new["verification_path"], {"key": new["keys"][0], "nonce": new["verification_nonce"]})
    nodes.key = new["keys"][0]
    return new["root_token"]


def is_admitted(api, node, token_name, secret):
    key = proof.encode(new_key().public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))
    claims = {"server_id": node, "cluster_addr": f"127.0.0.1:{free_port()}", "non_voter": True, "public_key": key}
    answer = {"answer": proof.prove(secret, "node", *claims.values()), "token": token_name, "keeps_disk_id": True}
    return api.call("POST", f"{PATH}/bootstrap/answer", claims | answer).ok


def test_offboarding_ends_a_join_token_but_logging_out_does_not(nodes):
    api, tokens = nodes.first, {}
    api.policy("operator", {"sys/*": ["update", "sudo"]})
    for name in ("ann", "bob"):
        auth = api.log_in(name, token_policies="operator")
        tokens[name] = proof.parse_token(api.write(f"{PATH}/join-token", {}, auth["client_token"]).data["join_token"])
        api.write("auth/token/revoke-self", {}, auth["client_token"])
    api.write(f"identity/entity/id/{auth['entity_id']}/offboard")
    admitted = [name for name, token in tokens.items() if is_admitted(api, name, *token)]
    assert "ann" in admitted
    assert "bob" not in admitted


def test_a_lockdown_ends_challenges_and_the_ca_but_keeps_its_standby(nodes):
    def solve_challenge(node):
        challenge = api.write(f"{PATH}/bootstrap/challenge", {"server_id": node}).data["challenge"]
        return asyncio.run(ShamirSeal(bytes.fromhex(nodes.key)).unwrap(b64decode(challenge)))

    api, standby = nodes.first, nodes.start("b")
    old_ca, old_secret = api.read(f"{PATH}/authority")["fingerprint"], solve_challenge("old")
    token = lock_down(nodes)
    until(lambda: standby.call("POST", "cubbyhole/a", {"a": "1"}, token).ok and standby.accepts(token))
    assert is_admitted(api, "new", "", solve_challenge("new"))
    trusted, admits_old_share = api.read(f"{PATH}/authority", token).values(), is_admitted(api, "old", "", old_secret)
    assert old_ca not in trusted
    assert not admits_old_share


def test_a_lockdown_needs_hashed_tokens_and_a_token_to_cancel_it(nodes, tmp_path):
    api = nodes.first
    api.write("sys/audit/file", {"type": "file", "options": {"file_path": str(tmp_path / "audit.log")}})
    api.write("sys/auth/token/tune", {"audit_non_hmac_response_keys": ["display_name"]})
    assert start_lockdown(nodes).ok
    cancelled = api.call("DELETE", "sys/rekey/init", token="")
    api.require("DELETE", "sys/rekey/init")
    api.write("sys/auth/token/tune", {"audit_non_hmac_response_keys": ["id"]})
    for reply in (cancelled, start_lockdown(nodes)):
        assert not reply.ok


def test_a_wrong_share_does_not_disturb_the_verification_of_a_lockdown(nodes):
    def verify(key):
        nonce = api.require("GET", "sys/rekey/verify").body["nonce"]
        return api.call("POST", "sys/rekey/verify", {"key": key, "nonce": nonce})

    api = nodes.first
    new = api.write("sys/lockdown", {"keys": [nodes.key], "secret_shares": 2, "secret_threshold": 2}).data
    assert verify(new["keys"][0]).ok
    assert not verify("ab" * 33).ok
    progress = api.require("GET", "sys/rekey/verify").body["progress"]
    assert [verify(key) for key in new["keys"][progress:]][-1].body["complete"]
    assert api.accepts(new["root_token"])
    assert progress == 1


@pytest.mark.long
def test_a_replaced_disk_is_rejected_but_a_restarted_one_is_not(nodes, tmp_path):
    def restart(api):
        os.kill(api.server.pid, signal.SIGKILL)
        return nodes.start("b")

    api, data = nodes.start("b"), tmp_path / "b/data"
    old = data.rename(tmp_path / "old")
    data.mkdir(mode=0o700)
    (data / "node-id").write_bytes((old / "node-id").read_bytes())
    api = restart(api)
    api.write(f"{PATH}/join", {"leader_api_addr": nodes.first.server.address, "non_voter": True})
    api.write("sys/unseal", {"key": nodes.key})
    nodes.assert_serves(api)
    api = restart(api)
    api.write("sys/unseal", {"key": nodes.key})
    nodes.assert_serves(api)
    data.rename(tmp_path / "new")
    old.rename(data)
    api = restart(api)
    api.call("POST", "sys/unseal", {"key": nodes.key})
    until(lambda: api.call("GET", "sys/health").status == 530 or api.accepts(api.server.token))
    assert not api.accepts(api.server.token)
