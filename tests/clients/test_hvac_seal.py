"""hvac against the seal lifecycle: initialise, unseal, seal, rotate, rekey and generate a root token."""

import base64
from collections.abc import Iterator
from dataclasses import dataclass

import hvac
import pytest
from caveau.tests.support.peers import Server
from hvac.exceptions import InvalidRequest, VaultDown, VaultError

SHARES, THRESHOLD = 3, 2


@pytest.fixture
def anonymous(new_server: Server) -> Iterator[hvac.Client]:
    client = hvac.Client(url=new_server.address, token="")
    yield client
    client.adapter.close()


@dataclass
class UnsealedServer:
    """An unsealed server: a client with its root token, one without a token, and the unseal keys."""

    root: hvac.Client
    anonymous: hvac.Client
    keys: list[str]


@pytest.fixture
def unsealed(anonymous: hvac.Client, new_server: Server) -> Iterator[UnsealedServer]:
    init_response = anonymous.sys.initialize(SHARES, THRESHOLD)
    anonymous.sys.submit_unseal_keys(init_response["keys"][:THRESHOLD])
    root = hvac.Client(url=new_server.address, token=init_response["root_token"])
    yield UnsealedServer(root, anonymous, init_response["keys"])
    root.adapter.close()


def test_a_new_server_is_initialised_once(anonymous: hvac.Client) -> None:
    assert anonymous.sys.is_initialized() is False
    assert anonymous.sys.read_init_status() == {"initialized": False}
    assert anonymous.sys.read_health_status(method="GET").status_code == 501
    with pytest.raises(InvalidRequest):
        anonymous.sys.initialize(secret_shares=2, secret_threshold=3)

    init_response = anonymous.sys.initialize(SHARES, THRESHOLD)

    assert len(init_response["keys"]) == len(set(init_response["keys"])) == SHARES
    assert [bytes.fromhex(k) for k in init_response["keys"]] == [
        base64.b64decode(k) for k in init_response["keys_base64"]
    ]
    assert {len(bytes.fromhex(k)) for k in init_response["keys"]} == {33}
    assert init_response["root_token"]
    assert anonymous.sys.is_initialized() is True
    assert anonymous.sys.is_sealed() is True
    with pytest.raises(InvalidRequest, match="already initialized"):
        anonymous.sys.initialize(SHARES, THRESHOLD)


def test_unseal_progress_and_reset(anonymous: hvac.Client) -> None:
    keys = anonymous.sys.initialize(SHARES, THRESHOLD)["keys"]
    before = anonymous.sys.read_seal_status()
    assert (before["initialized"], before["sealed"], before["type"]) == (True, True, "shamir")
    assert (before["n"], before["t"], before["progress"], before["nonce"]) == (SHARES, THRESHOLD, 0, "")

    first = anonymous.sys.submit_unseal_key(keys[0])
    assert (first["sealed"], first["progress"]) == (True, 1)
    assert first["nonce"]
    assert anonymous.sys.submit_unseal_key(keys[0])["progress"] == 1, "the same key twice counts once"
    assert anonymous.sys.submit_unseal_key(reset=True)["progress"] == 0

    anonymous.sys.submit_unseal_key(keys[2])
    last = anonymous.sys.submit_unseal_key(keys[1])
    assert (last["sealed"], last["progress"]) == (False, 0)
    assert anonymous.seal_status["sealed"] is False


def test_wrong_unseal_keys_are_rejected(anonymous: hvac.Client) -> None:
    keys = anonymous.sys.initialize(SHARES, THRESHOLD)["keys"]
    with pytest.raises(InvalidRequest, match="hex or base64"):
        anonymous.sys.submit_unseal_key("not a key!")
    with pytest.raises(InvalidRequest, match="shorter than minimum"):
        anonymous.sys.submit_unseal_key("00ff")
    anonymous.sys.submit_unseal_key(keys[0])
    flipped = f"{int(keys[1][:2], 16) ^ 1:02x}{keys[1][2:]}"
    with pytest.raises(InvalidRequest):
        anonymous.sys.submit_unseal_key(flipped)
    status = anonymous.sys.read_seal_status()
    assert (status["sealed"], status["progress"]) == (True, 0)


def test_submitting_several_keys_unseals(anonymous: hvac.Client) -> None:
    init_response = anonymous.sys.initialize(SHARES, THRESHOLD)
    assert anonymous.sys.submit_unseal_keys(init_response["keys_base64"])["sealed"] is False
    anonymous.token = init_response["root_token"]
    assert anonymous.is_authenticated()


def test_sealed_server_rejects_requests_and_keeps_its_secrets(unsealed: UnsealedServer) -> None:
    root = unsealed.root
    root.sys.enable_secrets_engine("kv", path="kept", options={"version": "1"})
    root.secrets.kv.v1.create_or_update_secret("a", {"b": "c"}, method="POST", mount_point="kept")

    root.sys.seal()

    assert root.sys.is_sealed() is True
    with pytest.raises(VaultDown):
        root.secrets.kv.v1.read_secret("a", mount_point="kept")
    with pytest.raises(VaultDown):
        root.sys.get_encryption_key_status()
    root.sys.submit_unseal_keys(unsealed.keys[1:])
    assert root.secrets.kv.v1.read_secret("a", mount_point="kept")["data"] == {"b": "c"}


def test_health_status_codes_for_load_balancers(unsealed: UnsealedServer) -> None:
    sys = unsealed.anonymous.sys
    assert sys.read_health_status(method="HEAD").status_code == 200
    body = sys.read_health_status(method="GET")
    assert (body["initialized"], body["sealed"], body["standby"]) == (True, False, False)
    assert isinstance(body["server_time_utc"], int)
    assert body["version"]
    assert sys.read_health_status(method="GET", active_code=299).status_code == 299

    unsealed.root.sys.seal()

    sealed = sys.read_health_status(method="GET")
    assert sealed.status_code == 503
    assert sealed.json()["sealed"] is True
    assert sys.read_health_status(method="GET", sealed_code=520).status_code == 520
    assert sys.read_health_status(method="HEAD").status_code == 503


def test_single_server_reports_ha_disabled(unsealed: UnsealedServer) -> None:
    assert unsealed.anonymous.sys.read_leader_status()["ha_enabled"] is False
    assert unsealed.anonymous.ha_status["ha_enabled"] is False


def test_rotating_the_encryption_key_starts_a_new_term(unsealed: UnsealedServer) -> None:
    before = unsealed.root.sys.get_encryption_key_status()["data"]
    assert unsealed.root.sys.rotate_encryption_key().status_code == 204
    after = unsealed.root.sys.get_encryption_key_status()["data"]
    assert after["term"] == before["term"] + 1
    assert after["install_time"] >= before["install_time"]
    assert unsealed.root.key_status["term"] == after["term"]


def test_rekey_replaces_the_unseal_keys(unsealed: UnsealedServer) -> None:
    sys = unsealed.root.sys
    assert sys.read_rekey_progress()["started"] is False
    start = sys.start_rekey(secret_shares=4, secret_threshold=3)
    assert (start["started"], start["n"], start["t"], start["required"]) == (True, 4, 3, THRESHOLD)
    progress = sys.rekey(unsealed.keys[0], nonce=start["nonce"])
    assert progress["progress"] == 1
    assert sys.read_rekey_progress()["progress"] == 1

    result = sys.rekey(unsealed.keys[1], nonce=start["nonce"])

    assert result["complete"] is True
    assert len(result["keys"]) == 4
    unsealed.root.sys.seal()
    with pytest.raises(InvalidRequest):
        sys.submit_unseal_keys(unsealed.keys)
    sys.submit_unseal_key(reset=True)
    assert sys.submit_unseal_keys(result["keys"][1:])["sealed"] is False


@pytest.mark.not_vault  # Vault requires a request body that hvac does not send.
def test_rekey_can_be_cancelled_and_checks_its_nonce(unsealed: UnsealedServer) -> None:
    sys = unsealed.root.sys
    start = sys.start_rekey(secret_shares=1, secret_threshold=1)
    with pytest.raises(InvalidRequest):
        sys.rekey(unsealed.keys[0], nonce="11111111-2222-3333-4444-555555555555")
    assert sys.cancel_rekey().status_code == 204
    assert sys.read_rekey_progress()["started"] is False
    with pytest.raises(InvalidRequest):
        sys.rekey(unsealed.keys[0], nonce=start["nonce"])
    with pytest.raises(VaultError, match="threshold"):  # OpenBao returns 500 for this.
        sys.start_rekey(secret_shares=2, secret_threshold=3)


def test_rekey_with_verification_keeps_the_old_keys_until_the_new_ones_are_proven(unsealed: UnsealedServer) -> None:
    sys = unsealed.root.sys
    start = sys.start_rekey(secret_shares=3, secret_threshold=2, require_verification=True)
    assert start["verification_required"] is True
    result = sys.rekey_multi(unsealed.keys, nonce=start["nonce"])
    assert result["complete"] is True
    nonce = result["verification_nonce"]

    status = sys.read_rekey_verify_progress()
    assert (status["nonce"], status["t"], status["n"], status["progress"]) == (nonce, 2, 3, 0)
    assert sys.rekey_verify(result["keys"][0], nonce=nonce)["progress"] == 1
    restarted = sys.cancel_rekey_verify()
    assert restarted["progress"] == 0
    assert restarted["nonce"] != nonce
    unsealed.root.sys.seal()
    assert sys.submit_unseal_keys(unsealed.keys)["sealed"] is False, "unproven: the old keys still hold"


def test_verified_rekey_activates_the_new_keys(unsealed: UnsealedServer) -> None:
    sys = unsealed.root.sys
    start = sys.start_rekey(secret_shares=3, secret_threshold=2, require_verification=True)
    result = sys.rekey_multi(unsealed.keys, nonce=start["nonce"])
    assert sys.rekey_verify_multi(result["keys"], nonce=result["verification_nonce"])["complete"] is True
    assert sys.read_rekey_progress()["started"] is False
    unsealed.root.sys.seal()
    assert sys.submit_unseal_keys(result["keys"])["sealed"] is False


def test_generating_a_root_token_needs_a_quorum_and_the_otp(unsealed: UnsealedServer, new_server: Server) -> None:
    sys = unsealed.root.sys
    assert sys.read_root_generation_progress()["started"] is False
    start = sys.start_root_token_generation()
    assert (start["started"], start["progress"], start["required"]) == (True, 0, THRESHOLD)
    assert len(start["otp"]) == start["otp_length"]
    assert unsealed.root.generate_root_status["nonce"] == start["nonce"]
    assert sys.generate_root(unsealed.keys[0], start["nonce"])["progress"] == 1

    result = sys.generate_root(unsealed.keys[1], start["nonce"])

    assert result["complete"] is True
    encoded = base64.b64decode(result["encoded_token"] + "==")
    token = bytes(a ^ b for a, b in zip(encoded, start["otp"].encode(), strict=True)).decode()
    assert token != unsealed.root.token
    new_root = hvac.Client(url=new_server.address, token=token)
    assert new_root.auth.token.lookup_self()["data"]["policies"] == ["root"]
    new_root.adapter.close()


def test_generating_a_root_token_can_be_cancelled(unsealed: UnsealedServer) -> None:
    sys = unsealed.root.sys
    start = sys.start_root_token_generation()
    with pytest.raises(InvalidRequest):
        sys.start_root_token_generation()
    assert sys.cancel_root_generation().status_code == 204
    with pytest.raises(InvalidRequest):
        sys.generate_root(unsealed.keys[0], start["nonce"])


def test_without_a_standby_stepping_down_changes_nothing(unsealed: UnsealedServer) -> None:
    assert unsealed.root.sys.step_down().status_code == 204
    assert unsealed.root.sys.is_sealed() is False
