"""``operator repair`` with a real server. What it recovers is tested in ``tests/server/damage/stopped``."""

import shlex
import subprocess

import hvac
import pytest
from caveau.cli import terminal
from caveau.storage.raft.interface import Server
from caveau.tests.server.damage.stopped.conftest import record_history
from caveau.tests.storage.damage.stores import ALONE, overwrite, write_raft
from caveau.tests.support.peers import CAVEAU, free_port, server_at
from caveau.tests.support.waiting import until

CONFIG = """
storage "%s" { path = "$HOME/data" }
seal "static" {
  current_key_id = "1"
  current_key    = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
}
listener "tcp" {
  address     = "127.0.0.1:$PORT"
  tls_disable = true
}
api_addr      = "http://127.0.0.1:$PORT"
disable_mlock = true
"""


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["raft", "sqlite"])
def test_the_command_that_the_error_names_gets_the_server_running(tmp_path, caveau, kind):
    port = free_port()
    client = hvac.Client(f"http://127.0.0.1:{port}", token="", timeout=120)

    def is_active():
        return client.sys.read_health_status(method="HEAD").status_code == 200

    with client.session:
        with server_at(tmp_path, CAVEAU, CONFIG % kind, port):
            client.token = client.sys.initialize(recovery_shares=1, recovery_threshold=1)["root_token"]
            until(is_active)
            client.sys.enable_secrets_engine("kv")
            client.write("kv/wifi", password="correct-horse")
            assert "in use by another process" in caveau("operator", "repair", str(tmp_path / "data")).err
        (database,) = (tmp_path / "data").glob("*.sqlite3")
        overwrite(database, 0, bytes(4096)) if kind == "raft" else overwrite(
            database, 68, bytes(4)
        )  # its application ID
        (tmp_path / "data" / "unseal-copy").unlink(missing_ok=True)  # otherwise a Raft node heals itself
        command = [*CAVEAU, "server", f"-config={tmp_path / 'server.hcl'}"]
        error = subprocess.run(command, capture_output=True, text=True, timeout=120).stderr
        repaired = caveau(*shlex.split(error.rpartition("run: caveau ")[2]))
        assert "nothing was lost" in " ".join(repaired.out.split()), (error, repaired)
        with server_at(tmp_path, CAVEAU, CONFIG % kind, port):
            until(is_active)
            assert client.read("kv/wifi")["data"] == {"password": "correct-horse"}
            client.write("kv/new", a="b")


@pytest.mark.parametrize("consent", ["flag", "prompt"])
def test_an_older_policy_needs_consent(tmp_path, caveau, monkeypatch, consent):
    history = record_history(tmp_path)
    location, key = history.write("sqlite", tmp_path / "data"), history.key("/policy/kept")
    overwrite(location.database, history.entries[key], bytes(len(history.entries[key])))
    (tmp_path / "keys").write_text("\n".join(history.keys))
    command = "operator", "repair", f"-keys-file={tmp_path}/keys", f"-snapshot={history.snapshot}"
    declined = caveau(*command, str(location.path))
    assert (declined.code, "policy kept" in declined.out, "Success" in declined.out) == (1, True, False)
    assert "Nothing was changed" in declined.err
    if consent == "flag":
        repaired = caveau(*command, "-allow-older", str(location.path))
    else:
        monkeypatch.setattr(terminal, "confirm", lambda question: "consent" in question)
        repaired = caveau(*command, str(location.path), typed="")
    assert (repaired.code, history.stored(location)[key]) == (0, history.entries[key])


@pytest.mark.parametrize("flags", [(), ("-revoke-tokens",)])
def test_the_command_fails_on_a_member_of_a_cluster(tmp_path, caveau, flags):
    history = record_history(tmp_path)
    servers = (*ALONE, Server("two", "127.0.0.1:8203"))
    directory = write_raft(tmp_path / "data", history.batches[:20], servers=servers)
    result = caveau("operator", "repair", *flags, str(directory))
    message = " ".join(result.err.split())
    assert (result.code, "Nothing was changed" in message) == (1, True)
    assert ("operator lockdown" in message) == bool(flags)
