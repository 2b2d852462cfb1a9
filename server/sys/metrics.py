"""``sys/metrics`` and ``sys/in-flight-req``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Protocol

from ...framework import Field, NoParams, Params, Response, read
from ...framework.clock import rfc3339
from ..requests.request import CoreRequest
from ..telemetry.exposition import expose
from .base import CommonDependencies, SystemRoutes

if TYPE_CHECKING:
    from ..requests.request import UnderWay


class MetricsFormat(Params):
    format: Annotated[str, Field("prometheus, or empty for JSON.")] = ""


class Dependencies(CommonDependencies, Protocol):
    def under_way(self) -> list[UnderWay]: ...


class MetricsRoutes(SystemRoutes):
    server: Dependencies

    @read("metrics", node="this", setting="unauthenticated_metrics_access")
    async def metrics(self, req: CoreRequest, p: MetricsFormat) -> Response:
        """Show the metrics of this node.

        The JSON format covers the last interval of ten seconds. The Prometheus format covers the time since the
        server's start.
        """
        accept = req.headers.get("accept", "")
        found = await expose(self.server.metrics, self.server.config.telemetry, p.format, accept, self.clock.time())
        return Response(status=found.status, body=found.body, content_type=found.content_type)

    @read("in-flight-req", node="this", setting="unauthenticated_in_flight_requests_access")
    async def in_flight(self, req: CoreRequest, p: NoParams) -> Response:
        """Show the requests that this node is processing."""
        found = {
            each.id: {
                "start_time": rfc3339(each.began),
                "client_remote_address": each.client,
                "request_path": each.path,
                "request_method": each.method,
                "client_id": "",
            }
            for each in self.server.under_way()
        }
        return Response(data=found, bare=True)
