"""The lease index keeps correct counts while leases are added and removed."""

from unittest.mock import AsyncMock

import pytest
from caveau.common.errors import StoreError
from caveau.server.access.expiry.lease_index import LeaseIndex, escape, unescape
from caveau.storage.inmem import InmemStore
from caveau.storage.transactions.store import Store
from caveau.tests.storage.doubles import PlainCipher
from hypothesis import given
from hypothesis import strategies as st


async def change(index, store, add=(), remove=()):
    async def write(txn):
        for id_ in add:
            index.add(txn, id_)
        for id_ in remove:
            index.remove(txn, id_)

    await store.run(write)


async def test_leases_that_change_during_the_first_count_are_counted_once():
    store = Store(InmemStore(), PlainCipher())
    index = LeaseIndex(store, "n/")
    await change(index, store, add=["m/a", "m/b", "m/c", "m/d", "m/e"])
    walk = index.walk

    async def below(prefix=""):
        async for id_ in walk(prefix):
            yield id_
            if id_ == "m/b":  # The current page was read before this change.
                await change(index, store, add=["m/aa", "m/z", "m/cc"], remove=["m/a", "m/d"])
            if id_ == "m/e":
                await change(index, store, remove=["m/cc", "m/b"])

    index.walk = below
    await index.count_all()
    assert index.counts == {"m/": 4}  # aa, c, e, z
    await change(index, store, add=["x/1"], remove=["m/z"])
    assert (index.count("m/"), index.count("x/"), index.total) == (3, 1, 4)


async def test_counting_begins_again_after_a_failure():
    store = Store(InmemStore(), PlainCipher())
    index = LeaseIndex(store, "n/")
    await change(index, store, add=["m/a", "m/b"])
    walk = index.walk

    async def below(prefix=""):
        yield "m/a"
        raise StoreError("the database is away")

    index.walk = below
    with pytest.raises(StoreError):
        await index.count_all()
    index.walk = walk
    await change(index, store, add=["m/c"])
    await index.count_all()
    assert index.counts == {"m/": 3}


async def test_the_walk_goes_through_folders_in_order():
    store = Store(InmemStore(), PlainCipher())
    index = LeaseIndex(store, "n/")
    ids = sorted([*(f"a/b/{n:04}" for n in range(600)), "a/b-c/x", "a/b", "z/1", *(f"m/{n:03}/x" for n in range(300))])
    await change(index, store, add=ids)
    assert [id_ async for id_ in index.walk()] == ids
    assert [id_ async for id_ in index.walk("a/b-c/")] == ["a/b-c/x"]


@given(st.text())
def test_an_escaped_id_is_one_segment_and_round_trips(id_):
    assert "/" not in escape(id_)
    assert unescape(escape(id_)) == id_


async def test_a_quota_counts_again_after_a_failure_and_only_in_its_mount(monkeypatch):
    store = Store(InmemStore(), PlainCipher())
    index = LeaseIndex(store, "n/")
    await change(index, store, add=["m/creds/a"])
    with monkeypatch.context() as patch:
        patch.setattr(store, "list", AsyncMock(side_effect=StoreError("the disk is gone")))
        with pytest.raises(StoreError):
            await index.watch("quota", "m/", "creds", "")
    assert await index.watch("quota", "m/", "creds", "") == 1
    await change(index, store, add=["m/creds/b", "x/creds/c"])
    assert index.watched_count("quota") == 2


async def test_stored_leases_are_counted_only_once():
    store = Store(InmemStore(), PlainCipher())
    index = LeaseIndex(store, "n/")
    await change(index, store, add=["m/a", "m/b"])
    for _ in range(2):
        await index.count_all()
        assert index.counts == {"m/": 2}


async def test_a_walk_reads_each_name_once(monkeypatch):
    """Each user has a folder, and logins wait for the first count."""
    store = Store(InmemStore(), PlainCipher())
    index, ids = LeaseIndex(store, "n/"), [f"login/{number:03}/x" for number in range(600)]
    await change(index, store, add=ids)
    list_, listed = store.list, []

    async def record(*arguments):
        listed.extend(names := await list_(*arguments))
        return names

    monkeypatch.setattr(store, "list", record)
    assert [id_ async for id_ in index.walk()] == ids
    assert len(listed) == 1 + 2 * len(ids)
