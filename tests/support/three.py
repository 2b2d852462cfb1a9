"""A cluster of three Caveau or OpenBao processes that can be stopped and restarted."""

import contextlib
import http.client
import json
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import hvac
from caveau.tests.support import forked_commands
from caveau.tests.support.peers import CAVEAU, Server, _run_server, bao_binary, clean_environment, free_port
from caveau.tests.support.waiting import until

NODE_CONFIG = """
storage "raft" {{
  path = "{home}/data"
  node_id = "{name}"
  performance_multiplier = {multiplier}
  {join}
}}
listener "tcp" {{
  address = "127.0.0.1:{port}"
  cluster_address = "127.0.0.1:{next}"
  tls_disable = true
}}
api_addr = "http://127.0.0.1:{port}"
cluster_addr = "https://127.0.0.1:{next}"
"""


class Node:
    def __init__(self, argv: list[str], home: Path, name: str, first: int, multiplier: int = 3) -> None:
        self.argv, self.home, self.name, self._multiplier = argv, home, name, multiplier
        self.port = first if name == "a" else free_port()
        self.address = f"http://127.0.0.1:{self.port}"
        self.client = hvac.Client(url=self.address)
        self.server: Server
        self._stack = contextlib.ExitStack()
        (home / "data").mkdir(parents=True)
        self.configure(first)

    def configure(self, first: int) -> None:
        """Write the configuration. ``first`` is the port of the node to join, or 0 for no ``retry_join``."""
        join = f'retry_join {{\n    leader_api_addr = "http://127.0.0.1:{first}"\n  }}' if first else ""
        config = NODE_CONFIG.format(
            home=self.home, name=self.name, port=self.port, next=self.port + 1, join=join, multiplier=self._multiplier
        )
        (self.home / "server.hcl").write_text(config)

    @property
    def log(self) -> str:
        return self.server.log.read_text()

    def start(self) -> None:
        argv = [*self.argv, "server", f"-config={self.home / 'server.hcl'}"]
        self.server = self._stack.enter_context(_run_server(argv, self.address, "", self.home))

    def stop(self) -> None:
        self._stack.close()
        self._stack = contextlib.ExitStack()

    def wipe(self) -> None:
        shutil.rmtree(self.home / "data")
        (self.home / "data").mkdir()

    def get(self, path: str, token: str = "") -> tuple[int, Any]:
        """Send a GET request, and return the status and the decoded body."""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            connection.request("GET", f"/v1/{path}", headers={"X-Vault-Token": token} if token else {})
            response = connection.getresponse()
            return response.status, json.loads(response.read() or b"{}")

    def close(self) -> None:
        self.client.adapter.close()
        self.stop()


class ThreeNodeCluster:
    """Three voters: ``a``, which is initialized and is the first leader, ``b`` and ``c``.

    ``multiplier`` scales Raft's timeouts. Use 10, the maximum, if a test relies on ``a`` remaining the leader, because
    a process on a busy machine can stall for several seconds.
    """

    def __init__(self, folder: Path, product: str = "caveau", multiplier: int = 3) -> None:
        argv, first = CAVEAU if product == "caveau" else [bao_binary()], free_port()
        self.nodes = {name: Node(argv, folder / name, name, first, multiplier) for name in "abc"}
        self.folder = folder

    def form(self) -> None:
        """Start, initialize and unseal the nodes, and wait until all are voters."""
        a = self.nodes["a"]
        for node in self.nodes.values():
            node.start()
        init_result = a.client.sys.initialize(secret_shares=1, secret_threshold=1)
        self.key, self.token = init_result["keys"][0], init_result["root_token"]
        for node in self.nodes.values():
            node.client.token = self.token
        a.client.sys.submit_unseal_key(self.key)
        until(lambda: a.get("sys/health")[0] == 200)
        self.run("a", "operator raft autopilot set-config", "-server-stabilization-time=1s")
        for name in "bc":
            self.unseal(name)
        until(lambda: self.voters("a") == {"a", "b", "c"})

    def unseal(self, name: str) -> None:
        node = self.nodes[name]

        def try_unseal() -> bool:
            with contextlib.suppress(hvac.exceptions.VaultError):  # it has not found the cluster yet
                node.client.sys.submit_unseal_key(self.key)
            return not node.client.sys.is_sealed()

        until(try_unseal)

    def servers(self, at: str) -> list[dict[str, Any]]:
        """Return the Raft configuration as seen by node ``at``."""
        servers: list[dict[str, Any]] = self.nodes[at].client.sys.read_raft_config()["data"]["config"]["servers"]
        return servers

    def voters(self, at: str) -> set[str]:
        return {server["node_id"] for server in self.servers(at) if server["voter"]}

    def leader(self, *among: str) -> str:
        """Wait until one of ``among`` (by default, any node) is active, and return its name."""
        active: list[str] = []

        def has_leader() -> bool:
            active[:] = [name for name in among or self.nodes if self.nodes[name].get("sys/health")[0] == 200]
            return bool(active)

        until(has_leader)
        return active[0]

    def run(self, at: str, command: str, *arguments: str, program: str = "bao") -> tuple[int, str, str]:
        """Run a CLI command against node ``at``, and return its exit code, stdout and stderr."""
        argv = [bao_binary()] if program == "bao" else forked_commands.cli()
        address = self.nodes[at].address
        environment = {f"{p}_{k}": v for p in ("BAO", "VAULT") for k, v in (("ADDR", address), ("TOKEN", self.token))}
        result = subprocess.run(
            [*argv, *command.split(), *arguments], env=clean_environment(self.folder) | environment,
            cwd=self.folder, capture_output=True, text=True,
        )  # fmt: skip
        return result.returncode, result.stdout, result.stderr


@contextlib.contextmanager
def three_node_cluster(folder: Path, product: str = "caveau", multiplier: int = 3) -> Iterator[ThreeNodeCluster]:
    cluster = ThreeNodeCluster(folder, product, multiplier)
    try:
        cluster.form()
        yield cluster
    finally:
        for node in cluster.nodes.values():
            node.close()
