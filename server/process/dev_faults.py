"""The faults that a test can inject into the requests to a dev server: errors, delays and dropped connections."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NoReturn

from ...framework.errors import CaveauError, InvalidRequest
from ...framework.formats.globs import matches
from ...framework.records import record_class
from ...framework.wire import parse_duration
from ..http.http_request import HttpRequest
from ..http.request_headers import RequestHeaders

if TYPE_CHECKING:
    from ..namespaces.namespaces import Namespaces

_MAX_DELAY_SECONDS = 60.0


@record_class(slots=True)
class Fault:
    """An injected fault for the requests that match ``path``."""

    path: str
    status: int
    delay: float  # seconds
    drop: str  # what is lost when the connection is dropped: "request" or "response"; empty to keep the connection
    times: int  # number of requests to affect; negative for no limit
    triggered: int = 0  # number of requests affected so far

    def applies_to(self, api_path: str, secret_path: str | None) -> bool:
        """Return whether a request is affected. ``secret_path`` is the result of ``kv_secret_path`` for it."""
        return self.triggered != self.times and (
            matches(api_path, [self.path])
            or (secret_path is not None and matches(secret_path.rstrip("/"), [self.path.rstrip("/")]))
        )

    @classmethod
    def parse(cls, spec: Any) -> Fault:
        """Parse a fault from a JSON object. Raises InvalidRequest if it is invalid."""
        try:
            path, status, delay = str(spec.get("path", "*")), int(spec.get("status", 0)), _seconds(spec.get("delay", 0))
            times, drop = int(spec.get("times", -1)), spec.get("drop", "")
        except (AttributeError, TypeError, ValueError):
            raise InvalidRequest("path must be a string, and status, delay and times must be numbers") from None
        if unknown := spec.keys() - {"path", "status", "delay", "drop", "times"}:
            raise InvalidRequest(f"unknown field {min(unknown)}: valid fields are path, status, delay, drop and times")
        if status and not 400 <= status <= 599:
            raise InvalidRequest("status must be between 400 and 599")
        if not 0 <= delay <= _MAX_DELAY_SECONDS:
            raise InvalidRequest(f"delay must be between 0 and {_MAX_DELAY_SECONDS:g} seconds")
        if drop not in ("", "request", "response"):
            raise InvalidRequest('drop must be "request" or "response"')
        return cls(path.removeprefix("/").removeprefix("v1/"), status, delay, drop, times)


def _seconds(delay: Any) -> float:
    try:
        return float(delay)
    except ValueError:
        return parse_duration(delay)


async def kv_secret_path(namespaces: Namespaces, request: HttpRequest, api_path: str) -> str | None:
    """Return the path that ``caveau kv`` and ``seed`` use for the KV version 2 secret of a request, if it has one.

    For example, ``secret/data/shop/db`` and ``secret/metadata/shop/db`` both give ``secret/shop/db``.
    """
    try:
        header = "" if namespaces.tree.unused else RequestHeaders.read(request.headers).namespace
        namespace, path = namespaces.tree.find(header, api_path)
        match = (await namespaces.tenant(namespace)).router.match(path)
    except CaveauError:  # the request will fail for the same reason
        return None
    if match is None:
        return None
    mount, rest = match
    _, slash, name = rest.partition("/")
    if not slash or mount.entry.type != "kv" or (mount.entry.options or {}).get("version") != "2":
        return None
    return api_path.removesuffix(rest) + name


def drop_connection(request: HttpRequest) -> NoReturn:
    """Close the request's connection without a response. Raises ConnectionResetError, which stops the connection's
    task as if the client had disconnected.
    """
    connection = request.protocol
    connection.outbox.flush()  # the responses to earlier requests
    if connection.transport is not None:
        connection.transport.abort()
        connection.transport = None
    raise ConnectionResetError("the connection was dropped by a test")
