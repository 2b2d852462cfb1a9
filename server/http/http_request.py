"""An HTTP request, for the edge."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import field
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from multidict import CIMultiDictProxy

from ...framework.records import dataclass
from ..config import ListenerConfig
from .outbox import Outbox
from .request_body import RequestBody
from .request_headers import RequestHeaders

if TYPE_CHECKING:
    from .body_budget import Share


HTTP_1_0, HTTP_1_1 = (1, 0), (1, 1)


class Target(NamedTuple):
    """What a request asks for: an operation on a path. ``query`` has the parameters in the request line."""

    op: str
    path: str
    query: Mapping[str, Any]


@dataclass(slots=True, weakref_slot=True, eq=False)
class Headers:
    """The headers of requests whose body has ``length`` bytes. ``parsed`` is what the edge has parsed from them.
    ``heads`` has the request lines that came with these headers, as bytes."""

    fields: CIMultiDictProxy[str]
    length: int
    parsed: RequestHeaders | None = None
    heads: dict[bytes, Head] = field(default_factory=dict)


@dataclass(slots=True, eq=False)
class Head:
    """A request line and its headers. ``target`` is what the edge has parsed from the line."""

    method: str
    path: str
    headers: Headers
    target: Target | None = None


class RequestConnection(Protocol):
    """What the handler of a request can use of its connection. ``Connection`` and its base classes document it."""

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
    on_disconnect: Callable[[], object] | None

    async def drained(self) -> None: ...
    def switch(self, receiver: Callable[[bytes], object]) -> None: ...

    # The current request and its time limit
    request_id: str
    forwarded: int
    overdue: float
    has_no_limit: bool

    def still_arriving(self) -> None: ...


@dataclass(slots=True, eq=False)
class HttpRequest:
    """``content`` is the body as a stream. ``whole`` is the body if it arrived together with the head. ``body`` is the
    part of the body that was read. ``known`` is the cached head. ``begun`` is whether an answer has been started, so
    that no other can follow. ``waits`` is whether the client may wait for permission to send the body. ``share`` is the
    memory for a large body."""

    method: str
    raw_path: str
    headers: CIMultiDictProxy[str]
    version: tuple[int, int]
    keep_alive: bool
    content: RequestBody
    protocol: RequestConnection
    whole: bytes | None = None
    known: Head | None = None
    begun: bool = False
    waits: bool = False
    body: bytes = b""
    share: Share | None = None

    def invite_body(self) -> None:
        """Ask the client for the body if it waits for that (``Expect: 100-continue``, RFC 9110 section 10.1.1). If a
        request is rejected earlier, the client never has to send the body."""
        if self.waits and self.protocol.transport is not None:
            self.waits = False
            if not self.content.total_bytes:
                self.protocol.outbox.flush()  # the answer to the previous request
                self.protocol.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")
