"""HashiCorp's own plugins give the same answers in Caveau as in Vault 2.0.1."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import subprocess
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from uuid import uuid4

import jwt
import ldap3
import pytest
from caveau.tests.auth.directory import BASE, MANAGER, MANAGER_PASSWORD, directory
from caveau.tests.differential.compare import Answer, differences
from caveau.tests.peers import VAULT, caveau_server, vault_server
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

pytestmark = [
    pytest.mark.long,  # to build the plugins takes minutes
    pytest.mark.peer,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(not Path(VAULT).exists(), reason="vault is not installed"),
    pytest.mark.skipif(not shutil.which("go"), reason="go is not installed"),
]

PLUGINS = (
    "vault-plugin-auth-jwt@v0.26.1",
    "vault-plugin-secrets-openldap@v0.17.0",
    "vault-plugin-secrets-terraform@v0.13.0",
)
SERVICES = f"ou=services,{BASE}"
ACCOUNT = """dn: uid={{.Username}},%s
objectClass: account
objectClass: simpleSecurityObject
uid: {{.Username}}
userPassword: {{.Password}}"""
KEY = ec.generate_private_key(ec.SECP256R1())


@pytest.fixture(scope="module")
def addresses(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[str]]:
    """A Caveau and a Vault that have all plugins."""
    folder = tmp_path_factory.mktemp("plugins")
    for plugin in PLUGINS:
        name, _, version = plugin.partition("@")
        module = f"github.com/hashicorp/{name}/cmd/{name}@{version}"
        subprocess.run(["go", "install", module], env=os.environ | {"GOBIN": str(folder)}, check=True)
    flag = f"-dev-plugin-dir={folder}"
    with caveau_server(flag) as ours, vault_server(flag) as theirs:
        yield [ours.address, theirs.address]


def ask(address: str, method: str, path: str, body: Any = None, token: str = "root") -> Answer:
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"{address}/v1/{path}", data, {"X-Vault-Token": token}, method=method)
    try:
        with urllib.request.urlopen(request, timeout=60) as answer:
            return Answer(answer.status, {name.lower(): text for name, text in answer.headers.items()}, answer.read())
    except urllib.error.HTTPError as error:
        return Answer(error.code, {name.lower(): text for name, text in error.headers.items()}, error.read())


class Both:
    """Sends each request to both servers, and compares their answers."""

    def __init__(self, addresses: list[str]) -> None:
        self._addresses = addresses
        self.different: list[str] = []

    def __call__(self, method: str, path: str, body: Any = None, *tokens: str) -> list[Any]:
        """The JSON of both answers. ``path`` and ``body`` may have ``...`` in place of what is different for each."""
        answers = [
            ask(address, method, path, body, *(tokens[number : number + 1]))
            for number, address in enumerate(self._addresses)
        ]
        self.different += [f"{method} {path}: {each}" for each in differences(*answers)]
        return [json.loads(each.body or b"null") for each in answers]


def test_logins_with_json_web_tokens(addresses: list[str]) -> None:
    both = Both(addresses)
    pem = KEY.public_key().public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)

    def login(**claims: Any) -> list[Any]:
        now = int(time.time())
        given = {"iss": "me", "sub": "ann", "aud": "app", "iat": now, "exp": now + 300, **claims}
        return both("POST", "auth/people/login", {"role": "app", "jwt": jwt.encode(given, KEY, "ES256")}, "", "")

    both("POST", "sys/auth/people", {"type": "vault-plugin-auth-jwt"})
    both("PUT", "auth/people/config", {"jwt_validation_pubkeys": pem.decode(), "bound_issuer": "me"})
    both("GET", "auth/people/config")
    role = {"role_type": "jwt", "bound_audiences": "app", "user_claim": "sub", "groups_claim": "groups"}
    both("PUT", "auth/people/role/app", {**role, "token_policies": "app", "claim_mappings": {"team": "team"}})
    both("PUT", "auth/people/role/bad", {"role_type": "jwt"})
    for path in ("role/app", "role/none", "none"):
        both("GET", f"auth/people/{path}")
    both("LIST", "auth/people/role")
    for wrong in ({"aud": "x"}, {"iss": "x"}, {"exp": 1}):
        login(**wrong)
    tokens = [each["auth"]["client_token"] for each in login(team="red", groups=["a"])]
    both("GET", "auth/token/lookup-self", None, *tokens)
    renewed = both("POST", "auth/token/renew-self", {}, *tokens)
    assert [each["auth"]["orphan"] for each in renewed] == [True, False]  # Vault forgets it if the method is a plugin
    both.different.pop()
    both("DELETE", "sys/auth/people")
    assert both.different == []


@contextlib.contextmanager
def terraform_cloud() -> Iterator[tuple[str, dict[str, str]]]:
    """The part of Terraform Cloud's API that is about the tokens of users. Yields its address, and the tokens."""
    tokens: dict[str, str] = {}

    class Handler(BaseHTTPRequestHandler):
        def _answer(self, status: int, body: Any = None) -> None:
            self.send_response(status)
            self.send_header("Content-Type", "application/vnd.api+json")
            self.send_header("TFP-API-Version", "2.6")
            self.end_headers()
            self.wfile.write(b"" if body is None else json.dumps(body).encode())

        def _is_allowed(self) -> bool:
            if self.headers["Authorization"] == "Bearer of-the-root-user":
                return True
            self._answer(401, {"errors": [{"status": "401", "title": "unauthorized"}]})
            return False

        def do_GET(self) -> None:
            self._answer(204 if self.path == "/api/v2/ping" else 404)

        def do_POST(self) -> None:
            given = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["data"]
            if not self._is_allowed():
                return
            if self.path != "/api/v2/users/user-1/authentication-tokens":
                self._answer(404, {"errors": [{"status": "404", "title": "not found"}]})
                return
            id_ = str(uuid4())
            tokens[id_] = str(uuid4())
            attributes = {"token": tokens[id_], "description": given.get("attributes", {}).get("description", "")}
            self._answer(201, {"data": {"id": id_, "type": "authentication-tokens", "attributes": attributes}})

        def do_DELETE(self) -> None:
            if self._is_allowed():
                found = tokens.pop(self.path.removeprefix("/api/v2/authentication-tokens/"), None)
                self._answer(404 if found is None else 204)

        def log_message(self, *_: Any) -> None:
            """Print nothing."""

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield f"http://127.0.0.1:{server.server_port}", tokens
    server.shutdown()
    server.server_close()


def test_tokens_for_terraform_cloud(addresses: list[str]) -> None:
    both = Both(addresses)
    both("POST", "sys/mounts/cloud", {"type": "vault-plugin-secrets-terraform"})
    both("GET", "cloud/creds/web")
    with terraform_cloud() as (address, tokens):
        both("PUT", "cloud/config", {"token": "of-the-root-user", "address": address})
        both("GET", "cloud/config")
        both("PUT", "cloud/role/web", {"user_id": "user-1", "ttl": "1h", "max_ttl": "2h"})
        both("PUT", "cloud/role/none", {"user_id": "nobody"})
        both("GET", "cloud/role/web")
        both("LIST", "cloud/role")
        both("GET", "cloud/creds/none")
        made = [each["lease_id"] for each in both("GET", "cloud/creds/web")]
        assert len(tokens) == 2
        for number, (server, lease) in enumerate(zip(addresses, made, strict=True)):
            assert ask(server, "PUT", "sys/leases/renew", {"lease_id": lease, "increment": 5400}).status == 200
            assert ask(server, "PUT", "sys/leases/revoke", {"lease_id": lease, "sync": True}).status == 204
            assert len(tokens) == 1 - number
        both("GET", "cloud/creds/web")
        both("DELETE", "sys/mounts/cloud")
        assert tokens == {}
    assert both.different == []


def test_accounts_in_a_directory(addresses: list[str], tmp_path: Path) -> None:
    both = Both(addresses)
    both("POST", "sys/mounts/accounts", {"type": "vault-plugin-secrets-openldap"})
    both("PUT", "accounts/static-role/one", {"username": "one", "rotation_period": "24h"})
    with directory(tmp_path) as running:

        def logs_in(dn: str, password: str) -> bool:
            return bool(ldap3.Connection(ldap3.Server(running.url, get_info=ldap3.NONE), dn, password).bind())

        root = {
            "binddn": MANAGER,
            "bindpass": MANAGER_PASSWORD,
            "url": running.url,
            "userdn": SERVICES,
            "userattr": "uid",
        }
        both("PUT", "accounts/config", root)
        both("GET", "accounts/config")
        both(
            "PUT",
            "accounts/static-role/one",
            {"username": "one", "dn": f"uid=one,{SERVICES}", "rotation_period": "24h"},
        )
        both("GET", "accounts/static-role/one")
        passwords = [ask(each, "GET", "accounts/static-cred/one").json["data"]["password"] for each in addresses]
        assert [logs_in(f"uid=one,{SERVICES}", each) for each in passwords] == [
            False,
            True,
        ]  # the last one has changed it
        remove = f"dn: uid={{{{.Username}}}},{SERVICES}\nchangetype: delete"
        both(
            "PUT",
            "accounts/role/app",
            {"creation_ldif": ACCOUNT % SERVICES, "deletion_ldif": remove, "default_ttl": "1h"},
        )
        both("GET", "accounts/role/app")
        for address in addresses:
            made = ask(address, "GET", "accounts/creds/app").json
            account = made["data"]["distinguished_names"][0], made["data"]["password"]
            assert logs_in(*account)
            assert ask(address, "PUT", "sys/leases/revoke", {"lease_id": made["lease_id"], "sync": True}).status == 204
            assert not logs_in(*account)
        both("DELETE", "sys/mounts/accounts")
    assert both.different == []
