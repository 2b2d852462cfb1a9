"""``caveau setup -new-password`` on a server whose identity data is damaged."""

import os
import re
import sqlite3
import subprocess
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from caveau.tests.support.peers import CAVEAU, free_port
from caveau.tests.support.waiting import until


class Home:
    """A home directory in which the setup has run, without a service manager."""

    def __init__(self, path, program=CAVEAU):
        self.path, self.port, self.program = path, free_port(), program
        self.environment = {"HOME": str(path), "PATH": os.environ["PATH"]}
        exports = self.setup().stdout
        self.environment |= dict(re.findall(r"(VAULT_ADDR|VAULT_CACERT)=(\S+)", exports))

    def caveau(self, *arguments, **environment):
        command = [*self.program, *arguments]
        return subprocess.run(
            command, cwd=self.path, env=self.environment | environment, input="", capture_output=True, text=True
        )

    def setup(self, *arguments):
        result = self.caveau("setup", "-yes", f"-port={self.port}", *arguments)
        self.shown = dict(re.findall(r"^(Password|Root token) +(\S+)$", result.stdout, re.M))
        return result

    def log_in(self):
        return self.caveau("login", "-method=userpass", "username=admin", f"password={self.shown['Password']}")

    @contextmanager
    def serving(self):
        command = [*self.program, "server", f"-config={self.path}/.config/caveau/caveau.hcl"]
        with subprocess.Popen(command, cwd=self.path, env=self.environment, stdout=subprocess.DEVNULL) as server:
            try:
                until(lambda: self.caveau("status").returncode == 0)
                yield
            finally:
                server.terminate()

    def damage(self, pattern, mask):
        """Flip bits in an entry that is no longer in the Raft log, from which the server would restore it."""
        data = self.path / ".local/share/caveau/data"
        assert self.caveau("operator", "raft", "recover", "-yes", str(data)).returncode == 0
        with closing(sqlite3.connect(next(data.glob("state-*.sqlite3")), isolation_level=None)) as state:
            ((key, value),) = state.execute("SELECT k, v FROM entries WHERE k GLOB ?", (pattern,))
            state.execute("INSERT INTO entries VALUES (?, ?)", (key, value[:-1] + bytes([value[-1] ^ mask])))


@pytest.fixture
def home(tmp_path):
    if Path("/run/systemd/system").exists():
        pytest.skip("would change this machine's own services")
    return Home(tmp_path)


@pytest.mark.long
def test_the_administrator_logs_in_although_their_entity_is_damaged(home):
    with home.serving():
        home.log_in()
        old_session = home.caveau("print", "token").stdout.strip()
        assert home.caveau("operator", "raft", "snapshot", "save", "old.snap").returncode == 0
    home.damage("*/identity/entity/*", mask=1)
    result = home.setup("-new-password")
    assert (result.returncode, "disable the old entity" in result.stdout) == (0, True), result.stderr
    with home.serving():
        assert home.log_in().returncode == 0
        assert "snapshot: the entity" in home.caveau("operator", "verify", "-repair", "-snapshot=old.snap").stdout
        assert "Code: 403" in home.caveau("token", "lookup", VAULT_TOKEN=old_session).stderr


@pytest.mark.long
def test_a_root_token_replaces_the_login_that_a_damaged_enforcement_blocks(home):
    enforcement = "identity/mfa/login-enforcement/others"
    with home.serving():
        home.log_in()
        entity = home.caveau("write", "-field=id", "identity/entity", "name=ann").stdout
        home.caveau("write", enforcement, "mfa_method_ids=passkey", f"identity_entity_ids={entity}")
        assert home.caveau("operator", "raft", "snapshot", "save", "old.snap").returncode == 0
    home.damage("*/identity/mfa/*/others", mask=1)
    result = home.setup("-new-password")
    assert (result.returncode, "cannot log in" in result.stderr) == (2, True), result.stderr
    with home.serving():
        repaired = home.caveau(
            "operator", "verify", "-repair", "-snapshot=old.snap", VAULT_TOKEN=home.shown["Root token"]
        )
        assert (repaired.returncode, repaired.stdout.startswith("Restored to")) == (0, True)
        assert home.log_in().returncode == 0
        assert entity in home.caveau("read", enforcement).stdout


@pytest.mark.long
def test_the_ca_certificate_for_clients_survives_a_damaged_issuer(home):
    file = Path(home.environment["VAULT_CACERT"])
    certificate = file.read_bytes()
    home.damage("*/authorities", mask=3)
    assert home.setup().returncode == 0
    assert file.read_bytes() == certificate != b""


@pytest.mark.long
def test_a_replaced_unseal_key_is_not_shown_as_the_one_to_keep(home):
    config, new_key = home.path / ".config/caveau/caveau.hcl", home.path / "new.key"
    old_key = config.with_name("unseal.key").read_text()
    new_key.write_text(os.urandom(32).hex())
    seal = f'seal "static" {{\ncurrent_key_id = "2"\ncurrent_key = "file://{new_key}"'
    config.write_text(config.read_text().replace("current_key", "previous_key").replace('seal "static" {', seal))
    result = home.setup("-new-password")
    assert (result.returncode, old_key in result.stdout) == (0, False), result.stderr


def test_a_key_that_was_moved_off_the_disk_is_not_asked_for(home):
    config, stick = home.path / ".config/caveau/caveau.hcl", home.path / "stick.key"
    key = config.with_name("unseal.key")
    key.rename(stick)
    assert "enter the unseal key" in home.setup().stderr
    config.write_text(config.read_text().replace(str(key), str(stick)))
    result = home.setup()
    assert (result.returncode, key.exists(), str(key) in result.stdout) == (0, False, False), result.stderr


@pytest.mark.long
def test_a_restore_next_to_the_running_original_says_that_the_copy_waits(home, tmp_path_factory):
    copy, key = tmp_path_factory.mktemp("copy"), (home.path / ".config/caveau/unseal.key").read_text()
    command = [*home.program, "setup", "-yes", f"-port={free_port()}", f"-restore={home.path / 'test.snap'}"]
    with home.serving():
        assert home.log_in().returncode == 0
        assert home.caveau("operator", "raft", "snapshot", "save", "test.snap").returncode == 0
        environment = {"HOME": str(copy), "PATH": os.environ["PATH"]}
        result = subprocess.run(command, env=environment, input=key, capture_output=True, text=True)
    assert (result.returncode, "The original server is still running" in result.stdout) == (0, True), result
    assert not [*copy.glob(".local/share/caveau/snapshots/*.snap")]
