"""Requests: as they arrive, and in the form that the server's own engines get."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import field
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol, TypeVar

from ...framework import Request, Response, View
from ...framework.messages import Handler
from ...framework.records import dataclass
from ...storage.transaction import on_commit
from ..mounts.mounts import Mount
from ..mounts.path_names import PathName
from ..tokens.tokens import TokenEntry

if TYPE_CHECKING:
    from ..namespaces.tenant import Tenant
    from ..policy import ACL, Decision, Factor
    from ..telemetry.tracing import RequestSpan

T = TypeVar("T")
AfterCommit = Callable[[], Awaitable[object]]


class ClientConnection(Protocol):
    @property
    def disconnected(self) -> bool: ...


class AuditRecord(Protocol):
    """Collects what the audit log needs to know about a request, see ``audit/record.py``."""

    incoming: Incoming
    token: TokenEntry | None
    decision: Decision | None
    response: Response | None
    given: TokenEntry | None

    def found(self, req: CoreRequest, decision: Decision | None) -> None: ...
    def begins(self, req: CoreRequest, decision: Decision | None, *, changes: bool) -> bool: ...
    def recorded(self) -> Awaitable[None]: ...


class Within(NamedTuple):
    """Where a request runs that another one has made. ``view`` has the whole store, and is the transaction
    of the other request, if that writes. ``after_commit`` is also that of the other one. ``handler`` is called instead
    of the route's. ``stored_name``: the path names a stored secret, which is accessible even if its name is invalid."""

    view: View
    after_commit: list[AfterCommit] | None
    handler: Handler | None
    stored_name: bool = False


@dataclass(slots=True)
class Outcome:
    """What becomes known about a request while it is answered."""

    audit: AuditRecord | None = None  # if there are audit devices
    span: RequestSpan | None = None  # if tracing is enabled
    answer_headers: Mapping[str, str] | None = None  # for the response or error
    login: bool = False  # whether the request is for an unauthenticated path of an auth method
    invalid_token: bool = False  # whether its token does not exist, or no longer
    wrote: bool = False  # whether it may have changed stored data, even if it is a read
    result: tuple[Any] | None = None  # of what its handler did ``once``
    further: int = 0  # how many requests this one has made


@dataclass(frozen=True, slots=True)
class Incoming:
    """A request without the details of HTTP. ``op`` is read, update, patch, delete, list, scan, header (HEAD) or help.

    ``path`` is the decoded path after ``/v1/``, relative to ``namespace``, which is the value of the header: "" for the
    root, otherwise ending in a slash. ``Namespaces.select`` returns a copy for the namespace that the path is in.
    ``wrap_ttl`` is in seconds, or None without the header. ``peer`` is the other end of the connection, as its socket
    reports it. ``refused``: the body was not read, because the caller may not write there.
    """

    id: str
    op: str
    path: str
    token: str = ""
    data: Mapping[str, Any] = field(default_factory=dict)
    headers: Mapping[str, str] = field(default_factory=dict)
    wrap_ttl: float | None = None
    remote_address: str = ""
    peer_certificates: tuple[bytes, ...] = ()
    peer: object = None
    namespace: str = ""
    refused: bool = False
    large: bool = False  # see ``Request``
    body: bytes = b""  # the unchanged body, if its type is in AS_SENT
    content: AsyncIterator[bytes] | None = None  # the body as a stream, for paths that accept other types than JSON
    approved: tuple[Factor, ...] = ()  # factors that are satisfied, if the request was held for approval
    also_store: Callable[[View, Response], None] | None = None  # called in the transaction of a request that writes
    within: Within | None = None  # if another request has made this one
    outcome: Outcome = field(default_factory=Outcome)
    original_path: str = ""  # as the client spelled it, if that is not canonical
    connection: ClientConnection | None = None  # if the request arrived over HTTP

    @property
    def requested_path(self) -> str:
        """The path as the client spelled it. Clients compare it with the ``creation_path`` of a wrapping token."""
        return self.original_path or self.path


class UnderWay(NamedTuple):
    """A request in progress. ``began`` is in seconds since the epoch. ``client`` is the client's address and port."""

    id: str
    began: float
    client: str
    path: str
    method: str


@dataclass(slots=True)
class CoreRequest(Request):
    """For the server's own engines. ``root`` is the whole store, in the same transaction as ``storage``. ``acl_path``
    is the path of the request relative to the namespace of its token."""

    incoming: Incoming = None  # type: ignore[assignment]
    tenant: Tenant = None  # type: ignore[assignment]  # set by the pipeline wherever there is one
    mount: Mount = None  # type: ignore[assignment]
    root: View = None  # type: ignore[assignment]
    token: TokenEntry | None = None
    acl: ACL | None = None
    acl_path: str = ""
    path_names: tuple[PathName, ...] = ()  # where the path has names with several spellings
    decision: Decision | None = None  # of the policies; None if the path needs no token
    after_commit: list[AfterCommit] = None  # type: ignore[assignment]  # of requests that write
    intents: list[str] | None = None  # ids of the handler's intents, if it has external effects

    @property
    def may_redirect(self) -> bool:
        # A token that is not valid here may be valid in another namespace or from another address. A wrapped response
        # goes to the client that unwraps it, which may send a token.
        return not (self.incoming.token or self.incoming.wrap_ttl)

    @property
    def client_disconnected(self) -> bool:
        return self.incoming.connection is not None and self.incoming.connection.disconnected

    def on_commit(self, callback: Callable[[], object]) -> None:
        """Call ``callback`` when the request is committed, if it writes."""
        on_commit(self.root, callback)

    async def intend(self, kind: str, details: Mapping[str, Any]) -> None:
        if self.intents is None:
            raise TypeError(f"the route of {self.op} {self.path!r} is not marked as external and writing")
        intents = self.tenant.intents
        intent = await intents.note(self.mount, self.mount.point + self.path, kind, details, self.intents)
        intents.settle(self.root, intent)

    def notify(self, event_type: str, describe: Callable[[], Mapping[str, str]] = dict) -> None:
        tenant = self.tenant
        tell = partial(tenant.namespaces.events.happened, tenant.namespace.path, self.mount, self.path, event_type)
        self.on_commit(partial(tell, describe))

    async def once(self, work: Callable[[], Awaitable[T]]) -> T:
        if self.incoming.outcome.result is None:
            self.incoming.outcome.result = (await work(),)
        result: T = self.incoming.outcome.result[0]
        return result

    @property
    def caller(self) -> TokenEntry:
        assert self.token is not None
        return self.token

    @property
    def permissions(self) -> ACL:
        assert self.acl is not None
        return self.acl


_PATTERN = "xxxxxxxx-xxxx-4xxx-axxx-xxxxxxxxxxxx "  # x is a random digit, and the space separates the ids
_AT_ONCE = 256
_unused_ids: list[str] = []


def new_request_id() -> str:
    """A random UUID (RFC 9562, version 4). Many are made at once, because each call to the system lets other threads
    take the interpreter."""
    if not _unused_ids:
        digits = bytearray(os.urandom(len(_PATTERN) * _AT_ONCE // 2).hex(), "ascii")
        for place, character in enumerate(_PATTERN):
            if character != "x":
                digits[place :: len(_PATTERN)] = character.encode() * _AT_ONCE
        _unused_ids.extend(digits.decode().split())
    return _unused_ids.pop()
