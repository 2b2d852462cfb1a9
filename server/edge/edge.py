"""Translates between HTTP and the core. Only this folder handles methods, headers, bodies and status codes."""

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
"""The counter of answers, by status."""
_WITH_BODY = frozenset({"POST", "PUT", "PATCH"})
_FORM = "application/x-www-form-urlencoded"
_MERGE_PATCH = "application/merge-patch+json"
_METRICS_ONLY = frozenset({"sys/health", "sys/metrics"})
_OF_SNAPSHOTS = ("read_snapshot_id", "recover_snapshot_id")


class Edge:
    """Converts the HTTP requests of a listener to requests for the core, and responses to HTTP."""

    def __init__(self, core: Core, listener: ListenerConfig, *, between_nodes: bool = False) -> None:
        """``between_nodes``: whether requests come from another node of the cluster. They are not forwarded again."""
        self._core = core
        self._between_nodes = between_nodes
        self._listener = listener
        self._bodies = Bodies(listener, core.bodies, core.role, lambda: core.pipeline)
        limits = Limits(**{each.name: getattr(listener, each.name) for each in fields(Limits)})
        self._longest_token = listener.max_token_header_size if listener.max_token_header_size > 0 else math.inf
        self._reader, self._longest_form = Reader(limits), limits.max_json_string_value_length
        self._pages = core.config.ui and listener.role != "metrics_only"
        self._guarded = listener.role == "metrics_only" or listener.disallow_metrics or listener.require_request_header
        self._metrics_path = listener.metrics_path if listener.role == "metrics_only" else ""
        routes = core.sealed_api.routes
        chosen = [each for each in routes if each.setting and getattr(listener, each.setting)]
        self._disabled = frozenset(f"sys/{each.template}" for each in chosen if each.setting.startswith("disable_"))
        self._opened = [each for each in chosen if each.setting.startswith("unauthenticated_")]
        self._streamed = frozenset(f"sys/{each.template}" for each in routes if each.streams)
        self._deleted_by_body = frozenset(
            f"sys/{each.template}" for each in routes if each.op == "delete" and each.params.specs
        )
        self._redacted = redacted_fields(listener)
        self.for_clients = False  # and not for other processes or nodes, which count their answers themselves
        self._answered: dict[int, Counter] = {}  # by status

    async def handle(self, request: HttpRequest, request_id: str = "") -> Answer:
        """Answer a request. Never raises an exception."""
        request_id = request_id or new_request_id()
        request.protocol.request_id = request_id
        cors: dict[str, str] = {}
        incoming: Incoming | None = None
        try:
            known = request.known
            if (origin := request.headers.get("Origin")) is not None or request.method == "OPTIONS":
                await self._core.role.catch_up()  # other processes can change these settings
                cors, preflight = self._cross_origin(request, origin)
                if preflight:
                    return Answer(200, headers=cors)
            if known is None or known.target is None:
                target = await self._target(request)
                if isinstance(target, Answer):
                    return target
                if known is not None:
                    known.target = target
            else:
                target = known.target
            options = (known and known.headers.parsed) or self._options(request)
            if request.method == "GET" and not request.whole and request.content.at_eof():
                incoming = self._incoming(request, target, options, request_id, target.query)
            else:
                incoming = await self._with_body(request, target, options, request_id)
            response = await self._respond(request, incoming)
            if self._redacted and isinstance(response.data, Mapping) and self._shows_status(incoming):
                response.data = {key: "" if key in self._redacted else value for key, value in response.data.items()}
            answer = render(response, request_id, request)
        except asyncio.CancelledError:
            if not (seconds := request.protocol.overdue):
                raise
            answer = too_long(seconds)
        except Exception as error:
            answer = self._failed(error, request, request_id, for_page=incoming is None)
            forget_traceback(error)
        finally:
            if request.share is not None:
                request.share.end()
        if cors:
            answer.headers.update(cors)
        if incoming is not None and incoming.outcome.answer_headers is not None:
            answer.headers.update(incoming.outcome.answer_headers)
        if incoming is not None and incoming.namespace:
            given = request.headers.get("X-Vault-Namespace", "")
            if given and given.isprintable():
                answer.headers["X-Vault-Namespace"] = given
        if self._listener.custom_response_headers:
            answer.headers.update(self._listener.response_headers(answer.status))
        if self.for_clients:
            (self._answered.get(answer.status) or self._counter(answer.status)).value += 1
        return answer

    def _counter(self, status: int) -> Counter:
        labels = {"code": str(status), "type": f"{status // 100}xx"}
        counter = self._answered[status] = self._core.metrics.counter(ANSWERS, **labels)
        return counter

    def _failed(self, error: Exception, request: HttpRequest, request_id: str, *, for_page: bool) -> Answer:
        """The answer to a request that ended with an exception. ``for_page``: it may have been for the web page."""
        if isinstance(error, CaveauError):
            if error.status >= 500 and error.status != 503:
                _log.error("request %s failed: %s", request_id, error)
            answer = render_error(error, request_id)
            if for_page and self._core.ui_headers and request.raw_path.startswith("/ui/"):
                answer.headers.update(self._core.ui_headers)
            return answer
        if isinstance(error, ConnectionError) and request.protocol.transport is None:
            # the client has disconnected, so nobody reads this answer
            return errors(400, ["the connection was closed before the request was complete"])
        _log.error("request %s failed", request_id, exc_info=error)
        return errors(500, [f"internal error: the server log has details under request id {request_id}"])

    def _respond(self, request: HttpRequest, incoming: Incoming) -> Awaitable[Response]:
        if self._disabled and self._core.path_of(incoming) in self._disabled:
            raise UnsupportedOperation
        if incoming.refused:
            return self._core.handle(incoming)
        if self._opened and self._opens(incoming.op, incoming.path):
            return self._without_token(incoming)
        return self._core.role.handle(request, incoming, passed_on=self._between_nodes)

    async def _without_token(self, incoming: Incoming) -> Response:
        await self._limit(incoming)
        return await self._core.sealed_api.handle(incoming)

    async def _limit(self, incoming: Incoming) -> None:
        """Count a request that does not reach the core against its rate limit. Raises RateLimited."""
        if self._core.pipeline is not None:
            await self._core.pipeline.limit(incoming)

    def _shows_status(self, incoming: Incoming) -> bool:
        """Whether this reads the public status of the server, which every namespace has."""
        return incoming.op == "read" and self._core.sealed_api.is_public(self._core.path_of(incoming))

    def _cross_origin(self, request: HttpRequest, origin: str | None) -> tuple[dict[str, str], bool]:
        """Headers for a request from another origin, and whether it is a preflight request. Raises PermissionDenied."""
        cors = self._core.cors
        if not cors.enabled or not origin:
            return {}, False
        if not cors.allows(origin):
            raise PermissionDenied("origin not allowed")
        headers = cors.answer_headers(origin)
        wanted = request.headers.get("Access-Control-Request-Method")
        if request.method != "OPTIONS" or wanted is None:
            return headers, False
        if wanted not in METHODS:
            raise UnsupportedOperation("", OPERATIONS.values())
        return headers | cors.preflight_headers(), True

    async def _target(self, request: HttpRequest) -> Target | Answer:
        """What a request asks for, or the answer if that is a web page or a redirect."""
        raw_path, _, query = request.raw_path.partition("?")
        if raw_path.startswith("/ui/") and (page := await self._page(request, raw_path)) is not None:
            return page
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
        if op == "header" and path == "sys/health":  # as load balancers ask for it
            op = "read"
        data: dict[str, Any] = {}
        if query:
            data = query_of(query)
            if any(data.get(name) for name in _OF_SNAPSHOTS):  # the answer would have today's value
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
        """The web page or one of its files. None if there is none at ``path``. Raises NotFound if the page is off."""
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
        """What the headers of a request say. Raises InvalidRequest."""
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
        self, request: HttpRequest, target: Target, options: RequestHeaders, id_: str, data: Mapping[str, Any]
    ) -> Incoming:
        """Everything that the core needs to know about a request."""
        address, certificates = client_address(request, self._listener), client_certificates(request, self._listener)
        if target.path in self._streamed:
            request.protocol.has_no_limit = True
        return Incoming(
            id_, target.op, target.path, options.token, data, request.headers, options.wrap_ttl, address, certificates,
            request.protocol.peername, options.namespace, connection=request.protocol,
        )  # fmt: skip

    async def _with_body(self, request: HttpRequest, target: Target, options: RequestHeaders, id_: str) -> Incoming:
        """Like ``_incoming``, for a request whose body has to be read."""
        op, path, query = target
        method, media = request.method, options.media
        arrived = partial(self._incoming, request, target, options, id_)
        if op == "update" and path in self._streamed:
            return replace(arrived(query), content=_arriving(request))
        if method not in _WITH_BODY and not (method == "DELETE" and path in self._deleted_by_body):
            incoming = arrived(query)
            await self._bodies.discard(request)
            return incoming
        try:
            request.body = raw = await self._bodies.read(request, partial(arrived, query))
        except Refused:
            return replace(arrived(query), refused=True)
        if media in AS_SENT:
            return replace(arrived(query), body=raw)
        try:
            given = await self._data(raw, method, media)
        except CaveauError:
            await self._limit(arrived(query))
            raise
        if request.share is not None and not self._core.role.forwards:
            request.body = b""
        incoming = arrived({**query, **given} if method == "DELETE" else given)
        return replace(incoming, large=True) if len(raw) > jsonpieces.AT_ONCE else incoming

    def _opens(self, op: str, path: str) -> bool:
        """Whether this listener answers the request without a token, even if the server is sealed."""
        if op != "read" or not path.startswith("sys/"):
            return False
        return any(route.regex.fullmatch(path.removeprefix("sys/")) for route in self._opened)

    def _guard(self, path: str, headers: Mapping[str, str]) -> None:
        """Reject requests that are not for this listener, or may be forged (server-side request forgery)."""
        if self._listener.role == "metrics_only" and path not in _METRICS_ONLY:
            raise NotFound("")
        if self._listener.disallow_metrics and path.rstrip("/") == "sys/metrics":
            raise PermissionDenied("metrics endpoint is disabled for this listener")
        if self._listener.require_request_header and headers.get("X-Vault-Request") != "true":
            raise PreconditionFailed('missing "X-Vault-Request" header')

    async def _data(self, raw: bytes, method: str, media: str) -> dict[str, Any]:
        """Parse a body. Raises InvalidRequest and UnsupportedMediaType."""
        if method == "PATCH" and media != _MERGE_PATCH:
            if not media:
                raise InvalidRequest("mime: no media type")
            raise UnsupportedMediaType(f"PATCH requires Content-Type of {_MERGE_PATCH}, provided {media[:128]}")
        raw = raw.removeprefix(BOM_UTF8)  # files from Windows begin with it
        if not raw or raw.isspace():
            return {}
        if media == _FORM and raw.lstrip()[:1] not in (b"{", b"["):
            if len(raw) > self._longest_form:  # it takes a hundred times as long as JSON of this size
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
