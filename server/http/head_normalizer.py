"""Rewrites the two kinds of request heads that Vault accepts and aiohttp's parser rejects.

Non-ASCII bytes in the request line are percent-encoded, so that the rest of the server sees only one spelling of a
path. Of a header that does not affect framing or access, only the first value counts, as in Vault.
"""

from __future__ import annotations

import re

from multidict import CIMultiDict, CIMultiDictProxy

_REPEATABLE_HEADER = re.compile(
    rb"\n(?:content-location|content-range|content-type|etag|max-forwards|server|user-agent):", re.IGNORECASE
)
"""The headers that aiohttp allows only once, except for Content-Length, Transfer-Encoding and Host. A proxy could read
a repetition of those three differently from this server, so the parser must still reject it."""
_INCOMPLETE_NAME = re.compile(rb"\n([A-Za-z-]{0,16})\Z")  # may turn out to be one of the names above
_PLACEHOLDER_NAME = "X-Repeated"
_PERCENT_ENCODING = [chr(byte) if byte < 0x80 else f"%{byte:02X}" for byte in range(256)]
"""A table for ``str.translate``. Anyone can send a long request line, so no Python code must run for each byte."""


class HeadNormalizer:
    """Rewrites the head of one request, which may arrive in pieces."""

    __slots__ = ("_has_repeats", "_in_request_line", "_line_start", "_seen_names")

    def __init__(self) -> None:
        self._in_request_line = True
        self._line_start = b""  # if the last piece ended before a header's colon: a line feed, and the name so far
        self._seen_names: set[bytes] = set()
        self._has_repeats = False

    def feed(self, data: bytes) -> bytes:
        """Return what the parser should receive for ``data``. An incomplete header name is held back until the next
        call.
        """
        if self._in_request_line:
            line, line_feed, rest = data.partition(b"\n")
            self._in_request_line = not line_feed
            if not line.isascii():
                data = line.decode("latin-1").translate(_PERCENT_ENCODING).encode() + line_feed + rest
        # The line feed of ``_line_start`` only lets the patterns match. The parser has already received it.
        start = 1 if self._line_start else 0
        text = _REPEATABLE_HEADER.sub(self._rename_if_repeated, self._line_start + data)
        incomplete = _INCOMPLETE_NAME.match(text, max(text.rfind(b"\n"), 0))
        self._line_start = incomplete[0] if incomplete else b""
        return text[start : incomplete.start(1) if incomplete else None]

    def _rename_if_repeated(self, match: re.Match[bytes]) -> bytes:
        """Replace the name of a repeated header with a placeholder.

        The line is not removed, so that the parser still validates its value and counts it towards the limits.
        """
        name = match[0].lower()
        if name not in self._seen_names:
            self._seen_names.add(name)
            return match[0]
        self._has_repeats = True
        return f"\n{_PLACEHOLDER_NAME}:".encode()

    def without_repeats(self, headers: CIMultiDictProxy[str]) -> CIMultiDictProxy[str]:
        """Return the parsed headers without those that ``feed`` has renamed."""
        if not self._has_repeats:
            return headers
        remaining = CIMultiDict(headers)
        del remaining[_PLACEHOLDER_NAME]
        return CIMultiDictProxy(remaining)
