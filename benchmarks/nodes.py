"""A three-node Raft cluster for benchmarks, with operations on its whole data set."""

import asyncio
import contextlib
import http.client
import itertools
import json
import os
import secrets
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import aiohttp
from caveau.storage.sqlite_file.large_files import IncrementalSyncFile

if __package__:
    from .prober import secret_name
    from .servers import CAVEAU, Product, Server, free_port
else:
    from prober import secret_name
    from servers import CAVEAU, Product, Server, free_port

SMALL, BIG = 4 << 10, 64 << 10
WATCHED = Path(__file__).with_name("watched.py")
_TIMEOUT_SECONDS = 900.0


def _command(directory: Path, node: str, watched: bool) -> tuple[str, ...]:
    """Return a node's command line. If ``watched``, the node logs its stalls to the file ``waits``."""
    binary, *rest = CAVEAU.command
    return (binary, str(WATCHED), str(directory / node / "waits"), rest[-1]) if watched else CAVEAU.command


def _product(directory: Path, node: str, leader: int | None, cluster: int, watched: bool) -> Product:
    def config(data: Path, port: int) -> str:
        join = f'  retry_join {{\n    leader_api_addr = "http://127.0.0.1:{leader}"\n  }}\n' if leader else ""
        return (
            f'storage "raft" {{\n  path = "{data}"\n  node_id = "{node}"\n{join}}}\n'
            f'api_addr = "http://127.0.0.1:{port}"\ncluster_addr = "https://127.0.0.1:{cluster}"\n'
            f'listener "tcp" {{\n  address = "127.0.0.1:{port}"\n  cluster_address = "127.0.0.1:{cluster}"\n'
            "  tls_disable = true\n}\n"
        )

    return Product(f"caveau {node}", _command(directory, node, watched), config)


def new_node(directory: Path, node: str, leader: Server | None = None, *, watched: bool = False) -> Server:
    return Server(_product(directory, node, leader.port if leader else None, free_port(), watched), directory / node)


def wait_until(condition: Callable[[], bool], description: str) -> None:
    """Poll until ``condition()`` is true. Raises TimeoutError with ``description`` when the timeout expires."""
    deadline = time.monotonic() + _TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {description}")
        time.sleep(0.02)


class Cluster:
    """A Raft cluster of Caveau processes, initially three."""

    def __init__(self, directory: Path, *, watched: bool = False) -> None:
        self.directory = directory
        self.watched = watched
        self.nodes: dict[str, Server] = {}
        self.key = self.token = ""
        self.secrets = 0

    def start(self) -> None:
        first = self.nodes["n0"] = new_node(self.directory, "n0", watched=self.watched)
        first.start()
        first.initialise()
        self.key, self.token = first.unseal_key, first.client.token
        first.unseal()
        for node in ("n1", "n2"):
            self.join(node)
        first.client.sys.enable_secrets_engine("kv", path="kv", options={"version": "2"})
        wait_until(lambda: self.call("GET", "sys/internal/ui/mounts/kv") is not None, "the mount")

    def join(self, node: str) -> Server:
        new = self.nodes[node] = new_node(self.directory, node, self.nodes["n0"], watched=self.watched)
        new.client.token = self.token
        new.start()
        self.unseal(new)
        return new

    def unseal(self, node: Server) -> None:
        """Unseal a node, retrying until it has joined the cluster, and wait until it serves requests."""

        def unsealed() -> bool:
            status, response = self.request(node, "PUT", "sys/unseal", {"key": self.key})
            return status == 200 and not response["sealed"]

        wait_until(unsealed, f"{node.name} to unseal")
        health = "sys/health?standbyok=true&perfstandbyok=true"
        wait_until(lambda: self.request(node, "GET", health)[0] == 200, f"{node.name} to serve requests")

    def stop(self) -> None:
        for node in self.nodes.values():
            node.stop()

    def save(self) -> None:
        """Write the unseal key, token and ports to ``cluster.json``, for ``load``."""
        state = {"key": self.key, "token": self.token, "secrets": self.secrets,
                 "ports": {node: server.port for node, server in self.nodes.items()}}  # fmt: skip
        (self.directory / "cluster.json").write_text(json.dumps(state))

    def load(self) -> None:
        """Start and unseal the cluster that ``save`` recorded."""
        state = json.loads((self.directory / "cluster.json").read_text())
        self.key, self.token, self.secrets = state["key"], state["token"], state["secrets"]
        for node, port in state["ports"].items():
            server = Server.__new__(Server)
            server.product = _product(self.directory, node, None, 0, self.watched)
            server.directory, server.port = self.directory / node, port
            server._process, server.unseal_key = None, self.key
            self.nodes[node] = server
            server.start()
        threads = [threading.Thread(target=self.unseal, args=(server,)) for server in self.nodes.values()]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    def leader(self) -> Server:
        """Wait until exactly one node is the leader, and return it."""
        leaders: list[Server] = []

        def has_one_leader() -> bool:
            leaders[:] = [
                node
                for node in self.nodes.values()
                if (self.request(node, "GET", "sys/leader")[1] or {}).get("is_self")
            ]
            return len(leaders) == 1

        wait_until(has_one_leader, "a leader to be elected")
        return leaders[0]

    def standby(self) -> Server:
        leader = self.leader()
        return next(node for node in self.nodes.values() if node is not leader)

    def call(self, method: str, path: str, body: Any = None, node: Server | None = None) -> Any:
        """Send a request to ``node`` or the leader and return the body. Raises RuntimeError for an error status."""
        status, response = self.request(node or self.leader(), method, path, body)
        if status >= 400:
            raise RuntimeError(f"{path}: {status} {response}")
        return response

    def request(self, node: Server, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        """Send a request and return its status and JSON body. The status is 0 if the connection failed."""
        connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=_TIMEOUT_SECONDS)
        try:
            connection.request(
                method, f"/v1/{path}", body=None if body is None else json.dumps(body),
                headers={"X-Vault-Token": self.token} if self.token else {},
            )  # fmt: skip
            response = connection.getresponse()
            raw = response.read()
            return response.status, json.loads(raw) if raw else None
        except OSError, http.client.HTTPException:
            return 0, None
        finally:
            connection.close()

    # Operations on the whole data set

    def fill(self, size: int) -> None:
        """Write ``size`` bytes of values, five small ones for each big one."""
        self.secrets = asyncio.run(self.write(size, concurrency=32))

    async def write(self, size: int, *, concurrency: int, pause: float = 0.0) -> int:
        """Write ``size`` bytes of values, starting at the first secret, and return the number of secrets written."""
        url = f"{self.leader().address}/v1/kv/data/"
        numbers, remaining = itertools.count(), size
        async with aiohttp.ClientSession(headers={"X-Vault-Token": self.token}) as client:

            async def work() -> None:
                nonlocal remaining
                while remaining > 0:
                    number = next(numbers)
                    length = BIG if number % 6 == 0 else SMALL
                    remaining -= length
                    body = json.dumps({"data": {"value": secrets.token_urlsafe(length)[:length]}})
                    async with client.post(url + secret_name(number), data=body) as response:
                        if response.status != 200:
                            raise RuntimeError(f"{response.status} {await response.text()}")
                    if pause:
                        await asyncio.sleep(pause)

            await asyncio.gather(*(work() for _ in range(concurrency)))
        return next(numbers)

    def read(self, number: int, node: Server) -> str:
        return str(self.call("GET", f"kv/data/{secret_name(number)}", node=node)["data"]["data"]["value"])

    def size(self) -> int:
        """Return the size of the leader's state database in bytes."""
        directory = self.leader().directory / "data"
        return sum(file.stat().st_size for file in directory.glob("state-*.sqlite3"))

    def log_size(self, node: Server) -> int:
        return sum(file.stat().st_size for file in (node.directory / "data").glob("*.wal"))

    def save_snapshot(self, path: Path) -> None:
        # as on another disk
        with IncrementalSyncFile(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)) as file:
            self._stream(self.leader(), "GET", "sys/storage/raft/snapshot", None, file.write)

    def restore_snapshot(self, path: Path, node: Server, *, force: bool = False) -> None:
        with path.open("rb") as file:
            self._stream(node, "POST", f"sys/storage/raft/snapshot{'-force' if force else ''}", file, lambda _: None)

    def _stream(self, node: Server, method: str, path: str, body: Any, write: Callable[[bytes], object]) -> None:
        """Send a request with an optional file as its body, and pass the response to ``write`` in chunks."""
        connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=_TIMEOUT_SECONDS)
        headers = {"X-Vault-Token": self.token}
        if body is not None:
            headers["Content-Length"] = str(os.fstat(body.fileno()).st_size)
        connection.request(method, f"/v1/{path}", body=body, headers=headers)
        response = connection.getresponse()
        if response.status >= 400:
            raise RuntimeError(f"{path}: {response.status} {response.read(1000)!r}")
        while part := response.read(1 << 16):
            write(part)
        connection.close()


class MemorySampler:
    """A context manager that samples the peak memory of each node, including its children."""

    def __init__(self, nodes: dict[str, Server]) -> None:
        self._nodes = nodes
        self.peak: dict[str, float] = {}
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> MemorySampler:
        for server in self._nodes.values():
            with contextlib.suppress(OSError, AssertionError):
                Path(f"/proc/{server.pid}/clear_refs").write_text("5")  # proc(5): resets the peak RSS
        self._thread.start()
        return self

    def __exit__(self, *error: object) -> None:
        self._stopped.set()
        self._thread.join()

    def _run(self) -> None:
        while True:
            for node, server in list(self._nodes.items()):
                with contextlib.suppress(OSError, AssertionError, StopIteration):
                    self.peak[node] = max(self.peak.get(node, 0.0), _rss(server.pid))
            if self._stopped.wait(0.1):
                return


def _rss(pid: int) -> float:
    """Return the peak RSS of the process plus the current RSS of its children, in MB."""
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    threads = [task for task in os.listdir(f"/proc/{pid}/task") if int(task) != pid]
    for task in threads:
        with contextlib.suppress(OSError):
            children += Path(f"/proc/{pid}/task/{task}/children").read_text().split()
    total, parent_arguments = _read_status_mb(pid, "VmHWM"), _arguments(pid)
    for child in map(int, children):
        with contextlib.suppress(OSError, StopIteration):
            if _arguments(child) != parent_arguments:  # before exec, a child still shares its parent's memory
                total += _read_status_mb(child, "VmRSS")
    return total


def _arguments(pid: int) -> bytes:
    return Path(f"/proc/{pid}/cmdline").read_bytes()


def _read_status_mb(pid: int, field: str) -> float:
    """Return a memory field of /proc/PID/status, in MB."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) * 1024 / 1e6 for line in lines if line.startswith(field))
