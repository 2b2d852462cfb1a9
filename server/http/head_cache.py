"""A cache of request heads.

A client sends the same headers with every request, except for the length of the body. So the result of parsing them can
be reused. A small request that arrives in one piece then needs no parser, which saves a fifth of its time. Unusual
requests always go to the parser.
"""

import re
from sys import intern

from ...framework.recent_cache import SHORT_IDLE_SECONDS, RecentCache
from .http_request import HTTP_1_1, CachedHead, CachedHeaders, HttpRequest, RequestConnection
from .request_body import NO_BODY

_MAX_REQUEST_BYTES = 16 << 10  # including the body
_CACHE_SIZE = 1024  # of headers and of request lines, at about 1 KB each
_SIMPLE_REQUEST_LINE = re.compile(rb"(GET|POST|PUT|DELETE) (/(?:v1|gate)/[\w/.=?&%-]*) HTTP/1\.1\r\n", re.ASCII)
"""Request lines that need no parser."""


class HeadCache:
    """Caches the parsed heads of recent requests to a listener. They contain tokens, so call ``clear`` often."""

    def __init__(self) -> None:
        self._headers: RecentCache[bytes, CachedHeaders] = RecentCache(_CACHE_SIZE, SHORT_IDLE_SECONDS)
        self._heads: RecentCache[tuple[bytes, CachedHeaders], CachedHead] = RecentCache(_CACHE_SIZE, SHORT_IDLE_SECONDS)

    def lookup(self, data: bytes, protocol: RequestConnection) -> HttpRequest | None:
        """Build a request from the cache if ``data`` is exactly one request with cached headers, and otherwise return
        None.
        """
        start = data.find(b"\r\n") + 2
        end = data.find(b"\r\n\r\n") + 4
        headers = self._headers.get(data[start:end])
        if headers is None or headers.length != len(data) - end:
            return None
        head = self._heads.get((data[:start], headers)) or self._cache_request_line(data[:start], headers)
        if head is None:
            return None
        return HttpRequest(head.method, head.path, headers.fields, HTTP_1_1, True, NO_BODY, protocol, data[end:], head)

    def _cache_request_line(self, line: bytes, headers: CachedHeaders) -> CachedHead | None:
        """Parse a simple request line and cache it under ``headers``. Returns None if the full parser is needed."""
        match = _SIMPLE_REQUEST_LINE.fullmatch(line)
        if match is None or len(line) > _MAX_REQUEST_BYTES:
            return None
        head = CachedHead(intern(match[1].decode()), match[2].decode(), headers)
        self._heads.put((line, headers), head)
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
            or "X-Caveau-Request-Id" in headers  # differs for each forwarded request
            or not request.keep_alive
            or request.version != HTTP_1_1
            or not _SIMPLE_REQUEST_LINE.fullmatch(data[:start])
        ):
            return
        section = data[start:end]
        if self._headers.get(section):  # this request arrived together with another, so it was not looked up
            return
        if section.count(b"\n") == len(headers) + 1:  # otherwise a header has several lines
            self._headers.put(section, CachedHeaders(headers, length))

    def clear(self) -> None:
        """Discard all cached request heads, so that the tokens in them are freed immediately."""
        self._headers.clear()
        self._heads.clear()
