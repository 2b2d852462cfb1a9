"""Filter expressions, which select audit entries and events, and fields to remove from entries.

The language is that of Vault's audit filters:

    operation == update and mount_type == kv
    not (path matches "^sys/" or mount_point contains "test")
    "/request/data/name" == "x"

A selector is one of the five names in `FIELDS`, or a JSON pointer (RFC 6901) into the entry.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

import orjson

from ..framework.errors import InvalidRequest
from ..framework.records import dataclass

Entry = Mapping[str, Any]
Test = Callable[[Entry], bool]

FIELDS: Final = {
    "mount_point": "/request/mount_point",
    "mount_type": "/request/mount_type",
    "namespace": "/request/namespace/path",
    "operation": "/request/operation",
    "path": "/request/path",
}
_LONGEST: Final = 4096
_DEEPEST: Final = 50
_TOKEN: Final = re.compile(r'\s*(?:(==|!=|\(|\))|"((?:[^"\\]|\\.)*)"|`([^`]*)`|([\w./*+@:$-]+))')
_WORDS: Final = frozenset({"and", "or", "not", "in", "contains", "matches", "is", "empty"})


def condition(text: str, fields: Mapping[str, str] = FIELDS, *, patterns: bool = True) -> Test:
    """Compile an expression to a test. ``fields`` are names of selectors. Raises InvalidRequest.

    Without ``patterns``, regular expressions are refused. They can take very long, so only trusted users may send them.
    """
    if len(text) > _LONGEST:
        raise InvalidRequest(f"the expression is longer than {_LONGEST} characters")
    parser = _Parser(text, fields, patterns)
    test = parser.either()
    if parser.peek() is not None:
        raise parser.problem("the end")
    return test


@dataclass(frozen=True, slots=True)
class Exclusion:
    """Fields, as JSON pointers, that are removed from entries that pass ``test``."""

    test: Test
    fields: tuple[tuple[str, ...], ...]


def exclusions(text: str) -> tuple[Exclusion, ...]:
    """Parse the option ``exclude``: a JSON list of ``{"condition": ..., "fields": [...]}``. Raises InvalidRequest."""
    try:
        given: Any = orjson.loads(text)
        pairs = [(each.get("condition") or "", list(each["fields"])) for each in given]
        if not pairs or any(not isinstance(c, str) or not f for c, f in pairs) or len(text) > 4 * _LONGEST:
            raise ValueError
        return tuple(
            Exclusion(condition(test) if test else lambda _: True, tuple(_pointer(field) for field in fields))
            for test, fields in pairs
        )
    except (ValueError, AttributeError, TypeError, KeyError):
        raise InvalidRequest(
            'exclude is not a JSON list of {"condition": "...", "fields": ["/response/data"]}'
        ) from None


def without(entry: dict[str, Any], excluded: tuple[Exclusion, ...]) -> dict[str, Any]:
    """Remove the excluded fields from ``entry``, which is modified. All conditions are tested on the complete entry."""
    for fields in [each.fields for each in excluded if each.test(entry)]:
        for *above, last in fields:
            parent = _at(entry, above)
            if isinstance(parent, dict):
                parent.pop(last, None)
            elif isinstance(parent, list) and _at(entry, (*above, last)) is not None:
                parent[int(last)] = None  # the others keep their places, to which further pointers may refer
    return entry


def _pointer(text: object) -> tuple[str, ...]:
    if not isinstance(text, str) or not text.startswith("/"):
        raise ValueError("not a JSON pointer")
    return tuple(part.replace("~1", "/").replace("~0", "~") for part in text[1:].split("/"))


def _at(entry: Entry, pointer: Iterable[str]) -> Any:
    found: Any = entry
    for part in pointer:
        if isinstance(found, Mapping):
            found = found.get(part)
        elif isinstance(found, list) and part.isascii() and part.isdigit() and int(part) < len(found):
            found = found[int(part)]
        else:
            return None
    return found


def _text(value: Any) -> str:
    if value is None:
        return ""
    return value if isinstance(value, str) else orjson.dumps(value).decode()


class _Parser:
    def __init__(self, text: str, fields: Mapping[str, str], patterns: bool) -> None:
        self._fields, self._patterns = fields, patterns
        self._tokens: list[tuple[str, bool]] = []  # text, and whether it is quoted
        self._next = self._depth = 0
        position, end = 0, len(text.rstrip())
        while position < end:
            found = _TOKEN.match(text, position)
            if found is None:
                raise InvalidRequest(f"invalid expression at character {position + 1}")
            sign, quoted, raw, word = found.groups()
            if quoted is not None:
                self._tokens.append((re.sub(r"\\(.)", r"\1", quoted), True))
            else:
                self._tokens.append((raw, True) if raw is not None else (sign or word, False))
            position = found.end()

    def peek(self) -> str | None:
        """The next token; empty if it is quoted, and None at the end."""
        if self._next >= len(self._tokens):
            return None
        text, quoted = self._tokens[self._next]
        return "" if quoted else text

    def problem(self, expected: str) -> InvalidRequest:
        found = repr(self._tokens[self._next][0][:64]) if self._next < len(self._tokens) else "the end"
        return InvalidRequest(f"the expression must have {expected} instead of {found}")

    def take(self, *words: str) -> str | None:
        word = self.peek()
        if word in words:
            self._next += 1
            return word
        return None

    def value(self, expected: str) -> str:
        word = self.peek()
        if word is None or word in _WORDS or word in ("==", "!=", "(", ")"):
            raise self.problem(expected)
        self._next += 1
        return self._tokens[self._next - 1][0]

    def either(self) -> Test:
        return self._joined("or", self.both, any)

    def both(self) -> Test:
        return self._joined("and", self.one, all)

    def _joined(self, word: str, part: Callable[[], Test], join: Callable[[Iterable[bool]], bool]) -> Test:
        tests = [part()]
        while self.take(word):
            tests.append(part())
        return tests[0] if len(tests) == 1 else lambda entry: join(test(entry) for test in tests)

    def one(self) -> Test:
        self._depth += 1
        if self._depth > _DEEPEST:
            raise InvalidRequest("the expression nests too deeply")
        try:
            if self.take("not"):
                inner = self.one()
                return lambda entry: not inner(entry)
            if self.take("("):
                test = self.either()
                if not self.take(")"):
                    raise self.problem("')'")
                return test
            return self.comparison()
        finally:
            self._depth -= 1

    def comparison(self) -> Test:
        first = self.value("a selector")
        negated = bool(self.take("not"))
        if self.take("in"):  # VALUE in SELECTOR
            test = _holds(self.selector(self.value("a selector")), first)
        elif not negated and self.take("is"):
            negated = bool(self.take("not"))
            if not self.take("empty"):
                raise self.problem("'empty'")
            pointer = self.selector(first)
            test = lambda entry: not _at(entry, pointer)  # noqa: E731
        elif self.take("contains"):
            test = _holds(self.selector(first), self.value("a value"))
        elif self._patterns and self.take("matches"):
            test = _matches(self.selector(first), self.value("a regular expression"))
        elif not negated and (sign := self.take("==", "!=")):
            negated = sign == "!="
            pointer, value = self.selector(first), self.value("a value")
            test = lambda entry: _text(_at(entry, pointer)) == value  # noqa: E731
        else:
            raise self.problem(
                "==, !=, in, contains, matches or is" if self._patterns else "==, !=, in, contains or is"
            )
        return (lambda entry: not test(entry)) if negated else test

    def selector(self, text: str) -> tuple[str, ...]:
        pointer = self._fields.get(text, text)
        if not pointer.startswith("/"):
            raise InvalidRequest(f"{text[:64]!r} is not a selector; use {', '.join(self._fields)} or a JSON pointer")
        return _pointer(pointer)


def _holds(pointer: tuple[str, ...], value: str) -> Test:
    def test(entry: Entry) -> bool:
        found = _at(entry, pointer)
        if isinstance(found, list | Mapping):
            return value in (found if isinstance(found, Mapping) else [_text(each) for each in found])
        return value in _text(found)

    return test


def _matches(pointer: tuple[str, ...], pattern: str) -> Test:
    try:
        compiled = re.compile(pattern)
    except re.error as error:
        raise InvalidRequest(f"invalid regular expression: {error}") from None
    return lambda entry: compiled.search(_text(_at(entry, pointer))[:_LONGEST]) is not None
