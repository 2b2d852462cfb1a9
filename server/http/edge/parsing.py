"""Parses the method, path, query and form of a request. Invalid input raises InvalidRequest."""

import posixpath
import re
import urllib.parse
from typing import Any

from ....common.errors import InvalidRequest, NotFound
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.wire import parse_bool

OPERATIONS = {
    "GET": "read", "POST": "update", "PUT": "update", "PATCH": "patch", "DELETE": "delete",
    "LIST": "list", "SCAN": "scan", "HEAD": "header", "OPTIONS": "options",
}  # fmt: skip
_BROKEN_ESCAPE = re.compile(rb"%(?![0-9A-Fa-f]{2})")
_MAX_FORM_FIELDS = 10_000
_MAX_QUERY_BYTES = 7000  # reverse proxies limit the request line to 8 KiB
_DECODE_CHUNK_BYTES = 4096  # decoded between two yields to the event loop
_OCSP_REQUEST = re.compile(r"/v1/.+/ocsp/+M[A-Za-z0-9+/=%]{60,}")
"""An OCSP request in base64 (RFC 6960, appendix A.1). Many clients do not escape its slashes, so it must not be
normalized."""


def parse_api_path(raw: str) -> str | None:
    """Return the decoded path after ``/v1/``, or None if the client must be redirected to the normalized path.

    Raises NotFound for a path outside ``/v1/``.
    """
    if not raw.startswith("/v1/") or "//" in raw or "/." in raw:
        normal = posixpath.normpath(raw).lstrip("/") == raw.strip("/")
        if raw == "/" or not (normal or _OCSP_REQUEST.fullmatch(raw)):
            return None
        if not raw.startswith("/v1/"):
            raise NotFound("")
    path = raw[4:]
    if "%" in path:
        try:
            path = urllib.parse.unquote(path, errors="strict")
        except UnicodeDecodeError:
            raise InvalidRequest("the path is not valid UTF-8") from None
    return path


def parse_query(query: str) -> dict[str, Any]:
    """Parse a query string. A repeated parameter becomes a list."""
    try:
        values = urllib.parse.parse_qs(query, keep_blank_values=True, errors="strict", max_num_fields=1000)
    except ValueError:
        raise InvalidRequest("invalid query string: it must be UTF-8 and have at most 1000 parameters") from None
    return {key: value[0] if len(value) == 1 else value for key, value in values.items()}


async def parse_form(raw: bytes) -> dict[str, Any]:
    """Parse the fields of a form (URL standard, section 5.1). The values of repeated fields are joined with commas."""
    yielder = CooperativeYield()
    values: dict[str, list[str]] = {}
    try:
        if b";" in raw or raw.count(b"&") >= _MAX_FORM_FIELDS:  # servers interpret semicolons differently
            raise ValueError
        for field in filter(None, raw.split(b"&")):
            name, _, value = field.partition(b"=")
            values.setdefault(await _percent_decode(name, yielder), []).append(await _percent_decode(value, yielder))
    except ValueError:
        raise InvalidRequest("error parsing form data") from None
    return {key: ",".join(value) for key, value in values.items()}


def form_as_query(raw: bytes) -> str:
    """Return a form as a query string that is safe in a Location header."""
    query = urllib.parse.quote_from_bytes(raw[: _MAX_QUERY_BYTES + 1], safe="%&=+")
    if len(query) > _MAX_QUERY_BYTES:
        raise InvalidRequest(f"the form must not exceed {_MAX_QUERY_BYTES} bytes")
    return query


async def _percent_decode(text: bytes, yielder: CooperativeYield) -> str:
    """Percent-decode a form name or value. Raises ValueError if it is malformed.

    Decoding is slow, so this yields to other requests every few kilobytes.
    """
    text = text.replace(b"+", b" ")
    if b"%" not in text:
        return text.decode()
    if _BROKEN_ESCAPE.search(text):
        raise ValueError
    parts, start = [], 0
    while start < len(text):
        await yielder.maybe_yield()
        end = start + _DECODE_CHUNK_BYTES
        escape = text.rfind(b"%", end - 2, end)  # the end may be inside an escape
        end = end if escape < 0 else escape
        parts.append(urllib.parse.unquote_to_bytes(text[start:end]))
        start = end
    return b"".join(parts).decode()


def pop_read_operation(data: dict[str, Any]) -> str:
    """Return the operation that a GET request's query selects: list, scan or read. Removes the flags from ``data``."""
    flags = {flag: data.pop(flag) for flag in ("list", "scan") if flag in data}
    for flag, raw in flags.items():
        try:
            is_set = parse_bool(raw[0] if isinstance(raw, list) else raw)
        except ValueError:
            raise InvalidRequest("") from None
        if is_set:
            return flag
    return "read"
