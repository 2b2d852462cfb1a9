"""Three complete servers in a simulation, which start and stop as their processes would."""

import asyncio
import logging
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from contextvars import ContextVar
from pathlib import Path
from typing import Any
from unittest.mock import patch

import aiohttp
from caveau.server.clock.server_clock import ServerClock
from caveau.server.config import load
from caveau.server.process import process
from caveau.tests.server import harness  # noqa: F401 - imports the engines, which reads files
from caveau.tests.simulation.machine import Machine
from caveau.tests.support.three import NODE_CONFIG
from caveau.tests.support.waiting import eventually

_FIRST_PORT = 8200
_POLL_INTERVAL_SECONDS = 0.2
_running_node: ContextVar[Node] = ContextVar("node")


async def poll(condition, **options):
    """Like ``eventually``, for a condition that sends requests. A pause costs less than hundreds of them."""

    async def check_and_pause():
        return await condition() or await asyncio.sleep(_POLL_INTERVAL_SECONDS)

    return await eventually(check_and_pause, **options)


class _Process(process._Process):
    def install_signal_handlers(self, signals):
        pass

    def new_core(self):
        self.core = super().new_core()
        return self.core


class _LogByNode(logging.Handler):
    def emit(self, record):
        if node := _running_node.get(None):
            node.log += f"{self.format(record)}\n"


class Node:
    """One server. ``log`` holds what it has logged since it was last started."""

    def __init__(self, home: Path, port: int, session: aiohttp.ClientSession, extra_config: str) -> None:
        self.home, self.name, self.log, self.token = home, home.name, "", ""
        self.url, self.retries_join, self._extra_config = f"http://127.0.0.1:{port}", True, extra_config
        self.machine = Machine()
        self.machine.context.run(_running_node.set, self)
        self._port, self._session = port, session
        self._process: _Process | None = None

    @property
    def problems(self):
        return self._process.core.problems

    @property
    def is_running(self) -> bool:
        return self._process is not None

    @property
    def is_unsealed(self) -> bool:
        return self.is_running and self._process.frontend.is_serving and not self._process.core.seal.sealed

    @property
    def raft_status(self):
        return self._process.ha.engine.status

    def _prepare(self) -> _Process:
        (self.home / "data").mkdir(parents=True, exist_ok=True)
        join = f'retry_join {{\n leader_api_addr = "http://127.0.0.1:{_FIRST_PORT}"\n}}'
        settings = {"home": self.home, "name": self.name, "port": self._port, "next": self._port + 1}
        config = NODE_CONFIG.format(**settings, join=join if self.retries_join else "", multiplier=3)
        (self.home / "server.hcl").write_text(f'{config}keep_deleted_for = "720h"\n{self._extra_config}\n')
        prepared = _Process(load([str(self.home / "server.hcl")]), None, None)
        prepared.clock = ServerClock(self.machine.clock)
        prepared.prepare({})
        return prepared

    async def start(self) -> None:
        self.log = ""
        context = self.machine.context.copy()
        self._process = await asyncio.create_task(asyncio.to_thread(self._prepare), context=context)
        self._serving = asyncio.create_task(self._process.serve(None), context=context)
        await eventually(lambda: self._process.frontend.is_serving or (self._serving.done() and self._serving.result()))

    async def stop(self) -> None:
        stopping, self._process = self._process, None
        if stopping is not None:
            stopping.shutdown_requested.set()
            await self._serving
            for listener in stopping.frontend.listeners:
                listener.close()

    async def crash(self) -> None:
        """Stop as with SIGKILL. The process does shut down, but nothing that it sends or writes from now on is kept."""
        data, copy = self.home / "data", self.home / "at-crash"

        def cut_off() -> None:
            self.machine.has_crashed = True
            shutil.copytree(data, copy)

        if self.is_running:
            await asyncio.to_thread(cut_off)
            await self.stop()
            await asyncio.to_thread(shutil.rmtree, data)
            await asyncio.to_thread(copy.rename, data)
            self.machine.has_crashed = False

    async def pause(self, seconds: float, *, with_kernel: bool = False) -> None:
        """Stop the process as SIGSTOP does, or its whole machine, and return when it has resumed."""
        self.machine.pause(with_kernel=with_kernel)
        try:
            await asyncio.sleep(seconds)
        finally:
            self.machine.resume()

    async def request(self, method: str, path: str, body: Any = None, token: str | None = None) -> tuple[int, Any]:
        """Send a request, by default with the root token, and return the status and the decoded body."""
        url = f"{self.url}/v1/{path}"
        headers = {"X-Vault-Token": self.token if token is None else token}
        async with self._session.request(method, url, json=body, headers=headers) as response:
            return response.status, await response.json(content_type=None) or {}

    async def get(self, path: str) -> tuple[int, Any]:
        return await self.request("GET", path)

    async def write(self, path: str, **body: Any) -> Any:
        """Send a request that must succeed, and return the decoded body."""
        status, response = await self.request("POST", path, body)
        assert status < 300, response
        return response


class ThreeServers:
    """The voters ``a``, which is the first leader, ``b`` and ``c``."""

    def __init__(self, folder: Path, session: aiohttp.ClientSession, extra_config: str, names: str = "abc") -> None:
        self._folder, self._session, self._extra_config = folder, session, extra_config
        self.nodes: dict[str, Node] = {}
        for name in names:
            self.add_spare(name)

    def add_spare(self, name: str) -> Node:
        """Add a machine whose server has not been started."""
        port = _FIRST_PORT + 2 * len(self.nodes)
        self.nodes[name] = Node(self._folder / name, port, self._session, self._extra_config)
        return self.nodes[name]

    async def form(self) -> None:
        a = self.nodes["a"]
        await a.start()
        init_result = await a.write("sys/init", secret_shares=1, secret_threshold=1)
        self.key = init_result["keys"][0]
        for node in self.nodes.values():
            node.token = init_result["root_token"]
        await self.unseal("a")
        await self.leader()
        await a.write("sys/storage/raft/autopilot/configuration", server_stabilization_time="1s")
        for name in [*self.nodes][1:]:
            await self.start(name)

        async def all_vote() -> bool:
            configuration = (await a.get("sys/storage/raft/configuration"))[1]["data"]["config"]
            return sum(server["voter"] for server in configuration["servers"]) == len(self.nodes)

        await poll(all_vote)

    def skip(self, seconds: float) -> None:
        """Let time pass at once on all machines. Timers do not notice."""
        for node in self.nodes.values():
            node.machine.clock.skipped += seconds

    async def start(self, name: str) -> None:
        """Start and unseal a node."""
        await self.nodes[name].start()
        await self.unseal(name)

    async def unseal(self, name: str) -> None:
        node = self.nodes[name]

        async def try_unseal() -> bool:
            await node.request("POST", "sys/unseal", {"key": self.key})  # fails until the node has found the cluster
            return not (await node.get("sys/seal-status"))[1]["sealed"]

        await poll(try_unseal, problem=lambda: node.log)

    async def leader(self) -> str:
        """Wait until a node is active, and return its name."""

        async def active() -> list[str]:
            running = {name: node for name, node in self.nodes.items() if node.is_running}
            return [name for name, node in running.items() if (await node.get("sys/health"))[0] == 200]

        return (await poll(active))[0]


@asynccontextmanager
async def three_servers(
    folder: Path, *, seconds_ago: float = 0.0, extra_config: str = "", names: str = "abc"
) -> AsyncIterator[ThreeServers]:
    logger, handler = logging.getLogger("caveau"), _LogByNode()
    level = logger.level
    logger.setLevel(logging.INFO)
    logger.addHandler(handler)
    # These concern the whole process.
    with patch.object(process, "print_line"), patch.object(process.memory, "tune_gc"):
        async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(force_close=True)) as session:
            servers = ThreeServers(folder, session, extra_config, names)
            servers.skip(-seconds_ago)
            try:
                await servers.form()
                yield servers
            finally:
                logger.removeHandler(handler)
                logger.setLevel(level)
                for node in servers.nodes.values():
                    await node.stop()
