"""The entries of a store that may be damaged, and a correction to one of them."""

from collections.abc import AsyncIterator, Callable, Container
from typing import NamedTuple

from ....framework.storage import ReadView
from ....framework.toolkit.intact_reads import get_intact, is_stored

_PAGE_SIZE = 500


class Correction(NamedTuple):
    """The entry at ``source`` requires that the one at ``key`` has ``value``, or is absent if that is None."""

    source: str
    key: str
    value: bytes | None = b""
    is_disputed: bool = False
    """Both entries are intact sides of a membership, so only the owner knows which is right. ``value`` is unused."""
    claimed_at: float = 0.0
    """If several records have the same name, the one that has changed last gets it."""
    revokes: bool = False
    """The entry is a token or a lease that a revocation has missed, and ``value`` makes it invalid."""


class Entries:
    """``may_be_missing`` tells whether damage to a file can be the reason that an entry is absent. ``replaced`` has the
    keys that this repair has taken from a snapshot or discarded."""

    def __init__(self, view: ReadView, may_be_missing: Callable[[str], bool], replaced: Container[str]) -> None:
        self.view, self.may_be_missing, self.replaced = view, may_be_missing, replaced

    async def intact(self, key: str) -> bytes | None:
        return await get_intact(self.view, key)

    async def is_stored(self, key: str) -> bool:
        return await is_stored(self.view, key)

    async def is_damaged(self, key: str) -> bool:
        return await self.intact(key) is None and await self.is_stored(key)

    async def is_lost(self, key: str) -> bool:
        return self.may_be_missing(key) or await self.is_damaged(key)

    async def require(self, source: str, links: dict[str, bytes]) -> list[Correction]:
        """Return a correction for each of the ``links`` that is absent or damaged."""
        return [Correction(source, key, value) for key, value in links.items() if await self.intact(key) is None]

    async def keys(self, folder: str) -> AsyncIterator[str]:
        """Yield all keys below a folder, with memory that does not grow with the data."""
        after = ""
        while (names := await self.view.list(folder, after, _PAGE_SIZE)) and names[-1] > after:
            for after in names:
                if not after.endswith("/"):
                    yield folder + after
                    continue
                async for key in self.keys(folder + after):
                    yield key
