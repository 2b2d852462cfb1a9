"""A typed collection of stored records, keyed by name."""

from collections.abc import AsyncIterator, Mapping
from itertools import batched
from types import MappingProxyType

from ..concurrency.cooperative_yield import CooperativeYield
from ..memo import Memo
from ..recent_cache import IDLE_SECONDS
from ..storage import ReadView, View
from ..stored_record import StoredRecord

_RECORDS_PER_STEP = 50


class Folder[R: StoredRecord]:
    """The records under the storage prefix ``path``, which ends in a slash. ``builtin`` records exist even if they are
    not stored.
    """

    def __init__(self, path: str, record: type[R], builtin: Mapping[str, R] = MappingProxyType({})) -> None:
        self.path = path
        self.builtin = builtin
        self.decode = Memo[R](lambda _, raw: record.load(raw), idle_seconds=IDLE_SECONDS)

    async def get(self, view: ReadView, name: str) -> R | None:
        """Return the stored record ``name``, or else the built-in one of that name, or None."""
        raw = await view.get(self.path + name)
        return self.builtin.get(name) if raw is None else self.decode(name, raw)

    async def names(self, view: ReadView) -> list[str]:
        """Return all names, sorted."""
        names = await view.list(self.path)
        return sorted({*self.builtin, *names}) if self.builtin else names

    async def items(self, view: ReadView) -> AsyncIterator[tuple[str, R]]:
        """Yield all records with their names, sorted by name."""
        slices = CooperativeYield()
        for names in batched(await self.names(view), _RECORDS_PER_STEP, strict=False):
            await slices.maybe_yield()
            for name, raw in zip(names, await view.get_each(self.path, names), strict=True):
                if (record := self.builtin.get(name) if raw is None else self.decode(name, raw)) is not None:
                    yield name, record

    def put(self, view: View, name: str, record: R, *, new: bool = False) -> None:
        """Store a record. See ``View.put`` for ``new``."""
        view.put(self.path + name, record.dump(), new=new)

    def delete(self, view: View, name: str) -> None:
        view.delete(self.path + name)
