"""``operator copy`` neither lifts a restriction nor destroys data on the new server."""

import subprocess

import pytest
from caveau.tests.support.api import Api
from caveau.tests.support.peers import CAVEAU, caveau_server, clean_environment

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


def test_a_partial_copy_skips_only_the_users_who_would_lose_a_restriction(old, new, run):
    old.policy("reader", {"secret/*": ["read"]})
    entities = {name: old.log_in(name)["entity_id"] for name in ("ann", "ben")}
    old.write(f"identity/entity/id/{entities['ben']}", {"policies": ["reader"]})
    new.write("secret/data/own", {"data": {"a": "b"}})
    copy = ("operator", "copy", f"-from={old.server.address}", "auth/userpass", "secret")
    assert run(CAVEAU, new, *copy).returncode == 0  # neither an entity nor data of its own is a problem
    assert new.call("POST", "auth/userpass/login/ben", PASSWORD, "").ok

    old.write(f"identity/entity/id/{old.log_in('eve')['entity_id']}", {"disabled": True})
    run(CAVEAU, new, *copy)
    assert not new.call("POST", "auth/userpass/login/eve", PASSWORD, "").ok


def test_a_second_copy_fails_only_for_other_content(old, new, run):
    copy = ("operator", "copy", f"-from={old.server.address}", "secret")
    for api in (old, new):
        api.write("secret/data/a", {"data": {"value": "same"}})
    assert run(CAVEAU, new, *copy).returncode == 0
    for api in (old, new):
        api.write("secret/data/a", {"data": {"value": api.server.address}})
    assert run(CAVEAU, new, *copy).returncode == 2


def test_a_copy_destroys_no_namesake_and_still_updates_an_outdated_copy(old, new, run):
    copy = ("operator", "copy", f"-from={old.server.address}", "secret", "transit")

    def supersede(name):
        """Leave the old server with no version that the new one has."""
        old.write(f"transit/keys/{name}/rotate")
        old.write(f"transit/keys/{name}/config", {"min_decryption_version": 2})
        old.write(f"secret/metadata/{name}", {"max_versions": 1})
        old.write(f"secret/data/{name}", {"data": {"value": "second"}})

    def create(api, name):
        api.write(f"transit/keys/{name}")
        api.write(f"secret/data/{name}", {"data": {"value": api.server.address}})

    old.write("sys/mounts/transit", {"type": "transit"})
    create(old, "copied")
    assert run(CAVEAU, new, *copy).returncode == 0
    supersede("copied")
    assert run(CAVEAU, new, *copy).returncode == 0
    assert new.read("secret/data/copied")["data"] == {"value": "second"}
    assert new.read("transit/keys/copied")["latest_version"] == 2

    for api in (old, new):
        create(api, "namesake")
    ciphertext = new.write("transit/encrypt/namesake", {"plaintext": "YQ=="}).data
    supersede("namesake")
    run(CAVEAU, new, *copy)
    decrypted = new.call("POST", "transit/decrypt/namesake", ciphertext)
    for reply in (decrypted, new.call("GET", "secret/data/namesake?version=1")):
        assert reply.ok


def test_an_ldap_group_that_would_lose_a_deny_rule_stops_the_whole_auth_method(old, new, run):
    for name, capability in {"staff": "read", "temps": "deny"}.items():
        old.policy(name, {"secret/*": [capability]})
    for mount, groups in {"open": ["staff"], "limited": ["staff", "temps"]}.items():
        old.write(f"sys/auth/{mount}", {"type": "ldap"})
        for name in groups:
            old.write(f"auth/{mount}/groups/{name}", {"policies": name})
    copy = ("operator", "copy", f"-from={old.server.address}")
    assert run(CAVEAU, new, *copy, "auth/open").returncode == 0
    run(CAVEAU, new, *copy, "auth/limited")
    staff = new.call("GET", "auth/limited/groups/staff")
    assert not staff.ok  # A member of both groups would get only this one's policy.


def test_a_copy_still_succeeds_next_to_the_new_servers_own_ca_and_settings(old, new, run):
    for api in (old, new):
        api.write("sys/mounts/pki", {"type": "pki"})
        api.write("pki/root/generate/internal", {"common_name": "Root", "key_type": "ec"})
    old.write("auth/token/roles/ci", {})
    new.write("auth/token/roles/ci", {"token_num_uses": 5})
    result = run(CAVEAU, new, "operator", "copy", f"-from={old.server.address}")
    assert (result.returncode, "Success! Everything is copied." in result.stdout) == (0, True)
    assert new.call("GET", "pki/cert/ca").data["certificate"] == old.call("GET", "pki/cert/ca").data["certificate"]


def test_a_token_for_one_pki_mount_can_copy_it(old, new, run):
    writable = ["create", "read", "update", "list"]
    readable = {path: ["read", "list"] for path in ("sys/auth", "sys/internal/*", "identity/*")}
    new.policy("mover", {"pki/*": writable, "sys/mounts*": writable} | readable)
    token = new.token("mover")
    old.write("sys/mounts/pki", {"type": "pki"})
    for name in ("first", "second"):
        old.write("pki/root/generate/internal", {"common_name": name, "issuer_name": name, "key_type": "ec"})
        old.write("pki/config/issuers", {"default": name})
        result = run(CAVEAU, new, "operator", "copy", f"-from={old.server.address}", "pki", token=token)
        assert result.returncode == 0, result.stderr
        assert new.read("pki/issuer/default")["issuer_name"] == name
        assert ("own TLS certificate" in result.stderr) == (name == "second")
