"""Consul and Nomad servers on loopback: the real binaries, and fakes based on their documentation and responses.

The fakes are as strict as Consul 1.16 and Nomad 1.11: errors are plain text, unknown fields are rejected, and the ACL
system can be bootstrapped only once.
"""

import contextlib
import http.server
import json
import subprocess
import sys
import threading
import urllib.request
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.error import HTTPError, URLError
from urllib.parse import parse_qs, urlsplit

from caveau.tests.support.peers import free_port
from caveau.tests.support.tools import find
from caveau.tests.support.waiting import until

MANAGEMENT = {"ID": "00000000-0000-0000-0000-000000000001", "Name": "global-management"}


class AclServer:
    """A test client for the ACL API of a server. It uses the bootstrap token by default."""

    def __init__(self, service: str, address: str) -> None:
        self.service, self.address = service, address
        self.token = ""

    def request(self, method: str, path: str, body: Any = None, token: str = "") -> Any:
        """Send a request and return the decoded JSON response. Raises HTTPError on an error status."""
        headers = {f"X-{self.service}-Token": token or self.token}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"http://{self.address}/v1/{path}", data, headers, method=method)
        with urllib.request.urlopen(request, timeout=30) as response:
            return json.loads(response.read() or b"null")

    def bootstrap(self) -> None:
        self.token = self.request("PUT", "acl/bootstrap")["SecretID"]

    def tokens(self) -> dict[str, dict[str, Any]]:
        """Return all tokens, keyed by accessor."""
        return {token["AccessorID"]: token for token in self.request("GET", "acl/tokens")}

    def accepts(self, secret: str) -> bool:
        """Return whether the server accepts ``secret`` as a valid token."""
        try:
            self.request("GET", "acl/token/self", token=secret)
        except HTTPError as error:
            if error.code not in (403, 404):
                raise
            return False
        return True


def _consul_config(home: Path, ports: list[int]) -> dict[str, Any]:
    return {
        "server": True, "bootstrap_expect": 1, "data_dir": str(home / "data"), "disable_update_check": True,
        "bind_addr": "127.0.0.1", "client_addr": "127.0.0.1", "performance": {"raft_multiplier": 1},
        "ports": dict(zip(("http", "serf_lan", "server"), ports, strict=True))
        | {"dns": -1, "grpc": -1, "serf_wan": -1},
        "acl": {"enabled": True, "default_policy": "deny"},
    }  # fmt: skip


def _nomad_config(home: Path, ports: list[int]) -> dict[str, Any]:
    names = ("http", "rpc", "serf")
    return {
        "server": {"enabled": True, "bootstrap_expect": 1, "raft_multiplier": 1}, "data_dir": str(home / "data"),
        "bind_addr": "127.0.0.1", "advertise": dict.fromkeys(names, "127.0.0.1"), "disable_update_check": True,
        "ports": dict(zip(names, ports, strict=True)), "acl": {"enabled": True},
    }  # fmt: skip


@contextlib.contextmanager
def run_real_server(service: str, home: Path) -> Iterator[AclServer]:
    """Run a real Consul or Nomad with bootstrapped ACLs."""
    ports = [free_port() for _ in range(3)]
    config, log = home / "server.json", home / "log"
    settings, option = {"Consul": (_consul_config, "-config-file"), "Nomad": (_nomad_config, "-config")}[service]
    config.write_text(json.dumps(settings(home, ports)))
    server = AclServer(service, f"127.0.0.1:{ports[0]}")

    def is_ready() -> bool:
        """Try to bootstrap the ACLs, and return whether that succeeded.

        A new server must first elect itself, and Consul must also leave the legacy ACL mode.
        """
        assert process.poll() is None, log.read_text()
        with contextlib.suppress(URLError, OSError):
            server.bootstrap()
        return bool(server.token)

    with log.open("wb") as out:
        process = subprocess.Popen([find(service.lower()), "agent", f"{option}={config}"], stdout=out, stderr=out)
        try:
            until(is_ready, problem=log.read_text)
            yield server
        finally:
            process.terminate()
            process.wait(60)


class ApiError(Exception):
    """An HTTP error response. The arguments are the status and the text."""


class FakeAclServer(AclServer):
    """Base class of the fake Consul and Nomad servers.

    ``busy`` is the number of upcoming requests to reject with 429. ``requests`` records the method and path of each
    request. ``interrupt`` is called after a token is created, before the response is sent.
    """

    def __init__(self, service: str, address: str) -> None:
        super().__init__(service, address)
        self.stored: dict[str, dict[str, Any]] = {}
        self.is_bootstrapped = False
        self.busy = 0
        self.requests = list[str]()
        self.interrupt = lambda: None

    def handle(self, method: str, path: str, query: dict[str, list[str]], secret: str, body: Any) -> Any:
        """Handle a request and return the JSON body of the response. Raises ApiError for an error response."""
        self.requests.append(f"{method} {path}")
        if self.busy:
            self.busy -= 1
            raise ApiError(429, "rate limit exceeded, try again later or against a different server")
        if (method, path) == ("PUT", "/v1/acl/bootstrap"):
            return self.create_bootstrap_token(body or {})
        caller_token = next((token for token in self.stored.values() if token["SecretID"] == secret), None)
        if (method, path) == ("GET", "/v1/acl/token/self"):
            return caller_token or self.reject_unknown_token(secret)
        self.check_management(caller_token)
        if (method, path) == ("GET", "/v1/acl/tokens"):
            return [{k: v for k, v in token.items() if k != "SecretID"} for token in self.stored.values()]
        if (method, path) == ("PUT", "/v1/acl/token"):
            return self.create_token(body)
        accessor = path.removeprefix("/v1/acl/token/")
        if method == "DELETE" and accessor != path:
            return self.delete(accessor, query)
        if method == "GET" and accessor != path:
            if accessor not in self.stored:
                raise ApiError(*((403, "ACL not found") if self.service == "Consul" else (404, "ACL token not found")))
            return self.stored[accessor]
        raise ApiError(404, f"Invalid URL path: not a recognized HTTP API endpoint: {path}")

    def add(self, token: dict[str, Any]) -> dict[str, Any]:
        self.stored[token["AccessorID"]] = token
        self.interrupt()
        return token

    def build_token(self, **fields: Any) -> dict[str, Any]:
        return {"AccessorID": str(uuid.uuid4()), "SecretID": str(uuid.uuid4()), **fields}

    def create_bootstrap_token(self, body: dict[str, str]) -> Any:
        raise NotImplementedError

    def reject_unknown_token(self, secret: str) -> Any:
        raise NotImplementedError

    def check_management(self, caller_token: dict[str, Any] | None) -> None:
        raise NotImplementedError

    def create_token(self, body: dict[str, Any]) -> Any:
        raise NotImplementedError

    def delete(self, accessor: str, query: dict[str, list[str]]) -> Any:
        raise NotImplementedError


class FakeConsul(FakeAclServer):
    """A fake Consul. ``enterprise`` enables namespaces and partitions. ``old`` emulates Consul 1.10 or earlier, where
    tokens can have inline rules.
    """

    enterprise = old = False
    policies = {"global-management", "reader", "shop"}
    fields = {"AccessorID", "Description", "Policies", "Roles", "ServiceIdentities", "NodeIdentities", "Local"}

    def create_bootstrap_token(self, body: dict[str, str]) -> Any:
        if self.is_bootstrapped:
            raise ApiError(403, "Permission denied: ACL bootstrap no longer allowed (reset index: 8)")
        self.is_bootstrapped = True
        secret = body.get("BootstrapSecret") or str(uuid.uuid4())
        return self.add(self.build_token(SecretID=str(uuid.UUID(secret)), Policies=[MANAGEMENT], Local=False))

    def reject_unknown_token(self, secret: str) -> Any:
        raise ApiError(403, "token does not exist: ACL not found")

    def check_management(self, caller_token: dict[str, Any] | None) -> None:
        if caller_token is None:
            raise ApiError(403, "ACL not found")
        if MANAGEMENT not in caller_token["Policies"]:
            raise ApiError(403, "Permission denied: token lacks permission 'acl:write'")

    def handle(self, method: str, path: str, query: dict[str, list[str]], secret: str, body: Any) -> Any:
        if self.old and path.startswith("/v1/acl/info/"):
            return [{"ID": id_} for id_ in self.stored if id_ == path.rpartition("/")[2]]
        if path.startswith(("/v1/acl/create", "/v1/acl/destroy/")):
            if not self.old:
                raise ApiError(410, f"Endpoint {path} for the legacy ACL system was removed in Consul 1.11.")
            self.check_management(next((token for token in self.stored.values() if token["SecretID"] == secret), None))
            id_ = body["ID"] if body else path.rpartition("/")[2]
            if body:
                self.stored[id_] = {"AccessorID": "", "SecretID": id_, "Rules": body["Rules"], "Policies": []}
            else:
                self.stored.pop(id_, None)
            return {"ID": id_} if body else True
        return super().handle(method, path, query, secret, body)

    def create_token(self, body: dict[str, Any]) -> Any:
        enterprise_fields = {"Namespace", "Partition"}
        if unknown := body.keys() - self.fields - (enterprise_fields if self.enterprise else set()):
            raise ApiError(400, f'Token decoding failed: json: unknown field "{min(unknown)}"')
        if str(uuid.UUID(body["AccessorID"])) in self.stored:
            raise ApiError(500, "Invalid Token: AccessorID is already in use")
        policies = [MANAGEMENT if link.get("ID") == MANAGEMENT["ID"] else link for link in body.get("Policies", [])]
        for link in policies:
            if link["Name"] not in self.policies:
                raise ApiError(500, f'No such ACL policy with name "{link["Name"]}"')
        if any(not link.get("Datacenter") for link in body.get("NodeIdentities", [])):
            raise ApiError(500, "Node identity is missing the datacenter field on this token")
        return self.add(self.build_token(**body | {"Policies": policies}))

    def delete(self, accessor: str, query: dict[str, list[str]]) -> Any:
        if query.keys() - ({"ns", "partition"} if self.enterprise else set()):
            raise ApiError(400, 'Invalid query parameter: "ns" - Namespaces is a Consul Enterprise feature')
        token = self.stored.get(accessor)
        scope = {"Namespace": query.get("ns", [""])[0], "Partition": query.get("partition", [""])[0]}
        if token is None or any(token.get(name, "") != value for name, value in scope.items()):
            raise ApiError(403, "token does not exist: ACL not found")
        del self.stored[accessor]
        return True


class FakeNomad(FakeAclServer):
    """A fake Nomad. ``test_nomad.py`` compares its responses with those of a real one."""

    def create_bootstrap_token(self, body: dict[str, str]) -> Any:
        if self.is_bootstrapped:
            raise ApiError(400, "ACL bootstrap already done (reset index: 7)")
        self.is_bootstrapped = True
        secret = body.get("BootstrapSecret") or str(uuid.uuid4())
        return self.add(self.build_token(SecretID=str(uuid.UUID(secret)), Name="Bootstrap Token", Type="management"))

    def reject_unknown_token(self, secret: str) -> Any:
        if len(secret) != 36:  # Nomad treats anything other than a UUID as a JWT.
            raise ApiError(
                500, "failed to parse signed token: go-jose/go-jose: compact JWS format must have three parts"
            )
        raise ApiError(403, "Permission denied")

    def check_management(self, caller_token: dict[str, Any] | None) -> None:
        if caller_token is None or caller_token["Type"] != "management":
            raise ApiError(403, "Permission denied")

    def create_token(self, body: dict[str, Any]) -> Any:
        if accessor := body.get("AccessorID"):
            raise ApiError(400, f"cannot find token {accessor}")
        errors = []
        if len(body["Name"].encode()) > 256:
            errors.append("token name too long")
        if body["Type"] == "client" and not body["Policies"]:
            errors.append("client token missing policies or roles")
        if body["Type"] == "management" and body["Policies"]:
            errors.append("management token cannot be associated with policies or roles")
        if errors:
            raise ApiError(400, f"token 0 invalid: {len(errors)} error occurred:\n\t* {errors[0]}\n\n")
        return self.add(self.build_token(**body))

    def delete(self, accessor: str, query: dict[str, list[str]]) -> Any:
        if accessor not in self.stored:
            raise ApiError(400, f"Cannot delete nonexistent tokens: {accessor}")
        del self.stored[accessor]
        return None


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    described: FakeAclServer

    def _respond(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        url = urlsplit(self.path)
        secret = self.headers.get(f"X-{self.described.service}-Token", "")
        try:
            value = self.described.handle(
                self.command, url.path, parse_qs(url.query), secret, json.loads(body) if body else None
            )
            status, content_type, text = 200, "application/json", b"" if value is None else json.dumps(value).encode()
        except ApiError as error:
            status, content_type, text = error.args[0], "text/plain; charset=utf-8", error.args[1].encode()
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    do_GET = do_PUT = do_DELETE = _respond

    def log_message(self, *_: Any) -> None:
        """Print nothing."""


@contextlib.contextmanager
def run_fake_server(kind: type[FakeAclServer], port: int = 0) -> Iterator[Any]:
    """Run a fake server of class ``kind`` that has no tokens yet."""
    handler = type("Handler", (_Handler,), {})
    with http.server.ThreadingHTTPServer(("127.0.0.1", port), handler) as listener:
        listener.daemon_threads = True
        service = "Consul" if kind is FakeConsul else "Nomad"
        handler.described = kind(service, f"127.0.0.1:{listener.server_port}")  # type: ignore[attr-defined]
        threading.Thread(target=listener.serve_forever, args=(0.02,), daemon=True).start()
        yield handler.described  # type: ignore[attr-defined]
        listener.shutdown()


if __name__ == "__main__":  # for docs/consul.md: python -m caveau.tests.support.acl_servers Consul 127.0.0.1:8500
    _kind = {"Consul": FakeConsul, "Nomad": FakeNomad}[sys.argv[1]]
    with run_fake_server(_kind, int(sys.argv[2].rpartition(":")[2])):
        threading.Event().wait()
