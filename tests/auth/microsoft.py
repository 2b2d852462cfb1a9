"""A mock of the Microsoft identity platform, Microsoft Graph and Azure Resource Manager, on one loopback address."""

import contextlib
import json
import time
from collections.abc import Callable, Iterator
from typing import Any
from urllib.parse import parse_qs, urlsplit

import jwt
from caveau.tests.storage.seals.fake_kms import ErrorResponse, serve_json
from caveau.tests.support.rsa_keys import RSA

from .microsoft_authorization import Authorization
from .microsoft_graph import Directory, error

TENANT, RESOURCE = "11111111-2222-3333-4444-555555555555", "https://vault.example.com"
CLIENT = "cccccccc-0000-4000-8000-000000000001"
ISSUER = f"https://sts.windows.net/{TENANT}/"
ISSUER_2 = f"https://login.microsoftonline.com/{TENANT}/v2.0"


class Azure:
    """A mock of Azure.

    ``resources`` holds the Resource Manager responses by lowercase path. ``directory`` holds the Microsoft Graph
    objects, including the server's application CLIENT. ``busy`` is the number of upcoming requests that return 429.
    ``meddle`` is a hook that is called with the method and path before and after each write request; it may raise
    Refusal.
    """

    def __init__(self) -> None:
        self.address = ""
        self.directory = Directory()
        self.authorization = Authorization(self.directory)
        self.application_of_server = self.directory.add_application("caveau", CLIENT, "s3cret")
        self.resources: dict[str, dict[str, Any]] = {}
        self.busy = 0
        self.meddle: Callable[[str], None] = lambda _: None
        self.last_imds_query: dict[str, list[str]] = {}  # query of the last managed identity token request

    @property
    def secrets(self) -> list[str]:
        """The names of the secrets of the server's application."""
        return [credential["displayName"] for credential in self.application_of_server["passwordCredentials"]]

    def token(self, principal: str = "oid-1", *, key: Any = None, **claims: Any) -> str:
        """Return an access token of a managed identity."""
        now = int(time.time())
        payload = {"aud": RESOURCE, "iss": ISSUER, "iat": now, "nbf": now, "exp": now + 3600, "oid": principal,
                   "sub": principal, "tid": TENANT}  # fmt: skip
        return jwt.encode(payload | claims, key or RSA, "RS256", {"kid": "1"})

    def add(self, path: str, *principals: str, **more: Any) -> None:
        """Add a resource. The first principal is its system-assigned identity, and the others are user-assigned."""
        first, *users = principals
        identity = {
            "principalId": first,
            "userAssignedIdentities": {f"/u/{principal}": {"principalId": principal} for principal in users},
        }
        self.resources[path.lower()] = {"location": "westeurope", "identity": identity, **more}

    def identities(self, group: str, *id_pairs: tuple[str, str]) -> None:
        """Add managed identities, given as (object ID, client ID) pairs. Each page lists one."""
        path = f"/subscriptions/sub-1/resourcegroups/{group}/providers/microsoft.managedidentity/userassignedidentities"
        for number, (principal, client) in enumerate(id_pairs):
            page = {"value": [{"properties": {"principalId": principal, "clientId": client}}]}
            if number < len(id_pairs) - 1:
                page["nextLink"] = f"{self.address}{path}?api-version=2023-01-31&$skiptoken={number + 1}"
            self.resources[f"{path}{number or ''}"] = page

    def _log_in(self, body: bytes) -> object:
        form = {name: values[0] for name, values in parse_qs(body.decode()).items()}
        if form["grant_type"] != "client_credentials" or not form["scope"].endswith("/.default"):
            raise ErrorResponse(400, {"error": "invalid_request"})
        if problem := self.directory.accepts(form["client_id"], form["client_secret"]):
            raise ErrorResponse(401, {"error": "invalid_client", "error_description": f"{problem}\r\nTrace ID: 1"})
        return {"access_token": f"for {form['scope']}", "expires_in": 3599, "ext_expires_in": 3599,
                "token_type": "Bearer"}  # fmt: skip

    def _route_request(self, request: Any, path: str, query: dict[str, str], body: bytes) -> object:
        """Route a request to Microsoft Graph or to the role APIs of Resource Manager."""
        if body and request.headers["Content-Type"] != "application/json":
            raise error(415, "UnsupportedMediaType")
        payload = json.loads(body) if body else None
        if path.startswith("/v1.0/"):
            return self.directory.handle(request.command, path.removeprefix("/v1.0"), query, payload)
        return self.authorization.handle(request.command, path, query, payload)

    def handle(self, request: Any, body: bytes) -> object:
        path, query = urlsplit(request.path).path, parse_qs(urlsplit(request.path).query)
        if path == f"/{TENANT}/.well-known/openid-configuration":
            return {"issuer": ISSUER, "jwks_uri": f"{self.address}/keys"}
        if path == "/keys":
            return {"keys": [json.loads(jwt.algorithms.RSAAlgorithm.to_jwk(RSA.public_key())) | {"kid": "1"}]}
        if self.busy:
            self.busy -= 1
            raise error(429, "TooManyRequests")
        if path == "/metadata/identity/oauth2/token" and request.headers["Metadata"] == "true":
            self.last_imds_query = query
            return {"access_token": f"for {query['resource'][0]}/.default", "expires_in": "86399"}
        if path == f"/{TENANT}/oauth2/v2.0/token":
            return self._log_in(body)
        if request.headers["Authorization"] != f"Bearer for {self.address}/.default":
            raise error(401, "InvalidAuthenticationToken")
        if path.startswith("/v1.0/") or "/providers/microsoft.authorization/" in path.lower():
            params = {name: values[0] for name, values in query.items()}
            if request.command == "GET":
                return self._route_request(request, path, params, body)
            self.meddle(f"before {request.command} {path}")
            try:
                return self._route_request(request, path, params, body)
            finally:
                self.meddle(f"after {request.command} {path}")
        if "api-version" not in query:
            raise error(400, "MissingApiVersionParameter")
        resource = self.resources.get(path.lower() + "".join(query.get("$skiptoken", ())))
        if resource is None:
            raise error(404, "ResourceNotFound")
        return resource


@contextlib.contextmanager
def azure() -> Iterator[Azure]:
    cloud = Azure()
    with serve_json(cloud.handle) as address:
        cloud.address = cloud.directory.address = cloud.authorization.address = f"http://{address}"
        yield cloud
