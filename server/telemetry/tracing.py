"""OpenTelemetry traces of requests, sent with OTLP over HTTP. Needs the packages of the extra ``otel``.

A request is a span, with child spans for the engine and the commit. Spans contain the mount, the route and the result.
They contain no actual paths, data or tokens, so that no secrets leave the server. With a ``traceparent`` header (W3C
Trace Context), the request becomes part of the client's trace.
"""

from collections.abc import Mapping
from time import perf_counter
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from ... import __version__
from ...common.clock import system_time_ns
from ...common.host.optional_packages import extra

if TYPE_CHECKING:
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.trace import Span

    from ...framework.routes import Route
    from ..config import ServerConfig
    from ..mounts.mounts import Mount

_EXPORT_TIMEOUT_SECONDS = 3  # shutdown waits for the last batch
_TRACES_PATH = "/v1/traces"  # OTLP specification, "OTLP/HTTP Request"


def tracing(config: ServerConfig) -> Tracing | None:
    """Set up the OTLP exporter, or return None if no ``otlp_endpoint`` is configured.

    Raises MissingExtra if the OpenTelemetry packages are not installed.
    """
    endpoint = config.telemetry.otlp_endpoint
    if not endpoint:
        return None
    with extra("otel", "otlp_endpoint"):
        from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
        from opentelemetry.sdk.resources import Resource
        from opentelemetry.sdk.trace import TracerProvider
        from opentelemetry.sdk.trace.export import BatchSpanProcessor
    provider = TracerProvider(resource=Resource.create({"service.name": "caveau", "service.version": __version__}))
    url = endpoint if urlsplit(endpoint).path.strip("/") else endpoint.rstrip("/") + _TRACES_PATH
    provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(endpoint=url, timeout=_EXPORT_TIMEOUT_SECONDS)))
    return Tracing(provider)


class Tracing:
    def __init__(self, provider: TracerProvider) -> None:
        from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

        self._provider = provider
        self._tracer = provider.get_tracer("caveau", __version__)
        self._propagator = TraceContextTextMapPropagator()

    def begin(self, request_id: str, operation: str, headers: Mapping[str, str]) -> RequestSpan:
        """Start the span of a request, continuing the client's trace if the headers have one."""
        from opentelemetry.trace import SpanKind

        carrier = {name: headers[name] for name in ("traceparent", "tracestate") if name in headers}
        context = self._propagator.extract(carrier)
        attributes = {"caveau.request_id": request_id, "caveau.operation": operation}
        span = self._tracer.start_span(operation, context, SpanKind.SERVER, attributes)
        return RequestSpan(self._tracer, span)

    def close(self) -> None:
        """Send the remaining spans. Blocks: do not call it on the event loop."""
        self._provider.shutdown()


class RequestSpan:
    """The span of one request. Its methods are called at the end of each step."""

    __slots__ = ("_last_step_at", "_span", "_tracer")

    def __init__(self, tracer: Any, span: Span) -> None:
        self._tracer = tracer
        self._span = span
        self._last_step_at = perf_counter()

    def handled(self, mount: Mount, route: Route, started_at: float) -> None:
        """Record that the engine has handled the request, starting at the ``perf_counter`` value ``started_at``."""
        self._span.update_name(f"{route.op} {mount.point}{route.template}")
        self._span.set_attribute("http.route", f"/v1/{mount.point}{route.template}")
        self._span.set_attribute("caveau.mount", mount.point)
        self._span.set_attribute("caveau.mount_type", mount.entry.type)
        self._add_child_span(f"engine {mount.entry.type}", started_at)

    def committed(self) -> None:
        """Add a child span for the commit, which began when the previous step ended."""
        self._add_child_span("commit", self._last_step_at)

    def end(self, error: BaseException | None) -> None:
        """End the span. Only the type of ``error`` is recorded, because its message can contain secrets."""
        from opentelemetry.trace import Status, StatusCode

        if error is not None:
            self._span.set_attribute("error.type", type(error).__name__)
            if getattr(error, "status", 500) >= 500:
                self._span.set_status(Status(StatusCode.ERROR))
        self._span.end()

    def _add_child_span(self, name: str, started_at: float) -> None:
        """Add a finished child span, from the ``perf_counter`` value ``started_at`` until now."""
        from opentelemetry.trace import set_span_in_context

        now, self._last_step_at = system_time_ns(), perf_counter()
        start = now - int((self._last_step_at - started_at) * 1e9)
        self._tracer.start_span(name, set_span_in_context(self._span), start_time=start).end(now)
