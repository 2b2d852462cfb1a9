"""This node's role in the cluster, active or standby, and how it answers requests in each role.

The Raft log (``storage/raft``) decides which node leads. When an unsealed node becomes active or a standby, it discards
what it has in memory, and loads the stored data again for its new role. Requests wait until that is done, except those
about the node itself. A node that is no longer the leader cannot commit anything.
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
_PATIENCE = 5.0  # seconds that a request waits for a change of the role
_PAUSE = 0.02  # seconds between two attempts to reach the active node
_FINISH_SECONDS = 2.0  # for requests in progress, before another node leads
_NOTICE_SECONDS = 2.0  # until all nodes have noticed that it does
_REMOVE = "sys/storage/raft/remove-peer"
_FORWARD, _NO_FORWARDING = "X-Vault-Forward", "X-Vault-No-Request-Forwarding"


class _Way(Enum):
    """What a node does with a request."""

    ITSELF = auto()  # answer it, whatever its role: the request is about this node, or no other one could answer
    LEAD = auto()  # answer it as the active node
    FOLLOW = auto()  # answer it as a standby
    FORWARD = auto()  # let the active node answer


class _Server(LocalServer, Protocol):
    namespaces: Namespaces | None  # replaced by ``serve``; None while sealed

    @property
    def cluster(self) -> Mapping[str, str]: ...

    def is_about_this_node(self, incoming: Incoming) -> bool: ...

    def is_public_status(self, incoming: Incoming) -> bool: ...


class Leadership(Role):
    """The role of this node. The Raft log calls the methods of its ``Listener`` interface when the leader changes."""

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
        """``setup_failures`` records the duration of each failed attempt to become the active node."""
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
        self._lost = 0  # how often the log has reported that this node does not lead, or has failed
        self._served = 0  # the value of _lost when the stored data was last loaded
        self._changing: asyncio.Task[None] | None = None
        self._leader: str | None = None
        self._leaving: asyncio.Task[None] | None = None
        self._leading = 0  # how many requests this node is answering as the active one
        self._handover: asyncio.Future[None] | None = None
        self._known = 0.0  # when all nodes know whom this one has made active, by the loop's clock
        engine.subscribe(self)

    def join(self, cluster: Cluster) -> None:
        """Start to forward requests to the active node, and to accept those that other nodes forward."""
        from .request_forwarder import RequestForwarder

        self._cluster, self._forwarder = cluster, RequestForwarder(cluster)
        self.out = self._engine.status.failure
        self._forwarder.serve(cluster)

    async def step_down(self, asking: int = 0) -> None:
        """Requests in progress are finished first, because they could not commit any more. New ones wait for the next
        active node, so that clients notice nothing."""
        if self._handover is not None:
            await asyncio.wait({self._handover})
        if self._cluster is None or self.alone or not self.leads:
            return
        loop = asyncio.get_running_loop()
        until = loop.time() + _FINISH_SECONDS
        self._handover = loop.create_future()
        try:
            while self._leading > asking and loop.time() < until:  # noqa: ASYNC110 - an event would delay requests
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
        )  # the log may have been opened before ``subscribe``
        self._following.tell(store)

    # Events from the log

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
        before, self._leader = self._leader, leader
        if leader != before and self._forwarder is not None:
            self._forwarder.reset(waits=before is None or not self._engine.leader_timed_out(before))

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
        """If loading fails, the reason may be that the role has changed in the meantime. The data is then loaded again.
        If the role changes and loading succeeds nevertheless, ``_change`` loads the data for the new role as soon as it
        gets the lock."""
        while True:
            part = self.leads, self._lost
            try:
                await self._server.serve(active=self.leads)
                return
            except Exception as error:
                if part == (self.leads, self._lost):
                    raise
                _log.info("the active node changed while this one loaded what is stored, which failed: %s", error)

    def _change_soon(self) -> None:
        """Start ``_change`` in the background, unless it is running. It needs the seal's lock, so it waits while the
        node is being unsealed or restored from a snapshot."""
        if self._changing is None:
            self._changing = asyncio.create_task(self._change(), name="change parts in the cluster")

    async def _change(self) -> None:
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
        return namespaces.active == self.leads and (not namespaces.active or self._served == self._lost)

    async def _settled(self) -> None:
        if (task := self._changing) is not None:
            await asyncio.wait({task}, timeout=_PATIENCE)
            if not task.done():
                raise Unavailable("this node is about to change its part in the cluster; try again")
        await self._following.settled()

    # Requests

    async def handle(self, request: HttpRequest, incoming: Incoming, *, passed_on: bool = False) -> Response:
        """If there is no active node, wait for one. The first one found may just be handing over to another."""
        loop = asyncio.get_running_loop()
        if self._handover is not None and not self._server.is_about_this_node(incoming):
            await asyncio.wait({self._handover})
        now = loop.time()
        passed_on = passed_on and now > self._known
        until = now + _PATIENCE
        while True:
            try:
                return await self._answer(request, incoming, passed_on=passed_on)
            except NoActiveNode:
                if loop.time() > until:
                    raise NoActiveNode(self._too_few()) from None
            try:
                await self._engine.read_index()
            except StoreError:
                raise NoActiveNode(self._too_few()) from None
            await asyncio.sleep(_PAUSE)

    def _too_few(self) -> str:
        """What to tell clients if there can be no leader. They may be strangers, so only the log names the nodes."""
        if self._cluster is None or not (missing := self._cluster.missing()):
            return ""
        voters = len(self._engine.status.configuration.voters)
        return f"this node does not reach {len(missing)} of the {voters} voters, which its log names"

    async def _answer(self, request: HttpRequest, incoming: Incoming, *, passed_on: bool) -> Response:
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
                except NeedsLeader:  # this node has just handed over the leadership
                    pass
                finally:
                    self._leading -= 1
            case _Way.FOLLOW:
                with suppress(NeedsLeader, StoredByNewer):  # while a cluster is upgraded, the active node can be newer
                    return await self._follow(incoming)
        return await self._pass_on(request, incoming)

    async def _way(self, incoming: Incoming, *, passed_on: bool) -> _Way:
        """Decide what to do with a request. Raises Unavailable if no node can answer it now."""
        if self._server.namespaces is None and not self.out:
            return _Way.ITSELF  # it is sealed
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
        """Return whether this node can still answer reads although it cannot write, for example because its disk is
        full. That is safe if it was active and is the only voter, since no other node can have changed anything."""
        namespaces, status = self._server.namespaces, self._engine.status
        voters = [server.id for server in status.configuration.voters]
        return namespaces is not None and namespaces.active and not status.removed and voters == [status.node]

    async def _lead(self, incoming: Incoming) -> Response:
        reads = incoming.op in READS
        if reads and not (self.alone or self._engine.can_read_locally or await self._consistency.current()):
            raise NeedsLeader  # this node is no longer the leader
        response = await self._server.handle(incoming)
        if not reads or incoming.outcome.wrote:
            response.headers = {**response.headers, **self.index.header}
        return response

    @property
    def index(self) -> Index:
        """How much of the log this node has applied. A client can send this back with later reads, which are then only
        answered by a node that has applied as much."""
        return Index(self._server.cluster["cluster_id"], self._engine.last_applied)

    async def is_current(self) -> bool:
        """False also if this node does not lead."""
        return self._engine.is_leader and (self.alone or await self._consistency.current())

    async def catch_up(self) -> None:
        """Returns without the data if that fails or takes longer than ``_PATIENCE``."""
        if self._server.namespaces is None:
            return
        with suppress(Unavailable, TimeoutError):
            async with asyncio.timeout(_PATIENCE):
                while not self.alone and not await self._consistency.current():
                    pass
                await self._settled()

    async def _follow(self, incoming: Incoming) -> Response:
        try:
            return await self._server.handle(incoming)
        except CorruptEntry:  # perhaps the entry's encryption key had not arrived yet
            if not self._following.behind:
                raise
            await self._settled()
            return await self._server.handle(incoming)

    async def _pass_on(self, request: HttpRequest, incoming: Incoming) -> Response:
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
            raise NoActiveNode from error  # the old leader has handed over in order to be removed

    async def leader_address(self) -> str:
        """Return the API address that the active node reports for clients, or an empty string if it is not known."""
        leader = self._engine.leader
        about = None if leader is None or self._cluster is None else await self._cluster.ask(leader, again=False)
        return about.api_addr if about else ""
