"""``caveau setup``, as somebody runs it who has a new machine and no experience."""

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
from caveau.tests.cli.setup.machine import Machine, missing
from caveau.tests.peers import free_port

CAVEAU = Path(sys.executable).with_name("caveau")
LOG_IN = 'printf %s "$PASSWORD" | caveau login -no-print -method=userpass username=admin password=-'


def kept(text: str) -> dict[str, str]:
    """What a user has to keep, by its name."""
    return dict(re.findall(r"^(Address|User|Password|Recovery key|Unseal key) +(\S.*)$", text, re.M))


# As a service, on machines with systemd

READ = "until caveau kv get -mount=secret -field=a wifi 2>/dev/null; do sleep 0.2; done"
PROCESS = "systemctl", "show", "--property=MainPID", "--value", "caveau"


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    """A machine on which somebody has run the setup, logged in, and written a secret."""
    if problem := missing():
        pytest.skip(problem)
    with Machine(tmp_path_factory.mktemp("machines") / "home") as made:
        made.kept = kept(made.run("sh", "-c", f"umask 077 && {CAVEAU} setup -yes"))  # as on hardened machines
        write = f"{LOG_IN} && caveau kv put -mount=secret wifi a=hunter2"
        made.run("sh", "-lc", write, PASSWORD=made.kept["Password"])
        yield made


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


@pytest.mark.slow
def test_a_second_setup_changes_nothing(machine):
    before = machine.run(*PROCESS)
    assert kept(machine.run(CAVEAU, "setup", "-yes")) == {}
    assert machine.run(*PROCESS) == before


@pytest.mark.slow
def test_the_administrator_may_choose_the_name_that_applications_learn(machine):
    rename = "caveau write identity/entity/id/$(caveau token lookup -field=entity_id) name=sam"
    assert "Success" in machine.run("sh", "-lc", rename)


@pytest.mark.slow
def test_a_forgotten_password_is_replaced(machine):
    guess = "caveau login -no-store -method=userpass username=admin password"
    machine.run("sh", "-lc", f"for n in 1 2 3 4 5; do {guess}=$n; done; true")  # until the lockout
    shown = kept(machine.run(CAVEAU, "setup", "-yes", "-new-password"))
    assert shown["Password"] != machine.kept["Password"]
    assert shown["Unseal key"] == machine.kept["Unseal key"]
    machine.kept["Password"] = shown["Password"]
    machine.run("sh", "-lc", LOG_IN, PASSWORD=shown["Password"])
    assert machine.run("sh", "-lc", READ) == "hunter2"


@pytest.mark.slow
def test_an_administrator_who_has_lost_password_and_phone_gets_back_in(machine):
    key = machine.run("sh", "-lc", "caveau write -f -field=key identity/mfa/self/generate").strip()
    code = Totp(key).code(Totp(key).counter(time.time()))
    machine.run("sh", "-lc", f"caveau write identity/mfa/self/enable key={key} code={code}")
    assert "is on" in machine.run("sh", "-lc", "caveau mfa status")
    old_session = machine.run("sh", "-lc", "caveau print token").strip()

    machine.kept["Password"] = kept(machine.run(CAVEAU, "setup", "-yes", "-new-password"))["Password"]
    machine.run("sh", "-lc", LOG_IN, PASSWORD=machine.kept["Password"])
    assert "is off" in machine.run("sh", "-lc", "caveau mfa status")
    assert "403" in machine.run("sh", "-lc", "VAULT_TOKEN=$OLD caveau token lookup 2>&1; true", OLD=old_session)
    accessors = machine.run("sh", "-lc", "caveau list -format=json auth/token/accessors")
    assert len(json.loads(accessors)) == 1, "the temporary root token is revoked"


@pytest.mark.slow
def test_an_administrator_who_has_deleted_their_own_rights_gets_them_back(machine):
    machine.run("sh", "-lc", "caveau policy delete admin")
    machine.kept["Password"] = kept(machine.run(CAVEAU, "setup", "-yes", "-new-password"))["Password"]
    machine.run("sh", "-lc", LOG_IN, PASSWORD=machine.kept["Password"])
    assert machine.run("sh", "-lc", READ) == "hunter2"


@pytest.mark.slow
def test_a_lost_key_file_is_replaced_with_what_the_owner_has_kept(machine):
    machine.run("rm", "/etc/caveau/unseal.key")
    machine.run("systemctl", "stop", "caveau")
    machine.run(CAVEAU, "setup", "-yes", text=machine.kept["Unseal key"])
    assert machine.run("sh", "-lc", READ) == "hunter2"
    machine.run("chown", "root:root", "/etc/caveau/unseal.key")  # as a copy that root has put back
    machine.run("systemctl", "stop", "caveau")
    machine.run(CAVEAU, "setup", "-yes")
    assert machine.run("sh", "-lc", READ) == "hunter2"


@pytest.mark.slow
def test_a_new_machine_goes_on_with_a_snapshot(machine, tmp_path):
    """Of the lost machine, there are its snapshot and what its owner has kept."""
    machine.run("sh", "-lc", "caveau operator raft snapshot save /root/saved.snap")
    new = Machine(tmp_path / "new")
    new.get(machine, "root/saved.snap")
    new.get(machine, "usr/local/lib/caveau")  # to save the time for copying it
    new.get(machine, "etc/caveau/caveau.hcl")  # as from a backup
    with new:
        begin = CAVEAU, "setup", "-yes", "-restore=/root/saved.snap"
        new.run(*begin, text="0" * 64, check=False)  # a wrong key does not stay
        shown = new.run(*begin, text=machine.kept["Unseal key"])
        assert kept(shown) == {}
        new.run("sh", "-lc", LOG_IN, PASSWORD=machine.kept["Password"])
        assert new.run("sh", "-lc", READ) == "hunter2"
        new.run("systemctl", "restart", "caveau")
        assert new.run("sh", "-lc", READ) == "hunter2"


@pytest.mark.slow
def test_undo_keeps_the_data_until_it_is_told_otherwise(machine):
    """The last test of this machine."""
    machine.run("/usr/local/bin/caveau", "setup", "-undo", "-yes")
    assert machine.run("systemctl", "is-active", "caveau", check=False) == "inactive\n"
    assert machine.created("*caveau*") >= {"/etc/caveau", "/etc/caveau/caveau.hcl", "/var/lib/caveau"}
    machine.run("test", "-s", "/etc/caveau/unseal.key", "-a", "-s", "/var/lib/caveau/data/node-id")

    machine.run(CAVEAU, "setup", "-undo", "-delete-data", "-yes")
    places = ("/etc/", "/opt/", "/usr/local/", "/var/lib/", "/var/log/", "/home/")
    left = [path for path in machine.created("*caveau*") if path.startswith(places)]
    assert [path for path in left if not path.startswith(sys.prefix)] == []  # there, Python caches compiled modules
    assert machine.run("id", "caveau", check=False) == ""


def test_a_python_in_a_home_directory_is_refused_before_anything_is_written(monkeypatch, tmp_path):
    """As of pyenv and uv. The service cannot start it, even if Caveau itself is elsewhere."""
    monkeypatch.setattr(sys, "base_prefix", "/root/.pyenv/versions/3.13.1")
    site = Site(tmp_path, tmp_path, system=True, names=(), port=free_port())
    with pytest.raises(CommandError, match="with the Python of the system, in a new folder: /usr/bin/python3"):
        plan.check(site)


# By hand, where there is no systemd


@pytest.fixture
def by_hand(home):
    """Runs the setup of a user whose machine has no systemd."""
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


MOMENTS = (".config/caveau/unseal.key", ".config/caveau/caveau.hcl", ".local/share/caveau/data/node-id",
           ".local/share/caveau/snapshots")  # fmt: skip


@pytest.mark.slow
def test_an_interrupted_setup_goes_on_when_it_is_repeated(by_hand, home):
    found: dict[str, str] = {}
    for moment in (*MOMENTS, "Recovery key"):
        with subprocess.Popen(
            [CAVEAU, "setup", "-yes", f"-port={by_hand.port}"],
            env=by_hand.environment,
            stdout=subprocess.PIPE,
            text=True,
        ) as process:
            if moment in MOMENTS:
                while not (home / moment).exists() and process.poll() is None:
                    time.sleep(0.001)
                process.kill()
            for line in process.stdout:
                found |= kept(line)
                if moment in line:  # it is shown, but not yet valid
                    process.kill()
    done = by_hand("-yes")
    assert done.returncode == 0, done.stderr
    found |= kept(done.stdout)
    command = done.stdout.partition("every boot:\n\n")[2].partition("\n")[0]
    settings = re.search(r"export VAULT_.*", done.stdout)[0]
    script = f"""{command} >log 2>&1 &
        {settings}
        until caveau status >/dev/null 2>&1; do sleep 0.1; done
        {LOG_IN} && caveau kv put -mount=secret a b=1 >/dev/null && caveau kv get -mount=secret -field=b a
        rm .vault-token; caveau operator generate-root -init 2>refused
        kill $! && wait
    """
    environment = by_hand.environment | {"PASSWORD": found["Password"], "PATH": f"{CAVEAU.parent}:/bin"}
    used = subprocess.run(["sh", "-c", script], env=environment, cwd=home, capture_output=True, text=True)
    assert used.stdout == "1", used.stderr
    assert "requires a token for this, in addition to key shares" in (home / "refused").read_text()


def test_nothing_happens_before_somebody_has_agreed(by_hand, home):
    shown = by_hand("-dry-run")
    assert shown.returncode == 0
    assert str(home / ".config/caveau/caveau.hcl") in shown.stdout
    refused = by_hand()
    assert refused.returncode == 1
    assert "use -yes" in refused.stderr
    assert list(home.iterdir()) == []


def test_a_port_in_use_is_named_with_its_program(by_hand, home):
    with socket.create_server(("127.0.0.1", by_hand.port)):
        refused = by_hand("-yes")
    assert refused.returncode == 1
    assert f"Port {by_hand.port} is in use by " in refused.stderr
    assert f"(process {os.getpid()})" in refused.stderr
    assert list(home.iterdir()) == []


@pytest.mark.parametrize(("existing", "message"), [
    (".config/caveau/caveau.hcl", "set up by hand"),
    (".local/share/caveau/data/node-id", "put it back"),
])  # fmt: skip
def test_another_server_is_left_alone(by_hand, home, existing, message):
    (home / existing).parent.mkdir(parents=True)
    (home / existing).write_text("mine")
    for arguments in (["-yes"], ["-undo", "-delete-data", "-yes"]):
        refused = by_hand(*arguments)
        assert refused.returncode == 1
        assert message in refused.stderr or "nothing to undo" in refused.stderr
    assert (home / existing).read_text() == "mine"


@pytest.mark.parametrize(("arguments", "message"), [
    (["-name=https://a"], "-name must be"),
    (["-name=a b"], "-name must be"),
    (["-port=80"], "-port must be"),
    (["-delete-data"], "needs -undo"),
    (["-restore=none.snap"], "there is no file"),
])  # fmt: skip
def test_a_mistake_is_explained_before_anything_is_written(by_hand, home, arguments, message):
    refused = by_hand("-yes", *arguments)
    assert refused.returncode == 1
    assert message in refused.stderr
    assert list(home.iterdir()) == []


@pytest.mark.slow
def test_what_must_be_kept_can_go_to_a_private_file(by_hand, home):
    done = by_hand("-yes", f"-save={home / 'keep.txt'}")
    assert done.returncode == 0, done.stderr
    found = kept((home / "keep.txt").read_text())
    assert set(found) == {"Address", "User", "Password", "Recovery key", "Unseal key"}
    assert (home / "keep.txt").stat().st_mode & 0o777 == 0o600
    for secret in ("Password", "Recovery key", "Unseal key"):
        assert found[secret] not in done.stdout + done.stderr
    assert not (home / ".config/caveau/admin.password").exists()
    assert by_hand("-undo", "-yes").returncode == 0
    again = by_hand("-yes")
    assert (again.returncode, kept(again.stdout)) == (0, {})
    gone = by_hand("-undo", "-delete-data", "-yes")
    assert gone.returncode == 0, gone.stderr
    assert [each for each in home.rglob("*") if each.is_file()] == [home / "keep.txt"]
