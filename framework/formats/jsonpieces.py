"""Parses and serializes large JSON texts incrementally, so that other requests can run in between.

orjson parses a text in one call and holds the GIL meanwhile. So a large text is cut into pieces, and each becomes a
complete JSON text: ``[1,2,3]`` is parsed as ``[1]`` and ``[null,2,3]``, whose first element is dropped. An array or
object that is still open at the end of a piece is continued by the next ones.

To find the cut points, Python code looks only at brackets. Everything else is done by methods of ``bytes``.
"""

import asyncio
import math
import re
import secrets
from collections.abc import Iterator
from dataclasses import fields
from time import perf_counter
from typing import Any

from ..concurrency.cooperative_yield import CooperativeYield, long_step
from . import jsontext
from .jsonlimits import LimitExceeded, Limits, Reader

MAX_PIECE_BYTES = 64 << 10
"""Texts of up to this many bytes are parsed in one step, which takes about a millisecond."""
_UNLIMITED = Limits(**{limit_field.name: math.inf for limit_field in fields(Limits)})
_WINDOW_BYTES = 16 << 10  # bytes that are searched for brackets in one step
_TIME_SLICE_SECONDS = 0.001  # how long to run before yielding
_MAX_ESCAPE_BYTES = 6  # the longest encoding of one byte: \\u0041
# A batch is a run of objects without brackets inside, which needs no step for each.
_BRACKET = re.compile(rb"(\{[^][{}]*+\}(?:,\s*+\{[^][{}]*+\})*+)|[][{}]")
_ARRAY, _ARRAY_END = b"[]"
_OPENING = b"[{"
_MARK = secrets.token_hex(16)  # a string that no client can know
_QUOTED = b'"%b"' % _MARK.encode()
_FIRST = {True: b"[", False: b"{"}
_CONTINUED = {True: b"[null", False: b"{%b:null" % _QUOTED}
_END = {True: b"]", False: b"}"}
_OPEN_END = {True: b"null]", False: b"%b}" % _QUOTED}


async def loads(raw: bytes, reader: Reader) -> Any:
    """Parse like ``reader.loads``, but incrementally. Concurrent calls take turns through ``reader.lock``."""
    parsing = _IncrementalParser(raw, reader)
    steps = parsing.steps()
    has_more = True
    while has_more:
        async with reader.lock:
            end = perf_counter() + _TIME_SLICE_SECONDS
            while has_more and perf_counter() < end:
                has_more = next(steps, False)
            await asyncio.sleep(0)
    return parsing.value


async def loads_stored(raw: bytes) -> Any:
    """Parse a previously accepted text without limits, incrementally if it is large."""
    return await loads(raw, Reader(_UNLIMITED)) if len(raw) > MAX_PIECE_BYTES else jsontext.loads(raw)


async def dumps_as_sent(value: Any) -> bytes:
    """Serialize like ``jsontext.dumps_as_sent``, but incrementally. The value must come from ``loads``."""
    slices = CooperativeYield()
    pieces = []
    for piece in _serialize_chunks(value):
        pieces.append(piece)
        await slices.maybe_yield()
    async with long_step():
        return b"".join(pieces)


class _Container:
    """An array or object that spans several pieces.

    ``value`` is the part parsed so far, ``start`` is where the rest begins, and ``continued`` is whether anything has
    been parsed yet.
    """

    def __init__(self, start: int, *, is_list: bool) -> None:
        self.start = start
        self.is_list = is_list
        self.continued = False
        self.value: Any = [] if is_list else {}


class _IncrementalParser:
    """The state of an incremental parse of ``raw``. The text is treated as the only element of an array.

    ``_long`` has the containers whose text does not fit in one piece, and ``_short`` the open containers inside the
    last of those. ``_short`` stores an array as its position, and an object as its negated position.
    """

    def __init__(self, raw: bytes, reader: Reader) -> None:
        self._raw = raw
        self._reader = reader
        self._long = [_Container(0, is_list=True)]
        self._short: list[int] = []
        self._strings = 0
        self._values = 1
        self._token_start = 0  # where an unfinished string, number or whitespace may have started
        self._max_token_bytes = _MAX_ESCAPE_BYTES * reader.limits.max_json_string_value_length

    @property
    def value(self) -> Any:
        """The parsed JSON value, once parsing is complete."""
        (value,) = self._long[0].value
        return value

    def steps(self) -> Iterator[bool]:
        """Parse the text. Yields True between two steps. Raises LimitExceeded, or ValueError for invalid JSON."""
        short, max_depth = self._short, self._reader.limits.max_json_depth
        for offset, text in _without_strings(self._raw):
            self._check_totals(offset, text)
            done = 0
            full = self._long[-1].start + MAX_PIECE_BYTES - offset  # where in ``text`` there is enough for a piece
            for match in _BRACKET.finditer(text):
                index = match.start()
                if index > full:
                    self._cut(offset, text, done, index)
                    full = self._long[-1].start + MAX_PIECE_BYTES - offset
                done = match.end()
                bracket = text[index]
                if bracket in _OPENING:
                    if len(short) + len(self._long) > max_depth:
                        raise LimitExceeded("exceeded max depth", "max_json_depth", max_depth)
                    if not match.lastindex:
                        short.append(offset + done if bracket == _ARRAY else -offset - done)
                elif not short:
                    self._close_container(offset + index, is_list=bracket == _ARRAY_END)
                    full = self._long[-1].start + MAX_PIECE_BYTES - offset
                elif (short.pop() > 0) != (bracket == _ARRAY_END):
                    raise ValueError(f"unexpected bracket at byte {offset + index}")
            if len(text) > full:
                self._cut(offset, text, done, len(text))
            yield True
        if short or len(self._long) > 1:
            raise ValueError("unexpected end of data")
        self._parse(len(self._raw))
        if len(self._long[0].value) != 1:
            raise ValueError("unexpected content after the value")

    def _check_totals(self, offset: int, text: bytes) -> None:
        """Count the strings and values that start in ``text``, and check the limits before they are parsed."""
        strings = jsontext.count_byte(text, b'"') // 2
        values = sum(jsontext.count_byte(text, mark) for mark in (b",", b":", b"[", b"{"))
        if strings or values:
            self._strings += strings
            self._values += values
            self._token_start = offset
            self._reader.check_size(len(self._raw), self._strings, self._values)
        elif offset - self._token_start > self._max_token_bytes:
            max_length = self._reader.limits.max_json_string_value_length
            raise LimitExceeded("a value is too long", "max_json_string_value_length", max_length)

    def _close_container(self, end: int, *, is_list: bool) -> None:
        """Finish parsing the innermost long container, which ends at ``end``."""
        if len(self._long) == 1 or self._long[-1].is_list != is_list:
            raise ValueError(f"unexpected bracket at byte {end}")
        self._parse(end)
        self._long.pop()
        self._long[-1].start = end + 1

    def _cut(self, offset: int, text: bytes, start: int, end: int) -> None:
        """Parse the accumulated text as a piece. ``text[start:end]`` belongs to the innermost container."""
        while self._short and offset + end - self._long[-1].start > MAX_PIECE_BYTES:
            opened = self._short.pop(0)
            inner = _Container(abs(opened), is_list=opened > 0)
            self._parse(inner.start - 1, inner)
            self._long.append(inner)
        comma = text.rfind(b",", start, end)
        if comma >= 0 and not self._short and offset + comma > self._long[-1].start:
            self._parse(offset + comma)

    def _parse(self, end: int, inner: _Container | None = None) -> None:
        """Parse the text of the innermost long container up to ``end``, where ``inner`` begins."""
        container = self._long[-1]
        is_list = container.is_list
        before = (_CONTINUED if container.continued else _FIRST)[is_list]
        piece = before + self._raw[container.start : end] + (_END if inner is None else _OPEN_END)[is_list]
        value = jsontext.loads_flat(piece)
        if container.continued:
            del value[0 if is_list else _MARK]
        if inner is not None:
            value[-1 if is_list else next(key for key in reversed(value) if value[key] == _MARK)] = inner.value
        self._reader.check_piece(piece, value)
        if is_list:
            container.value.extend(value)
        else:
            container.value.update(value)
        self._reader.check_count(container.value)
        container.continued, container.start = True, end


def _without_strings(raw: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the text in windows, each with its position. The contents of strings are replaced by zeros, or left out if
    they are long."""
    offset = 0
    while offset < len(raw):
        parts = _without_escapes(raw[offset : offset + _WINDOW_BYTES]).split(b'"')
        if len(parts) % 2 == 0:  # the last string does not end in this window
            parts.pop()
            if parts == [b""]:
                yield offset, b'""'
                for offset in _string_end(raw, offset + 1):  # noqa: B020  # continues behind the string
                    yield offset, b""
                continue
        parts[1::2] = map(bytes, map(len, parts[1::2]))
        text = b'"'.join(parts)
        yield offset, text
        offset += len(text)


def _string_end(raw: bytes, offset: int) -> Iterator[int]:
    """Search for the end of a string in steps. The last number is the position after it."""
    yield offset
    while offset < len(raw):
        text = _without_escapes(raw[offset : offset + MAX_PIECE_BYTES])
        quote = text.find(b'"')
        if quote >= 0:
            yield offset + quote + 1
            return
        offset += len(text) - (text.endswith(b"\\") and len(text) > 1)
        yield offset


def _without_escapes(text: bytes) -> bytes:
    """Replace escaped backslashes and quotes. Each remaining quote begins or ends a string."""
    return text.replace(b"\\\\", b"__").replace(b'\\"', b"__") if b"\\" in text else text


def _serialize_chunks(value: Any) -> Iterator[bytes]:
    """Yield the JSON text of a value in chunks, with sorted keys."""
    stack = [value]  # values, and texts between them, in reverse order
    while stack:
        item = stack.pop()
        if type(item) is bytes:
            yield item
        elif type(item) not in jsontext.CONTAINERS:
            yield jsontext.dumps_as_sent([item])[1:-1]  # small numbers are only detected inside a container
        elif jsontext.CONTAINERS.isdisjoint(map(type, item.values() if type(item) is dict else item)):
            yield from _serialize_flat_chunks(item)
        elif type(item) is dict:
            stack.append(b"}")
            for key in sorted(item, reverse=True):
                stack += item[key], b",%b:" % jsontext.dumps(key)
            stack[-1] = b"{" + stack[-1][1:]
        else:
            stack.append(b"]")
            for element in reversed(item):
                stack += element, b","
            stack[-1] = b"["


def _serialize_flat_chunks(item: dict[str, Any] | list[Any]) -> Iterator[bytes]:
    """Yield the JSON text of an object or array that has no nested containers, in chunks."""
    before, after = (b"{", b"}") if isinstance(item, dict) else (b"[", b"]")
    piece: list[Any] = []
    size = 0
    for member in sorted(item) if isinstance(item, dict) else item:
        value = item[member] if isinstance(item, dict) else member
        piece.append(member)
        size += len(value) if type(value) is str else 1
        if size > MAX_PIECE_BYTES:
            yield before + _serialize_piece(item, piece)
            before, piece, size = b",", [], 0
    if piece:
        yield before + _serialize_piece(item, piece) + after
    else:
        yield after if item else before + after


def _serialize_piece(item: dict[str, Any] | list[Any], piece: list[Any]) -> bytes:
    """Serialize the elements or keys in ``piece`` of ``item``, without the enclosing brackets."""
    return jsontext.dumps_as_sent({key: item[key] for key in piece} if isinstance(item, dict) else piece)[1:-1]
