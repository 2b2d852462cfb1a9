"""Renders logical responses and errors as HTTP responses."""

import asyncio
import posixpath
from collections.abc import Collection

from ....common.errors import CaveauError, OutcomeUnknown, RequestTooLarge, UnsupportedOperation, WrongTerm
from ....framework import Response
from ....framework.formats import jsontext
from ....framework.messages import JSON_LINES
from ...access.requests.envelope import envelope, is_empty
from ..body_budget import BodyBudgetExhausted
from ..http_request import HttpRequest
from ..response import NOT_STARTED, OUTCOME, UNKNOWN, HttpResponse, StreamingResponse, build_error_response
from .parsing import OPERATIONS


def allowed_methods(operations: Collection[str]) -> str:
    """Return the HTTP methods for ``operations``, as the value of an Allow header."""
    return ", ".join(method for method, op in OPERATIONS.items() if op in operations)


def redirect(method: str, raw_path: str, query: str, *, proxied: bool) -> HttpResponse:
    """Build a 307 redirect to the normalized form of a path, or to ``/ui/`` for ``/`` and ``/ui``.

    For a ``proxied`` request, the URL of the UI is relative, which preserves the sub-path of a reverse proxy.
    """
    ui_url = "ui/" if proxied else "/ui/"
    clean = ui_url if raw_path in ("/", "/ui") else "/" + posixpath.normpath(raw_path).lstrip("/")
    if raw_path.endswith("/") and not clean.endswith("/"):
        clean += "/"
    location = f"{clean}?{query}" if query else clean
    if method not in ("GET", "HEAD"):
        return HttpResponse(307, headers={"Location": location})
    import html  # its table of entities is large, and few requests are redirected

    note = f'<a href="{html.escape(location)}">Temporary Redirect</a>.\n\n'
    headers = {"Location": location, "Content-Type": "text/html; charset=utf-8"}
    return HttpResponse(307, note.encode("utf-8", "surrogateescape"), headers)


def render_timeout(seconds: float) -> HttpResponse:
    """Build the 503 response for a request that exceeded ``max_request_duration``, and uncancel the current task."""
    task = asyncio.current_task()
    assert task is not None
    task.uncancel()
    http_response = build_error_response(
        503,
        [
            f"the request took longer than max_request_duration, {seconds:g} seconds, and was stopped; "
            "changes that it had already committed are kept"
        ],
    )
    http_response.headers[OUTCOME] = UNKNOWN
    http_response.force_close()  # the body may not have been read completely
    return http_response


def render(response: Response, request_id: str, request: HttpRequest | None = None) -> HttpResponse:
    """Convert a logical response to HTTP: a stream, a WebSocket, a raw body, or JSON with or without Vault's
    envelope.
    """
    if response.stream is not None:
        from .. import websocket

        lines = response.headers.get("Content-Type") == JSON_LINES
        if lines and request is not None and (accepted := websocket.accept(request)):
            return websocket.WebSocket(accepted, response.stream, response.headers)
        return StreamingResponse(response.status or 200, response.stream, response.headers)
    if response.body is not None:
        headers = {"Content-Type": response.content_type, **response.headers}
        return HttpResponse(response.status or 200, response.body, headers)
    if response.bare:
        if response.data is None:
            return HttpResponse(response.status or 204, headers=response.headers)
        return HttpResponse(response.status or 200, jsontext.dumps_line(response.data), response.headers)
    if is_empty(response):
        return HttpResponse(204, headers=response.headers)
    payload = envelope(response, request_id)
    if response.flat and response.wrap_info is None:
        payload = response.data | payload
    return HttpResponse(response.status or 200, jsontext.dumps_line(payload), response.headers)


def render_error(error: CaveauError, request_id: str) -> HttpResponse:
    """Convert an error to an HTTP response in Vault's format, with the headers that its type calls for."""
    if error.response is not None:
        return render(error.response, request_id)
    if error.data is not None:
        return render(Response(data=error.data, status=error.status), request_id)
    http_response = build_error_response(error.status, error.messages)
    if isinstance(error, UnsupportedOperation) and error.allowed:
        http_response.headers["Allow"] = allowed_methods(error.allowed)
    elif isinstance(error, OutcomeUnknown | WrongTerm):
        http_response.headers[OUTCOME] = NOT_STARTED if isinstance(error, WrongTerm) else UNKNOWN
    elif isinstance(error, RequestTooLarge):
        http_response.force_close()
    elif isinstance(error, BodyBudgetExhausted):
        http_response.headers["Retry-After"] = "5"
        http_response.force_close()
    return http_response
