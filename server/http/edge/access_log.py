"""Optional request middleware: the access log, and response headers with the host name and the Raft node ID."""

import logging
import socket
import time
from typing import TYPE_CHECKING

from ....common.errors import InvalidRequest
from ....common.logs import logs
from ....common.logs.log_levels import LEVELS
from ...access.requests.request import new_request_id
from ...config import ListenerConfig, ServerConfig
from ..connection import Handler
from ..forwarded import client_address
from ..http_request import HttpRequest
from ..response import HttpResponse
from .edge import Edge

if TYPE_CHECKING:
    from .leniency import AnyHandler

_log = logging.getLogger("caveau.server.access")
_MAX_PATH_LENGTH = 1024


def build_handler(edge: Edge, listener: ListenerConfig, config: ServerConfig, node: str = "") -> Handler:
    """Build a listener's request handler, wrapped in the configured middleware. ``node`` is this node's cluster ID."""
    edge.counts_responses = True
    wrapped: Handler = edge.handle
    if config.log_requests_level != "off":
        wrapped = _with_access_log(edge, listener, LEVELS[config.log_requests_level])
    wrapped = with_dev_checks(wrapped, config)
    if config.enable_response_header_hostname:
        wrapped = _with_header(wrapped, "X-Vault-Hostname", socket.gethostname())
    if node and config.enable_response_header_raft_node_id:
        wrapped = _with_header(wrapped, "X-Vault-Raft-Node-Id", node)
    return wrapped


def with_dev_checks(inner: AnyHandler, config: ServerConfig, *, is_forwarded: bool = False) -> AnyHandler:
    """On a dev server, wrap a handler so that it logs what Vault would reject. Otherwise, return it unchanged."""
    if not config.is_dev:
        return inner
    from .leniency import compare_with_vault

    return compare_with_vault(inner, is_forwarded=is_forwarded)


def _with_header(inner: Handler, header: str, value: str) -> Handler:
    """Wrap a handler so that every response has ``header`` set to ``value``."""

    async def handle(request: HttpRequest) -> HttpResponse:
        response = await inner(request)
        response.headers[header] = value
        return response

    return handle


def _with_access_log(edge: Edge, listener: ListenerConfig, level: int) -> Handler:

    async def handle(request: HttpRequest) -> HttpResponse:
        request_id = new_request_id()
        started_at = time.perf_counter()
        response = await edge.handle(request, request_id)
        if _log.isEnabledFor(level):
            line = logs.values(
                request_id=request_id,
                request_method=request.method,
                request_path=request.raw_path.partition("?")[0][:_MAX_PATH_LENGTH],
                status_code=response.status,
                duration=f"{(time.perf_counter() - started_at) * 1000:.3f}ms",
                client_address=_address_to_log(request, listener),
            )
            _log.log(level, "completed_request", extra=line)
        return response

    return handle


def _address_to_log(request: HttpRequest, listener: ListenerConfig) -> str:
    """Return the client address to log, falling back to the peer's if X-Forwarded-For was rejected."""
    try:
        return client_address(request, listener)
    except InvalidRequest:  # the request was rejected because of this header
        return request.protocol.client
