"""What a scenario of ``operations.py`` works with: a server, its clients, and the CPU time of both."""

import json
import os
import resource
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from typing import Any

import psutil
from servers import OPENBAO, Server

_SETUP_THREADS = 16


@dataclass(frozen=True, slots=True)
class Operation:
    """One row of the table. ``run`` gets the result of ``prepare``, which is not timed.

    ``only_caveau`` means that OpenBao lacks the feature.
    """

    name: str
    run: Callable[[Any], object]
    prepare: Callable[[int], Any] = lambda number: number
    only_caveau: bool = False


@dataclass(frozen=True, slots=True)
class Scenario:
    """A function that fills a new server with data of one of the ``sizes``, and yields operations on it. Those that are
    ``only_caveau`` must come last, because OpenBao's run ends there."""

    function: Callable[[Session, int], Iterator[Operation]]
    sizes: tuple[int, int]
    unit: str


SCENARIOS: dict[str, Scenario] = {}


def scenario(name: str, small: int, unit: str) -> Callable[[Any], Any]:
    """Register a scenario. Its large input is ten times the ``small`` one."""

    def register(function: Any) -> Any:
        SCENARIOS[name] = Scenario(function, (small, 10 * small), unit)
        return function

    return register


class Session:
    """A running server. Each method raises RuntimeError for a failed request or command."""

    def __init__(self, server: Server, cleanup: ExitStack) -> None:
        self.server, self.cleanup = server, cleanup
        self.is_caveau = server.name != OPENBAO.name
        self.token: str = server.client.token
        self.ended_cpu_seconds = 0.0
        """Of the processes that have exited."""
        self.other_pids: Sequence[int] = ()
        """Of agents and other long-running clients."""
        self._pids: Sequence[int] = ()
        self._connections = threading.local()

    def send(self, method: str, path: str, body: Any = None, *, token: str | None = None, **headers: str) -> bytes:
        """Return the body of the response. ``path`` is below ``/v1/`` unless it starts with a slash."""
        if getattr(self._connections, "pid", None) != self.server.pid:
            self._connections.pid, self._connections.open = self.server.pid, self.server.connect(timeout=600)
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        if token != "":
            headers["X-Vault-Token"] = token or self.token
        content = body if body is None or isinstance(body, bytes) else json.dumps(body)
        self._connections.open.request(method, path if path[0] == "/" else f"/v1/{path}", content, headers)
        response = self._connections.open.getresponse()
        raw: bytes = response.read()
        if response.status >= 300:
            raise RuntimeError(f"{self.server.name}: {method} {path}: {response.status} {raw[:300]!r}")
        return raw

    def call(self, method: str, path: str, body: Any = None, **options: Any) -> Any:
        return json.loads(self.send(method, path, body, **options) or "null")

    def get(self, path: str, **options: Any) -> Any:
        return self.call("GET", path, **options)

    def list(self, path: str) -> Any:
        return self.call("LIST", path)

    def put(self, path: str, /, **body: Any) -> Any:
        return self.call("POST", path, body)

    def delete(self, path: str) -> None:
        self.send("DELETE", path)

    def mount(self, kind: str, path: str = "") -> None:
        self.put(f"sys/mounts/{path or kind}", type=kind, config={"max_lease_ttl": "87600h"})

    def set_audited(self, is_audited: bool) -> None:
        """Enable or disable a file audit device, unless the scenario has stopped this server to start others."""
        if not self.server.is_running:
            return
        log = self.server.directory / "audit.log"
        if is_audited:
            self.put("sys/audit/file", type="file", options={"file_path": str(log)})
        else:
            self.delete("sys/audit/file")
            log.unlink(missing_ok=True)

    def enable_auth(self, kind: str) -> str:
        """Enable an auth method, and return its accessor."""
        self.put(f"sys/auth/{kind}", type=kind)
        return str(self.get("sys/auth")["data"][f"{kind}/"]["accessor"])

    def each[Item, Result](self, work: Callable[[Item], Result], items: Iterable[Item]) -> tuple[Result, ...]:
        """Prepare data concurrently, because one writer would wait for each sync."""
        with ThreadPoolExecutor(_SETUP_THREADS) as threads:
            return tuple(threads.map(work, items))

    @property
    def environment(self) -> dict[str, str]:
        home = str(self.server.directory)
        return os.environ | {"VAULT_ADDR": self.server.address, "VAULT_TOKEN": self.token, "HOME": home}

    def cli(self, *arguments: str, stdin: str = "", **variables: str) -> str:
        """Run the product's own CLI, and return its output."""
        command = [*self.server.product.command[:-1], *arguments]
        before = _children_cpu_seconds()
        environment = self.environment | variables
        result = subprocess.run(
            command, env=environment, cwd=self.server.directory, capture_output=True, text=True, input=stdin
        )
        self.ended_cpu_seconds += _children_cpu_seconds() - before
        if result.returncode:
            raise RuntimeError(f"{self.server.name} {' '.join(arguments)}: {result.stderr[:500]}")
        return result.stdout

    def find_processes(self) -> None:
        """Update the processes that ``cpu_seconds`` counts: the server, ``other_pids`` and their descendants."""
        roots = [
            psutil.Process(pid) for pid in (*([self.server.pid] if self.server.is_running else ()), *self.other_pids)
        ]
        self._pids = [process.pid for root in roots for process in (root, *root.children(recursive=True))]

    def cpu_seconds(self) -> float:
        return self.ended_cpu_seconds + sum(map(process_cpu_seconds, self._pids))


def process_cpu_seconds(pid: int) -> float:
    """Read a process's CPU clock, as ``clock_getcpuclockid`` names it on Linux. /proc counts only whole ticks."""
    with suppress(OSError):  # it has exited
        return time.clock_gettime((~pid << 3) | 2)
    return 0.0


def _children_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
