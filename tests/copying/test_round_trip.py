"""Migrates a real Vault 2 to Caveau, and from there to a new Vault, a new OpenBao, and back to the old Vault.

Existing tokens, passwords and ciphertexts must keep working.
"""

from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from caveau.cli.http.client import APIError, Client, response_data
from caveau.cli.http.settings import Settings
from caveau.cli.http.transport import parse_address
from caveau.tests.support.peers import CAVEAU, REFUSING_ADDRESS, bao_server, server_at, vault_server
from caveau.tests.support.tools import find
from caveau.tests.support.waiting import until

from ..cli.conftest import Runner

pytestmark = [
    pytest.mark.peer,
    pytest.mark.slow,
]

LISTENER = """
listener "tcp" {
  address = "127.0.0.1:$PORT"
  tls_disable = true
}
api_addr = "http://127.0.0.1:$PORT"
cluster_addr = "http://127.0.0.1:8201"  # only announced: there is no other node
disable_mlock = true
raw_storage_endpoint = true
"""
OLD = LISTENER + 'storage "raft" {\n  path = "$HOME"\n  node_id = "old"\n  performance_multiplier = 1\n}\n'
NEW = LISTENER + 'storage "sqlite" {\n  path = "$HOME/store"\n}\n'
SECRET = "secret/data/shop/db"
IAM = {"auth_type": "iam", "bound_iam_principal_arn": "arn:aws:iam::111122223333:role/a"}
VAULT_ONLY_AUTH = {
    "auth/aws/config/client": {"access_key": "a", "secret_key": "hidden"},
    "auth/aws/role/web": {**IAM, "resolve_aws_unique_ids": False},
    "auth/gcp/role/web": {"type": "gce", "bound_projects": "shop", "bound_labels": "a:b"},
    "auth/gcp/role/people": {"type": "iam", "bound_service_accounts": "a@example.com", "allow_gce_inference": False},
    "auth/ldap/config": {"url": f"ldap://{REFUSING_ADDRESS}", "binddn": "cn=a", "bindpass": "hidden"},
    "auth/radius/config": {"host": "127.0.0.1", "secret": "hidden", "unregistered_user_policies": "app"},
}
"""Auth methods that OpenBao has only as plugins. Nobody connects to anything."""
SEED_DATA = {
    "sys/policies/acl/app": {"policy": 'path "secret/*" { capabilities = ["read"] }'},
    "sys/mounts/secret": {"type": "kv", "options": {"version": "2"}},
    "sys/mounts/old": {"type": "generic"},
    "old/a": {"b": "c"},
    "sys/mounts/transit": {"type": "transit"},
    "transit/keys/app": {},
    "transit/keys/mac": {"type": "hmac", "key_size": 32},
    "sys/mounts/pki": {"type": "pki"},
    "pki/roles/web": {"allow_any_name": True, "ttl": "1h"},
    "sys/mounts/ssh": {"type": "ssh"},
    "ssh/config/ca": {"generate_signing_key": True, "key_type": "ed25519"},
    "sys/mounts/totp": {"type": "totp"},
    "totp/keys/ann": {"key": "GEZDGNBVGY3TQOJQ", "issuer": "Shop", "account_name": "ann", "period": 30_000_000},
    "sys/mounts/rabbitmq": {"type": "rabbitmq"},
    "rabbitmq/roles/shop": {"vhosts": '{"/": {"read": ".*"}}'},
    "sys/auth/userpass": {"type": "userpass"},
    "sys/mounts/auth/userpass/tune": {"user_lockout_config": {"lockout_threshold": "7"}},
    "auth/userpass/users/ann": {"password": "correct-horse", "token_policies": "app"},
    "sys/auth/approle": {"type": "approle"},
    "auth/approle/role/web": {"token_policies": "app"},
    "auth/approle/role/web/role-id": {"role_id": "web"},
    "auth/approle/role/web/custom-secret-id": {"secret_id": "secret-of-web"},
    "identity/oidc/scope/groups": {"template": '{"groups": {{identity.entity.groups.names}}}'},
    **{f"sys/{path.partition('/')[0]}/{path.split('/')[1]}": {"type": path.split("/")[1]} for path in VAULT_ONLY_AUTH},
    **VAULT_ONLY_AUTH,
}  # fmt: skip


def make_client(address: str, token: str) -> Client:
    return Client(Settings(parse_address(address), token=token))


def unseal(server: Client, key: str) -> None:
    server.write("sys/unseal", {"key": key})
    until(lambda: not request_fails(server, "auth/token/lookup-self"))


def request_fails(server: Client, path: str) -> bool:
    """Return whether reading ``path`` fails with an API error."""
    try:
        server.read(path)
    except APIError:
        return True
    return False


def client_results(server: Client, ciphertext: str) -> dict[str, Any]:
    """Use the server as existing clients would, with this ciphertext and a password, and return the results."""

    def call(path: str, data: dict[str, Any] | None = None) -> dict[str, Any]:
        return response_data(server.write(path, data) if data else server.read(path))

    login = server.write("auth/userpass/login/ann", {"password": "correct-horse"})
    assert login is not None
    return {
        "secret": call(SECRET)["data"],
        "earlier version": response_data(server.read(SECRET, {"version": 1}))["data"],
        "plaintext": call("transit/decrypt/app", {"ciphertext": ciphertext})["plaintext"],
        "HMAC": call("transit/hmac/mac", {"input": "aGk="})["hmac"],
        "authority": call("pki/issue/web", {"common_name": "a.example"})["issuing_ca"],
        "SSH authority": call("ssh/config/ca")["public_key"].strip(),
        "code": call("totp/code/ann")["code"],
        "permissions": call("rabbitmq/roles/shop")["vhosts"],
        "policies": login["auth"]["token_policies"],
        "lockout": call("sys/mounts/auth/userpass/tune")["user_lockout_threshold"],
        "scope": call("identity/oidc/scope/groups")["template"],
    }


def test_vault_to_caveau_to_vault_and_openbao_and_back(
    caveau: Runner, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    home, new_home, snapshot = tmp_path / "old", tmp_path / "new", tmp_path / "old.snap"
    home.mkdir()
    new_home.mkdir()
    with ExitStack() as stack:
        first = stack.enter_context(server_at(home, [find("vault")], OLD))
        init = make_client(first.address, "").request_data(
            "PUT", "sys/init", body={"secret_shares": 1, "secret_threshold": 1}
        )
        key, root = init["keys"][0], init["root_token"]
        old = make_client(first.address, root)
        unseal(old, key)
        for path, data in SEED_DATA.items():
            old.write(path, data)
        old.write(SECRET, {"data": {"password": "first"}})
        old.write(SECRET, {"data": {"password": "second"}})
        old.write("pki/root/generate/internal", {"common_name": "Own", "key_type": "ec"})
        token = old.request_data("PUT", "auth/token/create", body={"policies": ["app"]})["auth"]["client_token"]
        ciphertext = response_data(old.write("transit/encrypt/app", {"plaintext": "aGk="}))["ciphertext"]
        before = client_results(old, ciphertext)

        snapshot.write_bytes(old.request("GET", "sys/storage/raft/snapshot").body)
        (tmp_path / "keys").write_text(key)
        (tmp_path / "new.hcl").write_text(NEW.replace("$HOME", str(new_home)).replace("$PORT", "8200"))
        adopted = caveau(
            "operator", "adopt", f"-config={tmp_path}/new.hcl", f"-keys-file={tmp_path}/keys", str(snapshot)
        )
        assert (adopted.code, adopted.err) == (0, "")
        second = stack.enter_context(server_at(new_home, CAVEAU, NEW))
        caveau_client = make_client(second.address, root)
        unseal(caveau_client, key)
        assert client_results(caveau_client, ciphertext) == before
        assert response_data(make_client(second.address, token).read(SECRET))["data"] == before["secret"]
        caveau_client.write("auth/approle/login", {"role_id": "web", "secret_id": "secret-of-web"})
        caveau_client.write(SECRET, {"data": {"password": "third"}})
        expected = before | {"secret": {"password": "third"}}

        monkeypatch.setenv("VAULT_FROM_TOKEN", root)
        others = [stack.enter_context(start()) for start in (vault_server, bao_server)]
        for server in (*others, replace(first, token=root)):
            monkeypatch.setenv("VAULT_ADDR", server.address)
            monkeypatch.setenv("VAULT_TOKEN", server.token)
            copied = caveau("operator", "copy", f"-from={second.address}")
            missing = ("aws", "gcp", "ldap", "radius") if server is others[1] else ()
            problems = [f"  auth/{name}: plugin not found in the catalog: {name}" for name in missing]
            assert [line for line in copied.err.splitlines() if line.startswith("  ")] == problems
            target = make_client(server.address, server.token)
            assert client_results(target, ciphertext) == expected
            target.write("auth/approle/role/web/custom-secret-id", {"secret_id": "another-secret-of-web"})
            target.write("auth/approle/login", {"role_id": "web", "secret_id": "another-secret-of-web"})
            assert missing or all(response_data(target.read(path)) for path in VAULT_ONLY_AUTH)
            assert missing or not response_data(target.read("auth/gcp/role/people"))["allow_gce_inference"]
        assert response_data(make_client(first.address, token).read(SECRET))["data"] == expected["secret"]
