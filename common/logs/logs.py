"""Log output in Vault's two formats, to standard error and optionally to a file.

Any module can log with ``logging.getLogger("caveau.server.logs")``. Values are added with
``_log.info("mounted", extra=values(path="secret/", type="kv"))``. Never log secrets. As an additional safeguard, tokens
in log lines are masked.
"""

# mypy: disable-error-code="explicit-override"

from __future__ import annotations

import json
import logging
import os
import re
import sys
import time
import traceback
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from ..clock import system_time_ns
from . import log_levels
from .log_levels import LEVEL_NAMES, LEVELS, display_name

_log = logging.getLogger("caveau.server.logs.logs")

_TIMESTAMP_DIGITS = 19  # nanoseconds since the epoch, in the name of a rotated file
_TOKEN = re.compile(r"\b(hv[sbr]\.)[A-Za-z0-9_-]{8,}")


def values(**pairs: Any) -> Mapping[str, Mapping[str, Any]]:
    """Return the ``extra`` argument that attaches key-value pairs to a log line."""
    return {"values": pairs}


def _level_name(record: logging.LogRecord) -> str:
    return LEVEL_NAMES.get(record.levelno) or record.levelname.lower()


def _format_time(record: logging.LogRecord) -> str:
    return datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds").removesuffix("+00:00") + "Z"


def mask_tokens(text: str) -> str:
    return _TOKEN.sub(r"\1(masked)", text)


def _pairs(record: logging.LogRecord) -> Iterator[tuple[str, Any]]:
    """Yield the key-value pairs of a record, including ``error`` if it has an exception."""
    yield from getattr(record, "values", {}).items()
    if record.exc_info and record.exc_info[1] is not None:
        yield "error", f"{type(record.exc_info[1]).__name__}: {record.exc_info[1]}"


class StandardFormat(logging.Formatter):
    """Formats records like ``2026-01-31T12:00:00.000Z [INFO] core: unsealed: shares=1``, escaping line breaks."""

    def format(self, record: logging.LogRecord) -> str:
        """Format a record as one line with its key-value pairs, followed by any traceback. Tokens are masked."""
        level = f"[{_level_name(record).upper()}]"
        text = f"{_format_time(record)} {level:<7} {display_name(record.name)}: {record.getMessage()}"
        if pairs := list(_pairs(record)):
            text += ": " + " ".join(f"{name}={_format_value(value)}" for name, value in pairs)
        text = mask_tokens(text).replace("\r", "\\r").replace("\n", "\\n")
        if record.exc_info:
            text += "\n" + mask_tokens("".join(traceback.format_exception(*record.exc_info)).rstrip())
        return text


def _format_value(value: Any) -> str:
    """Format a value for a ``key=value`` pair, quoting it if it is empty or contains whitespace or special
    characters.
    """
    text = value if isinstance(value, str) else _json(value)
    return text if re.fullmatch(r"[^\s\"=\ud800-\udfff]+", text) else _json(text)


def _json(value: Any) -> str:
    """Serialize ``value`` as JSON, converting unsupported types to strings. Falls back to the standard library for
    values that orjson rejects.
    """
    try:
        import orjson  # the single-file client lacks it

        return orjson.dumps(value, default=str).decode()
    except (ImportError, TypeError):  # such as the name of a file that is not UTF-8, or an integer beyond 64 bits
        return json.dumps(value, default=str)


class JsonFormat(logging.Formatter):
    """One JSON object per line, with hclog's keys ``@level``, ``@message``, ``@module`` and ``@timestamp``."""

    def format(self, record: logging.LogRecord) -> str:
        """Format a record as a JSON object with its key-value pairs and any stack trace. Tokens are masked."""
        entry: dict[str, Any] = {
            "@level": _level_name(record),
            "@message": record.getMessage(),
            "@module": display_name(record.name),
            "@timestamp": _format_time(record),
        }
        entry.update(_pairs(record))
        if record.exc_info:
            entry["stacktrace"] = "".join(traceback.format_exception(*record.exc_info))
        return mask_tokens(_json(entry))


FORMATS: Final[Mapping[str, type[logging.Formatter]]] = {"standard": StandardFormat, "json": JsonFormat}


class RotatingFile(logging.FileHandler):
    """A log file that is rotated by size or age.

    ``name.log`` is renamed to ``name-<nanoseconds>.log``. ``keep`` is the number of old files to keep: 0 for all,
    negative for none. Only the server's user and group can read the files.
    """

    def __init__(self, path: Path, *, max_bytes: int = 0, max_seconds: float = 0, keep: int = 0) -> None:
        self.max_bytes, self.max_seconds, self.keep = max_bytes, max_seconds, keep
        self.rotation_error = ""  # the reason why the last rotation failed
        super().__init__(path, "a", encoding="utf-8", errors="backslashreplace", delay=False)

    def _open(self) -> Any:
        """Open the log file for appending, creating it with mode 0640, and record the time for rotation by age."""
        self.opened = time.monotonic()
        return open(self.baseFilename, "a", encoding="utf-8", errors="backslashreplace",
                    opener=lambda path, flags: os.open(path, flags, 0o640))  # fmt: skip

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record, rotating the file first if that is due. If rotation fails, log a warning and keep using the
        current file.
        """
        try:
            if self.needs_rotation(record):
                self.rotate_file()
        except Exception as error:  # for example, the directory is not writable; keep using the same file
            problem = getattr(error, "strerror", None) or str(error)
            if problem != self.rotation_error:
                self.rotation_error = problem  # set before logging the warning, which re-enters this method
                _log.warning("failed to rotate log file %s, so it will keep growing: %s", self.baseFilename, problem)
        super().emit(record)

    def needs_rotation(self, record: logging.LogRecord) -> bool:
        """Return whether the file must be rotated, because of its age or size, before ``record`` is written."""
        if not os.path.isfile(self.baseFilename):  # a pipe, such as /dev/stdout
            return False
        if self.max_seconds and time.monotonic() - self.opened >= self.max_seconds:
            return True
        size = self.stream.tell() if self.stream else 0
        return bool(self.max_bytes and size and size + len(self.format(record)) >= self.max_bytes)

    def rotate_file(self) -> None:
        """Rename the file with a timestamp suffix, open a new one, and delete the rotated files beyond ``keep``."""
        path = Path(self.baseFilename).resolve()  # do not rename a symbolic link
        rotated = new_rotated_path(path)
        path.rename(rotated)
        try:
            self._reopen_stream()
        except OSError:
            rotated.rename(path)  # otherwise rotation would never be retried
            raise
        self.rotation_error = ""
        if self.keep:
            delete_rotated_files(path, keep=max(self.keep, 0))

    def _reopen_stream(self) -> None:
        """Open the log file again and close the old stream, which stays in use if opening fails."""
        old, self.stream = self.stream, self._open()  # if this fails, the old one stays in use
        if old:
            old.close()

    def reopen(self) -> None:
        """Reopen the file under its configured name, after a tool such as logrotate has moved it."""
        assert self.lock is not None
        with self.lock:
            self._reopen_stream()


def new_rotated_path(path: Path) -> Path:
    return path.with_name(f"{path.stem}-{system_time_ns():0{_TIMESTAMP_DIGITS}}{path.suffix}")


def delete_rotated_files(path: Path, *, keep: int) -> None:
    """Delete all but the newest files. A shorter number, as in ``audit-2.log``, marks somebody else's file."""
    own = [file for file in rotated_files(path) if len(file.stem.rpartition("-")[2]) == _TIMESTAMP_DIGITS]
    for old in own[: -keep or None]:
        old.unlink(missing_ok=True)


def rotated_files(path: Path) -> list[Path]:
    """Return the rotated files of ``path``, oldest first."""
    pattern = re.compile(rf"{re.escape(path.stem)}-(\d+){re.escape(path.suffix)}")
    rotated = [(int(match[1]), file) for file in path.parent.iterdir() if (match := pattern.fullmatch(file.name))]
    return [file for _, file in sorted(rotated)]


def log_path(file: str) -> Path:
    """Return the log file for the setting ``file``, which can also be a directory (existing, or ending in ``/``)."""
    path = Path(file)
    return path / "caveau.log" if file.endswith("/") or os.path.isdir(path) else path


def configure(
    *,
    level: str = "info",
    format: str = "standard",
    file: str = "",
    rotate_bytes: int = 0,
    rotate_seconds: float = 0,
    rotate_max_files: int = 0,
) -> None:
    """Configure logging for the process: to standard error, and to ``file`` if it is set (see ``log_path``).

    Raises OSError if the file cannot be opened.
    """
    handlers: list[logging.Handler] = [logging.StreamHandler(sys.stderr)]
    if file:
        path = log_path(file)
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o750)
        handlers.append(RotatingFile(path, max_bytes=rotate_bytes, max_seconds=rotate_seconds, keep=rotate_max_files))
    formatter = FORMATS[format]()
    root = logging.getLogger()
    for old in list(root.handlers):
        if getattr(old, "ours", False):
            root.removeHandler(old)
            old.close()
    for handler in handlers:
        handler.setFormatter(formatter)
        handler.addFilter(log_levels.ServerLogFilter())
        handler.ours = True  # type: ignore[attr-defined]
        root.addHandler(handler)
    logging.raiseExceptions = False  # if the disk is full, do not also fill standard error
    set_level(level)


def set_level(level: str) -> None:
    """Change the server's log level. Third-party libraries stay at the warning level."""
    log_levels.set_server_level(LEVELS[level])


def level() -> str:
    return LEVEL_NAMES.get(log_levels.server_level(), "info")


def reopen() -> None:
    """Reopen the log files, after a tool such as logrotate has moved them and sent SIGHUP."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler, RotatingFile):
            handler.reopen()


def rotation_errors() -> dict[str, str]:
    """Return why the last rotation of each log file failed, or "" if it did not, by path."""
    handlers = logging.getLogger().handlers
    return {handler.baseFilename: handler.rotation_error for handler in handlers if isinstance(handler, RotatingFile)}
