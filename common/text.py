"""Turns the bytes of a file into text, and makes text safe to print."""

from __future__ import annotations

import json

NOT_TEXT_MESSAGE = "is not UTF-8 text: save it as UTF-8"
"""Follows the name of a file that does not decode."""


def decode_file_text(raw: bytes) -> str:
    """Decode a file that Caveau parses, without its byte order mark. Raises UnicodeDecodeError.

    It can be in UTF-8, UTF-16 or UTF-32. Do not use this for a value or a template, whose bytes must not change.
    """
    return raw.decode(json.detect_encoding(raw))


def unix_newlines(text: str) -> str:
    return text.replace("\r\n", "\n").replace("\r", "\n")


def printable(text: str) -> str:
    """Escape line breaks and other control characters, so that another user's text cannot control a terminal."""
    if text.isprintable():
        return text
    return "".join(character if character.isprintable() else ascii(character)[1:-1] for character in text)
