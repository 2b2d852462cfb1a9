"""A dev server for tests. It starts once, and can be reset for each test within milliseconds."""

from __future__ import annotations

import contextlib
import fcntl
import http.client
import json
import os
import shlex
import subprocess
import tempfile
import time
import warnings
from collections.abc import Iterator, Mapping, Sequence
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import quote

from .executable import find_command, installation_advice

if TYPE_CHECKING:
    from typing import Self

    import hvac

_START_TIMEOUT_SECONDS = 60.0
_REPORTED_REQUESTS = 5
_SEEDED_TYPE = "dev-seeded"
_STOP_TIMEOUT_SECONDS = 20.0  # longer than the server waits for in-flight requests


class UnusedFaultWarning(UserWarning):
    """No request triggered an injected fault, so the test may not have seen the failure that it was written for.

    Only a filter that names this class turns it into an error, because a test of a cache expects no request.
    """


class VaultWouldRejectWarning(UserWarning):
    """Caveau has accepted a request that Vault would reject, so the test may pass although the code fails on Vault.

    Only a filter that names this class turns it into an error, because the code may never run on Vault.
    """


def is_error(warning_class: type[Warning]) -> bool:
    """Return whether a filter names the class and turns it into an error."""
    return any(action == "error" and category is warning_class for action, _, category, *_ in warnings.filters)


def _warn(message: str, category: type[Warning], stacklevel: int) -> None:
    """Issue a warning that a general filter, such as ``-W error``, does not turn into an error."""
    try:
        warnings.warn(message, category, stacklevel=stacklevel)
    except category as warning:
        if is_error(category):
            raise
        warnings.showwarning(warning, category, __file__, 0)


class ReceivedRequest(NamedTuple):
    """A request as the server has received it.

    ``path`` is decoded, and lacks ``/v1/``. The names of ``headers`` are in lower case. ``json`` is None unless the
    body is JSON of at most 64 KiB. ``status`` is None if there was no response.
    """

    method: str
    path: str
    query: dict[str, list[str]]
    headers: dict[str, str]
    json: Any
    status: int | None


class _ErrorResponse(RuntimeError):
    """The server returned an error status."""

    def __init__(self, path: str, status: int, body: str) -> None:
        super().__init__(f"{path}: {status} {body}")
        self.status = status


class Server:
    """An unsealed server with KV version 2 at ``secret/``.

    ``address`` and ``token`` are what Vault's clients need; ``environment`` has them as variables. Use it in a ``with``
    statement, or call ``close``. With ``-dev-three-node``, ``addresses`` lists the nodes of the cluster, and
    ``address`` is the node that was active at the start, or after the last ``failover`` or ``unseal``.
    """

    def __init__(self, *arguments: str, command: str = "") -> None:
        """Start the server. ``arguments`` are added to the command line of ``caveau server -dev``.

        ``command`` runs Caveau, unless the variable ``CAVEAU_COMMAND`` is set. Raises RuntimeError if Caveau is
        missing or too old, or with the log if the server does not start.
        """
        self._command = find_command(command)
        # An anonymous file, so that nothing is left behind if the test run is killed.
        self._log = tempfile.TemporaryFile(buffering=0)  # noqa: SIM115  # until ``close``
        fcntl.fcntl(self._log, fcntl.F_SETFL, os.O_APPEND)  # The server shares the offset that ``log`` moves.
        with tempfile.TemporaryDirectory(prefix="caveau-test-") as directory:
            cluster_file = Path(directory, "cluster.json")
            command_line = [
                *self._command,
                "server",
                "-dev",
                "-dev-control",
                "-dev-listen-address=127.0.0.1:0",
                "-dev-no-store-token",
                f"-dev-cluster-json={cluster_file}",
                *arguments,
            ]
            self._process = subprocess.Popen(  # noqa: S603  # ours
                command_line,
                env={"CAVEAU_TRY_SETTINGS": "none", **os.environ},  # tests save made-up hosts
                stdin=subprocess.PIPE,
                stdout=self._log,
                stderr=self._log,
                start_new_session=True,  # Ctrl-C is for the tests, which may continue in a debugger
            )
            deadline = time.monotonic() + _START_TIMEOUT_SECONDS
            while not cluster_file.exists():
                if self._process.poll() is not None or time.monotonic() > deadline:
                    text = self.log
                    self.close()
                    raise RuntimeError(f"the server did not start ({shlex.join(self._command)}):\n{text}")
                time.sleep(0.005)
            cluster = json.loads(cluster_file.read_bytes())
        self.address: str = cluster["nodes"][0]["api_address"]
        self.addresses: list[str] = [node["api_address"] for node in cluster["nodes"]]
        self.token: str = cluster["root_token"]
        self._ca_file: str = cluster["ca_cert_path"]  # of -dev-tls
        self._fault_depth = 0
        self._check_control_api()

    def _check_control_api(self) -> None:
        """Stop the server and raise RuntimeError if it lacks the newest control endpoint that this package uses."""
        try:
            self.clear_requests()
        except _ErrorResponse as error:
            if error.status == 404:  # flags such as -dev-skip-init cause other errors, and the server is still useful
                self.close()
                raise RuntimeError(
                    f"{shlex.join(self._command)} is too old for this version of the fixture. {installation_advice()}"
                ) from None
        except OSError:
            pass  # a listener from -config may require a client certificate

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self.warn_if_vault_would_reject()
        finally:
            self.close()

    def close(self) -> None:
        """Terminate the server process, killing it if it does not exit in time, and close its input pipe and log
        file.
        """
        self._process.terminate()
        if self._process.stdin is not None:
            self._process.stdin.close()  # this also stops a server behind a wrapper that does not forward signals
        try:
            self._process.wait(_STOP_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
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
        return hvac.Client(self.address, token=self.token, session=session, verify=session.verify)

    @property
    def log(self) -> str:
        """The server's log output so far."""
        self._log.seek(0)  # The functions of ``os`` would fail under pyfakefs.
        return self._log.read().decode(errors="replace")

    @property
    def requests(self) -> list[str]:
        """The latest 10,000 requests since the last reset, such as ``GET secret/data/shop/db``, including those of
        helpers such as ``seed``.
        """
        entries: list[str] = self._send("GET", "sys/dev/requests")["requests"]
        return entries

    @property
    def received(self) -> list[ReceivedRequest]:
        """The latest requests since the last reset, with their details. Those of ``seed`` are omitted."""
        entries = self._send("GET", "sys/dev/received")["received"]
        return [ReceivedRequest(*(entry[name] for name in ReceivedRequest._fields)) for entry in entries]

    def clear_requests(self) -> None:
        """Empty ``requests`` and ``received``, for example after a test's set-up."""
        self._send("DELETE", "sys/dev/requests")

    def write(self, path: str, data: Mapping[str, Any] | list[dict[str, Any]]) -> Any:
        """Send a POST request with the root token, and return the JSON response. Raises RuntimeError for an error
        status.
        """
        return self._send("POST", path, data, is_composed=False)

    def warn_if_vault_would_reject(self) -> None:
        """Issue a ``VaultWouldRejectWarning`` if Vault would have rejected any request since the last call.

        The pytest fixtures, ``reset`` and the end of a ``with`` statement call this.
        """
        try:
            lines = self._send("POST", "sys/dev/vault-warnings", {})["warnings"]
        except Exception:  # the server may be stopped, or the test may have blocked or mocked the network
            return
        if lines:
            _warn("\n".join(lines), VaultWouldRejectWarning, stacklevel=3)

    def _send(
        self, method: str, path: str, data: Any = None, *, is_composed: bool = True, is_seed: bool = False
    ) -> Any:
        """Send an API request with ``self.token`` and return the decoded body. Raises RuntimeError for 4xx and 5xx.

        The server does not compare a request that the fixture has composed with what Vault accepts. It injects no fault
        into one with ``is_seed``, which prepares a test.
        """
        headers = {"X-Vault-Token": self.token} | ({"X-Caveau-Composed": "true"} if is_composed else {})
        if is_seed:
            headers["X-Caveau-Seed"] = "true"
        host = self.address.partition("://")[2]
        connection = http.client.HTTPConnection(host, timeout=60)
        if self._ca_file:
            import ssl

            connection = http.client.HTTPSConnection(
                host, timeout=60, context=ssl.create_default_context(cafile=self._ca_file)
            )
        with contextlib.closing(connection):
            connection.request(method, f"/v1/{path}", json.dumps(data, default=_encode_duration), headers)
            response = connection.getresponse()
            raw = response.read()
        if response.status >= 400:
            raise _ErrorResponse(path, response.status, raw.decode(errors="replace"))
        return json.loads(raw or b"null")

    def seed(self, secrets_: Mapping[str, Mapping[str, Any]]) -> None:
        """Store secrets by their paths: ``{"secret/shop/db": {"password": "x"}}``.

        A path without a mount returns ``data`` with a new lease for each read:
        ``{"database/creds/app": {"ttl": "1h", "max_ttl": "24h", "data": {"password": "x"}}}``. If ``data`` is a list,
        each read returns its next item, and the last one is repeated. With ``"lease": False`` instead of ``ttl``, reads
        return no lease. Faults do not affect this method.
        """
        mounts = self._send("GET", "sys/mounts", is_seed=True)["data"]
        for path, data in secrets_.items():
            name = path.strip("/")
            mount = next((prefix for prefix in mounts if name.startswith(prefix)), "")  # mounts are never nested
            if not mount and "data" in data and ("ttl" in data or data.get("lease") is False):
                mount = f"{name.partition('/')[0]}/"
                mounts[mount] = {"type": _SEEDED_TYPE}
                self._send("POST", f"sys/mounts/{quote(mount[:-1])}", mounts[mount], is_seed=True)
            if not mount:
                raise RuntimeError(f"no mount found for {path}: enable it first, or give ttl and data for a lease")
            if mounts[mount]["type"] == _SEEDED_TYPE:
                name, data = f"{mount}seed", {**data, "path": name.removeprefix(mount)}
            elif (mounts[mount]["options"] or {}).get("version") == "2":
                if name.startswith(f"{mount}data/"):
                    corrected = mount + name.removeprefix(f"{mount}data/")
                    warnings.warn(
                        f"seed adds data/ automatically. For the API path {name}, use {corrected}", stacklevel=2
                    )
                name, data = f"{mount}data/{name.removeprefix(mount)}", {"data": data}
            self._send("POST", quote(name), data, is_seed=True)

    def mark(self) -> None:
        """Make ``reset`` return to the current state instead of the initial one."""
        self.write("sys/dev/mark", {})

    def reset(self) -> None:
        """Undo all changes since the start or the last ``mark``, and unseal."""
        try:
            self.warn_if_vault_would_reject()
        finally:
            self.write("sys/dev/reset", {})

    def seal(self) -> None:
        """Seal the server. It returns 503 for every request until ``unseal`` or ``reset``."""
        self._send("POST", "sys/seal", {}, is_seed=True)

    def unseal(self) -> None:
        """Unseal the server, or all nodes of a cluster. Unlike ``reset``, this keeps all data and tokens."""
        self.write("sys/dev/unseal", {})
        self.address = self._send("GET", "sys/dev/active")["active"]

    def failover(self) -> str:
        """Seal the active node of a cluster, and wait until another node is active. Returns the new ``address``.

        The sealed node rejoins the cluster with ``unseal`` or the next ``failover``.
        """
        self.address = str(self.write("sys/dev/failover", {})["active"])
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
        token: str = self._send("POST", "auth/token/create", {}, is_seed=True)["auth"]["client_token"]
        self._send("POST", "auth/token/revoke", {"token": token}, is_seed=True)
        return token

    def advance(self, seconds: float | str | timedelta) -> None:
        """Advance the server's clock until the next ``reset``. Tokens and leases expire as if the time had passed.

        ``seconds`` can also be a duration such as ``"1h"``.
        """
        self.write("sys/dev/advance", {"seconds": seconds})

    @contextlib.contextmanager
    def failing(
        self, status: int | Sequence[int | Mapping[str, Any]] = 503, path: str = "*", times: int | None = None, *,
        method: str | Sequence[str] | None = None, body: Any = None, headers: Mapping[str, str | int] | None = None,
    ) -> Iterator[None]:  # fmt: skip
        """Make requests fail with ``status``, or only the first ``times`` of them. ``path`` is the path of a secret as
        for ``seed``, or an API path below ``/v1/``, and ``*`` stands for any text. ``method`` selects one HTTP method
        or several, and POST also matches PUT. ``body`` is sent as JSON, unless it is a string. If no request has
        matched at the end of the block, an ``UnusedFaultWarning`` is issued.

        With a list as ``status``, each request gets the next step, and those after the last succeed. The step 200 is
        a success, which the server handles as usual. A step such as ``{"status": 429, "headers": {...}}`` has its own
        ``headers`` or ``body``."""
        response = {"status": status, "body": body, "headers": None if headers is None else dict(headers)}
        with self._inject_fault({**response, "path": path, "method": method, "times": times}):
            yield

    @contextlib.contextmanager
    def slow(
        self, seconds: float | str | timedelta, path: str = "*", times: int | None = None, *,
        method: str | Sequence[str] | None = None,
    ) -> Iterator[None]:  # fmt: skip
        """Delay responses by ``seconds``. The other arguments are the same as for ``failing``."""
        with self._inject_fault({"delay": seconds, "path": path, "method": method, "times": times}):
            yield

    @contextlib.contextmanager
    def dropping(
        self, path: str = "*", times: int | None = None, *, processed: bool = False,
        method: str | Sequence[str] | None = None,
    ) -> Iterator[None]:  # fmt: skip
        """Close the connection instead of responding. The other arguments are the same as for ``failing``.

        With ``processed``, the request takes effect first, and only its response is lost.
        """
        drop = "response" if processed else "request"
        with self._inject_fault({"drop": drop, "path": path, "method": method, "times": times}):
            yield

    @contextlib.contextmanager
    def _inject_fault(self, options: Mapping[str, Any]) -> Iterator[None]:
        """Inject a fault for the duration of the block. Faults can be nested, and then all apply."""
        fault = {name: value for name, value in options.items() if value is not None}
        outer: list[Any] = [None] * self._fault_depth  # None leaves an outer fault unchanged
        self.write("sys/dev/fail", [*outer, fault])
        self._fault_depth += 1
        try:
            yield
        finally:
            self._fault_depth -= 1
            faults = self._send("GET", "sys/dev/fail")["faults"]  # empty if the test has reset the server
            self.write("sys/dev/fail", outer)
            expected = len(fault["status"]) if isinstance(fault.get("status"), (list, tuple)) else 1
            if faults and (triggered := faults[-1]["triggered"]) < expected:
                recent = ", ".join(self.requests[-_REPORTED_REQUESTS:]) or "none"
                count = f"only {triggered} of {expected} requests" if triggered else "no request"
                message = f"{count} triggered the fault for {fault['path']!r}. The latest requests were: {recent}"
                _warn(message, UnusedFaultWarning, stacklevel=6)  # above two generators and their wrappers


def _encode_duration(value: object) -> float:
    if not isinstance(value, timedelta):
        raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")
    seconds = value.total_seconds()
    return int(seconds) if seconds.is_integer() else seconds  # Vault rejects a float
