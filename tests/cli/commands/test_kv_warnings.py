"""The warnings of ``kv put``, ``kv patch`` and ``kv import`` about changes that can break an application."""

import re
import sys

import pytest
from caveau.tests.support.variable_names import DATABASE_PASSWORDS, ENCRYPTION_KEYS, HARMLESS

pytestmark = pytest.mark.peer

PATH = "secret/warnings"


@pytest.fixture(params=["put", "patch", "patch -method=rw", "import", "import -replace"])
def write(request, caveau, at_server):
    def run(**fields):
        arguments = [f"{name}={value}" for name, value in fields.items()]
        if request.param.startswith("import"):
            result = caveau("kv", *request.param.split(), "-raw", PATH, "-", stdin="\n".join(arguments))
        else:
            result = caveau("kv", *request.param.split(), PATH, *arguments)
        assert result.code == 0, result.err
        return result.err

    return run


def at_terminal(monkeypatch):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True, raising=False)


def test_only_changed_values_are_warned_about_and_only_at_a_terminal(caveau, write, monkeypatch):
    caveau("kv", "put", PATH, "DB_PASS=one", "APP_KEY=one", "ENCRYPTION_KEY=")
    assert write(DB_PASS="two", APP_KEY="two", ENCRYPTION_KEY="") == ""
    at_terminal(monkeypatch)
    assert write(DB_PASS="two", APP_KEY="two", ENCRYPTION_KEY="first", PG_PASS="first") == ""
    warnings = write(DB_PASS="three", APP_KEY="three", ENCRYPTION_KEY="first", PG_PASS="first")
    assert "Change DB_PASS in the database too" in warnings
    assert "Changing APP_KEY can make" in warnings
    assert "three" not in warnings
    assert caveau("kv", "get", "-field=APP_KEY", PATH).out.strip() == "three"


def test_the_names_of_real_projects_are_recognized(caveau, at_server, monkeypatch):
    names = DATABASE_PASSWORDS + ENCRYPTION_KEYS + HARMLESS
    caveau("kv", "put", PATH, *(f"{name}=old" for name in names))
    at_terminal(monkeypatch)
    warnings = caveau("kv", "patch", PATH, *(f"{name}=new" for name in names)).err
    assert re.findall("Change (.*) in the database", warnings) == [", ".join(sorted(DATABASE_PASSWORDS))]
    assert re.findall("Changing (.*) can make", warnings) == [", ".join(sorted(ENCRYPTION_KEYS))]


def test_removing_an_encryption_key_is_warned_about(caveau, at_server, monkeypatch):
    caveau("kv", "put", PATH, "DB_PASS=one", "APP_KEY=one", "USER=ann")
    at_terminal(monkeypatch)
    assert caveau("kv", "patch", "-remove-data=DB_PASS", PATH).err == ""
    assert "Changing APP_KEY can make" in caveau("kv", "patch", "-remove-data=APP_KEY", PATH).err


@pytest.mark.parametrize("command", ["put", "patch", "import -replace"])
def test_the_warning_does_not_use_up_a_token(caveau, at_server, monkeypatch, command):
    caveau("kv", "put", PATH, "DB_PASS=old")
    token = caveau("token", "create", "-use-limit=1", "-field=token").out.strip()
    at_terminal(monkeypatch)
    with monkeypatch.context() as patched:
        patched.setenv("VAULT_TOKEN", token)
        result = caveau(
            "kv", *command.split(), PATH, "-" if "import" in command else "DB_PASS=new", stdin="DB_PASS=new"
        )
    assert (result.code, result.err) == (0, "")
    assert caveau("kv", "get", "-field=DB_PASS", PATH).out.strip() == "new"
