"""Runs one agent through a scenario, and records what its files mean, so that two agents can be compared."""

import collections
import json
import re
import subprocess
from typing import NamedTuple

import hvac
import yaml
from caveau.tests.support.peers import clean_environment
from caveau.tests.support.tools import find
from caveau.tests.support.waiting import until
from cryptography import x509

LOGIN = {
    "type": "approle",
    "min_backoff": "100ms",
    "max_backoff": "500ms",
    "config": {
        "role_id_file_path": "role-id",
        "secret_id_file_path": "secret-id",
        "remove_secret_id_file_after_reading": False,
    },
}
_CREATE = """CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}'"""
_BLOCK = re.compile(r"-----BEGIN ([A-Z ]+)-----.+?-----END \1-----\n?", re.DOTALL)


class Outcome(NamedTuple):
    """What one step has done to the files of one application."""

    works: bool
    changed: bool
    commands: int
    issued: int

    def __str__(self):
        files = f"{'new' if self.changed else 'same'}{'' if self.works else ' and broken'}"
        return f"{files}, {self.commands} run, {self.issued} issued"


class Run:
    """An agent with a namespace of its own. ``applications`` maps each name to its templates by file."""

    def __init__(self, program, server, postgresql, home, applications):
        self.program, self.server, self.postgresql, self.home = program, server, postgresql, home
        self.applications, self.namespace = applications, home.name
        self.outcomes, self._before, self._round, self._process = {}, {}, 0, None
        home.mkdir()
        server.write(f"sys/namespaces/{self.namespace}", {})
        self.client = hvac.Client(server.address, server.token, namespace=self.namespace)
        self._prepare_server()
        self._write_config()

    def write(self, path, **data):
        response = self.client.write_data(path, data=data)
        return response["data"] if isinstance(response, dict) else None

    def list(self, path):
        response = self.client.list(path)
        return response["data"]["keys"] if response else []

    def _prepare_server(self):
        for mount, kind in (("root", "pki"), ("pki", "pki"), ("kv", "kv-v2"), ("db", "database")):
            self.write(f"sys/mounts/{mount}", type=kind)
        root = self.write("root/root/generate/internal", common_name="Root", key_type="ec", ttl="700h")
        (self.home / "trusted").write_text(root["certificate"])
        self.replace_ca()
        self.write("pki/roles/web", allow_any_name=True, key_type="ec", ttl="100h")
        self.database = self.postgresql.create_database()
        self.postgresql.psql("CREATE TABLE issued (role text)", self.database)
        user, _, password = self.postgresql.url("").removeprefix("postgres://").partition("@")[0].partition(":")
        url = self.postgresql.url(self.database, "{{username}}", "{{password}}") + "?sslmode=disable"
        self.write("db/config/pg", plugin_name="postgresql-database-plugin", allowed_roles="*", connection_url=url,
                   username=user, password=password)  # fmt: skip
        for role, ttl in (("long", "1h"), ("short", "12s")):
            create = f"{_CREATE}; INSERT INTO issued VALUES ('{role}')"
            self.write(f"db/roles/{role}", db_name="pg", creation_statements=[create], default_ttl=ttl, max_ttl="2h")
        self.postgresql.psql(f"CREATE ROLE {self.database}_app LOGIN")
        self.write("db/static-roles/app", db_name="pg", username=f"{self.database}_app", rotation_period="24h")
        self.write("sys/auth/approle", type="approle")
        self.write("sys/policies/acl/agent", policy='path "*" { capabilities = ["read", "update"] }')
        self.write("auth/approle/role/agent", token_policies="agent")
        (self.home / "role-id").write_text(self.client.read("auth/approle/role/agent/role-id")["data"]["role_id"])
        (self.home / "secret-id").write_text(self.write("auth/approle/role/agent/secret-id")["secret_id"])
        self.write("kv/data/round", data={"number": 0})

    def _write_config(self):
        # The command blocks while the file "hold" exists.
        command = "echo {} >>commands; while test -e hold; do sleep 0.1; done"
        templates = [
            {"destination": file, "contents": contents, "exec": {"command": [command.format(name)], "timeout": "5m"}}
            for name, files in self.applications.items()
            for file, contents in files.items()
        ]
        marker = '{{ with secret "kv/data/round" }}{{ .Data.data.number }}{{ end }}'
        config = {
            "vault": {"address": self.server.address, "namespace": self.namespace},
            "auto_auth": {"method": [LOGIN], "sink": [{"type": "file", "config": {"path": "token"}}]},
            "template_config": {"static_secret_render_interval": "1s"},
            "template": [
                *templates,
                {"destination": "round", "contents": marker, "command": ""},
            ],
        }
        (self.home / "agent.json").write_text(json.dumps(config))
        (self.home / "commands").touch()

    def replace_ca(self):
        """Make a new intermediate CA with the same name the default."""
        csr = self.write("pki/intermediate/generate/internal", common_name="CA", key_type="ec")["csr"]
        signed = self.write("root/root/sign-intermediate", csr=csr, ttl="500h", format="pem_bundle")
        imported = self.write("pki/intermediate/set-signed", certificate=signed["certificate"])
        self.write("pki/config/issuers", default=imported["imported_issuers"][0])

    def start(self):
        with (self.home / "log").open("ab") as log:
            self._process = subprocess.Popen(
                [*self.program, "agent", "-config=agent.json"],
                cwd=self.home, stdout=log, stderr=log, env=clean_environment(self.home),
            )  # fmt: skip

    def stop(self):
        (self.home / "hold").unlink(missing_ok=True)
        if self._process:
            self._process.terminate()
            self._process.wait()

    def read(self, file):
        return (self.home / file).read_text()

    def wait(self, condition):
        return until(condition, problem=lambda: self.read("log"), unless=lambda: self._process.poll() is not None)

    def settle(self):
        """Wait until the agent has written every file, and has then gone through its templates twice more."""
        files = [file for files in self.applications.values() for file in files]
        self.wait(lambda: all((self.home / file).exists() for file in files))
        for _ in range(2):
            self._round += 1
            self.write("kv/data/round", data={"number": self._round})
            self.wait(lambda: self.read("round") == str(self._round))

    def record(self, step):
        issued, commands = self._issued(), collections.Counter(self.read("commands").split())
        for name in self.applications:
            meaning, works = self._try(name)
            old_meaning, old_commands, old_issued = self._before.get(name, (None, 0, 0))
            self._before[name] = meaning, commands[name], issued[name]
            self.outcomes[step, name] = Outcome(
                works, meaning != old_meaning, commands[name] - old_commands, issued[name] - old_issued
            )

    def _issued(self):
        names = self.postgresql.psql("SELECT role FROM issued", self.database).split()
        for serial in self.list("pki/certs"):
            pem = self.client.read(f"pki/cert/{serial}")["data"]["certificate"]
            names.append(x509.load_pem_x509_certificate(pem.encode()).subject.rfc4514_string().removeprefix("CN="))
        return collections.Counter(names)

    def _try(self, name):
        """Read the files as their application would. Returns their meaning, and whether they work."""
        if f"{name}-ca" in self.applications[name]:
            return self.read(f"{name}-ca"), "BEGIN CERTIFICATE" in self.read(f"{name}-ca")
        texts = [self._decode(file) for file in sorted(path.name for path in self.home.glob(f"{name}.*"))]
        if f"{name}.login" in self.applications[name]:
            url = self.postgresql.url(self.database, *texts[0].split())
            return texts, self.postgresql.run("psql", url, "-XAtc", "SELECT 1", check=False) == "1\n"
        blocks = [match[0].strip() + "\n" for text in texts for match in _BLOCK.finditer(text)]
        return blocks, self._serves(blocks)

    def _decode(self, file):
        # Vault's writeToFile truncates its file and then fills it, each time that the template is evaluated.
        text = self.wait(lambda: self.read(file))
        return "\n".join(yaml.safe_load(text).values()) if file.endswith((".yaml", ".json")) else text

    def _serves(self, blocks):
        """Return whether OpenSSL loads the key, and verifies its certificate with the rendered CAs."""

        def openssl(*arguments, text):
            result = subprocess.run(
                [find("openssl"), *arguments], input=text, capture_output=True, text=True, cwd=self.home
            )
            return result.stdout if result.returncode == 0 else None

        certificates = [block for block in blocks if "CERTIFICATE" in block]
        (self.home / "untrusted").write_text("".join(certificates))
        key = openssl("pkey", "-pubout", text="".join(block for block in blocks if block not in certificates))
        leaf = next((pem for pem in certificates if key and openssl("x509", "-noout", "-pubkey", text=pem) == key), "")
        return bool(leaf and openssl("verify", "-CAfile", "trusted", "-untrusted", "untrusted", text=leaf))
