"""A copy into a server from ``caveau setup`` neither changes its administrator's access nor gives it to others."""

import json
import re
import shutil

import pytest
from caveau.cli.http.client import Client, response_data
from caveau.cli.http.settings import Settings
from caveau.cli.http.transport import parse_address
from caveau.tests.clients.home_network import HomeServer
from caveau.tests.support.peers import caveau_server, free_port

pytestmark = pytest.mark.slow

KEPT = "it would change how the administrator logs in"
NARROW = {"policy": 'path "secret/*" { capabilities = ["read"] }'}
DENIAL = {"policy": 'path "sys/*" { capabilities = ["deny"] }'}
ENFORCEMENT = "identity/mfa/login-enforcement/all"


def read(client, path):
    return response_data(client.read(path))


def lines_by_path(output):
    return dict(line.strip().partition(": ")[::2] for line in output.splitlines() if line.startswith("  "))


@pytest.fixture
def old(tmp_path, monkeypatch):
    (config := tmp_path / "raw.hcl").write_text("raw_storage_endpoint = true\n")
    with caveau_server(f"-config={config}") as server:
        monkeypatch.setenv("VAULT_FROM_TOKEN", server.token)
        client = Client(Settings(parse_address(server.address), token=server.token))
        client.write("sys/auth/userpass", {"type": "userpass"})
        client.write("auth/userpass/users/bob", {"password": "old"})
        client.address = server.address
        yield client


@pytest.fixture(scope="module")
def set_up_once(tmp_path_factory):
    """A stopped server, its port, and its home directory, which has a copy named ``image`` next to it."""
    home, port = tmp_path_factory.mktemp("owner") / "machine", free_port()
    (server := HomeServer(home)).set_up("-name=127.0.0.1", f"-port={port}")
    shutil.copytree(home, home.with_name("image"))
    return server, port, home


@pytest.fixture
def new(set_up_once, monkeypatch):
    server, port, home = set_up_once
    shutil.rmtree(home)
    shutil.copytree(home.with_name("image"), home)
    with server.running():
        monkeypatch.setenv("VAULT_ADDR", f"https://127.0.0.1:{port}")
        monkeypatch.setenv("VAULT_CACERT", str(server.ca_file))
        monkeypatch.setenv("VAULT_TOKEN", server.admin().settings.token)
        yield server


@pytest.fixture
def copy(caveau, old, new):
    return lambda *flags: caveau("operator", "copy", f"-from={old.address}", *flags)


@pytest.mark.parametrize("token", ["admin", "another user"])
def test_nothing_of_the_old_servers_admin_replaces_the_new_one(old, new, copy, monkeypatch, token):
    old.write("sys/policies/acl/admin", NARROW)
    old.write("sys/policies/acl/denial", DENIAL)
    old.write("auth/userpass/users/admin", {"password": "old", "token_bound_cidrs": ["192.0.2.1"]})
    old.write("auth/userpass/users/ann", {"password": "old", "token_policies": ["admin"]})
    old.write("auth/userpass/login/bob", {"password": "old"})
    entity = response_data(old.write("identity/entity", {"name": "admin", "disabled": True}))["id"]
    old.write("identity/group", {"name": "guests", "policies": ["denial"], "member_entity_ids": [entity]})
    old.write("identity/group", {"name": "staff", "policies": ["admin"]})
    other = response_data(old.write("identity/entity", {"name": "other", "policies": ["denial"]}))["id"]
    accessor = read(old, "sys/auth/userpass")["accessor"]
    for owner, name in ((other, "admin"), (entity, "carl")):
        old.write("identity/entity-alias", {"name": name, "canonical_id": owner, "mount_accessor": accessor})
    paths = "sys/policies/acl/admin", "auth/userpass/users/admin", "identity/entity/name/admin"
    before = [read(new.admin(), path) for path in paths]
    if token == "another user":
        new.admin().write("sys/policies/acl/second", {"policy": before[0]["policy"]})
        new.admin().write("sys/auth/own", {"type": "userpass"})
        new.admin().write("auth/own/users/zoe", {"password": "new", "token_policies": ["second"]})
        old.write("sys/policies/acl/second", NARROW)
        login = new.admin().write("auth/own/login/zoe", {"password": "new"})
        monkeypatch.setenv("VAULT_TOKEN", login["auth"]["client_token"])

    result = copy()
    admin, listed = new.admin(), lines_by_path(result.err)
    assert (result.code, [read(admin, path) for path in paths]) == (2, before)
    assert [KEPT in listed[path] for path in (paths[0], paths[2])] == [True, True]
    assert {paths[1], "identity/group/name/guests"} <= listed.keys()
    assert "Delete" not in result.err
    admin.write("sys/policies/acl/after", NARROW)
    assert response_data(admin.list("auth/userpass/users"))["keys"] == ["admin", "bob"]
    assert not read(admin, "identity/group/name/staff")["policies"]

    assert "may be more permissive" in lines_by_path(copy("-allow-lost-restrictions").err)["auth/userpass/users/ann"]
    assert read(admin, "auth/userpass/users/ann")["token_policies"] == ["admin"]
    assert [read(new.admin(), path) for path in paths] == before


def test_a_policy_with_the_same_rules_is_assigned_and_nothing_is_listed(old, new, copy):
    old.write("sys/policies/acl/admin", {"policy": read(new.admin(), "sys/policies/acl/admin")["policy"]})
    old.write("auth/userpass/users/ann", {"password": "old", "token_policies": ["admin"]})
    result = copy()
    assert (result.code, "admin" in result.err, "userpass" in result.err) == (0, False, False)
    assert new.admin().write("auth/userpass/login/ann", {"password": "old"})["auth"]["policies"] == ["admin", "default"]


def test_an_enforcement_waits_until_the_administrator_has_a_second_factor(old, new, copy):
    method = response_data(old.write("identity/mfa/method/totp", {"method_name": "app", "issuer": "old"}))["method_id"]
    old.write(ENFORCEMENT, {"mfa_method_ids": [method], "auth_method_types": ["userpass"]})
    fields = json.loads(re.search("Its fields are (.*)", copy().err)[1])
    admin = new.admin()
    assert admin.settings.token
    assert admin.read("auth/userpass/users/bob") is None
    admin.write(ENFORCEMENT, fields)
    assert copy().code == 0
    assert admin.read("auth/userpass/users/bob")


def test_the_home_servers_ca_keeps_the_settings_that_the_old_server_never_set(old, new, copy):
    old.write("sys/mounts/pki", {"type": "pki"})
    old.write("pki/root/generate/internal", {"common_name": "Old", "key_type": "ec"})
    old.write("pki/roles/web", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
    serial = response_data(old.write("pki/issue/web", {"common_name": "a.lan"}))["serial_number"]
    old.write("pki/revoke", {"serial_number": serial})
    admin = new.admin()
    crl = admin.request("GET", re.search(r"revocations in (\S+),", copy().err)[1]).body
    assert bytes.fromhex(serial.replace(":", "")) in crl
    assert read(admin, "pki/config/auto-tidy")["enabled"]
    old.write("pki/config/auto-tidy", {"enabled": True, "tidy_cert_store": True, "safety_buffer": 7200})
    copy()
    assert read(admin, "pki/config/auto-tidy")["safety_buffer"] == 7200


def test_a_deleted_quota_is_listed_and_a_totp_key_needs_no_account_name(old, new, copy):
    old.write("sys/quotas/rate-limit/all", {"rate": 10000})
    old.write("sys/mounts/totp", {"type": "totp"})
    old.write("totp/keys/bare", {"key": "JBSWY3DPEHPK3PXP"})
    first = copy()
    assert (first.code, "quotas" in first.err) == (0, False)
    code = read(old, "totp/code/bare")["code"]
    assert response_data(new.admin().write("totp/code/bare", {"code": code}))["valid"]
    old.delete("sys/quotas/rate-limit/all")
    assert "sys/quotas/rate-limit/all" in lines_by_path(copy().err)
