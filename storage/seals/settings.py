"""The settings of a seal, from its block in the configuration or from environment variables."""

import os
from collections.abc import Callable, Mapping
from contextvars import ContextVar, copy_context
from functools import cache, partial

from ...common.errors import InvalidRequest, NotSet
from ...framework.wire import strip_pasted
from ..physical.unknown_settings import warn_of_unknown
from .references import resolve_or_keep

_VERBATIM_SETTINGS = (
    "current_key",
    "previous_key",
    "pin",
    "token_label",
    "key_label",
    "hmac_key_label",
    "current_key_id",
    "previous_key_id",
)
"""White space can be part of these values, and without it an existing seal would not open."""

_clean: ContextVar[Callable[[str], str]] = ContextVar("clean", default=str)


class Settings:
    """The settings in a block of the configuration. Read each once: ``finish`` reports settings that were not read."""

    def __init__(self, seal: str, block: Mapping[str, object], *, strip: bool = False) -> None:
        """``strip`` removes the white space that pasting adds to addresses and credentials."""
        self._seal = seal
        self._clean: Callable[[str], str] = strip_pasted if strip else _clean.get()
        self._block = {name: str(value) for name, value in block.items()}

    def text(self, name: str, *variables: str, environment_first: bool = False) -> str:
        """Return a setting, or the first of ``variables`` that is set, or an empty string.

        ``environment_first``: whether the variables override the setting. For a variable ``VAULT_...``, the variable
        ``BAO_...`` is tried first.
        """
        from_config = self._block.pop(name, "")
        from_environment = next(filter(None, map(_getenv, variables)), "")
        value = (from_environment or from_config) if environment_first else (from_config or from_environment)
        return value if name in _VERBATIM_SETTINGS else self._clean(value)

    def required(self, name: str, *variables: str, environment_first: bool = False) -> str:
        """Return a setting like ``text``, but raise InvalidRequest if it has no value."""
        if value := self.text(name, *variables, environment_first=environment_first):
            return value
        if variables:
            raise NotSet(f'seal "{self._seal}" needs {name} (or {variables[0]} in the environment)')
        raise InvalidRequest(f'seal "{self._seal}" needs {name}')

    def credential(self, name: str, *variables: str, environment_first: bool = False) -> str:
        """Return a setting like ``text``, but follow a reference such as ``env://NAME`` or ``file://PATH``."""
        return resolve_or_keep(name, self.text(name, *variables, environment_first=environment_first))

    def finish(self) -> None:
        """Log a warning for the settings in the block that were never read."""
        warn_of_unknown(f'seal "{self._seal}"', self._block)


def with_stripped_variant[T](create: Callable[[], T]) -> tuple[T, Callable[[], T | None]]:
    """Create a seal, and a function that returns its variant without white space around a plugin's settings, or None if
    they have none. Data that 0.4.0 sealed can need that variant."""
    values: list[str] = []

    def record(value: str) -> str:
        values.append(value)
        return value

    def create_with(clean: Callable[[str], str]) -> T:
        context = copy_context()
        context.run(_clean.set, clean)
        return context.run(create)

    def is_padded() -> bool:
        return any(value != strip_pasted(value) for value in values)

    stripped = cache(partial(create_with, strip_pasted))
    try:
        return create_with(record), lambda: stripped() if is_padded() else None
    except Exception:
        if not is_padded():
            raise
        return stripped(), lambda: None


def _getenv(name: str) -> str:
    """Return an environment variable, preferring its ``BAO_`` form to the ``VAULT_`` one."""
    return os.environ.get(name.replace("VAULT_", "BAO_", 1), "") or os.environ.get(name, "")
