"""Reads files that users specify. ``-`` is always standard input."""

from __future__ import annotations

import sys
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from contextlib import AbstractContextManager, nullcontext
from typing import IO

from .errors import CommandError

_UTF16 = (BOM_UTF16_LE, BOM_UTF16_BE)
NO_TEXT = "is not UTF-8 text; encode other data first, for example as base64"


class Unreadable(CommandError):
    """A file that cannot be read or is not text. The message gives the reason."""

    def __init__(self, message: str) -> None:
        super().__init__(message, 1)


def reading(path: str) -> AbstractContextManager[IO[bytes]]:
    """Open the file. Raises OSError."""
    return nullcontext(sys.stdin.buffer) if path == "-" else open(path, "rb")


def text(path: str) -> str:
    """Read text that a person wrote: UTF-8, or UTF-16 with a byte order mark, as on Windows. The result has no byte
    order mark, and Unix line ends. Raises Unreadable."""
    try:
        return decoded(content(path))
    except UnicodeDecodeError:
        raise _no_text(path) from None


def exact(path: str) -> str:
    """Read text without any changes, even to a byte order mark in UTF-8. UTF-16 is decoded like in ``text``. Raises
    Unreadable."""
    raw = content(path)
    try:
        return raw.decode("utf-16" if raw.startswith(_UTF16) else "utf-8")
    except UnicodeDecodeError:
        raise _no_text(path) from None


def content(path: str) -> bytes:
    """Read the whole file. Raises Unreadable."""
    try:
        with reading(path) as file:
            return file.read()
    except OSError as e:
        raise Unreadable(f"open {path}: {(e.strerror or str(e)).lower()}") from e


def argument(given: str) -> str:
    """A key or token from an argument, or from standard input for ``-``. Raises Unreadable."""
    return (text("-") if given == "-" else given).strip()


def decoded(raw: bytes) -> str:
    """Decode the content of a file like ``text``. Raises UnicodeDecodeError.

    ``framework.files`` has a similar function, but loading that package would make short commands half as long again.
    """
    written = raw.decode("utf-16" if raw.startswith(_UTF16) else "utf-8-sig")
    return written.replace("\r\n", "\n").replace("\r", "\n")


def _no_text(path: str) -> Unreadable:
    name = "standard input" if path == "-" else path
    return Unreadable(f"{name} {NO_TEXT}")
