"""Snapshots, the audit log and sealing in the web UI."""

import json
import tarfile
import time
from dataclasses import replace
from datetime import datetime
from pathlib import Path

import hvac
import pytest
from caveau.framework.totp import Totp
from caveau.tests.clients.conftest import log_in
from caveau.tests.support.api import Api
from caveau.tests.support.peers import CAVEAU, server_at
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow


def test_daily_snapshots_are_scheduled(page, accessible, tmp_path):
    page.click("Snapshots")
    page.wait_for_text("No snapshots are scheduled")
    accessible()
    page.click("New schedule")
    page.fill("Directory", str(tmp_path / "snapshots"))
    accessible()
    page.press("Enter")
    page.wait_for_text("verified")
    accessible()
    (first,) = (tmp_path / "snapshots").glob("*.snap")
    first.unlink()  # A second snapshot has the same name if it is taken in the same second.
    page.click("Take snapshot now")
    until(lambda: list((tmp_path / "snapshots").glob("*Z.snap")))


def test_a_failing_schedule_is_corrected_and_never_replaced(page, accessible, client, tmp_path):
    path = "sys/storage/raft/snapshot-auto/config/disk"
    (tmp_path / "file").touch()
    client.write(path, storage_type="local", path_prefix=str(tmp_path / "file/below"), interval="90m", retain=0)
    saved = client.read(path)["data"]
    try:
        until(lambda: client.read(path.replace("/config/", "/status/"))["data"]["last_snapshot_error"])
        page.click("Snapshots")
        page.click("Edit disk")
        page.click("Save")
        page.wait_for_text("The settings were saved, but")
        page.click("Dashboard")
        page.wait_for_text("Backups are failing")
        assert "Server health" not in page.text.split("Backups are failing")[0], "problems come first"
        accessible()

        page.click("Snapshots")
        page.click("New schedule")
        page.fill("Name", "disk")
        page.fill("Directory", str(tmp_path / "other"))
        page.click("Create")
        page.wait_for_text("This name is already taken.")
        page.click("Cancel")

        page.click("Edit disk")
        page.fill("Directory", str(tmp_path))
        page.click("Save")
        until(lambda: list(tmp_path.glob("*.snap")))
        assert client.read(path)["data"] == saved | {"path_prefix": str(tmp_path)}

        page.wait_for_text(f"{tmp_path}/vault-snapshot-")
        page.click("Edit disk")
        page.toggle("Also save a snapshot soon after each change")
        page.fill("Mount point", str(tmp_path))
        page.click("Save")
        page.wait_for_text("no disk is mounted")
        assert client.read(path)["data"]["keep_latest"]
    finally:
        client.delete(path)


def test_a_snapshot_is_downloaded_and_restored(page, accessible, tmp_path):
    page.set_download_directory(tmp_path)
    page.click("Snapshots")
    page.click("Download a snapshot")
    until(lambda: list(tmp_path.glob("*.snap")), problem=lambda: f"{list(tmp_path.iterdir())}")
    (file,) = tmp_path.glob("*.snap")
    with tarfile.open(file) as archive:
        assert "SHA256SUMS.sealed" in archive.getnames()
    later = "return fetch('/v1/cubbyhole/later', { headers: { 'X-Vault-Token': 'root' }, ...arguments[0] })"
    status = f"{later}.then((answer) => answer.status)"
    assert page.run(status, {"method": "POST", "body": '{"a": "b"}'}) == 204
    page.click("Restore a snapshot")
    page.upload("File", file)
    page.wait_for_text("(just now) will be lost")
    assert "certificates that were revoked after the snapshot become valid again" in page.text
    accessible()
    page.click("Replace all data")
    page.wait_for_text("You may have to log in")
    assert page.run(status, {}) == 404
    # A poll can reach the server in the middle of a restore.
    page.run("""window.fetch = async () => Response.json({ errors: ["Vault is sealed"] }, { status: 503 })""")
    page.wait_for_text("The server is sealed.")
    assert "You may have to log in" in page.text
    page.click("Continue")
    page.wait_for_text("Restore a snapshot")


def test_a_restore_that_ends_the_session_shows_its_result_and_can_be_undone(chromium, tmp_path):
    config = 'ui = true\nstorage "sqlite" { path = "$HOME/data" }\n'
    config += 'listener "tcp" {\n address = "127.0.0.1:$PORT"\n tls_disable = true\n}'
    with server_at(tmp_path, CAVEAU, config) as server:
        client = hvac.Client(url=server.address)
        init = client.sys.initialize(1, 1)
        client.sys.submit_unseal_keys(init["keys"])
        client.token = init["root_token"]
        (file := tmp_path / "a.snap").write_bytes(client.sys.take_raft_snapshot().content)
        assert client.sys.restore_raft_snapshot(file.read_bytes()).status_code == 204  # as Vault's clients expect
        later_token = client.auth.token.create()["auth"]["client_token"]
        client.adapter.close()
        log_in(chromium, replace(server, token=later_token))
        chromium.click("Snapshots")
        chromium.click("Restore a snapshot")
        chromium.upload("File", file)
        chromium.click("Replace all data")
        chromium.wait_for_text("You may have to log in")
        chromium.run("document.dispatchEvent(new Event('visibilitychange'))")
        until(lambda: chromium.run("return !sessionStorage['caveau-token']"))
        result = chromium.run("return document.querySelector('dialog[open]').innerText")
        (undo,) = (each.name for each in tmp_path.glob("data/*before-restore-*") if each.name in result)
        chromium.click("Continue")
        log_in(chromium, replace(server, token=client.token))
        chromium.click("Snapshots")
        chromium.wait_for_text(undo)
        chromium.run(
            "[...document.querySelectorAll('li')].find((row) => row.innerText.includes(arguments[0]))"
            ".querySelector('button').click()",
            undo,
        )
        chromium.click("Replace all data")
        chromium.wait_for_text("You may have to log in")
        assert Api(server).accepts(later_token)


def test_a_problem_keeps_its_date_until_it_is_dismissed(chromium, accessible, tmp_path):
    config = 'ui = true\nstorage "sqlite" { path = "$HOME/data" }\n'
    config += 'listener "tcp" {\n address = "127.0.0.1:$PORT"\n tls_disable = true\n}'
    with server_at(tmp_path, CAVEAU, config) as server:
        client = hvac.Client(url=server.address)
        init = client.sys.initialize(1, 1)
        client.sys.submit_unseal_keys(init["keys"])
        client.token = init["root_token"]

        def dates() -> list[str]:
            problems = client.read("sys/problems")["data"]["problems"]
            return [problem["since"] for problem in problems if problem["kind"] == "restore"]

        snapshot = client.sys.take_raft_snapshot().content
        client.sys.rotate_encryption_key()
        client.sys.restore_raft_snapshot(snapshot)
        (since,) = dates()
        until(lambda: time.time() > datetime.fromisoformat(since).timestamp() + 1)
        client.sys.restore_raft_snapshot(snapshot)
        assert dates() == [since]

        log_in(chromium, replace(server, token=client.token))
        chromium.wait_for_text("A restore has undone a change")
        chromium.click("Dismiss")
        accessible()
        chromium.click("Dismiss the problem")
        until(lambda: "A restore has undone a change" not in chromium.text)
        assert dates() == []
        client.adapter.close()


def test_the_audit_log_shows_who_has_read_a_secret(page, accessible, tmp_path):
    page.click("Audit log")
    page.wait_for_text("Audit logging is off")
    accessible()
    page.click("New audit device")
    page.fill("File", str(tmp_path / "audit.log"))
    accessible()
    page.press("Enter")
    page.wait_for_text("No matching requests.")
    page.run("""
        const headers = { "X-Vault-Token": "root" };
        const body = JSON.stringify({ data: { password: "hunter2" } });
        await fetch("/v1/secret/data/audited", { method: "POST", headers, body });
        await fetch("/v1/secret/data/audited", { headers });
        await fetch("/v1/secret/data/audited", { headers: { "X-Vault-Token": "wrong" } });
    """)
    page.choose("Denied requests")
    page.wait_for_text("Unknown caller")
    page.choose("Secret reads")
    page.wait_for_text("secret/data/audited")
    accessible()
    page.fill("Path", "secret/none")
    page.press("Enter")
    page.wait_for_text("No matching requests.")
    page.click("New audit device")
    page.fill("File", str(tmp_path / "second.log"))
    page.click("Create")
    page.wait_for_text("file-2/")
    page.click("Disable")
    page.click("Disable")
    until(lambda: page.text.count(str(tmp_path)) == 1)
    page.click("Disable")
    page.wait_for_text("Existing log entries are kept.")
    page.click("Disable")
    page.wait_for_text("Audit logging is off")


def test_start_page_shows_configuration_drift(page):
    state = """
        const answer = await fetch("/v1/sys/applied/status", { headers: { "X-Vault-Token": "root" } });
        return (await answer.json()).data.folders[0].state;
    """
    until(lambda: page.run(state) == "different")
    page.click("Secrets")
    page.click("Dashboard")
    page.wait_for_text("Differs from the configuration files: sys/policies/acl/guests")


def test_start_page_announces_pending_deletions(page):
    directory = page.run("""
        const headers = { "X-Vault-Token": "root" };
        await fetch("/v1/identity/group/name/old", { method: "POST", headers });
        return (await (await fetch("/v1/sys/applied/status", { headers })).json()).data.folders[1].path;
    """)
    Path(directory, "new.yaml").write_text("# the server compares itself when a file has changed\n")
    state = """
        const answer = await fetch("/v1/sys/applied/status", { headers: { "X-Vault-Token": "root" } });
        return (await answer.json()).data.folders[1].deletions.length;
    """
    until(lambda: page.run(state))
    page.click("Secrets")
    page.click("Dashboard")
    page.wait_for_text("Not in the configuration files, kept for now: ")
    page.wait_for_text("identity/group/name/old until ")


def test_an_engine_is_enabled_and_used(page, accessible):
    """The UI has no code specific to this engine; it builds its forms from the engine's API description."""
    page.click("Engines")
    page.click("Enable a secrets engine")
    page.choose("One-time codes (totp)")
    page.click("Enable")
    page.click("Add to Keys")
    page.fill("Name", "site")
    page.fill("URL", "otpauth://totp/site:ann?secret=JBSWY3DPEHPK3PXP&digits=8")
    accessible()
    page.click("Save")
    page.wait_for_text("site saved.")
    accessible()
    page.click("Code")
    page.wait_for_text("Generate the current code.")
    page.press("Tab", "Tab", "Enter")
    page.click("Show code")
    app = Totp("JBSWY3DPEHPK3PXP", digits=8)
    now = app.counter(time.time())
    assert any(app.code(now + step) in page.text for step in (-1, 0))


def test_the_server_is_sealed_in_an_emergency(page, accessible, page_data):
    page.click("Seal")
    page.wait_for_text("This server is unsealed")
    accessible()
    page.click("Seal the server")
    page.wait_for_text("The server will be unavailable until")
    page.click("Seal the server")
    page.wait_for_text("This server is sealed")
    page.fill("Key share", "ab" * 32)
    page.click("Unseal")
    page.wait_for_text("This key does not unseal this server.")
    page.fill("Key share", json.loads((page_data / "dev-keys.json").read_text())["unseal_key"])
    page.click("Unseal")
    page.wait_for_text("Secrets")
