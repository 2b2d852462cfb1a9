"""The interface between a Raft cluster and the rest of the server: ``Core.raft``, if the store is raft."""

import asyncio
import contextlib
from collections.abc import Collection, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, Protocol, override

from cryptography.hazmat.primitives.asymmetric import ec

from ...common.clock import Clock, rfc3339
from ...common.errors import CaveauError, CorruptEntry, InvalidRequest, Sealed, Unavailable
from ...framework.concurrency import tasks
from ...framework.metrics import Metrics
from ...framework.problems import Problems
from ...storage.encryption.barrier import Barrier
from ...storage.health import health_of
from ...storage.raft.disk_id import load_disk_id
from ...storage.raft.driver import Driver
from ...storage.raft.interface import Configuration, MembershipRefused, NotLeader, Server
from ...storage.raft.transport.connection import ALPN
from ..config import ServerConfig
from ..seal.unseal import SealCore
from .addresses import MemberAddresses
from .admission import NODE_PREFIX, Admission
from .autopilot import Autopilot
from .certificates import CA_KEY, CERT_TTL_SECONDS, RENEW_BEFORE_SECONDS, Credentials, peer_certificate
from .cluster_metrics import ClusterMetrics
from .joining import Joiner
from .key_erasure import KeyErasure
from .local_node import AuditUnseal, MemberRecord
from .member_reports import DISK_ID_FIELD, INSTANCE_FIELD, SEALED_FIELD, MemberReports
from .node import ClusterNode
from .peer_unseal import PeerUnseal, delete_peer_credentials
from .port import HELLO, CallbackProtocol
from .rejections import REJOIN_ADVICE, is_rejected, rejection_problems, untrusted_members
from .rotation import LEAKED_CA_WARNING, CaRotation
from .store import ClusterStore

_TICK_SECONDS = 1.0
_NO_QUORUM_WARNING_TICKS = 10  # when a cluster starts, its nodes need a moment to find each other


class Healer(Protocol):
    """Repairs this node's storage, and starts and stops with the node. See ``server/damage/``."""

    @property
    def is_waiting_to_unseal(self) -> bool: ...
    def start(self) -> None: ...
    def post_unseal(self) -> None: ...
    async def pre_seal(self) -> None: ...
    async def close(self) -> None: ...


class Cluster(ClusterNode):
    engine: Driver

    def __init__(self, store: ClusterStore, config: ServerConfig, clock: Clock) -> None:
        super().__init__(store.node, store.driver, store.tls, config, clock)
        self.store = store
        self.disk_id = ""
        """Known once this node has a certificate."""
        self.reports = MemberReports(self)
        self.port.protocols[ALPN] = store.transport.protocol
        store.transport.gatekeeper.probe = self.reports.probe
        self._addresses = MemberAddresses(self)
        self.autopilot = Autopilot(self, self._addresses)
        self.rotation = CaRotation(self, self.autopilot, store.settings.authority_period)
        self.admission: Admission
        self.joining: Joiner
        self.healer: Healer
        self.peer_unseal: PeerUnseal | None = None
        self.metrics: ClusterMetrics
        self.state_changed = asyncio.Event()
        """Set whenever other nodes have changed the state."""
        self._barrier: Barrier | None = None
        self._handover_tasks = tasks.Group()  # unlike ``_tasks``, these run while the node is sealed
        self._key_erasure = KeyErasure(store)
        self._ticks_without_quorum = 0  # consecutive ticks without a quorum of reachable voters
        self._renew_lock = asyncio.Lock()  # so that the certificate from the newest CA stays in use

    @override
    def missing_voters(self) -> tuple[Server, ...]:
        """Return the unreachable voters if there is no quorum without them, and otherwise an empty tuple."""
        status = self.engine.status
        voters, reachable = status.configuration.voters, {self.node, *status.connected}
        missing = tuple(server for server in voters if server.id not in reachable)
        return missing if 2 * len(missing) >= len(voters) else ()

    def require_leader(self) -> None:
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

    @override
    async def step_down(self) -> None:
        """Transfer leadership if this node is the leader and there are other voters. Raises MembershipRefused."""
        if self.engine.is_leader and len(self.engine.status.configuration.voters) > 1:
            await self.engine.transfer_leadership(self.reports.unsealed_successor() if self.reports.sealed else None)

    async def _hand_over_while_sealed(self, term: int) -> None:
        """Transfer the leadership of ``term`` as soon as an unsealed voter can take it.

        A sealed node must be able to win an election, because it may be the only one with the latest entries.
        """
        while self._seal.sealed and self.engine.is_leader and self.engine.status.term == term:
            with contextlib.suppress(CaveauError):
                await self.reports.fetch(self.engine.status.connected)
                if self._seal.sealed and (successor := self.reports.unsealed_successor()):
                    await self.engine.transfer_leadership(successor)
            await asyncio.sleep(_TICK_SECONDS)

    async def load_disk_id(self) -> None:
        if not self.disk_id:
            recorded = member.disk_id if (member := self.engine.status.configuration.find(self.node)) else ""
            self.disk_id = await asyncio.to_thread(load_disk_id, self.store.settings.path, recorded)

    async def record_own_disk_id(self) -> None:
        """Add this leader's disk ID to the configuration, unless it is there. Raises CaveauError."""
        member = self.engine.status.configuration.find(self.node)
        if member is not None and self.disk_id and member.disk_id != self.disk_id:
            await self.engine.record_disk_id(member, self.disk_id)

    @override
    def _reported_state(self) -> dict[str, Any]:
        return super()._reported_state() | {
            SEALED_FIELD: self._seal.sealed,
            DISK_ID_FIELD: self.disk_id,
            INSTANCE_FIELD: self.store.transport.instance_id,
        }

    async def fetch_certificate(self, server: Server) -> bytes:
        """Return the DER certificate that a member presents on a new connection. Raises OSError."""
        presented: list[bytes] = []
        protocol = partial(CallbackProtocol, lambda transport: presented.append(peer_certificate(transport)))
        connection, _ = await self.connect(server, HELLO, protocol)
        connection.abort()
        return presented[0]

    # Replacing the root key

    @override
    async def handover_keys(self) -> Mapping[str, bytes]:
        return await self.reports.handover_keys()

    async def _key_maintenance_loop(self) -> None:
        """Fetch the report of each node that connects, and erase replaced keys from this node's logs."""
        job = self._problems.job("cluster", "keys")
        while True:
            await asyncio.sleep(_TICK_SECONDS)
            with job.attempt("the replaced root key could not be removed from the Raft log yet"):
                await self.reports.refresh()
                await self._key_erasure.run_if_due(self._require_barrier())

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
        self,
        node: str,
        key: ec.EllipticCurvePublicKey,
        ttl: float = CERT_TTL_SECONDS,
        admission: str = "",
        disk_id: str = "",
    ) -> tuple[bytes, bytes]:
        """Issue a node certificate that is valid for ``ttl`` seconds, and return it with the CA certificates, both as
        PEM.

        For ``admission``, see ``MemberRecord``. Raises Sealed.
        """
        ca = self.rotation.ca
        return await asyncio.to_thread(ca.issue, node, key, self.clock.time(), ttl, admission, disk_id), ca.pem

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

    @override
    def attach(self, seal: SealCore, metrics: Metrics, audit_unseal: AuditUnseal) -> None:
        """Connect the cluster to the rest of the server. Call this first. For ``audit_unseal``, see ``PeerUnseal``."""
        self._seal, seal.root_key.handover_keys = seal, self.handover_keys
        self.metrics = ClusterMetrics(metrics, self.engine)
        metrics.gauges("autopilot", self.autopilot.gauges)
        self.admission = Admission(self, seal)
        self.joining = Joiner(self, seal)
        self.peer_unseal = PeerUnseal(self, seal, audit_unseal) if self.config.has_peer_unseal else None

    @override
    async def start(self) -> None:
        """Start joining a cluster if ``retry_join`` is configured and this node is not a member yet.

        Also delete the peer unseal credentials if peer unseal is not configured.
        """
        settings = self.store.settings
        self.healer.start()
        if self.peer_unseal is None:
            await asyncio.to_thread(delete_peer_credentials, settings.path)
        if settings.retry_join and not self.joining.is_member:
            self.joining.start_retry_join(*settings.retry_join, non_voter=settings.non_voter)

    @override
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

    @override
    async def close(self) -> None:
        """Stop the background tasks and close the cluster port. Close the store first, because it needs the cluster's
        connections to shut down.
        """
        await self.joining.close()
        await self.healer.close()
        await tasks.cancel_and_wait(*self._handover_tasks)
        if self.peer_unseal is not None:
            await self.peer_unseal.close()
        await super().close()

    # Unsealing and sealing

    @override
    async def post_unseal(self, barrier: Barrier) -> None:
        """Start participating in the cluster after the node is unsealed. Raises StoreError, or Unavailable if this node
        was removed.
        """
        status = self.engine.status
        if status.removed:
            raise Unavailable(status.failure)
        self._barrier = barrier
        await self.load_disk_id()
        self.healer.post_unseal()
        await self.rotation.open()
        await self.renew_certificate()
        await self.start_networking()
        self._tasks.spawn(self._maintenance_loop())
        self._tasks.spawn(self._key_maintenance_loop())

    @override
    async def pre_seal(self) -> None:
        """Transfer leadership and disconnect before the node is sealed, because a sealed node has no keys and thus no
        certificate.
        """
        await tasks.cancel_and_wait(*self._tasks)
        await self.healer.pre_seal()
        with contextlib.suppress(CaveauError):
            await self.step_down()
        if not self.healer.is_waiting_to_unseal:
            self.port.pause()
            await self.store.gate.lock()
        self.rotation.close()
        self._barrier = None

    async def start_networking(self) -> None:
        """Start accepting cluster connections and exchanging Raft messages, with the current credentials."""
        self.store.transport.address, self.store.transport.disk_id = self.address, self.disk_id
        rejections = partial(rejection_problems, self.store.transport, self.node, lambda: self.engine.is_leader)
        self._problems.derive("cluster_rejection", rejections, log=True)
        self.port.serve()
        await self.store.gate.unlock()

    @override
    async def set_credentials(self, credentials: Credentials) -> None:
        """Use ``credentials`` for all new connections between nodes."""
        await super().set_credentials(credentials)
        self.store.transport.identify = self.identify
        self.store.transport.set_contexts(self.tls.client(ALPN), self.tls.server)

    async def renew_certificate(self) -> None:
        """Issue a new certificate for this node and start using it. Also rewrite the peer unseal credentials, if
        enabled.
        """
        async with self._renew_lock:
            ca, previous = self.rotation.ca, self.tls.credentials
            await self.set_credentials(
                await asyncio.to_thread(ca.issue_credentials, self.node, self.clock.time(), self.disk_id)
            )
            if ca.is_from_lockdown and not ca.has_previous and previous is not None and previous.ca_pem != ca.pem:
                # Any open connection may have been authenticated with the leaked CA.
                self.port.abort_handshakes()
                self.store.transport.reconnect_all()
            if self.peer_unseal is not None:
                await self.peer_unseal.save_credentials()

    def is_renewal_due(self) -> bool:
        """Return whether this node's certificate or its peer unseal credentials must be reissued."""
        credentials = self.tls.credentials
        if credentials is None:
            return False
        outdated = self.peer_unseal is not None and self.peer_unseal.outdated
        # A certificate from a clock that was ahead is replaced too, or the one in peer.json would expire too late.
        return (
            outdated or not credentials.not_before <= self.clock.time() < credentials.not_after - RENEW_BEFORE_SECONDS
        )

    @property
    def _problems(self) -> Problems:
        return health_of(self.store).problems

    def _warn_if_no_quorum(self) -> None:
        """Report the unreachable voters if quorum has been lost for a while. Without a leader, the API cannot list
        the members.
        """
        missing = self.missing_voters()
        self._ticks_without_quorum = self._ticks_without_quorum + 1 if missing else 0
        job = self._problems.job("cluster", "quorum")
        names = ", ".join(f"{server.id} at {server.address}" for server in missing)
        # Neither a rejected node nor one with an old CA must be told to recover, which would form a second cluster.
        if self._ticks_without_quorum < _NO_QUORUM_WARNING_TICKS or is_rejected(self.store.transport):
            job.clear()
        elif untrusted := ", ".join(sorted(untrusted_members(self.store.transport))):
            job.fail(
                f"this node cannot reach {names}, and does not trust the certificate of {untrusted}. "
                "One side has missed a lockdown or the restore of another cluster's snapshot. Start and unseal any "
                "node that is down. Only if the cluster then works without this node, stop this node, empty its data "
                "directory, and join it again"
            )
        else:
            job.fail(
                f"the cluster has no active node because this node cannot reach {names}: start and unseal "
                "those nodes. If they are permanently lost, see docs/cluster.md to recover from lost quorum"
            )

    def _report_unhealthy_members(self) -> None:
        """List autopilot's failures. Starting and unsealing does not help a member that has another CA."""
        failures, ca = self.autopilot.failures(), self.rotation.ca
        connected, untrusted = self.engine.status.connected, untrusted_members(self.store.transport)
        lockdown = f"the lockdown of {rfc3339(int(ca.created_at))}"
        for server in self.engine.status.configuration.servers:
            if server.id in untrusted and server.id not in connected:
                missed = lockdown if ca.is_from_lockdown else "a lockdown, or the restore of another cluster's snapshot"
                cause = f"node {server.id} at {server.address} has an untrusted certificate: it has missed {missed}"
                self._problems.report("cluster_member", server.id, cause, advice=REJOIN_ADVICE)
                failures[server.id] = cause
            elif server.id in failures and server.id not in connected and ca.is_from_lockdown:
                failures[server.id] += f". If it has missed {lockdown}, empty its data directory and join it again"
        self._problems.replace("cluster_member", failures)

    async def run_maintenance(self) -> None:
        """Run one round of maintenance: renew this node's certificate and, on the leader, rotate the CA, update the
        members' addresses, run autopilot and collect metrics.
        """
        self._warn_if_no_quorum()
        await self.rotation.run_maintenance()
        if self.rotation.is_lockdown_overdue:
            self._problems.report("cluster", "lockdown", LEAKED_CA_WARNING)
        else:
            self._problems.clear("cluster", "lockdown")
        if self.is_renewal_due():
            await self.renew_certificate()
        if self.engine.is_leader:
            await self.reports.record_disk_ids()
            await self._addresses.update()
            await self.autopilot.tick()
            self._report_unhealthy_members()
            self.metrics.collect()

    async def _maintenance_loop(self) -> None:
        """Run maintenance every second until cancelled."""
        job = self._problems.job("cluster", "maintenance")
        while True:
            await asyncio.sleep(_TICK_SECONDS)
            try:
                await self.run_maintenance()
                job.clear()
            except Exception as error:
                if isinstance(error, CorruptEntry) and not await self._is_damaged(error.key):
                    continue
                is_routine = isinstance(error, CaveauError)  # such as a change of leader
                job.fail("cluster maintenance failed and will be retried", error, severe=not is_routine)

    async def _is_damaged(self, key: str) -> bool:
        """Return False if an entry has failed to decrypt only because a restore or a rotation has changed the keys."""
        with contextlib.suppress(CaveauError):
            return await self._require_barrier().check_entry(key)
        return True

    # Events from the engine

    @override
    def on_leader_ready(self, term: int) -> None:
        """Record the time at which this node became the leader, reset autopilot, and hand over if it is sealed."""
        super().on_leader_ready(term)
        self.autopilot.reset()
        if not self.engine.is_sole_voter and self._seal.sealed:
            self._handover_tasks.spawn(self._hand_over_while_sealed(term))

    @override
    def on_follower(self, term: int, leader: Server | None) -> None:
        """Mark this node as not active. If it was the leader, record how long it led in the metrics."""
        if self.active_since:
            self.metrics.leadership_lost.observe(self.clock.time() - self.active_since)
        super().on_follower(term, leader)

    @override
    def on_configuration_change(self, configuration: Configuration) -> None:
        self.store.transport.set_dropped_disks(configuration.dropped_disks)

    @override
    def on_applied(self, index: int, keys: Collection[str] | None) -> None:
        """React to replicated writes to ``keys`` (None means any key): signal the state change, and mark the cluster CA
        or this node's peer unseal data for reloading if they are affected.
        """
        self.state_changed.set()
        if keys is None or CA_KEY in keys:
            self.rotation.changed = True
        if self.peer_unseal is not None and (keys is None or NODE_PREFIX + self.node in keys):
            self.peer_unseal.outdated = True
