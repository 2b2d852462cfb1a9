"""Long-running work yields to other tasks when its time slice is used up, and only then."""

import asyncio

import pytest
from caveau.framework.concurrency import cooperative_yield
from caveau.storage.inmem import InmemStore
from caveau.storage.transactions.store import Store
from caveau.tests.storage.transactions.held import ReversingCipher


@pytest.fixture
def clock(monkeypatch):
    """A fake clock: a one-element list with the current time in seconds."""
    now = [0.0]
    monkeypatch.setattr(cooperative_yield, "perf_counter", lambda: now[0])
    return now


async def test_other_tasks_run_after_each_slice(clock):
    calls = []
    work = cooperative_yield.CooperativeYield()
    asyncio.get_running_loop().call_soon(calls.append, "other")
    clock[0] = 0.0002
    await work.maybe_yield()
    assert not calls
    clock[0] = 0.0003
    await work.maybe_yield()
    assert calls == ["other"]
    asyncio.get_running_loop().call_soon(calls.append, "another")
    clock[0] = 0.0005
    await work.maybe_yield()
    assert calls == ["other"]


async def test_a_loop_of_reads_lets_others_run(clock, monkeypatch):
    """Embedded stores return without ever suspending."""
    store, calls = Store(InmemStore(), ReversingCipher()), []
    get = InmemStore.get

    async def slow(self, key):
        clock[0] += 0.001
        return await get(self, key)

    monkeypatch.setattr(InmemStore, "get", slow)
    clock[0] = 1.0
    asyncio.get_running_loop().call_soon(lambda: calls.append(clock[0]))
    for number in range(20):
        await store.get(str(number))
    [when] = calls
    assert when < 1.01
