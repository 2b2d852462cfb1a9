"""The servers of the corruption test, and the copies of their files from which every case starts."""

import http.client
import json
import random
import shutil
import sqlite3
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from caveau.storage.damage.raft_files import StatePosition
from caveau.tests.support.peers import CAVEAU, _start_process, bao_binary, caveau_after
from caveau.tests.support.waiting import NeverTrueError, until

TOKEN = "the revoked token"
"""The name under which the validity of a token is tracked like the value of a secret."""
LAST_WRITES = 3  # for which flushes can be dropped
_SECRETS = 60
_FILLER_WRITES = 44  # of 250 KB, which fill more than a segment of the Raft log

_WITHOUT_IDLE_CHECKPOINTS = """
from caveau.storage.sqlite import checkpoint_scheduler
assert checkpoint_scheduler.IDLE_SECONDS
checkpoint_scheduler.IDLE_SECONDS = 86400
"""

_CONFIG = """
storage "{storage}" {{
  path = "{data}"
  {options}
}}
listener "tcp" {{
  address = "{host}:8200"
  tls_disable = true
}}
api_addr = "http://{host}:8200"
cluster_addr = "https://{host}:8201"
enable_unauthenticated_access = ["generate-root"]
"""


def wait_for(condition, seconds):
    """Return whether ``condition`` comes true in time. For a damaged server, either outcome is a result."""
    try:
        until(condition, seconds, ignoring=())
    except NeverTrueError:
        return False
    return True


class Node:
    """A server process with a random loopback address of its own, which its data refers to."""

    def __init__(self, product, storage, home):
        self.argv = CAVEAU if product == "caveau" else [bao_binary()]
        self.home, self.data, self.config = home, home / "data", home / "server.hcl"
        self.host = "127." + ".".join(str(random.SystemRandom().randrange(1, 255)) for _ in range(3))
        self.data.mkdir(parents=True)
        options = "performance_multiplier = 1" if storage == "raft" else ""
        if product == "caveau" and storage != "raft":
            options = "rollback_alarm = true"
        self.config.write_text(_CONFIG.format(storage=storage, data=self.data, options=options, host=self.host))
        self._process = None
        self._connection = http.client.HTTPConnection(self.host, 8200, timeout=60)

    @property
    def log(self):
        return (self.home / "server.log").read_text(errors="replace")

    @property
    def is_running(self):
        return self._process is not None and self._process.poll() is None

    def start(self, argv=None):
        arguments = [*(argv or self.argv), "server", f"-config={self.config}"]
        self._process = _start_process(arguments, self.home / "server.log", self.home)

    def stop(self, *, crash=True):
        self._connection.close()
        if self._process is not None:
            self._process.kill() if crash else self._process.terminate()
            self._process.wait()
            self._process = None

    def run(self, *arguments):
        """Run a command to its end, and return its exit code and output."""
        output = self.home / "command.log"
        code = _start_process([*self.argv, *arguments], output, self.home).wait(240)
        return code, output.read_text()

    def request(self, method, path, token="", body=None):
        """Return the status and the decoded body. The status is 0 if the server does not respond."""
        try:
            headers = {"X-Vault-Token": token} if token else {}
            self._connection.request(method, f"/v1/{path}", body and json.dumps(body), headers)
            response = self._connection.getresponse()
            return response.status, json.loads(response.read() or b"{}")
        except OSError, http.client.HTTPException:
            self._connection.close()
            return 0, {}

    def wait_until_listening(self, seconds):
        """Return whether the server responds, rather than exits."""
        responds = wait_for(lambda: not self.is_running or self.request("GET", "sys/seal-status")[0], seconds)
        return responds and self.is_running


@dataclass
class Deployment:
    """One or three nodes with secrets. ``history`` has the values of all secrets after each write, with None for a
    deleted one. ``ciphertexts`` has the final stored value of each secret, for Caveau only.

    With ``has_fixed_wal``, the WAL of a crashed ``sqlite`` store has exactly the recent writes. Otherwise, its contents
    depend on when the checkpoints happen to run. Without ``has_schedule``, a Raft node has only its own snapshot.
    """

    product: str
    storage: str
    size: int
    directory: Path
    has_fixed_wal: bool = False
    has_schedule: bool = True
    nodes: list[Node] = field(default_factory=list)
    history: list[dict[str, str | None]] = field(default_factory=lambda: [{}])
    ciphertexts: dict[str, bytes] = field(default_factory=dict)
    key: str = ""
    token: str = ""
    revoked_token: str = ""

    def image(self, name, node):
        """Return a copy of a node's files: ``stopped``, ``crashed``, or ``crashed-N`` for N writes earlier."""
        return self.directory / "images" / name / node.home.name

    def restore(self, name):
        for node in self.nodes:
            shutil.rmtree(node.data)
            shutil.copytree(self.image(name, node), node.data)

    def stop(self):
        for node in self.nodes:
            node.stop()

    def prepare(self):
        """Start the nodes, write the secrets, and save the images."""
        self.nodes = [Node(self.product, self.storage, self.directory / name) for name in "abc"[: self.size]]
        try:
            self._form()
            self._write_secrets()
            for node in reversed(self.nodes):
                node.stop(crash=False)
            self._save_image("stopped")
            if self.product == "caveau":
                self._read_ciphertexts()
        finally:
            self.stop()

    def _call(self, method, path, body=None, node=None):
        """Repeat a request until it succeeds, and return its response."""
        node, responses = node or self.nodes[0], []

        def succeeds():
            responses.append(node.request(method, path, self.token, body))
            return 200 <= responses[-1][0] < 300

        assert wait_for(succeeds, 240), (path, responses[-1], node.log)
        return responses[-1][1]

    def _form(self):
        first, *others = self.nodes
        for node in self.nodes:
            node.start()
        initialized = self._call("PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1})
        self.key, self.token = initialized["keys"][0], initialized["root_token"]
        (self.directory / "keys").write_text(self.key)
        self._call("PUT", "sys/unseal", {"key": self.key})
        self._call("POST", "sys/mounts/kv", {"type": "kv"})
        if others:
            self._call("POST", "sys/storage/raft/autopilot/configuration", {"server_stabilization_time": "1s"})
        for node in others:
            self._call("POST", "sys/storage/raft/join", {"leader_api_addr": f"http://{first.host}:8200"}, node)
            self._call("PUT", "sys/unseal", {"key": self.key}, node)

        def all_vote():
            servers = self._call("GET", "sys/storage/raft/configuration")["data"]["config"]["servers"]
            return sum(server["voter"] for server in servers) == self.size

        assert not others or wait_for(all_vote, 240)

    def _write(self, name, length):
        """Write a new value of about ``length`` bytes, or delete the secret if that is 0."""
        value = f"{name} {len(self.history)} ".ljust(length, "x") if length else None
        self._call("PUT" if length else "DELETE", f"kv/{name}", value and {"value": value})
        self.history.append(self.history[-1] | {name: value})

    def _write_secrets(self):
        """Write old secrets that only the state machine has, and then recent ones that are in the log too."""
        names = [f"secret-{number:02}" for number in range(_SECRETS)]
        for name, length in zip(names, (40, 300, 40, 600, 40, 1500, 40, 300, 40, 9000) * 6, strict=True):
            self._write(name, length)
        self.revoked_token = self._call("POST", "auth/token/create", {"policies": ["default"]})["auth"]["client_token"]
        self.history.append(self.history[-1] | {TOKEN: "valid"})
        if self.product == "caveau" and self.size == 1:
            self._fill_log()
            assert wait_for(lambda: not any(self.nodes[0].data.glob(f"{1:016x}.*")), 240)
            if self.has_schedule:
                self._take_snapshot()
            elif self.storage == "raft":
                assert wait_for((self.nodes[0].data / "log-base").exists, 240), self.nodes[0].log
        self._fill_log()
        if self.has_fixed_wal:
            self._restart_with_empty_wal()
        for name in names[::3]:
            self._write(name, 0 if name.endswith("5") else 200)
        if (self.product, self.storage, self.size) == ("caveau", "raft", 1):
            self._wait_for_state_file()
        self._save_image("crashed-3")
        self._write(names[1], 50)
        self._save_image("crashed-2")
        self._call("POST", "auth/token/revoke", {"token": self.revoked_token})
        self.history.append(self.history[-1] | {TOKEN: None})
        self._save_image("crashed-1")
        self._write(names[-2], 50)
        self._save_image("crashed")

    def _fill_log(self):
        for _ in range(_FILLER_WRITES if self.storage == "raft" else 0):
            self._call("PUT", "kv/filler", {"value": "x" * 250_000})
        self._call("DELETE", "kv/filler")

    def _restart_with_empty_wal(self):
        """Restart the node without idle checkpoints. The recent writes are too few to start any other checkpoint."""
        (node,) = self.nodes
        node.stop(crash=False)
        node.start(caveau_after(_WITHOUT_IDLE_CHECKPOINTS))
        self._call("PUT", "sys/unseal", {"key": self.key})

    def _wait_for_state_file(self):
        """Wait until the node has flushed its buffer, so that it no longer needs these writes from its log."""
        applied = self._call("GET", "sys/leader")["raft_applied_index"]
        with closing(
            sqlite3.connect(f"{max(self.nodes[0].data.glob('*.sqlite3')).as_uri()}?mode=ro", uri=True)
        ) as state:
            until(lambda: StatePosition.parse(state.execute("SELECT * FROM about").fetchall()[0]).applied >= applied)

    def _take_snapshot(self):
        """Schedule daily snapshots, as ``caveau setup`` does, but among the files that get damaged."""
        schedule = {"storage_type": "local", "path_prefix": str(self.nodes[0].data / "snapshots"), "interval": "24h"}
        self._call("POST", "sys/storage/raft/snapshot-auto/config/daily", schedule)
        status = partial(self._call, "GET", "sys/storage/raft/snapshot-auto/status/daily")
        assert wait_for(lambda: status()["data"].get("last_snapshot_url"), 240), status()

    def _save_image(self, name):
        """Copy the files of all nodes, at a moment when every node has the last write and none is writing."""
        running = [node for node in self.nodes if node.is_running]

        def applied():
            return [node.request("GET", "sys/leader")[1].get("raft_applied_index") for node in running]

        assert wait_for(lambda: len(set(applied())) <= 1, 240)

        def copy_is_current(node):
            image = self.image(name, node)
            shutil.rmtree(image, ignore_errors=True)
            with suppress(OSError):  # a file was renamed meanwhile
                shutil.copytree(node.data, image)
                return read_files(image) == read_files(node.data)

        for node in self.nodes:
            assert wait_for(lambda node=node: copy_is_current(node), 240)

    def _read_ciphertexts(self):
        with closing(sqlite3.connect(max(self.nodes[0].data.glob("*.sqlite3")))) as database:
            rows = database.execute("SELECT k, v FROM entries WHERE k LIKE '%/secret-__'")
            self.ciphertexts = {key.rpartition("/")[2]: value for key, value in rows}


def read_files(directory):
    """Return the contents of all files below ``directory``, by their relative path."""
    return {
        str(path.relative_to(directory)): path.read_bytes() for path in sorted(directory.rglob("*")) if path.is_file()
    }
