"""Records the requests to a dev server, so that a test can see what its client has sent."""

from collections import deque
from contextlib import suppress
from typing import Any
from urllib.parse import parse_qs, unquote

import orjson

from ....common.records import record_class
from ...http.http_request import HttpRequest

_MAX_REQUESTS = 10_000
_MAX_BODY_BYTES = 64 << 10
_MAX_TOTAL_BYTES = 16 << 20


@record_class(slots=True, eq=False)
class ReceivedRequest:
    """``status`` is None until there is a response, and stays None if the connection is dropped."""

    method: str
    target: str
    headers: dict[str, str]
    body: bytes
    status: int | None = None

    @property
    def size(self) -> int:
        return len(self.target) + len(self.body) + sum(len(name) + len(value) for name, value in self.headers.items())

    def describe(self) -> dict[str, Any]:
        path, _, query = self.target.partition("?")
        body = None
        with suppress(orjson.JSONDecodeError):
            orjson.loads(self.body)
            body = orjson.Fragment(self.body)  # as it was sent, because parsing rounds large numbers
        return {
            "method": self.method, "path": unquote(path), "query": parse_qs(query, keep_blank_values=True),
            "headers": self.headers, "json": body, "status": self.status,
        }  # fmt: skip


class RequestLog:
    """``lines`` has the method and target of the latest requests, and ``received`` as many details as fit."""

    def __init__(self) -> None:
        self.lines: deque[str] = deque(maxlen=_MAX_REQUESTS)
        self.received: deque[ReceivedRequest] = deque()
        self._total_bytes = 0

    def copy(self) -> RequestLog:
        other = RequestLog()
        other.lines, other.received, other._total_bytes = self.lines.copy(), self.received.copy(), self._total_bytes
        return other

    async def add(self, request: HttpRequest, *, with_details: bool) -> ReceivedRequest:
        """Record a request. The caller sets the ``status`` of the result."""
        target = _printable(request.raw_path.removeprefix("/v1/"))
        self.lines.append(f"{request.method} {target}")
        headers = {name.lower(): _printable(", ".join(request.headers.getall(name))) for name in request.headers}
        received = ReceivedRequest(request.method, target, headers, await _peek_body(request) if with_details else b"")
        if with_details:
            self.received.append(received)
            self._total_bytes += received.size
        while len(self.received) > _MAX_REQUESTS or self._total_bytes > _MAX_TOTAL_BYTES:
            self._total_bytes -= self.received.popleft().size
        return received


async def _peek_body(request: HttpRequest) -> bytes:
    """Return a small body without consuming it. A fault must not depend on whether the handler has read it."""
    if int(request.headers.get("Content-Length", 0)) > _MAX_BODY_BYTES:
        return b""
    if request.inline_body is not None:
        return request.inline_body
    request.send_continue()
    with suppress(Exception):  # The handler gets the same error when it reads the body.
        await request.content.wait_until_buffered()
    is_small = request.content.is_eof() and request.content.total_bytes <= _MAX_BODY_BYTES
    return request.content.peek() if is_small else b""


def _printable(text: str) -> str:
    """Replace the bytes that were not UTF-8, which JSON cannot express."""
    return text.encode(errors="replace").decode()
