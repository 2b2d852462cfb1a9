"""This node's role in a cluster, active or standby, and how it handles requests in each role.

The ``ClusterEngine`` elects the leader, and ``RoleSwitcher`` then reloads the stored data for this node's new role.
Requests wait until that is done, except those about the node itself. A node that is no longer the leader cannot commit
anything.

A forwarded request names a leadership term, and only the leader of that term executes it. Any other node rejects it
instead of passing it on, because only the node that is connected to the client knows whether it has reported a failure.
That node rejects a write that waited for it while the cluster continued (see ``late_writes``).
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from enum import Enum, auto
from functools import partial
from math import inf
from time import monotonic
from typing import TYPE_CHECKING, override

from ...common.errors import (
    CaveauError,
    InvalidRequest,
    NeedsLeader,
    NoActiveNode,
    OutcomeUnknown,
    Sealed,
    StorageDamaged,
    StoredByNewer,
    StoreError,
    Unavailable,
    WrongTerm,
)
from ...framework import Response
from ...framework.concurrency import tasks
from ...storage.encryption.barrier import CorruptEntry
from ...storage.raft.interface import Configuration, Server
from ..http.replication_state import Index
from .consistency import Consistency
from .late_writes import LateWriteGuard
from .role import LocalServer, Role, redirect_to_active
from .role_switcher import RoleSwitcher
from .standby_routing import READ_OPERATIONS, can_standby_handle

if TYPE_CHECKING:
    from ...framework.metrics import Timing
    from ...storage.transactions.store import Store
    from ..access.requests.request import LogicalRequest
    from ..audit import Broker
    from ..http.http_request import HttpRequest
    from ..seal.unseal import SealCore
    from .engine import ClusterEngine
    from .node import ClusterNode
    from .request_forwarder import RequestForwarder
    from .standby_reloader import StandbyReloader

_WAIT_TIMEOUT_SECONDS = 5.0  # how long a request waits for a leader, or for this node to catch up
_POLL_INTERVAL_SECONDS = 0.02  # between attempts to reach the active node
_DRAIN_TIMEOUT_SECONDS = 2.0  # for in-flight requests, before a leadership transfer
_FORWARD_HEADER, _NO_FORWARDING_HEADER = "X-Vault-Forward", "X-Vault-No-Request-Forwarding"

type Wait = Callable[[], Awaitable[object]]


class _Routing(Enum):
    """Where a request is handled."""

    LOCAL = auto()  # here, in any role: the request is about this node, or no other node could handle it
    ACTIVE = auto()  # here, as the active node
    STANDBY = auto()  # here, as a standby
    FORWARD = auto()  # on the active node


class Leadership(Role):
    """The role of a cluster node. Its engine calls the ``Listener`` methods when the leader changes."""

    can_forward = True

    def __init__(
        self,
        server: LocalServer,
        engine: ClusterEngine,
        reloader: StandbyReloader,
        *,
        seal: SealCore,
        audit: Broker,
        setup_failures: Timing,
        standby_reads: bool,
    ) -> None:
        """Subscribe to the engine. ``setup_failures`` records the duration of each failed attempt to become
        active.
        """
        super().__init__(server)
        self._seal, self._audit = seal, audit
        self._engine = engine
        self.node = engine.status.node
        self._reloader = reloader
        self._switcher = RoleSwitcher(server, engine, reloader, seal, setup_failures, lambda: self.must_step_down)
        self._consistency = Consistency(engine)
        self._cluster: ClusterNode | None = None
        self._forwarder: RequestForwarder | None = None
        self.standby_reads = standby_reads
        self.has_unreliable_data: Callable[[], bool] = lambda: False
        """Whether this node's own copy of the data is damaged, and another node should be used instead."""
        self.is_sole_writer = False
        self._leader: str | None = None
        self._leaderless_since = inf  # in ``monotonic``
        self._seal_task: asyncio.Task[None] | None = None
        self._active_requests = 0  # requests that this node is handling as the active node
        self._transfer: asyncio.Future[None] | None = None
        self._term = engine.status.term  # with PostgreSQL, the epoch
        self._term_ended = asyncio.Event()  # set and replaced when ``_term`` changes
        self._late_writes = LateWriteGuard(self._term if engine.is_leader else 0)
        engine.subscribe(self)

    def start_forwarding(self, cluster: ClusterNode) -> None:
        """Start forwarding requests to the active node, and accepting those that other nodes forward."""
        from .request_forwarder import RequestForwarder

        self._cluster, self._forwarder = cluster, RequestForwarder(cluster)
        self.failure = self._engine.status.failure
        self._forwarder.serve(cluster)

    @override
    async def step_down(self, waiting_requests: int = 0, wait_for_commits: Wait | None = None) -> None:
        """Transfer leadership after giving in-flight requests time to finish, because they could not commit afterwards.

        New requests wait for the next active node, so that clients see no errors. ``waiting_requests`` is the number of
        in-flight requests that are themselves waiting for this call. With ``wait_for_commits``, this node stops being
        active before the transfer, which can fail for a long time, so that its background jobs end.
        """
        if self._transfer is not None:
            await asyncio.wait({self._transfer})
        if self._cluster is not None and not self.is_sole_writer and self.is_leader:
            await self._after_draining(partial(self._hand_over, self._cluster, wait_for_commits), waiting_requests)

    @property
    @override
    def must_step_down(self) -> bool:
        return self.has_unreliable_data() and self.is_leader

    async def _hand_over(self, cluster: ClusterNode, wait_for_commits: Wait | None) -> None:
        # A leader that was paused while it drained may have been replaced without knowing it yet. That is no handover.
        with suppress(Unavailable):
            if self._engine.has_lease or await self._confirm_leadership():
                self._late_writes.on_handover()
        try:
            namespaces = self._server.namespaces
            if wait_for_commits and self.must_step_down and namespaces is not None and namespaces.active:
                await self._discard_state(wait_for_commits)
            await cluster.step_down()
        finally:
            if self.is_leader:  # no other node has taken over
                self._late_writes.on_leading(self._term)

    async def reload(self, wait_for_commits: Wait) -> None:
        """Load the stored data again, as after an election."""
        await self._after_draining(partial(self._discard_state, wait_for_commits), 0)

    async def _discard_state(self, wait_for_commits: Wait) -> None:
        # The engine does not report this node's own commits, so the new state would miss those that are in flight.
        self._switcher.on_leadership_lost()
        try:
            await wait_for_commits()
        finally:
            self._switcher.schedule()

    async def _after_draining(self, action: Callable[[], Awaitable[None]], waiting_requests: int) -> None:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + _DRAIN_TIMEOUT_SECONDS
        self._transfer = loop.create_future()
        try:
            # an event would delay requests
            while self._active_requests > waiting_requests and loop.time() < deadline:  # noqa: ASYNC110
                await asyncio.sleep(_POLL_INTERVAL_SECONDS)
            await action()
        finally:
            self._transfer.set_result(None)
            self._transfer = None

    @override
    async def shut_down(self) -> None:
        """Prepare for shutdown: try to hand over leadership, and then stop request forwarding."""
        with suppress(CaveauError):
            await self.step_down()
        self._late_writes.stop()
        if self._forwarder is not None:
            await self._forwarder.close()

    @property
    @override
    def is_leader(self) -> bool:
        return self._engine.is_leader

    @property
    @override
    def is_standby(self) -> bool:
        return self._switcher.is_standby

    @property
    @override
    def removed(self) -> bool:
        return bool(self.failure) and self._engine.status.removed

    @property
    @override
    def is_cut_off(self) -> bool:
        """Whether this node has failed, is stalled, or has had no leader for as long as requests wait for one."""
        if self.failure or (self._cluster is not None and self._cluster.is_stalled):
            return True
        return self._engine.leader is None and monotonic() - self._leaderless_since > _WAIT_TIMEOUT_SECONDS

    @override
    def track_store(self, store: Store) -> None:
        """Keep the cache of ``store`` up to date with replicated writes, and record the leadership epoch in which it is
        loaded. Call this before reading from it.
        """
        self._switcher.on_loading()
        # The Raft log may have been opened before ``subscribe``.
        self.on_configuration_change(self._engine.status.configuration)
        self._reloader.track_store(store)

    @override
    async def serve(self) -> None:
        self._leaderless_since = monotonic() if self._engine.leader is None else inf
        await self._switcher.serve()

    # Events from the engine

    def on_leader_ready(self, term: int) -> None:
        """Record that this node is now the leader, and start switching the server to the active role."""
        self.failure = ""
        self._late_writes.on_leading(term)
        self._set_term(term)
        self._set_leader(self.node)
        self._switcher.schedule()

    def on_follower(self, term: int, leader: Server | None) -> None:
        """Record that this node follows ``leader`` (None if unknown), and start switching the server to the standby
        role.
        """
        self.failure = ""
        self._switcher.on_leadership_lost()
        self._set_term(term)
        if self._server.namespaces is None:  # sealing hands over, and no write waits for a sealed node
            self._late_writes.on_handover()
        self._notice_other_leader(leader)
        if leader is not None:
            self._set_leader(leader.id)
        else:
            self._leaderless_since = min(self._leaderless_since, monotonic())
        self._switcher.schedule()

    def _notice_other_leader(self, leader: Server | None) -> None:
        if leader is not None and leader.id != self.node:
            self._late_writes.on_other_leader()

    def _set_term(self, term: int) -> None:
        if term != self._term:
            self._term_ended.set()
            self._term, self._term_ended = term, asyncio.Event()

    def _set_leader(self, leader: str) -> None:
        """Record the current leader, and drop the forwarding connections to the previous one if it changed."""
        previous, self._leader, self._leaderless_since = self._leader, leader, inf
        if leader != previous and self._forwarder is not None:
            self._forwarder.reset(graceful=previous is None or not self._engine.leader_timed_out(previous))

    def on_applied(self, index: int, keys: Collection[str] | None) -> None:
        self._reloader.on_keys_changed(keys)

    def on_configuration_change(self, configuration: Configuration) -> None:
        self.is_sole_writer = [voter.id for voter in configuration.voters] == [self.node]
        if not self.is_sole_writer:
            self._late_writes.start()

    def on_failure(self, reason: str) -> None:
        """Record why the engine has stopped on this node, and treat it as a loss of leadership. If the node was removed
        from the cluster, seal it in the background.
        """
        self.failure = reason
        self._switcher.on_leadership_lost()
        if self._engine.status.removed:
            self._seal_task = asyncio.create_task(self._seal.seal(), name="seal a node that was removed")

    # Requests

    @override
    async def handle(self, request: HttpRequest, logical_request: LogicalRequest) -> Response:
        """Handle a request here or forward it to the active node.

        While no node has started it, retry for a few seconds, to outlast an election or a leadership transfer.
        """
        loop = asyncio.get_running_loop()
        if self._transfer is not None and not self._server.node_local_route(logical_request):
            await asyncio.wait({self._transfer})
        deadline = loop.time() + _WAIT_TIMEOUT_SECONDS
        while True:
            try:
                return await self._dispatch(request, logical_request)
            except NoActiveNode:
                if loop.time() > deadline:
                    raise NoActiveNode(self._no_quorum_message()) from None
            try:
                await self._engine.read_index()
            except StoreError:
                raise NoActiveNode(self.failure or self._no_quorum_message()) from None
            await asyncio.sleep(_POLL_INTERVAL_SECONDS)

    def _no_quorum_message(self) -> str:
        """Return the error message for clients if quorum is lost, or "". Clients may be unauthenticated, so only the
        log names the nodes.
        """
        if self._cluster is None or not (missing := self._cluster.missing_voters()):
            return ""
        voters = len(self._engine.status.configuration.voters)
        return f"this node cannot reach {len(missing)} of the {voters} voters; see the server log for their names"

    async def _dispatch(self, request: HttpRequest, logical_request: LogicalRequest) -> Response:
        """Make one attempt to handle a request where ``_route_request`` directs it, and forward it if it turns out to
        need the leader.
        """
        match await self._route_request(logical_request, request.term):
            case _Routing.LOCAL:
                try:
                    return await self._server.handle(logical_request)
                except NeedsLeader:
                    message = "only the active node can count token uses or wrap a response"
                    raise InvalidRequest(message) from None
            case _Routing.ACTIVE:
                self._reject_late_write(request, logical_request)
                self._active_requests += 1
                try:
                    return await self._handle_as_active(logical_request)
                except NeedsLeader:  # this node has just lost leadership
                    pass
                finally:
                    self._active_requests -= 1
            case _Routing.STANDBY:
                # The active node can be newer while a cluster is upgraded, and its copy of the data may be intact.
                with suppress(NeedsLeader, StoredByNewer, StorageDamaged):
                    return await self._handle_as_standby(logical_request)
        return await self._forward(request, logical_request)

    def _reject_late_write(self, request: HttpRequest, logical_request: LogicalRequest) -> None:
        """Raise OutcomeUnknown if a client's write could replace one that another node has acknowledged meanwhile."""
        if not self.is_sole_writer and request.term is None and logical_request.op not in READ_OPERATIONS:
            self._late_writes.check(request.protocol.started_at)

    async def _route_request(self, request: LogicalRequest, term: int | None) -> _Routing:
        """Decide whether to handle a request locally, as the active node or as a standby, or to forward it.

        Waits for a pending role change and, on a standby, for read consistency. Raises Unavailable if no node can
        handle the request now, and WrongTerm if it was forwarded for a ``term`` in which this node does not lead.
        """
        if self._server.namespaces is None and not self.failure:
            return _Routing.LOCAL  # the node is sealed
        if (route := self._server.node_local_route(request)) is not None:
            if route.auth:
                await self._require_current()  # the token may have been revoked
            return _Routing.LOCAL
        if self.failure:
            if request.op in READ_OPERATIONS and self._can_read_after_failure():
                return _Routing.LOCAL
            raise Unavailable(self.failure)
        await self._switcher.wait_until_ready()
        if (namespaces := self._server.namespaces) is None:
            raise Sealed
        if namespaces.active and term in (None, self._term):
            return _Routing.ACTIVE
        if term is not None:
            # Other nodes can learn that this node was elected before it is ready to lead. The request waits until then.
            leader = self._engine.leader
            raise NoActiveNode if not namespaces.active and leader is not None and leader.id == self.node else WrongTerm
        if (
            not self.standby_reads
            or self.has_unreliable_data()
            or self._reloader.outdated
            or (self._cluster is not None and not self._cluster.receives_changes)
            or request.headers.get(_FORWARD_HEADER) == "active-node"
            or not await can_standby_handle(namespaces, request)
            or not await self._consistency.wait_for_required_state(
                request.headers, self._server.current.cluster["cluster_id"]
            )
        ):
            # The active node audits a login listener's request too, and only it can tell which ones to summarize.
            is_skipped = request.is_gate_check or request.login_listener or self._server.is_public_status(request)
            if self._audit.devices and not is_skipped:
                self._audit.record_without_response(namespaces.root, request)
            return _Routing.FORWARD
        await self._switcher.wait_until_ready()
        return _Routing.STANDBY

    def _can_read_after_failure(self) -> bool:
        """Return whether this node can still serve reads although it cannot write, for example because its disk is
        full.

        That is safe if it was active and is the only voter, since no other node can have changed anything.
        """
        namespaces, status = self._server.namespaces, self._engine.status
        voters = [server.id for server in status.configuration.voters]
        return namespaces is not None and namespaces.active and not status.removed and voters == [status.node]

    async def _handle_as_active(self, request: LogicalRequest) -> Response:
        """Handle a request as the active node: confirm leadership first, and add the index header after a write.

        Raises NeedsLeader if leadership cannot be confirmed, and NoActiveNode if this node must give it up.
        """
        reads, engine, epoch = request.op in READ_OPERATIONS, self._engine, self._switcher.epoch
        # A deposed leader cannot commit, but many requests that are not reads commit nothing, such as a decryption or
        # a token lookup. They need the lease too, or a leader that wakes from a freeze would accept a revoked token.
        if not (self.is_sole_writer or (engine.can_read_locally if reads else engine.has_lease)):
            is_current = await self._consistency.wait_until_current()
            # Catching up is how such a leader learns that it was replaced. What it loaded as the leader is stale then.
            if not (is_current and engine.is_leader and epoch == self._switcher.epoch):
                raise NeedsLeader
        if self.must_step_down:
            raise NoActiveNode
        term = self._term
        self._seal.barrier.health.write_requests += not reads
        try:
            response = await self._server.handle(request)
        except OutcomeUnknown:
            await self._wait_for_end_of(term)
            raise
        if not reads or request.outcome.wrote:
            response.headers = {**response.headers, **self.index.header}
        return response

    @property
    def index(self) -> Index:
        """The last commit index that this node has applied. A client can send it with later reads, which are then
        served only by a node that has applied it.
        """
        return Index(self._server.current.cluster["cluster_id"], self._engine.last_applied)

    @override
    async def is_current(self) -> bool:
        """Return whether this node is the leader, may act as such, and has applied all acknowledged writes."""
        return await self._confirm_leadership() and not self.must_step_down

    async def _confirm_leadership(self) -> bool:
        if not self._engine.is_leader:
            return False
        return self.is_sole_writer or (await self._consistency.wait_until_current() and self._engine.is_leader)

    @override
    async def catch_up(self) -> None:
        with suppress(Unavailable):
            await self._require_current()

    async def _require_current(self) -> None:
        """Wait until this node has applied and loaded all acknowledged writes. Raises Unavailable if it cannot."""
        if self._server.namespaces is None:
            return
        if self.failure and not self.is_sole_writer:
            raise Unavailable(self.failure)
        try:
            async with asyncio.timeout(_WAIT_TIMEOUT_SECONDS):
                while not self.is_sole_writer and not await self._consistency.wait_until_current():
                    pass
                await self._switcher.wait_until_ready()
        except TimeoutError:
            raise Unavailable("this node cannot confirm that its data is current; try again") from None

    async def _handle_as_standby(self, request: LogicalRequest) -> Response:
        """Handle a request as a standby. If an entry cannot be decrypted and this node was behind, retry once after
        catching up.
        """
        applied = self._engine.last_applied
        try:
            return await self._server.handle(request)
        except CorruptEntry:  # the entry's encryption key may not have been loaded yet
            was_reloading = self._reloader.is_behind
            await self.catch_up()  # in a shared database, the entry can be newer than the last applied commit
            if not was_reloading and self._engine.last_applied == applied:
                raise
            await self._switcher.wait_until_ready()
            return await self._server.handle(request)

    async def _forward(self, request: HttpRequest, logical_request: LogicalRequest) -> Response:
        """Forward a request to the active node, or redirect the client there with 307 if the client has disabled
        forwarding or the active node cannot receive forwarded requests.
        """
        if request.term is not None:
            raise WrongTerm
        self._notice_other_leader(self._engine.leader)  # the engine can know it before it reports it
        self._reject_late_write(request, logical_request)
        if self._forwarder is None:
            raise Unavailable("this node is not active and cannot reach the active node; try again")
        cluster = self._cluster
        if logical_request.headers.get(_NO_FORWARDING_HEADER) or (cluster is not None and cluster.must_redirect):
            address = await self.leader_address()
            if not address or (cluster is not None and cluster.must_redirect and address == cluster.config.api_addr):
                raise Unavailable("this node is not active and does not know the API address of the active node")
            return redirect_to_active(address, request, logical_request)
        term = self._term
        try:
            return await self._forwarder.send(request, logical_request, term)
        except OutcomeUnknown:
            await self._wait_for_end_of(term)
            raise

    async def _wait_for_end_of(self, term: int) -> None:
        """Wait, for a limited time, until a write that is in doubt can no longer be committed in ``term``.

        The client reads as soon as it gets the error, and must be able to rely on the result. Its write may still be on
        the way to the leader, or from there to the database.
        """
        if self._term <= term and not self.is_sole_writer:
            await tasks.wait_at_most(_WAIT_TIMEOUT_SECONDS, self._term_ended)

    async def leader_address(self) -> str:
        """Return the API address that the active node reports for clients, or an empty string if it is not known."""
        leader = self._engine.leader
        info = (
            None
            if leader is None or self._cluster is None
            else await self._cluster.fetch_node_info(leader, again=False)
        )
        return info.api_addr if info else ""
