"""``caveau setup``, as a first-time user runs it on a new machine without systemd."""

import os
import re
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest
from caveau.cli.errors import CommandError
from caveau.installer import plan
from caveau.installer.site import Site
from caveau.tests.clients.home_network import HOST_NAME, HomeServer
from caveau.tests.support.peers import free_port
from caveau.tests.support.tools import require_namespaces

CAVEAU = Path(sys.executable).with_name("caveau")
LOG_IN = 'printf %s "$PASSWORD" | caveau login -no-print -method=userpass username=admin password=-'


def parse_credentials(text: str) -> dict[str, str]:
    """Return the address and credentials that the setup output tells the user to save, by label."""
    return dict(re.findall(r"^(Address|User|Password|Recovery key|Unseal key) +(\S.*)$", text, re.M))


def test_a_python_in_a_home_directory_is_rejected_before_anything_is_written(monkeypatch, tmp_path):
    """pyenv and uv install Python there. The service cannot run it, even if Caveau is installed elsewhere."""
    monkeypatch.setattr(sys, "base_prefix", "/root/.pyenv/versions/3.13.1")
    site = Site(tmp_path, tmp_path, system=True, names=(), port=free_port())
    with pytest.raises(CommandError, match="with a Python that is in /usr or /opt"):
        plan.check_preconditions(site)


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
    assert "caveau machine set-aside PATH" in manual_setup(*restore, "-dry-run").stdout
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

    kill_restore_at("caveau.installer.service.ChildProcessService.start")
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
