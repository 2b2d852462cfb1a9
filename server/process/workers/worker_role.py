"""Request routing in a worker, which handles read-only requests itself and forwards the others to the server."""

import os
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, cast, override

from ....common.errors import NeedsLeader, StoreError, Unavailable
from ....framework import Response
from ....storage.encryption.barrier import KEYRING, CorruptEntry
from ....storage.transactions.store import Store
from ...access.requests.request import LogicalRequest
from ...audit import AuditFailed
from ...cluster.request_forwarder import RequestForwarder
from ...cluster.role import LocalServer, Role
from ...cluster.standby_reloader import StandbyReloader
from ...cluster.standby_routing import can_standby_handle
from ...config import ListenerConfig
from ...http.connection import Connection
from ...http.http_request import HttpRequest
from ...http.replication_state import INDEX
from .upstream import Upstream

if TYPE_CHECKING:
    pass


_MAX_CONSECUTIVE_FORWARDS = 5  # after this many consecutive forwarded requests, the connection returns to the server


class WorkerRole(Role):
    """The role of a worker, which relates to the server as a standby does to the active node."""

    is_leader = False
    can_forward = True

    def __init__(
        self,
        server: LocalServer,
        following: StandbyReloader,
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
        upstream.on_change = self._following.on_keys_changed

    @property
    @override
    def is_standby(self) -> bool:
        return self._server.namespaces is not None

    @override
    def track_store(self, store: Store) -> None:
        self._following.track_store(store)

    @override
    async def serve(self) -> None:
        await self._server.serve(active=False)

    @override
    async def is_current(self) -> bool:
        return self._upstream.changes.alone or await self._upstream.entries.is_current()

    @override
    async def catch_up(self) -> None:
        """Wait until this worker has loaded the server's latest changes. Gives up silently if the server is
        unavailable.
        """
        with suppress(StoreError, Unavailable):
            if await self.is_current():
                self._upstream.read_changes()
            await self._following.wait_for_reload()

    @override
    async def handle(self, request: HttpRequest, logical_request: LogicalRequest) -> Response:
        """Handle a request in this worker if possible, and otherwise forward it to the server."""
        try:
            if await self._can_handle_locally(logical_request):
                response = await self._server.handle(logical_request)
                request.protocol.forwarded = 0
                return response
        except CorruptEntry:  # or the entry is encrypted with a new key that this worker has not read yet
            self._following.on_keys_changed((KEYRING,))
        except AuditFailed, NeedsLeader, StoreError:  # the server knows whether an audit device still exists
            pass
        return await self._forward(request, logical_request)

    async def _can_handle_locally(self, request: LogicalRequest) -> bool:
        """Return whether this worker may handle the request and has every change that a client could have seen.

        Raises StoreError if the server cannot be reached.
        """
        server = self._server
        return (
            server.namespaces is not None
            and not request.path.startswith("sys/")  # many of these are about the server process
            and not request.headers.get(INDEX)
            and await can_standby_handle(server.namespaces, request)
            and await self.is_current()
            and self._upstream.is_up_to_date
            and not self._following.is_behind
            and server.namespaces is not None
            and not server.current.quotas.limits_rates  # up to date after the previous checks
        )

    async def _forward(self, request: HttpRequest, logical_request: LogicalRequest) -> Response:
        """Forward a request to the server. After several in a row, the connection is returned to it once it is idle."""
        connection = cast("Connection", request.protocol)
        listener, forwarder = self._forwarders[id(connection.listener)]
        connection.forwarded += 1
        if connection.forwarded >= _MAX_CONSECUTIVE_FORWARDS:
            connection.on_idle = partial(self._return_connection, listener)
        return await forwarder.send(request, logical_request)

    def _return_connection(self, listener: int, connection: Connection) -> None:
        """Return an idle connection to the server if its recent requests all had to be forwarded."""
        if connection.forwarded >= _MAX_CONSECUTIVE_FORWARDS and (file := connection.detach()) >= 0:
            self._upstream.try_send("back", listener, file=file)
            os.close(file)
