"""The messages between the core and the handlers of engines: Request, Response, Auth, Lease."""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import field
from typing import Any, Final, Protocol, override

from ..common.records import record_class
from .storage import View

type Handler = Callable[[Request, Any], Awaitable[Any]]


class _Empty(dict[str, Any]):
    """A mapping that always stays empty, to be shared as the default value of fields."""

    __hash__ = object.__hash__  # type: ignore[assignment]  # dataclasses take no default without one

    @override
    def __setitem__(self, key: str, value: Any) -> None:
        raise TypeError("this default mapping is shared and read-only: assign a new dict to the field instead")


NOTHING: Mapping[str, Any] = _Empty()


AS_SENT: Final = frozenset({"application/jose+json", "application/ocsp-request"})
"""Content types of bodies that do not contain parameters, but a message of a protocol that the engine implements
itself."""

JSON_LINES: Final = "application/x-ndjson"
"""Content type of a ``stream`` whose pieces are lines of JSON. Clients can also receive these over a WebSocket."""

NOT_ASKED: Final = object()
"""The value of ``existing`` if the route has no ``exists`` method, or it was not called."""


class Caller(Protocol):
    """A client on whose behalf an engine makes subrequests, for example to move or copy secrets.

    Subrequests go through the same pipeline as external requests. All paths are relative to the mount.
    """

    async def send(
        self,
        op: str,
        path: str,
        data: Mapping[str, Any] = NOTHING,
        handler: Handler | None = None,
        *,
        large: bool = False,
    ) -> Response:
        """Make a subrequest. If it is allowed, ``handler`` runs instead of the route's. See ``Request`` for ``large``.

        Raises PermissionDenied, or whatever the handler raises.
        """

    def may(self, op: str, path: str, data: Mapping[str, Any] = NOTHING) -> bool:
        """Return whether the policies allow a request, without making it."""

    def needs_grant_after(self, time: float, op: str, path: str) -> bool:
        """Return whether only KV grants that were created after ``time`` give the capability ``op`` on a path."""
        return False


class Client(Protocol):
    """The client that makes the request: the properties of its token that an engine may see."""

    @property
    def accessor(self) -> str: ...
    @property
    def display_name(self) -> str: ...
    @property
    def entity_id(self) -> str: ...
    @property
    def client_id(self) -> str:
        """The entity id. Tokens without an entity share one if they have the same policies and namespace."""

    @property
    def policies(self) -> tuple[str, ...]: ...
    @property
    def meta(self) -> Mapping[str, str]: ...
    @property
    def cubbyhole(self) -> str:
        """Name of the token's private storage; empty for a batch token, which has none."""


class SecretText(str):
    """A secret in a response field that is usually public. It is hashed despite ``audit_non_hmac_response_keys``."""

    __slots__ = ()


class Advice(str):
    """A warning that only a client that has asked for advice receives, because it would turn Vault's 204 into 200."""

    __slots__ = ()


@record_class(frozen=True, slots=True)
class Trial:
    """A cheap test of saved settings, which has no effect on the other system beyond a login.

    ``subject`` names the test, such as "connecting to url". ``attempt`` raises CaveauError with the reason for a
    failure, which must contain no secret. ``addresses`` are the URLs that it contacts, with "" for a cloud's default.
    """

    subject: str
    attempt: Callable[[], Awaitable[object]]
    addresses: Sequence[str]


@record_class(slots=True)
class Request:
    """One operation on one path of a mount."""

    op: str  # create, read, update, patch, delete, list, scan (help and login are not operations here)
    path: str  # relative to the mount
    storage: View
    data: Mapping[str, Any] = NOTHING  # JSON body or query arguments
    id: str = ""
    mount_point: str = ""
    client: Client | None = None
    headers: Mapping[str, str] = NOTHING  # the headers that the mount passes through, in lower case
    remote_address: str = ""
    # The TLS client's unverified chain in DER: its own certificate, whose key it holds, then the CAs that it sent.
    peer_certificates: tuple[bytes, ...] = ()
    body: bytes = b""  # unchanged, if its type is in AS_SENT; ``data`` is then empty
    existing: Any = NOT_ASKED  # the result of the route's ``exists`` method
    large: bool = False  # whether ``data`` is so large that it must be processed incrementally

    @property
    def peer_certificate(self) -> bytes | None:
        """The TLS client's leaf certificate. This is kept for plugins that predate ``peer_certificates``."""
        return self.peer_certificates[0] if self.peer_certificates else None

    @property
    def may_redirect(self) -> bool:
        """Whether a redirect is safe. Vault's clients send their token again when they follow one."""
        return self.client is None

    @property
    def client_disconnected(self) -> bool:
        """Whether the client has closed its connection and is no longer waiting for the response."""
        return False

    def reserve_memory(self, size: int) -> Awaitable[None] | None:
        """Reserve memory for a large response of about ``size`` bytes, before a read builds it.

        Unless the result is None, the handler must drop what it has loaded and await it. That raises CaveauError if no
        memory becomes available, or the client has lost access in the meantime.
        """
        return None

    async def intend(self, kind: str, details: Mapping[str, Any]) -> None:
        """Record an intent: what the handler of an ``external`` route is about to create or change outside the store.

        The intent is durable when this method returns, and is deleted in the request's transaction. If that does not
        commit, the ``@recover`` method of ``kind`` is called with the intent. Without one, the ``@revoke`` method is
        called with a lease that has ``details`` as ``internal``. ``details`` must be JSON-serializable, and is stored
        encrypted. Raises TypeError if the route is not ``external`` or the engine has neither method, and Unavailable
        or StoreError if the intent cannot be stored.

        No intent is recorded without a server, as in an engine's unit tests, or in ``@renew``, ``@revoke`` and
        ``@recover`` methods, which are retried until they succeed.
        """

    def notify(self, event_type: str, describe: Callable[[], Mapping[str, str]] = dict) -> None:
        """Send an event, such as ``kv-v2/data-write``, to its subscribers when the request is committed.

        ``describe`` returns its metadata, and is only called if there are subscribers. If the changed data is read at
        another path of the mount than that of the request, ``data_path`` is that path. A subscriber gets the event if
        its policies allow this for the path. If nothing was changed, ``modified`` is ``false``.
        """

    def authorize_parameter(self, name: str, value: str | list[str], source: str = "") -> None:
        """Apply the policy's parameter constraints to a value that takes effect as ``name``, but was not sent as that.

        ``source`` is the parameter from which the handler took it, or "" for a default. Raises PermissionDenied.
        """

    def policy_mentions(self, name: str) -> bool:
        """Return whether the rule that has allowed the request requires, allows or denies the parameter by its name."""
        return False

    def authorize_spelling(self, name: str, values: list[str]) -> None:
        """Raise PermissionDenied if the policy denies one of ``values``, to which the handler has converted ``name``.

        Allowed values do not apply, because a rule lists them in the form that its clients send.
        """

    def try_setting(self, trial: Trial) -> None:
        """If the client has asked for advice, run ``trial`` after the commit, and add a warning if it fails."""

    def subrequests(self) -> Caller:
        """Return a ``Caller`` for subrequests to other paths of the mount, on behalf of the same client.

        A route must use it to read or change data at those paths. Raises TypeError if there is no server, as in an
        engine's unit tests.
        """
        raise TypeError("only a server can make subrequests")

    async def once[T](self, work: Callable[[], Awaitable[T]]) -> T:
        """Return the result of ``work``, which is not repeated if the handler is retried after a conflict.

        Use it for a call to another server that is not idempotent, such as verifying a one-time password. A handler can
        make only one such call.
        """
        return await work()


@record_class(slots=True)
class Lease:
    """A secret with a limited lifetime. Times are in seconds; 0 means the mount's default.

    A route that returns a lease must be marked ``writes``. If it has created something outside the store, it must also
    be marked ``external``; if the response then cannot be stored, the secret is revoked immediately. The core sets
    ``id`` and ``issue_time``.
    """

    kind: str  # selects the engine's ``@renew`` and ``@revoke`` methods
    ttl: int = 0
    max_ttl: int = 0
    renewable: bool = True
    internal: Mapping[str, Any] = field(default_factory=dict)  # JSON data for those methods, stored encrypted
    id: str = ""
    issue_time: float = 0.0  # seconds since the epoch; 0: not issued yet
    # set by a ``@renew`` method: the client receives its data and warnings. It is not stored
    renewal_response: Response | None = None
    # set for a ``@revoke`` method if the user or machine has lost its access, which implies ``is_revoked``
    is_holder_revoked: bool = False
    # set for a ``@revoke`` method if the lease or its token was revoked on request, and did not merely expire
    is_revoked: bool = False


@record_class(frozen=True, slots=True)
class Intent:
    """A write-ahead record of work outside the store. It is recovered if its request does not commit."""

    kind: str
    details: Mapping[str, Any]
    id: str = ""
    time: float = 0.0  # when it was recorded, in seconds since the epoch


PROFILE_OPTION = "use_provider_profile"
"""The option of an auth mount that, if it is "true", gives new entities the name and address from their first login."""


@record_class(slots=True)
class Auth:
    """The result of a login, from which the core creates a token. Times are in seconds; 0 means the default."""

    policies: list[str]
    display_name: str = ""
    meta: Mapping[str, str] = field(default_factory=dict)
    ttl: int = 0
    max_ttl: int = 0
    explicit_max_ttl: int = 0
    period: int = 0
    renewable: bool = True
    num_uses: int = 0
    orphan: bool = True
    bound_cidrs: list[str] = field(default_factory=list)
    token_type: str = "default"
    no_default_policy: bool = False
    alias_name: str = ""
    alias_meta: Mapping[str, str] = field(default_factory=dict)
    new_alias_custom: Mapping[str, str] = field(default_factory=dict)  # custom metadata if the login creates the alias
    group_aliases: list[str] | None = None  # the user's groups; None: the method has no groups
    internal: Mapping[str, Any] = field(default_factory=dict)
    issue_time: float = 0  # set for a renewal: when the token was created, in seconds since the epoch
    # If an earlier request has verified the user: when. Revoking the user's sessions since then denies the login.
    verified_time: float = 0
    # The user's name at the provider, and an address that it vouches for. See ``PROFILE_OPTION``.
    profile_name: str = ""
    profile_email: str = ""


@record_class(slots=True)
class WrapInfo:
    """A stored response that can be fetched once."""

    token: str
    accessor: str
    ttl: int  # seconds
    creation_time: float  # seconds since the epoch
    creation_path: str
    wrapped_accessor: str = ""
    approval_required: bool = False  # The token stands for a request that a control group holds, not for a response.


@record_class(slots=True)
class Response:
    """The response of a handler, which may also return None (204) or a mapping (the ``data`` of a 200 response)."""

    data: Any = None  # a mapping, or an orjson.Fragment of one
    auth: Any = None  # Auth from a login; the core replaces it with the wire form
    lease: Lease | None = None
    lease_duration: int = 0  # without a lease: how often to refresh the secret (KV v1)
    warnings: Sequence[str] = ()
    status: int = 0  # 0: 200, or 204 without content
    headers: Mapping[str, str] = NOTHING
    body: bytes | None = None  # sent without the envelope
    content_type: str = "application/json"
    accessor: str = ""  # accessor of the secret in ``data``, returned next to a token that wraps it
    bare: bool = False  # send ``data`` itself, without the envelope
    flat: bool = False  # repeat the keys of ``data`` next to the envelope, as old sys endpoints do
    wrap_info: WrapInfo | None = None
    lease_id: str = ""
    renewable: bool = False
    mount_type: str = ""
    wrap_ttl: int = 0  # seconds; the engine wants the response to be wrapped, even if the client did not ask for it
    stream: AsyncIterator[bytes] | None = None  # sent in pieces instead of a body; an empty piece only shows progress
    # An error cannot be wrapped. If wrapping was requested, its data is withheld unless this is set.
    has_no_secret: bool = False


def tidying(begun: bool) -> Response:
    """Build the response to a request for a background tidy. ``begun`` is False if one was already in progress."""
    if not begun:
        return Response(warnings=["Tidy operation already in progress."])
    return Response(
        status=202,
        warnings=[
            "Tidy operation successfully started. Any information from the operation will be printed to "
            "the server's logs."
        ],
    )


def with_warning(result: Response | Mapping[str, Any] | None, warning: str) -> Response:
    """Return the result of a handler as a response with an additional warning."""
    response = result if isinstance(result, Response) else Response(data=result)
    response.warnings = [*response.warnings, warning]
    return response
