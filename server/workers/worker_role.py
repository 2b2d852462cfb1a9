"""Request routing in a worker, which handles read-only requests itself and forwards the others to the server."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Protocol, cast

from ...framework import Response
from ...framework.errors import NeedsLeader, StoreError, Unavailable
from ...storage.barrier import KEYRING, CorruptEntry
from ...storage.store import Store
from ..audit import AuditFailed
from ..cluster.answering_node import can_any_node_answer
from ..cluster.following import Following
from ..cluster.request_forwarder import RequestForwarder
from ..cluster.role import LocalServer, Role
from ..config import ListenerConfig
from ..http.connection import Connection
from ..http.http_request import HttpRequest
from ..http.replication_state import INDEX
from ..requests.quotas import Quotas
from ..requests.request import Incoming
from .upstream import Upstream

if TYPE_CHECKING:
    from ..namespaces.namespaces import Namespaces


_IN_A_ROW = 5  # after this many consecutive forwarded requests, the connection returns to the server


class _Server(LocalServer, Protocol):
    namespaces: Namespaces | None  # replaced by ``serve``; None while sealed

    @property
    def quotas(self) -> Quotas: ...


class WorkerRole(Role):
    """The role of a worker, which relates to the server as a standby does to the active node."""

    leads = False
    forwards = True
    _server: _Server

    def __init__(
        self,
        server: _Server,
        following: Following,
        upstream: Upstream,
        forwarders: Sequence[tuple[ListenerConfig, RequestForwarder]],
    ) -> None:
        """``forwarders`` pairs each listener's configuration with the forwarder for its requests."""
        super().__init__(server)
        self._upstream = upstream
        self._forwarders = {
            id(config): (listener, forwarder) for listener, (config, forwarder) in enumerate(forwarders)
        }
        self._following = following
        upstream.changed = self._following.changed

    @property
    def follows(self) -> bool:
        return self._server.namespaces is not None

    def tell(self, store: Store) -> None:
        self._following.tell(store)

    async def serve(self) -> None:
        await self._server.serve(active=False)

    async def is_current(self) -> bool:
        return self._upstream.changes.alone or await self._upstream.entries.current()

    async def catch_up(self) -> None:
        with suppress(StoreError, Unavailable):
            if await self.is_current():
                self._upstream.read()
            await self._following.settled()

    async def handle(self, request: HttpRequest, incoming: Incoming, *, passed_on: bool = False) -> Response:
        """Handle a request in this worker if possible, and otherwise forward it to the server."""
        try:
            if await self._is_ours(incoming):
                response = await self._server.handle(incoming)
                request.protocol.forwarded = 0
                return response
        except CorruptEntry:  # or the entry is encrypted with a new key that this worker has not read yet
            self._following.changed((KEYRING,))
        except (AuditFailed, NeedsLeader, StoreError):  # the server knows whether an audit device still exists
            pass
        return await self._pass_on(request, incoming)

    async def _is_ours(self, incoming: Incoming) -> bool:
        """Return whether this worker may handle the request and has every change that a client could have seen.

        Raises StoreError if the server cannot be reached.
        """
        server = self._server
        return (
            server.namespaces is not None
            and not incoming.path.startswith("sys/")  # many of these are about the server process
            and not incoming.headers.get(INDEX)
            and await can_any_node_answer(server.namespaces, incoming)
            and await self.is_current()
            and self._upstream.heard
            and not self._following.behind
            and server.namespaces is not None
            and not server.quotas.limits_rates  # up to date after the previous checks
        )

    async def _pass_on(self, request: HttpRequest, incoming: Incoming) -> Response:
        """Forward a request to the server. After several in a row, the connection is returned to it once it is idle."""
        connection = cast("Connection", request.protocol)
        listener, forwarder = self._forwarders[id(connection.listener)]
        connection.forwarded += 1
        if connection.forwarded >= _IN_A_ROW:
            connection.on_idle = partial(self._give_back, listener)
        return await forwarder.send(request, incoming)

    def _give_back(self, listener: int, connection: Connection) -> None:
        """Return an idle connection to the server if its recent requests all had to be forwarded."""
        if connection.forwarded >= _IN_A_ROW and (file := connection.detach()) >= 0:
            self._upstream.mention("back", listener, file=file)
            os.close(file)
