"""Who answers a request: the role of a server among those that have the same data decides this, once for each request.

``Role`` itself is the role of a server without others, which answers all requests. ``Leadership`` is that of a node in
a cluster, ``Turns`` that of a server which takes turns with others, and ``WorkerRole`` that of a worker process.
"""

from __future__ import annotations

from collections.abc import Awaitable
from typing import TYPE_CHECKING, Protocol

from ...framework import Response

if TYPE_CHECKING:
    from ...storage.store import Store
    from ..http.http_request import HttpRequest
    from ..requests.request import Incoming


class LocalServer(Protocol):
    """The server in this process, which a role puts into service and passes requests to."""

    async def serve(self, *, active: bool) -> None: ...

    async def handle(self, incoming: Incoming) -> Response: ...


class Role:
    """The role of a server without others."""

    node = ""  # the id of this server in its cluster
    alone = True  # whether no other server can write
    reads_here = True  # whether a standby answers reads itself
    out = ""  # why this server does not take part in its cluster: its disk failed, or it was removed
    forwards = False  # whether it can forward requests, with their bodies

    def __init__(self, server: LocalServer) -> None:
        self._server = server

    @property
    def leads(self) -> bool:
        """Whether this server can write, as far as others are concerned."""
        return True

    @property
    def follows(self) -> bool:
        """Whether this server is a standby: it is ready to answer, and cannot write."""
        return False

    @property
    def removed(self) -> bool:
        return False

    def tell(self, store: Store) -> None:
        """Tell ``store`` what others change from now on. Call this before it is read, so that no change is missed."""

    async def serve(self) -> None:
        """Load the stored data for the current role. Call this with the seal's lock held."""
        await self._server.serve(active=True)

    async def step_down(self, asking: int = 0) -> None:
        """Let another server be the active one, if there is any. ``asking``: how many of the requests in progress wait
        for this. Raises MembershipRefused."""

    async def leave(self) -> None:
        """When the process ends: forward and accept no more requests, and wait until the accepted ones are answered."""

    async def is_current(self) -> bool:
        """Whether this server has all data that clients knew before the call. Raises StoreError and Unavailable."""
        return True

    async def catch_up(self) -> None:
        """Wait for this data, but not long."""

    def handle(self, request: HttpRequest, incoming: Incoming, *, passed_on: bool = False) -> Awaitable[Response]:
        """Answer a request here, or let the active server. ``passed_on``: it comes from a node that takes this one for
        active."""
        return self._server.handle(incoming)
