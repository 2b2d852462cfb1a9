"""Translates between HTTP and the core. Only this package handles methods, headers, bodies and status codes."""

import asyncio
import contextlib
import logging
import math
from codecs import BOM_UTF8
from collections.abc import AsyncIterator, Awaitable, Mapping
from dataclasses import fields, replace
from functools import partial
from typing import Any
from urllib.parse import unquote

from ....common.errors import (
    CaveauError,
    InvalidRequest,
    NotFound,
    PermissionDenied,
    PreconditionFailed,
    UnsupportedMediaType,
    UnsupportedOperation,
    forget_traceback,
)
from ....framework import Response
from ....framework.formats import jsonpieces
from ....framework.formats.jsonlimits import LimitExceeded, Limits, Reader
from ....framework.leniency import vault_would_reject
from ....framework.messages import AS_SENT, NOTHING
from ....framework.metrics import Counter
from ....framework.toolkit.large_responses import SMALL_RESPONSE_BYTES
from ....framework.vault_types import check_json
from ...access.requests.request import LogicalRequest, new_request_id
from ...config import ListenerConfig
from ...config.public_address import UI_PATH
from .. import response_memory
from ..forwarded import client_address, client_certificates
from ..http_request import HttpRequest, Target
from ..request_headers import RequestHeaders
from ..response import HttpResponse, build_error_response, redact_fields, redact_json, redacted_fields
from . import gate
from .backend import Backend
from .bodies import BodyReader, BodyRejected
from .cross_origin import check_origin
from .parsing import OPERATIONS, form_as_query, parse_api_path, parse_form, parse_query, pop_read_operation
from .rendering import allowed_methods, redirect, render, render_error, render_timeout

_log = logging.getLogger("caveau.server.edge")

RESPONSE_STATUS_METRIC = "core.response_status_code"
"""The name of the counter of responses by status."""
_METHODS_WITH_BODY = frozenset({"POST", "PUT", "PATCH"})
_FORM = "application/x-www-form-urlencoded"
_MERGE_PATCH = "application/merge-patch+json"
_METRICS_ONLY_PATHS = frozenset({"sys/health", "sys/metrics"})
_SENDER_HEADERS = ("X-Vault-Token", "Authorization", "X-Vault-Namespace")
_SNAPSHOT_PARAMS = ("read_snapshot_id", "recover_snapshot_id")


class Edge:
    """Converts the HTTP requests of a listener to requests for the core, and responses to HTTP."""

    def __init__(self, core: Backend, listener: ListenerConfig, *, between_nodes: bool = False) -> None:
        """``between_nodes`` is true if requests come from another node of the cluster."""
        self._core = core
        self._between_nodes = between_nodes
        self._listener = listener
        self._bodies = BodyReader(listener, core.bodies, core.role, lambda: core.pipeline)
        limits = Limits(**{limit_field.name: getattr(listener, limit_field.name) for limit_field in fields(Limits)})
        self._max_token_bytes = listener.max_token_header_size if listener.max_token_header_size > 0 else math.inf
        self._reader, self._max_form_bytes = Reader(limits), limits.max_json_string_value_length
        self._serves_ui = core.config.ui and listener.role != "metrics_only"
        self._has_restrictions = (
            listener.role == "metrics_only" or listener.disallow_metrics or listener.require_request_header
        )
        self._metrics_path = listener.metrics_path if listener.role == "metrics_only" else ""
        routes = core.sealed_api.routes
        configured_routes = [route for route in routes if route.setting and getattr(listener, route.setting)]
        self._disabled_paths = frozenset(
            f"sys/{route.template}" for route in configured_routes if route.setting.startswith("disable_")
        )
        self._unauthenticated_routes = [
            route for route in configured_routes if route.setting.startswith("unauthenticated_")
        ]
        self._streamed_paths = frozenset(f"sys/{route.template}" for route in routes if route.streams)
        self._delete_with_body_paths = frozenset(
            f"sys/{route.template}" for route in routes if route.op == "delete" and route.params.specs
        )
        self._redacted = redacted_fields(listener)
        self.counts_responses = False  # false for other processes and nodes, which count their own responses
        self._status_counters: dict[int, Counter] = {}  # by status

    async def handle(self, request: HttpRequest, request_id: str = "") -> HttpResponse:
        """Handle an HTTP request and return its response. Errors are returned as responses, never raised."""
        request_id = request_id or new_request_id()
        request.protocol.request_id, request.budgets = request_id, self._core.bodies
        if request.raw_path.startswith(gate.PREFIX):
            return await self._handle_gate(request, request_id)
        cors: dict[str, str] = {}
        logical_request: LogicalRequest | None = None
        try:
            cached_head = request.cached_head
            # A node checks the origin before it forwards a request, while the Host header is still the client's.
            if (origin := request.headers.get("Origin")) and not self._between_nodes:
                await self._core.role.catch_up()  # other processes can change these settings
                cors, preflight = await check_origin(self._core, request, origin)
                if preflight:
                    return HttpResponse(200, headers=cors)
            try:
                if cached_head is None or cached_head.target is None:
                    target = await self._resolve_target(request)
                    if isinstance(target, HttpResponse):
                        return target
                    if cached_head is not None:
                        cached_head.target = target
                else:
                    target = cached_head.target
                options = (cached_head and cached_head.headers.parsed) or self._parse_headers(request)
            except InvalidRequest as error:
                await self._audit_invalid_head(request, request_id, str(error))
                raise
            if request.method == "GET" and not request.inline_body and request.content.at_eof():
                logical_request = self._build_request(request, target, options, request_id, target.query)
            else:
                logical_request = await self._build_request_with_body(request, target, options, request_id)
            response = await self._dispatch(request, logical_request)
            if self._redacted and self._is_status_request(logical_request):
                self._redact(response)
            http_response = render(response, request_id, request)
            if len(http_response.body) > SMALL_RESPONSE_BYTES and request.protocol.transport is not None:
                del response  # its data is as large as the body
                http_response = await response_memory.hold(request, logical_request, http_response)
        except asyncio.CancelledError:
            if not (seconds := request.protocol.exceeded_timeout):
                raise
            http_response = render_timeout(seconds)
        except Exception as error:
            http_response = self._render_exception(error, request, request_id, maybe_ui=logical_request is None)
            forget_traceback(error)
        finally:
            if request.reservation is not None:
                request.reservation.release()
        if cors:
            http_response.headers.update(cors)
        if logical_request is not None and logical_request.outcome.response_headers is not None:
            http_response.headers.update(logical_request.outcome.response_headers)
        if logical_request is not None and logical_request.namespace:
            namespace_header = request.headers.get("X-Vault-Namespace", "")
            if namespace_header and namespace_header.isprintable():
                http_response.headers["X-Vault-Namespace"] = namespace_header
        if self._listener.custom_response_headers:
            http_response.headers.update(self._listener.response_headers(http_response.status))
        if self.counts_responses:
            self._count(http_response.status)
        return http_response

    async def _handle_gate(self, request: HttpRequest, request_id: str) -> HttpResponse:
        """Handle a reverse proxy's check of a visitor. See ``gate.py`` for why it shares so little with the API."""
        try:
            target, options, path = gate.parse(request)
            self._check_restrictions(target.path, request.headers)
            self._core.check_available(target.op, target.path)
            await self._bodies.discard(request)
            logical_request = self._build_request(request, target, options, request_id, NOTHING, path)
            response = await self._core.dispatch(request, logical_request)
            gate.check_decision(response)
            http_response = render(response, request_id)
        except asyncio.CancelledError:
            if not (seconds := request.protocol.exceeded_timeout):
                raise
            http_response = render_timeout(seconds)
        except Exception as error:
            http_response = self._render_exception(error, request, request_id, maybe_ui=False)
            forget_traceback(error)
        finally:
            if request.reservation is not None:
                request.reservation.release()
        gate.finish(http_response, request)
        if self.counts_responses:
            self._count(http_response.status)
        return http_response

    def _count(self, status: int) -> None:
        (self._status_counters.get(status) or self._create_status_counter(status)).value += 1

    def _create_status_counter(self, status: int) -> Counter:
        labels = {"code": str(status), "type": f"{status // 100}xx"}
        counter = self._status_counters[status] = self._core.metrics.counter(RESPONSE_STATUS_METRIC, **labels)
        return counter

    def _render_exception(
        self, error: Exception, request: HttpRequest, request_id: str, *, maybe_ui: bool
    ) -> HttpResponse:
        """Convert an exception to an HTTP response, logging server errors. ``maybe_ui`` is true if the request may be
        for the UI.
        """
        if isinstance(error, CaveauError):
            if error.status >= 500 and error.status != 503:
                _log.error("request %s failed: %s", request_id, error)
            http_response = render_error(error, request_id)
            if maybe_ui and self._core.ui_headers.value and request.raw_path.startswith(UI_PATH):
                http_response.headers.update(self._core.ui_headers.value)
            return http_response
        if isinstance(error, ConnectionError) and request.protocol.transport is None:
            # The client has disconnected, so this response is never read.
            return build_error_response(400, ["the connection was closed before the request was complete"])
        _log.error("request %s failed", request_id, exc_info=error)
        return build_error_response(500, [f"internal error: the server log has details under request id {request_id}"])

    def _dispatch(self, request: HttpRequest, logical_request: LogicalRequest) -> Awaitable[Response]:
        """Route a logical request to its handler. Raises UnsupportedOperation if the listener disables the endpoint."""
        if self._disabled_paths and self._core.normalized_path(logical_request) in self._disabled_paths:
            raise UnsupportedOperation
        if logical_request.refused:
            return self._core.handle(logical_request)
        if self._unauthenticated_routes and self._allows_unauthenticated(logical_request.op, logical_request.path):
            return self._handle_unauthenticated(logical_request)
        return self._core.dispatch(request, logical_request)

    async def _handle_unauthenticated(self, request: LogicalRequest) -> Response:
        """Handle a request for an endpoint that this listener exposes without authentication, subject to rate
        limits.
        """
        await self._apply_rate_limit(request)
        return await self._core.sealed_api.handle(request)

    async def _apply_rate_limit(self, request: LogicalRequest) -> None:
        """Charge a request that bypasses the pipeline to its rate limit quota. Raises RateLimited if the quota is
        exceeded.
        """
        if self._core.pipeline is not None:
            await self._core.pipeline.apply_rate_limit(request)

    async def _audit_invalid_head(self, request: HttpRequest, request_id: str, problem: str) -> None:
        """Audit an API request whose path, query or headers cannot be parsed."""
        raw_path, op = request.raw_path.partition("?")[0], OPERATIONS.get(request.method)
        if self._core.pipeline is not None and op and raw_path.startswith("/v1/"):
            target = Target(op, unquote(raw_path.removeprefix("/v1/")), NOTHING)
            sender = RequestHeaders.read({name: request.headers.get(name, "") for name in _SENDER_HEADERS})
            rejected = self._build_request(request, target, sender, request_id, NOTHING)
            await self._core.pipeline.audit_rejection(rejected, problem)

    def _is_status_request(self, request: LogicalRequest) -> bool:
        """Return whether the request reads one of the public status endpoints, which every namespace has."""
        if request.op != "read":
            return False
        path = self._core.normalized_path(request)
        return path == "sys/internal/ui/address" or self._core.sealed_api.is_public(path)

    def _redact(self, response: Response) -> None:
        if isinstance(response.data, Mapping):
            response.data = redact_fields(response.data, self._redacted)
        else:  # another node or process has rendered it
            response.body = response.body and redact_json(response.body, self._redacted)

    async def _resolve_target(self, request: HttpRequest) -> Target | HttpResponse:
        """Parse the request line into an operation, a path and query parameters, and apply the listener's restrictions.

        Returns a complete response instead for a UI file, a redirect or ``OPTIONS *``.
        """
        raw_path, _, query = request.raw_path.partition("?")
        if raw_path.startswith(UI_PATH) and (ui_response := await self._serve_ui_file(request, raw_path)) is not None:
            return ui_response
        if raw_path == "*":  # OPTIONS for the server as a whole (RFC 9110, section 9.3.7)
            return HttpResponse(200, headers={"Allow": allowed_methods(OPERATIONS.values())})
        if raw_path == self._metrics_path:
            raw_path = "/v1/sys/metrics"
        path = None if raw_path == "/ui" else parse_api_path(raw_path)
        if path is None:
            return redirect(request.method, raw_path, query, proxied=bool(request.headers.get("X-Forwarded-For")))
        method, headers = request.method, request.headers
        op = OPERATIONS.get(method)
        if op is None:
            raise UnsupportedOperation("", OPERATIONS.values())
        if op == "header" and path == "sys/health":  # load balancers use HEAD for health checks
            op = "read"
        data: dict[str, Any] = {}
        if query:
            data = parse_query(query)
            if any(data.get(name) for name in _SNAPSHOT_PARAMS):  # otherwise the current value would be returned
                raise InvalidRequest(
                    "reading or recovering a single value from a snapshot is not supported: restore the "
                    "snapshot instead"
                )
            if data.pop("help", ""):
                op = "help"
            elif op == "read":
                op = pop_read_operation(data)
        if op in ("list", "scan") and not path.endswith("/"):
            path += "/"
        if self._has_restrictions:
            self._check_restrictions(path, headers)
        if not (self._unauthenticated_routes and self._allows_unauthenticated(op, path)):
            self._core.check_available(op, path)
        if op == "options":
            raise UnsupportedOperation
        return Target(op, path, data or NOTHING)

    async def _serve_ui_file(self, request: HttpRequest, path: str) -> HttpResponse | None:
        """Serve the UI file at ``path``, or return None if there is none. Raises NotFound if the UI is disabled."""
        from ..ui import files

        if self._serves_ui and request.method in ("GET", "HEAD"):
            encodings = request.headers.get("Accept-Encoding") or ""
            if (file := await asyncio.to_thread(files.find, path, encodings)) is not None:
                await self._core.role.catch_up()
                return HttpResponse(200, file.content, {**file.headers, **self._core.ui_headers.value})
        if self._serves_ui and request.method == "POST" and (page := files.AUTHORIZATION_PAGE.fullmatch(path)):
            # An application may post its request (OpenID Connect Core 1.0, section 3.1.2.1). A page cannot read a body.
            anonymous = partial(LogicalRequest, new_request_id(), "update", f"{page['api_path']}/check")
            with contextlib.suppress(BodyRejected):
                query = form_as_query(await self._bodies.read(request, anonymous))
                return HttpResponse(303, headers={"Location": f"?{query}"})
        await self._core.role.catch_up()
        if not self._core.config.ui:
            raise NotFound("the web UI is disabled: set ui = true in the server configuration to enable it")
        return None

    def _parse_headers(self, request: HttpRequest) -> RequestHeaders:
        """Parse the Vault request headers, and cache the result in the head cache. Raises InvalidRequest if they are
        invalid.
        """
        options = RequestHeaders.read(request.headers)
        if len(options.token) > self._max_token_bytes:
            raise InvalidRequest(
                f"authentication token exceeds maximum allowed header size of {self._max_token_bytes} bytes "
                "(max_token_header_size of the server's listener)"
            )
        if request.cached_head is not None:
            request.cached_head.headers.parsed = options
        return options

    def _build_request(
        self,
        request: HttpRequest,
        target: Target,
        options: RequestHeaders,
        request_id: str,
        data: Mapping[str, Any],
        gate_path: str = "",
    ) -> LogicalRequest:
        address, certificates = client_address(request, self._listener), client_certificates(request, self._listener)
        if target.path in self._streamed_paths:
            request.protocol.has_no_limit = True
        return LogicalRequest(
            request_id,
            target.op,
            target.path,
            options.token,
            data,
            gate.select_headers(request) if gate_path else request.headers,
            options.wrap_ttl,
            address,
            certificates,
            request.protocol.peername,
            options.namespace,
            gate=gate_path,
            connection=request.protocol,
            login_listener=request.from_login_listener or self._listener.role == "login",
        )

    async def _build_request_with_body(
        self, request: HttpRequest, target: Target, options: RequestHeaders, request_id: str
    ) -> LogicalRequest:
        """Read and parse the request body, and build the logical request. A streamed body is passed on unread."""
        op, path, query = target
        method, media = request.method, options.media
        build_request = partial(self._build_request, request, target, options, request_id)
        if op == "update" and path in self._streamed_paths:
            return replace(build_request(query), content=_stream_body(request))
        if method not in _METHODS_WITH_BODY and not (method == "DELETE" and path in self._delete_with_body_paths):
            logical_request = build_request(query)
            await self._bodies.discard(request)
            return logical_request
        try:
            request.body = raw = await self._bodies.read(request, partial(build_request, query))
        except BodyRejected:
            return replace(build_request(query), refused=True)
        if media in AS_SENT:
            return replace(build_request(query), body=raw)
        try:
            body_data = await self._parse_body(raw, method, media)
        except CaveauError as error:
            await self._apply_rate_limit(build_request(query))
            if self._core.pipeline is not None:
                await self._core.pipeline.audit_rejection(build_request(NOTHING), str(error), is_counted=True)
            raise
        if request.reservation is not None and not self._core.role.can_forward:
            request.body = b""
        logical_request = build_request({**query, **body_data} if method == "DELETE" else body_data)
        return replace(logical_request, large=True) if len(raw) > jsonpieces.MAX_PIECE_BYTES else logical_request

    def _allows_unauthenticated(self, op: str, path: str) -> bool:
        """Return whether this listener serves the request without a token, even while the server is sealed."""
        if op != "read" or not path.startswith("sys/"):
            return False
        return any(route.regex.fullmatch(path.removeprefix("sys/")) for route in self._unauthenticated_routes)

    def _check_restrictions(self, path: str, headers: Mapping[str, str]) -> None:
        """Reject a request that this listener must not serve, or that lacks the header required against SSRF."""
        if self._listener.role == "metrics_only" and path not in _METRICS_ONLY_PATHS:
            raise NotFound("")
        if self._listener.disallow_metrics and path.rstrip("/") == "sys/metrics":
            raise PermissionDenied("metrics endpoint is disabled for this listener")
        if self._listener.require_request_header and headers.get("X-Vault-Request") != "true":
            raise PreconditionFailed('missing "X-Vault-Request" header')

    async def _parse_body(self, raw: bytes, method: str, media: str) -> dict[str, Any]:
        """Parse a JSON or form body into a dictionary. Raises InvalidRequest or UnsupportedMediaType."""
        if method == "PATCH" and media != _MERGE_PATCH:
            if not media:
                raise InvalidRequest("mime: no media type")
            raise UnsupportedMediaType(f"PATCH requires Content-Type of {_MERGE_PATCH}, provided {media[:128]}")
        if raw.startswith(BOM_UTF8):  # as in files written on Windows
            vault_would_reject("the body starts with a byte order mark", when=media != _FORM)
            raw = raw.removeprefix(BOM_UTF8)
        if not raw or raw.isspace():
            return {}
        if media == _FORM and raw.lstrip()[:1] not in (b"{", b"["):
            if len(raw) > self._max_form_bytes:  # a form takes 100 times as long to parse as JSON of the same size
                raise InvalidRequest(
                    f"form data is limited to {self._max_form_bytes} bytes; send larger requests as JSON"
                )
            return await parse_form(raw)
        try:
            large = len(raw) > jsonpieces.MAX_PIECE_BYTES
            data = await jsonpieces.loads(raw, self._reader) if large else self._reader.loads(raw)
        except LimitExceeded as error:
            raise InvalidRequest(str(error)) from None
        except ValueError as error:
            raise InvalidRequest(f"failed to decode JSON input: {error}") from None
        check_json(raw)
        if data is None:
            return {}
        if not isinstance(data, dict):
            raise InvalidRequest("failed to decode JSON input: the body must be a JSON object")
        return data


async def _stream_body(request: HttpRequest) -> AsyncIterator[bytes]:
    """Yield the body as it arrives. The request does not time out as long as data arrives."""
    if request.inline_body:
        yield request.inline_body
    request.send_continue()
    async for chunk in request.content:
        request.protocol.reset_timeouts()
        yield chunk
