"""``sys/events/subscribe``: event notifications."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from ...framework import Field, Params, Response, read
from ...framework.errors import InvalidRequest
from ...framework.messages import JSON_LINES
from ...framework.wire import TRIMMED
from ..events.subscription import Subscription
from .base import SystemRoutes

if TYPE_CHECKING:
    from ..access.requests.request import CoreRequest
    from ..events.subscription import SubscriberScope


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


class EventRoutes(SystemRoutes):
    @read("events/subscribe/{event_type:path}", in_namespaces=True)
    async def subscribe(self, req: CoreRequest[SubscriberScope], p: Subscribe) -> Response:
        """Stream events until the client disconnects, as WebSocket messages or as JSON lines.

        To receive an event, the caller also needs the list and subscribe capabilities on its data_path, with its type
        in subscribe_event_types. Clients that read too slowly are disconnected.
        """
        if not p.event_type:
            raise InvalidRequest("did not specify eventType to subscribe to")
        return _event_stream(req, p.event_type, p)

    @read("events/subscribe/anomaly/{kind:path}", in_namespaces=True, node="this", hidden=True)
    async def subscribe_to_anomalies(self, req: CoreRequest[SubscriberScope], p: SubscribeToAnomalies) -> Response:
        """Stream the anomalies that this node detects."""
        return _event_stream(req, f"anomaly/{p.kind}", p)


def _event_stream(req: CoreRequest[SubscriberScope], event_type: str, p: SubscriptionOptions) -> Response:
    """Subscribe to an event type and return the streaming response. Raises InvalidRequest unless JSON is requested."""
    if not p.json:
        raise InvalidRequest("json must be true: this server only sends events as JSON")
    subscription = Subscription(req, event_type, p.namespaces, p.filter)
    return Response(stream=subscription.lines(), headers={"Content-Type": JSON_LINES})
