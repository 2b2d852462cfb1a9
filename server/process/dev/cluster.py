"""``server -dev-three-node``: a Raft cluster of three dev nodes in one process.

The nodes share only the event loop. Each has its own listener, cluster port and Raft storage.
"""

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from ....common.errors import CaveauError, InvalidRequest, Unavailable
from ...cluster.cluster import Cluster
from ...cluster.settings import JoinTarget
from ...config import ServerConfig, StorageConfig
from ...config.values import join_address, split_address
from ...core import Core
from ...http.connection import Handler
from ...http.http_request import HttpRequest
from ...http.response import HttpResponse

_NODE_COUNT = 3
_JOIN_PATH_PREFIX = "/v1/sys/storage/raft/bootstrap/"
_TIMEOUT_SECONDS = 50.0  # less than the fixtures wait, so that they can report the error
_POLL_INTERVAL_SECONDS = 0.01


def node_configs(config: ServerConfig, directory: Path) -> list[ServerConfig]:
    """Derive the configuration of each node from that of a dev server. The nodes store their data in ``directory``.

    They listen on consecutive ports, or on ports that the system chooses if the first port is 0.
    """
    host, port = split_address(config.listeners[0].address)
    configs = []
    for index in range(_NODE_COUNT):
        name = f"node-{index + 1}"
        address = join_address(host, port and port + index)
        # Long election timeouts keep a busy test machine from causing a failover that the test did not request.
        options = {"path": str(directory / name), "node_id": name, "performance_multiplier": "5"}
        configs.append(
            replace(
                config,
                listeners=(replace(config.listeners[0], address=address, cluster_address="127.0.0.1:0"),),
                storage=StorageConfig(type="raft", options=options),
                api_addr="",
                cluster_addr="https://127.0.0.1",
            )
        )
    return configs


def hold_requests(inner: Handler, formed: asyncio.Event) -> Handler:
    """Wrap a node's handler so that requests wait until the cluster is ``formed``, except for those that form it."""

    async def handle(request: HttpRequest) -> HttpResponse:
        if not request.raw_path.startswith(_JOIN_PATH_PREFIX):
            await formed.wait()
        return await inner(request)

    return handle


class DevNode(NamedTuple):
    url: str
    core: Core

    @property
    def raft(self) -> Cluster:
        assert self.core.raft is not None
        return self.core.raft

    @property
    def is_active(self) -> bool:
        return self.core.namespaces is not None and self.core.namespaces.active and self.raft.engine.is_leader


class DevCluster:
    """Forms a cluster and fails it over. The methods raise Unavailable if the cluster does not settle in time."""

    def __init__(self, nodes: list[DevNode]) -> None:
        """The first of ``nodes`` must be initialized and unsealed."""
        self.nodes = nodes

    async def form(self, unseal_key: str, ca_pem: str) -> None:
        """Join the other nodes to the first one, and make them voters without waiting for autopilot."""
        first, *others = self.nodes
        for node in others:
            await node.raft.joining.join(JoinTarget(leader_api_addr=first.url, leader_ca_cert=ca_pem), non_voter=False)
            await node.core.seal.unseal(unseal_key)
        await _wait_until(lambda: not any(node.core.sealed for node in others))
        deadline = asyncio.get_running_loop().time() + _TIMEOUT_SECONDS
        while len((leader := (await self.active()).raft).engine.status.committed_configuration.voters) < _NODE_COUNT:
            if asyncio.get_running_loop().time() > deadline:
                raise Unavailable("the nodes of the dev cluster did not become voters in time")
            for node in others:
                with contextlib.suppress(CaveauError):  # the node has not caught up yet
                    await leader.promote(node.raft.node)
            await asyncio.sleep(_POLL_INTERVAL_SECONDS)

    async def active(self) -> DevNode:
        """Wait until all unsealed nodes follow one active node, and return that node.

        Raises InvalidRequest if too many nodes are sealed to elect one.
        """
        if 2 * sum(node.core.sealed for node in self.nodes) > _NODE_COUNT:
            raise InvalidRequest("the cluster has no quorum, because most nodes are sealed: unseal them first")
        await _wait_until(lambda: self._settled_leader() is not None)
        leader = self._settled_leader()
        assert leader is not None
        return leader

    def _settled_leader(self) -> DevNode | None:
        """Return the active node if every unsealed node is connected to it and knows that it is the leader."""
        active = next((node for node in self.nodes if node.is_active), None)
        if active is None:
            return None
        for node in self.nodes:
            if node is not active and not node.core.sealed:
                status = node.raft.engine.status
                follows = status.leader is not None and status.leader.id == active.raft.node
                if not (follows and active.raft.node in status.connected and node.core.namespaces is not None):
                    return None
        return active

    async def failover(self) -> None:
        """Seal the active node, and wait until another node is active."""
        await (await self.active()).core.seal.seal()
        await self.active()


async def _wait_until(condition: Callable[[], bool]) -> None:
    """Poll ``condition`` until it is true. Raises Unavailable after the timeout."""
    try:
        async with asyncio.timeout(_TIMEOUT_SECONDS):
            while not condition():  # noqa: ASYNC110 - no single event covers the state of three nodes
                await asyncio.sleep(_POLL_INTERVAL_SECONDS)
    except TimeoutError:
        raise Unavailable("the dev cluster did not elect an active node in time") from None
