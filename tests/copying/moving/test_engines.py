"""A copy between any two kinds of server leaves keys that work and a complete CRL, or lists the difference."""

import contextlib
import subprocess

import pytest
from caveau.cli.http.client import Client
from caveau.cli.http.settings import Settings
from caveau.cli.http.transport import parse_address
from caveau.tests.clients.home_network import HomeServer
from caveau.tests.support.peers import CAVEAU, bao_server, caveau_server, clean_environment, free_port, vault_server
from caveau.tests.support.released import V0_9, command

from .engines import Engines, attempt, read

pytestmark = [pytest.mark.peer, pytest.mark.slow]

RAW_STORAGE = "raw_storage_endpoint = true\n"
KINDS = ("caveau", "vault", "bao", "home")
QUICK = [("caveau", "caveau"), ("home", "vault"), ("bao", "home")]
UNSUPPORTED = {
    "vault": {"xchacha20-poly1305", "aes128-cmac", "aes256-cmac", "mldsa-44", "mldsa-65", "mldsa-87"},
    "bao": {"aes128-cmac", "aes256-cmac"},
} | dict.fromkeys(("caveau", "home"), frozenset({"mldsa-44", "mldsa-65", "mldsa-87"}))


class Move:
    """Two new servers. ``findings`` has the details of each kind of violation."""

    def __init__(self, stack, folder, source, destination, program=CAVEAU):
        self._stack, self._folder, self._program, self.homes = stack, folder, program, {}
        self.source, self.destination, self.findings = source, destination, {}
        self.old, self.new = self._start(source, "old"), self._start(destination, "new")

    def _start(self, kind, name):
        if kind != "home":
            (self._folder / "raw.hcl").write_text(RAW_STORAGE)
            start = {"caveau": caveau_server, "vault": vault_server, "bao": bao_server}[kind]
            server = self._stack.enter_context(start(f"-config={self._folder}/raw.hcl"))
            return Client(Settings(parse_address(server.address), token="root"))
        home = self.homes[name] = HomeServer(self._folder / name)
        home.port = free_port()
        home.set_up(f"-port={home.port}", "-name=localhost")
        home.config.write_text(home.config.read_text() + RAW_STORAGE)
        self._stack.enter_context(home.running())
        return home.admin()

    def copy(self):
        addresses = {
            name: f"https://localhost:{self.homes[name].port}" if name in self.homes else client.settings.address.text
            for name, client in (("old", self.old), ("new", self.new))
        }
        variables = {"ADDR": addresses["new"], "TOKEN": self.new.settings.token, "FROM_TOKEN": self.old.settings.token}
        if self.homes:
            variables["CACERT"] = str(self._folder / "trusted.pem")
            certificates = [home.ca_file.read_text() for home in self.homes.values()]
            (self._folder / "trusted.pem").write_text("\n".join(certificates))
        result = subprocess.run(
            [*self._program, "operator", "copy", f"-from={addresses['old']}"], cwd=self._folder, text=True, check=False,
            env=clean_environment(self._folder) | {f"VAULT_{name}": value for name, value in variables.items()},
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        )  # fmt: skip
        return result.returncode, result.stdout

    def run(self, seed):
        engines = Engines(self.old, seed)
        own_ca = read(self.new, "pki/cert/ca").get("certificate")
        if own_ca and self.source != "home":
            self.old.write("sys/mounts/pki", {"type": "pki"})
            self.old.write("pki/root/generate/internal", {"common_name": "Old", "key_type": "ec", "ttl": "100h"})
        for change in (None, engines.update, engines.remove):
            if change:
                change()
            code, output = self.copy()
            found = [*engines.findings(self.new, output), *self._home_findings(own_ca, output)]
            expected = {f"transit/keys/{kind}" for kind in UNSUPPORTED[self.destination] & engines.keys.keys()}
            expected |= {"pki/config/issuers"} if own_ca else set()
            expected |= (
                {"sys/policies/acl/admin"} if self.source == "home" and self.destination in ("vault", "bao") else set()
            )
            expected |= {"auth/userpass/users/admin"} if self.source == self.destination == "home" else set()
            listed = {line.split(": ")[0].strip() for line in output.partition("\nNot copied:\n")[2].splitlines()}
            if (
                not expected <= listed
                or (self.source == self.destination and listed != expected)
                or code != 2 * bool(listed)
            ):
                found.append(("the wrong objects are listed", output))
            if not change and self.destination != "home" and "Only on the new server" in output:
                found.append(("an exact copy lists a difference", output))
            for kind, detail in found:
                self.findings.setdefault(kind, []).append(detail)
        return self.findings

    def _home_findings(self, own_ca, output):
        if own_ca and read(self.new, "pki/cert/ca").get("certificate") != own_ca:
            yield "a home server loses its CA", ""
        if self.source == "home":
            anonymous = self.new.with_settings(token="")
            password = self.homes.get("new", self.homes["old"]).shown["Password"]  # A home server keeps its own.
            token = anonymous.write("auth/userpass/login/admin", {"password": password})["auth"]["client_token"]
            if not attempt(self.new.with_settings(token=token), "sys/policies/acl/shop", policy="# empty"):
                yield "the owner has no access", output


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.mark.parametrize(
    ("source", "destination", "seed"),
    [
        pytest.param(
            source, destination, seed, marks=() if seed == 0 and (source, destination) in QUICK else pytest.mark.long
        )
        for source in KINDS
        for destination in KINDS
        for seed in range(2)
        if {source, destination} & {"caveau", "home"}
    ],
)
def test_a_copy_works_or_lists_the_difference(stack, tmp_path, source, destination, seed):
    assert Move(stack, tmp_path, source, destination).run(seed) == {}


@pytest.mark.long
def test_the_trial_finds_the_bugs_of_0_9(stack, tmp_path):
    kinds = set()
    for source, destination in (("home", "vault"), ("bao", "home")):
        (folder := tmp_path / f"from-{source}").mkdir()
        kinds |= Move(stack, folder, source, destination, command(V0_9)).run(0).keys()
    assert kinds >= {
        "a key has another type", "a key does not work", "the CRL lacks a certificate", "a key has lost its name",
        "a cleared setting stays in silence", "a deleted CA stays in silence", "a home server loses its CA",
        "the owner has no access",
    }  # fmt: skip
