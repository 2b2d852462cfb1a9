"""A server process with real faults, which reports them to ntfy and by e-mail."""

import contextlib
import errno
import os
import resource
import secrets
import shutil
import subprocess
import sys
from pathlib import Path

import hvac
import pytest
from caveau.tests.clients.home_network import HomeServer
from caveau.tests.server.running import ServerProcess
from caveau.tests.support.peers import clean_environment, free_port
from caveau.tests.support.shifted_time import ShiftedTime
from caveau.tests.support.tools import require_namespaces
from caveau.tests.support.waiting import until

from .conftest import SECRET

pytestmark = [pytest.mark.peer, pytest.mark.timing, pytest.mark.slow]

SCHEDULE = "sys/storage/raft/snapshot-auto/config/daily"
DELAY_SECONDS = 300  # the default
CHECK_OFTEN = "from caveau.server.notifications import notifier; notifier._CHECK_SECONDS = 0.1, 0.1"


class Home:
    def __init__(self, home, *services):
        self.home, self.services, self.port, self.read = home, services, free_port(), 0
        self.key, self.data, self.config = home / "unseal.key", home / "data", home / "caveau.hcl"
        self.key.write_text(secrets.token_hex(32))
        (home / "urls").write_text("\n".join(service.url for service in services))
        self.config.write_text(
            f'storage "raft" {{ path = "{self.data}" }}\nui = true\napi_addr = "http://127.0.0.1:{self.port}"\n'
            f'listener "tcp" {{\n address = "127.0.0.1:{self.port}"\n tls_disable = true\n}}\n'
            f'seal "static" {{\n current_key_id = "1"\n current_key = "file://{self.key}"\n}}\n'
        )
        self.client = hvac.Client(f"http://127.0.0.1:{self.port}")
        self.clock = ShiftedTime(home / "offsets")
        self.run = ServerProcess(home, f"-config={self.config}").started()
        keys = self.client.adapter.put("v1/sys/init", json={"recovery_shares": 1, "recovery_threshold": 1})
        self.client.token = keys["root_token"]
        self.run.end()
        with self.config.open("a") as file:
            file.write(f'notify {{\n urls = ["file://{home}/urls"]\n server_name = "pi"\n}}\n')

    def start(self, **options):
        launch = self.clock.arguments_with(CHECK_OFTEN)
        self.run = ServerProcess(self.home, f"-config={self.config}", launch=launch, **options).started()
        until(lambda: self.problems() is not None, problem=lambda: self.run.log)

    def problems(self):
        """Return the server's problems, or None while it is sealed or has no leader."""
        with contextlib.suppress(hvac.exceptions.VaultError):
            return self.client.read("sys/problems")["data"]["problems"]

    def expect_after_delay(self, text):
        """Like ``expect``, but skip the delay once the problem has begun or ended, so that no transient state lasts."""
        until(lambda: (self.problems() == []) == text.startswith("no longer"), problem=self.problems)
        history = self.services[0].messages
        # The server may notice the change only after a part of the delay has passed.
        until(lambda: len(history) > self.read or self.clock.elapse(DELAY_SECONDS / 20), problem=lambda: self.run.log)
        return self.expect(text)

    def expect(self, text):
        """Wait for the next message, and check that every service has received it, and no other."""
        self.read += 1
        for service in self.services:
            until(lambda service=service: len(service.messages) >= self.read, problem=lambda: self.run.log)
            (message,) = service.messages[self.read - 1 :]
            assert message.startswith(f"Caveau on pi {text}")
            assert message.endswith(f"Dashboard: http://127.0.0.1:{self.port}/ui/")
        assert SECRET not in self.run.log + self.run.out
        return message


@pytest.fixture
def home(tmp_path, mailbox, ntfy):
    home = Home(tmp_path, mailbox, ntfy)
    yield home
    home.client.adapter.close()
    if home.run.process.poll() is None:
        home.run.end()


def test_the_disk_of_the_snapshots_is_full(home):
    require_namespaces()
    disk = home.home / "usb"
    disk.mkdir()
    home.start(wrapper=("unshare", "--mount", "sh", "-ec", 'mount -t tmpfs -o size=1m none "$0"; exec "$@"', str(disk)))
    filler = Path(f"/proc/{home.run.process.pid}/root{disk}/film")
    with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):
        filler.write_bytes(bytes(2 << 20))
    home.client.write(SCHEDULE, storage_type="local", path_prefix=str(disk), interval="24h")
    home.expect_after_delay("has a problem: backups are failing. Check that the snapshots' destination")
    filler.unlink()
    home.client.write(SCHEDULE)
    home.expect_after_delay("no longer has this problem: backups are failing.")


def test_a_single_server_cannot_write_to_any_file(home):
    home.start()
    until(lambda: home.client.sys.enable_secrets_engine("kv"), ignoring=hvac.exceptions.VaultDown)
    # The process that sends the message inherits the limit.
    before = resource.prlimit(home.run.process.pid, resource.RLIMIT_FSIZE, (0, resource.RLIM_INFINITY))
    with pytest.raises(hvac.exceptions.VaultError):
        home.client.write("kv/a", value="1")
    # The problem depends on whether the node stopped during a commit, or just before one.
    problem, advice = home.expect_after_delay("has a problem: ").split(": ", 1)[1].split(". ", 1)
    assert problem in ("this node has stopped writing", "writes are failing")
    assert advice.startswith(("Fix the cause that the message names.", "Check that the disk has free space"))
    resource.prlimit(home.run.process.pid, resource.RLIMIT_FSIZE, before)
    if problem == "writes are failing":  # only a successful commit ends it
        until(lambda: home.client.write("kv/a", value="1"), ignoring=hvac.exceptions.VaultError)
    home.expect_after_delay(f"no longer has this problem: {problem}.")


def test_a_page_is_damaged(home):
    with max(home.data.glob("state-*.sqlite3")).open("r+b") as file:
        file.write(bytes(4096))
    home.start()
    home.expect_after_delay("has a problem: the disk is failing. Replace the disk, as described in docs/repair.md.")
    for directory in home.data.glob("damaged-*"):
        shutil.rmtree(directory)
    home.client.write("sys/storage/verify")
    home.expect_after_delay("no longer has this problem: the disk is failing.")


def test_the_server_restarts_without_its_key(home):
    away = home.key.rename(home.home / "away")
    for _ in range(3):
        home.run = ServerProcess(home.home, f"-config={home.config}")
        assert home.run.process.wait(240) == 1
    home.expect("has a problem: the server has exited with an error. Its log names the cause")
    away.rename(home.key)
    home.start()
    home.expect_after_delay("no longer has this problem: the server has exited with an error.")


def test_the_setup_stores_a_url_only_after_a_successful_test(tmp_path, mailbox):
    home, port = HomeServer(tmp_path / "machine"), free_port()
    home.set_up(f"-port={port}")
    before, urls = home.config.read_text(), home.config.with_name("notify.urls")

    def set_up(text="", **variables):
        # Unlike HomeServer.set_up, this stays on the network of the mail server.
        hide_systemd = "unshare", *(["--map-root-user"] if os.geteuid() else []), "--mount", "sh", "-ec"
        command = *hide_systemd, 'mount -t tmpfs none /run; exec "$@"', "sh", sys.executable, "-P", "-m", "caveau"
        environment = {
            name: text for name, text in clean_environment(tmp_path / "machine").items() if "XDG_" not in name
        }
        result = subprocess.run(
            [*command, "setup", "-yes", "-notify"],
            env=environment | variables,
            input=text,
            capture_output=True,
            text=True,
        )
        assert SECRET not in result.stdout + result.stderr
        return result.returncode, result.stderr

    mailbox.is_full = True
    code, error = set_up(mailbox.url)
    assert (code, "The test message could not be sent" in error) == (1, True)
    mailbox.is_full = False
    assert set_up(CAVEAU_NOTIFY_URLS=mailbox.url) == (0, "")
    assert (home.config.read_text(), urls.exists()) == (before, False)
    assert [set_up(mailbox.url)[0] for _ in range(2)] == [0, 0]
    assert (len(mailbox.messages), urls.read_text(), urls.stat().st_mode & 0o777) == (3, f"{mailbox.url}\n", 0o600)
    with home.running():
        assert home.admin().read("sys/problems")["data"]["notifications"]
