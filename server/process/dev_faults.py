"""The faults that a test can inject into the requests to a dev server: errors, delays and dropped connections."""

from __future__ import annotations

from typing import Any, NoReturn

from ...framework.errors import InvalidRequest
from ...framework.records import dataclass
from ..http.http_request import HttpRequest

_MAX_DELAY_SECONDS = 60.0


@dataclass(slots=True)
class Fault:
    """An injected fault for the requests that match ``path``."""

    path: str
    status: int
    delay: float  # seconds
    drop: str  # what is lost when the connection is dropped: "request" or "response"; empty to keep the connection
    remaining: int  # number of requests still to affect; negative for no limit

    @classmethod
    def parse(cls, spec: Any) -> Fault:
        """Parse a fault from a JSON object. Raises InvalidRequest if it is invalid."""
        try:
            path, status, delay = str(spec.get("path", "*")), int(spec.get("status", 0)), float(spec.get("delay", 0))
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
