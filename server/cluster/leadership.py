"""This node's role in a Raft cluster, active or standby, and how it handles requests in each role.

Raft (``storage/raft``) elects the leader. When an unsealed node becomes active or a standby, it discards its in-memory
state and reloads the stored data for its new role. Requests wait until that is done, except those about the node
itself. A node that is no longer the leader cannot commit anything.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Mapping
from contextlib import suppress
from enum import Enum, auto
from time import perf_counter
from typing import TYPE_CHECKING, Protocol

from ...framework import Response
from ...framework.errors import (
    CaveauError,
    InvalidRequest,
    NeedsLeader,
    NoActiveNode,
    NotActive,
    Sealed,
    StoredByNewer,
    StoreError,
    Unavailable,
)
from ...storage.barrier import CorruptEntry, WrongRootKey
from ...storage.raft.interface import Configuration, MembershipRefused, Server
from ..http.replication_state import Index
from .answering_node import READS, can_any_node_answer
from .consistency import Consistency
from .role import LocalServer, Role

if TYPE_CHECKING:
    from ...framework.metrics import Timing
    from ...storage.raft.driver import Driver
    from ...storage.store import Store
    from ..audit import Broker
    from ..http.http_request import HttpRequest
    from ..namespaces.namespaces import Namespaces
    from ..requests.request import Incoming
    from ..seal.unseal import SealCore
    from .cluster import Cluster
    from .following import Following
    from .request_forwarder import RequestForwarder

_log = logging.getLogger(__name__)
_AGAIN_SECONDS = 1.0
_PATIENCE = 5.0  # how long a request waits for a role change or a leader
_PAUSE = 0.02  # between attempts to reach the active node
_FINISH_SECONDS = 2.0  # for in-flight requests, before a leadership transfer
_NOTICE_SECONDS = 2.0  # until all nodes have learned of a leadership transfer
_REMOVE = "sys/storage/raft/remove-peer"
_FORWARD, _NO_FORWARDING = "X-Vault-Forward", "X-Vault-No-Request-Forwarding"


class _Way(Enum):
    """Where a request is handled."""

    ITSELF = auto()  # here, in any role: the request is about this node, or no other node could handle it
    LEAD = auto()  # here, as the active node
    FOLLOW = auto()  # here, as a standby
    FORWARD = auto()  # on the active node


class _Server(LocalServer, Protocol):
    namespaces: Namespaces | None  # replaced by ``serve``; None while sealed

    @property
    def cluster(self) -> Mapping[str, str]: ...

    def is_about_this_node(self, incoming: Incoming) -> bool: ...

    def is_public_status(self, incoming: Incoming) -> bool: ...


class Leadership(Role):
    """The role of a Raft node. The Raft driver calls the ``Listener`` methods when the leader changes."""

    forwards = True
    _server: _Server

    def __init__(
        self,
        server: _Server,
        engine: Driver,
        following: Following,
        *,
        seal: SealCore,
        audit: Broker,
        setup_failures: Timing,
        standby_reads: bool,
    ) -> None:
        """Subscribe to the Raft driver. ``setup_failures`` records the duration of each failed attempt to become
        active.
        """
        super().__init__(server)
        self._seal, self._audit, self._setup_failures = seal, audit, setup_failures
        self._engine = engine
        self.node = engine.status.node
        self._following = following
        self._consistency = Consistency(engine)
        self._cluster: Cluster | None = None
        self._forwarder: RequestForwarder | None = None
        self.reads_here = standby_reads
        self.alone = False
        self._lost = 0  # incremented whenever Raft reports that this node is a follower or has failed
        self._served = 0  # the value of _epoch when the stored data was last loaded
        self._changing: asyncio.Task[None] | None = None
        self._leader: str | None = None
        self._leaving: asyncio.Task[None] | None = None
        self._leading = 0  # requests that this node is handling as the active node
        self._handover: asyncio.Future[None] | None = None
        self._known = 0.0  # loop time by which all nodes know the target of the last leadership transfer
        engine.subscribe(self)

    def join(self, cluster: Cluster) -> None:
        """Start forwarding requests to the active node, and accepting those that other nodes forward."""
        from .request_forwarder import RequestForwarder

        self._cluster, self._forwarder = cluster, RequestForwarder(cluster)
        self.out = self._engine.status.failure
        self._forwarder.serve(cluster)

    async def step_down(self, asking: int = 0) -> None:
        """Transfer leadership after giving in-flight requests time to finish, because they could not commit afterwards.

        New requests wait for the next active node, so that clients see no errors. ``waiting_requests`` is the number of
        in-flight requests that are themselves waiting for this call.
        """
        if self._handover is not None:
            await asyncio.wait({self._handover})
        if self._cluster is None or self.alone or not self.leads:
            return
        loop = asyncio.get_running_loop()
        deadline = loop.time() + _FINISH_SECONDS
        self._handover = loop.create_future()
        try:
            while self._leading > asking and loop.time() < deadline:  # noqa: ASYNC110 - an event would delay requests
                await asyncio.sleep(_PAUSE)
            await self._cluster.step_down()
        finally:
            self._known = loop.time() + _NOTICE_SECONDS
            self._handover.set_result(None)
            self._handover = None

    async def leave(self) -> None:
        with suppress(CaveauError):
            await self.step_down()
        if self._forwarder is not None:
            await self._forwarder.close()

    @property
    def leads(self) -> bool:
        return self._engine.is_leader

    @property
    def follows(self) -> bool:
        namespaces = self._server.namespaces
        return namespaces is not None and not (namespaces.active and self._engine.is_leader)

    @property
    def removed(self) -> bool:
        return bool(self.out) and self._engine.status.removed

    def tell(self, store: Store) -> None:
        self._served = self._lost
        self.on_configuration_change(
            self._engine.status.configuration
        )  # the Raft log may have been opened before ``subscribe``
        self._following.tell(store)

    # Raft events

    def on_leader_ready(self, term: int) -> None:
        self.out = ""
        self._found(self.node)
        self._change_soon()

    def on_follower(self, term: int, leader: Server | None) -> None:
        self.out = ""
        self._lost += 1
        self._following.lost()
        if leader is not None:
            self._found(leader.id)
        self._change_soon()

    def _found(self, leader: str) -> None:
        """Record the current leader, and drop the forwarding connections to the previous one if it changed."""
        previous, self._leader = self._leader, leader
        if leader != previous and self._forwarder is not None:
            self._forwarder.reset(waits=previous is None or not self._engine.leader_timed_out(previous))

    def on_applied(self, index: int, keys: Collection[str] | None) -> None:
        self._following.changed(keys)

    def on_configuration_change(self, configuration: Configuration) -> None:
        self.alone = len(configuration.voters) == 1

    def on_failure(self, reason: str) -> None:
        self.out = reason
        self._lost += 1
        self._following.lost()
        if self._engine.status.removed:
            self._leaving = asyncio.create_task(self._seal.seal(), name="seal a node that was removed")

    # Changing the role

    async def serve(self) -> None:
        """Load the stored data for the current role. Call this with the seal's lock held.

        If loading fails and the role changed meanwhile, it is retried. If it succeeds despite a role change,
        ``_apply_role_change`` reloads the data as soon as it gets the lock.
        """
        while True:
            role_state = self.leads, self._lost
            try:
                await self._server.serve(active=self.leads)
                return
            except Exception as error:
                if role_state == (self.leads, self._lost):
                    raise
                _log.info("the active node changed while this one loaded what is stored, which failed: %s", error)

    def _change_soon(self) -> None:
        """Start ``_apply_role_change`` in the background, unless it is running. It needs the seal's lock, so it waits
        while the node is being unsealed or restored from a snapshot.
        """
        if self._changing is None:
            self._changing = asyncio.create_task(self._change(), name="change parts in the cluster")

    async def _change(self) -> None:
        """Reload the server's state until it matches the Raft role, retrying after errors."""
        try:
            while True:
                async with self._seal.lock:
                    while (namespaces := self._server.namespaces) is not None and not self._fits(namespaces):
                        began = perf_counter()
                        try:
                            await self.serve()
                        except WrongRootKey:
                            await self._seal.outdated()
                            return
                        except StoredByNewer as error:
                            _log.error("this node cannot %s: %s", "lead" if self.leads else "follow", error)
                            with suppress(MembershipRefused):
                                await self._engine.transfer_leadership()  # perhaps to a newer node
                            break
                        except Exception:
                            _log.exception("this node cannot %s; it is tried again", "lead" if self.leads else "follow")
                            if self.leads:
                                self._setup_failures.observe(perf_counter() - began)
                            break
                        self._seal.abandon()
                        _log.info("this node is %s", "following the active node" if self.follows else "active")
                    else:
                        return
                await asyncio.sleep(_AGAIN_SECONDS)
        finally:
            self._changing = None

    def _fits(self, namespaces: Namespaces) -> bool:
        """Return whether the loaded state matches the current role. An active node's state is stale if it lost
        leadership after loading it.
        """
        return namespaces.active == self.leads and (not namespaces.active or self._served == self._lost)

    async def _settled(self) -> None:
        """Wait for a pending role change and for pending reloads. Raises Unavailable on timeout."""
        if (task := self._changing) is not None:
            await asyncio.wait({task}, timeout=_PATIENCE)
            if not task.done():
                raise Unavailable("this node is about to change its part in the cluster; try again")
        await self._following.settled()

    # Requests

    async def handle(self, request: HttpRequest, incoming: Incoming, *, passed_on: bool = False) -> Response:
        """Handle a request here or forward it to the active node.

        If there is no active node, retry for a few seconds, because the first leader found may be transferring
        leadership.
        """
        loop = asyncio.get_running_loop()
        if self._handover is not None and not self._server.is_about_this_node(incoming):
            await asyncio.wait({self._handover})
        now = loop.time()
        # Just after a leadership transfer, other nodes still forward requests to this one. Forward those again instead
        # of rejecting them.
        passed_on = passed_on and now > self._known
        deadline = now + _PATIENCE
        while True:
            try:
                return await self._answer(request, incoming, passed_on=passed_on)
            except NoActiveNode:
                if loop.time() > deadline:
                    raise NoActiveNode(self._too_few()) from None
            try:
                await self._engine.read_index()
            except StoreError:
                raise NoActiveNode(self._too_few()) from None
            await asyncio.sleep(_PAUSE)

    def _too_few(self) -> str:
        """Return the error message for clients if quorum is lost, or "". Clients may be unauthenticated, so only the
        log names the nodes.
        """
        if self._cluster is None or not (missing := self._cluster.missing()):
            return ""
        voters = len(self._engine.status.configuration.voters)
        return f"this node does not reach {len(missing)} of the {voters} voters, which its log names"

    async def _answer(self, request: HttpRequest, incoming: Incoming, *, passed_on: bool) -> Response:
        """Make one attempt to handle a request where ``_route_request`` directs it, and forward it if it turns out to
        need the leader.
        """
        match await self._way(incoming, passed_on=passed_on):
            case _Way.ITSELF:
                try:
                    return await self._server.handle(incoming)
                except NeedsLeader:
                    message = "only the active node can count the use of a token, or wrap an answer"
                    raise InvalidRequest(message) from None
            case _Way.LEAD:
                self._leading += 1
                try:
                    return await self._lead(incoming)
                except NeedsLeader:  # this node has just lost leadership
                    pass
                finally:
                    self._leading -= 1
            case _Way.FOLLOW:
                with suppress(NeedsLeader, StoredByNewer):  # while a cluster is upgraded, the active node can be newer
                    return await self._follow(incoming)
        return await self._pass_on(request, incoming)

    async def _way(self, incoming: Incoming, *, passed_on: bool) -> _Way:
        """Decide whether to handle a request locally, as the active node or as a standby, or to forward it.

        Waits for a pending role change and, on a standby, for read consistency. Raises Unavailable if no node can
        handle the request now, and NotActive if it was already forwarded to this standby.
        """
        if self._server.namespaces is None and not self.out:
            return _Way.ITSELF  # the node is sealed
        if self._server.is_about_this_node(incoming):
            if not self._server.is_public_status(incoming):
                await self.catch_up()  # the token's permissions may have changed
            return _Way.ITSELF
        if self.out:
            if incoming.op in READS and self._reads_alone():
                return _Way.ITSELF
            raise Unavailable(self.out)
        await self._settled()
        if (namespaces := self._server.namespaces) is None:
            raise Sealed
        if namespaces.active:
            return _Way.LEAD
        if passed_on:
            raise NotActive
        if (
            not self.reads_here
            or self._following.outdated
            or incoming.headers.get(_FORWARD) == "active-node"
            or not await can_any_node_answer(namespaces, incoming)
            or not await self._consistency.satisfied(incoming.headers, self._server.cluster["cluster_id"])
        ):
            if self._audit.devices and not self._server.is_public_status(incoming):
                self._audit.passed_on(namespaces.root, incoming)
            return _Way.FORWARD
        await self._settled()
        return _Way.FOLLOW

    def _reads_alone(self) -> bool:
        """Return whether this node can still serve reads although it cannot write, for example because its disk is
        full.

        That is safe if it was active and is the only voter, since no other node can have changed anything.
        """
        namespaces, status = self._server.namespaces, self._engine.status
        voters = [server.id for server in status.configuration.voters]
        return namespaces is not None and namespaces.active and not status.removed and voters == [status.node]

    async def _lead(self, incoming: Incoming) -> Response:
        """Handle a request as the active node: confirm leadership before a read, and add the index header after a
        write.

        Raises NeedsLeader if leadership cannot be confirmed.
        """
        reads = incoming.op in READS
        if reads and not (self.alone or self._engine.can_read_locally or await self._consistency.current()):
            raise NeedsLeader  # this node is no longer the leader
        response = await self._server.handle(incoming)
        if not reads or incoming.outcome.wrote:
            response.headers = {**response.headers, **self.index.header}
        return response

    @property
    def index(self) -> Index:
        """The last Raft index that this node has applied. A client can send it with later reads, which are then served
        only by a node that has applied it.
        """
        return Index(self._server.cluster["cluster_id"], self._engine.last_applied)

    async def is_current(self) -> bool:
        """Return whether this node is the leader and has applied all acknowledged writes."""
        return self._engine.is_leader and (self.alone or await self._consistency.current())

    async def catch_up(self) -> None:
        """Wait until this node has applied and loaded all acknowledged writes. Gives up silently on failure or after
        ``_WAIT_TIMEOUT_SECONDS``.
        """
        if self._server.namespaces is None:
            return
        with suppress(Unavailable, TimeoutError):
            async with asyncio.timeout(_PATIENCE):
                while not self.alone and not await self._consistency.current():
                    pass
                await self._settled()

    async def _follow(self, incoming: Incoming) -> Response:
        """Handle a request as a standby. If an entry cannot be decrypted while a reload is pending, retry once after
        the reload.
        """
        try:
            return await self._server.handle(incoming)
        except CorruptEntry:  # the entry's encryption key may not have been loaded yet
            if not self._following.behind:
                raise
            await self._settled()
            return await self._server.handle(incoming)

    async def _pass_on(self, request: HttpRequest, incoming: Incoming) -> Response:
        """Forward a request to the active node, or redirect the client there with 307 if it disabled forwarding."""
        if self._forwarder is None:
            raise Unavailable("this node is not the active one, and cannot reach it; try again")
        if incoming.headers.get(_NO_FORWARDING):
            if not (address := await self.leader_address()):
                raise Unavailable("this node is not the active one, and does not know where clients find that")
            return Response(status=307, body=b"", headers={"Location": address.rstrip("/") + request.raw_path})
        leader = self._engine.leader
        try:
            return await self._forwarder.send(request, incoming)
        except Unavailable as error:
            if incoming.path != _REMOVE or self._engine.leader == leader:
                raise
            raise NoActiveNode from error  # the old leader transferred leadership in order to be removed, so retry

    async def leader_address(self) -> str:
        """Return the API address that the active node reports for clients, or an empty string if it is not known."""
        leader = self._engine.leader
        info = None if leader is None or self._cluster is None else await self._cluster.ask(leader, again=False)
        return info.api_addr if info else ""
