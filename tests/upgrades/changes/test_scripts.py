"""Scripts that reset a store, restore a snapshot or run the CLI have the same result as with 0.5.0."""

import os
import resource
import shutil
import subprocess
from pathlib import Path

import pytest
import requests
from caveau.tests.server.maintenance.snapshots.test_file_storage import has_alarm
from caveau.tests.storage.seals.fake_kms import serve_json
from caveau.tests.support.installation import FILE_STORAGE, Installation
from caveau.tests.support.peers import CAVEAU, clean_environment, free_port
from caveau.tests.support.snapshot_schedules import save_schedule
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.heavy, pytest.mark.slow]


def send_snapshot(api, method, content=None):
    url, headers = f"{api.server.address}/v1/sys/storage/raft/snapshot", {"X-Vault-Token": api.server.token}
    return requests.request(method, url, data=content, headers=headers, timeout=120)


def test_a_reset_file_store_has_no_alarm(tmp_path):
    node, data = Installation(tmp_path, FILE_STORAGE), tmp_path / "data"
    with node.running():
        pass
    shutil.copytree(data, tmp_path / "fixture")
    with node.running() as api:
        save_schedule(api, tmp_path)
    shutil.copytree(tmp_path / "fixture", data, dirs_exist_ok=True)
    with node.running() as api:
        assert not has_alarm(api)
        assert "was lost or replaced" in str(api.read("sys/problems"))
    for name in ("caveau.sqlite3", "caveau.sqlite3.lock"):
        (data / name).unlink()
    with Installation(tmp_path, FILE_STORAGE).running() as api:
        assert not has_alarm(api)


def test_a_raft_node_with_a_schedule_tells_lost_files_from_a_reset(tmp_path):
    storage = 'storage "raft" { path = "$HOME/data" }'
    with Installation(tmp_path, storage).running() as api:
        save_schedule(api, tmp_path / "backup")
    subprocess.run(["find", tmp_path / "data", "-maxdepth", "1", "-type", "f", "-delete"], check=True)
    with Installation(tmp_path, storage).running() as api:
        assert has_alarm(api)
    shutil.rmtree(tmp_path / "data")
    with Installation(tmp_path, storage).running() as api:
        assert not has_alarm(api)


def test_a_shell_pattern_finds_no_directory_while_a_snapshot_is_processed(tmp_path):
    def upload():
        yield bytes(1 << 20)
        until(lambda: any(tmp_path.glob("data/*/*/snapshot")))
        # Release 0.5.0 had such a directory, but only after a request for a snapshot.
        assert subprocess.run(["sh", "-c", "mkdir copy; cp data/* copy"], cwd=tmp_path).returncode == 0

    with Installation(tmp_path, FILE_STORAGE).running() as api:
        assert send_snapshot(api, "POST", upload()).status_code == 400


@pytest.mark.parametrize("storage", ["file", "raft"])
def test_a_snapshot_from_after_a_root_key_rotation_needs_no_force(tmp_path, storage):
    (tmp_path / "data").mkdir()
    with Installation(tmp_path, FILE_STORAGE.replace("file", storage)).running() as api:
        earlier = send_snapshot(api, "GET").content
        for _ in range(2):
            api.write("sys/rotate/root")
        api.write("cubbyhole/app", {"value": "later"})
        later = send_snapshot(api, "GET").content
        for snapshot in (earlier, later):
            assert send_snapshot(api, "POST", snapshot).ok
            api.write("sys/rotate/root")
        assert api.read("cubbyhole/app") == {"value": "later"}
    with Installation(tmp_path / "same-seal", FILE_STORAGE).running() as api:
        assert "could not verify hash file" in send_snapshot(api, "POST", later).text


@pytest.mark.skipif(not hasattr(resource, "prlimit"), reason="only Linux can limit another process")
def test_a_batch_login_works_while_writes_fail(tmp_path):
    with Installation(tmp_path, FILE_STORAGE).running() as api:
        api.log_in("ann", token_type="batch", token_ttl="1m")
        api.write("auth/userpass/users/ann", {"token_ttl": "3h"})
        resource.prlimit(api.server.pid, resource.RLIMIT_FSIZE, (0, 0))
        assert api.accepts(api.write("auth/userpass/login/ann", {"password": "secret"}, "").auth["client_token"])
        assert not api.call("POST", "cubbyhole/app", {"value": "new"}).ok


AGENT = """
auto_auth {
  method "token_file" { config = { token_file_path = "token" } }
}
template {
  destination = "web.pem"
  contents    = "{{ with pkiCert `pki/issue/web` `common_name=web` }}{{ .Cert }}{{ .Key }}{{ end }}"
}
"""


def test_the_agent_reuses_a_new_certificate_that_is_backdated(api, cli, tmp_path):
    def render():
        assert cli("agent", "-config=agent.hcl", "-exit-after-auth").returncode == 0
        return (tmp_path / "web.pem").read_text()

    api.write("sys/mounts/pki", {"type": "pki"})
    api.write("pki/root/generate/internal", {"common_name": "CA", "key_type": "ec", "not_before_duration": "48h"})
    api.write("pki/roles/web", {"allow_any_name": True, "key_type": "ec", "not_before_duration": "24h", "ttl": "4h"})
    (tmp_path / "agent.hcl").write_text(AGENT)
    (tmp_path / "token").write_text("root")
    assert render() == render()


@pytest.mark.skipif(Path("/run/systemd/system").exists(), reason="would change this machine's own services")
def test_an_unattended_setup_in_a_terminal_prompts_for_one_url(tmp_path):
    def has_shown(*texts):
        shown.extend(keyboard.read(1 << 16) or b"")
        return any(text in shown for text in texts)

    (controller, terminal), shown = os.openpty(), bytearray()
    os.set_blocking(controller, False)
    command = [*CAVEAU, "setup", "-notify", f"-port={free_port()}"]
    options = dict.fromkeys(("stdin", "stdout", "stderr"), terminal) | {"env": clean_environment(tmp_path)}
    with (
        os.fdopen(terminal, "rb"),
        serve_json(lambda *_: {}) as receiver,
        subprocess.Popen(command, cwd=tmp_path, start_new_session=True, **options) as setup,
        os.fdopen(controller, "r+b", 0) as keyboard,
    ):
        until(lambda: has_shown(b"Continue?"), problem=shown.decode)
        keyboard.write(b"y\n")
        until(lambda: has_shown(b"will be hidden"), problem=shown.decode)
        keyboard.write(f"json://{receiver}\n".encode())
        until(lambda: has_shown(b"Heartbeat URL") or setup.poll() is not None, problem=shown.decode)
        assert setup.returncode == 0, shown.decode()
