"""Filter expressions that select audit entries and events. Also has the rules that remove fields from audit entries.

The language is that of Vault's audit filters:

    operation == update and mount_type == kv
    not (path matches "^sys/" or mount_point contains "test")
    "/request/data/name" == "x"

A selector is one of the five names in `FIELDS`, or a JSON pointer (RFC 6901) into the entry.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

import orjson

from ...common.errors import InvalidRequest
from ...common.formats.regex import DEFAULT_MAX_MEMORY_BYTES, Regex, RegexError, compile_legacy
from ...common.records import record_class

Entry = Mapping[str, Any]
Predicate = Callable[[Entry], bool]
LegacyPatternHandler = Callable[[RegexError], None]

FIELDS: Final = {
    "mount_point": "/request/mount_point",
    "mount_type": "/request/mount_type",
    "namespace": "/request/namespace/path",
    "operation": "/request/operation",
    "path": "/request/path",
}
_MAX_EXPRESSION_LENGTH: Final = 4096
_MAX_NESTING_DEPTH: Final = 50
_UNTRUSTED_REGEX_MEMORY_BYTES: Final = 256 << 10  # for each pattern
# These two are for all patterns of an expression together. The length bounds the time to parse them, which RE2's memory
# limit does not: a case-insensitive Unicode class takes almost a millisecond. The instructions bound the time to match.
_UNTRUSTED_REGEX_LENGTH: Final = 256
_UNTRUSTED_REGEX_INSTRUCTIONS: Final = 300
_REGEX_TOO_LARGE: Final = "invalid regular expression: the patterns of this filter are too large"
_TOKEN: Final = re.compile(r'\s*(?:(==|!=|\(|\))|"((?:[^"\\]|\\.)*)"|`([^`]*)`|([\w./*+@:$-]+))')
_KEYWORDS: Final = frozenset({"and", "or", "not", "in", "contains", "matches", "is", "empty"})


def compile_filter(
    text: str,
    fields: Mapping[str, str] = FIELDS,
    *,
    untrusted: bool = False,
    on_legacy_pattern: LegacyPatternHandler | None = None,
) -> Predicate:
    """Compile an expression to a predicate. ``fields`` maps selector names to JSON pointers. Raises InvalidRequest.

    The regular expressions of an ``untrusted`` expression must be small, because they run on the event loop.

    Pass ``on_legacy_pattern`` for an expression that an earlier release may have accepted. It is called for each
    pattern that is valid only in Python's syntax. Such a pattern is not evaluated: the predicate accepts every entry
    that it could have accepted with the pattern.
    """
    if len(text) > _MAX_EXPRESSION_LENGTH:
        raise InvalidRequest(f"the expression is longer than {_MAX_EXPRESSION_LENGTH} characters")
    parser = _Parser(text, fields, untrusted, on_legacy_pattern)
    test = parser.parse_or()
    if parser.peek() is not None:
        raise parser.syntax_error("the end")
    return test


@record_class(frozen=True, slots=True)
class Exclusion:
    """Fields, as JSON pointers, that are removed from entries that pass ``test``."""

    test: Predicate
    fields: tuple[tuple[str, ...], ...]


def parse_exclusions(text: str, on_legacy_pattern: LegacyPatternHandler | None = None) -> tuple[Exclusion, ...]:
    """Parse the ``exclude`` option: a JSON list of ``{"condition": ..., "fields": [...]}``. Raises InvalidRequest.

    See ``compile_filter`` for ``on_legacy_pattern``.
    """
    try:
        items: Any = orjson.loads(text)
        pairs = [(item.get("condition") or "", list(item["fields"])) for item in items]
        if (
            not pairs
            or any(not isinstance(c, str) or not f for c, f in pairs)
            or len(text) > 4 * _MAX_EXPRESSION_LENGTH
        ):
            raise ValueError
        return tuple(
            Exclusion(
                compile_filter(test, on_legacy_pattern=on_legacy_pattern) if test else lambda _: True,
                tuple(_parse_pointer(field) for field in fields),
            )
            for test, fields in pairs
        )
    except ValueError, AttributeError, TypeError, KeyError:
        raise InvalidRequest(
            'exclude must be a JSON list of {"condition": "...", "fields": ["/response/data"]}'
        ) from None


def apply_exclusions(entry: dict[str, Any], excluded: tuple[Exclusion, ...]) -> dict[str, Any]:
    """Remove the excluded fields from ``entry``, which is modified. All conditions are tested on the complete entry."""
    for fields in [exclusion.fields for exclusion in excluded if exclusion.test(entry)]:
        for *parent_pointer, last in fields:
            parent = _resolve_pointer(entry, parent_pointer)
            if isinstance(parent, dict):
                parent.pop(last, None)
            elif isinstance(parent, list) and _resolve_pointer(entry, (*parent_pointer, last)) is not None:
                parent[int(last)] = None  # keep the other indexes stable, because later pointers may refer to them
    return entry


def _parse_pointer(text: object) -> tuple[str, ...]:
    """Split a JSON pointer (RFC 6901) into its unescaped segments. Raises ValueError if ``text`` is not one."""
    if not isinstance(text, str) or not text.startswith("/"):
        raise ValueError("not a JSON pointer")
    return tuple(part.replace("~1", "/").replace("~0", "~") for part in text[1:].split("/"))


def _resolve_pointer(entry: Entry, pointer: Iterable[str]) -> Any:
    """Return the value at a parsed JSON pointer, or None if there is none."""
    value: Any = entry
    for part in pointer:
        if isinstance(value, Mapping):
            value = value.get(part)
        elif isinstance(value, list) and part.isascii() and part.isdigit() and int(part) < len(value):
            value = value[int(part)]
        else:
            return None
    return value


def _to_text(value: Any) -> str:
    """Convert a value to the text that filters compare: empty for None, and JSON for anything but a string."""
    if value is None:
        return ""
    return value if isinstance(value, str) else orjson.dumps(value).decode()


class _Parser:
    """A recursive descent parser that compiles a filter expression to a predicate."""

    def __init__(
        self, text: str, fields: Mapping[str, str], untrusted: bool, on_legacy_pattern: LegacyPatternHandler | None
    ) -> None:
        self._fields, self._untrusted, self._on_legacy_pattern = fields, untrusted, on_legacy_pattern
        self._regex_length = self._regex_instructions = 0
        self._is_negated = False  # whether an odd number of `not` operators encloses the current position
        self._tokens: list[tuple[str, bool]] = []  # text, and whether it is quoted
        self._next = self._depth = 0
        position, end = 0, len(text.rstrip())
        while position < end:
            match = _TOKEN.match(text, position)
            if match is None:
                raise InvalidRequest(f"invalid expression at character {position + 1}")
            operator, quoted, raw, word = match.groups()
            if quoted is not None:
                self._tokens.append((re.sub(r"\\(.)", r"\1", quoted), True))
            else:
                self._tokens.append((raw, True) if raw is not None else (operator or word, False))
            position = match.end()

    def peek(self) -> str | None:
        """Return the next token without consuming it: an empty string if it is quoted, and None at the end."""
        if self._next >= len(self._tokens):
            return None
        text, quoted = self._tokens[self._next]
        return "" if quoted else text

    def syntax_error(self, expected: str) -> InvalidRequest:
        """Build the error that reports ``expected`` and the token that was found instead."""
        actual = repr(self._tokens[self._next][0][:64]) if self._next < len(self._tokens) else "the end"
        return InvalidRequest(f"invalid expression: expected {expected} instead of {actual}")

    def accept(self, *words: str) -> str | None:
        """Consume and return the next token if it is one of ``words``. Otherwise return None."""
        word = self.peek()
        if word in words:
            self._next += 1
            return word
        return None

    def parse_value(self, expected: str) -> str:
        """Consume and return a literal or selector. ``expected`` describes it in the error if there is none."""
        word = self.peek()
        if word is None or word in _KEYWORDS or word in ("==", "!=", "(", ")"):
            raise self.syntax_error(expected)
        self._next += 1
        return self._tokens[self._next - 1][0]

    def parse_or(self) -> Predicate:
        return self._parse_operands("or", self.parse_and, any)

    def parse_and(self) -> Predicate:
        return self._parse_operands("and", self.parse_unary, all)

    def _parse_operands(
        self, word: str, parse_operand: Callable[[], Predicate], join: Callable[[Iterable[bool]], bool]
    ) -> Predicate:
        """Parse operands with ``parse_operand``, separated by the operator ``word``, and combine them with ``join``."""
        tests = [parse_operand()]
        while self.accept(word):
            tests.append(parse_operand())
        return tests[0] if len(tests) == 1 else lambda entry: join(test(entry) for test in tests)

    def parse_unary(self) -> Predicate:
        """Parse a negation, a parenthesized expression or a comparison."""
        self._depth += 1
        if self._depth > _MAX_NESTING_DEPTH:
            raise InvalidRequest("the expression is nested too deeply")
        try:
            if self.accept("not"):
                self._is_negated = not self._is_negated
                inner = self.parse_unary()
                self._is_negated = not self._is_negated
                return lambda entry: not inner(entry)
            if self.accept("("):
                test = self.parse_or()
                if not self.accept(")"):
                    raise self.syntax_error("')'")
                return test
            return self.parse_comparison()
        finally:
            self._depth -= 1

    def parse_comparison(self) -> Predicate:
        """Parse one comparison (``==``, ``!=``, ``in``, ``contains``, ``matches`` or ``is empty``, possibly negated),
        and return its predicate. Raises InvalidRequest for a syntax error.
        """
        first = self.parse_value("a selector")
        negated = bool(self.accept("not"))
        if self.accept("in"):  # VALUE in SELECTOR
            test = _contains_predicate(self.resolve_selector(self.parse_value("a selector")), first)
        elif not negated and self.accept("is"):
            negated = bool(self.accept("not"))
            if not self.accept("empty"):
                raise self.syntax_error("'empty'")
            pointer = self.resolve_selector(first)
            test = lambda entry: not _resolve_pointer(entry, pointer)  # noqa: E731
        elif self.accept("contains"):
            test = _contains_predicate(self.resolve_selector(first), self.parse_value("a value"))
        elif self.accept("matches"):
            test = self._regex_predicate(
                self.resolve_selector(first), self.parse_value("a regular expression"), negated
            )
        elif not negated and (operator := self.accept("==", "!=")):
            negated = operator == "!="
            pointer, value = self.resolve_selector(first), self.parse_value("a value")
            test = lambda entry: _to_text(_resolve_pointer(entry, pointer)) == value  # noqa: E731
        else:
            raise self.syntax_error("==, !=, in, contains, matches or is")
        return (lambda entry: not test(entry)) if negated else test

    def _regex_predicate(self, pointer: tuple[str, ...], pattern: str, negated: bool) -> Predicate:
        """Compile the test for ``matches``. ``negated`` is true for ``not matches``; the caller inverts the result."""
        self._regex_length += len(pattern)
        if self._untrusted and self._regex_length > _UNTRUSTED_REGEX_LENGTH:
            raise InvalidRequest(_REGEX_TOO_LARGE)
        try:
            regex = Regex(pattern, _UNTRUSTED_REGEX_MEMORY_BYTES if self._untrusted else DEFAULT_MAX_MEMORY_BYTES)
        except RegexError as error:
            if self._on_legacy_pattern is None or compile_legacy(pattern) is None:
                raise InvalidRequest(f"invalid regular expression: {error}") from None
            self._on_legacy_pattern(error)
            # The result of this comparison is unknown, so assume the one that helps the whole expression to pass:
            # true under an even number of negations, and false under an odd number. The other comparisons still apply.
            assumed_result = negated == self._is_negated
            return lambda _: assumed_result
        self._regex_instructions += regex.program_size
        if self._untrusted and self._regex_instructions > _UNTRUSTED_REGEX_INSTRUCTIONS:
            raise InvalidRequest(_REGEX_TOO_LARGE)
        return lambda entry: regex.matches(_to_text(_resolve_pointer(entry, pointer)))

    def resolve_selector(self, text: str) -> tuple[str, ...]:
        """Resolve a selector name or JSON pointer to pointer segments. Raises InvalidRequest."""
        pointer = self._fields.get(text, text)
        if not pointer.startswith("/"):
            raise InvalidRequest(f"{text[:64]!r} is not a selector; use {', '.join(self._fields)} or a JSON pointer")
        return _parse_pointer(pointer)


def _contains_predicate(pointer: tuple[str, ...], value: str) -> Predicate:
    """Build a predicate for ``contains``: ``value`` is a key, an element or a substring of the selected field."""

    def test(entry: Entry) -> bool:
        selected = _resolve_pointer(entry, pointer)
        if isinstance(selected, list | Mapping):
            return value in (selected if isinstance(selected, Mapping) else [_to_text(item) for item in selected])
        return value in _to_text(selected)

    return test
