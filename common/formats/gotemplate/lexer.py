"""Splits a template into text and the tokens of its actions, and decodes literals."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from .errors import SyntaxProblem, TemplateSyntaxError

_TOKEN = (
    r'(?P<space>\s+)|(?P<string>"(?:[^"\\\n]|\\.)*"|`[^`]*`)'
    r"|(?P<char>'(?:[^'\\\n]|\\.[^'\n]*)')"
    r"|(?P<variable>\$\w*)|(?P<field>\.[^\W\d]\w*)|(?P<punctuation>:=|[=|(),])"
    r"|(?P<number>[+-]?(?:0[xX][0-9a-fA-F_]+|0[bB][01_]+|0[oO][0-7_]+"
    r"|(?:[0-9][0-9_]*(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][+-]?[0-9]+)?))|(?P<dot>\.)|(?P<word>[^\W\d]\w*)"
)
_ESCAPE = r"(?s)\\(?:([abfnrtv\\'\"])|x([0-9a-fA-F]{2})|([0-3][0-7]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|.)"
_SIMPLE_ESCAPES = dict(zip("abfnrtv\\'\"", "\a\b\f\n\r\t\v\\'\"", strict=True))
_SURROGATE_ESCAPE_BASE = 0xDC00  # Python represents the invalid byte N as this code point plus N


class Token(NamedTuple):
    """``kind`` is the name of a group in the token pattern, such as ``string`` or ``field``."""

    kind: str
    text: str
    line: int
    follows_space: bool


class ActionTokens(NamedTuple):
    """The tokens between a pair of delimiters. ``source`` includes the delimiters."""

    tokens: list[Token]
    line: int
    source: str


class Lexer:
    """Reads a template once, from left to right. See ``parse`` for the arguments."""

    def __init__(self, source: str, left_delimiter: str, right_delimiter: str) -> None:
        self._source, self._left, self._right = source, left_delimiter, right_delimiter
        self._token_pattern = re.compile(_TOKEN)
        self._position = 0
        self._line = 1

    def __iter__(self) -> Iterator[str | ActionTokens]:
        """Yield text and actions. Drops comments, and the whitespace that ``{{-`` and ``-}}`` trim."""
        source, trims_after = self._source, False
        while True:
            start = source.find(self._left, self._position)
            text = source[self._position : None if start < 0 else start]
            if trims_after:
                text = text.lstrip()
            if start < 0:
                if text:
                    yield text
                return
            content = start + len(self._left)
            if source.startswith("-", content) and source[content + 1 : content + 2].isspace():
                text = text.rstrip()
                content += 2
            if text:
                yield text
            self._advance_to(start)
            line = self._line
            self._advance_to(content)
            if source.startswith("/*", content):
                trims_after = self._skip_comment()
            else:
                tokens, trims_after = self._scan_action()
                yield ActionTokens(tokens, line, source[start : self._position])

    def _advance_to(self, position: int) -> None:
        """Move to the offset ``position`` in the source, and update the line number."""
        self._line += self._source.count("\n", self._position, position)
        self._position = position

    def _skip_comment(self) -> bool:
        """Skip a comment and its right delimiter. Returns whether that trims the whitespace after it."""
        source = self._source
        comment_end = source.find("*/", self._position)
        delimiter = comment_end + 2
        trims = source[delimiter : delimiter + 1].isspace() and source.startswith("-" + self._right, delimiter + 1)
        if trims:
            delimiter += 2
        if comment_end < 0 or not source.startswith(self._right, delimiter):
            raise TemplateSyntaxError(SyntaxProblem.UNCLOSED_ACTION, "unclosed comment", self._line)
        self._advance_to(delimiter + len(self._right))
        return trims

    def _scan_action(self) -> tuple[list[Token], bool]:
        """Read up to the right delimiter. Returns the tokens, and whether it trims the whitespace after it."""
        source, trimming_delimiter = self._source, "-" + self._right
        tokens: list[Token] = []
        follows_space = True
        while True:
            position = self._position
            if source.startswith(self._right, position):
                self._advance_to(position + len(self._right))
                return tokens, False
            if follows_space and source.startswith(trimming_delimiter, position):
                self._advance_to(position + len(trimming_delimiter))
                return tokens, True
            if position == len(source):
                raise TemplateSyntaxError(SyntaxProblem.UNCLOSED_ACTION, "unclosed action", self._line)
            match = self._token_pattern.match(source, position)
            if match is None or match.lastgroup is None:
                message = f"unexpected {source[position]!r} in an action"
                raise TemplateSyntaxError(SyntaxProblem.INVALID_TOKEN, message, self._line, source[position:])
            if match.lastgroup != "space":
                tokens.append(Token(match.lastgroup, match[0], self._line, follows_space))
            follows_space = match.lastgroup == "space"
            self._advance_to(match.end())


def decode_string(token: Token) -> str:
    """Return the value of a string literal. As in Go, ``\\xff`` and ``\\377`` are bytes, not code points."""
    content = token.text[1:-1]
    if token.text[0] == "`":
        return content.replace("\r", "")

    def unescape(escape: re.Match[str]) -> str:
        code = _escaped_code(escape, token)
        is_byte = escape[2] or escape[3]
        return chr(_SURROGATE_ESCAPE_BASE + code if is_byte and code >= 0x80 else code)

    # Escaped bytes that form a valid UTF-8 sequence together must become that character: "\xc3\xa4" equals "ä".
    return re.sub(_ESCAPE, unescape, content).encode(errors="surrogateescape").decode(errors="surrogateescape")


def decode_char(token: Token) -> int:
    """Return the value of a character literal, such as ``'a'`` or ``'\\n'``."""
    content = token.text[1:-1]
    if len(content) == 1:
        return ord(content)
    escape = re.fullmatch(_ESCAPE, content)
    if escape is None:
        raise _invalid_literal("unknown escape in a string", token)
    return _escaped_code(escape, token)


def decode_number(token: Token) -> int | float:
    """Return the value of a number literal. An integer with a leading zero is octal."""
    digits = token.text.replace("_", "")
    try:
        if re.fullmatch(r"[+-]?0[0-7]+", digits):
            return int(digits, 8)
        return int(digits, 0) if re.fullmatch(r"[+-]?(0[xXbBoO]\w+|[0-9]+)", digits) else float(digits)
    except ValueError:
        raise _invalid_literal(f"invalid number {token.text[:32]}", token) from None


def _escaped_code(escape: re.Match[str], token: Token) -> int:
    """Return the byte or code point that an escape sequence stands for."""
    simple, hex_byte, octal_byte, short_code_point, long_code_point = escape.groups()
    if simple:
        return ord(_SIMPLE_ESCAPES[simple])
    if octal_byte:
        return int(octal_byte, 8)
    if hex_digits := hex_byte or short_code_point or long_code_point:
        code = int(hex_digits, 16)
        if code <= 0x10FFFF and not 0xD800 <= code <= 0xDFFF:
            return code
    raise _invalid_literal("unknown escape in a string", token)


def _invalid_literal(message: str, token: Token) -> TemplateSyntaxError:
    return TemplateSyntaxError(SyntaxProblem.INVALID_TOKEN, message, token.line, token.text)
