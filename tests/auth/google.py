"""A mock of the Google Cloud APIs that the auth method and the secrets engine use, based on their documentation."""

import contextlib
import json
import re
import time
from collections.abc import Callable, Iterator
from typing import Any
from urllib.parse import parse_qs, parse_qsl, unquote, urlsplit

import jwt
from caveau.tests.storage.seals.fake_kms import ErrorResponse, serve_json
from caveau.tests.support.rsa_keys import OTHER_RSA, RSA
from cryptography.hazmat.primitives import serialization

from .google_iam import Iam, google_error

SERVER, WEB = "caveau@lookup.iam.gserviceaccount.com", "web@shop.iam.gserviceaccount.com"
_AT_SERVICE = re.compile(r"/at/(\w+)(/.*)")


class Google(Iam):
    """A mock of Google Cloud.

    ``accounts`` holds the service accounts by email address. ``google_key`` signs identity tokens. ``web`` is the
    private key that all service accounts share; only the key IDs differ.
    """

    def __init__(self) -> None:
        self.google_key = RSA
        self.web = OTHER_RSA
        form, plain = serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        super().__init__(self.web.private_bytes(serialization.Encoding.PEM, form, plain).decode())
        self.signing_key_id = "1"  # of the published key of WEB
        self.busy: list[tuple[int, str]] = []  # queued rate limit errors
        self.watch: Callable[[str], None] = lambda step: None  # called before and after each change
        for email in (SERVER, WEB):
            self.add_account(email)
        self.instances = {"web-1": {"id": "42", "status": "RUNNING", "labels": {"env": "prod"}}}

    def credentials(self) -> str:
        """Return the JSON key of the server's own service account."""
        return self.add_key(SERVER, "first")

    def endpoints(self, *services: str) -> dict[str, str]:
        """Return a ``custom_endpoint`` value with one URL per service. Each URL serves only that service's API."""
        return {service: f"{self.address}/at/{service}" for service in services}

    def signed(self, key: Any = None, **claims: Any) -> str:
        """Return a JWT that is self-signed by a service account."""
        payload = {"iss": WEB, "sub": WEB, "aud": "vault/r", "exp": int(time.time()) + 600}
        return jwt.encode(payload | claims, key or self.web, "RS256", {"kid": "1"})

    def identity(self, **changes: Any) -> str:
        """Return the identity token of an instance."""
        compute = {"instance_id": "42", "instance_name": "web-1", "project_id": "shop", "project_number": 7,
                   "zone": "europe-west1-b", "instance_creation_timestamp": 1_700_000_000}  # fmt: skip
        return self.signed(
            changes.pop("key", self.google_key), iss="https://accounts.google.com", sub=self.accounts[WEB]["uniqueId"],
            aud="http://vault/r", exp=int(time.time()) + 3600, google={"compute_engine": compute | changes},
        )  # fmt: skip

    def handle(self, request: Any, body: bytes) -> object:
        """Handle an HTTP request and return the response body. Raises Refusal for an error response."""
        path = unquote(urlsplit(request.path).path)
        public = {"/oauth2/v3/certs": self.google_key, f"/service_accounts/v1/jwk/{WEB}": self.web}
        if path in public:
            key = json.loads(jwt.algorithms.RSAAlgorithm.to_jwk(public[path].public_key()))
            return {"keys": [key | {"kid": self.signing_key_id if WEB in path else "1"}]}
        if path == "/computeMetadata/v1/instance/service-accounts/default/token":
            if request.headers["Metadata-Flavor"] != "Google":
                raise ErrorResponse(403, {})
            return {"access_token": "ya29.x", "expires_in": 3599, "token_type": "Bearer"}
        if path == "/token":
            return self.grant(parse_qs(body.decode()))
        if not request.headers["Authorization"].startswith("Bearer ya29."):
            raise google_error(401, "UNAUTHENTICATED")
        if self.busy:
            status, reason = self.busy.pop()
            raise ErrorResponse(status, {"error": {"code": status, "errors": [{"reason": reason}]}})
        if body and request.headers["Content-Type"] != "application/json":
            raise google_error(400, "INVALID_ARGUMENT")
        if path == "/compute/v1/projects/shop/regions/europe-west1/instanceGroups/web/listInstances":
            return self.instances_of_group(parse_qs(urlsplit(request.path).query))
        if request.command != "GET":
            self.watch(f"before {request.command} {path}")
        response = self.route_request(request, path, json.loads(body or b"{}"))
        if request.command != "GET":
            self.watch(f"after {request.command} {path}")
        if response is None:
            raise google_error(404, "NOT_FOUND")
        return response

    def grant(self, form: dict[str, list[str]]) -> object:
        """Exchange a JWT signed with a service account key for an access token (RFC 7523)."""
        if form["grant_type"] != ["urn:ietf:params:oauth:grant-type:jwt-bearer"]:
            raise ErrorResponse(400, {"error": "unsupported_grant_type"})
        assertion = form["assertion"][0]
        id = jwt.get_unverified_header(assertion)["kid"]
        claims = jwt.decode(
            assertion, self.web.public_key(), ["RS256"], audience="https://oauth2.googleapis.com/token",
            options={"verify_iat": False, "verify_exp": False},
        )  # fmt: skip
        if not (claims["iat"] <= self.now() + 60 and self.now() < claims["exp"] <= claims["iat"] + 3600):
            raise ErrorResponse(
                400, {"error": "invalid_grant", "error_description": "Invalid JWT: Token must be short-lived"}
            )
        if id not in self.keys.get(claims["iss"], {}) or self.is_hidden(id):
            raise ErrorResponse(400, {"error": "invalid_grant", "error_description": "Invalid JWT Signature."})
        if not claims["scope"]:
            raise ErrorResponse(400, {"error": "invalid_scope"})
        return {"access_token": f"ya29.{id}", "expires_in": 3599, "token_type": "Bearer"}

    def route_request(self, request: Any, path: str, body: Any) -> object:
        """Route an authenticated request to the mock of its service. Return None if the resource does not exist."""
        service, query = "", dict(parse_qsl(urlsplit(request.path).query))
        if match := _AT_SERVICE.fullmatch(path):
            service, path = match.groups()
        if service == "iamcredentials":
            return self.impersonate(path, body)
        if service in ("", "iam") and (response := self.handle_iam(request.command, path, query, body)) is not None:
            return response
        if service:
            payload = (request.headers, body) if request.command == "PATCH" else body
            return self.handle_policy(service, request.command, path, query, payload)
        if path == "/v1/projects/shop:getAncestry":
            return {"ancestor": [{"resourceId": {"type": "project", "id": "shop"}},
                                 {"resourceId": {"type": "organization", "id": "9"}}]}  # fmt: skip
        return self.instances.get(path.removeprefix("/compute/v1/projects/shop/zones/europe-west1-b/instances/"))

    def instances_of_group(self, query: dict[str, list[str]]) -> object:
        """Return one page of the instances of a group. Each page has one instance."""
        names = ["web-0", "web-1"]
        page = int(query.get("pageToken", "0")[0])
        response = {"items": [{"instance": f"https://x/projects/shop/zones/europe-west1-b/instances/{names[page]}"}]}
        return response | ({"nextPageToken": str(page + 1)} if page + 1 < len(names) else {})


@contextlib.contextmanager
def google() -> Iterator[Google]:
    cloud = Google()
    with serve_json(cloud.handle) as address:
        cloud.address = f"http://{address}"
        yield cloud
