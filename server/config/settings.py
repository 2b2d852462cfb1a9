"""Caches stored settings, such as CORS, in memory. Requests can then use them without a storage read.

    class Core:
        cors = Setting.of(Cors, "core/cors")

The rest follows from this declaration. The setting is loaded when the server is unsealed. Standbys and workers load it
again when the active node has changed it. Sealing discards it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Generic, TypeVar

from ...framework.storage import ReadView
from ...framework.stored_record import StoredRecord
from ...framework.toolkit.intact_reads import IntactView

T = TypeVar("T")
R = TypeVar("R", bound=StoredRecord)


class Setting(Generic[T]):
    """A descriptor for a stored setting that is cached in memory.

    ``new`` creates the default value. ``load`` receives the current value and reads the stored one from ``keys``, which
    can be prefixes.
    """

    def __init__(
        self,
        new: Callable[[], T],
        load: Callable[[ReadView, T], Awaitable[T]],
        *keys: str,
        known_while_sealed: bool = False,
    ) -> None:
        self._new, self._load = new, load
        self.prefixes = frozenset(map(setting_prefix_of, keys))
        self._known_while_sealed = known_while_sealed
        self._name = ""

    @classmethod
    def of(cls, record: type[R], key: str) -> Setting[R]:
        """Create a setting that is stored as a record at ``key``."""

        async def load(view: ReadView, before: R) -> R:
            raw = await view.get(key)
            return record.load(raw) if raw else record()

        return Setting(record, load, key)

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    def __get__(self, server: object, owner: type) -> T:
        """Create the default value. Once the server has a value, the instance attribute shadows this descriptor."""
        value = vars(server)[self._name] = self._new()
        return value

    async def load(self, server: object, view: ReadView) -> None:
        """Replace the value of ``server`` by the stored one. A damaged entry has no effect until it is repaired."""
        vars(server)[self._name] = await self._load(IntactView(view), getattr(server, self._name))

    def discard(self, server: object) -> None:
        """Drop the cached value on sealing, unless it remains available while sealed."""
        if not self._known_while_sealed:
            vars(server).pop(self._name, None)


def setting_prefix_of(key: str) -> str:
    """Return the first two segments of a key under ``core/``, by which changes are tracked. Raises ValueError
    otherwise.
    """
    area, _, rest = key.partition("/")
    if area != "core":
        raise ValueError(f"{key} is not below core/")
    return f"core/{rest.partition('/')[0]}"


def declared_settings(server: type) -> tuple[Setting[Any], ...]:
    """Return the settings that a class declares."""
    return tuple(attribute for attribute in vars(server).values() if isinstance(attribute, Setting))
