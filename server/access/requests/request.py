"""Request types: as received by the pipeline, and as passed to the server's core engines."""

import os
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol, override

from ....common.errors import PermissionDenied, PreconditionFailed
from ....framework import Request, Response, View
from ....framework.messages import Handler, Trial
from ....framework.trials import wants_advice
from ....storage.transactions.transaction import on_commit
from ...mounts.mounts import Mount
from ...mounts.path_names import PathName
from ..tokens.tokens import TokenEntry

if TYPE_CHECKING:
    from ...mounts.layout import Namespace
    from ...telemetry.tracing import RequestSpan
    from ..namespaces.routing import Routing
    from ..policy import ACL, Decision, Factor

IF_NONE_MATCH: Final = "If-None-Match"
AfterCommit = Callable[[], Awaitable[object]]


class ClientConnection(Protocol):
    """The connection on which a request arrived. See ``http/connection.py``."""

    has_no_limit: bool

    @property
    def disconnected(self) -> bool: ...
    @property
    def remaining_seconds(self) -> float: ...
    def reserve_memory(self, owner: str, address: str, size: int) -> Awaitable[None] | None: ...


class AuditRecord(Protocol):
    """Collects what the audit log needs to know about a request, see ``audit/record.py``."""

    request: LogicalRequest
    token: TokenEntry | None
    decision: Decision | None
    response: Response | None
    issued_token: TokenEntry | None

    def set_routing(self, req: CoreRequest, decision: Decision | None) -> None:
        """Record the request's mount, token and policy decision."""

    def set_user(self, token: TokenEntry, decision: Decision) -> None:
        """Record a stand-in for the token of a user whom the handler has identified without one."""

    def begin_handler(self, req: CoreRequest, decision: Decision | None, *, changes: bool) -> bool:
        """Note that the handler is about to run. Return whether the request entry must be written first."""

    def write_and_wait(self) -> Awaitable[None]:
        """Write the audit entry, and wait until the devices have recorded it."""


@dataclass(frozen=True, slots=True)
class ParentRequest:
    """The context in which a subrequest runs.

    ``_root`` covers the whole store, and is the parent's transaction if the parent writes. ``after_commit`` is the
    parent's list of hooks. ``handler``, if set, is called instead of the route's. With ``stored_name``, the path names
    a stored secret, which is accessible even if its name is invalid.
    """

    _root: View
    after_commit: list[AfterCommit] | None
    handler: Handler | None
    stored_name: bool = False
    exempts_subrequests: bool = False  # see ``Outcome``
    passkey_verified: bool = False  # whether it is a login for which a passkey has replaced the password


@dataclass(slots=True)
class Outcome:
    """Mutable state that is collected while a request is handled."""

    audit: AuditRecord | None = None  # if there are audit devices
    span: RequestSpan | None = None  # if tracing is enabled
    response_headers: Mapping[str, str] | None = None  # for the response or error
    timed_as_login: bool = False  # selects the metric for its duration
    login_name: str = ""  # the name whose first factor a login listener has accepted, see ``login_networks.py``
    invalid_token: bool = False  # whether its token does not exist or is no longer valid
    authorized: bool = False  # whether its token's policies have allowed it, here or on the active node
    exempts_subrequests: bool = False  # whether rate limit quotas ignore its subrequests
    uses_revocation_quota: bool = False  # it exceeds a rate limit, and was admitted because it may remove access
    wrote: bool = False  # whether it may have changed stored data, even if it is a read
    issues_batch_token: bool = False  # such a request may work without a write
    result: tuple[Any] | None = None  # cached result of ``Request.once``
    trials: tuple[Trial, ...] = ()  # to run after the commit
    subrequest_count: int = 0  # number of subrequests made so far


@dataclass(frozen=True, slots=True)
class LogicalRequest:
    """A transport-independent request. ``op`` is read, update, patch, delete, list, scan, header (HEAD) or help.

    ``path`` is the decoded path after ``/v1/``, relative to ``namespace``, which is the value of the header: "" for the
    root, otherwise ending in a slash. ``Namespaces.select`` returns a copy for the namespace that the path is in.
    ``wrap_ttl`` is in seconds, or None without the header. ``peer`` is the other end of the connection, as its socket
    reports it. ``refused`` means that the body was not read, because the caller may not write there.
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
    parent: ParentRequest | None = None  # set for a subrequest
    gate: str = ""  # the path after /gate/, if it arrived there
    outcome: Outcome = field(default_factory=Outcome)
    original_path: str = ""  # as the client spelled it, if that is not canonical
    connection: ClientConnection | None = None  # if the request arrived over HTTP
    from_config: bool = False  # whether it is a request of an ``initialize`` block
    login_listener: bool = False  # whether it, or its parent, arrived at a login listener of any node

    @property
    def is_gate_check(self) -> bool:
        """Whether a proxy is checking a visitor. One page of an application can cause hundreds of these requests.

        A login listener has no gate. It denies and audits such a request, so the rate limits must apply to it.
        """
        return self.op == "read" and bool(self.gate) and not self.login_listener

    @property
    def is_authorized(self) -> bool:
        return self.outcome.authorized

    @property
    def only_creates(self) -> bool:
        """Whether the request must not replace an object. A subrequest has its parent's headers, but another object."""
        return IF_NONE_MATCH in self.headers and self.parent is None and self.op in ("update", "patch", "delete")

    @property
    def requested_path(self) -> str:
        """The path as the client spelled it. Clients compare it with the ``creation_path`` of a wrapping token."""
        return self.original_path or self.path

    def lift_time_limit(self) -> None:
        """Exempt the request from ``max_request_duration``, because it can no longer be stopped, and its response may
        have keys that exist nowhere else."""
        if self.connection is not None:
            self.connection.has_no_limit = True


class InFlightRequest(NamedTuple):
    """An in-flight request. ``began`` is in seconds since the epoch. ``client`` is the client's address and port."""

    id: str
    began: float
    client: str
    path: str
    method: str


@dataclass(slots=True)
class CoreRequest(Request):
    """The request that the server's core engines receive.

    ``acl_path`` is the request path relative to the namespace of its token. The private fields are for the kernel: see
    ``privileged.py``.
    """

    logical_request: LogicalRequest = None  # type: ignore[assignment]
    mount: Mount = None  # type: ignore[assignment]
    token: TokenEntry | None = None
    acl: ACL | None = None
    acl_path: str = ""
    path_names: tuple[PathName, ...] = ()  # where the path has names with several spellings
    decision: Decision | None = None  # of the policies; None if the path needs no token
    after_commit: list[AfterCommit] = None  # type: ignore[assignment]  # of requests that write
    intents: list[str] | None = None  # ids of the handler's intents, if it has external effects
    _is_outside_kernel: bool = False  # whether its handler is in a route group outside the kernel
    _root: View = None  # type: ignore[assignment]
    _routing: Routing = None  # type: ignore[assignment]
    _handle_subrequest: Callable[[LogicalRequest], Awaitable[Response]] = None  # type: ignore[assignment]

    @property
    def namespace(self) -> Namespace:
        return self._routing.namespace

    @property
    @override
    def may_redirect(self) -> bool:
        # A token that is not valid here may be valid in another namespace or from another address. A wrapped response
        # goes to the client that unwraps it, which may send a token.
        return not (self.logical_request.token or self.logical_request.wrap_ttl)

    @property
    @override
    def client_disconnected(self) -> bool:
        return self.logical_request.connection is not None and self.logical_request.connection.disconnected

    @override
    def reserve_memory(self, size: int) -> Awaitable[None] | None:
        request = self.logical_request
        token = None if self.acl is None else self.token  # a public path ignores the token and its policies
        # Only a read that the client can repeat may wait, because the wait can fail.
        is_single_use = request.parent or request.approved or request.wrap_ttl or (token and token.num_uses)
        if request.connection is None or request.op not in ("read", "list", "scan") or is_single_use:
            return None
        owner = "" if token is None else token.entity_id or token.key or token.parent or "batch"
        waiting = request.connection.reserve_memory(owner, request.remote_address, size)
        return waiting if waiting is None or token is None else self._authorize_after(waiting)

    async def _authorize_after(self, waiting: Awaitable[None]) -> None:
        """A client can make its own request wait, and must not get data that was written after it lost access."""
        await waiting
        await self.authorize_again()

    def forbid_replacement(self) -> None:
        """Report that the request's object exists. Raises PreconditionFailed if the request may only create it."""
        if self.logical_request.only_creates:
            raise PreconditionFailed("an object with this name already exists")

    def on_commit(self, callback: Callable[[], object]) -> None:
        """Call ``callback`` when the request is committed, if it writes."""
        on_commit(self._root, callback)

    @override
    def try_setting(self, trial: Trial) -> None:
        if wants_advice(self.logical_request.headers):
            self.logical_request.outcome.trials += (trial,)

    async def authorize_again(self) -> None:
        """Check the token, its entity and its policies as they are now, and update ``permissions``. Raises CaveauError.

        A request that can last indefinitely must call this immediately before it takes effect or sends new data.
        """
        raise PermissionDenied  # only the pipeline authorizes requests

    @override
    async def once[T](self, work: Callable[[], Awaitable[T]]) -> T:
        """Run ``work`` only once for this request, and reuse its result if the transaction is retried."""
        if self.logical_request.outcome.result is None:
            self.logical_request.outcome.result = (await work(),)
        result: T = self.logical_request.outcome.result[0]
        return result

    @property
    def caller(self) -> TokenEntry:
        """The entry of the caller's token. Use this only on routes that require authentication."""
        assert self.token is not None
        return self.token

    @property
    def permissions(self) -> ACL:
        """The ACL of the caller's token. Use this only on routes that require authentication."""
        assert self.acl is not None
        return self.acl


def new_request_id() -> str:
    """Return a random UUID (RFC 9562, version 4)."""
    digits = os.urandom(15).hex()
    return f"{digits[:8]}-{digits[8:12]}-4{digits[12:15]}-a{digits[15:18]}-{digits[18:]}"
