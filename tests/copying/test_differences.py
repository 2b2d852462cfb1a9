"""``operator copy`` lists what it cannot bring to the new server. ``tests/cli/moving`` covers logins and secrets."""

from contextlib import suppress
from itertools import count

import pytest
from caveau.cli.http.client import APIError, Client, response_data
from caveau.cli.http.settings import Settings
from caveau.cli.http.transport import parse_address
from caveau.copying.servers import NotCopied, ServerPair
from caveau.tests.support.peers import bao_server, caveau_server
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.peer, pytest.mark.slow]

NAMESPACES = count()
DENY = 'path "secret/*" { capabilities = ["deny"] }'


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    """An OpenBao server and a Caveau server, both with the raw storage endpoint."""
    file = tmp_path_factory.mktemp("config") / "raw.hcl"
    file.write_text("raw_storage_endpoint = true\n")
    with bao_server(f"-config={file}") as bao, caveau_server(f"-config={file}") as ours:
        yield bao, ours


@pytest.fixture
def connect(running, caveau, monkeypatch):
    """A function that returns clients for a new namespace on the old and the new server, and a function that copies."""

    def connect(*, to_bao=False):
        old, new = running[::-1] if to_bao else running
        name, clients = f"n{next(NAMESPACES)}", []
        for server in (old, new):
            root = Client(Settings(parse_address(server.address), token="root"))
            root.write(f"sys/namespaces/{name}", {})
            clients.append(root.with_settings(namespace=f"{name}/"))
        for variable, value in {"ADDR": new.address, "TOKEN": "root", "FROM_TOKEN": "root", "NAMESPACE": name}.items():
            monkeypatch.setenv(f"VAULT_{variable}", value)
        return *clients, lambda *arguments: caveau("operator", "copy", f"-from={old.address}", *arguments)

    return connect


def test_a_changed_approle_is_copied_again_to_openbao(connect):
    old, new, copy = connect(to_bao=True)
    old.write("sys/auth/approle", {"type": "approle"})
    for ttl in (60, 120):
        old.write("auth/approle/role/web", {"token_ttl": ttl})
        assert copy("auth/approle")[::2] == (0, "")
        assert response_data(new.read("auth/approle/role/web"))["token_ttl"] == ttl


def test_versions_beyond_a_lowered_limit_are_copied(connect):
    old, new, copy = connect()
    old.write("sys/mounts/kv", {"type": "kv", "options": {"version": "2"}})
    for number in range(1, 5):
        old.write("kv/data/a", {"data": {"n": number}})
    old.write("kv/metadata/a", {"max_versions": 2})
    assert copy("kv")[::2] == (0, "")
    assert response_data(new.read("kv/data/a", {"version": 1}))["data"] == {"n": 1}
    assert response_data(new.read("kv/metadata/a"))["max_versions"] == 2
    old.write("kv/data/a", {"data": {"n": 5}})
    result = copy("kv")
    assert (result.code, "can displace them: 1, 2, 3." in result.err) == (0, True)
    new.write("kv/destroy/a", {"versions": [1, 2, 3]})
    old.write("kv/data/a", {"data": {"n": 6}})
    assert copy("kv")[::2] == (0, "")


def test_transit_keys_that_have_diverged_are_listed(connect):
    old, new, copy = connect()
    old.write("sys/mounts/transit", {"type": "transit"})
    mac = {"type": "hmac", "key_size": 32}
    for name, settings in {"mac": mac, "same": mac, "soft": {}, "trimmed": {}}.items():
        old.write(f"transit/keys/{name}", settings)
    old.write("transit/keys/trimmed/rotate")
    assert copy("transit")[::2] == (0, "")
    old.write("transit/keys/mac/config", {"deletion_allowed": True})
    old.delete("transit/keys/mac")
    old.write("transit/keys/mac", mac)
    old.delete("transit/keys/soft/soft-delete")
    old.write("transit/keys/trimmed/config", {"min_decryption_version": 2, "min_encryption_version": 2})
    old.write("transit/keys/trimmed/trim", {"min_available_version": 2})
    result = copy("transit")
    listed = dict(line.partition("/keys/")[2].split(": ", 1) for line in result.err.splitlines()[2:])
    assert (result.code, listed.keys()) == (2, {"mac", "soft", "trimmed"})
    assert "soft-deleted" in listed["soft"]
    assert "trimmed only on the old server" in listed["trimmed"]
    trimmed = response_data(new.read("transit/keys/trimmed"))
    assert (trimmed["min_decryption_version"], trimmed["min_available_version"]) == (2, 0)


def test_a_locked_user_is_skipped(connect):
    old, new, copy = connect(to_bao=True)
    old.write("sys/auth/userpass", {"type": "userpass"})
    old.write("sys/auth/userpass/tune", {"user_lockout_config": {"lockout_threshold": "1"}})
    for name in ("ann", "ben"):
        old.write(f"auth/userpass/users/{name}", {"password": "pw"})
    with pytest.raises(APIError):
        old.write("auth/userpass/login/ann", {"password": "wrong"})
    result = copy("auth/userpass")
    assert (result.code, "users/ann: " in result.err, "locked out" in result.err) == (2, True, True)
    assert response_data(new.list("auth/userpass/users"))["keys"] == ["ben"]
    assert "it is more permissive" in copy("-allow-lost-restrictions", "auth/userpass").err
    assert new.read("auth/userpass/users/ann")


def test_the_seal_of_a_namespace_is_listed(connect):
    old, _, copy = connect()
    old.write("sys/namespaces/open", {})
    created = old.write("sys/namespaces/safe", {"seal": 'seal "shamir" {\n shares = 1\n threshold = 1\n}'})
    old.write("sys/namespaces/safe/unseal", {"key": response_data(created)["key_shares"][0]})
    result = copy()
    (problem,) = result.err.splitlines()[2:]
    assert (result.code, "sys/namespaces/safe/: on the new server, it has no seal of its own" in problem) == (2, True)


def test_a_policy_keeps_denying_an_entity_of_a_child_namespace(connect):
    old, new, copy = connect()
    old.write("sys/namespaces/team", {})
    id = response_data(old.write("team/identity/entity", {"name": "boss"}))["id"]
    rule = 'path "team/identity/entity/id/{}" {{ capabilities = ["deny"] }}'
    old.write("sys/policies/acl/desk", {"policy": rule.format(id)})
    assert copy()[::2] == (0, "")
    new_id = response_data(new.read("team/identity/entity/name/boss"))["id"]
    assert response_data(new.read("sys/policies/acl/desk"))["policy"] == rule.format(new_id)


def test_an_enforcement_for_a_type_that_only_a_child_has_stops_its_users(connect):
    old, new, copy = connect(to_bao=True)
    old.write("sys/namespaces/team", {})
    for prefix in ("", "team/"):
        old.write(f"{prefix}sys/auth/userpass", {"type": "userpass"})
    old.write("team/auth/userpass/users/ann", {"password": "pw"})
    method = response_data(old.write("identity/mfa/method/totp", {"issuer": "Home"}))["method_id"]
    old.write("identity/mfa/login-enforcement/all", {"mfa_method_ids": [method], "auth_method_types": ["userpass"]})
    old.delete("sys/auth/userpass")
    result = copy()
    assert (result.code, "login-enforcement/all does not apply to it there" in result.err) == (2, True)
    assert new.read("team/auth/userpass/users/ann") is None


@pytest.mark.parametrize("to_bao", [False, True])
@pytest.mark.parametrize("settings", [{}, {"type": "hmac", "key_size": 32}], ids=["aes", "hmac"])
def test_a_key_without_a_common_active_version_replaces_only_its_own_copy(connect, settings, to_bao):
    old, new, copy = connect(to_bao=to_bao)
    old.write("sys/mounts/transit", {"type": "transit"})
    old.write("transit/keys/copied", settings)
    assert copy("transit").code == 0
    for server in (old, new):
        server.write("transit/keys/namesake", settings)
    mac = response_data(new.write("transit/hmac/namesake", {"input": "YQ=="}))
    for name in ("copied", "namesake"):
        old.write(f"transit/keys/{name}/rotate")
        old.write(f"transit/keys/{name}/config", {"min_decryption_version": 2})
    result = copy("transit")
    assert response_data(new.write("transit/hmac/namesake", {"input": "YQ=="})) == mac
    assert (result.code, "keys/namesake: the key has different versions" in result.err) == (2, True)
    assert response_data(new.read("transit/keys/copied"))["latest_version"] == 2


@pytest.mark.parametrize("to_bao", [False, True])
def test_a_secret_without_a_common_version_keeps_its_versions(connect, to_bao):
    old, new, copy = connect(to_bao=to_bao)
    for server in (old, new):
        server.write("sys/mounts/kv", {"type": "kv", "options": {"version": "2"}})
        until(lambda server=server: _is_ready(server, "kv"))
    for number in (1, 2):
        new.write("kv/data/a", {"data": {"own": number}})
    new.write("kv/delete/a", {"versions": [1]})
    old.write("kv/metadata/a", {"max_versions": 2})
    for numbers in (range(1, 6), (), (6,)):
        for number in numbers:
            old.write("kv/data/a", {"data": {"n": number}})
        result = copy("kv")
        assert (result.code, "can displace them: 2" in result.err) == (0, True)
    new.write("kv/undelete/a", {"versions": [1]})
    versions = [response_data(new.read("kv/data/a", {"version": number}))["data"] for number in (1, 2, 6)]
    assert versions == [{"own": 1}, {"own": 2}, {"n": 6}]
    assert response_data(new.read("kv/metadata/a"))["max_versions"] == 2


def test_a_resumed_copy_keeps_only_the_new_servers_own_versions(connect, monkeypatch):
    old, new, copy = connect()
    for server in (old, new):
        server.write("sys/mounts/kv", {"type": "kv", "options": {"version": "2"}})
        until(lambda server=server: _is_ready(server, "kv"))
    old.write("kv/metadata/shared", {"max_versions": 3})
    for number in range(3):
        old.write("kv/data/shared", {"data": {"n": number}})
    assert copy("kv").code == 0
    old.write("kv/metadata/shared", {"max_versions": 2})
    old.write("kv/data/shared", {"data": {"n": 3}})
    new.write("kv/data/a", {"data": {"own": 1}})
    for number in range(12):
        old.write("kv/data/a", {"data": {"n": number}})
    send = ServerPair.send

    async def fail_halfway(self, path, data):
        if data.get("options") == {"cas": 6}:
            raise NotCopied("outage")
        return await send(self, path, data)

    with monkeypatch.context() as patch:
        patch.setattr(ServerPair, "send", fail_halfway)
        assert copy("kv").code == 2
    old.write("kv/data/a", {"data": {"n": 12}})
    result = copy("kv")
    assert (result.code, "can displace them: 1, 3." in result.err) == (0, True)
    assert response_data(new.read("kv/data/a", {"version": 1}))["data"] == {"own": 1}
    assert new.read("kv/data/shared", {"version": 2}) is None


def _is_ready(server, mount):
    """OpenBao rejects requests while it prepares a new KV v2 mount."""
    with suppress(APIError):
        return server.read(f"{mount}/config")
    return None


def test_an_external_group_that_loses_a_deny_rule_stops_the_whole_auth_method(connect):
    old, new, copy = connect()
    old.write("sys/auth/jwt", {"type": "jwt"})
    old.write("auth/jwt/role/web", {"role_type": "jwt", "user_claim": "sub", "bound_subject": "web"})
    old.write("sys/policies/acl/temps", {"policy": DENY})
    id = response_data(old.write("identity/group", {"name": "temps", "type": "external"}))["id"]
    old.write("identity/group", {"name": "parent", "policies": ["temps"], "member_group_ids": [id]})
    accessor = response_data(old.read("sys/auth"))["jwt/"]["accessor"]
    old.write("identity/group-alias", {"name": "temps", "mount_accessor": accessor, "canonical_id": id})
    result = copy("auth/jwt")
    assert (result.code, "for the members of 'temps'" in result.err) == (2, True)
    assert new.read("auth/jwt/role/web") is None
    assert "Set them up again" not in result.err
    assert copy()[::2] == copy("auth/jwt")[::2] == (0, "")


def test_a_deny_rule_for_another_entity_does_not_count(connect):
    old, new, copy = connect()
    old.write("sys/auth/approle", {"type": "approle"})
    old.write("auth/approle/role/desk", {"token_policies": "desk"})
    old_id, new_id = (response_data(each.write("identity/entity", {"name": "boss"}))["id"] for each in (old, new))
    rule = 'path "identity/entity/id/{}" {{ capabilities = ["deny"] }}'
    old.write("sys/policies/acl/desk", {"policy": rule.format(old_id)})
    other_id = response_data(new.write("identity/entity", {"name": "other"}))["id"]
    for id, is_copied in ((other_id, False), (new_id, True)):
        new.write("sys/policies/acl/desk", {"policy": rule.format(id)})
        assert copy("auth/approle").code == (0 if is_copied else 2)
        assert bool(new.read("auth/approle/role/desk")) == is_copied


@pytest.mark.parametrize(
    ("method", "limited_token", "is_copied"),
    [("totp", "VAULT_FROM_TOKEN", False), ("passkey", "VAULT_TOKEN", False), ("passkey", "VAULT_FROM_TOKEN", True)],
)
def test_an_unreadable_enforcement_of_a_parent_is_named(connect, monkeypatch, method, limited_token, is_copied):
    *parents, copy = connect(to_bao=True)
    for parent in parents:
        parent.write("sys/namespaces/team", {})
    old, new = (parent.with_settings(namespace=f"{parent.settings.namespace}team/") for parent in parents)
    for server in (parents[0], old):
        server.write("sys/auth/approle", {"type": "approle"})
    old.write("auth/approle/role/web", {"token_ttl": 60})
    if method == "totp":
        method = response_data(parents[0].write("identity/mfa/method/totp", {"issuer": "Home"}))["method_id"]
    enforcement = {"mfa_method_ids": [method], "auth_method_types": ["approle"]}
    parents[0].write("identity/mfa/login-enforcement/all", enforcement)
    limited = new if limited_token == "VAULT_TOKEN" else old
    rule = 'path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] }'
    limited.write("sys/policies/acl/admin", {"policy": rule})
    monkeypatch.setenv(
        limited_token, limited.write("auth/token/create", {"policies": ["admin"]})["auth"]["client_token"]
    )
    monkeypatch.setenv("VAULT_NAMESPACE", old.settings.namespace)
    assert f"the namespace {parents[0].settings.namespace} cannot be read" in copy("auth/approle").err
    assert bool(new.read("auth/approle/role/web")) == is_copied


def test_kv_version_1_is_not_copied_into_version_2(connect):
    old, new, copy = connect()
    old.write("sys/mounts/kv", {"type": "kv"})
    old.write("kv/data/app", {"data": {"a": "b"}})
    new.write("sys/mounts/kv", {"type": "kv-v2"})
    result = copy()
    assert (result.code, result.err.count("/kv")) == (2, 1)
    assert "it is KV version 1, but the new server has version 2 there" in result.err
    assert not new.list("kv/metadata")


def test_users_of_a_policy_with_a_denial_arrive_although_it_loses_a_capability(connect):
    old, new, copy = connect(to_bao=True)
    rules = f'{DENY}\npath "sys/*" {{\ncapabilities = ["read", "subscribe"]\nsubscribe_event_types = ["*"]\n}}'
    old.write("sys/policies/acl/staff", {"policy": rules})
    old.write("sys/auth/userpass", {"type": "userpass"})
    old.write("auth/userpass/users/ann", {"password": "secret", "token_policies": ["staff"]})
    result = copy()
    assert (result.code, "staff: it is copied without subscribe" in result.err) == (2, True)
    token = new.write("auth/userpass/login/ann", {"password": "secret"})["auth"]["client_token"]
    access = response_data(new.write("sys/capabilities", {"token": token, "paths": ["secret/a", "sys/mounts"]}))
    assert (access["secret/a"], access["sys/mounts"]) == (["deny"], ["read"])
