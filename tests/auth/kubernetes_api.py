"""A mock Kubernetes API server over TLS. It issues and reviews tokens, publishes its keys, and lets pods change their
labels. Its roles and bindings are in ``kubernetes_objects``.

Like a real one, it is strict about media types, accepts only tokens with its own audience, and can rate-limit requests.
"""

import contextlib
import datetime
import http.server
import ipaddress
import json
import re
import ssl
import tempfile
import threading
import time
import uuid
from collections.abc import Iterator
from typing import Any

import jwt
from caveau.tests.support.rsa_keys import RSA
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from .kubernetes_objects import ApiError, ObjectRef, Objects

REVIEWER = "system:serviceaccount:kube-system:reviewer"


AUDIENCE = "https://kubernetes"
_JSON, _KEYS = "application/json", "application/jwk-set+json"
_TOKENS = re.compile(r"/api/v1/namespaces/([^/]+)/serviceaccounts/([^/]+)/token")
_PUBLIC = ("/.well-known/openid-configuration", "/openid/v1/jwks")


class Api:
    """The state of the mock API server. ``address`` is its URL, and ``ca`` is its CA certificate (PEM).

    Tests control it with these attributes. ``down`` makes every request return 500. ``throttled_requests`` is the
    number of upcoming requests that return 429. ``public_keys`` allows anonymous access to the signing keys.
    ``max_token_seconds`` caps the lifetime of new tokens. ``request_log`` records the method and path of each request.
    """

    def __init__(self) -> None:
        self.key = RSA
        self.accounts: dict[str, str] = {}  # uid by system:serviceaccount:NAMESPACE:NAME
        self.namespaces: dict[str, dict[str, str]] = {}  # labels
        self.pods: dict[str, dict[str, str]] = {}  # labels by NAMESPACE/NAME
        self.annotations: dict[str, dict[str, str]] = {}  # of service accounts, by NAMESPACE/serviceaccounts/NAME
        self.documents: dict[str, dict[str, Any]] = {}  # Secrets and ConfigMaps, by NAMESPACE/RESOURCE/NAME
        self.reviews: list[dict[str, Any]] = []  # the spec and caller of each TokenReview
        self.objects = Objects(self.namespaces, self.accounts)
        self.request_log: list[str] = []
        self.max_token_seconds = 1 << 32
        self.down = False
        self.throttled_requests = 0
        self.public_keys = False
        self.address = self.ca = ""

    @property
    def public(self) -> str:
        """The key that verifies its tokens (PEM)."""
        form = serialization.PublicFormat.SubjectPublicKeyInfo
        return self.key.public_key().public_bytes(serialization.Encoding.PEM, form).decode()

    def token(self, namespace: str, name: str, *, audience: str = AUDIENCE, seconds: int = 600,
              key: Any = None, **claims: Any) -> str:  # fmt: skip
        """Return a projected service account token that is bound to a pod."""
        account = f"system:serviceaccount:{namespace}:{name}"
        uid = self.accounts.setdefault(account, str(uuid.uuid4()))
        now = int(time.time())
        payload = {
            "aud": [audience], "exp": now + seconds, "iat": now, "nbf": now, "iss": "https://kubernetes",
            "kubernetes.io": {"namespace": namespace, "serviceaccount": {"name": name, "uid": uid},
                              "pod": {"name": "web-0", "uid": str(uuid.uuid4())}},
            "sub": account,
        }  # fmt: skip
        return jwt.encode(payload | claims, key or self.key, "RS256", {"kid": "1"})

    def review(self, body: dict[str, Any]) -> dict[str, Any]:
        """Return the status of a TokenReview."""
        token, audiences = body["spec"]["token"], body["spec"].get("audiences") or [AUDIENCE]
        try:
            claims = jwt.decode(token, self.key.public_key(), ["RS256"], audience=audiences)
        except jwt.PyJWTError as error:
            return {"user": {}, "error": f"[invalid bearer token, {error}]"}
        if claims["sub"] not in self.accounts:
            name = claims["sub"].rpartition(":")[2]
            return {"user": {}, "error": f'[invalid bearer token, serviceaccounts "{name}" not found]'}
        groups = ["system:serviceaccounts", f"system:serviceaccounts:{claims['sub'].split(':')[2]}"]
        return {
            "authenticated": True, "audiences": audiences,
            "user": {"username": claims["sub"], "uid": self.accounts[claims["sub"]], "groups": groups},
        }  # fmt: skip

    def new_token(self, caller: str, namespace: str, name: str, spec: dict[str, Any]) -> tuple[int, dict[str, Any]]:
        """Handle a TokenRequest, and return the status code and the body."""
        ref = ObjectRef("serviceaccounts", namespace, name)
        try:
            self.objects.check(caller, "create", ref, "token")
            if namespace not in self.namespaces:
                raise ApiError(404, "NotFound", f'namespaces "{namespace}" not found')
            if ref not in self.objects.stored:
                raise ApiError(404, "NotFound", f'serviceaccounts "{name}" not found')
            if spec["expirationSeconds"] < 600:
                raise ApiError(422, "Invalid", (
                    'TokenRequest.authentication.k8s.io "" is invalid: spec.expirationSeconds: Invalid value:'
                    f" {spec['expirationSeconds']}: may not specify a duration less than 10 minutes"
                ))  # fmt: skip
        except ApiError as error:
            return error.status, error.body
        seconds = min(spec["expirationSeconds"], self.max_token_seconds)
        audiences = spec.get("audiences") or [AUDIENCE]
        token = self.token(namespace, name, seconds=seconds, aud=audiences)
        return 201, {
            "kind": "TokenRequest", "apiVersion": "authentication.k8s.io/v1", "metadata": {"name": name},
            "spec": {"audiences": audiences, "expirationSeconds": seconds}, "status": {"token": token},
        }  # fmt: skip

    def handle(
        self, method: str, path: str, token: str, body: dict[str, Any], accept: str = _JSON, content_type: str = _JSON
    ) -> tuple[int, dict[str, Any]]:
        """Handle a request, and return the status code and the JSON body."""
        if self.throttled_requests:
            self.throttled_requests -= 1
            return 429, {
                "kind": "Status",
                "reason": "TooManyRequests",
                "message": "too many requests, please try again",
            }
        self.request_log.append(f"{method} {path}")
        if self.down:
            return 500, {"kind": "Status", "message": "etcdserver: request timed out"}
        try:
            caller = jwt.decode(token, self.key.public_key(), ["RS256"], audience=AUDIENCE)["sub"]
        except jwt.PyJWTError:
            if token or not (self.public_keys and path in _PUBLIC):
                return 401, {"kind": "Status", "message": "Unauthorized"}
        accepted = {media_type.partition(";")[0].strip() for media_type in accept.split(",")}
        if not accepted & {"*/*", _KEYS if path == "/openid/v1/jwks" else _JSON}:
            return 406, {"kind": "Status", "message": "only the following media types are accepted: ..."}
        if (method == "POST" and content_type != _JSON) or (
            method == "PATCH" and not content_type.endswith(("-patch+json", "/apply-patch+yaml"))
        ):
            return 415, {"kind": "Status", "message": "the body of the request was in an unknown format"}
        if path == "/.well-known/openid-configuration":
            return 200, {"issuer": self.address, "jwks_uri": f"{self.address}/openid/v1/jwks"}
        if path == "/openid/v1/jwks":
            key = jwt.algorithms.RSAAlgorithm.to_jwk(self.key.public_key(), as_dict=True)
            return 200, {"keys": [{**key, "use": "sig", "alg": "RS256", "kid": "1"}]}
        if path == "/apis/authentication.k8s.io/v1/tokenreviews" and method == "POST":
            self.reviews.append({"by": caller, **body["spec"]})
            return 201, {**body, "status": self.review(body)}
        if path == "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews" and method == "POST":
            attributes = body["spec"]["resourceAttributes"]
            resource = f"{attributes['resource']}/{attributes.get('subresource', '')}".rstrip("/")
            allowed = self.objects.is_allowed(
                caller, attributes["verb"], attributes["group"], resource, attributes.get("namespace", "")
            )
            return 201, {**body, "status": {"allowed": allowed}}
        if method == "POST" and (account := _TOKENS.fullmatch(path)):
            return self.new_token(caller, *account.groups(), body["spec"])
        if response := self.objects.handle(method, path, caller, body):
            return response
        name = path.removeprefix("/api/v1/namespaces/")
        if method == "PATCH" and (pod := name.replace("/pods/", "/")) in self.pods:
            self.pods[pod] = {**self.pods[pod], **body["metadata"]["labels"]}
            return 200, {"kind": "Pod", "metadata": {"labels": self.pods[pod]}}
        if method == "GET" and (pod := name.replace("/pods/", "/")) in self.pods:
            return 200, {"kind": "Pod", "metadata": {"labels": self.pods[pod]}}
        if content_type.endswith("+yaml"):
            stored = self.documents.setdefault(name.partition("?")[0], body)
            return (201, body) if stored == body else (409, {"kind": "Status", "message": "Apply failed"})
        if name in self.documents:
            self.documents[name] |= body
            return 200, self.documents[name]
        if name in self.annotations:
            uid = self.accounts.get("system:serviceaccount:" + name.replace("/serviceaccounts/", ":"))
            return 200, {"kind": "ServiceAccount", "metadata": {"annotations": self.annotations[name], "uid": uid}}
        if (user := "system:serviceaccount:" + name.replace("/serviceaccounts/", ":")).count(":") == 3:
            if not self.objects.is_allowed(caller, "get", "", "serviceaccounts", name.partition("/")[0]):
                return 403, {"kind": "Status", "message": f'User "{caller}" cannot get resource "serviceaccounts"'}
            if user in self.accounts:
                return 200, {"kind": "ServiceAccount", "metadata": {"uid": self.accounts[user]}}
            return 404, {"kind": "Status", "message": f'serviceaccounts "{name.rpartition("/")[2]}" not found'}
        if name in self.namespaces:
            return 200, {"kind": "Namespace", "metadata": {"name": name, "labels": self.namespaces[name]}}
        return 404, {"kind": "Status", "message": f'namespaces "{name}" not found'}


@contextlib.contextmanager
def kubernetes_api() -> Iterator[Api]:
    api, lock = Api(), threading.Lock()

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "{}")
            token = self.headers.get("Authorization", "").removeprefix("Bearer ")
            accept, content_type = self.headers.get("Accept", "*/*"), self.headers.get("Content-Type", "")
            with lock:
                status, response = api.handle(self.command, self.path, token, body, accept, content_type)
            content = json.dumps(response).encode()
            self.send_response(status)
            self.send_header("Content-Type", _KEYS if "keys" in response else _JSON)
            if status == 429:
                self.send_header("Retry-After", "1")
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_PATCH = do_DELETE = do_POST

        def log_message(self, *_: object) -> None: ...

    class Server(http.server.ThreadingHTTPServer):
        daemon_threads = True
        request_queue_size = 1000

        def handle_error(self, *_: object) -> None: ...  # a client that does not trust it

    server = Server(("127.0.0.1", 0), Handler)
    context, api.ca = self_signed_context()
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    api.address = f"https://127.0.0.1:{server.server_port}"
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True)
    thread.start()
    try:
        yield api
    finally:
        server.shutdown()
        server.server_close()
        thread.join()


def self_signed_context() -> tuple[ssl.SSLContext, str]:
    """Return a server TLS context for 127.0.0.1 and its self-signed certificate (PEM)."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "kubernetes")])
    now = datetime.datetime.now(datetime.UTC)
    certificate = (
        x509.CertificateBuilder().subject_name(name).issuer_name(name).public_key(key.public_key()).serial_number(1)
        .not_valid_before(now - datetime.timedelta(hours=1)).not_valid_after(now + datetime.timedelta(hours=1))
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]), critical=False)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )  # fmt: skip
    pem = certificate.public_bytes(serialization.Encoding.PEM)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with tempfile.NamedTemporaryFile(suffix=".pem") as file:
        file.write(key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8,
                                     serialization.NoEncryption()) + pem)  # fmt: skip
        file.flush()
        context.load_cert_chain(file.name)
    return context, pem.decode()
