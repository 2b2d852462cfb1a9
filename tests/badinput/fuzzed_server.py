"""A real server on which every feature that needs no token is set up, and the limits for each input that it receives.

Every external service is one local stub, and the signatures of cloud logins never verify, so no input can make the
server contact another machine.
"""

import contextlib
import hashlib
import http.server
import json
import os
import select
import signal
import socket
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import psutil
from caveau.tests.support.peers import CAVEAU, Server, free_port, server_at
from caveau.tests.support.rsa_keys import RSA
from caveau.tests.support.tools import HAS_CEL
from caveau.tests.support.waiting import until
from cryptography.hazmat.primitives import serialization
from jwt.algorithms import ECAlgorithm, RSAAlgorithm

from ..engines.pki.acme.client import Client, b64, new_key
from ..engines.pki.acme.dns_server import serve_dns
from ..server.conftest import CertificateAuthority
from ..server.identity.passkeys.authenticator import ORIGIN, Authenticator
from .wire import PeakMemory, RawResponse, Request, exchange

MAX_CPU_SECONDS = 1.0
"""For one input. It is the server's CPU time, which other processes do not inflate. Most inputs need a millisecond."""
MAX_MEMORY_GROWTH_BYTES = 100 << 20
MAX_LOG_GROWTH_BYTES = 16 << 10
CALLBACK = "http://localhost:8250/oidc/callback"

_CONFIG = """
storage "raft" {
  path = "$HOME"
  node_id = "fuzzed"
}
listener "tcp" {
  address = "127.0.0.1:$PORT"
  cluster_address = "127.0.0.1:%(cluster)d"
  tls_disable = true
  proxy_protocol_behavior = "use_always"
  x_forwarded_for_authorized_addrs = "127.0.0.0/8"
  x_forwarded_for_reject_not_present = false
  x_forwarded_for_client_cert_header = "X-Client-Cert"
  x_forwarded_for_client_cert_header_decoders = "ENVOY,DER"
}
listener "tcp" {
  address = "127.0.0.1:%(tls)d"
  tls_cert_file = "%(cert)s"
  tls_key_file = "%(key)s"
}
user_lockout "all" {
  disable_lockout = true
}
api_addr = "http://127.0.0.1:$PORT"
cluster_addr = "https://127.0.0.1:%(cluster)d"
disable_mlock = true
enable_unauthenticated_access = ["rekey", "generate-root"]
ui = true
"""


class _Stub(http.server.BaseHTTPRequestHandler):
    """Serves an OIDC discovery document and a key set, and rejects everything else."""

    def do_GET(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        issuer, found, _ = f"http://{self.headers['Host']}{self.path}".partition("/.well-known/")
        if found:
            urls = dict.fromkeys(("authorization_endpoint", "token_endpoint"), f"{issuer}/other")
            status, body = 200, {"issuer": issuer, "jwks_uri": f"{issuer}/jwk", **urls}
        elif "/jwk" in self.path:
            status, body = 200, {"keys": [RSAAlgorithm.to_jwk(RSA.public_key(), as_dict=True) | {"kid": "1"}]}
        else:
            status, body = 403, {}
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    do_POST = do_GET

    def log_message(self, *_: object) -> None: ...


class FuzzedServer:
    """The server, and the keys and tokens from which seeds are built."""

    def __init__(self, process: Server, home: Path, ports: dict[str, int], authority: CertificateAuthority) -> None:
        self.process, self.home, self.ports, self.authority = process, home, ports, authority
        self.key, self.device = new_key(), Authenticator()
        self._usage = psutil.Process(process.pid)
        self.token = self.invitation = self._order = ""
        started = self.call("POST", "sys/init", secret_shares=2, secret_threshold=2)
        self.shares, self.token = started["keys_base64"], started["root_token"]
        self.unseal()

    def exchange(self, method: str, path: str, body: Any = None, token: str = "") -> RawResponse:
        headers = (("Content-Type", "application/jose+json" if "/acme/" in path else "application/json"),)
        raw = None if body is None else json.dumps(body).encode()
        request = Request(method, f"/v1/{path}", raw, (*headers, ("X-Vault-Token", token)), token=False)
        return exchange(self.process, [request.render(self.process)], method)

    def call(self, method: str, path: str, token: str | None = None, /, **body: Any) -> Any:
        """Send a request that must succeed, by default with the root token, and return its data."""
        response = self.exchange(method, path, body or None, self.token if token is None else token)
        assert 200 <= response.status < 300, (path, response)
        document = json.loads(response.body or "{}")
        return document.get("auth") or document.get("data") or document

    def unseal(self) -> None:
        self.call("POST", "sys/unseal", reset=True)
        for share in self.shares:
            self.call("POST", "sys/unseal", key=share)
        until(lambda: self.exchange("GET", "sys/health").status == 200)

    def set_up_auth_methods(self, stub: str) -> None:
        public_key = self.key.public_key().public_bytes(
            serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
        )
        aws = dict.fromkeys(("endpoint", "iam_endpoint", "sts_endpoint"), stub)
        azure = dict.fromkeys(("login_endpoint", "management_endpoint", "graph_endpoint"), stub)
        for kind in ("approle", "aws", "azure", "cert", "gcp", "github", "jwt", "kubernetes", "oidc", "userpass"):
            self.call("POST", f"sys/auth/{kind}", type=kind)
        for path, settings in {
            "approle/role/r": {"token_type": "batch"},
            "approle/role/r/role-id": {"role_id": "role"},
            "approle/role/r/custom-secret-id": {"secret_id": "secret"},
            "aws/config/client": {**aws, "access_key": "a", "secret_key": "s", "max_retries": 0},
            "azure/config": {**azure, "tenant_id": "t", "resource": "vault", "client_id": "c", "client_secret": "s"},
            "azure/role/r": {"bound_service_principal_ids": "p"},
            "cert/certs/r": {"certificate": (self.home / "ca.pem").read_text(), "allowed_metadata_extensions": "1.2.3"},
            "gcp/config": {"custom_endpoint": dict.fromkeys(("api", "iam", "crm", "compute"), stub)},
            "gcp/role/r": {"type": "iam", "bound_service_accounts": "*"},
            "github/config": {"organization": "o", "organization_id": 1, "base_url": stub},
            "jwt/config": {"jwt_validation_pubkeys": [public_key.decode()], "jwt_supported_algs": ["ES256"]},
            "jwt/role/r": {
                "role_type": "jwt", "user_claim": "sub", "groups_claim": "groups", "bound_audiences": "vault/r",
                "claim_mappings": {"/kubernetes.io/namespace": "namespace"}, "token_type": "batch",
            },
            "kubernetes/config": {"kubernetes_host": stub, "disable_local_ca_jwt": True, "token_reviewer_jwt": "a.b.c"},
            "kubernetes/role/r": {"bound_service_account_names": "w*", "bound_service_account_namespaces": "s*"},
            "oidc/config": {"oidc_discovery_url": stub, "oidc_client_id": "c", "oidc_client_secret": "s"},
            "oidc/role/r": {"user_claim": "sub", "allowed_redirect_uris": CALLBACK},
        }.items():  # fmt: skip
            self.call("POST", f"auth/{path}", **settings)
        if HAS_CEL:
            self.call("POST", "auth/jwt/cel/role/r", cel_program={"expression": "claims.sub == 'nobody'"})

    def set_up_identity(self) -> None:
        """Create ann, who has a passkey, bob, who needs a TOTP code, and an OIDC client."""
        self.call("POST", "identity/passkey/config", origins=[ORIGIN])
        self.call("POST", "identity/user", name="ann", password="pw")
        self.session = self.call("POST", "auth/userpass/login/ann", "", password="pw")["client_token"]
        options = self.call("POST", "identity/mfa/self/passkeys/options", self.session, password="pw")
        self.call("POST", "identity/mfa/self/passkeys/add", self.session, credential=self.device.create(options))
        bob = self.call("POST", "identity/user", name="bob", password="pw")["entity_id"]
        self.method = self.call("POST", "identity/mfa/method/totp", issuer="x", max_validation_attempts=10**6)[
            "method_id"
        ]
        self.call("POST", "identity/mfa/method/totp/admin-generate", method_id=self.method, entity_id=bob)
        self.call("POST", "identity/mfa/login-enforcement/e", mfa_method_ids=[self.method], identity_entity_ids=[bob])
        self.call("POST", "identity/oidc/key/k", algorithm="ES256", allowed_client_ids="*")
        self.call(
            "POST", "identity/oidc/client/app", key="k", redirect_uris=CALLBACK, post_logout_redirect_uris=CALLBACK,
            assignments="allow_all", refresh_token_ttl="1h",
        )  # fmt: skip
        self.client = self.call("GET", "identity/oidc/client/app")

    def set_up_engines(self, names: Any) -> None:
        for kind in ("pki", "ssh"):
            self.call("POST", f"sys/mounts/{kind}", type=kind)
        self.call("POST", "ssh/config/ca", key_type="ed25519")
        self.pki_root = self.call("POST", "pki/root/generate/internal", common_name="Root", key_type="ec", ttl="720h")
        self.call("POST", "pki/config/cluster", path=f"{self.process.address}/v1/pki")
        self.call("POST", "pki/config/acme", enabled=True, dns_resolver=names.address, allowed_addresses=["127.0.0.1"])
        self.names, self.account = names, Client(None, "", key=self.key)
        self.account.kid = self.acme("new-account", {"termsOfServiceAgreed": True}).headers["location"]

    def acme_header(self, resource: str, *, by_key: bool = False) -> dict[str, Any]:
        nonce = self.exchange("HEAD", "pki/acme/new-nonce").headers["replay-nonce"]
        signer = {"jwk": self.jwk} if by_key or not self.account.kid else {"kid": self.account.kid}
        return {"alg": "ES256", "nonce": nonce, "url": f"{self.process.address}/v1/pki/acme/{resource}", **signer}

    @property
    def jwk(self) -> dict[str, Any]:
        return ECAlgorithm.to_jwk(self.key.public_key(), as_dict=True)

    def acme(self, url: str, payload: Any = None) -> RawResponse:
        resource = url.rpartition("/acme/")[2]
        return self.exchange("POST", f"pki/acme/{resource}", self.account.sign(self.acme_header(resource), payload))

    def ready_order(self, name: str) -> str:
        """Return the resource of an order whose dns-01 challenge is complete."""
        if self._order and json.loads(self.acme(self._order).body)["status"] == "ready":
            return self._order
        url = self.acme("new-order", {"identifiers": [{"type": "dns", "value": name}]}).headers["location"]
        authorization = json.loads(self.acme(json.loads(self.acme(url).body)["authorizations"][0]).body)
        if authorization["status"] != "valid":
            (challenge,) = (entry for entry in authorization["challenges"] if entry["type"] == "dns-01")
            digest = hashlib.sha256(f"{challenge['token']}.{self.account.thumbprint}".encode()).digest()
            self.names.text(f"_acme-challenge.{name}", b64(digest))
            self.acme(challenge["url"], {})
        until(lambda: json.loads(self.acme(url).body)["status"] == "ready")
        self._order = url.rpartition("/acme/")[2]
        return self._order

    def send(
        self,
        data: bytes,
        port: str = "http",
        *,
        complete: bool = True,
        first_bytes: bool = False,
        wrap: Callable[[socket.socket], Any] | None = None,
    ) -> tuple[bytes, list[str]]:
        """Send one input. Return the response, and the limits that the server exceeded.

        Unless the input is a ``complete`` request, the server may wait for more instead of responding. With
        ``first_bytes``, this does not wait for the end of the response.
        """
        log, start, response = self.process.log, self._cpu_seconds(), b""
        log_size = log.stat().st_size
        with PeakMemory(self.process.pid) as peak:
            with contextlib.ExitStack() as stack, contextlib.suppress(OSError):
                connection = stack.enter_context(socket.create_connection(("127.0.0.1", self.ports[port]), 120))
                connection = stack.enter_context(wrap(connection)) if wrap else connection
                with contextlib.suppress(ConnectionError):  # the server may respond before it has read everything
                    connection.sendall(data)
                while self._wait_for(connection, start, complete) and (chunk := connection.recv(1 << 20)):
                    response += chunk
                    if first_bytes:
                        break
            if not complete:  # this returns after the event loop has handled the input
                self.exchange("GET", "sys/seal-status")
        with log.open(errors="replace") as file:
            file.seek(log_size)
            logged = file.read()
        seconds = self._cpu_seconds() - start
        return response, [
            problem
            for problem, occurred in {
                f"{seconds:.1f} CPU seconds": seconds > MAX_CPU_SECONDS,
                f"{peak.growth_bytes >> 20} MiB of memory": peak.growth_bytes > MAX_MEMORY_GROWTH_BYTES,
                f"{len(logged)} bytes of log: {logged[:150]}": len(logged) > MAX_LOG_GROWTH_BYTES,
                f"an exception: {logged[-700:]}": "Traceback" in logged or "panicked" in logged,
            }.items()
            if occurred
        ]

    def _wait_for(self, connection: socket.socket, start: float, complete: bool) -> bool:
        """Return whether there is something to read. Kills a server that would exhaust the machine."""
        while not select.select([connection], [], [], 0.02)[0]:
            if self._cpu_seconds() - start > 20 * MAX_CPU_SECONDS or self._usage.memory_info().rss > 1 << 30:
                os.kill(self.process.pid, signal.SIGKILL)
                raise AssertionError("the server was killed, because it used far too much CPU time or memory")
            if not complete:
                return False
        return True

    def _cpu_seconds(self) -> float:
        return sum(self._usage.cpu_times()[:4])  # including child processes


@contextlib.contextmanager
def fuzzed_server(home: Path) -> Iterator[FuzzedServer]:
    authority = CertificateAuthority(home)
    pair, ports = authority.issue("server"), {name: free_port() for name in ("http", "tls", "cluster")}
    config = _CONFIG % (ports | {"cert": pair.cert, "key": pair.key})
    with (
        http.server.ThreadingHTTPServer(("127.0.0.1", 0), _Stub) as stub,
        serve_dns() as names,
        server_at(home, CAVEAU, config, ports["http"]) as process,
    ):
        threading.Thread(target=stub.serve_forever, args=(0.05,), daemon=True).start()
        try:
            server = FuzzedServer(process, home, ports, authority)
            server.set_up_auth_methods(f"http://127.0.0.1:{stub.server_port}")
            server.set_up_identity()
            server.set_up_engines(names)
            yield server
        finally:
            stub.shutdown()
