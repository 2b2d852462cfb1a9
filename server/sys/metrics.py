"""``sys/metrics`` and ``sys/in-flight-req``."""

from collections.abc import Callable
from typing import Annotated

from ...common.clock import rfc3339
from ...framework import Field, NoParams, Params, Response, read
from ...framework.metrics import Metrics
from ..access.requests.request import CoreRequest, InFlightRequest
from ..config.model import TelemetryConfig
from ..mounts.route_groups import RouteGroup


class MetricsFormat(Params):
    format: Annotated[str, Field("Output format: prometheus, or empty for JSON.")] = ""


class MetricsRoutes(RouteGroup):
    registry: Metrics
    in_flight_requests: Callable[[], list[InFlightRequest]]
    telemetry: Callable[[], TelemetryConfig]

    @read("metrics", node="this", setting="unauthenticated_metrics_access")
    async def metrics(self, req: CoreRequest, p: MetricsFormat) -> Response:
        """Show the metrics of this node.

        The JSON format covers the last interval of ten seconds. The Prometheus format covers the time since the
        server's start.
        """
        from ..telemetry.exposition import expose

        accept = req.headers.get("accept", "")
        exposition = await expose(self.registry, self.telemetry(), p.format, accept, self.clock.time())
        return Response(status=exposition.status, body=exposition.body, content_type=exposition.content_type)

    @read("in-flight-req", node="this", setting="unauthenticated_in_flight_requests_access")
    async def in_flight(self, req: CoreRequest, p: NoParams) -> Response:
        """Show the requests that this node is processing."""
        requests = {
            request.id: {
                "start_time": rfc3339(request.began),
                "client_remote_address": request.client,
                "request_path": request.path,
                "request_method": request.method,
                "client_id": "",
            }
            for request in self.in_flight_requests()
        }
        return Response(data=requests, bare=True)
