"""Vault, OpenBao and the full Caveau server, with a KV version 1 mount."""

import asyncio
import json
import sys
from datetime import datetime
from typing import Any

from .program import CLIENTS, FAILURES, RAFT, REQUEST_TIMEOUT_SECONDS, Environment, RequestFailed, find_binary

_RETRY_INTERVAL_SECONDS = 0.1
_SETUP_TIMEOUT_SECONDS = 30.0  # for one-time setup requests


class Vault:
    """The ``Program`` for Vault-compatible servers. ``name`` is caveau, openbao or vault."""

    def __init__(self, environment: Environment, name: str) -> None:
        if environment.experiment.election or environment.experiment.heartbeat:
            raise RuntimeError(f"election and heartbeat cannot be set for {name}")
        self._environment = environment
        caveau = [sys.executable, "-m", __package__.partition(".")[0]]
        self._command = caveau if name == "caveau" else [find_binary({"openbao": "bao"}.get(name, name))]
        self._key = ""
        self._headers: dict[str, str] = {}

    def command(self, node: int) -> list[str]:
        """Create the data directory and the Raft server configuration for node number ``node``, and return the command
        line that starts it.
        """
        environment, name = self._environment, self._environment.experiment.nodes[node]
        data = environment.directory / name
        data.mkdir(exist_ok=True)
        clients = environment.listen_address(node, CLIENTS)
        # The default of Vault and OpenBao is for slow machines. Their documentation recommends 1 for production.
        storage: dict[str, Any] = {"path": str(data), "node_id": name, "performance_multiplier": 1}
        if node:
            storage["retry_join"] = [{"leader_api_addr": f"http://{environment.listen_address(0, CLIENTS)}"}]
        listener = {"address": clients, "cluster_address": environment.listen_address(node, RAFT), "tls_disable": True}
        config = {
            "storage": {"raft": storage},
            "listener": [{"tcp": listener}],
            "api_addr": f"http://{clients}",
            "cluster_addr": f"https://{environment.peer_address(node)}",
            "disable_mlock": True,
        }  # fmt: skip
        file = environment.directory / f"{name}.json"
        file.write_text(json.dumps(config))
        return [*self._command, "server", f"-config={file}"]

    async def form_cluster(self) -> None:
        """Initialize and unseal the first node, mount a KV engine at ``lab/``, unseal the other nodes, and wait until
        all have joined.
        """
        init_response = await self._request_with_retries(
            0, "PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1}
        )
        self._key, self._headers = init_response["keys"][0], {"X-Vault-Token": init_response["root_token"]}
        await self.on_restart(0)
        # Shorten the time before a new node is promoted to voter, which is not part of the experiment.
        await self._request_with_retries(
            0, "PUT", "sys/storage/raft/autopilot/configuration", {"server_stabilization_time": "1s"}
        )
        await self._request_with_retries(0, "PUT", "sys/mounts/lab", {"type": "kv"})
        for node in range(1, len(self._environment.experiment.nodes)):
            await self.on_restart(node)
        while not await self._is_complete():
            await asyncio.sleep(_RETRY_INTERVAL_SECONDS)

    async def on_restart(self, node: int) -> None:
        """Unseal a node, with retries, because a node that is still joining rejects the key."""
        while (await self._request_with_retries(node, "PUT", "sys/unseal", {"key": self._key}))["sealed"]:
            await asyncio.sleep(_RETRY_INTERVAL_SECONDS)

    async def leader_rank(self, node: int) -> float:
        """Return the Unix time at which the node became active if it considers itself the leader, and 0 otherwise, so
        that the newest leader ranks highest.
        """
        status = await self._request(node, "GET", "sys/leader")
        return datetime.fromisoformat(status["active_time"]).timestamp() if status["is_self"] else 0.0

    async def write(self, node: int, key: str, value: str) -> None:
        await self._request(node, "PUT", f"lab/{key}", {"value": value})

    async def read(self, node: int, key: str) -> str:
        """Read the secret ``lab/<key>`` from the given node, and return its value, or an empty string if it does not
        exist.
        """
        response = await self._request(node, "GET", f"lab/{key}")
        return str(response["data"]["value"]) if response else ""

    async def _is_complete(self) -> bool:
        """Return whether all nodes are members and voters."""
        response = await self._request_with_retries(0, "GET", "sys/storage/raft/configuration")
        members = response["data"]["config"]["servers"]
        return len(members) == len(self._environment.experiment.nodes) and all(member["voter"] for member in members)

    async def _request(
        self, node: int, method: str, path: str, body: object = None, timeout_seconds: float = REQUEST_TIMEOUT_SECONDS
    ) -> Any:
        return await self._environment.request(node, method, f"/v1/{path}", body, self._headers, timeout_seconds)

    async def _request_with_retries(self, node: int, method: str, path: str, body: object = None) -> Any:
        """Retry a request until it succeeds, and return the response body."""
        while True:
            try:
                if (
                    response := await self._request(node, method, path, body, _SETUP_TIMEOUT_SECONDS)
                ) is not None or method != "GET":
                    return response
                raise RequestFailed(path)
            except FAILURES:
                await asyncio.sleep(_RETRY_INTERVAL_SECONDS)
