"""``caveau apply`` and ``caveau plan``, used interactively and in CI pipelines."""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import caveau as package
import pytest
from caveau.tests.support.peers import Server, bao_server, caveau_server

pytestmark = pytest.mark.peer

FILES = """
variables:
  team: web
sys/mounts/shop:
  type: kv-v2
sys/auth/userpass:
  type: userpass
auth/userpass/users/ann:
  password: correct-horse
  token_policies: ${team}
"""
SECRETS = "shop/db:\n    user: app\n    password: hunter2 ${not} a variable\n"
SECRET_VALUES = ("hunter2", "correct-horse")


@pytest.fixture(scope="module")
def server() -> Iterator[Server]:
    with caveau_server() as running:
        yield running


@pytest.fixture
def config_dir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A directory of configuration files, one of which is encrypted with SOPS."""
    key = tmp_path / "key.txt"
    subprocess.run(["age-keygen", "-o", key], check=True, capture_output=True)
    monkeypatch.setenv("SOPS_AGE_KEY_FILE", str(key))
    recipient = next(line.split()[-1] for line in key.read_text().splitlines() if "public key" in line)
    home = tmp_path / "files"
    home.mkdir()
    (home / "people.yaml").write_text(FILES)
    (home / "secrets.yaml").write_text(SECRETS)
    subprocess.run(["sops", "encrypt", "--age", recipient, "-i", home / "secrets.yaml"], check=True)
    assert "hunter2" not in (home / "secrets.yaml").read_text()
    return home


def test_a_directory_with_an_encrypted_file(caveau, at_server, config_dir):
    planned = caveau("plan", "-detailed-exitcode", str(config_dir))
    assert planned.code == 2
    assert "+ shop/db" in planned.out
    applied = caveau("apply", str(config_dir))
    assert (applied.code, applied.out.splitlines()[-1]) == (0, "4 created. 0 unchanged."), applied.err
    again = caveau("plan", "-detailed-exitcode", str(config_dir))
    assert (again.code, again.out) == (0, "No changes. 4 unchanged.\n")
    assert caveau("kv", "get", "-field=password", "shop/db").out == "hunter2 ${not} a variable"

    caveau("kv", "put", "shop/db", "user=eve")
    changed = caveau("plan", "-format=json", str(config_dir))
    assert json.loads(changed.out)["changes"] == [
        {"action": "update", "name": "shop/db", "fields": ["password", "user"]}
    ]
    other = caveau("apply", "-var=team=shop", str(config_dir))
    assert "~ auth/userpass/users/ann: token_policies" in other.out
    output = "".join(text for result in (planned, applied, again, changed, other) for text in (result.out, result.err))
    assert not any(secret in output for secret in SECRET_VALUES)


def test_server_warnings_are_printed(caveau, at_server, tmp_path):
    caveau("secrets", "enable", "-path=shop", "kv-v2")
    file = tmp_path / "a.yaml"
    file.write_text("""sys/policies/acl/wrong: {policy: 'path "shop/db" { capabilities = ["read"] }'}""")
    result = caveau("apply", str(file))
    assert result.code == 0
    assert 'sys/policies/acl/wrong: The rule for "shop/db" has no effect' in result.err


def test_deletions_need_confirmation_at_a_terminal(caveau, at_server, tmp_path):
    caveau("secrets", "enable", "-path=old", "kv-v2")
    caveau("kv", "put", "old/db", "a=b")
    caveau("policy", "write", "old", "-", stdin="")
    (tmp_path / "a.yaml").write_text("owns: [old]\nold/new: {a: b}")
    rejected = caveau("apply", str(tmp_path), typed="\n")
    assert (rejected.code, rejected.err) == (1, "Nothing was changed.\n")
    assert rejected.out.startswith(
        "- old/db\nThe configuration does not contain this object. Delete it, including all data? [y/N] "
    )
    assert caveau("kv", "get", "old/new").code == 2
    agreed = caveau("apply", str(tmp_path), typed="y\n")
    assert (agreed.code, agreed.out.splitlines()[-1]) == (0, "1 created, 1 deleted. 0 unchanged."), agreed.err
    caveau("kv", "put", "old/db", "a=b")
    assert caveau("apply", "-yes", str(tmp_path), typed="").out.startswith("- old/db\n1 deleted.")
    caveau("kv", "put", "old/db", "a=b")
    assert caveau("apply", str(tmp_path)).out.startswith("- old/db\n1 deleted.")  # no prompt without a terminal


def test_nothing_is_deleted_in_the_middle_of_a_checkout(caveau, at_server, tmp_path):
    caveau("secrets", "enable", "-path=old", "kv-v2")
    caveau("kv", "put", "old/kept", "a=b")
    (tmp_path / "a.yaml").write_text("owns: [old/kept, old]")
    (tmp_path / ".git").mkdir()
    (tmp_path / ".git" / "index.lock").write_text("")
    rejected = caveau("apply", str(tmp_path))
    assert (rejected.code, "a Git operation is in progress" in rejected.err) == (1, True)
    assert caveau("kv", "get", "-field=a", "old/kept").out.strip() == "b"
    assert caveau("apply", "-yes", str(tmp_path)).code == 0


def test_objects_that_files_can_recreate_are_deleted_without_a_prompt(caveau, at_server, tmp_path):
    caveau("secrets", "enable", "-path=certificates", "pki")
    caveau("write", "certificates/roles/old", "allow_any_name=true")
    (tmp_path / "a.yaml").write_text("owns: [certificates]")
    assert caveau("apply", str(tmp_path), typed="").out.startswith("- certificates/roles/old\n1 deleted.")


def test_an_export_omits_secrets_by_default(caveau, at_server, config_dir, tmp_path):
    caveau("apply", str(config_dir))
    caveau("secrets", "enable", "-path=plain", "kv")
    assert caveau("export", str(tmp_path / "plain")).code == 0
    assert "hunter2" not in "".join(path.read_text() for path in (tmp_path / "plain").rglob("*.yaml"))
    assert caveau("plan", str(tmp_path / "plain")).out.startswith("No changes.")
    again = caveau("export", str(tmp_path / "plain"))
    assert (again.code, "is not an empty directory" in again.err) == (1, True)

    assert caveau("export", "-secrets", str(tmp_path / "secret")).code == 0
    file = tmp_path / "secret" / "secrets" / "shop.yaml"
    assert "hunter2 $${not} a variable" in file.read_text()
    assert file.stat().st_mode & 0o777 == 0o600
    assert caveau("plan", str(tmp_path / "secret")).out.startswith("No changes.")


def test_an_export_can_encrypt_the_secrets(caveau, at_server, config_dir, tmp_path, monkeypatch):
    caveau("apply", str(config_dir))
    recipient = re.search("age1[0-9a-z]+", (tmp_path / "key.txt").read_text())
    monkeypatch.setenv("SOPS_AGE_RECIPIENTS", recipient[0])
    result = caveau("export", "-sops", str(tmp_path / "sealed"))
    assert result.code == 0, result.err
    assert "ENC[" in (tmp_path / "sealed" / "secrets" / "shop.yaml").read_text()
    assert caveau("plan", str(tmp_path / "sealed")).out.startswith("No changes.")


@pytest.mark.slow
def test_apply_and_export_work_with_openbao(caveau, monkeypatch, tmp_path):
    home = str(Path(package.__file__).parent / "docs" / "examples" / "home")
    with bao_server() as bao:
        monkeypatch.setenv("VAULT_ADDR", bao.address)
        monkeypatch.setenv("VAULT_TOKEN", bao.token)
        applied = caveau("apply", home)
        assert applied.code == 0, applied.err
        assert caveau("plan", home).out.startswith("No changes.")
        assert caveau("export", "-secrets", str(tmp_path / "bao")).code == 0
        assert caveau("plan", str(tmp_path / "bao")).out.startswith("No changes.")
    assert "family/shared/wifi" in (tmp_path / "bao" / "secrets" / "family.yaml").read_text()


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("shop/db: {a: b", "a.yaml:2: did not find expected ',' or '}'"),
        ("shop/db:\n  a: b\n  a: c", "a.yaml:3: duplicate key a"),
        ("\nshop: {a: b}", "a.yaml:2: shop must be the API path of an object, or one of owns, tests, variables"),
        ("shop/db: [a, b]", "a.yaml:1: shop/db must be a mapping of fields"),
        (
            "shop/db: {pin: '@hunter2'}",
            "a.yaml:1: pin starts with @, so it refers to a file, but that file cannot be read: No such "
            "file or directory. "
            "For a literal @, start the value with \\@",
        ),
        ("shop/db: {a: '${team}'}", "the variable team has no value"),
        ("nowhere/db: {a: b}", "nothing is mounted at nowhere/. Add sys/mounts/nowhere to the files"),
        ("sys/policies/acl/x: {policy: 'path'}", "! sys/policies/acl/x (a.yaml:1): "),
        ("shop/a: {b: '${shop/c.d}'}\nshop/c: {d: '${shop/a.b}'}", "circular reference between these objects"),
    ],
)
def test_errors_report_the_location_and_the_fix(caveau, at_server, tmp_path, text, message):
    caveau("secrets", "enable", "-path=shop", "kv-v2")
    (tmp_path / "a.yaml").write_text(text)
    result = caveau("apply", str(tmp_path / "a.yaml"))
    assert result.code in (1, 2)
    assert message in result.err
    assert "hunter2" not in result.err


def test_files_that_are_not_read_are_reported(caveau, at_server, tmp_path):
    directory = tmp_path / "files"
    directory.mkdir()
    assert "no configuration file was read" in caveau("plan", str(directory)).err
    (directory / "upper.HCL").write_text('"sys/mounts/upper" { type = "kv" }')
    result = caveau("apply", str(directory))
    assert result.code == 1
    assert "rename it to upper.hcl" in result.err
    assert "+ sys/mounts/upper" in caveau("plan", str(directory / "upper.HCL")).out

    (directory / "lower.yaml").write_text("sys/policies/acl/lower: {policy: '@policy.HCL'}")
    (directory / "policy.HCL").write_text('path "a" { capabilities = ["read"] }')
    result = caveau("plan", str(directory))
    assert result.code == 0
    assert "upper" not in result.out
    assert "upper.HCL is ignored" in result.err
    assert "policy.HCL" not in result.err
