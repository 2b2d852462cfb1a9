"""A server's high-availability role, which decides for each request which server handles it.

``Role`` itself is for a standalone server, which handles all requests. ``Leadership`` is for a cluster node,
``HaLock`` for a server that waits for the lock of a third-party store, ``LockHolder`` for a standalone server that can
lose its lock, and ``WorkerRole`` for a worker process.
"""

from collections.abc import Awaitable
from typing import TYPE_CHECKING, Protocol

from ...common.errors import Unavailable
from ...framework import Response

if TYPE_CHECKING:
    from ...framework.routes import Route
    from ...storage.transactions.store import Store
    from ..access.requests.request import LogicalRequest
    from ..http.http_request import HttpRequest
    from ..namespaces.namespaces import Namespaces
    from ..namespaces.server import CurrentValues


class LocalServer(Protocol):
    """The server in this process. It owns its role, which in turn activates it and passes requests to it."""

    current: CurrentValues
    namespaces: Namespaces | None  # replaced by ``serve``; None while sealed

    async def serve(self, *, active: bool) -> None: ...
    async def handle(self, request: LogicalRequest) -> Response: ...
    def node_local_route(self, request: LogicalRequest) -> Route | None: ...
    def is_public_status(self, request: LogicalRequest) -> bool: ...


class RoleStatus:
    """The part of a role that code outside the kernel may use."""

    node = ""  # the ID of this server in its cluster
    is_sole_writer = True  # whether no other server can write
    standby_reads = True  # whether a standby serves reads itself
    failure = ""  # why this server is not participating in its cluster: its disk failed, or it was removed
    can_forward = False  # whether it can forward requests, with their bodies

    @property
    def is_leader(self) -> bool:
        """Whether this server is the one that may write."""
        return True

    @property
    def is_standby(self) -> bool:
        """Whether this server is a standby: ready to handle requests, but unable to write."""
        return False

    @property
    def removed(self) -> bool:
        return False

    @property
    def is_cut_off(self) -> bool:
        """Whether this server rejects requests because it cannot confirm that its data is current."""
        return False

    @property
    def must_step_down(self) -> bool:
        """Whether this server leads, but rejects requests until a node with intact storage has taken over."""
        return False


class Role(RoleStatus):
    """The role of a standalone server, and the base class of the other roles."""

    def __init__(self, server: LocalServer) -> None:
        self._server = server

    def track_store(self, store: Store) -> None:
        """Invalidate the cache of ``store`` from now on when other servers write. Call this before reading it, so that
        no change is missed.
        """

    async def serve(self) -> None:
        """Load the stored data for the current role. Call this with the seal's lock held."""
        await self._server.serve(active=True)

    async def step_down(self, waiting_requests: int = 0) -> None:
        """Let another server become active, if there is one. Raises MembershipRefused.

        ``waiting_requests`` is the number of in-flight requests that are themselves waiting for this call.
        """

    async def shut_down(self) -> None:
        """Stop forwarding and accepting forwarded requests at shutdown, and wait for the accepted ones to finish."""

    async def is_current(self) -> bool:
        """Return whether this server has every write that was acknowledged before the call. Raises StoreError or
        Unavailable.
        """
        return True

    async def catch_up(self) -> None:
        """Wait, for a limited time, until this server has every write that was acknowledged before the call. This can
        fail silently, so it is no basis for authorizing a request.
        """

    def handle(self, request: HttpRequest, logical_request: LogicalRequest) -> Awaitable[Response]:
        """Handle a request here, or pass it to the active server."""
        return self._server.handle(logical_request)


def redirect_to_active(address: str, request: HttpRequest, logical_request: LogicalRequest) -> Response:
    """Redirect the client to the API address of the active server. Raises Unavailable on a login listener, whose
    clients must neither learn nor use the address of another listener."""
    if logical_request.login_listener:
        raise Unavailable("this server is not active, and a login listener does not redirect to the active one")
    return Response(status=307, body=b"", headers={"Location": address.rstrip("/") + request.raw_path})
