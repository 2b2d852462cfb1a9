"""The interface between the cluster and the rest of the server: ``Core.raft``, if the store is raft."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, TypeVar
from urllib.parse import urlsplit

import orjson
from cryptography.hazmat.primitives.asymmetric import ec

from ... import VAULT_VERSION
from ...framework import tasks
from ...framework.clock import Clock
from ...framework.errors import CaveauError, InvalidRequest, Sealed, StoredByNewer, Unavailable
from ...framework.metrics import Metrics
from ...framework.stored_record import from_stored, to_stored
from ...storage.barrier import Barrier
from ...storage.raft.interface import Listener, MembershipRefused, NotLeader, Server
from ...storage.raft.transport.tls import ALPN, node_id_of, set_tcp_user_timeout
from ..config import ConfigError, ServerConfig, cluster_address, join_address, split_address
from ..http.response import Handle
from ..seal.unseal import SealCore
from .admission import NODE_PREFIX, Admission
from .autopilot import Autopilot
from .certificates import CERT_TTL_SECONDS, RENEW_BEFORE_SECONDS, Credentials
from .cluster_metrics import ClusterMetrics
from .hello import CallbackProtocol, NodeInfo
from .joining import Joiner
from .local_node import MemberRecord
from .peer_unseal import PeerUnseal, delete_peer_credentials
from .port import FORWARD_ALPN, HELLO, ClusterPort
from .rotation import CA_KEY, CaRotation
from .store import ClusterStore

_log = logging.getLogger(__name__)

_TICK_SECONDS = 1.0
_NO_QUORUM_WARNING_TICKS = 10  # when a cluster starts, its nodes need a moment to find each other
_CONNECT_TIMEOUT_SECONDS = 5.0
_HELLO_TIMEOUT_SECONDS = 1.0
_MAX_RESPONSE_BYTES = 4096

P = TypeVar("P", bound=asyncio.BaseProtocol)


class Cluster(Listener):
    """One node's view of its cluster."""

    def __init__(self, store: ClusterStore, config: ServerConfig, clock: Clock) -> None:
        self.store = store
        self.node = store.node
        self.engine = store.engine
        self.tls = store.tls
        self.config = config
        self.clock = clock
        self.port = ClusterPort(self.tls.server)
        self.port.protocols[ALPN] = store.transport.protocol
        self.port.protocols[HELLO] = partial(CallbackProtocol, self._send_node_info)
        self.autopilot = Autopilot(self)
        self.rotation = CaRotation(self, self.autopilot, store.settings.authority_period)
        self.admission: Admission
        self.joining: Joiner
        self.peer_unseal: PeerUnseal | None = None
        self.metrics: ClusterMetrics
        self.handle_forwarded: Handle
        """The handler for requests that other nodes forward. Must be set before the node is unsealed."""
        self.address = ""
        """``host:port`` at which other nodes reach this one."""
        self.active_since = 0.0
        """The Unix time at which this node became the leader, or 0 if it is not the leader."""
        self.state_changed = asyncio.Event()
        """Set whenever other nodes have changed the state."""
        self._barrier: Barrier | None = None
        self._ticks_without_quorum = 0  # consecutive ticks without a quorum of reachable voters
        self._renew_lock = asyncio.Lock()  # so that the certificate from the newest CA stays in use
        # by node: the term of its last response, and that response
        self._node_info_cache: dict[str, tuple[int, NodeInfo]] = {}
        self._tasks = tasks.Group()
        self.engine.subscribe(self)

    # Forwarding requests to the leader

    def set_forwarding_protocol(self, protocol: Callable[[], asyncio.BaseProtocol]) -> None:
        """Set the protocol factory for connections on which other members forward requests to this node.

        ``find_member`` identifies the sender from the transport. Call this once, before the node is unsealed.
        """
        self.port.protocols[FORWARD_ALPN] = protocol

    def find_member(self, transport: asyncio.BaseTransport) -> Server | None:
        """Return the member at the other end of a connection to the cluster port, or None if it has been removed."""
        try:
            node = node_id_of(transport.get_extra_info("peercert") or {})
        except ValueError:
            return None
        return self.engine.status.configuration.find(node)

    async def connect_to_leader(self, protocol: Callable[[], P]) -> tuple[asyncio.Transport, P]:
        """Connect to the leader to forward requests. Returns transport and protocol, like ``loop.create_connection``.

        The peer is verified to be the last known leader. If it has lost leadership since, it reports that itself.
        Raises NotLeader if no leader is known or it cannot be reached. Nothing has been sent in that case.
        """
        leader = self.engine.leader
        if leader is None or leader.id == self.node or not leader.address:
            raise NotLeader(leader)
        try:
            return await self.connect(leader, FORWARD_ALPN, protocol)
        except OSError as error:  # includes TimeoutError and ssl.SSLError
            _log.info("node %s, the leader, cannot be reached at %s: %s", leader.id, leader.address, error)
            raise NotLeader(leader) from None

    async def connect(self, server: Server, name: str, protocol: Callable[[], P]) -> tuple[asyncio.Transport, P]:
        """Connect to a member with mutual TLS and verify its node ID. ``name`` is the ALPN protocol name. Raises
        OSError.
        """
        if self.tls.credentials is None:
            raise ConnectionError("this node has no cluster certificate because it is sealed")
        host, port = split_address(server.address)
        loop = asyncio.get_running_loop()
        async with asyncio.timeout(_CONNECT_TIMEOUT_SECONDS):
            transport, instance = await loop.create_connection(
                protocol, host, port, ssl=self.tls.client(name), server_hostname=host
            )
        set_tcp_user_timeout(transport)
        if node_id_of(transport.get_extra_info("peercert")) != server.id:
            transport.abort()
            raise ConnectionError(f"the node at {server.address} is not {server.id}")
        return transport, instance

    # Other members

    def node_info(self) -> NodeInfo:
        """Return this node's addresses, version and leadership status, as sent to other members."""
        return NodeInfo(
            id=self.node,
            hostname=socket.gethostname(),
            api_addr=self.config.api_addr,
            cluster_addr=f"https://{self.address}",
            version=VAULT_VERSION,
            active_since=self.active_since,
        )

    def _send_node_info(self, transport: asyncio.Transport) -> None:
        """Respond to a ``HELLO`` connection with this node's info, and close it."""
        transport.write(to_stored(self.node_info()))
        transport.close()

    def missing_voters(self) -> tuple[Server, ...]:
        """Return the unreachable voters if there is no quorum without them, and otherwise an empty tuple."""
        status = self.engine.status
        voters, reachable = status.configuration.voters, {self.node, *status.connected}
        missing = tuple(server for server in voters if server.id not in reachable)
        return missing if 2 * len(missing) >= len(voters) else ()

    async def fetch_node_info(self, server: Server, *, again: bool = True) -> NodeInfo | None:
        """Return a member's node info, or None if it cannot be fetched.

        Without ``refresh``, a response from the current term is reused.
        """
        if server.id == self.node:
            return self.node_info()
        term, cached = self._node_info_cache.get(server.id, (-1, None))
        if cached is not None and not again and term == self.engine.status.term:
            return cached
        try:
            info = from_stored(NodeInfo, await self.fetch_json(server, HELLO, _HELLO_TIMEOUT_SECONDS))
        except (OSError, ValueError, TypeError, StoredByNewer):
            return None
        self._node_info_cache[server.id] = self.engine.status.term, info
        return info

    async def fetch_json(self, server: Server, name: str, seconds: float) -> Any:
        """Connect to a member with the ALPN protocol ``name`` and return the JSON that it sends within ``seconds``.

        Raises OSError if the connection fails, and ValueError if the response is invalid or too long.
        """
        reader = asyncio.StreamReader()
        async with asyncio.timeout(seconds):
            connection, _ = await self.connect(server, name, partial(asyncio.StreamReaderProtocol, reader))
            try:
                await reader.readexactly(_MAX_RESPONSE_BYTES)
                raise ValueError("the response is too large")
            except asyncio.IncompleteReadError as eof:
                return orjson.loads(eof.partial)
            finally:
                connection.abort()

    def require_leader(self) -> None:
        """Raise NotLeader unless this node is the leader."""
        if not self.engine.is_leader:
            raise NotLeader(self.engine.leader)

    async def remove(self, node: str) -> None:
        """Remove a node from the cluster if it is a member. Call this on the leader, which cannot remove itself. Raises
        MembershipRefused.
        """
        await self.engine.remove(node)
        await self.write({NODE_PREFIX + node: None})
        self._node_info_cache.pop(node, None)

    async def promote(self, node: str) -> None:
        """Promote a non-voter to voter. Call this on the leader. Raises MembershipRefused."""
        await self.engine.promote(node)
        await self._set_non_voter(node, False)

    async def demote(self, node: str) -> None:
        """Demote a voter to a non-voter that autopilot does not promote. Call this on the leader, which cannot demote
        itself. Raises MembershipRefused.
        """
        before = await self.read(NODE_PREFIX + node)
        # Store the flag first. Otherwise autopilot would promote the node again immediately.
        await self._set_non_voter(node, True)
        try:
            await self.engine.demote(node)
        except MembershipRefused:
            await self.write({NODE_PREFIX + node: before})
            raise

    async def _set_non_voter(self, node: str, non_voter: bool) -> None:
        """Store whether autopilot must keep the node a non-voter."""
        await self.write({NODE_PREFIX + node: replace(await self.read_member_record(node), non_voter=non_voter).dump()})

    async def step_down(self) -> None:
        """Transfer leadership if this node is the leader and there are other voters. Raises MembershipRefused."""
        if self.engine.is_leader and len(self.engine.status.configuration.voters) > 1:
            await self.engine.transfer_leadership()

    # Stored data

    async def read(self, key: str) -> bytes | None:
        """Read and decrypt one of the cluster's own storage entries. Raises Sealed."""
        raw = await self.store.get(key)
        return None if raw is None else self._require_barrier().decrypt(key, raw)

    async def read_member_record(self, node: str) -> MemberRecord:
        """Return the stored record of a member, or the defaults if it has none. Raises Sealed."""
        raw = await self.read(NODE_PREFIX + node)
        return MemberRecord() if raw is None else MemberRecord.load(raw)

    async def write(self, entries: Mapping[str, bytes | None]) -> None:
        """Encrypt and store entries in one commit, where None deletes an entry. Call this on the leader."""
        barrier = self._require_barrier()
        await self.store.commit(
            {key: None if value is None else barrier.encrypt(key, value) for key, value in entries.items()}
        )

    async def issue_certificate(
        self, node: str, key: ec.EllipticCurvePublicKey, ttl: float = CERT_TTL_SECONDS, admission: str = ""
    ) -> tuple[bytes, bytes]:
        """Issue a node certificate that is valid for ``ttl`` seconds, and return it with the CA certificates, both as
        PEM.

        For ``admission``, see ``MemberRecord``. Raises Sealed.
        """
        ca = self.rotation.ca
        return await asyncio.to_thread(ca.issue, node, key, self.clock.time(), ttl, admission), ca.pem

    @property
    def root_key(self) -> bytes:
        """The barrier's root key. Raises Sealed."""
        return self._require_barrier().keyring.root_key

    def _require_barrier(self) -> Barrier:
        """Return the barrier. Raises Sealed if the node is sealed."""
        if self._barrier is None:
            raise Sealed
        return self._barrier

    # Process startup and shutdown

    def attach(self, seal: SealCore, metrics: Metrics, audit_unseal: Callable[[str], Awaitable[None]]) -> None:
        """Connect the cluster to the rest of the server. Call this first. For ``audit_unseal``, see ``PeerUnseal``."""
        self.metrics = ClusterMetrics(metrics, self.engine)
        metrics.gauges("autopilot", self.autopilot.gauges)
        self.admission = Admission(self, seal)
        self.joining = Joiner(self, seal)
        self.peer_unseal = PeerUnseal(self, seal, audit_unseal) if self.config.has_peer_unseal else None

    async def start(self) -> None:
        """Start joining a cluster if ``retry_join`` is configured and this node is not a member yet.

        Also delete the peer unseal credentials if peer unseal is not configured.
        """
        settings = self.store.settings
        if self.peer_unseal is None:
            await asyncio.to_thread(delete_peer_credentials, settings.path)
        if settings.retry_join and not self.joining.is_member:
            self.joining.start_retry_join(*settings.retry_join, non_voter=settings.non_voter)

    def bind(self) -> None:
        """Bind the configured cluster addresses. Raises ConfigError."""
        port = 0
        for listener in self.config.listeners:
            if listener.type != "tcp" or self.config.disable_clustering:
                continue
            address = cluster_address(listener)
            try:
                port = self.port.bind(*split_address(address))
            except OSError as error:
                prefix = f"{listener.origin}: " if listener.origin else ""
                raise ConfigError(f"{prefix}cluster_address: cannot listen on {address}: {error.strerror}") from None
        self.address = self._advertised_address(port or 8201)

    def _advertised_address(self, default_port: int) -> str:
        """Return the ``host:port`` to advertise to other nodes, from ``cluster_addr`` or else the host of
        ``api_addr``.
        """
        configured = self.config.cluster_addr
        if configured:
            parts = urlsplit(configured if "://" in configured else f"https://{configured}")
            return join_address(parts.hostname or "", parts.port or default_port)
        return join_address(urlsplit(self.config.api_addr).hostname or "127.0.0.1", default_port)

    async def bootstrap(self) -> None:
        """Bootstrap a single-node cluster, unless this node is already a member of one. Raises InvalidRequest if a join
        is in progress.
        """
        if self.joining.admitted:
            raise InvalidRequest(
                "this node has joined a cluster and is still receiving its data: unseal it once that is complete"
            )
        await self.joining.close()
        await self.store.bootstrap(self.address)

    async def close(self) -> None:
        """Stop the background tasks and close the cluster port. Close the store first, because it needs the cluster's
        connections to shut down.
        """
        await self.joining.close()
        if self.peer_unseal is not None:
            await self.peer_unseal.close()
        await tasks.cancel_and_wait(*self._tasks)
        self.port.close()

    # Unsealing and sealing

    async def post_unseal(self, barrier: Barrier) -> None:
        """Start participating in the cluster after the node is unsealed. Raises StoreError, or Unavailable if this node
        was removed.
        """
        status = self.engine.status
        if status.removed:
            raise Unavailable(status.failure)
        self._barrier = barrier
        await self.rotation.open()
        await self.renew_certificate()
        await self.start_networking()
        self._tasks.spawn(self._maintenance_loop())

    async def pre_seal(self) -> None:
        """Transfer leadership and disconnect before the node is sealed, because a sealed node has no keys and thus no
        certificate.
        """
        await tasks.cancel_and_wait(*self._tasks)
        with contextlib.suppress(CaveauError):
            await self.step_down()
        self.port.pause()
        await self.store.gate.lock()
        self.rotation.close()
        self._barrier = None

    async def start_networking(self) -> None:
        """Start accepting cluster connections and exchanging Raft messages, with the current credentials."""
        self.port.serve()
        await self.store.gate.unlock()

    async def set_credentials(self, credentials: Credentials) -> None:
        """Use ``credentials`` for all new connections between nodes."""
        await self.tls.set_credentials(credentials)
        self.store.transport.set_contexts(self.tls.client(ALPN), self.tls.server)
        self.port.set_context(self.tls.server)

    async def renew_certificate(self) -> None:
        """Issue a new certificate for this node and start using it. Also rewrite the peer unseal credentials, if
        enabled.
        """
        async with self._renew_lock:
            await self.set_credentials(
                await asyncio.to_thread(self.rotation.ca.issue_credentials, self.node, self.clock.time())
            )
            if self.peer_unseal is not None:
                await self.peer_unseal.save_credentials()

    def is_renewal_due(self) -> bool:
        """Return whether this node's certificate or its peer unseal credentials must be reissued."""
        credentials = self.tls.credentials
        if credentials is None:
            return False
        outdated = self.peer_unseal is not None and self.peer_unseal.outdated
        # Other nodes reject a certificate that is not yet valid, which happens if this node's clock was ahead when it
        # was issued.
        return (
            outdated or not credentials.not_before <= self.clock.time() < credentials.not_after - RENEW_BEFORE_SECONDS
        )

    def _warn_if_no_quorum(self) -> None:
        """Log the unreachable voters once if quorum has been lost for a while. Without a leader, the API cannot list
        the members.
        """
        missing = self.missing_voters()
        self._ticks_without_quorum = self._ticks_without_quorum + 1 if missing else 0
        if self._ticks_without_quorum == _NO_QUORUM_WARNING_TICKS:
            _log.warning(
                "the cluster has no active node because this node cannot reach %s: start and unseal "
                "those nodes. If they are permanently lost, see docs/backup.md to recover from lost "
                "quorum",
                ", ".join(f"{server.id} at {server.address}" for server in missing),
            )

    async def run_maintenance(self) -> None:
        """Run one round of maintenance: renew this node's certificate and, on the leader, rotate the CA, update its
        address, run autopilot and collect metrics.
        """
        self._warn_if_no_quorum()
        if await self.rotation.reload_if_changed() or self.is_renewal_due():
            await self.renew_certificate()
        if self.engine.is_leader:
            await self.rotation.run_maintenance()
            member = self.engine.status.configuration.find(self.node)
            if member is not None and self.address and member.address != self.address:
                await self.engine.add(Server(self.node, self.address))
            await self.autopilot.tick()
            self.metrics.collect()

    async def _maintenance_loop(self) -> None:
        """Run maintenance every second until cancelled, and log failures."""
        while True:
            await asyncio.sleep(_TICK_SECONDS)
            try:
                await self.run_maintenance()
            except CaveauError as error:
                _log.info("cluster maintenance failed and will be retried: %s", error)
            except Exception:  # such as a full disk: the certificate must still be renewed in time
                _log.exception("cluster maintenance failed and will be retried")

    # Events from the engine

    def on_leader_ready(self, term: int) -> None:
        """Record the time at which this node became the leader, and reset autopilot."""
        self.active_since = self.clock.time()
        self.autopilot.reset()

    def on_follower(self, term: int, leader: Server | None) -> None:
        """Mark this node as not active. If it was the leader, record how long it led in the metrics."""
        if self.active_since:
            self.metrics.leadership_lost.observe(self.clock.time() - self.active_since)
        self.active_since = 0.0

    def on_applied(self, index: int, keys: Collection[str] | None) -> None:
        """React to replicated writes to ``keys`` (None means any key): signal the state change, and mark the cluster CA
        or this node's peer unseal data for reloading if they are affected.
        """
        self.state_changed.set()
        if keys is None or CA_KEY in keys:
            self.rotation.changed = True
        if self.peer_unseal is not None and (keys is None or NODE_PREFIX + self.node in keys):
            self.peer_unseal.outdated = True

    def on_failure(self, reason: str) -> None:
        self.active_since = 0.0
