"""The index of service tokens by entity: ``sys/token/entity/<entity id>/<token key>`` in each namespace.

Earlier releases issue tokens without an entry in this index, and do not delete the entry when they revoke a token.
Either can happen whenever such a release is the active node. Each active node therefore scans the tokens of a namespace
once, when the index is first used there, and readers ignore entries whose token no longer exists.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable

from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.storage import ReadView, View
from ....framework.toolkit.intact_reads import get_intact
from ...mounts.layout import token_namespace_prefix
from .entry import TokenEntry

_PAGE_SIZE = 500


class EntityIndex:
    """Finds the keys of an entity's tokens. Only the active node may read it, because only that node knows that no
    earlier release has issued tokens since the scan."""

    def __init__(self) -> None:
        self._unindexed: dict[str, dict[str, list[str]]] = {}  # token keys, by namespace prefix and entity id
        self._scanning = asyncio.Lock()

    def add(self, view: View, token: TokenEntry) -> None:
        if token.entity_id:
            view.put(_index_key(token), b"", new=True)

    def remove(self, view: View, token: TokenEntry) -> None:
        if token.entity_id:
            view.delete(_index_key(token))

    async def keys(self, store: ReadView, prefix: str, entity_ids: Iterable[str]) -> list[str]:
        """Return the keys of the tokens of these entities in the namespace with this ``prefix``. Some of the tokens may
        no longer exist."""
        await self.complete(store, prefix)
        return [key for entity_id in entity_ids async for key in self.walk(store, prefix, entity_id)]

    async def complete(self, store: ReadView, prefix: str) -> None:
        """Find the tokens of a namespace that are missing from the index. The first call reads all of its tokens."""
        if prefix not in self._unindexed:
            async with self._scanning:
                if prefix not in self._unindexed:  # pragma: no branch - Python 3.11 misreports this jump
                    self._unindexed[prefix] = await _scan(store, prefix)

    async def walk(self, view: ReadView, prefix: str, entity_id: str) -> AsyncIterator[str]:
        """Yield the keys of an entity's tokens, without those of earlier releases unless ``complete`` was called."""
        after = ""
        while keys := await view.list(_folder(prefix, entity_id), after, _PAGE_SIZE):
            for after in keys:
                yield after
        for key in self._unindexed.get(prefix, {}).get(entity_id, ()):
            yield key


async def _scan(store: ReadView, prefix: str) -> dict[str, list[str]]:
    """Return the keys of the tokens that are missing from the index, by entity id."""
    missing: dict[str, list[str]] = {}
    folder, after, yielder = f"{prefix}sys/token/id/", "", CooperativeYield()
    while keys := await store.list(folder, after, _PAGE_SIZE):
        for key in keys:
            if (raw := await get_intact(store, folder + key)) is not None:
                token = TokenEntry.load(key, raw)
                if token.entity_id and await get_intact(store, _index_key(token)) is None:
                    missing.setdefault(token.entity_id, []).append(key)
            await yielder.maybe_yield()
        after = keys[-1]
    return missing


def _folder(prefix: str, entity_id: str) -> str:
    return f"{prefix}sys/token/entity/{entity_id}/"


def _index_key(token: TokenEntry) -> str:
    return _folder(token_namespace_prefix(token.key), token.entity_id) + token.key
