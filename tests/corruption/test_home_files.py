"""Damages each file of a server from ``caveau setup`` in turn. The server works, or says what to do."""

import json
import random
import re
import shutil
import ssl
import subprocess
from contextlib import closing, contextmanager
from http.client import HTTPSConnection
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

import pytest
from caveau.tests.support.peers import CAVEAU, _start_process, clean_environment, free_port
from caveau.tests.support.waiting import until

from .faults import FLIPPED_BIT, MISSING, TRUNCATED, UNREADABLE, ZEROED_PAGE, damage_at, with_unreadable_blocks

pytestmark = [pytest.mark.timing, pytest.mark.slow]

CONFIG, STATE = ".config/caveau", ".local/share/caveau"
WORKS = ""

FILES = {
    # The file: the fault that every test run applies, and the advice that the owner gets unless the server works.
    f"{CONFIG}/caveau.hcl": (ZEROED_PAGE, "caveau setup -restore=SNAPSHOT"),
    f"{CONFIG}/unseal.key": (FLIPPED_BIT, "replace it with your saved copy of the key"),
    f"{CONFIG}/ca.pem": (TRUNCATED, 'delete it and run "caveau setup"'),
    f"{CONFIG}/notify.urls": (ZEROED_PAGE, "or the file that they name"),
    f"{CONFIG}/setup-files.json": (TRUNCATED, WORKS),
    f"{STATE}/data/*.wal": (ZEROED_PAGE, WORKS),
    f"{STATE}/data/state-*.sqlite3": (ZEROED_PAGE, WORKS),
    f"{STATE}/data/certificates/*.pem": (FLIPPED_BIT, WORKS),
    f"{STATE}/data/disk-id": (FLIPPED_BIT, WORKS),
    f"{STATE}/data/log-base": (FLIPPED_BIT, WORKS),
    f"{STATE}/data/log-end": (FLIPPED_BIT, WORKS),
    f"{STATE}/data/node-id": (FLIPPED_BIT, WORKS),
    f"{STATE}/data/notifications": (UNREADABLE, WORKS),
    f"{STATE}/data/own-snapshot/*.snap": (FLIPPED_BIT, WORKS),
    f"{STATE}/data/snapshot-directories": (UNREADABLE, WORKS),
    f"{STATE}/data/snapshots-compared": (ZEROED_PAGE, WORKS),
    f"{STATE}/data/unseal-copy": (FLIPPED_BIT, WORKS),
    f"{STATE}/snapshots/*.snap": (TRUNCATED, WORKS),
}
STILL_VALID = {
    ("caveau.hcl", FLIPPED_BIT),
    ("ca.pem", FLIPPED_BIT),
    ("notify.urls", FLIPPED_BIT),
    ("notify.urls", TRUNCATED),
}
"""This damage can result in another valid file, which the server cannot tell from an edit."""


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response_only(200)
        self.end_headers()


class Home:
    """A home directory in which the setup has run, without a service manager."""

    def __init__(self, directory):
        self.path, self.image, self._log = directory / "home", directory / "image", directory / "log"
        self.path.mkdir()
        self._port, self._token = free_port(), ""
        self._argv, self._with_unreadable_blocks = CAVEAU, with_unreadable_blocks(CAVEAU, directory)
        self._environment = clean_environment(self.path)

    def prepare(self, notify_url):
        password = re.search(r"^Password +(\S+)$", self.setup("-notify", text=notify_url), re.M)[1]
        self._trust = ssl.create_default_context(cafile=self.path / CONFIG / "ca.pem")
        config = self.path / CONFIG / "caveau.hcl"
        config.write_text(config.read_text().replace("notify {", 'notify {\n  delay = "1s"'))
        with self.serving():
            until(lambda: (self.path / STATE / "data/notifications").stat().st_size)
            self._token = self.call("auth/userpass/login/admin", {"password": password})["auth"]["client_token"]
            self.call("secret/data/wifi", {"data": {"password": "example"}})
        shutil.copytree(self.path, self.image)

    def caveau(self, *arguments, text="", **variables):
        command, environment = [*self._argv, *arguments], self._environment | variables
        return subprocess.run(command, cwd=self.path, env=environment, input=text, capture_output=True, text=True)

    def setup(self, *arguments, text=""):
        result = self.caveau("setup", "-yes", f"-port={self._port}", *arguments, text=text)
        assert result.returncode == 0, result.stderr
        return result.stdout

    def call(self, path, body=None, method="GET"):
        """Send a request as another device in the household, which has its own copy of the CA's certificate."""
        with closing(HTTPSConnection("127.0.0.1", self._port, context=self._trust, timeout=60)) as connection:
            method, content = (method, None) if body is None else ("POST", json.dumps(body))
            connection.request(method, f"/v1/{path}", content, {"X-Vault-Token": self._token})
            return json.loads(connection.getresponse().read() or "{}")

    @contextmanager
    def serving(self):
        """Start the server, and yield whether it runs and is unsealed."""
        command = [*self._argv, "server", f"-config={self.path / CONFIG}/caveau.hcl"]
        server = _start_process(command, self._log, self.path)
        try:
            until(lambda: server.poll() or self.call("sys/health"), problem=self._log.read_text, ignoring=OSError)
            yield server.poll() is None and not self.call("sys/health")["sealed"]
        finally:
            server.terminate()
            server.wait()

    def complaints(self, awaited=""):
        """Start and use the server. Return what the owner is told, which is nothing if it works."""
        with self.serving() as is_unsealed:
            if not is_unsealed:
                return f"The server is down: {self._log.read_text()}"
            assert self.call("secret/data/wifi")["data"]["data"] == {"password": "example"}
            assert "errors" not in self.call("secret/data/new", {"data": {"password": "new"}})
            address, ca = f"https://127.0.0.1:{self._port}", str(self.path / CONFIG / "ca.pem")
            verified = self.caveau("operator", "verify", VAULT_ADDR=address, VAULT_CACERT=ca, VAULT_TOKEN=self._token)
            if verified.returncode:
                return f"The command fails: {verified.stdout}{verified.stderr}"
            until(lambda: awaited in (problems := self._problems()) and "storage_no_copy" not in problems)
            return self._problems()

    def _problems(self):
        problems = self.call("sys/problems")["data"]["problems"]
        return "".join(str(problem) for problem in problems if problem["kind"] != "storage_replaced")

    def damage(self, pattern, fault):
        """Undo all changes since ``prepare``, damage the middle of a file, and return that file."""
        shutil.rmtree(self.path)
        shutil.copytree(self.image, self.path)
        self._argv = self._with_unreadable_blocks if fault == UNREADABLE else CAVEAU  # A fork starts much faster.
        file = max(self.path.glob(pattern))
        damage_at(file, fault, len(file.read_bytes().rstrip(b"\0 ")) // 2, random.Random(1))
        return file


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    if Path("/run/systemd/system").exists():
        pytest.skip("would change this machine's own services")
    with HTTPServer(("127.0.0.1", 0), Receiver) as receiver:
        Thread(target=receiver.serve_forever, daemon=True).start()
        try:
            home = Home(tmp_path_factory.mktemp("files"))
            # With this path, damage in the middle of the URL cannot send a message to another host.
            home.prepare(f"json://127.0.0.1:{receiver.server_port}/{'topic' * 10}\n")
            yield home
        finally:
            receiver.shutdown()


def test_the_table_has_every_file(home):
    listed = {file for pattern in FILES for file in home.image.glob(pattern)}
    assert {file for file in home.image.rglob("*") if file.is_file()} == listed


@pytest.mark.parametrize(
    ("pattern", "fault"),
    [
        pytest.param(pattern, fault, marks=() if fault == usual_fault else pytest.mark.long)
        for pattern, (usual_fault, _) in FILES.items()
        for fault in (FLIPPED_BIT, ZEROED_PAGE, TRUNCATED, MISSING, UNREADABLE)
    ],
)
def test_the_server_works_or_says_what_to_do(home, pattern, fault):
    file, (_, advice) = home.damage(pattern, fault), FILES[pattern]
    if advice == WORKS:
        assert home.complaints() == ""
    elif (file.name, fault) in STILL_VALID:
        complaints = home.complaints()
        assert not complaints or advice in complaints
    else:
        assert advice in home.complaints(advice)


@pytest.mark.long
def test_the_advice_for_the_ca_certificate_works(home):
    home.damage(f"{CONFIG}/ca.pem", MISSING)
    home.setup()
    assert home.complaints() == ""


@pytest.mark.long
def test_the_advice_for_the_configuration_loses_no_write(home):
    home.damage(f"{CONFIG}/caveau.hcl", MISSING)
    old_data = (data := home.path / STATE / "data").rename(home.path / "old")
    home.setup(f"-restore={max(home.path.glob(f'{STATE}/snapshots/*.snap'))}")
    shutil.rmtree(data)
    old_data.rename(data)
    kept = "sys/storage/raft/snapshot-auto/kept/daily"  # The restored server has taken a snapshot.
    assert kept in home.complaints(kept)
    with home.serving():
        assert "errors" not in home.call(kept, method="DELETE")
    assert home.complaints() == ""
