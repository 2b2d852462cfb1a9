"""``operator rekey`` leaves its user with a key that works, whichever response is lost."""

import contextlib
import json
import re
import select
import socket
import socketserver
import subprocess
import threading
from urllib.parse import urlsplit

import hvac
import pytest
from caveau.tests.support.peers import CAVEAU_CONFIG, caveau_server_sealed
from caveau.tests.support.tools import find

pytestmark = pytest.mark.slow

STATIC_SEAL = f'seal "static" {{\n current_key_id = "1"\n current_key = "{"ab" * 32}"\n}}'


@pytest.fixture
def owner(monkeypatch):
    """A client with the root token of a new server, and the only key share in ``key``."""
    with caveau_server_sealed() as server:
        client = hvac.Client(url=server.address)
        keys = client.sys.initialize(1, 1)
        client.token, client.key = keys["root_token"], keys["keys"][0]
        client.sys.submit_unseal_key(client.key)
        monkeypatch.setenv("VAULT_ADDR", server.address)
        monkeypatch.setenv("VAULT_TOKEN", client.token)
        yield client
        client.adapter.close()


def start(caveau, command="rekey", *flags):
    started = caveau("operator", command, "-init", "-key-shares=3", "-key-threshold=2", "-format=json", *flags)
    return f"-nonce={json.loads(started.out)['nonce']}"


def printed_keys(text):
    return re.findall(r"^Key \d: (\S+)$", text, re.MULTILINE)


def unseals(owner, keys):
    owner.sys.seal()
    return not owner.sys.submit_unseal_keys(keys)["sealed"]


@contextlib.contextmanager
def losing(address, pattern):
    """Yield the flag for a relay that closes the connection instead of passing on a response that matches."""

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection(("127.0.0.1", urlsplit(address).port)) as server:
                while True:
                    source = select.select([self.request, server], [], [])[0][0]
                    data = source.recv(65536)
                    if not data or (source is server and re.search(pattern, data)):
                        return
                    (self.request if source is server else server).sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as relay:
        relay.daemon_threads = True
        threading.Thread(target=relay.serve_forever, args=(0.01,)).start()
        try:
            yield f"-address=http://127.0.0.1:{relay.server_address[1]}"
        finally:
            relay.shutdown()


@pytest.mark.parametrize("command", ["rekey", "rotate-keys"])
def test_the_printed_keys_are_valid_without_a_further_step(caveau, owner, command):
    result = caveau("operator", command, start(caveau, command), owner.key)
    assert (result.code, result.err) == (0, "")
    assert "no longer valid" in " ".join(result.out.split())
    assert unseals(owner, printed_keys(result.out)[1:])


def test_a_script_is_not_asked_to_verify_the_keys(caveau, owner):
    result = json.loads(caveau("operator", "rekey", "-format=json", start(caveau), owner.key).out)
    assert (result["complete"], result["verification_required"], "verification_nonce" in result) == (True, False, False)
    assert unseals(owner, result["keys"])


def test_the_old_key_stays_valid_if_the_new_ones_are_lost(caveau, owner):
    with losing(owner.url, b"keys_base64") as address:
        result = caveau("operator", "rekey", address, start(caveau), owner.key)
    assert (result.code, printed_keys(result.out)) == (2, [])
    assert "the old keys are still valid" in " ".join(result.err.split())
    assert unseals(owner, [owner.key])


def test_a_lost_confirmation_is_reported_after_the_new_keys(caveau, owner):
    with losing(owner.url, b'"complete":true(?!,"keys")') as address:
        result = caveau("operator", "rekey", address, start(caveau), owner.key)
    assert result.code == 2
    assert "keep both" in " ".join(result.err.split())
    assert unseals(owner, printed_keys(result.out))


def run_into(path, caveau, *arguments):
    with open(path, "w") as output, contextlib.redirect_stdout(output):
        return caveau(*arguments)


@pytest.mark.parametrize("device", ["/dev/full", "/dev/null"])
def test_keys_that_cannot_be_printed_are_not_activated(caveau, owner, device):
    assert run_into(device, caveau, "operator", "rekey", start(caveau), owner.key).code == 1
    assert unseals(owner, [owner.key])


def test_other_users_cannot_read_the_file_that_receives_the_keys(caveau, owner, tmp_path):
    (file := tmp_path / "keys").touch()
    file.chmod(0o664)
    assert run_into(file, caveau, "operator", "rekey", start(caveau), owner.key).code == 0
    assert file.stat().st_mode & 0o777 == 0o660
    assert unseals(owner, printed_keys(file.read_text()))


def test_other_users_cannot_read_the_file_that_receives_a_decoded_root_token(caveau, tmp_path):
    (file := tmp_path / "token").touch()
    file.chmod(0o644)
    assert run_into(file, caveau, "operator", "generate-root", "-decode=KQQNDQ4", "-otp=Hello").code == 0
    assert (file.read_text(), file.stat().st_mode & 0o777) == ("aaaaa", 0o640)


def test_a_verification_that_the_holders_have_requested_is_left_to_them(caveau, owner):
    result = caveau("operator", "rekey", start(caveau, "rekey", "-verify"), owner.key)
    assert "They are not valid yet" in " ".join(result.out.split())
    assert unseals(owner, [owner.key])


@pytest.mark.peer
def test_the_cli_of_vault_can_submit_the_last_share(caveau, owner):
    out = subprocess.check_output([find("vault"), "operator", "rekey", start(caveau), owner.key], text=True)
    assert unseals(owner, printed_keys(out))


def test_the_first_recovery_keys_are_valid_only_once_they_are_printed(caveau, monkeypatch):
    create = "operator", "rotate-keys", "-target=recovery"
    with caveau_server_sealed(CAVEAU_CONFIG + STATIC_SEAL) as server:
        monkeypatch.setenv("VAULT_ADDR", server.address)
        initialized = caveau("write", "-f", "-field=root_token", "sys/init")
        monkeypatch.setenv("VAULT_TOKEN", initialized.out)
        with losing(server.address, b"keys_base64") as address:
            assert caveau(*create, address, "-init").code == 2
        assert caveau(*create, "-cancel").code == 0
        out = caveau(*create, "-init", "-key-shares=1", "-key-threshold=1").out
        assert "for generate-root" in " ".join(out.split())
        [key] = printed_keys(out)
        nonce = json.loads(caveau("operator", "generate-root", "-init", "-format=json").out)["nonce"]
        assert json.loads(caveau("operator", "generate-root", "-format=json", f"-nonce={nonce}", key).out)["complete"]
