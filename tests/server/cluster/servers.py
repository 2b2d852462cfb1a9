"""A cluster of server processes, driven through the Vault HTTP API."""

import asyncio
import sys
from pathlib import Path
from typing import Any

import aiohttp
from caveau.lab.child_process import ChildProcess
from caveau.lab.links import Network
from caveau.tests.support.postgresql import Cluster
from caveau.tests.support.postgresql_relay import Relay

_RETRY_TIMEOUT_SECONDS = 120.0
_SHORT_TIMEOUT = aiohttp.ClientTimeout(total=2.0)
_LONG_TIMEOUT = aiohttp.ClientTimeout(total=60.0)


class ServerCluster:
    """A cluster of server processes with a KV version 1 mount, where each write is one commit."""

    services = ("raft", "api", "echo")

    def __init__(self, nodes: int, network: Network, folder: Path) -> None:
        self._network = network
        self._folder = folder
        folder.mkdir()
        self.servers = [ChildProcess(folder / f"n{n}.log") for n in range(nodes)]
        self.key = self.token = ""
        self.relays: list[Relay] = []  # to the database, if there is one
        self._client: aiohttp.ClientSession

    async def start(self) -> None:
        self._client = aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0))
        for n in range(len(self.servers)):
            (self._folder / f"n{n}").mkdir()
            (self._folder / f"n{n}.hcl").write_text(self._config(n))
            await self.launch(n)
        init_result = await self.request_with_retries(0, "PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1})
        self.key, self.token = init_result["keys"][0], init_result["root_token"]
        await asyncio.gather(*map(self.unseal, range(len(self.servers))))
        await self.request_with_retries(0, "POST", "sys/mounts/lab", {"type": "kv", "options": {"version": "1"}})
        await self._form_cluster()

    async def _form_cluster(self) -> None:
        # Shorten the stabilization time before a node may vote, since no test measures it.
        autopilot = {"server_stabilization_time": "1s"}
        await self.request_with_retries(0, "POST", "sys/storage/raft/autopilot/configuration", autopilot)
        await self.wait_for_voters()

    async def stop(self) -> None:
        await asyncio.gather(*(server.stop() for server in self.servers))
        await self._client.close()

    def _config(self, n: int) -> str:
        network = self._network
        return self._storage_config(n) + (
            f'api_addr = "{self.url(n)}"\ncluster_addr = "https://{_format_address(network.peer_address(n, "raft"))}"\n'
            f'listener "tcp" {{\n  address = "{_format_address(network.direct_address(n, "api"))}"\n'
            f'  cluster_address = "{_format_address(network.listen_address(n, "raft"))}"\n  tls_disable = true\n}}\n'
        )

    def _storage_config(self, n: int) -> str:
        join = "".join(f'  retry_join {{\n    leader_api_addr = "{self.url(0)}"\n  }}\n' for _ in range(n > 0))
        return f'storage "raft" {{\n  path = "{self._folder / f"n{n}"}"\n  node_id = "n{n}"\n{join}}}\n'

    def url(self, n: int) -> str:
        return f"http://{_format_address(self._network.direct_address(n, 'api'))}"

    async def launch(self, n: int) -> None:
        command = [sys.executable, "-m", "caveau", "server", f"-config={self._folder / f'n{n}.hcl'}"]
        await self.servers[n].start([*self._network.command_prefix(n), *command])

    async def request(
        self,
        n: int,
        method: str,
        path: str,
        body: Any = None,
        request_timeout: aiohttp.ClientTimeout = _SHORT_TIMEOUT,
        token: str = "",
    ) -> tuple[int, Any]:
        headers = {"X-Vault-Token": token or self.token} if self.token else {}
        url = f"{self.url(n)}/v1/{path}"
        async with self._client.request(method, url, json=body, headers=headers, timeout=request_timeout) as response:
            return response.status, (await response.json()) if response.content_type == "application/json" else None

    async def request_with_retries(self, n: int, method: str, path: str, body: Any = None) -> Any:
        """Retry a request until it succeeds, and return the response body. Raises RuntimeError on timeout."""
        status, response = 0, None
        try:
            async with asyncio.timeout(_RETRY_TIMEOUT_SECONDS):
                while True:
                    try:
                        status, response = await self.request(n, method, path, body, _LONG_TIMEOUT)
                    except (OSError, aiohttp.ClientError, TimeoutError) as error:
                        response = error
                    else:
                        if status < 400:
                            return response
                    await asyncio.sleep(0.1)
        except TimeoutError:
            log_tail = self.servers[n].log_tail()
            raise RuntimeError(f"{path} of node {n}: {status} {response}\n{log_tail}") from None

    async def unseal(self, n: int) -> None:
        """Unseal node ``n``, which makes it a member. Retries, because it rejects the key until it has found its
        cluster.
        """
        async with asyncio.timeout(_RETRY_TIMEOUT_SECONDS):
            while (await self.request_with_retries(n, "PUT", "sys/unseal", {"key": self.key}))["sealed"]:  # noqa: ASYNC110
                await asyncio.sleep(0.1)

    async def wait_for_voters(self) -> None:
        """Wait until all nodes are voters."""
        async with asyncio.timeout(_RETRY_TIMEOUT_SECONDS):
            while True:
                response = await self.request_with_retries(0, "GET", "sys/storage/raft/configuration")
                if sum(server["voter"] for server in response["data"]["config"]["servers"]) == len(self.servers):
                    return
                await asyncio.sleep(0.1)

    async def wait_for_leader(self) -> int:
        """Wait until a node is the leader, and return its index."""
        async with asyncio.timeout(_RETRY_TIMEOUT_SECONDS):
            while True:
                leads = await asyncio.gather(*map(self.is_leader, range(len(self.servers))))
                if any(leads):
                    return leads.index(True)
                await asyncio.sleep(0.005)

    async def is_leader(self, n: int) -> bool:
        try:
            return bool((await self.request(n, "GET", "sys/leader"))[1].get("is_self"))
        except OSError, aiohttp.ClientError, TimeoutError:
            return False


class PostgresqlCluster(ServerCluster):
    """The same cluster on a new database. Each server reaches it through its own relay, which a test can cut."""

    def __init__(self, nodes: int, network: Network, folder: Path, postgresql: Cluster) -> None:
        super().__init__(nodes, network, folder)
        self.postgresql = postgresql

    @property
    def relay_host(self) -> str:
        """The address at which the nodes reach this process. From a network namespace, that is the lab's bridge."""
        host = self._network.direct_address(0, "api")[0]
        return host.rpartition(".")[0] + ".254" if self._network.command_prefix(0) else host

    async def start(self) -> None:
        self.database = await asyncio.to_thread(self.postgresql.create_database)
        self.relays = [await Relay(self.postgresql, self.relay_host).start() for _ in self.servers]
        await super().start()

    async def stop(self) -> None:
        for relay in self.relays:
            relay.heal()
        await super().stop()
        for relay in self.relays:
            await relay.stop()

    def _storage_config(self, n: int) -> str:
        url = self.relays[n].url(self.database)
        return f'storage "postgresql" {{\n  connection_url = "{url}"\n  ha_enabled = true\n}}\n'

    async def _form_cluster(self) -> None:
        """Do nothing, because every unsealed server is a member."""


def _format_address(address: tuple[str, int]) -> str:
    return f"{address[0]}:{address[1]}"
