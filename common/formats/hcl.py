"""A parser for HCL version 1 and its JSON variant. The result is a small tree with line numbers.

Vault's policies and server configurations use this language. Nothing is merged here: a repeated key gives two items,
because the caller decides whether they accumulate or override each other. If the first character other than white space
is ``{``, the text is JSON. As in HCL 1, text after the first JSON document is ignored.
"""

from __future__ import annotations

import math
import re
from bisect import bisect_left
from collections.abc import Callable, Iterator
from typing import Final, TypeAlias, TypeVar

from ..records import record_class

T = TypeVar("T")

MAX_LENGTH: Final = 1 << 20
"""Maximum length of a text, in characters."""
MAX_DEPTH: Final = 100
"""Maximum nesting of blocks and lists."""


class HclError(ValueError):
    """The text is not valid HCL. ``line`` starts at 1."""

    def __init__(self, message: str, line: int) -> None:
        super().__init__(f"line {line}: {message}")
        self.message = message
        self.line = line


class Octal(int):
    """A number that was written in octal, with a leading zero, as file modes are."""


Value: TypeAlias = "str | int | float | bool | list[Value] | Block | None"


@record_class(frozen=True, slots=True)
class Item:
    """``key = value`` or ``key "label" ... { }``. In the second case, ``value`` is a ``Block``.

    JSON has no labels: ``{"key": {"label": {}}}`` is a block in a block (see ``Block.blocks``).
    """

    key: str
    labels: tuple[str, ...]
    value: Value
    line: int


@record_class(frozen=True, slots=True)
class Block:
    """The items between braces, or of the whole document, in their original order."""

    items: tuple[Item, ...]
    line: int

    def all(self, key: str) -> list[Item]:
        """Return all items with this ``key``, with or without labels."""
        return [item for item in self.items if item.key == key]

    def last(self, key: str, read: Callable[[object], T], default: T) -> T:
        """Return the last value of ``key``, converted by ``read``, or ``default`` if it is absent or JSON ``null``.

        Raises HclError if ``read`` raises ValueError.
        """
        value = default
        for item in self.items:
            if item.key != key:
                continue
            try:
                value = default if item.value is None else read(item.value)
            except ValueError as error:
                raise HclError(f"invalid {key}: {error}", item.line) from None
        return value

    def blocks(self, key: str, labels: int = 0) -> Iterator[tuple[tuple[str, ...], Block, int]]:
        """Yield all blocks with this ``key``, as ``(labels, block, line)`` with exactly ``labels`` labels.

        Labels, nested blocks and lists of blocks are equivalent in HCL 1. So ``listener "tcp" {}``, ``{"listener":
        {"tcp": {}}}``, ``{"listener": [{"tcp": {}}]}`` and ``{"listener": {"tcp": [{}]}}`` all yield ``(("tcp",),
        Block, line)``. Raises ``HclError`` if a value is not a block.
        """
        for item in self.all(key):
            yield from _labelled_blocks(item, (), key, labels)


def _labelled_blocks(
    item: Item, labels: tuple[str, ...], key: str, label_count: int
) -> Iterator[tuple[tuple[str, ...], Block, int]]:
    """Yield the blocks in ``item`` with exactly ``label_count`` labels. ``labels`` are those collected so far."""
    labels += item.labels
    for value in item.value if isinstance(item.value, list) else [item.value]:
        if not isinstance(value, Block):
            raise HclError(f'"{key}" must be a block{" with a label" if label_count else ""}', item.line)
        if len(labels) > label_count:  # the remaining labels are nested blocks
            inner = Item(labels[label_count], labels[label_count + 1 :], value, item.line)
            yield labels[:label_count], Block((inner,), item.line), item.line
        elif len(labels) == label_count:
            yield labels, value, item.line
        else:
            for child in value.items:
                yield from _labelled_blocks(child, (*labels, child.key), key, label_count)


def is_json(text: str) -> bool:
    """Return whether ``parse`` treats ``text`` as JSON."""
    return text.lstrip(_SPACE).startswith("{")


def parse(text: str, on_number: Callable[[str, int], None] | None = None) -> Block:
    """Parse a document. Raises only ``HclError``, for any text. ``on_number`` gets each number's text and line."""
    if len(text) > MAX_LENGTH:
        raise HclError(f"text is longer than {MAX_LENGTH} characters", 1)
    text = text.removeprefix("\ufeff")
    if "\n" not in text:  # some editors end lines with \r only; a first line that is a comment would never end
        text = text.replace("\r", "\n")
    return _Parser(text, json=is_json(text), on_number=on_number).document()


_SPACE: Final = " \t\r\n"
_BLANK_STARTS: Final = frozenset(_SPACE + "#/")
_BLANK = re.compile(r"[ \t\r\n]*+(?:(?:\#[^\n]*|//[^\n]*|/\*(?s:.*?)\*/)[ \t\r\n]*+)*+")
_JSON_BLANK = re.compile(r"[ \t\r\n]*")
_WORD = re.compile(r"[^\W\d][\w.\-]*")
_NUMBER = re.compile(r"-?(?:0[xX][0-9a-fA-F]+|(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][+-]?[0-9]+)?)")
_NEXT_ITEM = re.compile(r"[^\W\d][\w.\-]*[ \t]*[=\"{]")
"""An item that follows a number directly, as in a text whose line breaks were removed."""
_MAX_NUMBER_LENGTH = 400  # characters; a double can have 309 digits before the point
_BRACE = re.compile(r"[{}]")
_PLAIN = re.compile(r'[^"\\\n$\0]*')
_HEREDOC = re.compile(r"<<(-?)([^\W_]+)\r?\n")
_BYTES = re.compile(r"(?:\\x[0-9a-fA-F]{2}|\\[0-3][0-7]{2})+")
_UNICODE = re.compile(r"\\u([0-9a-fA-F]{4})|\\U([0-9a-fA-F]{8})")
_ESCAPES = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", "\\": "\\", '"': '"'}
_JSON_ESCAPES = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "\\": "\\", '"': '"', "/": "/"}


class _Parser:
    """A recursive descent parser. ``position`` is the index of the next character."""

    def __init__(self, text: str, *, json: bool, on_number: Callable[[str, int], None] | None = None) -> None:
        self.on_number = on_number
        self.text = text
        self.json = json
        self.blank = _JSON_BLANK if json else _BLANK
        self.position = 0
        self.depth = 0
        self.newlines = [match.start() for match in re.finditer("\n", text)]

    def line(self, position: int | None = None) -> int:
        return bisect_left(self.newlines, self.position if position is None else position) + 1

    def error(self, message: str, position: int | None = None) -> HclError:
        return HclError(message, self.line(position))

    def peek(self) -> str:
        """Skip white space and comments, and return the next character, or ``""`` at the end."""
        char = self.text[self.position : self.position + 1]
        if char not in _BLANK_STARTS:
            return char
        blank = self.blank.match(self.text, self.position)
        assert blank is not None
        self.position = position = blank.end()
        char = self.text[position : position + 1]
        if char == "/" and self.text.startswith("/*", position) and not self.json:
            raise self.error("comment is not closed")
        return char

    def expected_error(self, description: str) -> HclError:
        """Return an HclError saying that ``description`` was expected at the current position."""
        next_char = self.peek()
        return self.error(
            f"expected {description}, found {next_char!r}"
            if next_char
            else f"expected {description}, found the end of the input"
        )

    def accept(self, char: str) -> bool:
        """Consume the next character if it is ``char``, and return whether it was."""
        if self.peek() == char:
            self.position += 1
            return True
        return False

    def expect(self, char: str) -> None:
        if not self.accept(char):
            raise self.expected_error(repr(char))

    def enter(self) -> None:
        """Count one more level of nesting. Raises HclError above ``MAX_DEPTH``."""
        self.depth += 1
        if self.depth > MAX_DEPTH:
            raise self.error(f"nested deeper than {MAX_DEPTH} levels")

    def document(self) -> Block:
        """Parse the whole input and return its top-level items as a block."""
        if self.json:
            return self.block()
        items: list[Item] = []
        while self.peek():
            items.append(self.item())
            self.accept(",")
        return Block(tuple(items), 1)

    def block(self) -> Block:
        """Parse a block or object in braces."""
        line = self.line()
        self.expect("{")
        self.enter()
        items: list[Item] = []
        while not self.accept("}"):
            items.append(self.item())
            if not self.accept(",") and self.json and self.peek() != "}":
                raise self.expected_error("',' or '}'")
        self.depth -= 1
        return Block(tuple(items), line)

    def item(self) -> Item:
        """Parse an attribute (``key = value``, or ``"key": value`` in JSON) or a block with optional labels."""
        keys = [self.key()]
        line = self.line(self.position - 1)
        if self.json:
            self.expect(":")
            return Item(keys[0], (), self.value(), line)
        while True:
            char = self.peek()
            if char == "{":
                return Item(keys[0], tuple(keys[1:]), self.block(), line)
            if char == "=" and len(keys) == 1:
                self.position += 1
                return Item(keys[0], (), self.value(), line)
            if not char or char in "=,}]":
                raise self.expected_error("'{'" if len(keys) > 1 else "'{' or '='")
            keys.append(self.key())

    def key(self) -> str:
        """Parse an attribute name or block label, which is a quoted string or, in HCL, a bare word."""
        if self.peek() == '"':
            return self.string()
        word = None if self.json else _WORD.match(self.text, self.position)
        if word is None:
            raise self.expected_error("a key")
        self.position = word.end()
        return word.group()

    def value(self) -> Value:
        """Parse a string, heredoc, number, boolean, list or block, or a JSON null."""
        char = self.peek()
        if char == '"':
            return self.string()
        if char == "{":
            return self.block()
        if char == "[":
            return self.values()
        if char == "<" and not self.json:
            return self.heredoc()
        if number := _NUMBER.match(self.text, self.position):
            return self.number(number.group())
        word = _WORD.match(self.text, self.position)
        text = word.group() if word else ""
        if text in ("true", "false") or (text == "null" and self.json):
            self.position += len(text)
            return None if text == "null" else text == "true"
        raise self.expected_error("a value")

    def values(self) -> list[Value]:
        """Parse a list in square brackets."""
        self.expect("[")
        self.enter()
        values: list[Value] = []
        while not self.accept("]"):
            values.append(self.value())
            if not self.accept(",") and self.peek() != "]":
                raise self.expected_error("',' or ']'")
        self.depth -= 1
        return values

    def number(self, text: str) -> int | float:
        """Convert the number literal ``text`` and advance past it. Raises HclError if it is invalid or too large."""
        if len(text) > _MAX_NUMBER_LENGTH:
            raise self.error(f"number {text[:40]}... is out of range")
        try:
            if "x" in text or "X" in text:
                number: int | float = int(text, 16)
            elif not text.lstrip("-").isdigit():
                number = float(text)
            elif re.match("-?0[0-9]", text) and not self.json:
                number = Octal(text, 8)
            else:
                number = int(text)
        except ValueError:
            raise self.error(f"invalid number {text[:40]}") from None
        if not (math.isfinite(number) if isinstance(number, float) else -(1 << 63) <= number < 1 << 63):
            raise self.error(f"number {text[:40]} is out of range")
        if self.on_number is not None:
            self.on_number(text, self.line())
        self.position += len(text)
        if self.text[self.position : self.position + 1].isalnum() and (
            self.json or not _NEXT_ITEM.match(self.text, self.position)
        ):
            raise self.error(f"invalid number {text[:40]}")
        return number

    def string(self) -> str:
        """Parse a double-quoted string and decode its escape sequences."""
        start = self.position
        self.position += 1
        parts: list[str] = []
        while True:
            plain = _PLAIN.match(self.text, self.position)
            assert plain is not None
            parts.append(plain.group())
            self.position = plain.end()
            match self.text[self.position : self.position + 1]:
                case '"':
                    self.position += 1
                    return "".join(parts)
                case "\\":
                    parts.append(self.escape())
                case "$":
                    parts.append(self.interpolation())
                case _:
                    raise self.error("string is not closed", start)

    def interpolation(self) -> str:
        """Return ``$``, or a whole ``${...}`` unchanged. Quotes and newlines in it do not end the string."""
        start = self.position
        self.position += 1
        if self.json or not self.text.startswith("{", self.position):
            return "$"
        depth = 0
        for brace in _BRACE.finditer(self.text, self.position):
            depth += 1 if brace.group() == "{" else -1
            if not depth:
                self.position = brace.end()
                return self.text[start : self.position]
        raise self.error("'${' is not closed", start)

    def escape(self) -> str:
        """Decode the backslash escape at the current position and advance past it."""
        escapes = _JSON_ESCAPES if self.json else _ESCAPES
        if (char := escapes.get(self.text[self.position + 1 : self.position + 2])) is not None:
            self.position += 2
            return char
        if code := _UNICODE.match(self.text, self.position):
            return self.codepoint(code)
        if not self.json and (run := _BYTES.match(self.text, self.position)):
            octets = bytes(
                int(text[1:], 16) if text[0] == "x" else int(text, 8) for text in run.group()[1:].split("\\")
            )
            try:
                text = octets.decode()
            except UnicodeDecodeError:
                raise self.error("escaped bytes are not UTF-8") from None
            self.position = run.end()
            return text
        raise self.error("unknown escape in a string")

    def codepoint(self, code: re.Match[str]) -> str:
        """Decode a Unicode escape, combining a surrogate pair into one character."""
        number = int(code[1] or code[2], 16)
        self.position = code.end()
        if 0xD800 <= number < 0xDC00 and (low := _UNICODE.match(self.text, self.position)) and low[1]:
            second = int(low[1], 16)
            if 0xDC00 <= second < 0xE000:
                self.position = low.end()
                return chr(0x10000 + (number - 0xD800) * 0x400 + second - 0xDC00)
        if number > 0x10FFFF or 0xD800 <= number < 0xE000 or (code[2] and self.json):
            raise self.error("escape is not a Unicode character", code.start())
        return chr(number)

    def heredoc(self) -> str:
        """Parse a heredoc. ``<<EOF`` keeps the text unchanged, up to the closing marker, which may be indented.

        ``<<-EOF`` removes the indentation of the closing marker from all lines.
        """
        opening = _HEREDOC.match(self.text, self.position)
        if opening is None:
            raise self.error("invalid heredoc")
        closing = re.compile(rf"^([ \t]*){re.escape(opening[2])}(?=\r?$)", re.MULTILINE)
        end = closing.search(self.text, opening.end())
        if end is None:
            raise self.error(f"heredoc is not closed by {opening[2]}")
        self.position = end.end()
        if not opening[1]:
            return self.text[opening.end() : end.end(1)]
        body = self.text[opening.end() : end.start()]
        lines = body.split("\n")[:-1]
        if not all(line.startswith(end[1]) for line in lines):
            return body
        return "".join(line.removeprefix(end[1]) + "\n" for line in lines)
