"""Scans of stored tokens and markers, during which other requests continue."""

import asyncio

from caveau.server.access.tokens.entity_index import EntityIndex
from caveau.server.access.tokens.token_trees import DISABLED_MOUNTS_PREFIX

PREFIX = "namespaces/root/"


class ChangingView:
    """Reads ``store``, but lets other tasks run and deletes the key ``doomed`` after each listing."""

    def __init__(self, store, doomed):
        self._store, self._doomed, self.get = store, doomed, store.get

    async def list(self, *arguments):
        names = await self._store.list(*arguments)
        await asyncio.sleep(0)
        await self._store.remove(self._doomed)
        return names


async def test_concurrent_searches_find_the_unindexed_tokens_that_still_exist(bare):
    kept, deleted = [(await bare.create(entity_id="ann"))[0].key for _ in range(2)]
    for key in bare.stored():
        if "/entity/" in key:  # Earlier releases had no index.
            await bare.store.remove(key)
    index, store = EntityIndex(bare.barrier.health), ChangingView(bare.store, f"{PREFIX}sys/token/id/{deleted}")
    assert await asyncio.gather(*(index.keys(store, PREFIX, ["ann"]) for _ in range(2))) == [[kept]] * 2


async def test_a_disabled_mount_whose_cleanup_finishes_during_a_load_revokes_no_more_tokens(bare):
    marker = f"{DISABLED_MOUNTS_PREFIX}root.auth%2Ftoken%2F"
    await bare.write(lambda txn: txn.put(marker, b"%d" % 10**15))
    entry = bare.entry()
    await bare.tokens.disabled.load(bare.store)
    assert bare.tokens.disabled.covers(entry)
    await bare.tokens.disabled.load(ChangingView(bare.store, marker))
    assert not bare.tokens.disabled.covers(entry)
