"""A dev server for tests. It starts once, and can be reset for each test within milliseconds."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import subprocess
import sys
import tempfile
import time
import warnings
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self
from urllib.parse import quote

if TYPE_CHECKING:
    import hvac

_START_TIMEOUT_SECONDS = 60.0
_STOP_TIMEOUT_SECONDS = 20.0  # longer than the server waits for in-flight requests


class Server:
    """An unsealed server with KV version 2 at ``secret/``.

    ``address`` and ``token`` are what Vault's clients need; ``environment`` has them as variables. Use it in a ``with``
    statement, or call ``close``. With ``-dev-three-node``, ``addresses`` lists the nodes of the cluster, and
    ``address`` is the node that was active at the start, or after the last ``failover`` or ``unseal``.
    """

    def __init__(self, *arguments: str) -> None:
        """Start the server. ``arguments`` are added to the command line of ``caveau server -dev``. Raises RuntimeError
        with the log if it does not start."""
        # An anonymous file, so that nothing is left behind if the test run is killed.
        self._log = tempfile.TemporaryFile()  # noqa: SIM115  # until ``close``
        with tempfile.TemporaryDirectory(prefix="caveau-test-") as directory:
            cluster_file = Path(directory, "cluster.json")
            command = [
                # -P: the project may have a module with the name of one in the standard library, such as secrets.py
                sys.executable,
                "-P",
                "-m",
                "caveau",
                "server",
                "-dev",
                "-dev-control",
                "-dev-listen-address=127.0.0.1:0",
                "-dev-no-store-token",
                f"-dev-cluster-json={cluster_file}",
                *arguments,
            ]
            self._process = subprocess.Popen(  # noqa: S603  # ours
                command,
                stdin=subprocess.PIPE,
                stdout=self._log,
                stderr=self._log,
                process_group=0,  # Ctrl-C is for the tests, which may continue in a debugger
            )
            deadline = time.monotonic() + _START_TIMEOUT_SECONDS
            while not cluster_file.exists():
                if self._process.poll() is not None or time.monotonic() > deadline:
                    text = self.log
                    self.close()
                    raise RuntimeError(f"the server did not start:\n{text}")
                time.sleep(0.005)
            cluster = json.loads(cluster_file.read_bytes())
        self.address: str = cluster["nodes"][0]["api_address"]
        self.addresses: list[str] = [node["api_address"] for node in cluster["nodes"]]
        self.token: str = cluster["root_token"]
        self._ca_file: str = cluster["ca_cert_path"]  # of -dev-tls
        self._fault_depth = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Terminate the server process, killing it if it does not exit in time, and close its input pipe and log
        file.
        """
        self._process.terminate()
        try:
            self._process.wait(_STOP_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        if self._process.stdin is not None:
            self._process.stdin.close()
        self._log.close()

    @property
    def environment(self) -> dict[str, str]:
        """``VAULT_ADDR`` and ``VAULT_TOKEN`` for applications under test, and with ``-dev-tls`` also
        ``VAULT_CACERT``.
        """
        variables = {"VAULT_ADDR": self.address, "VAULT_TOKEN": self.token}
        return variables | {"VAULT_CACERT": self._ca_file} if self._ca_file else variables

    @property
    def client(self) -> hvac.Client:
        """A new client of the package ``hvac``, with the root token. It ignores proxies and ``.netrc``, which also
        saves a fifth of its time."""
        import hvac
        import requests

        session = requests.Session()
        session.trust_env = False
        session.verify = self._ca_file or True
        return hvac.Client(self.address, token=self.token, session=session)

    @property
    def log(self) -> str:
        """The server's log output so far."""
        descriptor = self._log.fileno()
        # pread leaves the offset alone, because the server is still writing
        return os.pread(descriptor, os.fstat(descriptor).st_size, 0).decode(errors="replace")

    @property
    def requests(self) -> list[str]:
        """The latest 10,000 requests since the last reset, such as ``GET secret/data/shop/db``, including those of
        helpers such as ``seed``.
        """
        entries: list[str] = self._send("GET", "sys/dev/requests")["requests"]
        return entries

    def write(self, path: str, data: Mapping[str, Any] | list[dict[str, Any]]) -> Any:
        """Send a POST request with the root token, and return the JSON response. Raises RuntimeError for an error
        status.
        """
        return self._send("POST", path, data)

    def _send(self, method: str, path: str, data: Any = None) -> Any:
        """Send an API request with ``self.token`` and return the decoded body. Raises RuntimeError for 4xx and 5xx."""
        host = self.address.partition("://")[2]
        connection = http.client.HTTPConnection(host, timeout=60)
        if self._ca_file:
            import ssl

            connection = http.client.HTTPSConnection(
                host, timeout=60, context=ssl.create_default_context(cafile=self._ca_file)
            )
        with contextlib.closing(connection):
            connection.request(method, f"/v1/{path}", json.dumps(data), {"X-Vault-Token": self.token})
            response = connection.getresponse()
            raw = response.read()
        if response.status >= 400:
            raise RuntimeError(f"{path}: {response.status} {raw.decode(errors='replace')}")
        return json.loads(raw or b"null")

    def seed(self, secrets_: Mapping[str, Mapping[str, Any]]) -> None:
        """Store secrets by their paths: ``{"secret/shop/db": {"password": "x"}}``."""
        mounts = self._send("GET", "sys/mounts")["data"]
        for path, data in secrets_.items():
            name = path.strip("/")
            mount = next((prefix for prefix in mounts if name.startswith(prefix)), "")  # mounts are never nested
            if not mount:
                raise RuntimeError(f"no mount found for {path}: enable it first")
            if (mounts[mount]["options"] or {}).get("version") == "2":
                if name.startswith(f"{mount}data/"):
                    corrected = mount + name.removeprefix(f"{mount}data/")
                    warnings.warn(
                        f"seed adds data/ automatically. For the API path {name}, use {corrected}", stacklevel=2
                    )
                name, data = f"{mount}data/{name.removeprefix(mount)}", {"data": data}
            self.write(quote(name), data)

    def mark(self) -> None:
        """Make ``reset`` return to the current state instead of the initial one."""
        self.write("sys/dev/mark", {})

    def reset(self) -> None:
        """Undo all changes since the start or the last ``mark``, and unseal."""
        self.write("sys/dev/reset", {})

    def seal(self) -> None:
        """Seal the server. It returns 503 for every request until ``unseal`` or ``reset``."""
        self.write("sys/seal", {})

    def unseal(self) -> None:
        """Unseal the server, or all nodes of a cluster. Unlike ``reset``, this keeps all data and tokens."""
        self.write("sys/dev/unseal", {})
        self.address = self._send("GET", "sys/dev/active")["active"]

    def failover(self) -> str:
        """Seal the active node of a cluster, and wait until another node is active. Returns the new ``address``.

        The sealed node rejoins the cluster with ``unseal`` or the next ``failover``.
        """
        self.address = self.write("sys/dev/failover", {})["active"]
        return self.address

    def kubernetes_auth(
        self,
        role: str,
        *,
        policies: Sequence[str] | None = None,
        namespace: str | None = None,
        service_account: str | None = None,
        claims: Mapping[str, Any] | None = None,
        mount: str | None = None,
    ) -> str:
        """Set up the Kubernetes auth method and ``role``, and return a service account token to log in with.

        By default, the service account has the name of the role, and is in the namespace ``default``.
        """
        options = {"namespace": namespace, "service_account": service_account, "claims": claims, "mount": mount}
        jwt: str = self.write("sys/dev/auth/kubernetes", {"role": role, "policies": policies, **options})["jwt"]
        return jwt

    def jwt_auth(
        self,
        role: str,
        *,
        policies: Sequence[str] | None = None,
        claims: Mapping[str, Any] | None = None,
        mount: str | None = None,
    ) -> str:
        """Set up the JWT auth method and ``role``, and return a JWT to log in with. ``claims`` are added to it."""
        body = {"role": role, "policies": policies, "claims": claims, "mount": mount}
        jwt: str = self.write("sys/dev/auth/jwt", body)["jwt"]
        return jwt

    def oidc_auth(
        self,
        role: str,
        *,
        policies: Sequence[str] | None = None,
        claims: Mapping[str, Any] | None = None,
        redirect_uris: Sequence[str] | None = None,
        mount: str | None = None,
    ) -> None:
        """Set up the OIDC auth method and ``role``, with a provider that approves every login as a user with
        ``claims``.
        """
        options = {"claims": claims, "redirect_uris": redirect_uris, "mount": mount}
        self.write("sys/dev/auth/oidc", {"role": role, "policies": policies, **options})

    def expired_token(self) -> str:
        """Return a token that is no longer valid."""
        token: str = self.write("auth/token/create", {})["auth"]["client_token"]
        self.write("auth/token/revoke", {"token": token})
        return token

    def advance(self, seconds: float) -> None:
        """Advance the server's clock until the next ``reset``. Tokens and leases expire as if the time had passed."""
        self.write("sys/dev/advance", {"seconds": seconds})

    @contextlib.contextmanager
    def failing(self, status: int = 503, path: str = "*", times: int | None = None) -> Iterator[None]:
        """Make requests fail with ``status``, or only the first ``times`` of them. ``path`` is the path below ``/v1/``,
        where ``*`` stands for any text."""
        with self._inject_fault({"status": status, "path": path}, times):
            yield

    @contextlib.contextmanager
    def slow(self, seconds: float, path: str = "*", times: int | None = None) -> Iterator[None]:
        """Delay responses by ``seconds``. ``path`` and ``times`` are the same as for ``failing``."""
        with self._inject_fault({"delay": seconds, "path": path}, times):
            yield

    @contextlib.contextmanager
    def dropping(self, path: str = "*", times: int | None = None, *, processed: bool = False) -> Iterator[None]:
        """Close the connection instead of responding. ``path`` and ``times`` are the same as for ``failing``.

        With ``processed``, the request takes effect first, and only its response is lost.
        """
        with self._inject_fault({"drop": "response" if processed else "request", "path": path}, times):
            yield

    @contextlib.contextmanager
    def _inject_fault(self, fault: dict[str, Any], times: int | None) -> Iterator[None]:
        """Inject a fault for the duration of the block. Faults can be nested, and then all apply."""
        if times is not None:
            fault["times"] = times
        outer: list[Any] = [None] * self._fault_depth  # None leaves an outer fault unchanged
        self.write("sys/dev/fail", [*outer, fault])
        self._fault_depth += 1
        try:
            yield
        finally:
            self._fault_depth -= 1
            self.write("sys/dev/fail", outer)
