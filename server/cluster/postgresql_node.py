"""A node of a cluster whose servers share a PostgreSQL database.

There is no joining: every server that can read the tables and is unsealed is a member. The nodes derive their CA from
the root key, so only unsealed nodes can connect to each other, and replacing the root key also replaces the CA.

Anyone who can write to the tables can change the cluster's rows. Clients send their tokens to the address to which they
are redirected, so each node authenticates its addresses with the root key.
"""

import asyncio
import hmac
import logging
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import asdict, fields, replace
from typing import TYPE_CHECKING, override
from urllib.parse import urlsplit

import orjson

from ...common.clock import Clock
from ...common.errors import AlreadyInitialized, CaveauError, NoActiveNode, StoreError
from ...framework.concurrency import tasks
from ...framework.metrics import Metrics
from ...storage.encryption.barrier import Barrier
from ...storage.raft.interface import Server
from ...storage.raft.transport.connection import node_id_of
from ..config import ConfigError, ServerConfig, join_address, split_address
from ..seal.unseal import SealCore
from .certificates import RENEW_BEFORE_SECONDS, ClusterCa, TlsContexts
from .node import ClusterNode
from .port import FORWARD_ALPN, HELLO, NodeInfo

if TYPE_CHECKING:
    from ...storage.postgresql.coordinator import Coordinator
    from .local_node import AuditUnseal

_log = logging.getLogger(__name__)

_TICK_SECONDS = 0.1
_POLL_INTERVAL_SECONDS = 0.02
_ELECTION_TIMEOUT_SECONDS = 3.0  # how long unsealing waits for a leader
_BOOTSTRAP_TIMEOUT_SECONDS = 30.0
_PROBE_TIMEOUT_SECONDS = 2.0
_PROBE_INTERVAL_SECONDS = 1.0
_AUTO_UNSEAL_INTERVAL_SECONDS = 0.5
_AUTO_UNSEAL_MAX_BACKOFF_SECONDS = 60.0
_MAX_HANDOVER_KEYS = 64  # a server that has stopped cannot be told from one that is disconnected
_WILDCARD_HOSTS = ("", "0.0.0.0", "::")  # noqa: S104 - only compared


class PostgresqlNode(ClusterNode):
    engine: Coordinator

    def __init__(self, engine: Coordinator, config: ServerConfig, clock: Clock) -> None:
        super().__init__(engine.node, engine, TlsContexts((FORWARD_ALPN, HELLO)), config, clock)
        self._seal: SealCore
        self._handover_keys: dict[str, bytes] = {}  # by node, with the most recently seen last
        self._barrier: Barrier | None = None  # while this node is an unsealed member
        self._ca_root_key = b""  # the root key from which the CA in use is derived, while this node is unsealed
        self._was_unsealed = False
        self._is_bootstrapping = False
        self._unreachable_leader: Server | None = None
        self._is_port_open = False
        self.port.listens_on_bind = False  # see ``_open_port_for_peers``

    # Process startup

    @override
    def bind(self) -> None:
        """Bind the cluster port. A node without one can still lead, and the standbys then redirect clients to it.

        Unless a cluster address is configured, the system chooses the port. Raft's default, the port after the API's,
        may belong to another server on this machine.
        """
        listeners = [listener for listener in self.config.listeners if listener.has_cluster_port]
        if self.config.disable_clustering or not listeners:
            return
        try:
            if self.config.cluster_addr or any(listener.cluster_address for listener in listeners):
                super().bind()
                return
            host, _ = split_address(listeners[0].address)
            port = self.port.bind(host, 0, free_bind=listeners[0].free_bind)
        except (ConfigError, OSError, ValueError) as error:
            _log.warning("standbys will redirect clients to this server instead of forwarding requests: %s", error)
            return
        if host in _WILDCARD_HOSTS:
            host = urlsplit(self.config.api_addr).hostname or "127.0.0.1"
        self.address = join_address(host, port)

    @override
    def attach(self, seal: SealCore, metrics: Metrics, audit_unseal: AuditUnseal) -> None:
        self._seal, seal.root_key.handover_keys = seal, self.handover_keys
        self.engine.key_term = lambda: 0 if seal.sealed else seal.barrier.keyring.active
        self._leadership_lost = metrics.timing("core.leadership_lost")

    @override
    async def start(self) -> None:
        """Start the maintenance tasks. With auto-unseal, also wait for another server to initialize the store."""
        if self._tasks:
            return
        awaits_initialization = not self._seal.uses_shamir and not await self._seal.initialized()
        self._tasks.spawn(self._maintenance_loop(), "cluster maintenance")
        self._tasks.spawn(self._probe_loop(), "probe the active node")
        if awaits_initialization:
            self._tasks.spawn(self._unseal_when_initialized(), "wait for initialization")

    async def _unseal_when_initialized(self) -> None:
        """Auto-unseal once another server has initialized the store and is active."""
        while True:
            await asyncio.sleep(_AUTO_UNSEAL_INTERVAL_SECONDS)
            if self._was_unsealed:
                return  # this node must stay sealed if an operator has sealed it since
            with suppress(StoreError):
                if await self._seal.initialized():
                    break
        await asyncio.sleep(_AUTO_UNSEAL_INTERVAL_SECONDS)  # the other server stores the keys before the other data
        await tasks.retry_until_success(
            self._seal.auto_unseal,
            "the server could not be unsealed",
            _AUTO_UNSEAL_INTERVAL_SECONDS,
            _AUTO_UNSEAL_MAX_BACKOFF_SECONDS,
            job=self._seal.problems.job("unseal"),
        )

    # Initializing, unsealing and sealing

    @override
    async def bootstrap(self) -> None:
        """Acquire the lease, which ensures that only one server initializes the store. Call this with the seal's lock
        held. Raises AlreadyInitialized if another server was faster, and Unavailable or StoreError.
        """
        self._is_bootstrapping = True
        self._join()
        try:
            async with asyncio.timeout(_BOOTSTRAP_TIMEOUT_SECONDS):
                while True:
                    await self.engine.refresh(tick=True)
                    is_leader = self.engine.is_leader  # before the check, whose result only the leader can rely on
                    if await self._seal.initialized():
                        raise AlreadyInitialized
                    if is_leader:
                        return
                    await asyncio.sleep(_POLL_INTERVAL_SECONDS)
        except TimeoutError:
            raise NoActiveNode(
                "timed out waiting for another server to release its lock on the uninitialized storage"
            ) from None

    @override
    async def post_unseal(self, barrier: Barrier) -> None:
        """Become a member. If there is no leader, wait briefly for the election, so that a lone server is active when
        the unseal request returns.
        """
        await self._renew_credentials(barrier)
        self._barrier, self._ca_root_key, self._was_unsealed = barrier, barrier.keyring.root_key, True
        self._join()
        with suppress(TimeoutError):
            async with asyncio.timeout(_ELECTION_TIMEOUT_SECONDS):
                await self.engine.refresh(tick=True)
                while not self.engine.is_leader and (self.engine.leader is None or self.engine.leader.id == self.node):  # noqa: ASYNC110
                    await asyncio.sleep(_POLL_INTERVAL_SECONDS)

    @override
    async def pre_seal(self) -> None:
        """Release the lease and leave the cluster."""
        self._barrier, self._ca_root_key = None, b""
        self.port.pause()
        self._is_port_open = False
        self.tls.credentials = None
        if not self._is_bootstrapping:  # a failed initialization needs the lease to roll back
            await self.engine.leave()

    def _join(self) -> None:
        """Become a member, or update the information that this node publishes with its heartbeats."""
        info, key = self.node_info(), self._public_handover_key
        handover = {"handover_key": key, "handover_mac": self._handover_mac(self.node, key)}
        self.engine.join(self.address, {**asdict(info), "mac": self._address_mac(info), **handover})

    def _handover_mac(self, node: str, key: str) -> str:
        """Without this HMAC, write access to the tables would be enough to receive the next root key."""
        claims = orjson.dumps(["handover key of a cluster member", node, key])
        return hmac.digest(self._ca_root_key, claims, "sha256").hex()

    def _address_mac(self, info: NodeInfo) -> str:
        """Return the HMAC that proves that a node with the root key has published these addresses."""
        claims = orjson.dumps(["addresses of a cluster member", info.id, info.api_addr, info.cluster_addr])
        return hmac.digest(self._ca_root_key, claims, "sha256").hex()

    @override
    async def step_down(self) -> None:
        if self.engine.is_leader:
            await self.engine.transfer_leadership()

    # Other members

    @override
    async def members(self) -> tuple[Server, ...]:
        await self.engine.refresh(tick=True)
        return await super().members()

    @override
    async def handover_keys(self) -> Mapping[str, bytes]:
        await self.engine.refresh(tick=True)
        self._remember_handover_keys()
        return dict(self._handover_keys)

    def _remember_handover_keys(self) -> None:
        if not self._ca_root_key:  # the node is sealed, and anyone can compute an HMAC with an empty key
            return
        for member in self.engine.members:
            key, mac = str(member.info.get("handover_key")), str(member.info.get("handover_mac"))
            if hmac.compare_digest(mac.encode(), self._handover_mac(member.node, key).encode()):
                self._handover_keys.pop(member.node, None)
                self._handover_keys[member.node] = bytes.fromhex(key)
        self._handover_keys = dict([*self._handover_keys.items()][-_MAX_HANDOVER_KEYS:])

    @override
    def find_member(self, transport: asyncio.BaseTransport) -> Server | None:
        """Return the node at the other end of a connection. Its certificate proves that it has the root key."""
        try:
            return Server(node_id_of(transport.get_extra_info("peercert") or {}), "", voter=False)
        except ValueError:
            return None

    @override
    async def fetch_node_info(self, server: Server, *, again: bool = True) -> NodeInfo | None:
        """Return a member's node info from its last heartbeat, which works without a connection to the member.

        An unsealed node omits the addresses unless they are authentic. A sealed node cannot check them, but it never
        redirects clients either.
        """
        if server.id == self.node:
            return self.node_info()
        for member in self.engine.members:
            if member.node == server.id:
                info = NodeInfo(**{field.name: member.info.get(field.name, "") for field in fields(NodeInfo)})
                is_authentic = hmac.compare_digest(
                    str(member.info.get("mac")).encode(), self._address_mac(info).encode()
                )
                return info if is_authentic or self._barrier is None else replace(info, api_addr="", cluster_addr="")
        return None

    @property
    @override
    def is_stalled(self) -> bool:
        return self.engine.is_stalled

    @property
    @override
    def must_redirect(self) -> bool:
        leader = self.engine.leader
        return (
            leader is not None and leader.id != self.node and (not leader.address or leader == self._unreachable_leader)
        )

    @property
    @override
    def receives_changes(self) -> bool:
        return not self.engine.has_exclusive_server

    async def _probe_loop(self) -> None:
        """Check the cluster port of each new leader, until it responds. Clients are redirected if it does not."""
        job = self._seal.problems.job("cluster", "forwarding")
        reached: Server | None = None
        last_failure: tuple[Server, int] | None = None  # the leader, and its heartbeat at that time
        while True:
            await asyncio.sleep(_TICK_SECONDS)
            leader = self.engine.leader
            if leader is not None and leader != self._unreachable_leader:
                job.clear()
            if (
                self._barrier is None
                or leader is None
                or leader == reached
                or leader.id == self.node
                or not leader.address
            ):
                continue
            try:
                await self.fetch_json(leader, HELLO, _PROBE_TIMEOUT_SECONDS)
                reached, self._unreachable_leader = leader, None
            except (OSError, ValueError, CaveauError) as error:
                # A leader that has failed is unreachable too, but requests should wait for its successor instead. So
                # redirect only if the leader has sent a heartbeat between two failed attempts.
                previous, last_failure = last_failure, (leader, self._last_heartbeat(leader))
                is_alive = previous is not None and previous[0] == leader and 0 < previous[1] < last_failure[1]
                if is_alive and leader != self._unreachable_leader:
                    self._unreachable_leader = leader
                    job.fail(
                        "redirecting clients instead of forwarding requests, because the active node cannot be reached "
                        f"at {leader.address}: {str(error) or 'the connection timed out'}. "
                        "Set cluster_addr on every server, and allow connections to it"
                    )
                await asyncio.sleep(_PROBE_INTERVAL_SECONDS)

    def _last_heartbeat(self, server: Server) -> int:
        return next((member.heartbeat for member in self.engine.members if member.node == server.id), 0)

    # Maintenance

    async def _maintenance_loop(self) -> None:
        """Keep this node's certificate valid, open the cluster port when it is needed, and release a lease that was
        acquired only for initialization.
        """
        job = self._seal.problems.job("cluster", "maintenance")
        while True:
            await asyncio.sleep(_TICK_SECONDS)
            with job.attempt("cluster maintenance failed and will be retried"):
                if self._is_bootstrapping and not self._seal.lock.locked():
                    async with self._seal.lock:
                        self._is_bootstrapping = False
                        if self._barrier is None:
                            await self.engine.leave()
                if self._barrier is not None and self._is_renewal_due(self._barrier):
                    await self._renew_credentials(self._barrier)
                self._open_port_for_peers()
                self._remember_handover_keys()
            if job.problem:
                await asyncio.sleep(_PROBE_INTERVAL_SECONDS)

    def _open_port_for_peers(self) -> None:
        """Start listening on the cluster port once there is another member, so that a single server opens no port."""
        if self._is_port_open or self._barrier is None:
            return
        if any(member.node != self.node for member in self.engine.members):
            self._is_port_open = True
            try:
                self.port.serve()
            except OSError as error:
                _log.warning("standbys will redirect clients to this server instead of forwarding requests: %s", error)

    def _is_renewal_due(self, barrier: Barrier) -> bool:
        credentials = self.tls.credentials
        return (
            credentials is None
            or barrier.keyring.root_key != self._ca_root_key
            or not credentials.not_before <= self.clock.time() < credentials.not_after - RENEW_BEFORE_SECONDS
        )

    async def _renew_credentials(self, barrier: Barrier) -> None:
        """Issue this node's certificate with the CA of the current root key."""
        root_key, now = barrier.keyring.root_key, self.clock.time()
        ca = await asyncio.to_thread(ClusterCa.derive, root_key, now)
        await self.set_credentials(await asyncio.to_thread(ca.issue_credentials, self.node, now))
        if self._barrier is not None:  # it may have been sealed meanwhile
            self._ca_root_key = root_key
            self._join()

    # Events from the engine

    @override
    def on_follower(self, term: int, leader: Server | None) -> None:
        """Mark this node as not active. If it was the leader, record how long it led in the metrics."""
        if self.active_since:
            self._leadership_lost.observe(self.clock.time() - self.active_since)
        super().on_follower(term, leader)
