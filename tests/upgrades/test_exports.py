"""Files that an earlier release has exported or applied."""

import json
import subprocess

import pytest
from caveau.tests.support.api import Api
from caveau.tests.support.peers import CAVEAU, caveau_server, clean_environment
from caveau.tests.support.released import V0_8, command
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow

PASSWORD = {"password": "secret"}


@pytest.fixture
def old(tmp_path):
    (tmp_path / "raw.hcl").write_text("raw_storage_endpoint = true\n")
    with caveau_server(f"-config={tmp_path}/raw.hcl") as server:
        yield Api(server)


@pytest.fixture
def new():
    with caveau_server() as server:
        yield Api(server)


@pytest.fixture
def run(tmp_path):
    def run(program, api, *arguments, token="root"):
        variables = {"VAULT_ADDR": api.server.address if api else "", "VAULT_TOKEN": token, "VAULT_FROM_TOKEN": "root"}
        return subprocess.run(
            [*program, *arguments], env=clean_environment(tmp_path) | variables, cwd=tmp_path, capture_output=True,
            stdin=subprocess.DEVNULL, text=True, check=False, timeout=120,
        )  # fmt: skip

    return run


def test_an_export_of_0_8_still_applies(old, new, run):
    old.write("sys/auth/approle", {"type": "approle"})
    old.write("secret/data/app", {"data": {"text": "@${a} $${b}"}})
    entity = old.write("identity/machine", {"name": "nas", "grants": {"secret/app": "reader"}}).data["entity_id"]
    old.write("identity/group", {"name": "a b/c", "member_entity_ids": [entity]})
    assert run(command(V0_8), old, "export", "-secrets", "files").returncode == 0
    assert run(CAVEAU, old, "plan", "-detailed-exitcode", "files").returncode == 0
    assert run(CAVEAU, new, "apply", "files").returncode == 0
    assert new.read("secret/data/app")["data"] == {"text": "@${a} $${b}"}
    members = new.read("identity/group/name/a b/c")["member_entity_ids"]
    assert members == [new.read("identity/entity/name/machine-nas")["id"]]


def test_a_reset_password_survives_an_upgrade_and_a_move(new, run, tmp_path):
    def apply(program, mount, name):
        objects = {f"sys/auth/{mount}": {"type": "userpass"}, f"auth/{mount}/users/{name}": PASSWORD}
        (tmp_path / "people.json").write_text(json.dumps(objects))
        assert run(program, new, "apply", "people.json").returncode == 0
        return new.call("POST", f"auth/{mount}/login/{name}", PASSWORD, "").ok

    assert apply(command(V0_8), "before", "ann")
    new.write("auth/before/users/ann", {"password": "reset"})
    assert not apply(CAVEAU, "before", "ann")
    new.write("sys/remount", {"from": "auth/before", "to": "auth/after"})
    until(lambda: new.call("GET", "auth/after/users/ann").ok)
    assert not apply(CAVEAU, "after", "ann")


def test_a_password_that_an_earlier_release_has_applied_is_replaced(new, run, tmp_path):
    for program, password in ((command(V0_8), "first"), (CAVEAU, "second")):
        objects = {"sys/auth/people": {"type": "userpass"}, "auth/people/users/ann": {"password": password}}
        (tmp_path / "people.json").write_text(json.dumps(objects))
        assert run(program, new, "apply", "people.json").returncode == 0
        assert new.call("POST", "auth/people/login/ann", {"password": password}, "").ok
