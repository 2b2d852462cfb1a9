"""consul-template's functions for strings, regular expressions, hashes, the environment and the time."""

from __future__ import annotations

import hashlib
import hmac
import os
import re
import sys
import time
from contextlib import suppress
from typing import Any

from ...framework.formats.go_dates import format_go_time
from ...framework.formats.gotemplate import TemplateError
from ...framework.formats.regex import LegacyRegex, Regex, RegexError, compile_legacy
from . import go_strings
from .go_strings import to_bytes
from .values import FunctionTable

_UNICODE_WORD = re.compile(r"\w(?:\w|(?<=[^\W\d_])[.:'’](?=[^\W\d_])|(?<=\d)[.,;'](?=\d))*")
"""A word as Unicode defines it (UAX 29): ``db.password`` is a single word."""
_CLASS_ITEM = re.compile(r"\\.|\[:\^?\w+:\]", re.DOTALL)  # an escape or a POSIX class
_PATTERN_TOKEN = re.compile(rf"\\.|\[\^?\]?(?:{_CLASS_ITEM.pattern}|[^\\\]])*\]|\$", re.DOTALL)
"""An escape, a character class or ``$``."""
_LETTER = re.compile(r"[^\W\d_]")


def join(separator: str, items: list[Any]) -> str:
    """Join ``items`` with ``separator``. Raises TemplateError if an item is not a string."""
    if not all(isinstance(item, str) for item in items):
        raise TemplateError("join takes a list of strings")
    return separator.join(items)


def split(separator: str, text: str) -> list[str]:
    """Trim whitespace from ``text`` and split it. An empty string gives an empty list."""
    text = go_strings.trim_space(text)
    return go_strings.split(separator, text) if text else []


def split_to_map(entry_separator: str, key_separator: str, text: str) -> dict[str, str]:
    """Parse entries such as ``a=1,b=2``. Entries without ``key_separator`` are skipped."""
    entries = (go_strings.split_at_most(key_separator, 1, entry) for entry in split(entry_separator, text))
    return {entry[0]: entry[1] for entry in entries if len(entry) == 2}


def indent(spaces: int, text: str) -> str:
    """Indent every line that is not empty."""
    if spaces < 0:
        raise TemplateError("the number of spaces cannot be negative")
    return re.sub(r"(?m)^(?=[^\n])", " " * spaces, text)


def to_title(text: str) -> str:
    """Capitalize the first letter of each word, and leave the other letters as they are."""
    return _UNICODE_WORD.sub(lambda word: _LETTER.sub(lambda letter: letter[0].upper(), word[0], count=1), text)


def compile_regex(pattern: str) -> Regex:
    """Compile a regular expression in Go's syntax, falling back to Python's for features that earlier releases
    accepted, such as lookaround. Raises TemplateError if it is invalid.
    """
    try:
        return Regex(pattern)
    except RegexError as error:
        # Earlier releases accepted lookaround and backreferences, and existing templates must keep rendering.
        with suppress(RegexError):
            if legacy_pattern := compile_legacy(_to_python(pattern), re.ASCII):
                return LegacyRegex(legacy_pattern)
        raise TemplateError(f"invalid regular expression: {error}") from None


def _to_python(pattern: str) -> str:
    """Translate what Python would misread: POSIX classes, and the anchors for the end of the text, because Python's
    ``$`` also matches before a final newline. Raises RegexError for an unknown POSIX class.
    """
    anchors = (r"\z",) if re.match(r"\(\?[a-zA-Z]*m", pattern) else (r"\z", "$")

    def translate(token: re.Match[str]) -> str:
        if token[0] in anchors:
            return r"\Z"
        return token[0][0] + _CLASS_ITEM.sub(_expand_posix_class, token[0][1:])

    return _PATTERN_TOKEN.sub(translate, pattern)


def _expand_posix_class(item: re.Match[str]) -> str:
    """Return the characters that RE2 includes in a class such as ``[:alpha:]``. An escape is returned unchanged."""
    if item[0].startswith("\\"):
        return item[0]
    members = Regex(f"[{item[0]}]")
    # A POSIX class includes either all characters beyond ASCII or none. Single characters are written as ranges too,
    # so that a hyphen after the class stays literal.
    ranges = [*((code, code) for code in range(128)), (128, sys.maxunicode)]
    return "".join(rf"\U{first:08x}-\U{last:08x}" for first, last in ranges if members.matches(chr(first)))


def regex_match(pattern: str, text: str) -> bool:
    return compile_regex(pattern).matches(text)


def regex_replace_all(pattern: str, replacement: str, text: str) -> str:
    """Replace every match. ``replacement`` may refer to groups, as in ``$1`` or ``${name}``."""
    return compile_regex(pattern).replace_all(text, lambda match: match.expand(replacement))


def sha256_hex(text: str) -> str:
    return hashlib.sha256(to_bytes(text)).hexdigest()


def md5_hex(text: str) -> str:
    return hashlib.md5(to_bytes(text), usedforsecurity=False).hexdigest()


def hmac_sha256_hex(message: str, key: str) -> str:
    return hmac.new(to_bytes(key), to_bytes(message), "sha256").hexdigest()


def env(name: str) -> str:
    """Return an environment variable, or an empty string if it is not set."""
    return os.environ.get(name, "")


def must_env(name: str) -> str:
    """Return an environment variable. Raises TemplateError if it is empty or not set."""
    if not (value := os.environ.get(name)):
        raise TemplateError(f"the environment variable {name} is empty")
    return value


def env_or_default(name: str, default: str) -> str:
    return os.environ.get(name, default)


def timestamp(layout: str = "2006-01-02T15:04:05Z07:00") -> str:
    """Format the current time with a Go layout, or as seconds since the epoch if the layout is ``unix``."""
    now = time.time()
    return str(int(now)) if layout == "unix" else format_go_time(layout, now)


FUNCTIONS: FunctionTable = {
    "join": join, "split": split, "splitToMap": split_to_map, "indent": indent, "replaceAll": go_strings.replace_all,
    "toLower": go_strings.to_lower, "toUpper": go_strings.to_upper, "toTitle": to_title,
    "trim": go_strings.trim, "trimPrefix": go_strings.trim_prefix, "trimSuffix": go_strings.trim_suffix,
    "trimSpace": go_strings.trim_space, "regexMatch": regex_match, "regexReplaceAll": regex_replace_all,
    "sha256Hex": sha256_hex, "md5sum": md5_hex, "hmacSHA256Hex": hmac_sha256_hex,
    "env": env, "mustEnv": must_env, "envOrDefault": env_or_default, "timestamp": timestamp,
}  # fmt: skip
