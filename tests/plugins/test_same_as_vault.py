"""HashiCorp's own plugins return the same responses in Caveau as in Vault 2.0.1."""

import contextlib
import json
import os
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
from caveau.tests.differential.compare import Response, differences
from caveau.tests.support.peers import caveau_server, vault_server
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

pytestmark = [
    pytest.mark.long,  # building the plugins takes minutes
    pytest.mark.peer,
    pytest.mark.timeout(1800),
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
    """Start Caveau and Vault with all plugins registered, and yield their addresses."""
    plugin_directory = tmp_path_factory.mktemp("plugins")
    for plugin in PLUGINS:
        name, _, version = plugin.partition("@")
        module = f"github.com/hashicorp/{name}/cmd/{name}@{version}"
        subprocess.run(["go", "install", module], env=os.environ | {"GOBIN": str(plugin_directory)}, check=True)
    flag = f"-dev-plugin-dir={plugin_directory}"
    with caveau_server(flag) as ours, vault_server(flag) as theirs:
        yield [ours.address, theirs.address]


def send(address: str, method: str, path: str, body: Any = None, token: str = "root") -> Response:
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"{address}/v1/{path}", data, {"X-Vault-Token": token}, method=method)
    try:
        with urllib.request.urlopen(request, timeout=60) as response:
            return Response(
                response.status, {name.lower(): text for name, text in response.headers.items()}, response.read()
            )
    except urllib.error.HTTPError as error:
        return Response(error.code, {name.lower(): text for name, text in error.headers.items()}, error.read())


class BothServers:
    """Sends each request to both servers, and compares their responses."""

    def __init__(self, addresses: list[str]) -> None:
        self._addresses = addresses
        self.differences: list[str] = []

    def __call__(self, method: str, path: str, body: Any = None, *tokens: str) -> list[Any]:
        """Return the JSON of both responses. ``tokens`` has one token for each server, or none for the root token."""
        responses = [
            send(address, method, path, body, *(tokens[number : number + 1]))
            for number, address in enumerate(self._addresses)
        ]
        self.differences += [f"{method} {path}: {difference}" for difference in differences(*responses)]
        return [json.loads(response.body or b"null") for response in responses]


def test_logins_with_json_web_tokens(addresses: list[str]) -> None:
    both = BothServers(addresses)
    pem = KEY.public_key().public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)

    def login(**claims: Any) -> list[Any]:
        now = int(time.time())
        payload = {"iss": "me", "sub": "ann", "aud": "app", "iat": now, "exp": now + 300, **claims}
        return both("POST", "auth/people/login", {"role": "app", "jwt": jwt.encode(payload, KEY, "ES256")}, "", "")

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
    tokens = [response["auth"]["client_token"] for response in login(team="red", groups=["a"])]
    both("GET", "auth/token/lookup-self", None, *tokens)
    renewed = both("POST", "auth/token/renew-self", {}, *tokens)
    assert [response["auth"]["orphan"] for response in renewed] == [
        True,
        False,
    ]  # Vault forgets it if the method is a plugin
    both.differences.pop()
    both("DELETE", "sys/auth/people")
    assert both.differences == []


@contextlib.contextmanager
def terraform_cloud() -> Iterator[tuple[str, dict[str, str]]]:
    """Serve the user token endpoints of Terraform Cloud's API. Yield its address and the tokens that exist."""
    tokens: dict[str, str] = {}

    class Handler(BaseHTTPRequestHandler):
        def _respond(self, status: int, body: Any = None) -> None:
            self.send_response(status)
            self.send_header("Content-Type", "application/vnd.api+json")
            self.send_header("TFP-API-Version", "2.6")
            self.end_headers()
            self.wfile.write(b"" if body is None else json.dumps(body).encode())

        def _is_allowed(self) -> bool:
            if self.headers["Authorization"] == "Bearer of-the-root-user":
                return True
            self._respond(401, {"errors": [{"status": "401", "title": "unauthorized"}]})
            return False

        def do_GET(self) -> None:
            self._respond(204 if self.path == "/api/v2/ping" else 404)

        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["data"]
            if not self._is_allowed():
                return
            if self.path != "/api/v2/users/user-1/authentication-tokens":
                self._respond(404, {"errors": [{"status": "404", "title": "not found"}]})
                return
            id_ = str(uuid4())
            tokens[id_] = str(uuid4())
            attributes = {"token": tokens[id_], "description": body.get("attributes", {}).get("description", "")}
            self._respond(201, {"data": {"id": id_, "type": "authentication-tokens", "attributes": attributes}})

        def do_DELETE(self) -> None:
            if self._is_allowed():
                deleted = tokens.pop(self.path.removeprefix("/api/v2/authentication-tokens/"), None)
                self._respond(404 if deleted is None else 204)

        def log_message(self, *_: Any) -> None:
            """Print nothing."""

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield f"http://127.0.0.1:{server.server_port}", tokens
    server.shutdown()
    server.server_close()


def test_tokens_for_terraform_cloud(addresses: list[str]) -> None:
    both = BothServers(addresses)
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
        lease_ids = [response["lease_id"] for response in both("GET", "cloud/creds/web")]
        assert len(tokens) == 2
        for number, (server, lease) in enumerate(zip(addresses, lease_ids, strict=True)):
            assert send(server, "PUT", "sys/leases/renew", {"lease_id": lease, "increment": 5400}).status == 200
            assert send(server, "PUT", "sys/leases/revoke", {"lease_id": lease, "sync": True}).status == 204
            assert len(tokens) == 1 - number
        both("GET", "cloud/creds/web")
        both("DELETE", "sys/mounts/cloud")
        assert tokens == {}
    assert both.differences == []


def test_accounts_in_a_directory(addresses: list[str], tmp_path: Path) -> None:
    both = BothServers(addresses)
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
        passwords = [send(address, "GET", "accounts/static-cred/one").json["data"]["password"] for address in addresses]
        assert [logs_in(f"uid=one,{SERVICES}", password) for password in passwords] == [
            False,
            True,
        ]  # the second server has rotated it again
        remove = f"dn: uid={{{{.Username}}}},{SERVICES}\nchangetype: delete"
        both(
            "PUT",
            "accounts/role/app",
            {"creation_ldif": ACCOUNT % SERVICES, "deletion_ldif": remove, "default_ttl": "1h"},
        )
        both("GET", "accounts/role/app")
        for address in addresses:
            credentials = send(address, "GET", "accounts/creds/app").json
            account = credentials["data"]["distinguished_names"][0], credentials["data"]["password"]
            assert logs_in(*account)
            assert (
                send(address, "PUT", "sys/leases/revoke", {"lease_id": credentials["lease_id"], "sync": True}).status
                == 204
            )
            assert not logs_in(*account)
        both("DELETE", "sys/mounts/accounts")
    assert both.differences == []
