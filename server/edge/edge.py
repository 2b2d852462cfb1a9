"""Translates between HTTP and the core. Only this package handles methods, headers, bodies and status codes."""

from __future__ import annotations

import asyncio
import logging
import math
from codecs import BOM_UTF8
from collections.abc import AsyncIterator, Awaitable, Mapping
from dataclasses import fields, replace
from functools import partial
from typing import Any

from ...framework import Response, jsonpieces
from ...framework.errors import (
    CaveauError,
    InvalidRequest,
    NotFound,
    PermissionDenied,
    PreconditionFailed,
    UnsupportedMediaType,
    UnsupportedOperation,
    forget_traceback,
)
from ...framework.jsonlimits import LimitExceeded, Limits, Reader
from ...framework.messages import AS_SENT, NOTHING
from ...framework.metrics import Counter
from ..config import ListenerConfig
from ..core import Core
from ..http.answer import Answer, errors
from ..http.cors import METHODS
from ..http.forwarded import client_address, client_certificates
from ..http.http_request import HttpRequest, Target
from ..http.redaction import redacted_fields
from ..http.request_headers import RequestHeaders
from ..requests.request import Incoming, new_request_id
from ..ui import files
from .answers import methods, redirect, render, render_error, too_long
from .bodies import Bodies, Refused
from .parsing import OPERATIONS, form_of, path_of, query_of, read_flavour

_log = logging.getLogger("caveau.server.edge")

ANSWERS = "core.response_status_code"
"""The name of the counter of responses by status."""
_WITH_BODY = frozenset({"POST", "PUT", "PATCH"})
_FORM = "application/x-www-form-urlencoded"
_MERGE_PATCH = "application/merge-patch+json"
_METRICS_ONLY = frozenset({"sys/health", "sys/metrics"})
_OF_SNAPSHOTS = ("read_snapshot_id", "recover_snapshot_id")


class Edge:
    """Converts the HTTP requests of a listener to requests for the core, and responses to HTTP."""

    def __init__(self, core: Core, listener: ListenerConfig, *, between_nodes: bool = False) -> None:
        """``between_nodes`` is true if requests come from another node of the cluster; they are never forwarded
        again.
        """
        self._core = core
        self._between_nodes = between_nodes
        self._listener = listener
        self._bodies = Bodies(listener, core.bodies, core.role, lambda: core.pipeline)
        limits = Limits(**{limit_field.name: getattr(listener, limit_field.name) for limit_field in fields(Limits)})
        self._longest_token = listener.max_token_header_size if listener.max_token_header_size > 0 else math.inf
        self._reader, self._longest_form = Reader(limits), limits.max_json_string_value_length
        self._pages = core.config.ui and listener.role != "metrics_only"
        self._guarded = listener.role == "metrics_only" or listener.disallow_metrics or listener.require_request_header
        self._metrics_path = listener.metrics_path if listener.role == "metrics_only" else ""
        routes = core.sealed_api.routes
        configured_routes = [route for route in routes if route.setting and getattr(listener, route.setting)]
        self._disabled = frozenset(
            f"sys/{route.template}" for route in configured_routes if route.setting.startswith("disable_")
        )
        self._opened = [route for route in configured_routes if route.setting.startswith("unauthenticated_")]
        self._streamed = frozenset(f"sys/{route.template}" for route in routes if route.streams)
        self._deleted_by_body = frozenset(
            f"sys/{route.template}" for route in routes if route.op == "delete" and route.params.specs
        )
        self._redacted = redacted_fields(listener)
        self.for_clients = False  # false for other processes and nodes, which count their own responses
        self._answered: dict[int, Counter] = {}  # by status

    async def handle(self, request: HttpRequest, request_id: str = "") -> Answer:
        """Handle an HTTP request and return its response. Errors are returned as responses, never raised."""
        request_id = request_id or new_request_id()
        request.protocol.request_id = request_id
        cors: dict[str, str] = {}
        incoming: Incoming | None = None
        try:
            cached_head = request.known
            if (origin := request.headers.get("Origin")) is not None or request.method == "OPTIONS":
                await self._core.role.catch_up()  # other processes can change these settings
                cors, preflight = self._cross_origin(request, origin)
                if preflight:
                    return Answer(200, headers=cors)
            if cached_head is None or cached_head.target is None:
                target = await self._target(request)
                if isinstance(target, Answer):
                    return target
                if cached_head is not None:
                    cached_head.target = target
            else:
                target = cached_head.target
            options = (cached_head and cached_head.headers.parsed) or self._options(request)
            if request.method == "GET" and not request.whole and request.content.at_eof():
                incoming = self._incoming(request, target, options, request_id, target.query)
            else:
                incoming = await self._with_body(request, target, options, request_id)
            response = await self._respond(request, incoming)
            if self._redacted and isinstance(response.data, Mapping) and self._shows_status(incoming):
                response.data = {key: "" if key in self._redacted else value for key, value in response.data.items()}
            http_response = render(response, request_id, request)
        except asyncio.CancelledError:
            if not (seconds := request.protocol.overdue):
                raise
            http_response = too_long(seconds)
        except Exception as error:
            http_response = self._failed(error, request, request_id, for_page=incoming is None)
            forget_traceback(error)
        finally:
            if request.share is not None:
                request.share.end()
        if cors:
            http_response.headers.update(cors)
        if incoming is not None and incoming.outcome.answer_headers is not None:
            http_response.headers.update(incoming.outcome.answer_headers)
        if incoming is not None and incoming.namespace:
            namespace_header = request.headers.get("X-Vault-Namespace", "")
            if namespace_header and namespace_header.isprintable():
                http_response.headers["X-Vault-Namespace"] = namespace_header
        if self._listener.custom_response_headers:
            http_response.headers.update(self._listener.response_headers(http_response.status))
        if self.for_clients:
            (self._answered.get(http_response.status) or self._counter(http_response.status)).value += 1
        return http_response

    def _counter(self, status: int) -> Counter:
        """Create and cache the response counter for an HTTP status."""
        labels = {"code": str(status), "type": f"{status // 100}xx"}
        counter = self._answered[status] = self._core.metrics.counter(ANSWERS, **labels)
        return counter

    def _failed(self, error: Exception, request: HttpRequest, request_id: str, *, for_page: bool) -> Answer:
        """Convert an exception to an HTTP response, logging server errors. ``maybe_ui`` is true if the request may be
        for the UI.
        """
        if isinstance(error, CaveauError):
            if error.status >= 500 and error.status != 503:
                _log.error("request %s failed: %s", request_id, error)
            http_response = render_error(error, request_id)
            if for_page and self._core.ui_headers and request.raw_path.startswith("/ui/"):
                http_response.headers.update(self._core.ui_headers)
            return http_response
        if isinstance(error, ConnectionError) and request.protocol.transport is None:
            # The client has disconnected, so this response is never read.
            return errors(400, ["the connection was closed before the request was complete"])
        _log.error("request %s failed", request_id, exc_info=error)
        return errors(500, [f"internal error: the server log has details under request id {request_id}"])

    def _respond(self, request: HttpRequest, incoming: Incoming) -> Awaitable[Response]:
        """Route a logical request to its handler. Raises UnsupportedOperation if the listener disables the endpoint."""
        if self._disabled and self._core.path_of(incoming) in self._disabled:
            raise UnsupportedOperation
        if incoming.refused:
            return self._core.handle(incoming)
        if self._opened and self._opens(incoming.op, incoming.path):
            return self._without_token(incoming)
        return self._core.role.handle(request, incoming, passed_on=self._between_nodes)

    async def _without_token(self, incoming: Incoming) -> Response:
        """Handle a request for an endpoint that this listener exposes without authentication, subject to rate
        limits.
        """
        await self._limit(incoming)
        return await self._core.sealed_api.handle(incoming)

    async def _limit(self, incoming: Incoming) -> None:
        """Charge a request that bypasses the pipeline to its rate limit quota. Raises RateLimited if the quota is
        exceeded.
        """
        if self._core.pipeline is not None:
            await self._core.pipeline.limit(incoming)

    def _shows_status(self, incoming: Incoming) -> bool:
        """Return whether the request reads one of the public status endpoints, which every namespace has."""
        return incoming.op == "read" and self._core.sealed_api.is_public(self._core.path_of(incoming))

    def _cross_origin(self, request: HttpRequest, origin: str | None) -> tuple[dict[str, str], bool]:
        """Return the CORS headers for a request, and whether it is a preflight request.

        Raises PermissionDenied if the origin is not allowed.
        """
        cors = self._core.cors
        if not cors.enabled or not origin:
            return {}, False
        if not cors.allows(origin):
            raise PermissionDenied("origin not allowed")
        headers = cors.answer_headers(origin)
        requested_method = request.headers.get("Access-Control-Request-Method")
        if request.method != "OPTIONS" or requested_method is None:
            return headers, False
        if requested_method not in METHODS:
            raise UnsupportedOperation("", OPERATIONS.values())
        return headers | cors.preflight_headers(), True

    async def _target(self, request: HttpRequest) -> Target | Answer:
        """Parse the request line into an operation, a path and query parameters, and apply the listener's restrictions.

        Returns a complete response instead for a UI file, a redirect or ``OPTIONS *``.
        """
        raw_path, _, query = request.raw_path.partition("?")
        if raw_path.startswith("/ui/") and (ui_response := await self._page(request, raw_path)) is not None:
            return ui_response
        if raw_path == "*":  # OPTIONS for the server as a whole (RFC 9110, section 9.3.7)
            return Answer(200, headers={"Allow": methods(OPERATIONS.values())})
        if raw_path == self._metrics_path:
            raw_path = "/v1/sys/metrics"
        path = None if raw_path == "/ui" else path_of(raw_path)
        if path is None:
            return redirect(request.method, raw_path, query)
        method, headers = request.method, request.headers
        op = OPERATIONS.get(method)
        if op is None:
            raise UnsupportedOperation("", OPERATIONS.values())
        if op == "header" and path == "sys/health":  # load balancers use HEAD for health checks
            op = "read"
        data: dict[str, Any] = {}
        if query:
            data = query_of(query)
            if any(data.get(name) for name in _OF_SNAPSHOTS):  # otherwise the current value would be returned
                raise InvalidRequest("a single value of a snapshot cannot be read or recovered: restore the snapshot")
            if data.pop("help", ""):
                op = "help"
            elif op == "read":
                op = read_flavour(data)
        if op in ("list", "scan") and not path.endswith("/"):
            path += "/"
        if self._guarded:
            self._guard(path, headers)
        if not (self._opened and self._opens(op, path)):
            self._core.check_open(op, path)
        if op == "options":
            raise UnsupportedOperation
        return Target(op, path, data or NOTHING)

    async def _page(self, request: HttpRequest, path: str) -> Answer | None:
        """Serve the UI file at ``path``, or return None if there is none. Raises NotFound if the UI is disabled."""
        if self._pages and request.method in ("GET", "HEAD"):
            encodings = request.headers.get("Accept-Encoding") or ""
            if (file := await asyncio.to_thread(files.find, path, encodings)) is not None:
                await self._core.role.catch_up()
                return Answer(200, file.content, {**file.headers, **self._core.ui_headers})
        await self._core.role.catch_up()
        if not self._core.config.ui:
            raise NotFound("the web page is off: to use it, set ui = true in the server's configuration")
        return None

    def _options(self, request: HttpRequest) -> RequestHeaders:
        """Parse the Vault request headers, and cache the result in the head cache. Raises InvalidRequest if they are
        invalid.
        """
        options = RequestHeaders.read(request.headers)
        if len(options.token) > self._longest_token:
            raise InvalidRequest(
                f"authentication token exceeds maximum allowed header size of {self._longest_token} bytes "
                "(max_token_header_size of the server's listener)"
            )
        if request.known is not None:
            request.known.headers.parsed = options
        return options

    def _incoming(
        self, request: HttpRequest, target: Target, options: RequestHeaders, request_id: str, data: Mapping[str, Any]
    ) -> Incoming:
        """Build the logical request for the core from an HTTP request and its parsed ``data``."""
        address, certificates = client_address(request, self._listener), client_certificates(request, self._listener)
        if target.path in self._streamed:
            request.protocol.has_no_limit = True
        return Incoming(
            request_id,
            target.op,
            target.path,
            options.token,
            data,
            request.headers,
            options.wrap_ttl,
            address,
            certificates,
            request.protocol.peername,
            options.namespace,
            connection=request.protocol,
        )

    async def _with_body(
        self, request: HttpRequest, target: Target, options: RequestHeaders, request_id: str
    ) -> Incoming:
        """Read and parse the request body, and build the logical request. A streamed body is passed on unread."""
        op, path, query = target
        method, media = request.method, options.media
        build_request = partial(self._incoming, request, target, options, request_id)
        if op == "update" and path in self._streamed:
            return replace(build_request(query), content=_arriving(request))
        if method not in _WITH_BODY and not (method == "DELETE" and path in self._deleted_by_body):
            incoming = build_request(query)
            await self._bodies.discard(request)
            return incoming
        try:
            request.body = raw = await self._bodies.read(request, partial(build_request, query))
        except Refused:
            return replace(build_request(query), refused=True)
        if media in AS_SENT:
            return replace(build_request(query), body=raw)
        try:
            body_data = await self._data(raw, method, media)
        except CaveauError:
            await self._limit(build_request(query))
            raise
        if request.share is not None and not self._core.role.forwards:
            request.body = b""
        incoming = build_request({**query, **body_data} if method == "DELETE" else body_data)
        return replace(incoming, large=True) if len(raw) > jsonpieces.AT_ONCE else incoming

    def _opens(self, op: str, path: str) -> bool:
        """Return whether this listener serves the request without a token, even while the server is sealed."""
        if op != "read" or not path.startswith("sys/"):
            return False
        return any(route.regex.fullmatch(path.removeprefix("sys/")) for route in self._opened)

    def _guard(self, path: str, headers: Mapping[str, str]) -> None:
        """Reject a request that this listener must not serve, or that lacks the header required against SSRF."""
        if self._listener.role == "metrics_only" and path not in _METRICS_ONLY:
            raise NotFound("")
        if self._listener.disallow_metrics and path.rstrip("/") == "sys/metrics":
            raise PermissionDenied("metrics endpoint is disabled for this listener")
        if self._listener.require_request_header and headers.get("X-Vault-Request") != "true":
            raise PreconditionFailed('missing "X-Vault-Request" header')

    async def _data(self, raw: bytes, method: str, media: str) -> dict[str, Any]:
        """Parse a JSON or form body into a dictionary. Raises InvalidRequest or UnsupportedMediaType."""
        if method == "PATCH" and media != _MERGE_PATCH:
            if not media:
                raise InvalidRequest("mime: no media type")
            raise UnsupportedMediaType(f"PATCH requires Content-Type of {_MERGE_PATCH}, provided {media[:128]}")
        raw = raw.removeprefix(BOM_UTF8)  # files written on Windows may start with a BOM
        if not raw or raw.isspace():
            return {}
        if media == _FORM and raw.lstrip()[:1] not in (b"{", b"["):
            if len(raw) > self._longest_form:  # a form takes 100 times as long to parse as JSON of the same size
                raise InvalidRequest(f"a form can have {self._longest_form} bytes; send more data as JSON")
            return await form_of(raw)
        try:
            large = len(raw) > jsonpieces.AT_ONCE
            data = await jsonpieces.loads(raw, self._reader) if large else self._reader.loads(raw)
        except LimitExceeded as error:
            raise InvalidRequest(str(error)) from None
        except ValueError as error:
            raise InvalidRequest(f"failed to decode JSON input: {error}") from None
        if data is None:
            return {}
        if not isinstance(data, dict):
            raise InvalidRequest("failed to decode JSON input: the body must be a JSON object")
        return data


async def _arriving(request: HttpRequest) -> AsyncIterator[bytes]:
    """Yield the body as it arrives. The request does not time out as long as data arrives."""
    if request.whole:
        yield request.whole
    request.invite_body()
    async for chunk in request.content:
        request.protocol.still_arriving()
        yield chunk
