"""Request body framing (RFC 9112, section 6): Content-Length and chunked transfer encoding."""

import re

_MAX_LINE_BYTES = 4 << 10
_MAX_TRAILERS = 128
_CHUNK = re.compile(rb"([0-9A-Fa-f]{1,15})(?:;[^\r\n\0]*)?\r\n")  # section 7.1, with extensions
_TRAILER = re.compile(rb"[-!#$%&'*+.^`|~\w]+:[\t\x20-\x7e\x80-\xff]*\r\n")  # a field line (RFC 9110, section 5)


class Framing:
    """An incremental decoder for a body of ``length`` bytes, or a chunked body if it is None. Trailers are ignored."""

    __slots__ = ("_chunked", "_line", "_remaining", "_trailers", "ended")

    def __init__(self, length: int | None) -> None:
        self.ended = False
        self._chunked = length is None
        self._remaining = length  # bytes left in the body or the current chunk; None between chunks
        self._line = b""  # an incomplete line
        self._trailers: int | None = None  # number of trailers; None before the last chunk

    def feed(self, data: bytes) -> tuple[bytes, int]:
        """Decode ``data``, and return the body content and the number of bytes consumed. Raises ValueError if it is
        malformed.
        """
        content, offset = [], 0
        while offset < len(data) and not self.ended:
            if self._remaining:
                piece = data[offset : offset + self._remaining]
                content.append(piece)
                self._remaining -= len(piece)
                offset += len(piece)
                self.ended = not (self._remaining or self._chunked)
                continue
            end = data.find(b"\n", offset) + 1 or len(data)
            self._line += data[offset:end]
            offset = end
            if len(self._line) > _MAX_LINE_BYTES:
                raise ValueError("a line of a chunked body is too long")
            if self._line.endswith(b"\n"):
                self._read_line(self._line)
                self._line = b""
        return b"".join(content), offset

    def _read_line(self, line: bytes) -> None:
        """Process one line of a chunked body: a chunk terminator, a chunk size, a trailer or the final empty line."""
        if self._remaining == 0 and line == b"\r\n":  # the end of a chunk
            self._remaining = None
        elif self._remaining is None and self._trailers is None and (chunk := _CHUNK.fullmatch(line)):
            self._remaining = int(chunk[1], 16) or None
            self._trailers = None if self._remaining else 0
        elif self._trailers is not None and line == b"\r\n":
            self.ended = True
        elif self._trailers is not None and self._trailers < _MAX_TRAILERS and _TRAILER.fullmatch(line):
            self._trailers += 1
        else:
            raise ValueError("a chunked body is malformed")
