"""Server processes that share a PostgreSQL database, with the smallest configuration that works."""

import contextlib
import http.client
import json
from pathlib import Path

from caveau.tests.server.running import ServerProcess, port_of
from caveau.tests.support.waiting import until


class Servers:
    """Starts servers on one database, and sends requests to them with the root token."""

    def __init__(self, directory: Path, url: str) -> None:
        self._directory, self.url = directory, url
        self.processes: list[ServerProcess] = []
        self.environ: dict[str, str] = {}
        self.key = self.token = ""
        self.multiplier = 10  # so that a busy machine is not mistaken for a failure

    def launch(self, extra_config: str = "", wrapper: tuple[str, ...] = ()) -> ServerProcess:
        """Start a server without waiting for it."""
        home = self._directory / f"server{len(self.processes)}"
        home.mkdir()
        multiplier = "" if wrapper else f"performance_multiplier = {self.multiplier}"  # unknown to older releases
        (home / "caveau.hcl").write_text(
            f'storage "postgresql" {{\n ha_enabled = "true"\n {multiplier}\n}}\n'
            f'listener "tcp" {{\n address = "127.0.0.1:0"\n tls_disable = true\n}}\n{extra_config}'
        )
        environ = {"VAULT_PG_CONNECTION_URL": self.url, **self.environ}
        self.processes.append(ServerProcess(home, f"-config={home / 'caveau.hcl'}", environ=environ, wrapper=wrapper))
        return self.processes[-1]

    def add(self, extra_config: str = "", wrapper: tuple[str, ...] = ()) -> ServerProcess:
        """Start and unseal a server. The first one also initializes the store, and mounts KV version 1 at ``kv/``."""
        server = self.launch(extra_config, wrapper).started()
        is_first = not self.key
        if is_first:
            response = self.call(server, "POST", "sys/init", {"secret_shares": 1, "secret_threshold": 1})
            self.key, self.token = response["keys"][0], response["root_token"]
        self.unseal(server)
        if is_first:
            self.call(server, "POST", "sys/mounts/kv", {"type": "kv"})
        return server

    def unseal(self, server: ServerProcess) -> None:
        assert not self.call(server, "POST", "sys/unseal", {"key": self.key})["sealed"]

    def send(self, server: ServerProcess, method: str, path: str, body=None) -> tuple[int, dict[str, str], bytes]:
        """Send one request, and return the status, the headers and the body."""
        content = body if body is None or isinstance(body, bytes) else json.dumps(body)
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port_of(server), timeout=60)) as connection:
            connection.request(method, f"/v1/{path}", content, {"X-Vault-Token": self.token})
            response = connection.getresponse()
            return response.status, dict(response.headers), response.read()

    def call(self, server: ServerProcess, method: str, path: str, body=None, *, raw: bool = False):
        """Repeat a request while the server is unavailable or redirects it, and return the successful response."""
        responses = []

        def is_final():
            responses.append(self.send(server, method, path, body))
            return responses[-1][0] not in (307, 503)

        until(is_final, problem=lambda: (responses[-1], server.log))
        response = responses[-1]
        assert response[0] < 300, (response, server.log)
        return response[2] if raw else json.loads(response[2] or b"{}")

    def health(self, server: ServerProcess) -> int:
        return self.send(server, "GET", "sys/health")[0]

    def wait_for_health(self, server: ServerProcess, *statuses: int) -> None:
        until(lambda: self.health(server) in statuses, problem=lambda: server.log)

    def wait_for_problems(self, server: ServerProcess, *subjects: str, path: str = "sys/problems") -> None:
        """Wait until the server lists problems with exactly these subjects."""
        until(
            lambda: tuple(item["subject"] for item in self.call(server, "GET", path)["data"]["problems"]) == subjects,
            problem=lambda: server.log,
        )

    def kill_all(self) -> None:
        for server in self.processes:
            if server.process.poll() is None:
                server.process.kill()
                server.process.wait()


def api_address(server: ServerProcess) -> str:
    return f"http://127.0.0.1:{port_of(server)}"
