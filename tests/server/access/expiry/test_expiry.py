"""Expiration of entries, driven by a clock that the tests advance."""

import asyncio
import logging

import pytest
from caveau.common.clock import FakeClock
from caveau.common.errors import PermissionDenied, StorageDamaged, StoreError
from caveau.server.access.expiry.expiry import MAX_LANE_WORKERS, Expiry
from caveau.server.access.expiry.expiry_index import ExpiryIndex
from caveau.server.clock.server_clock import ServerClock
from caveau.storage.inmem import InmemStore
from caveau.storage.transactions.store import Store
from caveau.tests.storage.doubles import PlainCipher
from caveau.tests.support.waiting import eventually


@pytest.fixture
def expiry():
    """Return an expiry index that records expired IDs in ``ended``. Expiring the kinds ``broken`` and ``unreachable``
    fails.
    """
    store = Store(InmemStore(), PlainCipher())
    ended: list[str] = []

    async def end(txn, id_):
        ended.append(id_)

    async def fail(txn, id_):
        raise RuntimeError("cannot end this")

    async def unreachable(txn, id_):
        raise StoreError("the disk is gone")

    handlers = {"thing": end, "broken": fail, "unreachable": unreachable}
    index = Expiry(store, "namespaces/root/", ExpiryIndex(FakeClock(0.0)))
    for kind, handler in handlers.items():
        index.register(kind, end=handler)
    index.ended = ended
    index.store = store
    return index


async def schedule(index, when, kind, id_):
    async def add(txn):
        index.add(txn, when, kind, id_)

    await index.store.run(add)


async def test_due_entries_expire_in_time_order(expiry):
    for when, name in ((30.0, "c"), (10.5, "a"), (20.0, "b"), (1e10, "far")):
        await schedule(expiry, when, "thing", name)
    assert await expiry.reap(10.4) == 0
    assert await expiry.reap(20.0) == 2
    assert await expiry.reap(29.9) == 0
    assert await expiry.reap(31.0) == 1
    assert expiry.ended == ["a", "b", "c"]


async def test_each_of_many_entries_expires_once(expiry):
    names = [f"n{i}" for i in range(700)]
    for i, name in enumerate(names):
        await schedule(expiry, 5.0 + i % 3, "thing", name)
    while await expiry.reap(100.0):
        pass
    assert sorted(expiry.ended) == sorted(names)


async def test_each_entry_expires_once_with_concurrent_reapers(expiry):
    async def end(txn, id_):
        await asyncio.sleep(0)
        expiry.ended.append(id_)

    expiry.register("thing", end=end)
    names = [f"n{i}" for i in range(700)]
    for name in names:
        await schedule(expiry, 5.0, "thing", name)
    async with asyncio.timeout(60):
        while any(await asyncio.gather(expiry.reap(100.0), expiry.reap(100.0))):
            pass
    assert sorted(expiry.ended) == sorted(names)


async def test_several_entries_can_expire_in_one_transaction(expiry, monkeypatch):
    commits = []
    commit = expiry.store.commit

    async def count(txn):
        commits.append(txn)
        await commit(txn)

    for i in range(64):
        await schedule(expiry, 5.0, "thing", f"n{i:02}")
    monkeypatch.setattr(expiry.store, "commit", count)
    assert await expiry.reap(10.0) == 64
    assert len(commits) == 4
    assert expiry.ended == [f"n{i:02}" for i in range(64)]


async def test_expirations_are_throttled_unless_they_are_overdue(expiry, monkeypatch):
    pauses = []
    sleep = asyncio.sleep

    async def pause(seconds):
        if seconds:
            pauses.append(seconds)
        await sleep(0)

    monkeypatch.setattr(asyncio, "sleep", pause)
    monkeypatch.setattr("caveau.server.access.expiry.expiry._MAX_ENTRIES_PER_SECOND", 0.01)  # below any machine's speed
    for now in (5.5, 500.0):
        for i in range(64):
            await schedule(expiry, 5.0, "thing", f"n{i:02}")
        pauses.clear()
        assert await expiry.reap(now) == 64
        assert bool(pauses) is (now < 60)


async def test_removed_entries_do_not_expire(expiry):
    await schedule(expiry, 5.0, "thing", "a")

    async def remove(txn):
        expiry.remove(txn, 5.0, "thing", "a")

    await expiry.store.run(remove)
    assert await expiry.reap(10.0) == 0


async def test_a_failed_expiration_is_retried_and_does_not_delay_others(expiry, caplog):
    await schedule(expiry, 1.0, "broken", "x")
    await schedule(expiry, 2.0, "thing", "a")
    await schedule(expiry, 1.0, "kind-of-a-plugin-that-is-gone", "y")
    with caplog.at_level(logging.CRITICAL, "caveau.server.expiry"):
        assert await expiry.reap(10.0) == 3
        assert expiry.ended == ["a"]
        assert await expiry.reap(10.0) == 0
        assert await expiry.reap(1000.0) == 2


async def test_due_entries_are_kept_while_the_store_is_unreachable(expiry):
    await schedule(expiry, 1.0, "unreachable", "x")
    for _ in range(2):
        with pytest.raises(StoreError):
            await expiry.reap(10.0)


async def test_an_expired_token_is_denied_before_it_is_reaped(server):
    token = await server.token(["default"], ttl="1h")
    server.clock.advance(3599.5)
    await server.call("read", "auth/token/lookup-self", token=token)
    server.clock.advance(0.5)
    with pytest.raises(PermissionDenied):
        await server.call("read", "auth/token/lookup-self", token=token)


async def test_reaping_a_token_removes_its_cubbyhole_and_its_children(server):
    await server.policy("maker", 'path "auth/token/create" { capabilities = ["update"] }')
    before = set(await server.plain())
    parent = await server.token(["maker", "default"], ttl="1h")
    child = await server.token(by=parent, ttl="10h")
    for token in (parent, child):
        await server.call("update", "cubbyhole/deep/down", {"x": 1}, token)
    server.clock.advance(3600)
    assert await server.reap() == 1
    assert not await server.alive(child)
    assert set(await server.plain()) == before


async def test_a_token_that_was_renewed_lives_on(server):
    token = await server.token(["default"], ttl="1h")
    server.clock.advance(1800)
    await server.call("update", "auth/token/renew-self", token=token)
    server.clock.advance(1801)
    assert await server.reap() == 0
    assert await server.alive(token)
    server.clock.advance(1800)
    assert await server.reap() == 1
    assert not await server.alive(token)


async def test_a_token_renewed_while_it_is_reaped_lives_on(server):
    """If the expiry index has a stale entry for a token, the token's own expiration time wins."""
    token = await server.token(["default"], ttl="1h")
    entry = await server.tenant.tokens.lookup(server.tenant.store, token)
    await server.call("update", "auth/token/renew", {"token": token, "increment": "2h"})

    async def stale(txn):
        server.tenant.expiry.add(txn, entry.expire_time, "token", entry.key)

    await server.tenant.store.run(stale)
    server.clock.advance(3601)
    assert await server.reap() == 1
    assert await server.alive(token)


async def test_tokens_that_expired_while_sealed_are_reaped_after_unsealing(server):
    token = await server.token(["default"], ttl="1h")
    await server.call("update", "cubbyhole/x", {"a": 1}, token)
    await server.seal()
    server.clock.advance(7200)
    await server.unseal()
    assert not await server.alive(token)
    await server.reap()
    assert not await server.keys_stored("namespaces/root/sys/expire/")


async def test_reaping_a_wrapping_token_deletes_the_wrapped_response(server):
    before = set(await server.plain())
    await server.call("read", "sys/mounts", wrap_ttl=60.0)
    assert set(await server.plain()) > before
    server.clock.advance(60)
    assert await server.reap() == 1
    assert set(await server.plain()) == before


async def test_a_limited_pass_leaves_the_rest_to_the_next_one(expiry):
    names = [f"n{i:02}" for i in range(40)]
    for name in names:
        await schedule(expiry, 5.0, "thing", name)
    assert 0 < await expiry.reap(100.0, 1) < len(names)
    await expiry.reap(100.0)
    assert expiry.ended == names


async def test_an_entry_with_a_damaged_key_is_kept_for_the_repair(expiry):
    key = expiry.key(5.0, "thing", "a").replace(".", "?")

    async def write(txn):
        txn.put(key, b"")

    await expiry.store.run(write)
    await schedule(expiry, 6.0, "thing", "b")
    assert await expiry.reap(10.0) == 1
    assert (expiry.ended, await expiry.store.get(key)) == (["b"], b"")


async def schedule_backlog(expiry, error=None):
    """Schedule 300 objects that are overdue at time 1000. Return a function that lists those that still exist.

    Expiring ``n007`` raises ``error``.
    """

    async def prepare(txn, id_): ...

    async def end(txn, id_):
        if id_ == "n007" and error:
            raise error
        txn.delete(f"objects/{id_}")

    async def create(txn):
        for number in range(300):
            txn.put(f"objects/n{number:03}", b"")
            expiry.add(txn, 5.0, "object", f"n{number:03}")

    expiry.register("object", end=end, prepare=prepare)
    await expiry.store.run(create)
    return lambda: expiry.store.list("objects/")


@pytest.mark.parametrize("error", [StorageDamaged("a bad page"), RuntimeError("a bug")])
async def test_an_overdue_object_that_cannot_expire_does_not_keep_the_others_alive(expiry, error):
    remaining = await schedule_backlog(expiry, error)
    await expiry.reap(1000.0)
    assert await remaining() == ["n007"]


async def test_an_unreachable_store_interrupts_a_backlog(expiry):
    remaining = await schedule_backlog(expiry, StoreError("the disk is gone"))
    with pytest.raises(StoreError, match="the disk is gone"):
        await expiry.reap(1000.0)
    assert "n007" in await remaining()


async def test_a_backlog_that_does_not_fit_into_memory_expires_in_parts(expiry, monkeypatch):
    monkeypatch.setattr("caveau.server.access.expiry.backlog._MAX_PAGES", 2)
    monkeypatch.setattr("caveau.server.access.expiry.backlog._PAGE_SIZE", 10)
    remaining = await schedule_backlog(expiry)
    await expiry.reap(1000.0)
    assert await remaining() == []


async def test_a_blocked_lane_is_skipped_while_the_time_is_in_doubt(monkeypatch):
    monkeypatch.setattr("caveau.server.access.expiry.expiry._SLOW_SECONDS", 0.0)
    system, unblocked = FakeClock(), asyncio.Event()
    clock, store = ServerClock(system), Store(InmemStore(), PlainCipher())
    index = Expiry(store, "namespaces/root/", ExpiryIndex(clock))
    index.store = store

    async def blocked(due):
        await unblocked.wait()
        await store.remove(due.key)

    index.register("blocked", job=blocked)
    system.step(86400)
    for number in range(MAX_LANE_WORKERS + 1):
        await schedule(index, system.now, "blocked", str(number))
    assert await index.reap(clock.earliest(), wait=False) == MAX_LANE_WORKERS
    unblocked.set()
    await eventually(lambda: index.is_idle)
    assert await index.reap(clock.earliest()) == 1
