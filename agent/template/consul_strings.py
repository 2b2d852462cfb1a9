"""consul-template's functions for strings, regular expressions, hashes, the environment and the time."""

from __future__ import annotations

import hashlib
import hmac
import os
import re
import time
from typing import Any

from ...common.formats.go_dates import format_go_time
from ...common.formats.gotemplate import TemplateError
from ...common.formats.regex import Regex, RegexError
from . import go_strings
from .go_strings import to_bytes
from .values import FunctionTable

_UNICODE_WORD = re.compile(r"\w(?:\w|(?<=[^\W\d_])[.:'’](?=[^\W\d_])|(?<=\d)[.,;'](?=\d))*")
"""A word as Unicode defines it (UAX 29): ``db.password`` is a single word."""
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
    """Compile a regular expression in Go's syntax. Raises TemplateError if it is invalid."""
    try:
        return Regex(pattern)
    except RegexError as error:
        raise TemplateError(f"invalid regular expression: {error}") from None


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
