"""Reads files that users specify. ``-`` is always standard input."""

from __future__ import annotations

import sys
from contextlib import AbstractContextManager, nullcontext
from typing import IO

from ..common.text import NOT_TEXT_MESSAGE, decode_file_text, unix_newlines
from .errors import CommandError


class Unreadable(CommandError):
    """A file that cannot be read or is not text. The message gives the reason."""

    def __init__(self, message: str) -> None:
        super().__init__(message, 1)


def open_input(path: str) -> AbstractContextManager[IO[bytes]]:
    """Open a file for binary reading, or standard input for ``-``. Raises OSError if it cannot be opened."""
    return nullcontext(sys.stdin.buffer) if path == "-" else open(path, "rb")


def read_text(path: str) -> str:
    """Like ``read_decoded``, and normalize the line endings."""
    return unix_newlines(read_decoded(path))


def read_decoded(path: str) -> str:
    """Read a file that will be parsed, with ``decode_file_text``. Raises Unreadable on failure."""
    try:
        return decode_file_text(read_bytes(path))
    except UnicodeDecodeError:
        raise _not_text_error(path) from None


def read_keys(path: str) -> str:
    """Like ``read_text``, but prompt for the keys and hide them if they come from a Unix terminal."""
    if sys.platform == "win32" or path != "-" or not sys.stdin.isatty():
        return read_text(path)
    import termios  # getpass would discard the other lines of a paste

    shown, hidden = termios.tcgetattr(sys.stdin), termios.tcgetattr(sys.stdin)
    hidden[3] = hidden[3] & ~termios.ECHO | termios.ECHONL
    termios.tcsetattr(sys.stdin, termios.TCSANOW, hidden)
    try:
        print("Paste each key and press Enter, and then press Ctrl-D. The keys will be hidden.", file=sys.stderr)
        return read_text(path)
    finally:
        termios.tcsetattr(sys.stdin, termios.TCSANOW, shown)


def read_verbatim(path: str) -> str:
    """Read a value in UTF-8, without changing its line endings or a byte order mark. Raises Unreadable on failure."""
    try:
        return read_bytes(path).decode()
    except UnicodeDecodeError:
        raise _not_text_error(path, ", or encode binary data first, for example as base64") from None


def read_bytes(path: str) -> bytes:
    """Read the whole file. Raises Unreadable."""
    try:
        with open_input(path) as file:
            return file.read()
    except OSError as e:
        raise Unreadable(f"open {path}: {(e.strerror or str(e)).lower()}") from e


def read_argument(value: str) -> str:
    """Return a key or token argument, stripped. For ``-``, read it from standard input, which may raise Unreadable."""
    return (read_text("-") if value == "-" else value).strip()


def _not_text_error(path: str, advice: str = "") -> Unreadable:
    """Return the error to raise when the file at ``path``, or standard input for ``-``, is not valid text."""
    name = "standard input" if path == "-" else path
    return Unreadable(f"{name} {NOT_TEXT_MESSAGE}{advice}")
