"""A stream of quick writes starves neither a revocation nor a transaction that keeps conflicting."""

import asyncio
import contextlib
import itertools

import pytest
from caveau.storage.transactions import conflict_queue
from caveau.storage.transactions.store import Store
from caveau.storage.transactions.transaction import begin_revocation
from caveau.tests.storage.transactions.held import HeldStore, ReversingCipher, write


async def pass_turns(count=20):
    for _ in range(count):
        await asyncio.sleep(0)


@contextlib.asynccontextmanager
async def writing(store, key_of):
    async def keep_writing():
        for number in itertools.count():
            await store.change({key_of(number): b"%d" % number})
            await asyncio.sleep(0)

    writer = asyncio.create_task(keep_writing())
    yield
    assert not writer.done()
    writer.cancel()


@pytest.mark.parametrize(("revokes", "expected_attempts"), [(True, 1), (False, 4)])
@pytest.mark.parametrize("key_of", [lambda number: "a", lambda number: f"p/{number}"], ids=["entry", "listing"])
async def test_a_slow_transaction_commits_next_to_a_stream_of_writes(store, key_of, revokes, expected_attempts):
    attempts = []

    async def slow(txn):
        if revokes:
            begin_revocation(txn)
        attempts.append(bool(txn.rank & conflict_queue.REVOCATION))
        await txn.get("a")
        await txn.list("p/")
        await pass_turns()
        txn.put("done", b"")

    async with writing(store, key_of):
        await store.run(slow)
    assert attempts == [revokes] * expected_attempts


async def test_a_listing_in_progress_holds_back_new_keys():
    physical = HeldStore()
    store, physical.gates["p/"] = Store(physical, ReversingCipher()), asyncio.Event()
    txn = store.begin()
    begin_revocation(txn)
    listing = asyncio.create_task(txn.list("p/"))
    await pass_turns()
    writer = asyncio.create_task(store.change({"p/a": b""}))
    await pass_turns()
    assert not physical.held
    physical.gates["p/"].set()
    assert await listing == []
    store.end(txn)
    await pass_turns()
    assert physical.held
    writer.cancel()


async def test_a_revocation_does_not_wait_for_a_transaction_that_keeps_conflicting(store):
    async def revoke(txn):
        begin_revocation(txn)
        txn.put("a", b"revoked")

    queued = store.begin()
    store._conflict_queue.promote(queued, conflict_queue.QUEUED)
    await queued.get("a")
    revocation = asyncio.create_task(store.run(revoke))
    await pass_turns()
    assert revocation.done()


async def test_only_conflicting_writes_of_other_tasks_wait(store):
    txn = store.begin()
    begin_revocation(txn)
    await txn.get("a")
    conflicting, other = (asyncio.create_task(store.change({key: b"1"})) for key in "ab")
    await pass_turns()
    assert (conflicting.done(), other.done()) == (False, True)
    await write(store, a=b"nested")
    store.end(txn)
    await conflicting
    assert await store.get("a") == b"1"


async def test_a_write_does_not_wait_forever(store, monkeypatch):
    monkeypatch.setattr(conflict_queue, "_MAX_REVOCATION_WAIT_SECONDS", 0)
    txn = store.begin()
    begin_revocation(txn)
    await txn.get("a")
    await asyncio.create_task(store.change({"a": b"1"}))
    assert await store.get("a") == b"1"
