"""Wraps aiohttp's parser for HTTP request heads, without the rest of aiohttp's server.

This is the only module that uses undocumented parts of aiohttp. It tests them at import time.
"""

from __future__ import annotations

import importlib.util
import sys
from importlib import import_module
from importlib.metadata import version
from types import ModuleType
from typing import Any, NamedTuple

from multidict import CIMultiDictProxy

from ...framework.host.library_parts import needs
from .head_normalizer import HeadNormalizer

_PACKAGE_NAME = "aiohttp"


class _LazyPackage(ModuleType):
    """A lazy stand-in for the ``aiohttp`` package. Submodules are imported separately; any other attribute loads it
    all.

    The full package includes the client, which reads the system's CA certificates twice. The server needs neither, and
    skipping them saves 70 of 270 ms at startup, and 3.5 of 37 MB.
    """

    def __getattr__(self, name: str) -> Any:
        if name == "__version__":
            return version(_PACKAGE_NAME)
        if name.startswith("__"):
            raise AttributeError(name)
        if importlib.util.find_spec(f"{_PACKAGE_NAME}.{name}") is not None:
            return import_module(f"{_PACKAGE_NAME}.{name}")
        self.__class__ = ModuleType  # type: ignore[assignment]
        self.__spec__.loader.exec_module(self)  # type: ignore[union-attr]
        return getattr(self, name)


with needs(_PACKAGE_NAME, "the HTTP parser"):
    if _PACKAGE_NAME not in sys.modules:
        _spec = importlib.util.find_spec(_PACKAGE_NAME)
        assert _spec is not None
        sys.modules[_PACKAGE_NAME] = importlib.util.module_from_spec(_spec)
        sys.modules[_PACKAGE_NAME].__class__ = _LazyPackage
    from aiohttp.http_exceptions import HttpProcessingError, LineTooLong
    from aiohttp.http_parser import HttpRequestParser


class Head(NamedTuple):
    """The request line and headers of a request. ``closes`` is true if the connection must close after it."""

    target: str
    version: tuple[int, int]
    headers: CIMultiDictProxy[str]
    closes: bool


class BadHead(ValueError):
    """The data is not a valid request head. ``long_line`` is true if the cause is a line that is too long."""

    def __init__(self, *, long_line: bool) -> None:
        super().__init__()
        self.long_line = long_line


class HeadParser:
    """Parses the head of one request, which may arrive in pieces. It accepts only the methods that llhttp knows."""

    __slots__ = ("_normalizer", "_parser")

    def __init__(self, max_line_bytes: int, max_headers: int) -> None:
        self._normalizer = HeadNormalizer()
        unused: Any = _PACKAGE_NAME  # stands in for the connection and event loop, which only bodies need
        self._parser = HttpRequestParser(
            unused,
            unused,
            1,
            max_line_size=max_line_bytes,
            max_field_size=max_line_bytes,
            max_headers=max_headers,
            auto_decompress=False,
        )

    def feed(self, data: bytes) -> Head | None:
        """Parse more data, and return the head once it is complete, otherwise None.

        ``data`` must not extend beyond the head. Raises BadHead if the head is invalid.
        """
        try:
            messages, _, _ = self._parser.feed_data(self._normalizer.feed(data))
        except HttpProcessingError as error:
            raise BadHead(long_line=isinstance(error, LineTooLong)) from None
        if not messages:
            return None
        message = messages[0][0]
        headers = self._normalizer.without_repeats(message.headers)
        return Head(message.path, message.version, headers, message.should_close)


def _self_test() -> None:
    """Check that aiohttp's parser behaves as ``HeadParser`` expects, and raise an exception if it does not."""
    parser = HeadParser(64, 2)
    if parser.feed(b"POST /a?b HTTP/1.1\r\nHost: c\r\n") is not None:
        raise ValueError("it finds the end of a head too early")
    head = parser.feed(b"Content-Length: 1\r\n\r\n")
    if head is None or [*head] != ["/a?b", (1, 1), {"Host": "c", "Content-Length": "1"}, False]:
        raise ValueError(f"it returns {head}")
    for invalid_head, long_line in (
        (b"GET /%b" % bytes(64), False),
        (b"GET /%b" % (b"a" * 65), True),
        (b"GET / HTTP/1.1\r\nA: %b\r\nB: c\r\n" % (b"a" * 65), True),
        (b"GET / HTTP/1.1\r\n%b" % (b"A: b\r\n" * 4), False),
    ):
        try:
            HeadParser(64, 2).feed(invalid_head)
        except BadHead as error:
            if error.long_line == long_line:
                continue
        raise ValueError(f"it accepts {invalid_head!r}")


with needs(_PACKAGE_NAME, "the HTTP parser"):
    _self_test()
