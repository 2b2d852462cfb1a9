"""Formats HCL 1: two spaces per level, one item per line, and aligned ``=`` in consecutive lines.

Comments keep their place. The source must be valid HCL.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from ..common.formats import hcl

_TOKEN = re.compile(
    r"""(?P<space>[ \t\r]+)
      | (?P<newline>\n)
      | (?P<comment>\#[^\n]*|//[^\n]*|/\*.*?\*/)
      | (?P<heredoc><<-?(?P<tag>\w+)\r?\n.*?\n[ \t]*(?P=tag)(?=\r?\n|$))
      | (?P<string>"(?:\\.|[^"\\])*")
      | (?P<punct>[{}\[\],=])
      | (?P<word>(?:(?!//|/\*)[^\s{}\[\],="#])+)""",
    re.VERBOSE | re.DOTALL,
)


class _Token(NamedTuple):
    kind: str
    text: str


class _Item(NamedTuple):
    """An item or a standalone comment, as lines. Items that can be aligned have ``key`` and ``value``."""

    lines: list[str]
    comment: bool = False
    key: str = ""
    value: str = ""
    trailing_comment: str = ""

    @property
    def is_simple(self) -> bool:
        """Whether the item is a single-line assignment, whose ``=`` can be aligned."""
        return bool(self.key) and "\n" not in self.value


def format_hcl(source: str) -> str:
    """Format valid HCL source. The result ends with one newline."""
    tokens = [_make_token(match) for match in _TOKEN.finditer(source) if match.lastgroup != "space"]
    return "\n".join(_Formatter(tokens).format_body()).strip("\n") + "\n"


def is_equivalent(before: str, after: str) -> bool:
    """Return whether two HCL texts have the same content and comments. Raises HclError if one cannot be parsed."""
    return _to_comparable(hcl.parse(before)) == _to_comparable(hcl.parse(after)) and _comments(before) == _comments(
        after
    )


def _to_comparable(value: hcl.Value) -> object:
    """Reduce a parsed HCL value to plain data that can be compared regardless of layout."""
    if isinstance(value, hcl.Block):
        return [(item.key, item.labels, _to_comparable(item.value)) for item in value.items]
    return [_to_comparable(item) for item in value] if isinstance(value, list) else value


def _comments(source: str) -> list[list[str]]:
    """Return the words of each comment in ``source``."""
    return [match.group().split() for match in _TOKEN.finditer(source) if match.lastgroup == "comment"]


def _make_token(match: re.Match[str]) -> _Token:
    """Convert a regex match to a token, and dedent it if it is a multi-line comment."""
    kind, text = match.lastgroup or "", match.group()
    if kind == "comment" and "\n" in text:  # its lines keep their indentation relative to the first one
        line = match.string[match.string.rfind("\n", 0, match.start()) + 1 :]
        indent = len(line) - len(line.lstrip())
        text = re.sub(rf"\n[ \t]{{0,{indent}}}", "\n", text)
    return _Token("heredoc" if kind == "tag" else kind, text)


class _Formatter:
    """A recursive descent formatter that consumes HCL tokens and returns formatted lines."""

    def __init__(self, tokens: list[_Token]) -> None:
        self._tokens = tokens
        self._position = 0

    def _peek(self) -> _Token:
        return self._tokens[self._position] if self._position < len(self._tokens) else _Token("end", "")

    def _next(self) -> _Token:
        """Consume and return the next token."""
        token = self._peek()
        self._position += 1
        return token

    def _skip_newlines(self) -> int:
        """Consume consecutive newline tokens, and return how many there were."""
        count = 0
        while self._peek().kind == "newline":
            self._next()
            count += 1
        return count

    def format_body(self) -> list[str]:
        """Format all items up to ``}`` or the end of input, and return the lines. Multi-line items get blank lines
        around.
        """
        groups: list[list[_Item]] = [[]]
        while True:
            blank = self._skip_newlines() > 1
            token = self._peek()
            if token.kind == "end" or token.text == "}":
                break
            if token.text == ",":
                self._next()
                continue
            for item in self._read_item():
                previous = groups[-1][-1] if groups[-1] else None
                joined = (
                    previous is not None and not blank and (previous.comment or (previous.is_simple and item.is_simple))
                )
                if previous is not None and not joined:
                    groups.append([])
                groups[-1].append(item)
                blank = False
        lines: list[str] = []
        for group in groups:
            if lines and group:
                lines.append("")
            lines += _align(group)
        return lines

    def _read_item(self) -> list[_Item]:
        """Consume one item or comment. Comments inside an item are returned as separate items before it."""
        if self._peek().kind == "comment":
            return [self._read_comment()]
        words, comments = [], list[_Item]()
        while self._peek().text not in ("=", "{") and self._peek().kind != "end":
            if self._peek().kind == "comment":
                comments.append(self._read_comment())
            elif (token := self._next()).kind != "newline":
                words.append(token.text)
        key = " ".join(words)
        if self._peek().text == "{":
            return [*comments, _Item([f"{key} {self._format_value()}" + self._read_trailing_comment()])]
        self._next()
        while self._peek().kind in ("newline", "comment"):
            if self._peek().kind == "comment":
                comments.append(self._read_comment())
            else:
                self._next()
        value = self._format_value()
        return [*comments, _Item([], key=key, value=value, trailing_comment=self._read_trailing_comment())]

    def _read_comment(self) -> _Item:
        return _Item(self._next().text.rstrip().split("\n"), comment=True)

    def _read_trailing_comment(self) -> str:
        """Consume and return the trailing comment on the current line, or return "" if there is none."""
        return " " + self._next().text.rstrip() if self._peek().kind == "comment" else ""

    def _format_value(self) -> str:
        """Consume and format one value: a block, a list or a scalar."""
        token = self._next()
        if token.text == "{":
            lines = self.format_body()
            self._next()
            return "\n".join(["{", *_indent(lines), "}"]) if lines else "{}"
        if token.text == "[":
            return self._format_list()
        return token.text

    def _format_list(self) -> str:
        """Format a list on one line, or with one element per line if it had several lines."""
        elements: list[tuple[str, str]] = []  # each with its comment; a standalone comment has no element
        multiline = self._peek().kind == "newline"
        while True:
            new_line = self._skip_newlines() > 0
            token = self._peek()
            if token.text == "]" or token.kind == "end":
                self._next()
                break
            if token.text == ",":
                self._next()
            elif token.kind != "comment":
                multiline = multiline or (new_line and bool(elements))
                elements.append((self._format_value(), ""))
            elif new_line or not elements or elements[-1][1]:
                elements.append(("", self._next().text.rstrip()))
            else:
                elements[-1] = (elements[-1][0], self._next().text.rstrip())
        if not multiline and not any(comment or value.startswith("<<") for value, comment in elements):
            return "[" + ", ".join(value for value, _ in elements) + "]"
        width = max((len(value) for value, _ in elements if "\n" not in value), default=0) + 1
        lines: list[str] = []
        for value, comment in elements:
            terminated = f"{value}\n," if value.startswith("<<") else f"{value}," if value else ""
            lines += (f"{terminated.ljust(width)} {comment}" if value and comment else terminated or comment).split(
                "\n"
            )
        return "\n".join(["[", *_indent(lines), "]"])


def _align(items: list[_Item]) -> list[str]:
    """Return the lines of a group of items, with their ``=`` aligned."""
    width = max((len(item.key) for item in items if item.is_simple), default=0)
    lines: list[str] = []
    for item in items:
        if not item.key:
            lines += item.lines if item.comment else "\n".join(item.lines).split("\n")
        else:
            key = item.key.ljust(width) if item.is_simple else item.key
            lines += (f"{key} = {item.value}{item.trailing_comment}").split("\n")
    return lines


def _indent(lines: list[str]) -> list[str]:
    """Indent by two spaces. The text of heredocs is not changed."""
    result, heredoc_tag = [], ""
    for line in lines:
        if heredoc_tag:
            result.append(line)
            heredoc_tag = "" if line.strip() == heredoc_tag else heredoc_tag
            continue
        result.append(f"  {line}" if line else line)
        if match := re.search(r"<<-?(\w+)\s*$", line):
            heredoc_tag = match.group(1)
    return result
