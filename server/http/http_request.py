"""The HTTP request type that connections pass to the edge."""

import asyncio
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from multidict import CIMultiDictProxy

from ...common.records import record_class
from ..access.requests.request import ClientConnection
from ..config import ListenerConfig
from .outbox import Outbox
from .request_body import RequestBody
from .request_headers import RequestHeaders

if TYPE_CHECKING:
    from .body_budget import BodyBudgets, BodyReservation, HeldResponse


HTTP_1_0, HTTP_1_1 = (1, 0), (1, 1)


class Target(NamedTuple):
    """The parsed request line: a Vault operation, an API path and the query parameters."""

    op: str
    path: str
    query: Mapping[str, Any]


@record_class(slots=True, weakref_slot=True, eq=False)
class CachedHeaders:
    """A head cache entry: the headers of requests whose body has ``length`` bytes.

    ``parsed`` caches the edge's parse of them.
    """

    fields: CIMultiDictProxy[str]
    length: int
    parsed: RequestHeaders | None = None


@record_class(slots=True, eq=False)
class CachedHead:
    """A cached request line with its headers. ``target`` caches the edge's parse of the line."""

    method: str
    path: str
    headers: CachedHeaders
    target: Target | None = None


class RequestConnection(ClientConnection, Protocol):
    """The part of a connection that request handlers may use. See ``Connection`` and its base classes for details."""

    # The client
    client: str
    peername: Any

    @property
    def certificates(self) -> tuple[bytes, ...]: ...
    @property
    def listener(self) -> ListenerConfig: ...
    def set_client(self, client: str, port: int, certificates: tuple[bytes, ...]) -> None: ...

    # Sending and receiving
    loop: asyncio.AbstractEventLoop
    transport: asyncio.Transport | None
    outbox: Outbox
    writing_paused: bool
    half_closed: bool

    async def drained(self) -> None: ...
    def limit_unsent_data(self) -> None: ...
    def switch_protocol(self, receiver: Callable[[bytes], object]) -> None: ...

    # The current request and its timeout
    request_id: str
    forwarded: int
    started_at: float
    exceeded_timeout: float
    forwarded_limit: float
    has_no_limit: bool

    def reset_timeouts(self) -> None: ...


@record_class(slots=True, eq=False)
class HttpRequest:
    """A parsed HTTP request.

    ``content`` is the body as a stream. ``inline_body`` is the body if it arrived together with a cached head, and
    ``body`` is the part that has been read. ``cached_head`` is the entry in the head cache. ``response_started`` is
    true once a response has begun, so that no other can be sent. ``expects_continue`` is true while the client may be
    waiting for ``100 Continue``. ``reservation`` is the memory reserved in ``budgets`` for a large body or for building
    a large response, and ``held`` is that response. ``term`` is the leadership term for which a node has forwarded it.
    """

    method: str
    raw_path: str
    headers: CIMultiDictProxy[str]
    version: tuple[int, int]
    keep_alive: bool
    content: RequestBody
    protocol: RequestConnection
    inline_body: bytes | None = None
    cached_head: CachedHead | None = None
    response_started: bool = False
    expects_continue: bool = False
    body: bytes = b""
    reservation: BodyReservation | None = None
    term: int | None = None
    from_login_listener: bool = False  # whether another node or process has forwarded it from a login listener
    budgets: BodyBudgets | None = None
    held: HeldResponse | None = None

    def send_continue(self) -> None:
        """Send ``100 Continue`` if the client is waiting for it (RFC 9110 section 10.1.1).

        If the request is rejected before this call, the client never has to send the body.
        """
        if self.expects_continue and self.protocol.transport is not None:
            self.expects_continue = False
            if not self.content.total_bytes:
                self.protocol.outbox.flush()  # the response to the previous request
                self.protocol.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")
