"""``operator copy`` from a real OpenBao. ``docs/moving.md`` runs it with every kind of object that a server can
have.
"""

from datetime import UTC, datetime, timedelta
from http.client import HTTPConnection
from itertools import count

import pytest
from caveau.cli.http.client import Client, response_data
from caveau.cli.http.settings import Settings
from caveau.cli.http.transport import parse_address
from caveau.copying.servers import IdMap, ServerPair
from caveau.server.apply.api import ApiError
from caveau.tests.auth.directory import BASE, MANAGER, MANAGER_PASSWORD
from caveau.tests.support.peers import REFUSING_ADDRESS, bao_server, caveau_server
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding

from .mounts import copy_one_mount

NAMESPACES = count()


@pytest.fixture(scope="module")
def raw_storage_flag(tmp_path_factory):
    """A ``-config`` flag that enables the raw storage endpoint."""
    file = tmp_path_factory.mktemp("config") / "raw.hcl"
    file.write_text("raw_storage_endpoint = true\n")
    return f"-config={file}"


@pytest.fixture(scope="module")
def new_server(raw_storage_flag):
    with caveau_server(raw_storage_flag) as running:
        yield running


@pytest.fixture
def servers(server, new_server, monkeypatch):
    """The old and the new server, in an empty namespace."""
    name = f"copied-{next(NAMESPACES)}"
    clients = [
        Client(Settings(parse_address(instance.address), token=instance.token)) for instance in (server, new_server)
    ]
    for client in clients:
        client.write(f"sys/namespaces/{name}", {})
    for variable, value in (("ADDR", new_server.address), ("TOKEN", new_server.token), ("FROM_TOKEN", server.token),
                            ("NAMESPACE", name)):  # fmt: skip
        monkeypatch.setenv(f"VAULT_{variable}", value)
    return [client.with_settings(namespace=f"{name}/") for client in clients]


@pytest.fixture
def copy(caveau, server, servers):
    return lambda *mounts: caveau("operator", "copy", f"-from={server.address}", *mounts)


def read_data(client, path):
    return response_data(client.read(path))


UNREACHABLE_URL = f"http://{REFUSING_ADDRESS}"
SECRETS = {
    "aws/config/root": {"access_key": "a", "secret_key": "hidden"},
    "azure/config": {"tenant_id": "t", "client_id": "c", "client_secret": "hidden", "subscription_id": "s"},
    "ldap/config": {"url": f"ldap://{REFUSING_ADDRESS}", "binddn": "cn=a", "bindpass": "hidden"},
    "rabbitmq/config/connection": {
        "connection_uri": UNREACHABLE_URL,
        "username": "a",
        "password": "hidden",
        "verify_connection": False,
    },
    "consul/config/access": {"address": REFUSING_ADDRESS, "token": "hidden"},
    "nomad/config/access": {"address": UNREACHABLE_URL, "token": "hidden"},
    "kubernetes/config": {"kubernetes_host": UNREACHABLE_URL, "service_account_jwt": "hidden"},
    "database/config/shop": {
        "plugin_name": "mysql-database-plugin",
        "username": "a",
        "password": "hidden",
        "connection_url": f"{{{{username}}}}:{{{{password}}}}@tcp({REFUSING_ADDRESS})/",
        "verify_connection": False,
    },
    "auth/aws/config/client": {"access_key": "a", "secret_key": "hidden"},
    "auth/azure/config": {"tenant_id": "t", "resource": "r", "client_id": "c", "client_secret": "hidden"},
    "auth/kubernetes/config": {
        "kubernetes_host": UNREACHABLE_URL,
        "token_reviewer_jwt": "hidden",
        "disable_local_ca_jwt": True,
    },
    "auth/ldap/config": {"url": f"ldap://{REFUSING_ADDRESS}", "binddn": "cn=a", "bindpass": "hidden"},
    "auth/okta/config": {"org_name": "a", "api_token": "hidden", "base_url": REFUSING_ADDRESS},
    "auth/radius/config": {"host": "127.0.0.1", "secret": "hidden"},
}


def count_passwords(client, folder):
    """Count the raw storage entries below ``folder`` that contain the password "hidden"."""
    total = 0
    for name in response_data(client.list(folder)).get("keys") or ():
        path = f"{folder}/{name.rstrip('/')}"
        total += (
            count_passwords(client, path)
            if name.endswith("/")
            else "hidden" in str(read_data(client, path).get("value"))
        )
    return total


@pytest.mark.slow
def test_keys_and_passwords_of_another_caveau_are_copied(caveau, new_server, raw_storage_flag, monkeypatch):
    with caveau_server(raw_storage_flag) as old_server:
        old, new = (
            Client(Settings(parse_address(instance.address), token="root")) for instance in (old_server, new_server)
        )
        for path, settings in SECRETS.items():
            table, engine = path.split("/")[:2] if path.startswith("auth/") else ("mounts", path.partition("/")[0])
            old.write(f"sys/{table}/{engine}", {"type": engine})
            old.write(path, settings)
        for engine in ("pki", "ssh"):
            old.write(f"sys/mounts/{engine}", {"type": engine})
        root = response_data(old.write("pki/root/generate/internal", {"common_name": "Own", "key_type": "ec"}))
        old.write("pki/roles/web", {"allow_any_name": True})
        old.write("ssh/config/ca", {"key_type": "ed25519"})
        old.write("sys/auth/userpass", {"type": "userpass"})
        old.write("auth/userpass/users/ada", {"password": "pw"})
        for variable, value in (("ADDR", new_server.address), ("TOKEN", "root"), ("FROM_TOKEN", "root")):
            monkeypatch.setenv(f"VAULT_{variable}", value)
        copied = caveau("operator", "copy", f"-from={old_server.address}")
        assert (copied.code, copied.err) == (0, "")
        assert count_passwords(new, "sys/raw/namespaces") == len(SECRETS)
        assert read_data(new, "ssh/config/ca")["public_key"] == read_data(old, "ssh/config/ca")["public_key"]
    issued = response_data(new.write("pki/issue/web", {"common_name": "a.example", "ttl": "1h"}))
    assert issued["issuing_ca"] == root["certificate"]
    assert new.write("auth/userpass/login/ada", {"password": "pw"})["auth"]["client_token"]


@pytest.mark.peer
def test_versions_of_secrets_are_copied_once(copy, servers):
    old, new = servers
    old.write("sys/mounts/kv", {"type": "kv", "options": {"version": "2"}})
    old.write("kv/config", {"delete_version_after": "1h"})
    old.write("kv/data/a/b", {"data": {"n": 1}})
    old.write("kv/data/a/b", {"data": {"n": 2}})
    old.write("kv/delete/a/b", {"versions": [1]})
    first = copy("kv")
    assert (first.code, first.err) == (0, "")
    assert first.out.endswith("Success! Everything is copied.\n")
    assert read_data(new, "kv/data/a/b")["data"] == {"n": 2}
    versions = read_data(new, "kv/metadata/a/b")["versions"]
    assert versions["1"]["destroyed"]
    assert versions["2"]["deletion_time"] == ""  # otherwise the one-hour timer would restart
    assert read_data(new, "kv/config")["delete_version_after"] == "1h0m0s"
    assert copy("kv").out == "Success! Everything is copied.\n"
    old.write("kv/data/a/b", {"data": {"n": 3}})
    assert "/kv: 1 written\n" in copy("kv").out
    assert read_data(new, "kv/data/a/b")["data"] == {"n": 3}


@pytest.mark.peer
@pytest.mark.parametrize("version", ["1", "2"])
def test_a_secret_costs_the_new_server_a_single_request(copy, servers, monkeypatch, version):
    old, new = servers
    old.write("sys/mounts/kv", {"type": "kv", "options": {"version": version}})
    for name in ("a", "folder/b"):
        old.write(f"kv/data/{name}", {"data": {"n": 1}})
    sent, request = [], Client.request

    def record_request(client, method, path, **options):
        if client.settings.address == new.settings.address and "kv/" in path and not options.get("query"):
            sent.append((method, path))
        return request(client, method, path, **options)

    monkeypatch.setattr(Client, "request", record_request)
    assert copy("kv").code == 0
    assert {"/data/a", "/data/folder/b"} == {path[path.index("/data/") :] for _, path in sent if "/data/" in path}
    assert len([path for _, path in sent if not path.endswith(("kv/config", "kv/tune"))]) == 2
    assert read_data(new, "kv/data/folder/b")


@pytest.mark.peer
def test_connections_are_used_for_many_secrets(copy, servers, monkeypatch):
    """Each new connection would cost the new server a TLS handshake."""
    old, _ = servers
    old.write("sys/mounts/kv", {"type": "kv", "options": {"version": "1"}})
    for number in range(50):
        old.write(f"kv/{number}", {"n": number})
    ports, connect = [], HTTPConnection.connect

    def record_connection(connection):
        ports.append(connection.port)
        connect(connection)

    monkeypatch.setattr(HTTPConnection, "connect", record_connection)
    assert "/kv: 50 written\n" in copy("kv").out
    assert len(ports) < 40


@pytest.mark.peer
def test_settings_of_secrets_are_copied(copy, servers):
    old, new = servers
    old.write("sys/mounts/kv", {"type": "kv", "options": {"version": "2"}})
    settings = {"custom_metadata": {"a": "b"}, "max_versions": 3, "delete_version_after": "2h0m0s"}
    old.write("kv/metadata/empty", {"max_versions": 0})
    old.write("kv/metadata/x", settings)
    old.write("kv/data/x", {"data": {"n": 1}})
    assert copy("kv").code == 0
    metadata = read_data(new, "kv/metadata/x")
    assert {name: metadata[name] for name in settings} == settings
    assert metadata["versions"]["1"]["deletion_time"] == ""  # otherwise the two-hour timer would restart
    assert read_data(new, "kv/metadata/empty")["current_version"] == 0
    assert copy("kv").out == "Success! Everything is copied.\n"
    old.write("kv/metadata/x", {"max_versions": 4})
    assert copy("kv").code == 0
    assert read_data(new, "kv/metadata/x")["max_versions"] == 4


@pytest.mark.peer
def test_a_recreated_secret_is_reported_as_a_conflict(copy, servers):
    old, new = servers
    old.write("sys/mounts/kv", {"type": "kv", "options": {"version": "2"}})
    old.write("kv/data/x", {"data": {"password": "first-password"}})
    assert copy().code == 0
    old.delete("kv/metadata/x")
    old.write("kv/data/x", {"data": {"password": "second-password"}})
    again = copy()
    assert again.code == 2
    assert "/kv/metadata/x: it has different versions on the new server" in again.err
    assert "password" not in again.out + again.err
    new.delete("kv/metadata/x")
    assert copy().code == 0
    assert read_data(new, "kv/data/x")["data"] == {"password": "second-password"}


@pytest.mark.peer
def test_a_key_that_was_rotated_is_copied_again(copy, servers):
    old, new = servers
    old.write("sys/mounts/transit", {"type": "transit"})
    old.write("transit/keys/k")
    assert copy("transit").code == 0
    old.write("transit/keys/k/rotate")
    encrypted = response_data(old.write("transit/encrypt/k", {"plaintext": "aGk="}))
    assert copy("transit").code == 0
    assert response_data(new.write("transit/decrypt/k", encrypted)) == {"plaintext": "aGk="}
    assert not read_data(new, "transit/keys/k")["exportable"]


@pytest.mark.peer
def test_pki_and_ssh_restrictions_are_copied(copy, servers):
    old, new = servers
    for engine in ("pki", "ssh"):
        old.write(f"sys/mounts/{engine}", {"type": engine})
    for name in ("one", "two"):
        old.write("pki/root/generate/internal", {"common_name": name, "issuer_name": name, "key_type": "ec"})
    old.write("pki/issuer/two/revoke", {})
    old.write("pki/config/cluster", {"path": "https://a.example/v1/pki"})
    old.write("pki/roles/web", {"allow_any_name": True})
    old.write("pki/config/acme", {"enabled": True, "allowed_roles": "web", "default_directory_policy": "role:web"})
    old.write("ssh/roles/otp", {"key_type": "otp", "default_user": "ann", "cidr_list": "0.0.0.0/0"})
    old.write("ssh/config/zeroaddress", {"roles": "otp"})
    result = copy()
    assert (result.code, result.err) == (0, "")
    assert read_data(new, "pki/issuer/two")["revoked"]
    assert not read_data(new, "pki/issuer/one").get("revoked")
    assert read_data(new, "pki/config/acme")["allowed_roles"] == ["web"]
    assert read_data(new, "ssh/config/zeroaddress")["roles"] == ["otp"]


@pytest.mark.peer
def test_objects_that_the_new_server_rejects_are_reported(copy, servers):
    old, new = servers
    old.write("sys/mounts/a/b", {"type": "kv"})
    new.write("sys/mounts/a", {"type": "kv"})
    old.write("sys/mounts/old", {"type": "kv"})
    old.write("old/a", {"b": "c"})
    result = copy()
    assert result.code == 2
    assert "/a/\n\nNot copied:\n" in result.err  # after the mount that only the new server has
    assert "/a/b: path is already in use at a/\n" in result.err
    assert read_data(new, "old/a") == {"b": "c"}
    assert copy("nothing").err == "Error copying: the old server has no mount at nothing\n"


@pytest.mark.peer
def test_manual_steps_are_reported_after_an_interruption(copy, servers, monkeypatch):
    """The next run could not tell that the application still needs its new client ID."""

    async def gone(*_):
        raise ApiError("the server has gone", 0)

    old, _ = servers
    old.write("identity/oidc/client/app", {"redirect_uris": ["https://a.example"]})
    monkeypatch.setattr("caveau.copying.namespaces.copy_remaining", gone)
    result = copy()
    assert result.code == 2
    assert "identity/oidc/client/app: the new server assigned a new client_id" in result.err
    assert result.err.endswith("Error copying: the server has gone\n")


@pytest.mark.peer
def test_a_missing_permission_is_reported(copy, servers, monkeypatch):
    old, _ = servers
    old.write("sys/mounts/kv", {"type": "kv", "options": {"version": "1"}})
    old.write("kv/a", {"n": 1})
    old.write("kv/b", {"n": 1})
    everything = 'path "*" { capabilities = ["create", "read", "update", "list", "sudo"] }'
    old.write("sys/policies/acl/part", {"policy": f'{everything} path "kv/b" {{ capabilities = ["deny"] }}'})
    response = old.write("auth/token/create", {"policies": ["part"]})
    monkeypatch.setenv("VAULT_FROM_TOKEN", response["auth"]["client_token"])
    assert "/kv/b: permission denied\n" in copy("kv").err


@pytest.mark.peer
@pytest.mark.slow
def test_server_wide_settings_are_copied_and_the_rest_is_reported(caveau, monkeypatch, tmp_path):
    (tmp_path / "audit.hcl").write_text("unsafe_allow_api_audit_creation = true\n")
    with bao_server(f"-config={tmp_path}/audit.hcl") as old_server, caveau_server() as new_server:
        both = (old_server, new_server)
        old, new = (Client(Settings(parse_address(instance.address), token=instance.token)) for instance in both)
        for path, kind in (("mounts/transit", "transit"), ("auth/cert", "cert"), ("auth/userpass", "userpass")):
            old.write(f"sys/{path}", {"type": kind})
        written = {
            "sys/config/cors": {"allowed_origins": ["https://a.example"], "enabled": True},
            "sys/quotas/config": {"enable_rate_limit_response_headers": True},
            "sys/rotate/config": {"max_operations": 2_000_000},
            "identity/oidc/config": {"issuer": "https://a.example"},
            "transit/cache-config": {"size": 500},
        }
        for path, settings in written.items():
            old.write(path, settings)
        old.write("sys/config/ui/headers/X-Own", {"values": ["a"]})
        old.write("sys/config/auditing/request-headers/X-Own", {"hmac": True})
        old.write("sys/mounts/auth/userpass/tune", {"user_lockout_config": {"lockout_counter_reset_duration": "4m"}})
        old.write("transit/keys/h", {"type": "hmac", "key_size": 32})
        old.write("auth/cert/crls/revoked", {"crl": revocation_list()})
        old.write("identity/oidc/client/app", {"redirect_uris": ["https://a.example"]})
        old.write("sys/audit/log", {"type": "file", "options": {"file_path": "stdout"}})
        variables = {"ADDR": new_server.address, "TOKEN": new_server.token, "FROM_TOKEN": old_server.token}
        for name, value in variables.items():
            monkeypatch.setenv(f"VAULT_{name}", value)
        not_copied = ["auth/cert/crls/revoked", "sys/audit"]
        for expected_paths in (sorted([*not_copied, "identity/oidc/client/app"]), not_copied):
            result = caveau("operator", "copy", f"-from={old_server.address}")
            assert [line.partition(":")[0].strip() for line in result.err.splitlines()[2:]] == expected_paths
            assert result.code == 2
        assert result.out == ""  # the second time, nothing has changed
        for path, settings in written.items():
            actual = read_data(new, path)
            assert {name: actual[name] for name in settings} == settings
        assert read_data(new, "sys/config/ui/headers/X-Own")["value"] == "a"
        assert read_data(new, "sys/config/auditing/request-headers")["headers"]["x-own"] == {"hmac": True}
        assert read_data(new, "sys/mounts/auth/userpass/tune")["user_lockout_counter_reset_duration"] == 240


def revocation_list() -> str:
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "ca")])
    builder = x509.CertificateRevocationListBuilder().issuer_name(name).last_update(now).next_update(now + timedelta(1))
    return builder.sign(key, SHA256()).public_bytes(Encoding.PEM).decode()


def test_nested_ldap_roles_are_copied(new_server, ldap, monkeypatch):
    """This copies between two namespaces, because OpenBao no longer includes this engine."""
    root = Client(Settings(parse_address(new_server.address), token=new_server.token))
    old, new = (root.with_settings(namespace=f"{name}/") for name in ("directory-old", "directory-new"))
    for client in (old, new):
        root.write(f"sys/namespaces/{client.settings.namespace}", {})
        client.write("sys/mounts/ldap", {"type": "ldap"})
    secret = {"bindpass": MANAGER_PASSWORD}
    old.write("ldap/config", {"url": ldap.url, "binddn": MANAGER, **secret})
    ldif = "dn: uid={{.Username}}\nchangetype: delete"
    for path in ("role/web", "role/team/deep/web"):
        old.write(f"ldap/{path}", {"creation_ldif": ldif, "deletion_ldif": ldif})
    account = {"username": "one", "dn": f"uid=one,ou=services,{BASE}", "rotation_period": "1h"}
    old.write("ldap/static-role/team/app", {**account, "skip_import_rotation": True})

    async def raw(servers, path):
        return {"logical/1/config": {"LDAP": secret}}[path]

    monkeypatch.setattr(ServerPair, "read_raw", raw)
    servers = copy_one_mount(old, new, "ldap")
    assert [problem.partition(": ")[0] for problem in servers.problems] == [
        "directory-old/ldap/static-role/team/app"
    ]  # fmt: skip
    assert read_data(new, "ldap/role/team/deep/web") == read_data(old, "ldap/role/team/deep/web")
    new.write("ldap/static-role/team/app", {**account, "skip_import_rotation": True})  # which needs bindpass


@pytest.mark.peer
def test_roles_keep_settings_that_have_two_names(copy, servers):
    old, new = servers
    old.write("auth/token/roles/ci", {"period": "24h"})
    assert copy().code == 0
    assert read_data(new, "auth/token/roles/ci")["token_period"] == 86400


@pytest.mark.peer
def test_policies_that_need_their_version_are_copied(copy, servers):
    old, new = servers
    for cas, path in ((-1, "a"), (1, "b")):
        policy = f'path "{path}" {{ capabilities = ["deny"] }}'
        old.write("sys/policies/acl/strict", {"policy": policy, "cas_required": True, "cas": cas})
        assert copy().code == 0
        assert read_data(new, "sys/policies/acl/strict")["policy"] == policy


def test_ids_are_replaced_wherever_they_are():
    ids = IdMap()
    ids.add("auth_userpass_12345678", "auth_userpass_abcdefab")
    ids.add("058ba6d9-d2e2-6b2a-0557-04cf9e133ecf", "new")
    text = "{{identity.entity.aliases.auth_userpass_12345678.name}}/058ba6d9-d2e2-6b2a-0557-04cf9e133ecf/x"
    assert ids.translate(text) == "{{identity.entity.aliases.auth_userpass_abcdefab.name}}/new/x"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ((), "Set the address of the old server with -from."),
        (("-from=http://127.0.0.1:1",), "Set the token for the old server with VAULT_FROM_TOKEN or -from-token-file."),
        (("-from=https://127.0.0.1:8200", "-from-token-file=-"),
         "-from is the same as the address of the new server. Set VAULT_ADDR to the new server."),
    ],
)  # fmt: skip
def test_wrong_usage(caveau, arguments, message):
    result = caveau("operator", "copy", *arguments, stdin="token\n")
    assert (result.code, result.err) == (1, f"{message}\n")
