"""An agent logs in, and writes its token to files."""

import errno
import json
import os
import signal
import socket
import ssl
import stat
import subprocess
import sys
from base64 import b64decode, b64encode
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event, Thread

import pytest
from caveau.agent import run as agent_run
from caveau.agent.load import load
from caveau.agent.login import Login
from caveau.agent.run import Agent
from caveau.agent.sinks import Sink
from caveau.testing import Server
from caveau.tests.agent.conftest import Home, advance_system_clock, lookup_token
from caveau.tests.cli.stub import StubResponse, serving
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.peers import REFUSING_ADDRESS, bao_binary, clean_environment
from caveau.tests.support.waiting import until
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

CONFIG = """
vault {{ address = "{address}" }}
auto_auth {{
  method "approle" {{
    {method}
    config = {{
      role_id_file_path   = "$HOME/role-id"
      secret_id_file_path = "$HOME/secret-id"
      {config}
    }}
  }}
  sink "file" {{
    {sink}
    config = {{
      path = "$HOME/token"
      mode = 0600
    }}
  }}
}}
"""


def make_config(server: Server, method: str = "", config: str = "", sink: str = "") -> str:
    return CONFIG.format(address=server.address, method=method, config=config, sink=sink)


@pytest.fixture
def role(caveau: Server, home: Home) -> Server:
    """A server with an AppRole role whose credentials are in the agent's directory."""
    caveau.write("sys/auth/approle", {"type": "approle"})
    caveau.write("auth/approle/role/app", {"token_ttl": "1h"})
    home.write("role-id", caveau.client.read("auth/approle/role/app/role-id")["data"]["role_id"] + "\n")
    home.write("secret-id", caveau.write("auth/approle/role/app/secret-id", {})["data"]["secret_id"])
    return caveau


SHORT_TTLS = {"token_ttl": "1s", "token_max_ttl": "2s"}


def test_a_token_is_renewed_and_replaced_at_its_maximum(role: Server, home: Home) -> None:
    role.write("auth/approle/role/app", SHORT_TTLS)
    with home.agent(make_config(role)):
        first = until(lambda: home.read("token"))
        assert stat.S_IMODE((home.directory / "token").stat().st_mode) == 0o600
        assert not (home.directory / "secret-id").exists()  # it is kept in memory only
        until(lambda: lookup_token(role, home.read("token")).get("last_renewal_time"))
        until(lambda: home.read("token") != first and lookup_token(role, home.read("token")))


def test_a_token_that_expired_during_a_clock_jump_is_replaced(
    role: Server, home: Home, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("caveau.agent.login.MAX_SLEEP_SECONDS", 0.05)
    with home.agent(make_config(role)):
        first = until(lambda: home.read("token"))
        role.write("auth/token/revoke", {"token": first})
        advance_system_clock(monkeypatch)
        until(lambda: home.read("token") != first)


def test_a_token_that_expired_while_its_sink_was_written_is_replaced(
    role: Server, home: Home, monkeypatch: pytest.MonkeyPatch
) -> None:
    write, written = Sink.write, []

    def write_during_a_clock_jump(sink, client, token):
        write(sink, client, token)
        if not written:
            role.write("auth/token/revoke", {"token": token})
            advance_system_clock(monkeypatch)
        written.append(token)

    monkeypatch.setattr(Sink, "write", write_during_a_clock_jump)
    with home.agent(make_config(role)):
        until(lambda: written and home.read("token") != written[0])
        assert lookup_token(role, home.read("token"))


def test_a_token_that_expired_during_its_login_is_replaced(role, home, monkeypatch):
    new_token, tokens = Login._new_token, []

    def log_in_during_a_clock_jump(login):
        token = new_token(login)
        if not tokens:
            role.write("auth/token/revoke", {"token": token.text})
            advance_system_clock(monkeypatch)
        tokens.append(token.text)
        return token

    monkeypatch.setattr(Login, "_new_token", log_in_during_a_clock_jump)
    with home.agent(make_config(role)):
        until(lambda: len(tokens) > 1 and home.read("token") == tokens[1])


def test_a_due_renewal_does_not_wait_for_a_failing_sink(role, home, monkeypatch):
    renewals = []

    def fail_slowly(sink, client, token):
        renewals.append(role.write("auth/token/lookup", {"token": token})["data"].get("last_renewal_time"))
        if len(renewals) == 1:
            advance_system_clock(monkeypatch)
        raise OSError("the disk does not respond")

    monkeypatch.setattr(Sink, "write", fail_slowly)
    with home.agent(make_config(role)):
        until(lambda: len(renewals) > 1)
    assert renewals[1]


def test_an_agent_waits_for_a_sealed_server(role: Server, home: Home, caplog: pytest.LogCaptureFixture) -> None:
    role.write("auth/approle/role/app", SHORT_TTLS)
    with home.agent(make_config(role, method='min_backoff = "50ms"')):
        first = until(lambda: home.read("token"))
        with role.failing(503, "auth/*"):
            until(lambda: "error authenticating" in caplog.text)
        assert until(lambda: home.read("token") != first)


def test_application_requests_do_not_shorten_the_login_backoff(role: Server, home: Home) -> None:
    home.write("role-id", "wrong")
    with home.agent(make_config(role, method='min_backoff = "1m"')) as agent:
        login = agent.components["auth"]
        assert isinstance(login, Login)
        until(lambda: login.failures)
        for _ in range(20):
            login.request_token_check()  # as when the server rejects the last token
            lookup_token(role, "none")
        assert login.failures == 1


def test_a_maintenance_page_does_not_override_max_backoff(home: Home) -> None:
    home.write("role-id", "a")
    home.write("secret-id", "b")
    with serving(StubResponse(503, {"errors": []}, {"Retry-After": "3600"})) as proxy:
        config = CONFIG.format(address=proxy.address, method='max_backoff = "1s"', config="", sink="")
        with home.agent(config):
            until(lambda: len(proxy.requests) > 1)


def test_a_token_without_the_default_policy_is_kept_after_a_403(role: Server, home: Home) -> None:
    """Such a token cannot call lookup-self, but that does not mean that it has been revoked."""
    role.write("auth/approle/role/app", {"token_no_default_policy": True, "token_policies": "web"})
    with home.agent(make_config(role)) as agent:
        login = agent.components["auth"]
        assert isinstance(login, Login)
        first = until(lambda: home.read("token"))
        for _ in range(20):
            login.request_token_check()
            lookup_token(role, "none")
        assert login.successes == 1
        role.write("auth/token/revoke", {"token": first})
        login.request_token_check()
        until(lambda: home.read("token") != first)


def test_an_agent_reads_credentials_that_it_cannot_delete(
    role: Server, home: Home, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    def unlink(path: str | Path) -> None:  # Tests may run as root, which is never denied.
        if str(path).endswith("secret-id"):
            raise OSError(errno.EROFS, "Read-only file system", path)
        os.remove(path)

    monkeypatch.setattr(os, "unlink", unlink)
    with home.agent(make_config(role)):
        assert until(lambda: home.read("token"))
    assert "cannot delete the secret id after reading" in caplog.text


def test_a_new_token_in_the_file_is_found_after_the_old_one_has_expired(caveau: Server, home: Home) -> None:
    def is_used() -> bool:
        """Return whether the agent uses a short-lived token. Supply a new one if the last has already expired."""
        if not lookup_token(caveau, home.read("given")):
            short = caveau.write("auth/token/create", {"ttl": "2s", "renewable": False})["auth"]["client_token"]
            home.write("given", short)
        return home.read("token") == home.read("given")

    home.write("given", "none")
    text = f"""
        vault {{ address = "{caveau.address}" }}
        auto_auth {{
          method "token_file" {{
            max_backoff = "50ms"
            config = {{ token_file_path = "$HOME/given" }}
          }}
          sink "file" {{ config = {{ path = "$HOME/token" }} }}
        }}"""
    with home.agent(text):
        until(is_used)
        until(lambda: not lookup_token(caveau, home.read("given")))
        home.write("given", caveau.token)
        until(lambda: home.read("token") == caveau.token)


def test_a_wrapped_secret_id_must_come_from_the_expected_path(role: Server, home: Home) -> None:
    wrapped = role.client.write_data("auth/approle/role/app/secret-id", data={}, wrap_ttl="60s")["wrap_info"]["token"]
    for path, works in (("auth/approle/role/other/secret-id", False), ("auth/approle/role/app/secret-id", True)):
        home.write("secret-id", wrapped)
        text = make_config(role, config=f'secret_id_response_wrapping_path = "{path}"', method="exit_on_err = true")
        with home.agent(text) as agent:
            if works:
                assert until(lambda: home.read("token"))
            else:
                assert agent.exit_codes.get(timeout=120) == 1
                assert not (home.directory / "token").exists()


def test_a_token_can_be_wrapped_by_the_method_or_for_the_sink(role: Server, home: Home) -> None:
    for block in ("method", "sink"):
        home.write("secret-id", role.write("auth/approle/role/app/secret-id", {})["data"]["secret_id"])
        with home.agent(make_config(role, **{block: 'wrap_ttl = "5m"'})):
            wrapped = json.loads(until(lambda: home.read("token")))
            assert wrapped["ttl"] == 300
            inner = role.client.sys.unwrap(wrapped["token"])
            assert "client_token" in inner["auth"] if block == "method" else "token" in inner["data"]
        (home.directory / "token").unlink()


def decrypt_sink(envelope: str, key: X25519PrivateKey, derive: bool, aad: bytes) -> str:
    """Decrypt the contents of an encrypted sink, as its consumer would."""
    parts = {name: b64decode(text) for name, text in json.loads(envelope).items()}
    agent_public_key = parts["curve25519_public_key"]
    shared = key.exchange(X25519PublicKey.from_public_bytes(agent_public_key))
    if derive:
        first, second = sorted((agent_public_key, key.public_key().public_bytes_raw()))
        shared = HKDF(SHA256(), 32, salt=first, info=second).derive(shared)
    return AESGCM(shared).decrypt(parts["nonce"], parts["encrypted_payload"], aad).decode()


@pytest.mark.peer
@pytest.mark.parametrize("derive", [False, True])
def test_an_encrypted_token_is_the_same_for_its_reader_as_from_bao(caveau: Server, home: Home, derive: bool) -> None:
    key = X25519PrivateKey.generate()
    home.write("key", json.dumps({"curve25519_public_key": b64encode(key.public_key().public_bytes_raw()).decode()}))
    home.write("root", caveau.token)
    text = f"""
        vault {{ address = "{caveau.address}" }}
        auto_auth {{
          method "token_file" {{ config = {{ token_file_path = "$HOME/root" }} }}
          sink "file" {{
            dh_type = "curve25519"
            dh_path = "$HOME/key"
            derive_key = {str(derive).lower()}
            aad = "for the app"
            config = {{ path = "$HOME/token" }}
          }}
        }}"""
    with home.agent(text):
        assert decrypt_sink(until(lambda: home.read("token")), key, derive, b"for the app") == caveau.token
    (home.directory / "token").unlink()
    command = [bao_binary(), "agent", "-exit-after-auth", f"-config={home.directory}/agent.hcl"]
    subprocess.run(command, check=True, capture_output=True, env=clean_environment(home.directory))
    assert decrypt_sink(home.read("token"), key, derive, b"for the app") == caveau.token


def run_agent(home: Path, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "caveau", "agent", *arguments],
        cwd=home, env=clean_environment(home) | variables, capture_output=True, text=True, check=False,
    )  # fmt: skip


def test_exit_after_auth_exits_after_the_first_login_and_logs_no_token(role: Server, home: Home) -> None:
    home.write("agent.hcl", make_config(role).replace("$HOME", ".").replace(role.address, f"http://{REFUSING_ADDRESS}"))
    run = run_agent(
        home.directory, "-config=agent.hcl", f"-address={role.address}", "-exit-after-auth", "-log-level=trace"
    )
    assert run.returncode == 0, run.stderr
    token = home.read("token")
    assert lookup_token(role, token)["policies"] == ["default"]
    assert "token written" in run.stderr
    assert token not in run.stderr
    assert home.read("role-id").strip() not in run.stderr


def test_the_command_trusts_the_certificate_that_the_injector_gives_it(home: Home) -> None:
    ca = CertificateAuthority(home.directory)
    pair, tls = ca.issue("server"), ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(pair.cert, pair.key)
    home.write("given", "the-token")
    with serving(StubResponse(200, {"data": {"ttl": 0}}), tls=tls) as stub:
        home.write("agent.hcl", f"""
            vault {{ address = "{stub.address}" }}
            auto_auth {{
              method "token_file" {{ config = {{ token_file_path = "given" }} }}
              sink "file" {{ config = {{ path = "token" }} }}
            }}""")  # fmt: skip
        run = run_agent(home.directory, "-config=agent.hcl", "-exit-after-auth", VAULT_CACERT_BYTES=ca.pem.read_text())
    assert run.returncode == 0, run.stderr
    assert home.read("token") == "the-token"


def test_the_command_honours_the_client_timeout(home: Home) -> None:
    home.write("role-id", "a")
    home.write("secret-id", "b")
    with socket.create_server(("127.0.0.1", 0)) as silent, ThreadPoolExecutor() as threads:
        silent.settimeout(120)
        address = f"http://127.0.0.1:{silent.getsockname()[1]}"
        text = CONFIG.format(address=address, method="exit_on_err = true", config="", sink="")
        home.write("agent.hcl", text.replace("$HOME", "."))
        run = threads.submit(run_agent, home.directory, "-config=agent.hcl", VAULT_CLIENT_TIMEOUT="1")
        connection, _ = silent.accept()
        connection.settimeout(50)  # The agent's default timeout is 60 seconds.
        with connection:
            while connection.recv(1000):
                pass
        assert run.result().returncode == 1


def test_hanging_components_share_one_shutdown_timeout(
    role: Server, home: Home, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Hanging:
        def __init__(self) -> None:
            self.released = Event()

        def run(self) -> None:
            self.released.wait()

        def stop(self) -> None:
            pass

    monkeypatch.setattr(agent_run, "_SHUTDOWN_TIMEOUT_SECONDS", 0.5)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    agent = Agent(load([str(home.write("agent.hcl", make_config(role).replace("$HOME", str(home.directory))))]), "")
    parts = [Hanging() for _ in range(40)]
    agent.components = {str(number): part for number, part in enumerate(parts)}
    agent.exit_codes.put(0)
    join, timeouts = Thread.join, []
    monkeypatch.setattr(Thread, "join", lambda thread, timeout=None: timeouts.append(timeout) or join(thread, timeout))
    assert agent.run(lambda: agent.config) == 0
    assert len(timeouts) >= len(parts)
    assert sum(timeouts) < 1  # 20 if each had its own
    for part in parts:
        part.released.set()


def test_a_failed_login_exits_with_exit_on_err(home: Home) -> None:
    text = CONFIG.format(address=f"http://{REFUSING_ADDRESS}", method="exit_on_err = true", config="", sink="")
    home.write("agent.hcl", text.replace("$HOME", "."))
    run = run_agent(home.directory, "-config=agent.hcl")
    assert run.returncode == 1
    assert "no role id found in ./role-id" in run.stderr
