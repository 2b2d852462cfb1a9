"""A client for the HTTP API of a server that runs in its own process."""

from dataclasses import dataclass
from typing import Any, NamedTuple

import pytest
import requests
from caveau.tests.support.peers import Server


class Reply(NamedTuple):
    status: int
    body: dict[str, Any]

    @property
    def ok(self) -> bool:
        return self.status < 400

    @property
    def data(self) -> dict[str, Any]:
        return self.body["data"]

    @property
    def auth(self) -> dict[str, Any]:
        return self.body["auth"]

    @property
    def warnings(self) -> list[str]:
        return self.body.get("warnings") or []


@dataclass(frozen=True, slots=True)
class Api:
    """Sends requests to ``server``, with its root token unless ``token`` is given. An empty token sends none."""

    server: Server

    def call(self, method: str, path: str, body: object = None, token: str | None = None, **headers: str) -> Reply:
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        headers["X-Vault-Token"] = self.server.token if token is None else token
        url = f"{self.server.address}/v1/{path}"
        response = requests.request(method, url, json=body, headers=headers, timeout=120, allow_redirects=False)
        is_json = response.content and "json" in response.headers.get("Content-Type", "")
        return Reply(response.status_code, response.json() if is_json else {})

    def require(self, method: str, path: str, body: object = None, token: str | None = None, **headers: str) -> Reply:
        """Send a request that must succeed."""
        reply = self.call(method, path, body, token, **headers)
        if not reply.ok:
            pytest.fail(f"{method} {path}: {reply.status} {reply.body}")
        return reply

    def write(self, path: str, body: object = None, token: str | None = None) -> Reply:
        return self.require("POST", path, body or {}, token)

    def read(self, path: str, token: str | None = None) -> dict[str, Any]:
        return self.require("GET", path, token=token).data

    def policy(self, name: str, rules: dict[str, list[str]]) -> None:
        """Write a policy with the capabilities for each path."""
        text = "".join(f'path "{path}" {{ capabilities = {each} }}\n' for path, each in rules.items())
        self.write(f"sys/policies/acl/{name}", {"policy": text.replace("'", '"')})

    def token(self, *policies: str, **settings: object) -> str:
        return self.write("auth/token/create", {"policies": policies, **settings}).auth["client_token"]

    def log_in(self, name: str, **settings: object) -> dict[str, Any]:
        """Write the userpass user ``name`` with the password "secret", and return the ``auth`` of a login."""
        if "userpass/" not in self.read("sys/auth"):
            self.write("sys/auth/userpass", {"type": "userpass"})
        self.write(f"auth/userpass/users/{name}", {"password": "secret", **settings})
        return self.write(f"auth/userpass/login/{name}", {"password": "secret"}, "").auth

    def accepts(self, token: str) -> bool:
        return self.call("GET", "auth/token/lookup-self", token=token).ok
