"""Regular expressions that users supply: Go's syntax and semantics, matched by RE2 in linear time.

Every pattern from a request, a configuration file or a template goes through this module. Python's ``re`` is only for
patterns in our own source, because it reads some patterns differently and can backtrack for hours.

This module imports nothing else from Caveau, because the CEL worker process loads it by its file name.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from itertools import islice
from typing import Any

DEFAULT_MAX_MEMORY_BYTES = 8 << 20  # RE2's own default
_SURROGATE = re.compile("[\ud800-\udfff]")
_GROUP_REFERENCE = re.compile(r"\$(?:\$|\{(\w+)\}|(\w+))")
_GROUP_NUMBER = re.compile(r"0|[1-9][0-9]{0,8}")


class RegexError(ValueError):
    """RE2 rejects a pattern. The message does not quote the pattern, which may have been built from a secret."""


class Match:
    """One match of a pattern. ``start`` and ``end`` are indexes into the searched string."""

    def __init__(self, text: str, re2_match: Any, group_numbers: Mapping[str, int]) -> None:
        self._text, self._re2_match, self._group_numbers = text, re2_match, group_numbers
        self.start: int = re2_match.start()
        self.end: int = re2_match.end()

    def group(self, reference: str = "0") -> str | None:
        """Return the text of a group, given its number or name, or None if the pattern has no such group.

        A group that did not take part in the match is empty.
        """
        number = int(reference) if _GROUP_NUMBER.fullmatch(reference) else self._group_numbers.get(reference)
        if number is None or number > self._re2_match.re.groups:
            return None
        start, end = self._re2_match.span(number)
        return self._text[start:end]

    def expand(self, replacement: str) -> str:
        """Substitute ``$1``, ``${1}``, ``$name``, ``${name}`` and ``$$`` in ``replacement``, like Go's ``Expand``.

        Unknown groups are empty. A name extends as far as possible, so ``$1x`` refers to the group ``1x``.
        """

        def substitute(reference: re.Match[str]) -> str:
            name = reference[1] or reference[2]
            return (self.group(name) or "") if name else "$"

        return _GROUP_REFERENCE.sub(substitute, replacement)


class Regex:
    """A compiled pattern. Searched strings may contain bytes that are not UTF-8, as surrogate escapes."""

    def __init__(self, pattern: str, max_memory_bytes: int = DEFAULT_MAX_MEMORY_BYTES) -> None:
        """Compile ``pattern``. Raises RegexError if it is invalid, or needs more than ``max_memory_bytes``."""
        import re2  # most servers never see a pattern

        options = re2.Options()
        options.log_errors = False  # RE2 would write the pattern to stderr
        options.max_mem = max_memory_bytes
        try:
            self._compiled = re2.compile(pattern, options)
        except UnicodeEncodeError:
            raise RegexError("invalid UTF-8") from None
        except re2.error as error:
            reason = error.args[0].partition(b":")[0].decode()  # a part of the pattern follows the colon
            if reason in ("invalid perl operator", "invalid escape sequence", "invalid named capture group"):
                reason += " (the syntax is RE2's, which has no lookaround or backreferences)"
            raise RegexError(reason) from None
        self._pattern = pattern

    @property
    def program_size(self) -> int:
        """The number of compiled instructions, which bounds the work for each byte that is searched."""
        return int(self._compiled.programsize)

    def matches(self, text: str) -> bool:
        """Return whether the pattern matches anywhere in ``text``."""
        return self._compiled.search(_searchable(text)) is not None

    def find_all(self, text: str, limit: int = -1) -> Iterator[Match]:
        """Return the first ``limit`` matches that do not overlap, or all of them if ``limit`` is negative."""
        return islice(self._iterate(text), limit if limit >= 0 else None)

    def _iterate(self, text: str) -> Iterator[Match]:
        """Yield all matches in ``text``. As in Go, an empty match directly after another match is skipped."""
        group_numbers, previous_end = self._compiled.groupindex, -1
        for re2_match in self._compiled.finditer(_searchable(text)):
            match = Match(text, re2_match, group_numbers)
            # Go ignores an empty match directly after another match, while Python reports it. That is why `(.*)`
            # matches a password once in Go, and twice in Python: the password, and the empty string after it.
            if match.end != previous_end:
                yield match
            previous_end = match.end

    def replace_all(self, text: str, replacement: Callable[[Match], str]) -> str:
        """Replace every match in ``text`` with what ``replacement`` returns for it."""
        parts: list[str] = []
        position = 0
        for match in self.find_all(text):
            parts += text[position : match.start], replacement(match)
            position = match.end
        return "".join(parts) + text[position:]

    def split(self, text: str, limit: int = -1) -> list[str]:
        """Split ``text`` at the matches into at most ``limit`` parts (negative: no limit), like Go's ``Split``."""
        if limit == 0:
            return []
        if self._pattern and not text:
            return [""]
        parts: list[str] = []
        position = last_match_start = 0
        for match in self.find_all(text, limit):
            if len(parts) == limit - 1:
                break
            if match.end:  # an empty match at the start does not create an empty part
                parts.append(text[position : match.start])
            position, last_match_start = match.end, match.start
        if last_match_start != len(text):  # nor does one at the end
            parts.append(text[position:])
        return parts


def _searchable(text: str) -> str:
    """Replace each invalid byte with U+FFFD, which is how Go matches it. Indexes into ``text`` stay valid."""
    return text if text.isascii() else _SURROGATE.sub("\ufffd", text)


def compile_legacy(pattern: str, flags: int = 0) -> re.Pattern[str] | None:
    """Compile a pattern in Python's syntax, which earlier releases accepted. Returns None if it is invalid there too.

    This distinguishes an existing setting that RE2 rejects from a typing error. Never match the result against text
    that a client controls.
    """
    try:
        return re.compile(pattern, flags)
    except (re.error, RecursionError, OverflowError):
        return None
