"""Log levels: the server's level, per-logger overrides, and the levels of log watchers.

A watcher (``sys/monitor``) can have a lower level than the server log. Python's loggers therefore emit every record
that any handler needs, and each handler filters them.
"""

# mypy: disable-error-code="explicit-override"

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

TRACE: Final = 5
LEVELS: Final = {"trace": TRACE, "debug": logging.DEBUG, "info": logging.INFO, "warn": logging.WARNING,
                 "error": logging.ERROR}  # fmt: skip
LEVEL_NAMES: Final = {number: name for name, number in LEVELS.items()} | {logging.CRITICAL: "error"}
_LEVEL_SYNONYMS = {"": "info", "notice": "info", "warning": "warn", "err": "error"}
_ROOT = logging.getLogger("caveau")
_PREFIXES = ("caveau.server.", "caveau.")
_IMPORTED_ON_FIRST_USE: Final = (
    "audit", "audit.file", "events", "identity", "identity.oidc.roles", "integrity.repair",
    "snapshots.local_directories", "snapshots.own", "snapshots.server_snapshots", "sys.internal", "webhooks",
    "webhooks.delivery",
)  # fmt: skip
"""The server's loggers whose levels can be set before their modules have created them."""

_server_level = [logging.INFO]
_overrides: dict[str, int] = {}  # by Python logger name
_watcher_levels: list[int] = []

Levels = tuple[int, dict[str, int], list[int]]
"""All levels, for transfer to another process."""

on_change: list[Callable[[Levels], None]] = []
"""Callbacks for each change, for processes that log through this one."""


def parse(text: str) -> int:
    """Return the numeric level for a level name. Raises ValueError if the name is unknown."""
    name = text.strip().lower()
    try:
        return LEVELS[_LEVEL_SYNONYMS.get(name, name)]
    except KeyError:
        raise ValueError(f"unknown log level: {text[:64]}") from None


def display_name(name: str) -> str:
    """Return a logger's name as it appears in log lines, without the ``caveau.server.`` prefix."""
    return name.removeprefix("caveau.").removeprefix("server.")


def server_level() -> int:
    return _server_level[0]


def set_server_level(level: int) -> None:
    """Set the server's level. It applies to all loggers without their own level."""
    _server_level[0] = level
    _apply()


def set_all_levels(level: int | None) -> None:
    """Override the level of all loggers. With None, they use the server's level again."""
    _overrides.clear()
    if level is not None:
        _overrides[_ROOT.name] = level
    _apply()


def set_logger_level(name: str, level: int | None) -> None:
    """Override the level of a logger and its children, or remove the override if ``level`` is None.

    Raises KeyError if no logger has this display name.
    """
    logger_name = _find_logger_name(name)
    if level is None:
        _overrides.pop(logger_name, None)
    else:
        _overrides[logger_name] = level
    _apply()


def logger_levels() -> dict[str, int]:
    """Return the effective level of every logger, by display name."""
    names = {display_name(name): name for name in _logger_names()}
    return {shown: effective_level(name) for shown, name in sorted(names.items())}


def logger_level(name: str) -> int | None:
    """Return the effective level of the logger with this display name, or None if it does not exist."""
    try:
        return effective_level(_find_logger_name(name))
    except KeyError:
        return None


def effective_level(name: str) -> int:
    """Return the effective level for a Python logger name: its override, its nearest parent's, or the server's
    level.
    """
    while _overrides and name:
        if (level := _overrides.get(name)) is not None:
            return level
        name = name.rpartition(".")[0]
    return _server_level[0]


def watch(level: int) -> None:
    """Make loggers emit records at ``level`` and above, for an additional handler. Undo this with ``unwatch``."""
    _watcher_levels.append(level)
    _apply()


def unwatch(level: int) -> None:
    """Undo one call of ``watch`` with the same ``level``, and recalculate the levels of the loggers."""
    _watcher_levels.remove(level)
    _apply()


def snapshot() -> Levels:
    """Return all level settings, for ``restore`` in another process."""
    return _server_level[0], _overrides, _watcher_levels


def restore(levels: Levels) -> None:
    """Replace all level settings with those that ``snapshot`` returned in another process."""
    _overrides.clear()
    _server_level[0], overrides, _watcher_levels[:] = levels
    _overrides.update(overrides)
    _apply()


class ServerLogFilter(logging.Filter):
    """Drops the records that were emitted only for a watcher or another logger's override from the server log."""

    def filter(self, record: logging.LogRecord) -> bool:
        """Drop records of Caveau's loggers that are below their effective level, while overrides or watchers exist."""
        return (
            not (_watcher_levels or _overrides)
            or record.levelno >= effective_level(record.name)
            or not _is_caveau_logger(record.name)
        )


def _is_caveau_logger(name: str) -> bool:
    return name == _ROOT.name or name.startswith(_PREFIXES)


def _logger_names() -> list[str]:
    loggers = _ROOT.manager.loggerDict
    return [f"caveau.server.{name}" for name in _IMPORTED_ON_FIRST_USE] + [
        name for name, logger in loggers.items() if name.startswith(_PREFIXES) and isinstance(logger, logging.Logger)
    ]


def _find_logger_name(name: str) -> str:
    """Return the Python name of the logger with this display name. Raises KeyError if there is none."""
    return {display_name(logger_name): logger_name for logger_name in _logger_names()}[name]


def _apply() -> None:
    """Set Caveau's root logger to the lowest level in use, and call the ``on_change`` callbacks."""
    _ROOT.setLevel(min([_server_level[0], *_overrides.values(), *_watcher_levels]))
    for callback in on_change:
        callback(snapshot())
