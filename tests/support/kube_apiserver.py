"""A real Kubernetes control plane without nodes: API server, etcd and garbage collector.

Caveau has a service account with the permissions in docs/kubernetes-secrets.md. The namespace ``shop`` has the service
account ``web`` and the role ``list-pods``. The namespace ``test`` is empty.
"""

import contextlib
import json
import os
import signal
import ssl
import subprocess
import tempfile
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

import caveau
from caveau.tests.docs.test_manifests import manifests
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.databases import run_process
from caveau.tests.support.peers import START_TIMEOUT_SECONDS, free_port
from caveau.tests.support.rsa_keys import RSA
from caveau.tests.support.tools import require
from caveau.tests.support.waiting import until
from cryptography.hazmat.primitives import serialization

_ADMIN_TOKEN = "token-of-the-administrator"
_DOCS_PAGE = Path(caveau.__file__).parent / "docs" / "kubernetes-secrets.md"


class Cluster:
    """A client for the cluster. ``address`` is the URL of the API server, and ``ca`` is its CA certificate in PEM."""

    def __init__(self, address: str, ca: str, process: subprocess.Popen[bytes]) -> None:
        self.address, self.ca, self._process = address, ca, process
        self._context = ssl.create_default_context(cadata=ca)

    def __call__(self, method: str, path: str, body: dict[str, Any] | None = None, *, token: str = _ADMIN_TOKEN) -> Any:
        """Send a request, as the administrator unless there is another ``token``. Raises HTTPError."""
        return json.loads(self._request(method, path, body, token))

    def _request(self, method: str, path: str, body: dict[str, Any] | None, token: str) -> bytes:
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.address + path, data, headers, method=method)
        with urllib.request.urlopen(request, timeout=120, context=self._context) as response:
            content: bytes = response.read()
        return content

    def token(self, namespace: str, account: str, seconds: int = 3600) -> str:
        """Create a token for a service account."""
        path = f"/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token"
        token: str = self("POST", path, {"spec": {"expirationSeconds": seconds}})["status"]["token"]
        return token

    def status(self, path: str, token: str) -> int:
        """Send a GET request and return the response status."""
        try:
            self("GET", path, token=token)
        except HTTPError as error:
            return error.code
        return 200

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Pause the API server. Its port accepts connections, but nothing responds."""
        self._process.send_signal(signal.SIGSTOP)
        try:
            os.waitpid(self._process.pid, os.WUNTRACED)  # On a busy machine, its threads can run on for a while.
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def is_ready(self) -> bool:
        try:
            return self._request("GET", "/readyz", None, _ADMIN_TOKEN) == b"ok"
        except OSError:  # also an error status, a timeout or a reset connection
            return False


@contextlib.contextmanager
def kube_apiserver() -> Iterator[Cluster]:
    """Run the control plane."""
    require("etcd", "kube-apiserver", "kube-controller-manager")
    with tempfile.TemporaryDirectory(prefix="caveau-kubernetes-") as name, contextlib.ExitStack() as stack:
        home, store, port = Path(name), free_port(), free_port()
        pair, account_key = CertificateAuthority(home).issue("server"), home / "accounts.key"
        account_key.write_bytes(RSA.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        ))  # fmt: skip
        (home / "tokens.csv").write_text(f"{_ADMIN_TOKEN},admin,1,system:masters\n")

        def start(binary: str, port: int, **flags: object) -> subprocess.Popen[bytes]:
            argv = [binary, *(f"--{name.replace('_', '-')}={value}" for name, value in flags.items())]
            (home / binary).mkdir()
            return stack.enter_context(run_process(argv, home / binary, port))

        client, peer = f"http://127.0.0.1:{store}", f"http://127.0.0.1:{store + 1}"
        start("etcd", store, data_dir=home / "data", unsafe_no_fsync="true", listen_client_urls=client,
              advertise_client_urls=client, listen_peer_urls=peer)  # fmt: skip
        process = start(
            "kube-apiserver", port, etcd_servers=client, secure_port=port, bind_address="127.0.0.1",
            advertise_address="127.0.0.1", endpoint_reconciler_type="none", service_cluster_ip_range="10.0.0.0/24",
            tls_cert_file=pair.cert, tls_private_key_file=pair.key, authorization_mode="RBAC",
            token_auth_file=home / "tokens.csv", service_account_issuer="https://kubernetes",
            service_account_key_file=account_key, service_account_signing_key_file=account_key,
        )  # fmt: skip
        cluster = Cluster(f"https://127.0.0.1:{port}", (home / "ca.pem").read_text(), process)
        until(cluster.is_ready, START_TIMEOUT_SECONDS, lambda: (home / "kube-apiserver" / "log").read_text()[-2000:])
        (home / "kubeconfig").write_text(json.dumps({
            "clusters": [
                {"name": "x", "cluster": {"server": cluster.address, "certificate-authority": f"{home}/ca.pem"}}
            ],
            "users": [{"name": "x", "user": {"token": _ADMIN_TOKEN}}],
            "contexts": [{"name": "x", "context": {"cluster": "x", "user": "x"}}],
            "current-context": "x",
        }))  # fmt: skip
        port = free_port()
        start(
            "kube-controller-manager", port, secure_port=port, bind_address="127.0.0.1", cert_dir=home / "certificates",
            kubeconfig=home / "kubeconfig", controllers="garbage-collector-controller", leader_elect="false",
        )  # fmt: skip
        _create_resources(cluster)
        # The API server authorizes requests from a cache, which learns of the new role and binding a moment later.
        token = cluster.token("caveau", "caveau")
        until(lambda: cluster.status("/api/v1/namespaces/shop", token) == 200)
        yield cluster


def _create_resources(cluster: Cluster) -> None:
    """Create the namespaces, service accounts and roles that the tests use."""
    core, rbac = "/api/v1/namespaces", "/apis/rbac.authorization.k8s.io/v1"
    for name, labels in {"caveau": {}, "shop": {"team": "shop"}, "test": {}}.items():
        cluster("POST", core, {"metadata": {"name": name, "labels": labels}})
    for namespace, name in (("caveau", "caveau"), ("shop", "web")):
        cluster("POST", f"{core}/{namespace}/serviceaccounts", {"metadata": {"name": name}})
    rules = [{"apiGroups": [""], "resources": ["pods"], "verbs": ["list"]}]
    cluster("POST", f"{rbac}/namespaces/shop/roles", {"metadata": {"name": "list-pods"}, "rules": rules})
    for manifest in manifests(_DOCS_PAGE):
        if manifest["kind"].startswith("Cluster"):
            cluster("POST", f"{rbac}/{manifest['kind'].lower()}s", manifest)
