"""A server of the release under test that keeps its data between runs, and unseals automatically."""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from caveau.tests.server.running import STARTED, ServerProcess
from caveau.tests.support.peers import clean_environment, free_port, server_at
from caveau.tests.support.waiting import until

from .comparison import Api, Release

_CONFIG = f"""
seal "static" {{
  current_key_id = "1"
  current_key    = "{"ab" * 32}"
}}
listener "tcp" {{
  address     = "127.0.0.1:$PORT"
  tls_disable = true
}}
api_addr      = "http://127.0.0.1:$PORT"
disable_mlock = true
"""


class Installation:
    """``storage`` is the storage block. ``token`` is the root token, if the storage is already initialized."""

    def __init__(self, release: Release, home: Path, storage: str, token: str = "") -> None:
        home.mkdir(exist_ok=True)
        self.home, self.token, self.config_file = home, token, home / "server.hcl"
        self._release, self._config, self._port = release, storage + _CONFIG, free_port()

    @contextlib.contextmanager
    def running(self, *, join: Api | None = None) -> Iterator[Api]:
        """Run the server. It is initialized at its first start, unless it joins a Raft cluster."""
        with server_at(self.home, self._release.command, self._config, self._port) as server:
            if join:
                Api(server).write("sys/storage/raft/join", {"leader_api_addr": join.server.address})
            elif not self.token:
                self.token = (
                    Api(server).write("sys/init", {"recovery_shares": 1, "recovery_threshold": 1}).body["root_token"]
                )
            api = Api(replace(server, token=self.token))
            until(lambda: api.accepts(self.token), problem=server.log.read_text)
            yield api

    @contextlib.contextmanager
    def uninitialized(self) -> Iterator[Api]:
        with server_at(self.home, self._release.command, self._config, self._port) as server:
            yield Api(server)

    def start_once(self, stop_at: str = STARTED) -> tuple[bool, str]:
        """Run the server until it exits or prints ``stop_at``. Return whether it was still running, and its output."""
        self.config_file.write_text(self._config.replace("$PORT", str(self._port)).replace("$HOME", str(self.home)))
        server = ServerProcess(self.home, f"-config={self.config_file}", wrapper=self._release.python[:-1])
        try:
            until(lambda: stop_at in server.out + server.log or server.process.poll() is not None)
            return server.process.poll() is None, server.out + server.log
        finally:
            if server.process.poll() is None:
                server.process.kill()
            server.process.wait()

    def caveau(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run the CLI with the root token."""
        variables = {"VAULT_ADDR": f"http://127.0.0.1:{self._port}", "VAULT_TOKEN": self.token}
        return subprocess.run(
            [*self._release.command, *arguments],
            cwd=self.home,
            env=clean_environment(self.home) | variables,
            input="",
            capture_output=True,
            text=True,
        )


def on_postgresql(release: Release, home: Path, url: str, settings: str = "", token: str = "") -> Installation:
    return Installation(release, home, f'storage "postgresql" {{\n connection_url = "{url}"\n {settings}\n}}', token)
