"""What the nodes of all clusters have in common, whatever their storage: ``Core.ha``.

A node listens on the cluster port, connects to other nodes with mutual TLS, and describes itself to them. ``Cluster``
extends it for Raft, and ``PostgresqlNode`` for PostgreSQL.
"""

import asyncio
import logging
import socket
from abc import abstractmethod
from collections.abc import Callable, Mapping
from contextlib import closing
from dataclasses import replace
from functools import partial
from typing import Any, override
from urllib.parse import urlsplit

import orjson

from ... import VAULT_VERSION
from ...common.clock import Clock
from ...common.errors import StoredByNewer
from ...framework.clients.dialing import connect_tls
from ...framework.concurrency import tasks
from ...framework.metrics import Metrics
from ...framework.stored_record import from_stored, stored_fields, to_stored
from ...framework.trials import is_loopback
from ...storage.encryption import handover
from ...storage.encryption.barrier import Barrier
from ...storage.raft.interface import Listener, NotLeader, Server
from ...storage.raft.transport.connection import disk_id_of, node_id_of, set_tcp_user_timeout
from ..config import ConfigError, ListenerConfig, ServerConfig, cluster_address, join_address, split_address
from ..http.response import Handle
from ..namespaces.listener_names import names_in_files
from ..seal.unseal import SealCore
from .certificates import Credentials, TlsContexts, is_expired_peer_certificate
from .engine import ClusterEngine
from .local_node import AuditUnseal
from .port import FORWARD_ALPN, HELLO, CallbackProtocol, ClusterPort, NodeInfo

_log = logging.getLogger(__name__)

_CONNECT_TIMEOUT_SECONDS = 5.0
_HELLO_TIMEOUT_SECONDS = 1.0
_MAX_RESPONSE_BYTES = 4096
_MAX_NAMES_BYTES = 2560  # leaves room for the rest of the response
_TIME_FIELD = "time?"  # sent with the node info; a node ignores an unknown name that ends in a question mark
_PROBLEMS_FIELD = "problems?"
HANDOVER_FIELD = "handover_key?"


class ClusterNode(Listener):
    """One node of a cluster. The server calls the abstract methods as it starts, unseals and seals."""

    def __init__(self, node: str, engine: ClusterEngine, tls: TlsContexts, config: ServerConfig, clock: Clock) -> None:
        self.node = node
        self.engine = engine
        self.tls = tls
        self.config = config
        self.clock = clock
        self.port = ClusterPort(self.tls.server)
        self.port.protocols[HELLO] = partial(CallbackProtocol, self._send_node_info)
        self.handle_forwarded: Handle
        """The handler for requests that other nodes forward. Must be set before the node is unsealed."""
        self.address = ""
        """``host:port`` at which other nodes reach this one."""
        self.active_since = 0.0
        """The Unix time at which this node became the leader, or 0 if it is not the leader."""
        self.notified_problems: Callable[[], list[str]] = list
        """Returns the kinds of problems that this node reports to its owner, so that standbys need not repeat them."""
        # by node: the term of its last response, and that response
        self._node_info_cache: dict[str, tuple[int, NodeInfo]] = {}
        self._seal: SealCore
        self._tasks = tasks.Group()
        self.engine.subscribe(self)

    # What each kind of cluster implements

    @abstractmethod
    def attach(self, seal: SealCore, metrics: Metrics, audit_unseal: AuditUnseal) -> None:
        """Connect the node to the rest of the server. Call this first. For ``audit_unseal``, see ``PeerUnseal``."""

    @abstractmethod
    async def start(self) -> None:
        """Start the background work of a sealed node, once the store is open. May be called again."""

    @abstractmethod
    async def bootstrap(self) -> None:
        """Make this node the leader of an uninitialized store, so that it can write the first entries."""

    @abstractmethod
    async def post_unseal(self, barrier: Barrier) -> None:
        """Start participating in the cluster after the node is unsealed."""

    @abstractmethod
    async def pre_seal(self) -> None:
        """Give up the leadership and stop participating in the cluster, before the node is sealed."""

    @abstractmethod
    async def step_down(self) -> None:
        """Transfer leadership if this node is the leader and another node can lead. Raises MembershipRefused."""

    @abstractmethod
    async def handover_keys(self) -> Mapping[str, bytes]:
        """Return the public handover key of each other node.

        An unreachable node has its last known key, so that it stays unsealed when it returns. Raises StoreError.
        """

    async def members(self) -> tuple[Server, ...]:
        """Return the members of the cluster. Raises StoreError."""
        return self.engine.status.configuration.servers

    def missing_voters(self) -> tuple[Server, ...]:
        """Return the unreachable voters if there is no quorum without them, and otherwise an empty tuple."""
        return ()

    @property
    def is_stalled(self) -> bool:
        """Whether this node leads, but rejects reads because a commit is taking too long."""
        return False

    @property
    def must_redirect(self) -> bool:
        """Whether the leader cannot receive forwarded requests, so that clients must be redirected to it."""
        return False

    @property
    def receives_changes(self) -> bool:
        """Whether the leader reports which keys it changes. A standby needs that to serve reads."""
        return True

    # Forwarding requests to the leader

    def set_forwarding_protocol(self, protocol: Callable[[], asyncio.BaseProtocol]) -> None:
        """Set the protocol factory for connections on which other members forward requests to this node.

        ``find_member`` identifies the sender from the transport. Call this once, before the node is unsealed.
        """
        self.port.protocols[FORWARD_ALPN] = protocol

    def identify(self, certificate: Mapping[str, Any]) -> str:
        """Return the node ID in the certificate of a peer. Raises ValueError if it has none, or is not accepted."""
        node = node_id_of(certificate)
        if is_expired_peer_certificate(certificate, self.clock.time()):
            raise ValueError(f"node {node} was down for too long to be unsealed by its peers")
        return node

    def find_member(self, transport: asyncio.BaseTransport) -> Server | None:
        """Return the member at the other end of a connection to the cluster port, or None if it has been removed."""
        certificate = transport.get_extra_info("peercert") or {}
        configuration = self.engine.status.configuration
        try:
            member = configuration.find(self.identify(certificate))
        except ValueError:
            return None
        return member if member is not None and configuration.accepts_disk(member, disk_id_of(certificate)) else None

    def is_outdated(self, transport: asyncio.BaseTransport) -> bool:
        """Return whether an accepted connection was verified with earlier credentials, whose CA may have leaked."""
        return transport.get_extra_info("sslcontext") is not self.tls.server

    async def connect_to_leader[P: asyncio.BaseProtocol](
        self, protocol: Callable[[], P]
    ) -> tuple[asyncio.Transport, P]:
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

    async def connect[P: asyncio.BaseProtocol](
        self, server: Server, name: str, protocol: Callable[[], P]
    ) -> tuple[asyncio.Transport, P]:
        """Connect to a member with mutual TLS and verify its node ID. ``name`` is the ALPN protocol name. Raises
        OSError.
        """
        if self.tls.credentials is None:
            raise ConnectionError("this node has no cluster certificate because it is sealed")
        host, port = split_address(server.address)
        async with asyncio.timeout(_CONNECT_TIMEOUT_SECONDS):
            transport, instance = await connect_tls(protocol, host, port, self.tls.client(name))
        set_tcp_user_timeout(transport)
        certificate = transport.get_extra_info("peercert")
        is_member_disk = self.engine.status.configuration.accepts_disk(server, disk_id_of(certificate))
        if node_id_of(certificate) != server.id or not is_member_disk:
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
            cluster_addr=f"https://{self.address}" if self.address else "",
            version=VAULT_VERSION,
            active_since=self.active_since,
        )

    @property
    def _public_handover_key(self) -> str:
        return handover.public_key(self._seal.barrier.handover_key).hex()

    def _reported_state(self) -> dict[str, Any]:
        return {
            _TIME_FIELD: self.clock.time(),
            _PROBLEMS_FIELD: self.notified_problems(),
            HANDOVER_FIELD: self._public_handover_key,
        }

    def _send_node_info(self, transport: asyncio.Transport) -> None:
        self._tasks.spawn(self._write_node_info(transport), "send the node info")

    async def _write_node_info(self, transport: asyncio.Transport) -> None:
        with closing(transport):
            names = list(dict.fromkeys(await names_in_files(self.config.listeners)))
            while len(orjson.dumps(names)) > _MAX_NAMES_BYTES:
                names.pop()
            info = replace(self.node_info(), certified_names=names)
            transport.write(to_stored(stored_fields(info) | self._reported_state()))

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
        except OSError, ValueError, TypeError, StoredByNewer:
            return None
        self._node_info_cache[server.id] = self.engine.status.term, info
        return info

    async def fetch_leader_time(self) -> float | None:
        """Return the leader's system time, at most a second old, or None if it is unreachable."""
        return await self._fetch_from_leader(_TIME_FIELD, float)

    async def fetch_notified_problems(self) -> list[str]:
        """Return the leader's ``notified_problems``, or none if it is unreachable or is this node."""
        # A leader that has stopped writing acts as a standby, but is still the last leader that it knows.
        if (leader := self.engine.leader) is not None and leader.id == self.node:
            return []
        return await self._fetch_from_leader(_PROBLEMS_FIELD, list) or []

    async def _fetch_from_leader[T](self, field: str, convert: Callable[[Any], T]) -> T | None:
        if (leader := self.engine.leader) is None or not leader.address:
            return None
        try:
            return convert((await self.fetch_json(leader, HELLO, _HELLO_TIMEOUT_SECONDS))[field])
        except OSError, ValueError, TypeError, KeyError:
            return None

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

    # The cluster port

    def bind(self) -> None:
        """Bind the configured cluster addresses. Raises ConfigError."""
        ports: list[tuple[ListenerConfig, int]] = []
        for listener in self.config.listeners:
            if not listener.has_cluster_port or self.config.disable_clustering:
                continue
            address = cluster_address(listener)
            try:
                ports.append((listener, self.port.bind(*split_address(address), free_bind=listener.free_bind)))
            except OSError as error:
                prefix = f"{listener.origin}: " if listener.origin else ""
                raise ConfigError(
                    f"{prefix}cluster_address: cannot listen on {address}: {error.strerror}", origin=listener.origin
                ) from None
        self.address = self._advertised_address(ports)

    def _advertised_address(self, ports: list[tuple[ListenerConfig, int]]) -> str:
        """Return the ``host:port`` to advertise to other nodes, from ``cluster_addr`` or else the host of ``api_addr``.

        ``ports`` has the cluster port of each listener. The default is the last one that suits that host best.
        """
        configured = self.config.cluster_addr
        if configured:
            parts = urlsplit(configured if "://" in configured else f"https://{configured}")
            host, port = parts.hostname or "", parts.port
        else:
            host, port = urlsplit(self.config.api_addr).hostname or "127.0.0.1", None

        def suitability(candidate: tuple[ListenerConfig, int]) -> tuple[bool, bool]:
            address = cluster_address(candidate[0])
            is_wildcard = split_address(address)[0] in ("", "0.0.0.0", "::")  # noqa: S104 # only compared
            is_reachable = is_wildcard or is_loopback(address) == is_loopback(join_address(host, 1))
            return is_reachable, candidate[0].role != "metrics_only"

        default_port = max(reversed(ports), key=suitability)[1] if ports else 8201
        return join_address(host, port or default_port)

    async def set_credentials(self, credentials: Credentials) -> None:
        await self.tls.set_credentials(credentials)
        self.port.set_context(self.tls.server)

    async def close(self) -> None:
        """Stop the background tasks and close the cluster port."""
        await tasks.cancel_and_wait(*self._tasks)
        self.port.close()

    # Events from the engine

    @override
    def on_leader_ready(self, term: int) -> None:
        """Record the time at which this node became the leader."""
        self.active_since = self.clock.time()

    @override
    def on_follower(self, term: int, leader: Server | None) -> None:
        self.active_since = 0.0

    @override
    def on_failure(self, reason: str) -> None:
        self.active_since = 0.0
