"""In-process cluster nodes with TLS and real files. Each has only a store, a seal and the membership code."""

import asyncio
import secrets
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from aiohttp import web
from caveau.common.clock import FakeClock
from caveau.common.errors import CaveauError
from caveau.framework.metrics import Metrics
from caveau.server.cluster.admission import JoinRequest, create_join_token
from caveau.server.cluster.cluster import Cluster
from caveau.server.cluster.settings import JoinTarget
from caveau.server.cluster.store import ClusterStore
from caveau.server.config import ListenerConfig, SealConfig, ServerConfig
from caveau.server.damage.healing import Healer
from caveau.server.seal.init import initialize
from caveau.server.seal.unseal import Hooks, SealCore
from caveau.storage.encryption.barrier import Barrier
from caveau.storage.seals.shamir import ShamirSeal
from caveau.storage.transactions.store import Store
from caveau.tests.support.waiting import eventually


class Member:
    """One node.

    ``api`` is the address for join requests, and ``unsealed_peers`` lists the nodes that this one has unsealed.
    ``patience`` multiplies the Raft timeouts, so that a busy machine is not mistaken for a dead leader.
    """

    def __init__(
        self, name: str, folder: Path, seals: tuple[SealConfig, ...] = (), address: str = "", patience: int = 3
    ) -> None:
        self.unsealed_peers: list[str] = []
        self.store = ClusterStore.from_config(
            {"path": str(folder / name), "node_id": name, "performance_multiplier": str(patience)}
        )
        self.clock = FakeClock(time.time() - 20 * 3600)  # OpenSSL uses real time, and certificates last a day.
        listener = ListenerConfig(address="127.0.0.1:0", cluster_address=address or "127.0.0.1:0")
        self.cluster = Cluster(
            self.store, ServerConfig(listeners=(listener,), seals=seals, cluster_addr=address), self.clock
        )
        hooks = Hooks(
            on_unseal=self._on_unseal,
            on_seal=self.cluster.pre_seal,
            create_root_token=_fake_root_token,
            revoke_root_token=_ignore_revocation,
            cluster=dict,
            on_initialize=self.cluster.bootstrap,
        )
        self.seal = SealCore(
            self.store, ShamirSeal(), hooks, clock=self.clock, version="", build_date="", storage_type="raft"
        )
        self.metrics = Metrics()
        self.cluster.attach(self.seal, self.metrics, self._record_peer_unseal)
        self.cluster.healer = Healer(self.cluster.store, self.seal)
        self._runner: web.AppRunner | None = None
        self.api = ""

    async def _record_peer_unseal(self, node: str, peer: tuple[str, int]) -> None:
        assert peer[1], "the audit entry needs the address of the node"
        self.unsealed_peers.append(node)

    async def _on_unseal(self, barrier: Barrier) -> None:
        await self.cluster.post_unseal(barrier)

    async def start(self) -> None:
        self.cluster.bind()
        await self.store.open()
        app = web.Application()
        app.router.add_post("/v1/sys/storage/raft/bootstrap/{what}", self._handle_bootstrap)
        self._runner = web.AppRunner(app)
        await self._runner.setup()
        site = web.TCPSite(self._runner, "127.0.0.1", 0)
        await site.start()
        self.api = f"http://127.0.0.1:{site._server.sockets[0].getsockname()[1]}"  # type: ignore[union-attr]

    async def _handle_bootstrap(self, request: web.Request) -> web.Response:
        body = await request.json()
        try:
            if request.match_info["what"] == "challenge":
                data = await self.cluster.admission.create_challenge(body["server_id"])
            else:
                data = await self.cluster.admission.admit(JoinRequest(**body))
        except CaveauError as error:
            return web.json_response({"errors": error.messages}, status=error.status)
        return web.json_response({"data": data})

    async def initialize(self) -> str:
        """Initialize and unseal this node as the first of a cluster, and return the single unseal key."""
        init_result = await initialize(self.seal, secret_shares=1, secret_threshold=1)
        key: str = init_result["keys_base64"][0]
        await self.seal.unseal(key)
        return key

    async def join(self, other: Member, key: str = "", *, non_voter: bool = False, token: str = "") -> None:
        """Join the cluster of ``other``. If ``key`` is given, also unseal this node and wait until that is complete."""
        await self.cluster.joining.join(JoinTarget(leader_api_addr=other.api, join_token=token), non_voter=non_voter)
        if key:
            await self.seal.unseal(key)
            await eventually(lambda: not self.seal.sealed)

    async def create_join_token(self, seconds: float) -> str:
        store = Store(self.store, self.seal.barrier, 0, self.metrics)
        return await store.run(lambda txn: create_join_token(txn, self.clock.time() + seconds))

    @property
    def is_leader(self) -> bool:
        return self.cluster.engine.is_leader

    async def stop(self) -> None:
        await self.seal.seal()
        if self._runner is not None:
            await self._runner.cleanup()
        await self.store.close()
        await self.cluster.close()


def unique_address() -> str:
    """Return a random loopback address at which a node can be restarted.

    Linux routes all of 127.0.0.0/8, so no other process is likely to take it in the meantime.
    """
    return ".".join(["127", *(str(1 + secrets.randbelow(254)) for _ in range(3))]) + ":8201"


async def _fake_root_token() -> str:
    return "token"


async def _ignore_revocation(token: str) -> None:
    """Do nothing, since there is no real token to revoke."""


@asynccontextmanager
async def members(
    folder: Path, *names: str, seals: tuple[SealConfig, ...] = (), patience: int = 3
) -> AsyncIterator[list[Member]]:
    """Run nodes that do not belong to a cluster yet."""
    nodes = [  # The constructor writes the node ID to disk.
        await asyncio.to_thread(Member, name, folder, seals, unique_address() if seals else "", patience)
        for name in names
    ]
    try:
        for member in nodes:
            await member.start()
        yield nodes
    finally:
        for member in reversed(nodes):  # including replacements that the test put into the list
            await member.stop()


@asynccontextmanager
async def cluster(
    folder: Path, *names: str, seals: tuple[SealConfig, ...] = (), patience: int = 10
) -> AsyncIterator[tuple[list[Member], str]]:
    """Run a cluster in which all nodes are voters, and yield the nodes and the unseal key.

    The default ``patience`` is high enough that a busy machine does not cause an election.
    """
    async with members(folder, *names, seals=seals, patience=patience) as nodes:
        first, *others = nodes
        key = await first.initialize()
        for other in others:
            await other.join(first, key)
            await eventually(lambda other=other: _has_caught_up(first, other))  # type: ignore[misc]
            await first.cluster.promote(other.cluster.node)
        yield nodes, key


def _has_caught_up(leader: Member, other: Member) -> bool:
    leader_status = leader.cluster.engine.status
    return other.cluster.engine.status.last_applied >= leader_status.commit_index
