"""A cache of request heads.

A client sends the same headers with every request, except for the length of the body. So the result of parsing them can
be reused. A small request that arrives in one piece then needs no parser, which saves a fifth of its time. Unusual
requests always go to the parser.
"""

from __future__ import annotations

import re
from sys import intern

from .http_request import HTTP_1_1, CachedHead, CachedHeaders, HttpRequest, RequestConnection
from .request_body import NO_BODY

_MAX_REQUEST_BYTES = 16 << 10  # including the body
_CACHE_SIZE = 2048  # each cached head takes about 1 KB
_SIMPLE_REQUEST_LINE = re.compile(rb"(GET|POST|PUT|DELETE) (/v1/[\w/.=?&%-]*) HTTP/1\.1\r\n", re.ASCII)
"""Request lines that need no parser."""


class HeadCache:
    """Caches the parsed heads of recent requests to a listener. They contain tokens, so call ``clear`` often."""

    def __init__(self) -> None:
        self._headers: dict[bytes, CachedHeaders] = {}
        self._count = 0

    def lookup(self, data: bytes, protocol: RequestConnection) -> HttpRequest | None:
        """Build a request from the cache if ``data`` is exactly one request with cached headers, and otherwise return
        None.
        """
        start = data.find(b"\r\n") + 2
        end = data.find(b"\r\n\r\n") + 4
        headers = self._headers.get(data[start:end])
        if headers is None or headers.length != len(data) - end:
            return None
        head = headers.heads.get(data[:start]) or self._cache_request_line(data[:start], headers)
        if head is None:
            return None
        return HttpRequest(head.method, head.path, headers.fields, HTTP_1_1, True, NO_BODY, protocol, data[end:], head)

    def _cache_request_line(self, line: bytes, headers: CachedHeaders) -> CachedHead | None:
        """Parse a simple request line and cache it under ``headers``. Returns None if the full parser is needed."""
        match = _SIMPLE_REQUEST_LINE.fullmatch(line)
        if match is None or len(line) > _MAX_REQUEST_BYTES or self._make_room():
            return None
        head = headers.heads[line] = CachedHead(intern(match[1].decode()), match[2].decode(), headers)
        return head

    def store(self, data: bytes, request: HttpRequest) -> None:
        """Cache the headers of a parsed request, if it is an ordinary keep-alive request that makes up all of
        ``data``.
        """
        headers, length = request.headers, request.content.total_bytes
        start = data.find(b"\r\n") + 2
        end = data.find(b"\r\n\r\n") + 4
        if (
            len(data) > _MAX_REQUEST_BYTES
            or len(data) - end != length
            or "Transfer-Encoding" in headers
            or not request.keep_alive
            or request.version != HTTP_1_1
            or not _SIMPLE_REQUEST_LINE.fullmatch(data[:start])
        ):
            return
        section = data[start:end]
        if section in self._headers:  # this request arrived together with another, so it was not looked up
            return
        if section.count(b"\n") == len(headers) + 1:  # otherwise a header has several lines
            self._make_room()
            self._headers[section] = CachedHeaders(headers, length)

    def _make_room(self) -> bool:
        """Count a new entry, and clear the cache if it is full. Returns whether it was cleared."""
        self._count += 1
        if self._count <= _CACHE_SIZE:
            return False
        self.clear()
        return True

    def clear(self) -> None:
        """Discard all cached request heads, so that the tokens in them are freed immediately."""
        for headers in self._headers.values():
            headers.heads.clear()  # breaks reference cycles, so that the tokens are freed without the garbage collector
        self._headers.clear()
        self._count = 0
