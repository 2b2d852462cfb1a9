"""``kv import`` and ``kv export``."""

import json
import shlex
import subprocess

import pytest
from caveau.tests.support.tools import require

pytestmark = pytest.mark.peer


@pytest.fixture(params=["1", "2"])
def path(request, caveau, at_server):
    """The path of a secret in a new KV mount of each version."""
    assert caveau("secrets", "enable", "-path=dotenv", f"-version={request.param}", "kv").code == 0
    yield "dotenv/app"
    caveau("secrets", "disable", "dotenv")


def test_an_import_keeps_other_fields_unless_it_replaces_the_secret(caveau, path, tmp_path):
    file = tmp_path / ".env"
    file.write_text("USER=ann\r\nPASSWORD='é $5'\r\n", "utf-16")
    assert caveau("kv", "import", path, str(file)).code == 0
    assert caveau("kv", "import", path, "-", stdin="USER=bob").code == 0
    assert caveau("kv", "export", path).out == "PASSWORD='é $5'\nUSER=bob\n"
    assert caveau("kv", "import", "-replace", path, "-", stdin="USER=cy").code == 0
    assert caveau("kv", "export", path).out == "USER=cy\n"


def test_the_raw_form_is_imported_and_exported_literally(caveau, path):
    assert caveau("kv", "import", "-raw", path, "-", stdin="A='pa$$' #1\n").code == 0
    assert caveau("kv", "get", "-field=A", path).out == "'pa$$' #1"
    assert caveau("kv", "export", "-raw", path).out == "A='pa$$' #1\n"


def test_a_comment_that_compose_keeps_is_imported_with_a_warning(caveau, path):
    result = caveau("kv", "import", path, "-", stdin="USER=ann # note\nPASSWORD= #hunter2")
    assert (result.code, "value of PASSWORD." in result.err, "hunter2" in result.err) == (0, True, False)
    assert caveau("kv", "get", "-field=PASSWORD", path).out == "#hunter2"


def test_an_exported_secret_is_imported_unchanged_after_it_was_deleted(caveau, path):
    key = 'it\'s "$HOME"\\\r\n'
    caveau("kv", "put", path, "-", stdin=json.dumps({"KEY": key, "PORT": 5432}))
    exported = caveau("kv", "export", path)
    assert "exported as JSON text: PORT" in exported.err
    caveau("kv", "delete", path)
    assert caveau("kv", "export", path)[:2] == (2, "")
    assert caveau("kv", "import", path, "-", stdin=exported.out).code == 0
    assert [caveau("kv", "get", f"-field={name}", path).out for name in ("KEY", "PORT")] == [key, "5432"]


def test_nothing_is_stored_or_printed_if_part_of_it_would_be_wrong(caveau, path):
    caveau("kv", "put", path, "A=1", "my name=2")
    passwords = [(f"A=2\nB={value}", "$ in B as a reference") for value in ("pa$SWORD", "$ecret", "!$Ecret")]
    for text, problem in (*passwords, ("# empty", "has no variables")):
        result = caveau("kv", "import", "-replace", path, "-", stdin=text)
        assert (result.code, problem in result.err) == (1, True)
    assert caveau("kv", "get", "-field=A", path).out == "1"
    result = caveau("kv", "export", path)
    assert (result.code, result.out, "rename 'my name'" in result.err) == (1, "", True)


def test_the_rest_of_a_file_with_unresolved_references_is_imported(caveau, path):
    text = "DATA=${HOME}/data\nDB=$DATA/db\nPORT=${PORT:-80}\nUSER=ann\n"
    result = caveau("kv", "import", path, "-", stdin=text)
    assert (result.code, "DATA, DB, PORT" in result.err) == (0, True)
    assert caveau("kv", "import", "-skip-unresolved", path, "-", stdin="PW=pa$sword\nUSER=ann").code == 0
    assert caveau("kv", "export", path).out == "USER=ann\n"


def test_a_replacement_does_not_delete_a_field_whose_line_is_skipped(caveau, path):
    caveau("kv", "put", path, "PW=only here")
    assert caveau("kv", "import", "-replace", path, "-", stdin="PW=$ecret\nUSER=ann").code == 1
    assert caveau("kv", "get", "-field=PW", path).out == "only here"


def test_a_kubernetes_secret_is_decoded(caveau, path):
    def import_(**sections):
        return caveau("kv", "import", path, "-", stdin=json.dumps({"apiVersion": "v1", "kind": "Secret", **sections}))

    assert "kubectl get secret" in caveau("kv", "import", path, "-", stdin="apiVersion: v1\nkind: Secret").err
    assert "looks like JSON" in import_(kind="List").err
    for value, problem in (("/w==", "is binary"), ("a!", "not base64"), (1, "to strings")):
        assert problem in import_(data={"C": value}).err
    assert import_(data={"A": "w6k=", "B": "YQ=="}, stringData={"B": "b"}).code == 0
    assert caveau("kv", "export", path).out == "A=é\nB=b\n"


@pytest.mark.parametrize(("name", "text"), [
    ("my app.env", "A='pa$s'\n"), (".env.production", "A='pa$s'\n"), ("a.yaml", "A: pa$s"), ("a.json", '{"A": "pa$s"}'),
    ("secret.yaml", "apiVersion: v1\nkind: Secret\ndata:\n  A: cGEkcw=="),
])  # fmt: skip
def test_a_sops_file_is_rejected_with_a_pipe_that_imports_it(caveau, path, tmp_path, monkeypatch, name, text):
    require("sops", "age-keygen")
    key = subprocess.check_output(["age-keygen"], text=True)
    monkeypatch.setenv("SOPS_AGE_KEY", key)
    recipient = subprocess.check_output(["age-keygen", "-y"], input=key, text=True).strip()
    (file := tmp_path / name).write_text(text)
    subprocess.run(["sops", "encrypt", "--age", recipient, "--in-place", file], check=True)
    result = caveau("kv", "import", "-mount=dotenv", "app", str(file))
    assert (result.code, caveau("kv", "export", path).out) == (1, "")
    decrypt, store = map(shlex.split, result.err.strip().splitlines()[-1].split("|"))
    caveau(*store[1:], stdin=subprocess.check_output(decrypt, text=True))
    assert caveau("kv", "export", path).out == "A='pa$s'\n"
    if name.endswith(".env"):
        decrypt, store = map(shlex.split, next(line for line in result.err.splitlines() if "|" in line).split("|"))
        caveau(*store[1:], stdin=subprocess.check_output(decrypt, text=True))
        received = subprocess.check_output(["sops", "exec-env", file, 'printf %s "$A"'], text=True)
        assert caveau("kv", "get", "-field=A", path).out == received
