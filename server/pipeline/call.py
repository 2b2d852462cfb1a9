"""The state of a routed request, which the steps of the pipeline share."""

# ruff: noqa: SLF001 - the pipeline fills in the private fields of a request

from collections.abc import Awaitable, Callable, Mapping
from enum import Enum, auto
from functools import partial
from typing import Any, Final, Protocol, override

from ...common.errors import PermissionDenied, Sealed
from ...common.records import record_class
from ...framework import Lease, Response, View
from ...framework.messages import Caller
from ...framework.routes import Route
from ...storage.transactions.prefix import PrefixView
from ..access.approvals.control_group import NeedsApproval
from ..access.requests.request import AfterCommit, CoreRequest, LogicalRequest
from ..access.requests.subrequests import Subrequests
from ..access.tokens.tokens import TokenEntry
from ..mounts.canonical import ResolvedPath
from ..mounts.mounts import Mount
from ..mounts.path_names import PathName
from ..mounts.route_groups import GroupedEngine, own_storage
from ..namespaces.tenant import Tenant
from .authorization import authorize, authorize_derived_parameter, authorize_spelling, policy_mentions
from .passthrough import passthrough_headers

WRITES: Final = frozenset({"create", "update", "patch"})
_MUTATING_OPS: Final = WRITES | {"delete"}


class Restart(Enum):
    """Returned instead of a response if the request has done nothing yet, and must run again after a preparation."""

    COUNT_TOKEN_USE = auto()


@record_class(slots=True)
class _RoutedRequest(CoreRequest):
    """A request that came through the pipeline, so that its handler can use subrequests, intents and events."""

    _tenant: Tenant = None  # type: ignore[assignment]

    @override
    def subrequests(self) -> Caller:
        """Return a ``Caller`` that makes subrequests within this request's mount."""
        return Subrequests(self, self.mount.point)

    @override
    def authorize_parameter(self, name: str, value: str | list[str], source: str = "") -> None:
        authorize_derived_parameter(self, name, value, source)

    @override
    def policy_mentions(self, name: str) -> bool:
        return policy_mentions(self, name)

    @override
    def authorize_spelling(self, name: str, values: list[str]) -> None:
        authorize_spelling(self, name, values)

    @override
    async def authorize_again(self) -> None:
        tenant, request = self._tenant, self.logical_request
        if not tenant.namespaces.in_service:  # its cached tokens and policies no longer follow the store
            raise Sealed
        token = await tenant.tokens.lookup(tenant.store, request.token, is_counted=bool(self.caller.num_uses))
        if token is None:
            raise PermissionDenied("the token is no longer valid")
        self.acl = await tenant.acl(token)
        try:
            authorize(self, self.mount.engine.match(request.op, self.path)[0])
        except NeedsApproval:
            raise PermissionDenied("the request now requires approval") from None

    @override
    async def intend(self, kind: str, details: Mapping[str, Any]) -> None:
        """Record an intent for work in an external system, which is deleted when this request commits."""
        if self.intents is None:
            raise TypeError(
                f"the route of {self.op} {self.path!r} cannot record an intent: it must be declared as an external "
                "route that writes to storage"
            )
        intents = self._tenant.intents
        intent = await intents.record(self.mount, self.mount.point + self.path, kind, details, self.intents)
        intents.settle(self._root, intent)

    @override
    def notify(self, event_type: str, describe: Callable[[], Mapping[str, str]] = dict) -> None:
        """Publish an event for this request's path after the commit."""
        tenant = self._tenant
        publish = partial(tenant.namespaces.events.publish, tenant.namespace.path, self.mount, self.path, event_type)
        self.on_commit(partial(publish, describe))


@record_class(slots=True)
class Call:
    """A request with its namespace and its route. ``path`` is relative to the mount."""

    request: LogicalRequest
    tenant: Tenant
    mount: Mount
    path: str
    route: Route
    captures: Mapping[str, str]
    needs_token: bool
    names: tuple[PathName, ...] = ()
    token: TokenEntry | None = None  # a token with a use limit, once this use has been counted
    # The lease for what the engine created in an external system. It is revoked if the commit fails.
    external_lease: Lease | None = None
    intents: list[str] | None = None  # IDs of intents, for handlers with external effects
    has_reached_engine: bool = False

    @property
    def has_external_effects(self) -> bool:
        """Whether the request may change something outside its transaction: another system or the running server."""
        return self.route.external or (self.route.op in _MUTATING_OPS and self.mount.point == "sys/")

    def changes_state(self, op: str) -> bool:
        """Return whether the handler may change something even without a transaction of the pipeline.

        It may create what the existence check did not find, as ``transit/encrypt`` does, or start work on the active
        node, such as a tidy operation.
        """
        return self.has_external_effects or op == "create" or (op in _MUTATING_OPS and self.route.node == "active")

    @property
    def verifies_credentials(self) -> bool:
        """Whether the result can prove a login. A handler that has replaced the route's proves nothing."""
        parent = self.request.parent
        return parent is None or parent.handler is None or parent.passkey_verified

    @property
    def supports_wrapping(self) -> bool:
        """Whether the response can be wrapped. A sealed server cannot wrap, so its unauthenticated routes never do."""
        return self.needs_token or not self.route.sealed

    def engine_request(self, view: View, after_commit: list[AfterCommit] | None = None) -> CoreRequest:
        """Build the request that the engine receives. ``view`` is the whole store, or the transaction."""
        request, mount, tenant = self.request, self.mount, self.tenant
        is_outside_kernel = isinstance(mount.engine, GroupedEngine) and not mount.engine.entry_of(self.route).in_kernel
        storage = own_storage(mount, self.route, view) if is_outside_kernel else PrefixView(view, mount.prefix)
        req = _RoutedRequest(request.op, self.path, storage, request.data, request.id, mount.point)
        req.logical_request, req.mount, req._root, req._is_outside_kernel = request, mount, view, is_outside_kernel
        req._tenant, req._routing, req._handle_subrequest = tenant, tenant.routing, tenant.hooks.handle_subrequest
        req.remote_address, req.peer_certificates = request.remote_address, request.peer_certificates
        req.body, req.large, req.path_names = request.body, request.large, self.names
        if after_commit is not None:
            req.after_commit = after_commit
            req.intents = self.intents
        if header_names := mount.entry.config.passthrough_request_headers:
            req.headers = passthrough_headers(request, header_names, needs_token=self.needs_token)
        return req


def new_call(tenant: Tenant, request: LogicalRequest, resolved: ResolvedPath) -> Call:
    """Create the Call for a request whose route was found."""
    mount, route = resolved.mount, resolved.route
    assert mount is not None
    assert route is not None
    needs_token = mount.engine.needs_token(route)
    return Call(request, tenant, mount, resolved.relative, route, resolved.captures, needs_token, resolved.names)


class Execute(Protocol):
    """Steps 5 to 10 of the pipeline. The hooks that it adds to ``after_commit`` are called after the commit."""

    def __call__(
        self, view: View, call: Call, after_commit: list[AfterCommit] | None = None, *, handler_view: View | None = None
    ) -> Awaitable[Response | Restart]: ...
