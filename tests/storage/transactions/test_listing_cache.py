"""A listing from the cache is the same as one from the backend, whatever has been committed, lost or replicated."""

import asyncio
import random

import pytest
from caveau.storage.inmem import InmemStore
from caveau.storage.transactions import listing_cache
from caveau.storage.transactions.store import Store
from caveau.tests.storage.transactions.held import HeldStore, ReversingCipher, settle

KEYS = [f"{folder}{name}" for folder in ("a/", "a/b/", "a/b/c/", "d/") for name in "xy"]
FOLDERS = ("", "a/", "a/b/", "d/")


@pytest.fixture(autouse=True)
def cache_every_listing(monkeypatch):
    monkeypatch.setattr(listing_cache, "MIN_NAMES", 0)
    monkeypatch.setattr(listing_cache, "_MAX_LISTINGS", 6)


@pytest.mark.parametrize("seed", range(5))
async def test_a_listing_shows_exactly_the_durable_keys(seed):
    rng, held, durable = random.Random(seed), HeldStore(), set()
    store = Store(held, ReversingCipher())

    async def check():
        for folder in rng.sample(FOLDERS, 3):
            tree = sorted(key.removeprefix(folder) for key in durable if key.startswith(folder))
            listed, walked = await store.list(folder), await store.list_tree(folder)
            assert (listed, walked) == (sorted({"".join(key.partition("/")[:2]) for key in tree}), tree)
            listed.append("a caller's own name")

    async def toggle(txn, key):
        txn.put(key, b"") if await txn.get(key) is None else txn.delete(key)

    for _ in range(100):
        key, event = rng.choice(KEYS), rng.choice(["commit", "failure", "replication", "snapshot"])
        if event in ("replication", "snapshot"):
            await InmemStore.commit(held, {key: None if key in durable else key.encode() + b"\0"})
            store.invalidate([key] if event == "replication" else None)
        else:
            commit = asyncio.create_task(store.run(toggle, 1, key))
            await settle()
            await check()
            await (held.complete() if event == "commit" else held.fail())
            await asyncio.gather(commit, return_exceptions=True)
        durable ^= {key} if event != "failure" else set()
        await check()


async def test_only_a_listing_that_fits_is_read_once(monkeypatch):
    await (physical := InmemStore()).commit(dict.fromkeys(["small/a", *(f"large/{n}" for n in range(100))], b"\0"))
    store, reads, original = Store(physical, ReversingCipher(), cache_bytes=8000), [], physical.list
    monkeypatch.setattr(physical, "list", lambda prefix, *rest: reads.append(prefix) or original(prefix, *rest))
    for folder in ("small/", "large/") * 2:
        await store.list(folder)
    assert reads == ["small/", "large/", "large/"]
