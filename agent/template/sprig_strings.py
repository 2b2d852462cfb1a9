"""Sprig's functions for strings and regular expressions."""

from __future__ import annotations

import re
from typing import Any

from ...common.formats.gotemplate import TemplateError
from . import go_strings
from .consul_strings import compile_regex, regex_match
from .consul_strings import regex_replace_all as consul_regex_replace_all
from .formatting import format_value, quote
from .go_strings import byte_slice, from_bytes, replace_invalid, to_bytes
from .values import MAX_GENERATED_LENGTH, FunctionTable

_WORD_SHAPE = re.compile(r"(?:A+(?!a)|A?a+)(?:0+(?![a0]))?|0[a0]*")
"""A word in a string whose upper-case letters, other letters and digits were replaced by ``A``, ``a`` and ``0``."""
_ELLIPSIS = b"..."
_WITHOUT_WHITESPACE = dict.fromkeys(map(ord, go_strings.WHITESPACE))

# Building and splitting


def repeat(count: int, text: str) -> str:
    """Return ``text`` repeated ``count`` times. Raises TemplateError if the result would exceed the length limit."""
    if count * len(text) > MAX_GENERATED_LENGTH:
        raise TemplateError(f"the repeated string would exceed the limit of {MAX_GENERATED_LENGTH} characters")
    return text * count


def remove_whitespace(text: str) -> str:
    return text.translate(_WITHOUT_WHITESPACE)


def indent(spaces: int, text: str) -> str:
    """Indent every line, including empty ones."""
    return " " * spaces + text.replace("\n", "\n" + " " * spaces)


def newline_and_indent(spaces: int, text: str) -> str:
    return "\n" + indent(spaces, text)


def _format_non_nil(values: tuple[Any, ...]) -> list[str]:
    return [format_value(value) for value in values if value is not None]


def to_strings(values: list[Any]) -> list[str]:
    return [format_value(value) for value in values]


def join(separator: str, values: Any) -> str:
    """Join the elements of a list, whatever their type. Any other value is only converted to a string."""
    return separator.join(to_strings(values)) if isinstance(values, list) else format_value(values)


def split_to_numbered_map(separator: str, text: str) -> dict[str, str]:
    return split_n_to_numbered_map(separator, -1, text)


def split_n_to_numbered_map(separator: str, max_parts: int, text: str) -> dict[str, str]:
    """Split ``text`` into a map with the keys ``_0``, ``_1`` and so on."""
    parts = go_strings.split_at_most(separator, max_parts - 1 if max_parts > 0 else -1, text)
    return {f"_{position}": part for position, part in enumerate(parts)}


def initials(text: str) -> str:
    return "".join(word[0] for word in text.split())


def plural(singular_form: str, plural_form: str, count: int) -> str:
    return singular_form if count == 1 else plural_form


# Shortening and wrapping. As in Go, positions and widths count bytes.


def substring(start: int, end: int, text: str) -> str:
    """Return the bytes from ``start`` up to ``end``. A negative bound means the start or the end of the string."""
    return byte_slice(text, max(start, 0), end if end >= 0 else None)


def truncate(length: int, text: str) -> str:
    """Keep the first ``length`` bytes, or the last ones if ``length`` is negative."""
    return byte_slice(text, length) if length < 0 else byte_slice(text, 0, length)


def abbreviate(width: int, text: str) -> str:
    """Shorten ``text`` to ``width`` bytes, including a final ellipsis."""
    return abbreviate_both(0, width, text)


def abbreviate_both(offset: int, width: int, text: str) -> str:
    """Shorten ``text`` to ``width`` bytes that start at about ``offset``, with an ellipsis wherever it was cut."""
    data = to_bytes(text)
    if width < 4 or (offset > 0 and width < 7) or len(data) <= width:
        return text
    if offset < 4:
        return from_bytes(data[: width - 3] + _ELLIPSIS)
    if offset + width - 3 >= len(data):
        return from_bytes(_ELLIPSIS + data[-(width - 3) :])
    return from_bytes(_ELLIPSIS + data[offset : offset + width - 6] + _ELLIPSIS)


def wrap(width: int, text: str) -> str:
    """Wrap ``text`` at spaces. A word that is longer than ``width`` gets a line of its own."""
    return "\n".join(_wrap_lines(width, text, break_long_words=False))


def wrap_with(width: int, line_break: str, text: str) -> str:
    """Wrap ``text`` with a custom line break. A word that is longer than ``width`` is broken."""
    return line_break.join(_wrap_lines(width, text, break_long_words=True))


def _wrap_lines(width: int, text: str, *, break_long_words: bool) -> list[str]:
    """Split ``text`` at spaces into lines of at most ``width`` bytes. A longer word is cut if ``break_long_words`` is
    set, and otherwise stays whole.
    """
    data, width = to_bytes(text), max(width, 1)
    lines: list[bytes] = []
    start = 0
    while len(data) - start > width:
        if data.startswith(b" ", start):
            start += 1
            continue
        space = data.rfind(b" ", start, start + width + 1)
        if space < 0 and break_long_words:
            lines.append(data[start : start + width])
            start += width
            continue
        if space < 0 and (space := data.find(b" ", start + width)) < 0:
            break
        lines.append(data[start:space])
        start = space + 1
    return [from_bytes(line) for line in (*lines, data[start:])]


# Letter case


def title(text: str) -> str:
    """Capitalize each letter that starts a word."""
    return re.sub(r"(?<![\w\ufffd])[^\W\d_]", lambda letter: letter[0].upper(), replace_invalid(text))


def untitle(text: str) -> str:
    """Convert each letter that starts the string or follows whitespace to lower case."""
    return re.sub(r"(?<!\S)\w", lambda letter: letter[0].lower(), replace_invalid(text))


def swap_case(text: str) -> str:
    return replace_invalid(text).swapcase()


def camel_case(text: str) -> str:
    """Capitalize each word and remove one separator before it. Leading and trailing separators stay."""

    def convert_word(word: re.Match[str]) -> str:
        extra_separators, first_letter, capitals = word.groups("")
        return extra_separators + first_letter.upper() + (capitals.lower() if first_letter.isupper() else capitals)

    text = replace_invalid(text)
    if not (words := text.strip(" _-")):
        return text
    return text.replace(words, re.sub(r"(?:([ _-]*)[ _-]|^)([^ _-])([A-Z]*)", convert_word, words), 1)


def snake_case(text: str) -> str:
    return _separate_words(text, "_")


def kebab_case(text: str) -> str:
    return _separate_words(text, "-")


def _separate_words(text: str, separator: str) -> str:
    """Convert ``text`` to lower case, with ``separator`` between its words. Other punctuation stays."""
    shape = "".join(
        "A" if rune.isupper() else "a" if rune.isalpha() else "0" if rune.isdigit() else " " for rune in text
    )
    spans = [word.span() for word in _WORD_SHAPE.finditer(shape)]
    # Where one word ends and the next starts immediately, as in `fooBar`, a separator has to be inserted.
    boundaries = {start for start, _ in spans} & {end for _, end in spans}
    separated = "".join(separator * (position in boundaries) + rune for position, rune in enumerate(text))
    return re.sub(r"([^\w\s-][_-]*)|[\s_-]", lambda match: match[1] or separator, separated).lower()


# Regular expressions


def regex_find(pattern: str, text: str) -> str:
    """Return the first match, or an empty string."""
    return "".join(regex_find_all(pattern, text, 1))


def regex_find_all(pattern: str, text: str, limit: int) -> list[str]:
    """Return the first ``limit`` matches, or all of them if ``limit`` is negative."""
    return [text[match.start : match.end] for match in compile_regex(pattern).find_all(text, limit)]


def regex_split(pattern: str, text: str, limit: int) -> list[str]:
    """Split ``text`` at the matches into at most ``limit`` parts, or any number if ``limit`` is negative."""
    return compile_regex(pattern).split(text, limit)


def regex_replace_all(pattern: str, text: str, replacement: str) -> str:
    """Replace every match. Unlike consul-template, Sprig takes the replacement last."""
    return consul_regex_replace_all(pattern, replacement, text)


def regex_replace_all_literal(pattern: str, text: str, replacement: str) -> str:
    """Replace every match, without expanding ``$1`` in the replacement."""
    return compile_regex(pattern).replace_all(text, lambda _: replacement)


def regex_quote_meta(text: str) -> str:
    """Escape the characters that have a special meaning in a regular expression."""
    return re.sub(r"([\\.+*?()|\[\]{}^$])", r"\\\1", text)


FUNCTIONS: FunctionTable = {
    "trim": go_strings.trim_space, "trimAll": go_strings.trim, "trimPrefix": go_strings.trim_prefix,
    "trimSuffix": go_strings.trim_suffix, "contains": go_strings.contains, "hasPrefix": go_strings.has_prefix,
    "hasSuffix": go_strings.has_suffix, "replace": go_strings.replace_all, "splitList": go_strings.split,
    "repeat": repeat, "nospace": remove_whitespace, "indent": indent, "nindent": newline_and_indent,
    "quote": lambda *values: " ".join(map(quote, _format_non_nil(values))),
    "squote": lambda *values: " ".join(f"'{text}'" for text in _format_non_nil(values)),
    "cat": lambda *values: " ".join(_format_non_nil(values)),
    "toString": format_value, "toStrings": to_strings, "join": join,
    "split": split_to_numbered_map, "splitn": split_n_to_numbered_map, "initials": initials, "plural": plural,
    "substr": substring, "trunc": truncate, "abbrev": abbreviate, "abbrevboth": abbreviate_both,
    "wrap": wrap, "wrapWith": wrap_with,
    "upper": go_strings.to_upper, "lower": go_strings.to_lower, "title": title, "untitle": untitle,
    "swapcase": swap_case, "camelcase": camel_case, "snakecase": snake_case, "kebabcase": kebab_case,
    "regexMatch": regex_match, "regexFind": regex_find, "regexFindAll": regex_find_all, "regexSplit": regex_split,
    "regexReplaceAll": regex_replace_all, "regexReplaceAllLiteral": regex_replace_all_literal,
    "regexQuoteMeta": regex_quote_meta,
}  # fmt: skip
