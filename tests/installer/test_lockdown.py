"""``caveau setup -lockdown`` with real servers."""

import json
import re
import shutil
import subprocess

import pytest
from caveau.server.cluster.proof import parse_token
from caveau.tests.installer import test_recovery
from caveau.tests.server.identity.passkeys.authenticator import ORIGIN, Authenticator
from caveau.tests.support.peers import free_port
from caveau.tests.support.waiting import until

home = test_recovery.home
pytestmark = pytest.mark.long


def test_a_killed_lockdown_is_resumed_and_its_snapshot_restores_with_the_new_key(home):
    key_file, data = home.path / ".config/caveau/unseal.key", home.path / ".local/share/caveau"
    old_key, command = key_file.read_text(), [*home.program, "setup", "-yes", f"-port={home.port}"]
    with home.serving():
        assert home.log_in().returncode == 0
        assert home.caveau("audit", "enable", "-path=raw", "file", "file_path=discard", "log_raw=true").returncode == 0
        assert home.caveau("write", "auth/userpass/users/admin", "token_bound_cidrs=192.0.2.1").returncode == 0
    with subprocess.Popen([*command, "-lockdown"], env=home.environment, stdout=subprocess.DEVNULL) as setup:
        until(lambda: key_file.read_text() != old_key or setup.poll() is not None)
        setup.kill()
    until(lambda: home.caveau("status").returncode == 1)
    result, new_key = home.setup(), key_file.read_text()
    assert result.returncode == 0, result.stderr
    assert new_key != old_key
    assert "no snapshot with the new keys" not in result.stdout
    assert "'raw/' was disabled" in result.stderr
    assert all(text in result.stdout for text in (new_key, "all tokens were revoked", "\npki/\n"))
    assert not key_file.with_suffix(".key.new").exists()
    assert not re.search("must trust|fingerprint|/trust/", result.stdout)
    assert len([*data.glob("snapshots/*.latest.snap")]) <= 1

    snapshot = shutil.copy(max(data.glob("snapshots/*.snap"), key=lambda file: file.stat().st_mtime), home.path)
    shutil.rmtree(data)
    shutil.rmtree(key_file.parent)
    for key, code in ((old_key, 1), (new_key, 0)):
        restore = subprocess.run([*command, f"-restore={snapshot}"], env=home.environment, input=key, text=True)
        assert restore.returncode == code
    with home.serving():
        assert "403" in home.caveau("token", "lookup").stderr
        assert home.log_in().returncode == 0
        assert "setup -lockdown" in " ".join(home.caveau("operator", "lockdown").stderr.split())


def test_a_node_that_has_joined_must_be_removed_first(home):
    data = home.path / ".local/share/caveau/data"
    own = {"id": (data / "node-id").read_text().strip(), "address": f"127.0.0.1:{home.port + 1}"}
    other = {"id": "stranger", "address": f"127.0.0.1:{free_port()}", "non_voter": True}
    (data / "peers.json").write_text(json.dumps([own, other]))
    with home.serving():
        home.log_in()
        assert "stranger" in home.caveau("operator", "lockdown", "-seal-key-is-safe").stdout
        token = json.loads(home.caveau("operator", "raft", "join-token", "-format=json").stdout)["data"]["join_token"]
    result = home.setup("-lockdown")
    assert (result.returncode, "new keys: stranger" in result.stderr) == (1, True)
    assert home.caveau("operator", "raft", "recover", "-yes", str(data)).returncode == 0
    assert home.setup("-lockdown").returncode == 0
    with home.serving():
        answer = home.caveau("write", "sys/storage/raft/bootstrap/answer", f"token={parse_token(token)[0]}")
    assert "join token is invalid" in answer.stderr


def write(home, path, **data):
    (home.path / "body.json").write_text(json.dumps(data))
    result = home.caveau("write", "-format=json", path, "@body.json")
    assert result.returncode == 0, result.stderr
    return json.loads(result.stdout or "{}")


@pytest.mark.parametrize("flag", ["-lockdown", "-new-password"])
def test_an_administrator_who_needs_a_passkey_gets_a_way_in(home, flag):
    with home.serving():
        home.log_in()
        write(home, "identity/passkey/config", origins=[ORIGIN])
        write(home, "identity/mfa/login-enforcement/admins", mfa_method_ids="passkey", auth_method_types="userpass")
    output = " ".join(home.setup(flag).stdout.split())
    assert "(caveau user reset-password)" in output
    name, device = re.search(r"these steps for the user (\S+):", output)[1], Authenticator()
    with home.serving():
        reset = home.caveau("user", "reset-password", "-format=json", name, VAULT_TOKEN=home.shown["Root token"])
        invitation = json.loads(reset.stdout)["invitation"]["token"]
        options = write(home, "identity/invitation/passkey-options", token=invitation)["data"]
        write(home, "identity/invitation/accept", token=invitation, credential=device.create(options))
        credential = device.sign(write(home, "identity/passkey/challenge", unused="")["data"])
        assert write(home, "identity/passkey/login", credential=credential)["auth"]["token_policies"] == ["admin"]


@pytest.mark.parametrize("flag", ["-lockdown", "-new-password"])
def test_an_administrator_whose_requests_need_approval_is_recovered(home, flag):
    factor = 'factor "keepers" { identity { group_names = ["keepers"] } }'
    policy = f'path "sys/auth/*" {{ capabilities = ["read", "sudo"] control_group {{ {factor} }} }}'
    with home.serving():
        home.log_in()
        entity = home.caveau("token", "lookup", "-field=entity_id").stdout
        write(home, "sys/policies/acl/four-eyes", policy=policy)
        write(home, f"identity/entity/id/{entity}", policies=["four-eyes"])
    result = home.setup(flag)
    assert (result.returncode, "Root token" in home.shown) == (0, False), result.stderr
    with home.serving():
        assert home.log_in().returncode == 0


def test_a_new_password_names_the_bound_addresses_and_the_disabled_webhooks(home):
    with home.serving():
        home.log_in()
        write(home, "sys/events/webhooks/chat", url=f"http://127.0.0.1:{home.port}/", event_types="kv-v2/data-write")
        write(home, "auth/userpass/users/admin", token_bound_cidrs="192.0.2.1")
    output = " ".join(home.setup("-new-password").stdout.split())
    assert "token_bound_cidrs: - 192.0.2.1" in output
    assert "enabled=true: - sys/events/webhooks/chat" in output


def test_the_leaked_key_opens_only_regular_snapshots_afterwards(home):
    state, old_key = home.path / ".local/share/caveau", home.path / "old.key"
    shutil.copy(home.path / ".config/caveau/unseal.key", old_key)
    with home.serving():
        home.log_in()
        for command in ("save", "restore"):
            assert home.caveau("operator", "raft", "snapshot", command, "mine.snap").returncode == 0
    for name in ("data.damaged-20260101T000000Z", "data/damaged-20260101T000000Z"):
        (state / name).mkdir()
        shutil.copy(home.path / "mine.snap", state / name)
    result = home.setup("-lockdown")
    assert result.returncode == 0, result.stderr
    assert ("Replace a leaked CA" in " ".join(result.stdout.split()), "must trust" in result.stdout) == (True, False)
    others = {*state.rglob("*.snap")} - {*state.glob("snapshots/*Z.snap")}
    assert len([*state.glob("snapshots/*.latest.snap")]) <= 1
    for file in others:
        assert "does not open" in home.caveau("operator", "verify", f"-keys-file={old_key}", str(file)).stderr, file
