"""Prompts, colours and line lengths on a terminal."""

from __future__ import annotations

import io
import os
import stat
import sys
from typing import TextIO

from . import environment

WIDTH = 78

_BAR_WIDTH = 30


def supports_colour(stream: TextIO | None = None) -> bool:
    """Return whether ``stream`` (by default standard error) is a terminal on which colours are not disabled."""
    if "NO_COLOR" in os.environ or environment.lookup("CLI_NO_COLOR") or os.environ.get("TERM") == "dumb":
        return False
    return (stream or sys.stderr).isatty()


def supports_qr_code(stream: TextIO) -> bool:
    """Return whether ``stream`` is a UTF-8 terminal, which can display a QR code."""
    from importlib.util import find_spec

    is_utf8 = (stream.encoding or "").lower().replace("-", "") == "utf8"
    return stream.isatty() and is_utf8 and find_spec("segno") is not None  # The single-file client may lack it.


def qr_code(text: str) -> str:
    """Return the QR code of ``text`` in block characters."""
    import io

    import segno

    code = io.StringIO()
    segno.make_qr(text, error="l").terminal(code, border=2, compact=True)
    return code.getvalue().rstrip()


def error(text: str) -> None:
    """Print ``text`` to standard error, in red on a terminal."""
    print(f"\033[31m{text}\033[0m" if supports_colour() else text, file=sys.stderr)


def warn(text: str) -> None:
    """Print ``text`` to standard error, in yellow on a terminal."""
    print(f"\033[33m{text}\033[0m" if supports_colour() else text, file=sys.stderr)


def make_output_private() -> None:
    """Take access away from other users if standard output is a regular file, which a shell creates with mode 644."""
    status = _output_status()
    if (
        sys.platform == "win32"
        or status is None
        or not (stat.S_ISREG(status.st_mode) and status.st_mode & stat.S_IRWXO)
    ):
        return
    try:
        os.fchmod(sys.stdout.fileno(), stat.S_IMODE(status.st_mode) & ~stat.S_IRWXO)
    except OSError as e:  # Some file systems have no modes. New keys must be printed anyway.
        warn(f"Other users can read the output file, whose mode cannot be changed: {e.strerror}")


def is_output_discarded() -> bool:
    """Return whether standard output is the null device, which also replaces a closed one."""
    status = _output_status()
    return sys.platform != "win32" and status is not None and os.path.samestat(status, os.stat(os.devnull))


def _output_status() -> os.stat_result | None:
    try:
        return os.fstat(sys.stdout.fileno())
    except io.UnsupportedOperation:  # A program has replaced the stream.
        return None


def wrap(text: str, indent: str = "") -> str:
    """Wrap ``text`` to 78 columns, and indent each line. Existing line breaks are kept."""
    lines = []
    for paragraph in text.split("\n"):
        line = ""
        for word in paragraph.split():
            if line and len(indent) + len(line) + 1 + len(word) > WIDTH:
                lines.append(indent + line)
                line = word
            else:
                line = f"{line} {word}" if line else word
        lines.append((indent + line).rstrip())
    return "\n".join(lines)


def show_progress(done: int, total: int) -> None:
    """Draw a progress bar in place of the previous one, if standard error is a terminal. A total of 0 erases it."""
    if sys.stderr.isatty():
        filled = _BAR_WIDTH * min(done, total) // (total or 1)
        bar = f"[{'#' * filled:<{_BAR_WIDTH}}] {done:,} of {total:,}" if total else ""
        print(f"\r{bar}\x1b[K", end="", file=sys.stderr, flush=True)


def confirm(question: str) -> bool:
    """Ask a yes/no question on the terminal. Any answer other than "y" or "yes" counts as no."""
    try:
        return input(f"{question} [y/N] ").strip().lower() in ("y", "yes")
    except EOFError:
        print()
        return False


def prompt_hidden(prompt: str) -> str:
    """Read a line from the terminal without showing it. Raises OSError if there is no terminal, or no line (Ctrl-D)."""
    if not sys.stdin.isatty():
        raise OSError("standard input is not a terminal")
    import getpass

    try:
        return getpass.getpass(prompt)
    except EOFError:
        print(file=sys.stderr)
        raise OSError("nothing was entered") from None
