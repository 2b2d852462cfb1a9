"""Reads and commits report what they notice to the node's storage health."""

import pytest
from caveau.common.errors import StoreError
from caveau.storage.encryption.barrier import Barrier, CorruptEntry
from caveau.storage.inmem import InmemStore
from caveau.storage.transactions.store import Store

ROOT_KEY = bytes(32)


@pytest.fixture
async def store():
    barrier = Barrier(InmemStore())
    await barrier.initialize(ROOT_KEY, 0.0)
    return Store(barrier.physical, barrier)


async def test_a_damaged_entry_is_reported_once_and_cleared_by_a_write(store):
    changes = []
    store.health.subscribe(lambda finding, present: changes.append((finding.kind, finding.subject, present)))
    await store._physical.commit({"wifi": b"garbage"})
    for _ in range(2):
        with pytest.raises(CorruptEntry):
            await store.get("wifi")
    assert store.health.damaged
    await store.change({"wifi": b"new"})
    assert not store.health.damaged
    assert changes == [("entry", "wifi", True), ("entry", "wifi", False)]


async def test_an_entry_under_a_key_that_is_not_loaded_yet_is_not_damage(store):
    leader = Barrier(store._physical)
    await leader.unseal(ROOT_KEY)
    await leader.rotate(1.0)
    await Store(leader.physical, leader).change({"wifi": b"intact"})
    with pytest.raises(CorruptEntry):
        await store.get("wifi")
    assert not store.health.damaged


async def test_failing_writes_are_reported_until_one_succeeds(store):
    await store._physical.close()
    with pytest.raises(StoreError):
        await store.change({"wifi": b"1"})
    assert store.health.has("writes")
    await store._physical.open()
    await store.change({"wifi": b"1"})
    assert store.health.findings() == []
