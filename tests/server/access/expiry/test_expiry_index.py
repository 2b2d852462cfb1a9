"""The expiry index tracks which namespaces have entries that are due."""

import asyncio

import pytest
from caveau.common.clock import FakeClock
from caveau.common.errors import StoreError
from caveau.server.access.expiry.expiry_index import ExpiryIndex
from caveau.storage.transactions.store import Store
from caveau.tests.server.harness import Server, SlowStore
from caveau.tests.storage.doubles import PlainCipher

PREFIX = "namespaces/abc/"
EXPIRE_PREFIX = "sys/expire/"


@pytest.fixture
def expiry_index():
    expiry_index = ExpiryIndex(FakeClock(0.0))
    expiry_index.physical = SlowStore()
    expiry_index.store = Store(expiry_index.physical, PlainCipher())
    return expiry_index


async def schedule(expiry_index: ExpiryIndex, when: float, name: str = "a") -> None:
    async def add(txn):
        expiry_index.add(txn, PREFIX, when, "thing", name)

    await expiry_index.store.run(add)


async def test_an_unscanned_namespace_may_have_due_entries(expiry_index):
    assert expiry_index.may_have_due(PREFIX, 0.0)
    assert not await expiry_index.has_due(expiry_index.store, PREFIX, 5.0)
    assert not expiry_index.may_have_due(PREFIX, 1e10)


async def test_the_earliest_expiration_is_tracked_to_the_millisecond(expiry_index):
    await schedule(expiry_index, 20.0005)
    await expiry_index.has_due(expiry_index.store, PREFIX, 0.0)
    await schedule(expiry_index, 10.0005, "b")
    assert (expiry_index.may_have_due(PREFIX, 9.999), expiry_index.may_have_due(PREFIX, 10.0001)) == (False, True)
    assert expiry_index.may_have_due("namespaces/root/", 0.0)


async def test_an_entry_added_during_a_search_is_found(expiry_index, monkeypatch):
    await expiry_index.has_due(expiry_index.store, PREFIX, 0.0)
    list_ = expiry_index.store.list

    async def slow(*args, **options):
        names = await list_(*args, **options)
        await schedule(expiry_index, 3.0)
        return names

    monkeypatch.setattr(expiry_index.store, "list", slow)
    assert await expiry_index.has_due(expiry_index.store, PREFIX, 3.0)


async def test_a_namespace_is_scanned_again_after_a_failed_scan(expiry_index, monkeypatch):
    async def fail(*args, **options):
        raise StoreError("the disk is gone")

    monkeypatch.setattr(expiry_index.store, "list", fail)
    with pytest.raises(StoreError):
        await expiry_index.has_due(expiry_index.store, PREFIX, 0.0)
    assert expiry_index.may_have_due(PREFIX, 0.0)


@pytest.mark.slow
async def test_only_namespaces_with_something_due_are_searched(monkeypatch):
    server = await Server().start()
    namespaces = server.core.namespaces
    namespaces.reaper.task.cancel()  # The test triggers reaping itself.
    for i in range(500):
        await server.call("update", f"sys/namespaces/n{i}")
        await server.token(["default"], ttl=f"{100 + i}s", at=f"n{i}/auth/token/create")
        if i % 50 == 0:
            await asyncio.sleep(0)
    await namespaces.reaper.reap()
    scanned, list_ = [], namespaces.store.list

    async def record_scan(prefix="", *args, **options):
        if prefix.endswith(EXPIRE_PREFIX) and not prefix.startswith("namespaces/root/"):
            scanned.append(prefix)
        return await list_(prefix, *args, **options)

    monkeypatch.setattr(namespaces.store, "list", record_scan)
    await namespaces.reaper.reap()
    assert not scanned
    server.clock.advance(100 + 299.5)
    assert await namespaces.reaper.reap() == 300
    assert len(set(scanned)) == 300
    await server.call("update", "sys/leases/revoke-prefix/auth/token", {"sync": False}, namespace="n499/")
    assert await namespaces.reaper.reap() == 1
    assert scanned[-1] == f"{namespaces.tree.by_path('n499/').prefix}{EXPIRE_PREFIX}"
    assert await namespaces.reaper.reap() == 0
    await server.seal()
