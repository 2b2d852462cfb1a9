"""Parses the request line and headers with llhttp, and adds the limits and checks that it lacks.

As in Vault, the request line may have non-ASCII bytes. They are percent-encoded, so that the rest of the server sees
only one spelling of a path.
"""

from typing import NamedTuple
from urllib.parse import urlsplit

from httptools import HttpParserError, HttpParserUpgrade, HttpRequestParser
from multidict import CIMultiDict, CIMultiDictProxy

_UNIQUE_HEADERS = frozenset({"content-length", "host", "transfer-encoding"})
"""A proxy could read a repetition of these differently from this server, so it is rejected."""
_FIRST_VALUE_HEADERS = frozenset(
    {"content-location", "content-range", "content-type", "etag", "max-forwards", "server", "user-agent"}
)
"""These affect neither framing nor access, so a repetition is ignored, as in Vault."""
_LINE_OVERHEAD_BYTES = 256  # for the method and version, or a header's name
_PERCENT_ENCODING = [chr(byte) if byte < 0x80 else f"%{byte:02X}" for byte in range(256)]
"""A table for ``str.translate``. Anyone can send a long request line, so no Python code must run for each byte."""


class Head(NamedTuple):
    """The request line and headers of a request. ``closes`` is true if the connection must close after it."""

    target: str
    version: tuple[int, int]
    headers: CIMultiDictProxy[str]
    closes: bool


class BadHead(ValueError):
    """The data is not a valid request head. ``long_line`` is true if the cause is a line that is too long."""

    def __init__(self, *, long_line: bool = False) -> None:
        super().__init__()
        self.long_line = long_line


class HeadParser:
    """Parses the head of one request, which may arrive in pieces. It accepts only the methods that llhttp knows."""

    __slots__ = ("_builder", "_in_request_line", "_line_bytes", "_parser")

    def __init__(self, max_line_bytes: int, max_headers: int) -> None:
        self._builder = _HeadBuilder(max_line_bytes, max_headers)
        self._parser = HttpRequestParser(self._builder)
        self._in_request_line = True
        self._line_bytes = 0  # of the line that is still incomplete

    def feed(self, data: bytes) -> Head | None:
        """Parse more data, and return the head once it is complete, otherwise None.

        ``data`` must not extend beyond the head. Raises BadHead if the head is invalid.
        """
        if self._in_request_line:
            line, line_feed, rest = data.partition(b"\n")
            self._in_request_line = not line_feed
            if not line.isascii():
                data = line.decode("latin-1").translate(_PERCENT_ENCODING).encode() + line_feed + rest
        builder = self._builder
        builder.parser = self._parser
        try:
            self._parser.feed_data(data)
        except HttpParserUpgrade:
            pass  # The head is complete, and the handler decides about the upgrade.
        except HttpParserError:
            raise BadHead(long_line=builder.has_long_line) from None
        finally:
            del builder.parser  # In a reference cycle, the heads of closed connections would stay in memory.
        if builder.head is None:  # httptools buffers a header of any size until it is complete
            _, line_feed, rest = data.rpartition(b"\n")
            self._line_bytes = len(rest) + (0 if line_feed else self._line_bytes)
            if self._line_bytes > builder.max_line_bytes + _LINE_OVERHEAD_BYTES:
                raise BadHead(long_line=True)
        return builder.head


class _HeadBuilder:
    """The callbacks of httptools, which turns their exceptions into HttpParserError."""

    parser: HttpRequestParser

    def __init__(self, max_line_bytes: int, max_headers: int) -> None:
        self.max_line_bytes = max_line_bytes
        self.has_long_line = False
        self.head: Head | None = None
        self._remaining_headers = max_headers
        self._target = b""
        self._headers: CIMultiDict[str] = CIMultiDict()

    def on_url(self, piece: bytes) -> None:
        self._target += piece
        self.has_long_line = len(self._target) > self.max_line_bytes
        if self.has_long_line:
            raise ValueError("the target is too long")

    def on_header(self, raw_name: bytes, value: bytes) -> None:
        self._remaining_headers -= 1
        self.has_long_line = max(len(raw_name), len(value)) > self.max_line_bytes
        if self.has_long_line or self._remaining_headers < 0:
            raise ValueError("the headers exceed a limit")
        name = raw_name.decode()
        if name in self._headers:
            if name.lower() in _UNIQUE_HEADERS:
                raise ValueError(f"{name} is repeated")
            if name.lower() in _FIRST_VALUE_HEADERS:
                return
        self._headers.add(name, value.rstrip(b" \t").decode("utf-8", "surrogateescape"))

    def on_headers_complete(self) -> None:
        target, version = self._target.decode(), self.parser.get_http_version()
        if version == "1.1" and "Host" not in self._headers:
            raise ValueError("Host is missing")
        int(self._headers.get("Content-Length", 0))  # llhttp allows more leading zeros than Python converts
        if "Sec-WebSocket-Key1" in self._headers:
            raise ValueError("this draft of WebSocket sends a body without declaring it")
        if not target.startswith("/") and (self.parser.get_method(), target) != (b"OPTIONS", "*"):
            url = urlsplit(target)
            host, _ = url.hostname, url.port  # raises ValueError for an invalid port
            if not host:
                raise ValueError("an absolute target needs a host")
        closes = not self.parser.should_keep_alive()
        self.head = Head(target, (int(version[0]), int(version[2])), CIMultiDictProxy(self._headers), closes)
