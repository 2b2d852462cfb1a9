"""Runs the user's text editor."""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from .errors import CommandError

_DEFAULT_EDITORS = ("editor", "vi", "notepad")


def editor_command() -> list[str]:
    """Return the editor's arguments from ``VISUAL`` or ``EDITOR``, which no shell interprets. Raises CommandError."""
    text = os.environ.get("VISUAL", "").strip() or os.environ.get("EDITOR", "").strip()
    if not text:
        default = next(filter(shutil.which, _DEFAULT_EDITORS), "") if sys.stdin.isatty() else ""
        if not default:
            raise CommandError("Set VISUAL or EDITOR to your editor, for example: export EDITOR=nano", 1)
        return [default]
    try:
        return shlex.split(text.replace("\\", "/") if sys.platform == "win32" else text)
    except ValueError:
        raise CommandError("VISUAL or EDITOR has an unclosed quote or a final backslash.", 1) from None


def run_editor(command: list[str], file: Path) -> None:
    """Wait until the editor exits. Raises CommandError unless it succeeds.

    No signal stops this process in the meantime, so that the caller can still delete the file.
    """
    editor: subprocess.Popen[bytes] | None = None
    pending: list[int] = []

    def forward(number: int, _: object) -> None:
        # The terminal sends Ctrl-C to the editor too, which may use it as an ordinary key.
        if signal.Signals(number).name not in ("SIGTERM", "SIGHUP"):
            return
        if editor is None:  # The editor can be running before Popen has returned.
            pending.append(number)
        else:
            editor.send_signal(number)

    numbers = [number for number in signal.Signals if number.name in ("SIGINT", "SIGQUIT", "SIGTERM", "SIGHUP")]
    handlers = {number: signal.signal(number, forward) for number in numbers}
    try:
        # With -format=json, standard output may be a pipe, in which the editor cannot draw.
        output = None if os.isatty(1) else 2
        arguments = [shutil.which(command[0]) or command[0], *command[1:], str(file)]
        editor = subprocess.Popen(arguments, stdout=output)  # noqa: S603 - the user has chosen the editor
        for number in pending:
            editor.send_signal(number)
        code = editor.wait()
    except OSError as error:
        raise CommandError(f"Cannot run the editor {command[0]}: {error.strerror}", 1) from None
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
    if code:
        raise CommandError(f"Nothing was saved, because the editor exited with status {code}.", 1)
