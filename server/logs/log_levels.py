"""Log levels: the server's level, levels of single loggers, and those of additional watchers.

A watcher (``sys/monitor``) can have a lower level than the log. So Python's loggers pass all records that anything
needs, and each handler filters them.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

TRACE: Final = 5
LEVELS: Final = {"trace": TRACE, "debug": logging.DEBUG, "info": logging.INFO, "warn": logging.WARNING,
                 "error": logging.ERROR}  # fmt: skip
SHOWN: Final = {number: name for name, number in LEVELS.items()} | {logging.CRITICAL: "error"}
_ALSO = {"": "info", "notice": "info", "warning": "warn", "err": "error"}
_ROOT = logging.getLogger("caveau")
_PREFIXES = ("caveau.server.", "caveau.")

_base = [logging.INFO]
_single: dict[str, int] = {}  # by the logger's name in Python
_watched: list[int] = []

Levels = tuple[int, dict[str, int], list[int]]
"""All levels, for transfer to another process."""

on_change: list[Callable[[Levels], None]] = []
"""Callbacks for each change, for processes that log through this one."""


def parse(text: str) -> int:
    """The number of a level. Raises ValueError."""
    name = text.strip().lower()
    try:
        return LEVELS[_ALSO.get(name, name)]
    except KeyError:
        raise ValueError(f"unknown log level: {text[:64]}") from None


def shown_name(name: str) -> str:
    """The name of a logger in log lines."""
    return name.removeprefix("caveau.").removeprefix("server.")


def of_server() -> int:
    return _base[0]


def set_server(level: int) -> None:
    """Set the server's level. It applies to all loggers without their own level."""
    _base[0] = level
    _apply()


def set_all(level: int | None) -> None:
    """Set the level of all loggers. With ``None``, they use the server's level again."""
    _single.clear()
    if level is not None:
        _single[_ROOT.name] = level
    _apply()


def set_one(name: str, level: int | None) -> None:
    """Set the level of a logger and those below it; None: the server's. Raises KeyError if it does not exist."""
    known = _find(name)
    if level is None:
        _single.pop(known, None)
    else:
        _single[known] = level
    _apply()


def each() -> dict[str, int]:
    return {shown_name(name): level_of(name) for name in sorted(_names())}


def one(name: str) -> int | None:
    try:
        return level_of(_find(name))
    except KeyError:
        return None


def level_of(name: str) -> int:
    """The level for the logger with this name in Python: its own, or that of the nearest parent."""
    while _single and name:
        if (level := _single.get(name)) is not None:
            return level
        name = name.rpartition(".")[0]
    return _base[0]


def watch(level: int) -> None:
    """Produce records from this level on, for an additional handler."""
    _watched.append(level)
    _apply()


def unwatch(level: int) -> None:
    _watched.remove(level)
    _apply()


def current() -> Levels:
    return _base[0], _single, _watched


def take_over(levels: Levels) -> None:
    _single.clear()
    _base[0], single, _watched[:] = levels
    _single.update(single)
    _apply()


class OfServer(logging.Filter):
    """Selects the records for the server's own log."""

    def filter(self, record: logging.LogRecord) -> bool:
        return not (_watched or _single) or record.levelno >= level_of(record.name) or not _is_ours(record.name)


def _is_ours(name: str) -> bool:
    return name == _ROOT.name or name.startswith(_PREFIXES)


def _names() -> list[str]:
    found = _ROOT.manager.loggerDict
    return [name for name, each in found.items() if name.startswith(_PREFIXES) and isinstance(each, logging.Logger)]


def _find(name: str) -> str:
    return {shown_name(each): each for each in _names()}[name]


def _apply() -> None:
    _ROOT.setLevel(min([_base[0], *_single.values(), *_watched]))
    for tell in on_change:
        tell(current())
