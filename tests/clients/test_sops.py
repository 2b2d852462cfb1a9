"""The real ``sops`` with transit keys, against Caveau and also against OpenBao to validate the tests."""

import json
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import hvac
import pytest
import yaml
from caveau.tests.support.peers import Server, caveau_server, clean_environment

pytestmark = [pytest.mark.peer, pytest.mark.slow]

SECRET = "hunter2-and-more"
FILES = {
    "app.yaml": f"user: app\npassword: {SECRET}\nports:\n    - 8200\n    - 8201\nenabled: true\n",
    "app.json": json.dumps({"user": "app", "password": SECRET, "nested": {"list": [1, 2.5, None, True]}}, indent="\t"),
    "app.env": f"USER=app\nPASSWORD={SECRET}\nEMPTY=\n",
    "app.ini": f"[database]\nuser     = app\npassword = {SECRET}\n",
}
ENCRYPTS = 'path "{mount}/encrypt/team" {{ capabilities = ["update"] }}'
DECRYPTS = ENCRYPTS + ' path "{mount}/decrypt/team" {{ capabilities = ["update"] }}'


@dataclass
class Sops:
    """Runs ``sops`` in a directory with a given token."""

    server: Server
    client: hvac.Client
    mount: str
    folder: Path
    token: str
    settings: dict[str, str] = field(default_factory=dict)

    @property
    def uri(self) -> str:
        return f"{self.server.address}/v1/{self.mount}/keys/team"

    def run(self, *words: str, token: str | None = None) -> subprocess.CompletedProcess[str]:
        vault = {"VAULT_ADDR": self.server.address, "VAULT_TOKEN": self.token if token is None else token}
        return subprocess.run(
            ["sops", *words],
            cwd=self.folder, env=clean_environment(self.folder) | vault | self.settings,
            capture_output=True, text=True, timeout=60, check=False,
        )  # fmt: skip

    def run_expecting_failure(self, *words: str, token: str | None = None) -> str:
        """Run ``sops``, assert that it fails, and return its stderr without line breaks and borders."""
        result = self.run(*words, token=token)
        assert result.returncode != 0
        assert SECRET not in result.stdout
        return " ".join(result.stderr.replace("|", " ").split())

    def __call__(self, *words: str, token: str | None = None) -> str:
        result = self.run(*words, token=token)
        assert result.returncode == 0, (words, result.stderr)
        return result.stdout

    def write(self, name: str, text: str) -> str:
        (self.folder / name).write_text(text)
        return name

    def read(self, name: str) -> str:
        return (self.folder / name).read_text()

    def create_token(self, name: str, policy: str) -> str:
        """Create a policy and return a token that has it."""
        self.client.sys.create_or_update_policy(f"{self.mount}-{name}", policy.format(mount=self.mount))
        token: str = self.client.auth.token.create(policies=[f"{self.mount}-{name}"], display_name=name)["auth"][
            "client_token"
        ]
        return token


def _set_up_sops(server: Server, directory: Path, mount: str) -> Iterator[Sops]:
    """Mount a transit engine with the key ``team`` and yield a ``sops`` runner for it."""
    client = hvac.Client(url=server.address, token=server.token)
    client.sys.enable_secrets_engine("transit", mount)
    client.secrets.transit.create_key("team", mount_point=mount)
    yield Sops(server, client, mount, directory, server.token)
    client.adapter.close()


@pytest.fixture
def sops(dev_server: Server, tmp_path: Path, name: str) -> Iterator[Sops]:
    yield from _set_up_sops(dev_server, tmp_path, f"sops-{name}")


@pytest.fixture
def age(tmp_path: Path) -> tuple[str, Path]:
    """The public key of an age recipient, and the file with its identity."""
    identity = tmp_path / "age.key"
    subprocess.run(["age-keygen", "-o", identity], check=True, capture_output=True, timeout=120)
    public = next(line for line in identity.read_text().splitlines() if "public key" in line).rpartition(" ")[2]
    return public, identity


@pytest.mark.parametrize("name_", FILES)
def test_files_of_every_format(sops: Sops, name_: str) -> None:
    """Encryption hides the values but not the keys, and decryption restores the original file."""
    sops.write(name_, FILES[name_])
    sops("encrypt", "--hc-vault-transit", sops.uri, "--in-place", name_)
    encrypted = sops.read(name_)
    assert SECRET not in encrypted
    assert "password" in encrypted.lower()
    assert "vault:v1:" in encrypted
    plain = sops("decrypt", name_)
    if name_ == "app.json":
        assert json.loads(plain) == json.loads(FILES[name_])
    else:
        assert plain == FILES[name_]


def test_a_file_is_edited(sops: Sops) -> None:
    sops.write("app.yaml", FILES["app.yaml"])
    sops("encrypt", "--hc-vault-transit", sops.uri, "--in-place", "app.yaml")
    editor = sops.folder / "editor"
    editor.write_text('#!/bin/sh\nsed -i s/hunter2/changed/ "$1"\n')
    editor.chmod(0o700)
    sops.settings["EDITOR"] = str(editor)
    sops("edit", "app.yaml")
    assert yaml.safe_load(sops("decrypt", "app.yaml"))["password"] == "changed-and-more"
    sops("set", "app.yaml", '["user"]', '"other"')
    assert sops("decrypt", "--extract", '["user"]', "app.yaml") == "other"


def test_keys_are_rotated(sops: Sops) -> None:
    """sops rotates the file's data key. Rotating the transit key leaves existing files unchanged."""
    sops.write("app.yaml", FILES["app.yaml"])
    sops("encrypt", "--hc-vault-transit", sops.uri, "--in-place", "app.yaml")
    before = sops.read("app.yaml")
    sops.client.secrets.transit.rotate_key("team", mount_point=sops.mount)
    assert sops("decrypt", "app.yaml") == FILES["app.yaml"]
    sops("rotate", "--in-place", "app.yaml")
    after = yaml.safe_load(sops.read("app.yaml"))
    assert after["sops"]["hc_vault"][0]["enc"].startswith("vault:v2:")
    assert after["password"] != yaml.safe_load(before)["password"]
    assert sops("decrypt", "app.yaml") == FILES["app.yaml"]
    sops.client.secrets.transit.update_key_configuration("team", mount_point=sops.mount, min_decryption_version=2)
    assert sops("decrypt", "app.yaml") == FILES["app.yaml"]
    sops.write("app.yaml", before)
    assert "disallowed by policy (too old)" in sops.run_expecting_failure("decrypt", "app.yaml")


def test_creation_rules_select_fields_and_recipients(sops: Sops, age: tuple[str, Path]) -> None:
    """Encrypt only the values of a Kubernetes secret, and encrypt one directory for an age recipient too."""
    recipient, identity = age
    rules = {
        "creation_rules": [
            {"path_regex": r"shared/.*", "hc_vault_transit_uri": sops.uri, "age": recipient},
            {"path_regex": r".*\.yaml", "hc_vault_transit_uri": sops.uri, "encrypted_regex": "^(data|stringData)$"},
        ]
    }
    sops.write(".sops.yaml", yaml.safe_dump(rules))
    manifest = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "stringData": {"password": SECRET}}
    sops.write("secret.yaml", yaml.safe_dump(manifest))
    sops("encrypt", "-i", "secret.yaml")
    encrypted = yaml.safe_load(sops.read("secret.yaml"))
    assert encrypted["metadata"] == {"name": "db"}
    assert encrypted["stringData"]["password"].startswith("ENC[AES256_GCM,")
    assert yaml.safe_load(sops("decrypt", "secret.yaml")) == manifest
    (sops.folder / "shared").mkdir()
    sops.write("shared/app.env", FILES["app.env"])
    sops("encrypt", "-i", "shared/app.env")
    # Decrypted with transit, because no age identity is configured.
    assert sops("decrypt", "shared/app.env") == FILES["app.env"]
    sops.run_expecting_failure("decrypt", "shared/app.env", token="none")
    sops.settings["SOPS_AGE_KEY_FILE"] = str(identity)
    assert sops("decrypt", "shared/app.env", token="none") == FILES["app.env"]


def test_recipients_are_added_and_removed(sops: Sops, age: tuple[str, Path]) -> None:
    recipient, identity = age
    sops.settings["SOPS_AGE_KEY_FILE"] = str(identity)
    sops.write(".sops.yaml", yaml.safe_dump({"creation_rules": [{"age": recipient}]}))
    sops.write("app.yaml", FILES["app.yaml"])
    sops("encrypt", "-i", "app.yaml")
    assert "vault:v1:" not in sops.read("app.yaml")
    sops.write(".sops.yaml", yaml.safe_dump({"creation_rules": [{"age": recipient, "hc_vault_transit_uri": sops.uri}]}))
    sops("updatekeys", "--yes", "app.yaml")
    assert "vault:v1:" in sops.read("app.yaml")
    sops.write(".sops.yaml", yaml.safe_dump({"creation_rules": [{"hc_vault_transit_uri": sops.uri}]}))
    sops("updatekeys", "--yes", "app.yaml")
    sops.run_expecting_failure("decrypt", "app.yaml", token="none")
    del sops.settings["SOPS_AGE_KEY_FILE"]
    assert sops("decrypt", "app.yaml") == FILES["app.yaml"]


def test_two_of_two_groups(sops: Sops, age: tuple[str, Path]) -> None:
    """With a threshold it takes both the server and the identity to decrypt."""
    recipient, identity = age
    groups = [{"hc_vault": [sops.uri]}, {"age": [recipient]}]
    rules = {"creation_rules": [{"shamir_threshold": 2, "key_groups": groups}]}
    sops.write(".sops.yaml", yaml.safe_dump(rules))
    sops.write("app.yaml", FILES["app.yaml"])
    sops("encrypt", "-i", "app.yaml")
    sops.run_expecting_failure("decrypt", "app.yaml")
    sops.settings["SOPS_AGE_KEY_FILE"] = str(identity)
    sops.run_expecting_failure("decrypt", "app.yaml", token="none")
    assert sops("decrypt", "app.yaml") == FILES["app.yaml"]


def test_a_policy_decides_who_decrypts(sops: Sops) -> None:
    """One token may encrypt and decrypt, and another only encrypt. A revoked token can no longer decrypt."""
    reader, writer = sops.create_token("reader", DECRYPTS), sops.create_token("writer", ENCRYPTS)
    sops.write("app.yaml", FILES["app.yaml"])
    sops("encrypt", "--hc-vault-transit", sops.uri, "--in-place", "app.yaml", token=writer)
    assert "permission denied" in sops.run_expecting_failure("decrypt", "app.yaml", token=writer)
    assert sops("decrypt", "app.yaml", token=reader) == FILES["app.yaml"]
    sops.client.auth.token.revoke(reader)
    assert "permission denied" in sops.run_expecting_failure("decrypt", "app.yaml", token=reader)
    assert sops("decrypt", "app.yaml", token=sops.create_token("next", DECRYPTS)) == FILES["app.yaml"]


def test_every_decryption_is_in_the_audit_log(tmp_path: Path) -> None:
    log = tmp_path / "audit.log"
    with caveau_server() as server:
        for sops in _set_up_sops(server, tmp_path, "sops"):
            sops.client.sys.enable_audit_device("file", options={"file_path": str(log)})
            reader = sops.create_token("reader", DECRYPTS)
            sops.write("app.yaml", FILES["app.yaml"])
            sops("encrypt", "--hc-vault-transit", sops.uri, "--in-place", "app.yaml", token=reader)
            for _ in range(3):
                sops("decrypt", "app.yaml", token=reader)
            sops.client.auth.token.revoke(reader)
            sops.run_expecting_failure("decrypt", "app.yaml", token=reader)
            entries = [json.loads(line) for line in log.read_text().splitlines()]
            requests = [e for e in entries if e["type"] == "request" and e["request"]["path"] == "sops/decrypt/team"]
            responses = [e for e in entries if e["type"] == "response" and e["request"]["path"] == "sops/decrypt/team"]
            assert [e["auth"]["display_name"] for e in requests if not e.get("error")] == ["token-reader"] * 3
            assert len([e for e in requests + responses if e.get("error")]) >= 1  # of the revoked token
            data_key = responses[0]["response"]["data"]["plaintext"]
            assert data_key.startswith("hmac-sha256:")
            assert yaml.safe_load(sops.read("app.yaml"))["sops"]["hc_vault"][0]["enc"] not in log.read_text()
