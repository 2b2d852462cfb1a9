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
    """Open a file for binary reading, or standard input for ``-``. Raises OSError if it cannot be opened."""
    return nullcontext(sys.stdin.buffer) if path == "-" else open(path, "rb")


def text(path: str) -> str:
    """Read a text file in UTF-8, or in UTF-16 with a byte order mark, as written on Windows.

    The byte order mark is removed and line endings are normalized. Raises Unreadable on failure.
    """
    try:
        return decoded(content(path))
    except UnicodeDecodeError:
        raise _no_text(path) from None


def exact(path: str) -> str:
    """Read a text file without changing its line endings or a UTF-8 byte order mark.

    UTF-16 is decoded as in ``read_text``. Raises Unreadable on failure.
    """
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


def argument(value: str) -> str:
    """Return a key or token argument, stripped. For ``-``, read it from standard input, which may raise Unreadable."""
    return (text("-") if value == "-" else value).strip()


def decoded(raw: bytes) -> str:
    """Decode the contents of a file as ``read_text`` does. Raises UnicodeDecodeError if they are not text.

    ``framework.files`` has a similar function, but importing that package would make short commands 50% slower.
    """
    contents = raw.decode("utf-16" if raw.startswith(_UTF16) else "utf-8-sig")
    return contents.replace("\r\n", "\n").replace("\r", "\n")


def _no_text(path: str) -> Unreadable:
    name = "standard input" if path == "-" else path
    return Unreadable(f"{name} {NO_TEXT}")
