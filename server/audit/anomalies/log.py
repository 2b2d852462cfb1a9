"""Reads audit logs, either completely in chronological order, or backwards to find the latest requests for a path."""

import bz2
import gzip
import heapq
import io
import lzma
import re
import sys
import zlib
from collections.abc import Iterable, Iterator, Sequence
from compression import zstd
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import IO, Any, Final

import orjson

from .access import Access, parse

_DECOMPRESSORS: Final[dict[bytes, Any]] = {
    b"\x1f\x8b": gzip.open, b"BZh": bz2.open, b"\xfd7zXZ\0": lzma.open, b"\x28\xb5\x2f\xfd": zstd.open,
}  # fmt: skip
_UNSUPPORTED_FORMATS: Final = {
    b"\xff\xfe": "is UTF-16 text: convert it with `iconv -f UTF-16 -t UTF-8`",
    b"\xfe\xff": "is UTF-16 text: convert it with `iconv -f UTF-16 -t UTF-8`",
}
_READ_ERRORS: Final = (EOFError, OSError, lzma.LZMAError, zlib.error, zstd.ZstdError)
_PARSE_ERRORS: Final = (KeyError, TypeError, AttributeError, ValueError, OverflowError)
_MAX_LINE_BYTES: Final = 64 << 20  # requests are limited to half of this
_MAX_REPORTED_LINES: Final = 5
_BLOCK_BYTES: Final = 1 << 20
_REQUEST_MARKER: Final = b'","type":"request",'  # after the time, which is the first field
_RESPONSE_MARKER: Final = b'","type":"response",'
_MARKER_SEARCH_BYTES: Final = 70  # the time and type fields fit in this prefix
_DOCKER_PREFIX: Final = b'{"log":"'
_CRI_PREFIX: Final = re.compile(rb"\d{4}-\d\d-\d\dT\S+ (stdout|stderr) ([PF]) ")


class UnreadableLog(Exception):
    """A log cannot be read. The message names the file and the cause."""


class ContainerLog:
    """Reassembles the original lines from the log files of container runtimes.

    Docker writes a JSON object per line; containerd, CRI-O and Podman prefix each line with the time, the stream and
    ``F``. Both formats split long lines. Lines in any other format are passed through unchanged.
    """

    def __init__(self, max_line_bytes: int) -> None:
        self._max_line_bytes = max_line_bytes
        self._parts: dict[str, list[bytes]] = {}  # fragments of incomplete lines, by stream

    @property
    def has_fragments(self) -> bool:
        return bool(self._parts)

    def feed_line(self, raw: bytes) -> bytes | None:
        """Consume one raw line and return the original line that it completes, or None if more fragments follow."""
        if raw.startswith(_DOCKER_PREFIX):
            try:
                record = orjson.loads(raw)
                stream, text = str(record.get("stream")), str(record["log"]).encode()
            except ValueError, KeyError:
                return raw
            is_complete = text.endswith(b"\n")
        elif match := _CRI_PREFIX.match(raw):
            stream, text, is_complete = match[1].decode(), raw[match.end() :], match[2] == b"F"
            text = text if is_complete else text.rstrip(b"\n")
        else:
            return raw
        parts = self._parts.setdefault(stream, [])
        parts.append(text)
        if not is_complete and sum(map(len, parts)) < self._max_line_bytes:
            return None
        del self._parts[stream]
        return b"".join(parts)


class AuditLog:
    """Iterates over the completed requests in audit logs, in chronological order.

    Each name is a file, which may be compressed, or ``-`` for standard input. Prefixes added by syslog or by a
    container runtime are ignored. Lines without an entry are skipped: ``damaged`` counts them, and ``damage`` lists the
    first few with the cause.
    """

    def __init__(self, names: Sequence[str]) -> None:
        self._names = names
        self.entries = 0
        self.damaged = 0
        self.damage: list[str] = []

    def __iter__(self) -> Iterator[Access]:
        """Merge the requests of all logs by time. Raises UnreadableLog if a log cannot be opened."""
        logs = [self._read_accesses(name) for name in self._names]
        return logs[0] if len(logs) == 1 else heapq.merge(*logs)

    def _read_accesses(self, name: str) -> Iterator[Access]:
        """Yield the completed requests in one log, skipping damaged lines."""
        with _open_log(name) as file:
            number, container = 0, ContainerLog(_MAX_LINE_BYTES)
            try:
                for number in count(1):
                    line = file.readline(_MAX_LINE_BYTES)
                    if not line:
                        if container.has_fragments:
                            self._skip_line(name, number - 1, "the last line is incomplete")
                        return
                    if len(line) == _MAX_LINE_BYTES and not line.endswith(b"\n"):
                        self._skip_line(name, number, "the line is too long")
                        while line and not line.endswith(b"\n"):
                            line = file.readline(_MAX_LINE_BYTES)
                        continue
                    full_line = container.feed_line(line)
                    if full_line is not None and (access := self._parse_line(name, number, full_line)) is not None:
                        yield access
            except _READ_ERRORS as error:
                self._skip_line(name, number, f"the rest cannot be read ({error})")

    def _parse_line(self, name: str, number: int, line: bytes) -> Access | None:
        """Parse line ``number`` of the log ``name``. Returns None for a request entry, a blank line or a damaged
        line.
        """
        start = line.find(b"{")
        is_request = line.find(_REQUEST_MARKER, start, start + _MARKER_SEARCH_BYTES) > 0 and line.endswith(b"}\n")
        if is_request and _RESPONSE_MARKER not in line:  # after a crash, the next entry may continue a partial line
            self.entries += 1  # parsing request entries would double the time, and the response has the same data
            return None
        if start < 0:
            if line.strip():
                self._skip_line(name, number, "no JSON")
            return None
        try:
            access = parse(orjson.loads(line[start:] if start else line))
        except orjson.JSONDecodeError:
            self._skip_line(name, number, "the JSON is incomplete or damaged")
        except _PARSE_ERRORS:
            self._skip_line(name, number, "not an audit entry")
        else:
            self.entries += 1
            return access
        return None

    def _skip_line(self, name: str, number: int, reason: str) -> None:
        """Count a damaged line, and keep its location and cause if it is one of the first."""
        self.damaged += 1
        if len(self.damage) < _MAX_REPORTED_LINES:
            self.damage.append(f"{'standard input' if name == '-' else name}:{number}: {reason}")


@contextmanager
def _open_log(name: str) -> Iterator[IO[bytes]]:
    """Open a log, decompressing it if necessary. Raises UnreadableLog if it cannot be read or has an unsupported
    format.
    """
    try:
        raw: Any = sys.stdin.buffer if name == "-" else open(name, "rb", buffering=0)  # noqa: SIM115 - closed below
        with io.BufferedReader(raw, _BLOCK_BYTES) as file:
            head = file.peek(6)
            if reason := next((reason for magic, reason in _UNSUPPORTED_FORMATS.items() if head.startswith(magic)), ""):
                raise UnreadableLog(f"{name}: {reason}")
            decompress = next((opener for magic, opener in _DECOMPRESSORS.items() if head.startswith(magic)), None)
            yield file if decompress is None else io.BufferedReader(decompress(file), _BLOCK_BYTES)
    except OSError as error:
        raise UnreadableLog(f"{name}: {error.strerror}") from None


def last_requests(logs: Iterable[Path], path: str, max_bytes: int = sys.maxsize) -> Iterator[Access]:
    """Yield the completed requests for ``path`` (see `Access.matches_path`), newest first. An empty path matches all.

    ``logs`` are uncompressed files, newest first. They are read backwards, only as far as the caller iterates, and up
    to about ``max_bytes``. This blocks, so call it in a thread.
    """
    text = _prefilter_text(path)
    for log in logs:
        if max_bytes <= 0:
            return
        for line in _grep_backwards(log, text, max_bytes):
            try:
                access = parse(orjson.loads(line[line.find(b"{") :]))
            except _PARSE_ERRORS:
                continue
            if access is not None and (not path or access.matches_path(path)):
                yield access
        max_bytes -= log.stat().st_size


def _prefilter_text(path: str) -> bytes:
    """Return a substring of every entry for ``path``, so that most other entries can be skipped without parsing."""
    name = path.removesuffix("/").rpartition("/")[2]
    if name == "+" or name.endswith("*"):
        return b""
    return orjson.dumps(name + "/")[1:-1] if path.endswith("/") else orjson.dumps(name)[1:] if name else b""


def _grep_backwards(log: Path, text: bytes, max_bytes: int) -> Iterator[bytes]:
    """Yield the lines that contain ``text`` in the last ``max_bytes`` of a file, last line first. Raises OSError."""
    with log.open("rb") as file:
        end, rest = file.seek(0, io.SEEK_END), b""
        last = max(0, end - max_bytes)
        while end > last:
            start = max(0, end - _BLOCK_BYTES)
            file.seek(start)
            block = file.read(end - start) + rest
            end = start
            # the text before this belongs to a line from an earlier block
            first = block.find(b"\n") + 1 if start else 0
            if start and not first:
                rest = block
                continue
            rest, lines = block[:first], block[first:]
            if text in lines:
                yield from (line for line in reversed(lines.split(b"\n")) if text in line)
