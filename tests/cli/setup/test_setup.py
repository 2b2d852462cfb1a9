"""``caveau setup``, as a first-time user runs it on a new machine."""

from __future__ import annotations

import json
import os
import re
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest
from caveau.cli.errors import CommandError
from caveau.cli.setup import plan
from caveau.cli.setup.site import Site
from caveau.framework.totp import Totp
from caveau.tests.cli.setup.machine import Machine
from caveau.tests.clients.home_network import HOST_NAME, HomeServer
from caveau.tests.docs.page import matches
from caveau.tests.support.peers import free_port
from caveau.tests.support.tools import require_namespaces
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.heavy

CAVEAU = Path(sys.executable).with_name("caveau")
LOG_IN = 'printf %s "$PASSWORD" | caveau login -no-print -method=userpass username=admin password=-'


def parse_credentials(text: str) -> dict[str, str]:
    """Return the address and credentials that the setup output tells the user to save, by label."""
    return dict(re.findall(r"^(Address|User|Password|Recovery key|Unseal key) +(\S.*)$", text, re.M))


# As a service, on machines with systemd

READ = "until caveau kv get -mount=secret -field=a wifi 2>/dev/null; do sleep 0.2; done"
PROCESS = "systemctl", "show", "--property=MainPID", "--value", "caveau"


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    """A machine on which a user has run the setup, logged in, and written a secret."""
    with Machine(tmp_path_factory.mktemp("machines") / "home") as booted:
        # as on hardened machines
        booted.setup_output = booted.run("sh", "-c", f"umask 077 && {CAVEAU} setup -yes")
        booted.kept = parse_credentials(booted.setup_output)
        write = f"{LOG_IN} && caveau kv put -mount=secret wifi a=hunter2"
        booted.run("sh", "-lc", write, PASSWORD=booted.kept["Password"])
        yield booted


@pytest.mark.peer
@pytest.mark.slow
def test_the_guide_shows_what_the_setup_prints(machine):
    page = (Path(__file__).parents[3] / "docs/home.md").read_text()
    shown = page.partition("```text\n")[2].partition("```")[0].splitlines()
    assert shown
    assert matches(shown, machine.setup_output.replace("192.0.2.5", "192.168.1.5")), machine.setup_output


@pytest.mark.peer
@pytest.mark.slow
def test_the_server_returns_after_a_power_failure_and_a_crash(machine):
    assert machine.kept["Address"] == "https://192.0.2.5:8200/ui/"
    machine.cut_power()
    machine.boot()
    assert machine.run("sh", "-lc", READ) == "hunter2"

    before = machine.run(*PROCESS)
    machine.run("kill", "-KILL", before.strip())
    assert machine.run("sh", "-lc", READ) == "hunter2"
    assert machine.run(*PROCESS) != before


@pytest.mark.peer
@pytest.mark.slow
def test_a_second_setup_changes_nothing(machine):
    before = machine.run(*PROCESS)
    output = machine.run(CAVEAU, "setup", "-yes")
    assert (parse_credentials(output), "which is already running" in output) == ({}, True)
    assert machine.run(*PROCESS) == before


@pytest.mark.peer
@pytest.mark.slow
def test_the_administrator_may_choose_the_name_that_applications_learn(machine):
    assert (
        machine.run(
            "sh", "-lc", "caveau read -field=name identity/entity/id/$(caveau token lookup -field=entity_id)"
        ).strip()
        == "admin"
    )
    rename = "caveau write identity/entity/id/$(caveau token lookup -field=entity_id) name=sam"
    assert "Success" in machine.run("sh", "-lc", rename)


@pytest.mark.peer
@pytest.mark.slow
def test_the_running_service_gets_a_new_name(machine):
    machine.run(CAVEAU, "setup", "-yes", "-new-name=caveau.home.arpa")
    issuer = "caveau read -tls-server-name=caveau.home.arpa -format=raw identity/oidc/.well-known/openid-configuration"
    assert "https://caveau.home.arpa:8200/" in machine.run("sh", "-lc", issuer)


@pytest.mark.peer
@pytest.mark.slow
def test_a_forgotten_password_is_replaced(machine):
    guess = "caveau login -no-store -method=userpass username=admin password"
    machine.run("sh", "-lc", f"for n in 1 2 3 4 5; do {guess}=$n; done; true")  # until the lockout
    credentials = parse_credentials(machine.run(CAVEAU, "setup", "-yes", "-new-password"))
    assert credentials["Password"] != machine.kept["Password"]
    assert credentials["Unseal key"] == machine.kept["Unseal key"]
    machine.kept["Password"] = credentials["Password"]
    machine.run("sh", "-lc", LOG_IN, PASSWORD=credentials["Password"])
    assert machine.run("sh", "-lc", READ) == "hunter2"


@pytest.mark.peer
@pytest.mark.slow
def test_an_administrator_who_has_lost_password_and_phone_gets_back_in(machine):
    key = machine.run("sh", "-lc", "caveau write -f -field=key identity/mfa/self/generate").strip()
    code = Totp(key).code(Totp(key).counter(time.time()))
    machine.run("sh", "-lc", f"caveau write identity/mfa/self/enable key={key} code={code}")
    assert "is on" in machine.run("sh", "-lc", "caveau mfa status")
    old_session = machine.run("sh", "-lc", "caveau print token").strip()

    machine.kept["Password"] = parse_credentials(machine.run(CAVEAU, "setup", "-yes", "-new-password"))["Password"]
    machine.run("sh", "-lc", LOG_IN, PASSWORD=machine.kept["Password"])
    assert "is off" in machine.run("sh", "-lc", "caveau mfa status")
    assert "403" in machine.run("sh", "-lc", "VAULT_TOKEN=$OLD caveau token lookup 2>&1; true", OLD=old_session)
    accessors = machine.run("sh", "-lc", "caveau list -format=json auth/token/accessors")
    assert len(json.loads(accessors)) == 1, "the temporary root token is revoked"


@pytest.mark.peer
@pytest.mark.slow
def test_setup_restores_a_deleted_admin_policy(machine):
    machine.run("sh", "-lc", "caveau policy delete admin")
    machine.kept["Password"] = parse_credentials(machine.run(CAVEAU, "setup", "-yes", "-new-password"))["Password"]
    machine.run("sh", "-lc", LOG_IN, PASSWORD=machine.kept["Password"])
    assert machine.run("sh", "-lc", READ) == "hunter2"


@pytest.mark.peer
@pytest.mark.slow
def test_a_disabled_administrator_gets_back_in(machine):
    machine.run("sh", "-lc", "caveau write identity/entity/id/$(caveau token lookup -field=entity_id) disabled=true")
    machine.kept["Password"] = parse_credentials(machine.run(CAVEAU, "setup", "-yes", "-new-password"))["Password"]
    machine.run("sh", "-lc", LOG_IN, PASSWORD=machine.kept["Password"])
    assert machine.run("sh", "-lc", READ) == "hunter2"


@pytest.mark.peer
@pytest.mark.slow
def test_a_lost_key_file_is_replaced_with_what_the_owner_has_kept(machine):
    machine.run("rm", "/etc/caveau/unseal.key")
    machine.run("systemctl", "stop", "caveau")
    machine.run(CAVEAU, "setup", "-yes", text=machine.kept["Unseal key"])
    assert machine.run("sh", "-lc", READ) == "hunter2"
    machine.run("chown", "root:root", "/etc/caveau/unseal.key")  # as if root had restored a copy
    machine.run("systemctl", "stop", "caveau")
    machine.run(CAVEAU, "setup", "-yes")
    assert machine.run("sh", "-lc", READ) == "hunter2"


@pytest.mark.peer
@pytest.mark.slow
def test_a_missing_python_is_explained_and_ends_the_restarts(machine):
    remedy = f"and then run: sudo {CAVEAU} setup"
    machine.run("sh", "-c", "cd /usr/local/lib/caveau/*/bin && mv python away")
    machine.run("systemctl", "restart", "caveau", check=False)
    assert remedy in machine.run("sh", "-c", "caveau status 2>&1", check=False)
    until(lambda: remedy in machine.run("journalctl", "--identifier=caveau"))
    assert machine.run("systemctl", "is-active", "caveau", check=False) == "failed\n"
    machine.run("sh", "-c", "cd /usr/local/lib/caveau/*/bin && mv away python && systemctl start caveau")


@pytest.mark.peer
@pytest.mark.slow
def test_the_installed_command_keeps_its_name_and_its_environment(machine):
    assert "/usr/local/bin/vault runs" in machine.run("sh", "-c", "rm -f /usr/local/bin/vault; caveau link-vault")
    assert machine.run("sh", "-lc", "env db.url=x vault run -secret=secret/wifi -- printenv db.url") == "x\n"


@pytest.mark.peer
@pytest.mark.slow
def test_a_damaged_copy_is_replaced(machine):
    library = "/usr/local/lib/caveau/*/lib/*/site-packages/cryptography/hazmat/bindings/_rust.abi3.so"
    machine.run("sh", "-c", f"systemctl stop caveau && truncate -s 1M {library}; systemctl start caveau", check=False)
    until(lambda: "program files may be damaged" in machine.run("journalctl"))
    assert "is damaged. Replacing it" in machine.run(CAVEAU, "setup", "-yes")
    assert machine.run("sh", "-lc", READ) == "hunter2"
    assert len(machine.run("ls", "/usr/local/lib/caveau").split()) == 1


@pytest.mark.peer
@pytest.mark.slow
def test_a_new_machine_is_restored_from_a_snapshot(machine, tmp_path):
    """Only the snapshot and the credentials that the owner saved remain of the lost machine."""
    machine.run("sh", "-lc", "caveau operator raft snapshot save /root/saved.snap")
    new = Machine(tmp_path / "new")
    new.link_from(machine, "root/saved.snap")
    new.link_from(machine, "usr/local/lib/caveau")  # to save the time for copying it
    new.link_from(machine, "etc/caveau/caveau.hcl")  # as from a backup
    with new:
        restore = CAVEAU, "setup", "-yes", "-restore=/root/saved.snap"
        new.run(*restore, text="0" * 64, check=False)  # a wrong key must not be stored
        output = new.run(*restore, text=machine.kept["Unseal key"])
        assert parse_credentials(output) == {}
        assert "Notifications are off" in output
        new.run("sh", "-lc", LOG_IN, PASSWORD=machine.kept["Password"])
        assert new.run("sh", "-lc", READ) == "hunter2"
        new.run("systemctl", "restart", "caveau")
        assert new.run("sh", "-lc", READ) == "hunter2"


@pytest.mark.peer
@pytest.mark.slow
def test_undo_keeps_the_data_unless_delete_data_is_set(machine):
    """This must be the last test that uses this machine."""
    machine.run("/usr/local/bin/caveau", "setup", "-undo", "-yes")
    assert machine.run("systemctl", "is-active", "caveau", check=False) == "inactive\n"
    assert machine.created("*caveau*") >= {"/etc/caveau", "/etc/caveau/caveau.hcl", "/var/lib/caveau"}
    machine.run("test", "-s", "/etc/caveau/unseal.key", "-a", "-s", "/var/lib/caveau/data/node-id")

    machine.run(CAVEAU, "setup", "-undo", "-delete-data", "-yes")
    prefixes = ("/etc/", "/opt/", "/usr/local/", "/var/lib/", "/var/log/", "/home/")
    remaining = [path for path in machine.created("*caveau*") if path.startswith(prefixes)]
    # there, Python caches compiled modules
    assert [path for path in remaining if not path.startswith(sys.prefix)] == []
    assert machine.run("id", "caveau", check=False) == ""


def test_a_python_in_a_home_directory_is_rejected_before_anything_is_written(monkeypatch, tmp_path):
    """pyenv and uv install Python there. The service cannot run it, even if Caveau is installed elsewhere."""
    monkeypatch.setattr(sys, "base_prefix", "/root/.pyenv/versions/3.13.1")
    site = Site(tmp_path, tmp_path, system=True, names=(), port=free_port())
    with pytest.raises(CommandError, match="with a Python that is in /usr or /opt"):
        plan.check_preconditions(site)


# Started manually, on machines without systemd


@pytest.fixture
def manual_setup(home):
    """A function that runs the setup as a user whose machine has no systemd."""
    if Path("/run/systemd/system").exists():
        pytest.skip("would change this machine's own services")
    port = free_port()
    environment = {"HOME": str(home), "PATH": os.environ["PATH"]}

    def run(*arguments: str, text: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [CAVEAU, "setup", f"-port={port}", *arguments], env=environment, input=text, capture_output=True, text=True,
        )  # fmt: skip

    run.port, run.environment = port, environment
    return run


INTERRUPT_POINTS = (".config/caveau/unseal.key", ".config/caveau/caveau.hcl", ".local/share/caveau/data/node-id",
           ".local/share/caveau/snapshots")  # fmt: skip


@pytest.mark.slow
@pytest.mark.end_to_end
def test_an_interrupted_setup_resumes(manual_setup, home):
    credentials: dict[str, str] = {}
    for moment in (*INTERRUPT_POINTS, "Recovery key"):
        with subprocess.Popen(
            [CAVEAU, "setup", "-yes", f"-port={manual_setup.port}"],
            env=manual_setup.environment,
            stdout=subprocess.PIPE,
            text=True,
        ) as process:
            if moment in INTERRUPT_POINTS:
                while not (home / moment).exists() and process.poll() is None:
                    time.sleep(0.001)
                process.kill()
            for line in process.stdout:
                credentials |= parse_credentials(line)
                if moment in line:  # printed, but not yet valid
                    process.kill()
    result = manual_setup("-yes")
    assert result.returncode == 0, result.stderr
    credentials |= parse_credentials(result.stdout)
    command = result.stdout.partition("every boot:\n\n")[2].partition("\n")[0]
    settings = re.search(r"export VAULT_.*", result.stdout)[0]
    script = f"""{command} >log 2>&1 &
        {settings}
        until caveau status >/dev/null 2>&1; do sleep 0.1; done
        {LOG_IN} && caveau kv put -mount=secret a b=1 >/dev/null && caveau kv get -mount=secret -field=b a
        rm .vault-token; caveau operator generate-root -init 2>refused
        kill $! && wait
    """
    environment = manual_setup.environment | {"PASSWORD": credentials["Password"], "PATH": f"{CAVEAU.parent}:/bin"}
    session = subprocess.run(["sh", "-c", script], env=environment, cwd=home, capture_output=True, text=True)
    assert session.stdout == "1", session.stderr
    assert "requires a token for this operation, in addition to key shares" in (home / "refused").read_text()


@pytest.mark.slow
def test_a_restored_machine_has_no_problems_and_can_be_restored_from_its_own_snapshot(tmp_path):
    def snapshots(name):
        return sorted((tmp_path / name).glob(".local/share/caveau/snapshots/*.snap"))

    first, second, third = (HomeServer(tmp_path / name) for name in ("first", "second", "third"))
    first.set_up(f"-name={HOST_NAME}", f"-port={free_port()}")
    second.restore(first, snapshots("first")[-1].read_bytes())
    (snapshot,) = snapshots("second")  # The next start takes another if this one's status was not stored in time.
    with second.running():
        assert second.admin().request_data("GET", "sys/problems")["problems"] == []
    third.restore(second, snapshot.read_bytes())
    assert third.ca_file.read_bytes() == first.ca_file.read_bytes()
    with third.running():
        assert third.admin().request_data("GET", "sys/rotate/recovery/init")["required"] == 1


@pytest.mark.slow
def test_a_snapshot_without_a_ca_is_restored(tmp_path):
    first, second = HomeServer(tmp_path / "first"), HomeServer(tmp_path / "second")
    first.set_up(f"-name={HOST_NAME}", f"-port={free_port()}")
    with first.running():
        first.admin().delete("sys/mounts/pki")
        snapshot = first.snapshot()
    assert "There is no CA at pki/" in second.restore(first, snapshot)


@pytest.mark.peer
@pytest.mark.slow
@pytest.mark.parametrize(
    "prepare",
    ['mkdir "$0" && mount --bind disk/caveau "$0"', 'ln -s "$PWD/disk/caveau" "$0" && chmod a-w disk'],
    ids=["bind-mount", "unwritable-parent"],
)
def test_a_snapshot_is_restored_into_a_directory_that_cannot_be_replaced(manual_setup, home, prepare):
    require_namespaces()
    assert manual_setup("-yes").returncode == 0
    state = home / ".local/share/caveau"
    (state / "data").rename(home / "old-data")
    (home / "disk/caveau").mkdir(parents=True)
    script = f'{prepare} && exec setpriv --bounding-set=-dac_override "$@"'
    restore = [CAVEAU, "setup", "-yes", f"-restore={max(state.glob('snapshots/*.snap'))}"]
    command = ["unshare", "--mount", "sh", "-c", script, state / "data", *restore]
    assert subprocess.run(command, env=manual_setup.environment, cwd=home).returncode == 0
    assert (home / "disk/caveau/node-id").exists()


_KILLED_SETUP = """
import os, pkgutil, runpy, sys
owner, _, name = sys.argv.pop(1).rpartition(".")
setattr(pkgutil.resolve_name(owner), name, lambda *_, **__: os._exit(9))
runpy.run_module("caveau", run_name="__main__")
"""


@pytest.mark.slow
def test_a_failed_restore_leaves_the_earlier_state_or_a_restored_server(manual_setup, home):
    def kill_restore_at(function):
        command = [sys.executable, "-c", _KILLED_SETUP, function, "setup", *restore, f"-port={manual_setup.port}"]
        assert subprocess.run(command, env=manual_setup.environment, input=key.encode(), cwd=home).returncode == 9

    config, state = home / ".config/caveau", home / ".local/share/caveau"
    assert manual_setup("-yes").returncode == 0
    key_file, snapshot = config / "unseal.key", max(state.glob("snapshots/*.snap"))
    key, ca, restore = key_file.read_text(), (config / "ca.pem").read_text(), ("-yes", f"-restore={snapshot}")
    assert "caveau exec -secret=PATH -- env" in manual_setup(*restore, "-dry-run").stdout
    (home / "cut.snap").write_bytes(snapshot.read_bytes()[:2000])
    assert "cut.snap cannot be read" in manual_setup("-yes", f"-restore={home / 'cut.snap'}").stderr
    assert key_file.read_text() == key

    key_file.write_text("0" * 64)
    assert f"cannot be decrypted with {key_file}" in manual_setup(*restore).stderr
    key_file.unlink()
    assert "cannot be decrypted with this unseal key" in manual_setup(*restore, text="0" * 64).stderr
    assert "its data is intact" in manual_setup(*restore, text=key).stderr
    assert not key_file.exists()
    (config / "admin.password").write_text("from an interrupted -new-password")
    assert "its data is intact" in manual_setup(*restore, text=key).stderr

    (state / "data").rename(home / "old-data")
    config.rename(home / "old-config")
    kill_restore_at("caveau.server.cluster.store.ClusterStore.restoring")
    assert not config.exists()
    assert not (state / "data").exists()
    assert "data is missing" in manual_setup("-yes").stderr

    kill_restore_at("caveau.cli.setup.service.ChildProcessService.start")
    finished = manual_setup("-yes")
    assert (finished.returncode, parse_credentials(finished.stdout)) == (0, {}), finished.stderr
    assert (config / "ca.pem").read_text() == ca
    assert sorted(path.name for path in state.iterdir()) == ["data", "snapshots"]


def test_nothing_is_written_without_confirmation(manual_setup, home):
    dry_run = manual_setup("-dry-run")
    assert dry_run.returncode == 0
    assert str(home / ".config/caveau/caveau.hcl") in dry_run.stdout
    rejected = manual_setup()
    assert rejected.returncode == 1
    assert "use -yes" in rejected.stderr
    assert list(home.iterdir()) == []


def test_a_port_in_use_is_reported_with_its_process(manual_setup, home):
    with socket.create_server(("127.0.0.1", manual_setup.port)):
        rejected = manual_setup("-yes")
    assert rejected.returncode == 1
    assert f"Port {manual_setup.port} is in use by " in rejected.stderr
    assert f"(process {os.getpid()})" in rejected.stderr
    assert list(home.iterdir()) == []


@pytest.mark.parametrize(("existing", "message"), [
    (".config/caveau/caveau.hcl", "set up manually"),
    (".local/share/caveau/data/node-id", "restore the configuration"),
])  # fmt: skip
def test_another_server_is_left_alone(manual_setup, home, existing, message):
    (home / existing).parent.mkdir(parents=True)
    (home / existing).write_text("mine")
    for arguments in (["-yes"], ["-undo", "-delete-data", "-yes"]):
        rejected = manual_setup(*arguments)
        assert rejected.returncode == 1
        assert message in rejected.stderr or "nothing to undo" in rejected.stderr
    assert (home / existing).read_text() == "mine"


@pytest.mark.parametrize(("arguments", "message"), [
    (["-name=https://a"], "-name must be"),
    (["-name=a b"], "-name must be"),
    (["-new-name=vault.lan"], "already set up"),
    (["-backup-disk=/usr/share"], "none is mounted at /usr/share"),
    (["-port=80"], "-port must be"),
    (["-delete-data"], "needs -undo"),
    (["-allow-incomplete"], "needs -restore"),
    (["-restore=none.snap"], "file not found"),
])  # fmt: skip
def test_usage_errors_are_reported_before_anything_is_written(manual_setup, home, arguments, message):
    rejected = manual_setup("-yes", *arguments)
    assert rejected.returncode == 1
    assert message in rejected.stderr
    assert list(home.iterdir()) == []


@pytest.mark.slow
def test_a_new_name_reaches_the_certificate_and_the_oidc_issuer(manual_setup, home):
    assert manual_setup("-yes", "-name=192.168.1.5").returncode == 0
    config = home / ".config/caveau/caveau.hcl"
    before = config.read_text()
    for name, message in (("vault.example.org", "home.arpa"), ('a"b', "-new-name must be")):
        assert message in manual_setup("-yes", f"-new-name={name}").stderr
    assert "use -new-name" in manual_setup("-dry-run", "-name=vault.home.arpa").stdout
    assert manual_setup("-dry-run", "-new-name=vault.home.arpa").returncode == 0
    assert config.read_text() == before

    result = manual_setup("-yes", "-new-name=Vault.home.arpa")
    assert result.returncode == 0, result.stderr
    script = f"""{CAVEAU} server -config={config} >log 2>&1 &
        until {CAVEAU} status; do sleep 0.1; done >&2
        {CAVEAU} read -tls-server-name=vault.home.arpa -format=raw "$DISCOVERY"
        {CAVEAU} setup -yes -new-name=other.lan 2>denied
        {CAVEAU} setup -yes -new-password 2>>denied
        kill $! && wait
    """
    environment = manual_setup.environment | {
        "VAULT_ADDR": f"https://127.0.0.1:{manual_setup.port}",
        "VAULT_CACERT": str(config.with_name("ca.pem")),
        "DISCOVERY": "identity/oidc/provider/default/.well-known/openid-configuration",
    }
    session = subprocess.run(["sh", "-c", script], env=environment, cwd=home, capture_output=True, text=True)
    assert f'"https://vault.home.arpa:{manual_setup.port}/v1/identity/oidc/' in session.stdout, session.stderr
    assert (home / "denied").read_text().count("stop it") == 2
    assert not config.with_name("admin.password").exists()


@pytest.mark.slow
def test_credentials_can_be_saved_to_a_private_file(manual_setup, home):
    result = manual_setup("-yes", f"-save={home / 'keep.txt'}")
    assert result.returncode == 0, result.stderr
    credentials = parse_credentials((home / "keep.txt").read_text())
    assert set(credentials) == {"Address", "User", "Password", "Recovery key", "Unseal key"}
    assert (home / "keep.txt").stat().st_mode & 0o777 == 0o600
    for secret in ("Password", "Recovery key", "Unseal key"):
        assert credentials[secret] not in result.stdout + result.stderr
    assert not (home / ".config/caveau/admin.password").exists()
    assert manual_setup("-undo", "-yes").returncode == 0
    again = manual_setup("-yes")
    assert (again.returncode, parse_credentials(again.stdout)) == (0, {})
    gone = manual_setup("-undo", "-delete-data", "-yes")
    assert gone.returncode == 0, gone.stderr
    assert [path for path in home.rglob("*") if path.is_file()] == [home / "keep.txt"]
