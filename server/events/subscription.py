"""Event subscriptions: selecting events, and checking which of them a token may receive."""

import asyncio
import logging
from collections import deque
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Final

from ...common.errors import CaveauError, InvalidRequest, NotFound
from ...common.formats.globs import matches
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.concurrency.tasks import wait_at_most
from ...framework.formats.filters import compile_filter
from ..access.namespaces.routing import Routing
from ..access.policy import ACL
from ..access.requests.request import CoreRequest, LogicalRequest
from ..access.tokens.entry import TokenEntry
from ..mounts.canonical import resolve_any
from ..mounts.path_names import PathName
from ..namespaces.events import Event
from ..namespaces.tenant import Tenant

_log = logging.getLogger("caveau.server.events")

_MAX_QUEUED_EVENTS: Final = 1000  # events; a client that is further behind is disconnected
_TOKEN_CHECK_INTERVAL_SECONDS: Final = 5.0  # interval between token checks while there are no events
_SELECTORS: Final[Mapping[str, str]] = {
    name: f"/{name}" for name in ("data_path", "event_type", "namespace", "operation", "source_plugin_mount")
}
_MAX_NAMESPACE_PATTERNS: Final = 100


class EventSelector:
    def __init__(self, base_namespace: str, types: Sequence[str], namespaces: Sequence[str], filter: str) -> None:
        """Compile a selector. Raises InvalidRequest if ``filter`` is invalid.

        ``base_namespace`` is the path of the client's namespace, which is always included. ``types`` and ``namespaces``
        are glob patterns, and the latter are relative to ``base_namespace``.
        """
        if len(namespaces) > _MAX_NAMESPACE_PATTERNS:
            raise InvalidRequest(
                f"namespaces has more than {_MAX_NAMESPACE_PATTERNS} patterns: use the wildcard * to match several "
                "namespaces"
            )
        self._base_namespace, self._types = base_namespace, types
        self._namespaces = [f"{base_namespace}{pattern}".strip("/") for pattern in ("", *namespaces)]
        self._predicate = compile_filter(filter, _SELECTORS, untrusted=True) if filter else None

    def is_candidate(self, event: Event) -> bool:
        """Return whether the event matches the type patterns, and is from the client's namespace or below it."""
        return matches(event.type, self._types) and event.namespace.startswith(self._base_namespace)

    def matches(self, event: Event) -> bool:
        """Return whether the event matches the namespace patterns and the filter expression.

        Authorize the event first. Otherwise any effect of a match, even its duration, lets a client guess hidden names.
        """
        is_included = matches(event.namespace.strip("/"), self._namespaces)
        return is_included and (self._predicate is None or self._predicate(event.fields))


async def path_names(tenant: Tenant, event: Event) -> Sequence[PathName]:
    """Return the names in an event's path that a policy rule can spell in several ways."""
    source = tenant.routing.tree.by_path(event.namespace)
    if source is None:
        return ()
    try:
        source_tenant = await tenant.open_tenant(source)
    except NotFound:  # it was deleted in the meantime, so nobody receives the event
        return ()
    return (await resolve_any(source_tenant.router, source_tenant.store, event.path)).names


class Recipient:
    """A token with its current ACL, subscribing to events in the namespace of ``routing``."""

    def __init__(self, routing: Routing, token: TokenEntry, acl: ACL) -> None:
        self._routing, self._token, self._acl = routing, token, acl

    @property
    def has_event_rule(self) -> bool:
        return self._acl.has_event_rule()

    def may_subscribe(self, request: LogicalRequest) -> bool:
        """Return whether the token may start the subscription that ``request`` describes."""
        path = self._routing.acl_path(self._token, request.path)
        decision = self._acl.allow("read", path, data=request.data, wrap_ttl=request.wrap_ttl)
        return decision.allowed and not (decision.control and decision.control.unsatisfied_factors(request.approved))

    def may_receive(self, event: Event, names: Sequence[PathName]) -> bool:
        """Return whether the token may receive an event, assuming that it may subscribe to the event type.

        ``names`` is the result of ``path_names``.
        """
        tree = self._routing.tree
        source = tree.by_path(event.namespace)
        if source is None or tree.locked_ancestor(source) is not None:
            return False
        path = (event.namespace + event.path).removeprefix(tree.of_token(self._token).path)
        return self._acl.may_subscribe(path, event.type, names=names, sudo=event.sudo)


class Subscription:
    """A client's event stream. Call ``offer`` for each new event, and iterate over ``lines`` for the permitted ones."""

    def __init__(self, tenant: Tenant, req: CoreRequest, type_: str, namespaces: Sequence[str], filter: str) -> None:
        """Create a subscription. Raises InvalidRequest if ``filter`` is invalid.

        ``type_`` and ``namespaces`` are glob patterns. The namespaces are relative to the request's namespace, which is
        always included.
        """
        self._tenant, self._req = tenant, req
        self._selector = EventSelector(tenant.namespace.path, (type_,), namespaces, filter)
        self._queue: deque[Event] = deque()
        self._wakeup = asyncio.Event()
        self._close_reason = ""  # empty while the subscription is open

    async def offer(self, event: Event) -> None:
        """Queue the event if the token may receive it and it is selected. Abort if the queue is full."""
        if not self._selector.is_candidate(event):
            return
        try:
            if not (await self._allows(event) and self._selector.matches(event)):
                return
        except CaveauError as error:
            self.abort("; ".join(error.messages))
            return
        if len(self._queue) >= _MAX_QUEUED_EVENTS:
            self.abort("the client reads too slowly")
        else:
            self._queue.append(event)
            self._wakeup.set()

    def abort(self, reason: str = "the server has stopped sending events") -> None:
        """Close the subscription and discard its queued events, which stops ``lines``. The first ``reason`` given is
        the one that is logged.
        """
        self._close_reason = self._close_reason or reason
        self._queue.clear()
        self._wakeup.set()

    async def lines(self) -> AsyncIterator[bytes]:
        """Yield events as JSON lines until the subscription is closed or the token loses its permission.

        Yields empty bytes when idle, and in place of queued events that the token may no longer receive.
        """
        subscriptions = self._tenant.namespaces.events.subscriptions
        subscriptions.add(self)
        yielder = CooperativeYield()
        try:
            while not self._close_reason:
                if not self._queue:
                    self._wakeup.clear()  # no other task can run between the check of ``_close_reason`` and this line
                    await wait_at_most(_TOKEN_CHECK_INTERVAL_SECONDS, self._wakeup)
                event = self._queue.popleft() if self._queue else None
                await self._req.authorize_again()
                yield event.text if event and await self._allows(event) else b""
                await yielder.maybe_yield()
        except CaveauError as error:
            self.abort("; ".join(error.messages))
        finally:
            subscriptions.discard(self)
            _log.info("event subscription closed: %s", self._close_reason or "the client has disconnected")

    async def _allows(self, event: Event) -> bool:
        """Return whether the token's current policies allow the event. Raises CaveauError if its entity is gone."""
        tenant, token = self._tenant, self._req.caller
        names = await path_names(tenant, event)
        return Recipient(tenant.routing, token, await tenant.acl(token)).may_receive(event, names)
