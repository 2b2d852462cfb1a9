"""Changes to ``export``, ``apply`` and ``operator copy``. The commands of each release run against current servers."""

from __future__ import annotations

import json
import subprocess
from base64 import b64decode, b64encode
from contextlib import nullcontext

import pytest
from caveau.tests.support.peers import CAVEAU, caveau_server, clean_environment
from caveau.tests.support.released import V0_8, V0_9, command
from caveau.tests.support.waiting import until

from .comparison import Api, compared_with

pytestmark = [pytest.mark.heavy, pytest.mark.slow]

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


@compared_with(V0_8)
def test_a_partial_copy_skips_only_the_users_who_would_lose_a_restriction(release, old, new, run):
    old.policy("reader", {"secret/*": ["read"]})
    entities = {name: old.log_in(name)["entity_id"] for name in ("ann", "ben")}
    old.write(f"identity/entity/id/{entities['ben']}", {"policies": ["reader"]})
    new.write("secret/data/own", {"data": {"a": "b"}})
    copy = ("operator", "copy", f"-from={old.server.address}", "auth/userpass", "secret")
    assert run(release.command, new, *copy).returncode == 0  # neither an entity nor data of its own is a problem
    assert new.call("POST", "auth/userpass/login/ben", PASSWORD, "").ok

    old.write(f"identity/entity/id/{old.log_in('eve')['entity_id']}", {"disabled": True})
    run(release.command, new, *copy)
    login = new.call("POST", "auth/userpass/login/eve", PASSWORD, "")
    with release.fixed():
        assert not login.ok


@compared_with(V0_8)
def test_a_second_copy_fails_only_for_other_content(release, old, new, run):
    copy = ("operator", "copy", f"-from={old.server.address}", "secret")
    for api in (old, new):
        api.write("secret/data/a", {"data": {"value": "same"}})
    assert run(release.command, new, *copy).returncode == 0
    for api in (old, new):
        api.write("secret/data/a", {"data": {"value": api.server.address}})
    result = run(release.command, new, *copy)
    with release.fixed():
        assert result.returncode == 2


@compared_with(V0_8)
def test_a_policy_test_includes_the_entity_of_an_approle(release, run, tmp_path):
    def check(secret):
        alias = {
            "name": "${auth/approle/role/ci/role-id.role_id}",
            "canonical_id": "${identity/entity/name/ci.id}",
            "mount_accessor": "${sys/auth/approle.accessor}",
        }
        objects = {
            "sys/mounts/shop": {"type": "kv-v2"},
            "sys/auth/approle": {"type": "approle"},
            "auth/approle/role/ci": {},
            "identity/entity/name/ci": {},
            "identity/entity-alias": [alias],
            "sys/grants/entity/name/ci": {"grants": {"shop/db": "reader"}},
            "tests": {"auth/approle/role/ci": {"cannot": {"read": secret}}},
        }
        (tmp_path / "ci.json").write_text(json.dumps(objects))
        return run(release.command, None, "policy", "test", "ci.json").returncode

    assert check("shop/other") == 0
    code = check("shop/db")
    with release.fixed():
        assert code == 1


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


def test_a_reset_password_survives_an_upgrade_a_move_and_a_downgrade(new, run, tmp_path):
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
    assert not apply(command(V0_8), "after", "ann")


def test_a_password_that_an_earlier_release_has_applied_is_replaced(new, run, tmp_path):
    for program, password in ((CAVEAU, "first"), (command(V0_8), "second"), (CAVEAU, "first")):
        objects = {"sys/auth/people": {"type": "userpass"}, "auth/people/users/ann": {"password": password}}
        (tmp_path / "people.json").write_text(json.dumps(objects))
        assert run(program, new, "apply", "people.json").returncode == 0
        assert new.call("POST", "auth/people/login/ann", {"password": password}, "").ok


@compared_with(V0_8)
def test_a_copy_destroys_no_namesake_and_still_updates_an_outdated_copy(release, old, new, run):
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
    assert run(release.command, new, *copy).returncode == 0
    supersede("copied")
    assert run(release.command, new, *copy).returncode == 0
    assert new.read("secret/data/copied")["data"] == {"value": "second"}
    assert new.read("transit/keys/copied")["latest_version"] == 2

    for api in (old, new):
        create(api, "namesake")
    ciphertext = new.write("transit/encrypt/namesake", {"plaintext": "YQ=="}).data
    supersede("namesake")
    run(release.command, new, *copy)
    decrypted = new.call("POST", "transit/decrypt/namesake", ciphertext)
    for reply in (decrypted, new.call("GET", "secret/data/namesake?version=1")):
        with release.fixed():
            assert reply.ok


@compared_with(V0_8)
def test_an_ldap_group_that_would_lose_a_deny_rule_stops_the_whole_auth_method(release, old, new, run):
    for name, capability in {"staff": "read", "temps": "deny"}.items():
        old.policy(name, {"secret/*": [capability]})
    for mount, groups in {"open": ["staff"], "limited": ["staff", "temps"]}.items():
        old.write(f"sys/auth/{mount}", {"type": "ldap"})
        for name in groups:
            old.write(f"auth/{mount}/groups/{name}", {"policies": name})
    copy = ("operator", "copy", f"-from={old.server.address}")
    assert run(release.command, new, *copy, "auth/open").returncode == 0
    run(release.command, new, *copy, "auth/limited")
    staff = new.call("GET", "auth/limited/groups/staff")
    with release.fixed():
        assert not staff.ok  # A member of both groups would get only this one's policy.


@compared_with(V0_9)
def test_a_backup_of_an_ml_dsa_key_is_not_restored_as_a_cmac_key(release, api):
    api.write("sys/mounts/transit", {"type": "transit"})
    api.write("transit/keys/mac", {"type": "aes256-cmac", "exportable": True, "allow_plaintext_backup": True})
    backup = api.call("GET", "transit/backup/mac").data["backup"]
    assert api.call("POST", "transit/restore/same", {"backup": backup}).ok
    # OpenBao stores the seed and the public key of mldsa-65 under the same type number.
    signing_key = b64decode(backup).replace(b'"public_key":""', b'"public_key":"cHVibGlj"')
    restored = api.call("POST", "transit/restore/other", {"backup": b64encode(signing_key).decode()})
    with release.fixed():
        assert restored.status == 400


@compared_with(V0_9)
def test_a_copy_still_succeeds_next_to_the_new_servers_own_ca_and_settings(release, old, new, run):
    for api in (old, new):
        api.write("sys/mounts/pki", {"type": "pki"})
        api.write("pki/root/generate/internal", {"common_name": "Root", "key_type": "ec"})
    old.write("auth/token/roles/ci", {})
    new.write("auth/token/roles/ci", {"token_num_uses": 5})
    result = run(release.command, new, "operator", "copy", f"-from={old.server.address}")
    assert (result.returncode, "Success! Everything is copied." in result.stdout) == (0, True)
    assert new.call("GET", "pki/cert/ca").data["certificate"] == old.call("GET", "pki/cert/ca").data["certificate"]


@compared_with(V0_9)
def test_a_token_for_one_pki_mount_can_copy_it(release, old, new, run):
    writable = ["create", "read", "update", "list"]
    readable = {path: ["read", "list"] for path in ("sys/auth", "sys/internal/*", "identity/*")}
    new.policy("mover", {"pki/*": writable, "sys/mounts*": writable} | readable)
    token = new.token("mover")
    old.write("sys/mounts/pki", {"type": "pki"})
    for name in ("first", "second"):
        old.write("pki/root/generate/internal", {"common_name": name, "issuer_name": name, "key_type": "ec"})
        old.write("pki/config/issuers", {"default": name})
        result = run(release.command, new, "operator", "copy", f"-from={old.server.address}", "pki", token=token)
        assert result.returncode == 0, result.stderr
        assert new.read("pki/issuer/default")["issuer_name"] == name
        with release.fixed() if name == "second" else nullcontext():
            assert ("own TLS certificate" in result.stderr) == (name == "second")
