"""Walks through a store of any backend in key order, with memory that does not grow with the data."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Mapping, Sequence
from contextlib import aclosing
from functools import partial
from typing import Protocol, runtime_checkable

from ...common.errors import StoreError
from ...framework.batches import BATCH_ENTRIES, Batcher, in_batches, row_size
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.storage import ListsKeys, Physical, ReadsAhead
from .listing import child_name

Row = tuple[str, bytes | None]


class KeysOutOfOrder(StoreError):
    """A walk cannot continue, because the store has listed its keys in the wrong order."""


@runtime_checkable
class ReportsSizes(ReadsAhead, Protocol):
    """A physical store that can tell the sizes of values without reading them."""

    async def sizes(self, keys: Sequence[str]) -> Mapping[str, int]:
        """Return the size in bytes of the value of each key that exists. Raises StoreError."""


async def key_batches(
    store: Physical | ListsKeys, prefix: str = "", after: str = "", limit: int = BATCH_ENTRIES
) -> AsyncIterator[Sequence[str]]:
    """Yield the full keys under ``prefix`` that sort after ``after``. The store may change between two batches."""
    while keys := await list_keys(store, prefix, after, limit):
        yield keys
        if keys[-1] <= after:
            raise KeysOutOfOrder("the keys of the store are out of order: it may be damaged")
        after = keys[-1]


async def list_keys(store: Physical | ListsKeys, prefix: str, after: str, limit: int) -> Sequence[str]:
    """Implement ``ListsKeys.keys`` for any store."""
    if isinstance(store, ListsKeys):
        return await store.keys(prefix, after, limit)
    keys: list[str] = []
    async with aclosing(_descend(store, prefix, after, limit)) as descent:
        async for key in descent:
            keys.append(key)
            if len(keys) == limit:
                break
    return keys


async def _descend(store: Physical, folder: str, after: str, limit: int) -> AsyncGenerator[str]:
    """Yield the keys in ``folder`` that sort after ``after``, by listing each subfolder."""
    if after > folder and not after.startswith(folder):
        return
    if folder > after and await store.get(folder) is not None:  # the name of an entry can end in a slash, too
        yield folder
    name = child_name(folder, after) if after.startswith(folder) else ""
    names = [name] if name.endswith("/") else []  # continue in the folder that has ``after``
    while names := names or await store.list(folder, name, limit):
        for name in names:
            if not name.endswith("/"):
                yield folder + name
                continue
            async with aclosing(_descend(store, folder + name, after, limit)) as descent:
                async for key in descent:
                    yield key
        names = []


async def row_batches(store: Physical, keys: Sequence[str], parallel: int = 1) -> AsyncIterator[list[Row]]:
    """Yield ``keys`` with their values, or None if they have none, in batches that are limited in bytes.

    If the store does not report sizes, ``parallel`` values are read at a time.
    """
    if isinstance(store, ReportsSizes):
        sizes = await store.sizes(keys)
        for batch in in_batches(keys, lambda key: sizes.get(key) or 0):
            yield await _read_ahead(store, batch)
        return
    batcher, yielder = Batcher[Row](), CooperativeYield()
    read = partial(_read_ahead, store) if isinstance(store, ReadsAhead) else partial(_read_each, store)
    for start in range(0, len(keys), parallel):
        for row in await read(keys[start : start + parallel]):
            if batcher.add(row, row_size(row)):
                yield batcher.take()
        await yielder.maybe_yield()  # an embedded store never suspends
    if rest := batcher.take():
        yield rest


async def _read_ahead(store: ReadsAhead, keys: Sequence[str]) -> list[Row]:
    values = await store.read_ahead(keys)
    return [(key, values.get(key)) for key in keys]


async def _read_each(store: Physical, keys: Sequence[str]) -> list[Row]:
    values = await asyncio.gather(*map(store.get, keys)) if len(keys) > 1 else [await store.get(keys[0])]
    return list(zip(keys, values, strict=True))
