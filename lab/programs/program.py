"""The interface through which experiments run a cluster of a product."""

import shutil
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

import aiohttp

from ..experiments.experiment import Experiment
from ..links import Network

SERVICES = RAFT, CLIENTS = "raft", "clients"
"""The ports of each node: one for its peers and one for clients."""
REQUEST_TIMEOUT_SECONDS = 1.0
"""How long a client waits for a response."""


class RequestFailed(Exception):
    """A node returned an error for a request."""


FAILURES = (RequestFailed, aiohttp.ClientError, TimeoutError)


class Program(Protocol):
    """Controls a cluster of one product, whose nodes are numbered. Methods that send requests raise one of ``FAILURES``
    on errors.
    """

    def command(self, node: int) -> list[str]:
        """Return the command line that starts a node with its existing data."""
        ...

    async def form_cluster(self) -> None:
        """Form a cluster from the nodes after their first start."""
        ...

    async def on_restart(self, node: int) -> None:
        """Make a restarted node usable again, for example by unsealing it."""
        ...

    async def leader_rank(self, node: int) -> float:
        """Return 0 if the node is not the leader, and otherwise a number such as its term. If several nodes claim
        leadership, the highest is right.
        """
        ...

    async def write(self, node: int, key: str, value: str) -> None: ...

    async def read(self, node: int, key: str) -> str:
        """Return the current value of a key, or "" if there is none."""
        ...


@dataclass(frozen=True, slots=True)
class Environment:
    """The environment of a product's nodes: the experiment, their data directory, their network and an HTTP client."""

    experiment: Experiment
    directory: Path
    network: Network
    client: aiohttp.ClientSession

    def listen_address(self, node: int, service: str) -> str:
        return "{}:{}".format(*self.network.listen_address(node, service))

    def peer_address(self, node: int) -> str:
        """Return the ``host:port`` at which the other nodes reach this one."""
        return "{}:{}".format(*self.network.peer_address(node, RAFT))

    async def request(
        self,
        node: int,
        method: str,
        path: str,
        body: object = None,
        headers: Mapping[str, str] | None = None,
        timeout_seconds: float = REQUEST_TIMEOUT_SECONDS,
    ) -> Any:
        """Send a JSON request to a node's client port, and return the response body, or None for 404 and 204. Raises
        RequestFailed for other errors.
        """
        url = "http://{}:{}{}".format(*self.network.direct_address(node, CLIENTS), path)
        limit = aiohttp.ClientTimeout(total=timeout_seconds)
        async with self.client.request(
            method, url, json=body, headers=headers, allow_redirects=False, timeout=limit
        ) as response:
            if response.status == 404:
                return None
            if response.status >= 300:
                raise RequestFailed(f"{path}: {response.status} {(await response.text())[:200]}")
            return await response.json() if response.status != 204 else None


def find_binary(name: str) -> str:
    """Return the path of a binary in PATH. Raises RuntimeError if it is not installed."""
    if path := shutil.which(name):
        return path
    raise RuntimeError(f"{name} is not installed, or is not in PATH")
