"""Splits a client's byte stream into HTTP requests (RFC 9112).

The head parser is given one request at a time. Each request can therefore have a method that it does not know, and an
error in one request does not affect earlier ones.
"""

import re
from typing import final

from ...common.errors import CaveauError
from .framing import Framing
from .head_parser import BadHead, Head, HeadParser
from .http_request import HTTP_1_1, HttpRequest, RequestConnection
from .request_body import NO_BODY, RequestBody

MAX_LINE_BYTES = 32 << 10
"""Maximum length of the request line and of each header, in bytes. The longest ones have tokens and JWTs."""
MAX_HEADERS = 128
_FORWARDED_LIMITS = 256 << 10, MAX_HEADERS + 8
"""The same limits for requests from another process. It adds headers, one of them with the client's certificates."""
_HOST = re.compile(r"[\w.~!$&'()*+,;=:%\[\]-]*", re.ASCII)  # RFC 3986, section 3.2.2, with a port
_VERBS = {f"{verb} ".encode(): verb for verb in ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS")}
_SUBSTITUTE_VERB = b"POST "
"""The method that is passed to llhttp in place of nonstandard ones. It does not know some of them, including ``LIST``
and ``SCAN``, and treats ``CONNECT`` specially."""
_MAX_VERB_LENGTH = 32
_VERB = re.compile(rb"[-!#$%&'*+.^`|~\w]+ ?", re.ASCII)  # RFC 9110, section 5.6.2
_VERSION = re.compile(rb"HTTP/\d\.\d\r\n")
_TAIL_BYTES = len(b"HTTP/1.1\r")  # kept between packets, to check the version and to find the end of the head
_AUTHORITY = re.compile(r"[^/?#]+://[^/?#]+")
_EMPTY_CODING = re.compile(rb"\r\ntransfer-encoding:[ \t]*\r\n", re.IGNORECASE)  # to llhttp, a syntax error
_ONLY_CHUNKED = "the only supported transfer coding is chunked"


@final
class BadHttp(CaveauError):
    """The data is not a valid request, so the start of the next request cannot be determined."""

    def __init__(self, status: int, message: str = "malformed HTTP request") -> None:
        super().__init__(message)
        self.status = status


class RequestParser:
    """An incremental parser for the requests of one connection. It holds no reference to the connection between
    requests.

    ``between_requests`` is true if the next byte starts a new request. ``body`` is the body that is currently arriving.
    """

    __slots__ = (
        "_framing",
        "_head_parser",
        "_lines",
        "_partial_verb",
        "_size",
        "_tail",
        "_verb",
        "between_requests",
        "body",
    )

    def __init__(self) -> None:
        self.between_requests = True
        self.body: RequestBody | None = None
        self._framing: Framing
        self._partial_verb = b""  # an incomplete method
        self._verb = ""
        self._head_parser: HeadParser | None = None  # set while a head is arriving
        self._size = self._lines = 0  # bytes and lines of the head so far
        self._tail = b""  # the last bytes of the head so far

    def feed(self, data: bytes, connection: RequestConnection) -> tuple[HttpRequest | None, bytes]:
        """Parse more data. Returns the request if its head has just completed, and any data beyond the end of the
        request.

        Raises BadHttp if the data is malformed.
        """
        request = None
        if self.body is None:
            request, data = self._read_head(data, connection)
            if self.body is None:
                return request, data
        try:
            content, size = self._framing.feed(data)
        except ValueError:
            raise BadHttp(400) from None
        self.body.feed(content, ended=self._framing.ended)
        if self._framing.ended:
            self.between_requests, self.body = True, None
        return request, data[size:]

    def _read_head(self, data: bytes, connection: RequestConnection) -> tuple[HttpRequest | None, bytes]:
        """Parse more of a head. Returns the request if the head ends in ``data``, and the data after the head."""
        if self._head_parser is None:
            data = (self._partial_verb + data).lstrip(b"\r\n")  # RFC 9112, section 2.2
            self.between_requests, self._partial_verb = not data, b""
            if not data or (split := _split_verb(data)) is None:
                self._partial_verb = data
                return None, b""
            self._verb, data = split
            limits = _FORWARDED_LIMITS if connection.listener.forwarded else (MAX_LINE_BYTES, MAX_HEADERS)
            self._head_parser = HeadParser(*limits)
        window = self._tail + data
        end = window.find(b"\r\n\r\n") + 4
        complete = end > 3
        end = end - len(self._tail) if complete else len(data)
        try:
            head = self._head_parser.feed(data[:end])
        except BadHead as error:
            raise self._to_http_error(error, data) from None
        if not self._lines and b"\n" in window and not _VERSION.match(window, window.index(b"\n") - _TAIL_BYTES):
            raise BadHttp(400)  # llhttp also accepts RTSP, and reports only the version number
        if (head is None) == complete:
            raise BadHttp(400)  # the parser disagrees about where the head ends
        if head is None:
            self._size += len(data)
            self._lines += data.count(b"\n")
            self._tail = window[-_TAIL_BYTES:]
            return None, b""
        self._head_parser, self._size, self._lines, self._tail = None, 0, 0, b""
        return self._build_request(head, connection), data[end:]

    def _to_http_error(self, error: BadHead, data: bytes) -> BadHttp:
        """Map a head parser error to a 414, 431, 501 or 400 error."""
        if error.long_line:
            if self._lines or 0 <= data.find(b"\n") <= MAX_LINE_BYTES - self._size:
                return BadHttp(431, "a header is too long")
            return BadHttp(414, "the request line is too long")
        if self._lines + data.count(b"\n") > MAX_HEADERS:
            return BadHttp(431, f"there are more than {MAX_HEADERS} headers")
        return BadHttp(501, _ONLY_CHUNKED) if _EMPTY_CODING.search(data) else BadHttp(400)

    def _build_request(self, head: Head, connection: RequestConnection) -> HttpRequest:
        """Validate a parsed head, set up the body framing, and build the request. Raises BadHttp if the head is
        unacceptable.
        """
        target, version, headers, closes = head
        keep_alive = not (closes or self._verb == "CONNECT")  # no further HTTP request may follow
        if version[0] != 1:
            raise BadHttp(505, "only HTTP/1.0 and HTTP/1.1 are supported") if version[0] else BadHttp(400)
        if not _HOST.fullmatch(headers.get("Host", "")):
            raise BadHttp(400, "malformed Host header")
        coding = headers.get("Transfer-Encoding")
        # lower() turns the Kelvin sign into "k", and llhttp does not check the coding of a request with Upgrade. A
        # proxy would not take such a value for "chunked", and would see the next request begin somewhere else.
        if coding is not None and not (coding.isascii() and coding.lower() == "chunked"):
            raise BadHttp(501, _ONLY_CHUNKED)
        expected = headers.get("Expect") if version == HTTP_1_1 else None
        if expected is not None and expected.lower() != "100-continue":
            raise BadHttp(417, "the only supported expectation is 100-continue")
        length = int(headers.get("Content-Length", 0))  # the parser has checked it
        if coding is None and not length:
            self.between_requests, body = True, NO_BODY
        else:
            self._framing = Framing(length if coding is None else None)
            self.body = body = RequestBody(connection.transport)
            keep_alive = keep_alive and (coding is None or version == HTTP_1_1)  # RFC 9112, section 6.1
        if not target.startswith("/") and target != "*":  # the absolute form (section 3.2.2)
            target = "/" + _AUTHORITY.sub("", target, count=1).removeprefix("/")
        request = HttpRequest(self._verb, target, headers, version, keep_alive, body, connection)
        request.expects_continue = expected is not None
        return request


def _split_verb(data: bytes) -> tuple[str, bytes] | None:
    """Return a request's method, and its data with any method that llhttp cannot handle replaced by POST.

    Returns None if more data is needed. Data that does not start with a method is returned unchanged, so that the
    parser rejects it.
    """
    match = _VERB.match(data, 0, _MAX_VERB_LENGTH)
    if match is None:
        return "", data
    verb = match[0]
    if standard_method := _VERBS.get(verb):
        return standard_method, data
    if verb.endswith(b" "):
        return verb[:-1].decode(), _SUBSTITUTE_VERB + data[len(verb) :]
    return None if len(verb) == len(data) < _MAX_VERB_LENGTH else ("", data)
