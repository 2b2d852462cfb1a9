"""Tracing: which spans a request creates, and that they contain no secrets."""

import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from caveau.common.errors import PermissionDenied
from caveau.common.host.optional_packages import MissingExtra
from caveau.server.config import ServerConfig, TelemetryConfig
from caveau.server.telemetry.tracing import Tracing, tracing
from caveau.tests.server.harness import Server
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import StatusCode

PARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"


def configured(endpoint):
    return ServerConfig(telemetry=TelemetryConfig(otlp_endpoint=endpoint))


@pytest.fixture
def collecting():
    """Return an in-memory span exporter and a tracer for it. This fixture is synchronous because creating them starts
    threads and reads files.
    """
    exporter, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    return exporter, Tracing(provider)


@pytest.fixture
async def traced(collecting):
    """Return a server with tracing enabled, and the exporter that receives its finished spans."""
    server = await Server().start(("kv-v2",))
    exporter, server.core.tracing = collecting
    return server, exporter


async def test_a_write_is_a_span_with_its_engine_and_its_commit(traced):
    server, exporter = traced
    await server.call("update", "kv-v2/data/a", {"data": {"x": 1}}, headers={"traceparent": PARENT})
    engine, commit, request = exporter.get_finished_spans()
    assert (engine.name, commit.name) == ("engine kv", "commit")
    assert request.name == "update kv-v2/data/{path:path}"
    assert request.attributes["http.route"] == "/v1/kv-v2/data/{path:path}"
    assert request.attributes["caveau.request_id"].startswith("request-")
    assert (engine.parent.span_id, commit.parent.span_id) == (request.context.span_id, request.context.span_id)
    assert f"{request.context.trace_id:032x}" == "4bf92f3577b34da6a3ce929d0e0e4736"
    assert f"{request.parent.span_id:016x}" == "00f067aa0ba902b7"
    assert request.start_time <= engine.start_time <= engine.end_time <= commit.end_time <= request.end_time


async def test_a_read_has_no_commit(traced):
    server, exporter = traced
    await server.call("update", "kv-v2/data/a", {"data": {"x": 1}})
    exporter.clear()
    await server.call("read", "kv-v2/data/a")
    assert [span.name for span in exporter.get_finished_spans()] == ["engine kv", "read kv-v2/data/{path:path}"]


async def test_denials_are_not_server_errors(traced):
    server, exporter = traced
    with pytest.raises(PermissionDenied):
        await server.call("read", "kv-v2/data/a", token="none")
    (span,) = exporter.get_finished_spans()
    assert span.attributes["error.type"] == "PermissionDenied"
    assert span.status.status_code is StatusCode.UNSET


async def test_spans_contain_no_secrets(traced):
    server, exporter = traced
    token = await server.token(["default"])
    await server.call("update", "kv-v2/data/hidden-name", {"data": {"password": "hidden-value"}})
    await server.call("update", "auth/token/lookup", {"token": token})
    await server.call("read", "kv-v2/data/hidden-name", headers={"tracestate": "x", "traceparent": "hidden-nonsense"})
    text = "".join(span.to_json() for span in exporter.get_finished_spans())
    assert "engine kv" in text
    for secret in ("hidden", server.root, token):
        assert secret not in text


async def test_without_tracing_nothing_is_made():
    server = await Server().start()
    assert server.core.tracing is None
    assert tracing(ServerConfig()) is None


def test_missing_packages_are_reported(monkeypatch):
    monkeypatch.setitem(sys.modules, "opentelemetry.exporter.otlp.proto.http.trace_exporter", None)
    with pytest.raises(MissingExtra, match=r"pip install 'opentelemetry-sdk>="):
        tracing(configured("http://127.0.0.1:4318"))


def test_spans_are_exported_to_a_collector():
    received = []

    class Collector(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            received.append((self.path, self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            """Suppress the request log."""

    with HTTPServer(("127.0.0.1", 0), Collector) as collector:
        threading.Thread(target=collector.handle_request, daemon=True).start()
        traces = tracing(configured(f"http://127.0.0.1:{collector.server_port}"))
        assert traces is not None
        traces._tracer.start_span("read kv/").end()
        traces.close()
    ((path, body),) = received
    assert path == "/v1/traces"
    assert b"caveau" in body
