"""Caches stored settings, such as CORS, in memory. Requests can then use them without a storage read.

A setting is loaded when the server is unsealed. Standbys and workers load it again when the active node has changed it.
Sealing discards it.
"""

from collections.abc import Awaitable, Callable

from ...framework.storage import ReadView
from ...framework.stored_record import StoredRecord
from ...framework.toolkit.intact_reads import IntactView


class Setting[T]:
    """A stored setting. Read ``value`` at each use.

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
        self.keys = keys
        self.prefixes = frozenset(map(setting_prefix_of, keys))
        self._known_while_sealed = known_while_sealed
        self.value = new()

    @classmethod
    def of[R: StoredRecord](cls, record: type[R], key: str) -> Setting[R]:
        """Create a setting that is stored as a record at ``key``."""

        async def load(view: ReadView, before: R) -> R:
            raw = await view.get(key)
            return record.load(raw) if raw else record()

        return Setting(record, load, key)

    def set(self, value: T) -> None:
        self.value = value

    async def load(self, view: ReadView) -> None:
        """Replace the value by the stored one. A damaged entry has no effect until it is repaired."""
        self.value = await self._load(IntactView(view), self.value)

    def discard(self) -> None:
        """Drop the cached value on sealing, unless it remains available while sealed."""
        if not self._known_while_sealed:
            self.value = self._new()


def setting_prefix_of(key: str) -> str:
    """Return the first two segments of a key under ``core/``, by which changes are tracked. Raises ValueError
    otherwise.
    """
    area, _, rest = key.partition("/")
    if area != "core":
        raise ValueError(f"{key} is not below core/")
    return f"core/{rest.partition('/')[0]}"
