"""Servers that keep their data between runs."""

import contextlib
import os
import signal
import sqlite3
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest
from caveau.tests.server.running import STARTED, ServerProcess
from caveau.tests.support.api import Api
from caveau.tests.support.peers import CAVEAU, clean_environment, free_port, server_at
from caveau.tests.support.waiting import until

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

RAFT = 'storage "raft" { path = "$HOME/data" }'

FILE_STORAGE = 'storage "file" { path = "$HOME/data" }'

ONE_SHARE = {"secret_shares": 1, "secret_threshold": 1}
LISTENER = """
listener "tcp" {
  address     = "127.0.0.1:$PORT"
  tls_disable = true
}
api_addr = "http://127.0.0.1:$PORT"
"""


class Installation:
    """``storage`` is the storage block. ``token`` is the root token, if the storage is already initialized."""

    def __init__(self, home: Path, storage: str, token: str = "", program: Sequence[str] = CAVEAU) -> None:
        home.mkdir(exist_ok=True)
        self.home, self.token, self.config_file = home, token, home / "server.hcl"
        self._program, self._config, self._port = list(program), storage + _CONFIG, free_port()

    @contextlib.contextmanager
    def running(self, *, join: Api | None = None) -> Iterator[Api]:
        """Run the server. It is initialized at its first start, unless it joins a Raft cluster."""
        with server_at(self.home, self._program, self._config, self._port) as server:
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
        with server_at(self.home, self._program, self._config, self._port) as server:
            yield Api(server)

    def start_once(self, stop_at: str = STARTED) -> tuple[bool, str]:
        """Run the server until it exits or prints ``stop_at``. Return whether it was still running, and its output."""
        self.config_file.write_text(self._config.replace("$PORT", str(self._port)).replace("$HOME", str(self.home)))
        wrapper = tuple(self._program[: self._program.index(sys.executable)])
        server = ServerProcess(self.home, f"-config={self.config_file}", wrapper=wrapper)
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
            [*self._program, *arguments],
            cwd=self.home,
            env=clean_environment(self.home) | variables,
            input="",
            capture_output=True,
            text=True,
        )


def on_postgresql(
    home: Path, url: str, settings: str = "", token: str = "", program: Sequence[str] = CAVEAU
) -> Installation:
    return Installation(home, f'storage "postgresql" {{\n connection_url = "{url}"\n {settings}\n}}', token, program)


@contextlib.contextmanager
def paused(api):
    os.kill(api.server.pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(api.server.pid, signal.SIGCONT)


class Nodes(contextlib.ExitStack):
    """Servers with one key share. On Raft, only the first one votes."""

    def __init__(self, folder, storage):
        super().__init__()
        self.folder, self.storage, self.ports, self.first = folder, storage, {}, None

    def start(self, name, program=CAVEAU):
        is_new, port = name not in self.ports, self.ports.setdefault(name, free_port())
        (self.folder / name).mkdir(exist_ok=True)
        server = self.enter_context(server_at(self.folder / name, program, self.storage + LISTENER, port))
        if self.first is None:
            keys = Api(server).write("sys/init", ONE_SHARE).body
            self.key, self.first = keys["keys"][0], Api(replace(server, token=keys["root_token"]))
        elif is_new and self.storage == RAFT:
            leader = {"leader_api_addr": self.first.server.address, "non_voter": True}
            Api(server).write("sys/storage/raft/join", leader)
        api = Api(replace(server, token=self.first.server.token))
        if is_new:
            api.write("sys/unseal", {"key": self.key})
            self.assert_serves(api)
        return api

    def rekey(self):
        nonce = self.first.write("sys/rekey/init", ONE_SHARE).body["nonce"]
        reply = self.first.write("sys/rekey/update", {"key": self.key, "nonce": nonce})
        self.key = reply.body["keys"][0]
        return reply.warnings

    def assert_serves(self, api):
        value = {"value": os.urandom(8).hex()}
        # A standby can briefly redirect while it and the leader have different CAs, and then nothing is written.
        until(lambda: api.call("POST", "cubbyhole/a", value).status < 300, problem=api.server.log.read_text)
        until(lambda: api.call("GET", "cubbyhole/a").body.get("data") == value, problem=api.server.log.read_text)


class Node(Installation):
    """A single node, with commands that change its files while it is stopped."""

    def __init__(self, home, program=CAVEAU):
        super().__init__(home, 'storage "sqlite" { path = "$HOME/data/caveau.db" }', program=program)
        self.data = home / "data"
        self.data.mkdir()
        self.database = self.data / "caveau.db"

    def entries(self, pattern):
        with closing(sqlite3.connect(self.database)) as database:
            entries = dict(database.execute("SELECT k, v FROM entries WHERE k GLOB ?", (pattern,)))
        if not entries:
            pytest.fail(f"no entry matches {pattern}")
        return entries

    def replace(self, pattern, change):
        """Replace the value of each matching entry with the result of ``change``. None deletes the entry."""
        changed = [(key, change(value)) for key, value in self.entries(pattern).items()]
        with closing(sqlite3.connect(self.database)) as database, database:
            database.executemany("INSERT INTO entries VALUES (?, ?)", changed)

    def destroy(self, pattern):
        """Damage entries so that nothing shows which write they came from."""
        self.replace(pattern, lambda value: value[:5] + b"\xee" * (len(value) - 5))

    def succeed(self, *arguments):
        if (result := self.caveau(*arguments)).returncode:
            pytest.fail(result.stdout + result.stderr)

    def save_snapshot(self):
        self.succeed("operator", "raft", "snapshot", "save", "old.snap")

    def repair_files(self, *flags):
        self.succeed("operator", "repair", f"-config={self.config_file}", *flags)

    def repair_from_snapshot(self):
        self.caveau("operator", "verify", "-repair", "-snapshot=old.snap")


def mount(api, kind, **options):
    api.write(f"sys/mounts/{kind}", {"type": kind, "options": options})
