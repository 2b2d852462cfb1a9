"""``sys/events/subscribe``: event notifications."""

from collections.abc import Callable, Sequence
from typing import Annotated

from ...common.errors import InvalidRequest
from ...framework import Field, Params, Response, read
from ...framework.messages import JSON_LINES
from ...framework.wire import TRIMMED
from ..access.requests.request import CoreRequest
from ..mounts.route_groups import RouteGroup
from .subscription import Subscription


class SubscriptionOptions(Params):
    filter: Annotated[str, Field('Filter expression that events must match, such as operation != "delete".')] = ""
    json: Annotated[bool, Field("Must be true. Events in the format of Protocol Buffers are not supported.")] = False
    namespaces: Annotated[tuple[str, ...], Field(
        "Child namespaces whose events to include, relative to the request's namespace. Supports the * "
        "wildcard."
    )] = ()  # fmt: skip


class Subscribe(SubscriptionOptions):
    event_type: Annotated[str, Field("Event type, such as kv-v2/data-write. Supports the * wildcard.", TRIMMED)]


class SubscribeToAnomalies(SubscriptionOptions):
    kind: Annotated[str, Field("Kind of anomaly. Supports the * wildcard.")]


class EventRoutes(RouteGroup):
    new_subscription: Callable[[CoreRequest, str, Sequence[str], str], Subscription]

    @read("events/subscribe/{event_type:path}", in_namespaces=True)
    async def subscribe(self, req: CoreRequest, p: Subscribe) -> Response:
        """Stream events until the client disconnects, as WebSocket messages or as JSON lines.

        To receive an event, the caller also needs the list and subscribe capabilities on its data_path, with its type
        in subscribe_event_types. Clients that read too slowly are disconnected.
        """
        if not p.event_type:
            raise InvalidRequest("did not specify eventType to subscribe to")
        return self._event_stream(req, p.event_type, p)

    @read("events/subscribe/anomaly/{kind:path}", in_namespaces=True, node="this", hidden=True, not_in_vault=True)
    async def subscribe_to_anomalies(self, req: CoreRequest, p: SubscribeToAnomalies) -> Response:
        """Stream the anomalies that this node detects."""
        return self._event_stream(req, f"anomaly/{p.kind}", p)

    def _event_stream(self, req: CoreRequest, event_type: str, p: SubscriptionOptions) -> Response:
        """Return the streaming response for an event type. Raises InvalidRequest unless JSON is requested."""
        if not p.json:
            raise InvalidRequest("json must be true: this server only sends events as JSON")
        subscription = self.new_subscription(req, event_type, p.namespaces, p.filter)
        return Response(stream=subscription.lines(), headers={"Content-Type": JSON_LINES})
