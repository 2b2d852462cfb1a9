"""The options of an audit device: strings that are read by name. Unknown options are ignored, with a warning."""

import logging
from collections.abc import Mapping

from ...common.errors import InvalidRequest
from ...framework.wire import parse_bool, parse_duration

_log = logging.getLogger(__name__)

COMMON_OPTIONS = ("log_raw", "hmac_accessor", "elide_list_responses", "prefix", "filter", "exclude", "format")
"""Options that every device has. The device itself reads the others."""


class Options:
    """Reads the options of an audit device. Every getter raises InvalidRequest for an invalid value."""

    def __init__(self, values: Mapping[str, str]) -> None:
        self._values = values
        self._read: set[str] = set()
        self.ignored: list[str] = []
        """The options that the device does not support. Available after ``finish``."""

    def text(self, name: str, default: str | None = "", *aliases: str, choices: tuple[str, ...] = ()) -> str:
        """Return a string option, looked up by ``name`` and then by ``aliases``. It is required if ``default`` is
        None.
        """
        self._read |= {name, *aliases}
        value = next((self._values[key] for key in (name, *aliases) if self._values.get(key)), default)
        if value is None:
            raise InvalidRequest(f"{name} is required")
        if choices and value not in choices:
            raise InvalidRequest(f"unsupported {name} {value[:64]!r}; use one of: {', '.join(choices)}")
        return value

    def flag(self, name: str, default: bool = False) -> bool:
        """Return the option ``name`` as a boolean, or ``default`` if it is missing or empty."""
        try:
            text = self.text(name)
            return parse_bool(text) if text else default
        except ValueError:
            raise InvalidRequest(f"{name} must be true or false") from None

    def seconds(self, name: str, default: float, *, least: float = 0.0, most: float = float("inf")) -> float:
        """Return a duration option in seconds. A value below ``minimum`` is rejected, and one above ``maximum`` is
        clamped.
        """
        text = self.text(name)
        try:
            value = parse_duration(text) if text else default
            if value < least:
                raise ValueError(f"use at least {least:g} seconds")
        except ValueError as error:
            raise InvalidRequest(f"{name}: {error}") from None
        return min(value, most)

    def unsigned_int(self, name: str, default: int, *, base: int = 10) -> int:
        """Return a non-negative integer option, parsed in ``base``."""
        text = self.text(name)
        try:
            value = int(text, base) if text else default
            if value < 0 or len(text) > 18:
                raise ValueError
        except ValueError:
            raise InvalidRequest(f"{name} is not a {'whole' if base == 10 else 'octal'} number") from None
        return value

    def finish(self) -> None:
        """Find options that were never read, and log a warning about them."""
        self.ignored = sorted(self._values.keys() - self._read - set(COMMON_OPTIONS))
        if self.ignored:
            _log.warning("an audit device has unknown options, which are ignored: %s", ", ".join(self.ignored)[:200])
