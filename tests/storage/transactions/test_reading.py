"""How readers see the cache, local commits, and changes made by other servers."""

import asyncio
from collections.abc import Awaitable, Sequence
from typing import Any

import pytest
from caveau.common.errors import Conflict, NeedsLeader, StoreError
from caveau.storage.inmem import InmemStore
from caveau.storage.transactions.store import Store
from caveau.storage.transactions.transaction import Transaction
from caveau.tests.storage.transactions.held import HeldStore, ReversingCipher, settle, start_task, write
from caveau.tests.support.waiting import eventually


async def test_warm_read_does_not_suspend(store: Store) -> None:
    await write(store, a=b"1")
    await store.get("absent")
    for key, value in (("a", b"1"), ("absent", None)):
        with pytest.raises(StopIteration) as stop:
            store.get(key).send(None)
        assert stop.value.value == value


async def test_overwriting_blindly_reads_nothing(physical: InmemStore, monkeypatch: pytest.MonkeyPatch) -> None:
    cipher = ReversingCipher()
    await write(Store(physical, cipher), a=b"1")
    monkeypatch.setattr(physical, "get", None)
    await write(Store(physical, cipher), blindly=True, a=b"2")
    assert cipher.decrypted == []


async def test_a_put_of_a_new_key_reads_nothing(physical: InmemStore, monkeypatch: pytest.MonkeyPatch) -> None:
    store = Store(physical, ReversingCipher())
    read_keys: list[str] = []
    real_get = physical.get

    async def get(key: str) -> bytes | None:
        read_keys.append(key)
        return await real_get(key)

    monkeypatch.setattr(physical, "get", get)
    txn = store.begin()
    txn.put("a", b"1", new=True)
    await store.commit(txn)
    assert read_keys == []
    assert await store.get("a") == b"1"


async def test_two_puts_of_the_same_new_key_conflict(store: Store) -> None:
    first, second = store.begin(), store.begin()
    first.put("a", b"1", new=True)
    second.put("a", b"2", new=True)
    await store.commit(first)
    with pytest.raises(Conflict):
        await store.commit(second)
    assert await store.get("a") == b"1"


async def test_invalidate(store: Store, physical: InmemStore) -> None:
    await write(store, a=b"1", b=b"1")
    readers = [store.begin() for _ in range(3)]
    await readers[0].get("a")
    await readers[1].get("b")
    await readers[2].list()
    await physical.commit({"a": b"a\0002", "c": b"c\0002"})
    assert await store.get("a") == b"1"
    store.invalidate(["a", "c"])
    assert await store.get("a") == b"2"
    outcomes = []
    for txn in readers:
        txn.put("x", b"")
        outcomes += await asyncio.gather(store.commit(txn), return_exceptions=True)
    assert [type(o) for o in outcomes] == [Conflict, type(None), Conflict]


async def test_invalidate_everything(store: Store, physical: InmemStore) -> None:
    await write(store, a=b"1")
    txn, lister, fresh = store.begin(), store.begin(), store.begin()
    await txn.get("a")
    await lister.list("p/")
    await physical.commit({"a": b"a\0002"})
    store.invalidate()
    assert await store.get("a") == b"2"
    assert await fresh.get("a") == b"2"
    for stale in (txn, lister):
        stale.put("x", b"")
        with pytest.raises(Conflict):
            await store.commit(stale)


async def test_on_change_is_called_before_anyone_sees_the_change(flying: Store, held: HeldStore) -> None:
    notified: list[list[str]] = []
    seen: list[tuple[str, list[list[str]]]] = []
    flying.on_change = lambda keys: notified.append([*(keys or ["all"])])

    async def record_when_done(name: str, awaitable: Awaitable[Any]) -> None:
        await awaitable
        seen.append((name, notified.copy()))

    commit = asyncio.ensure_future(record_when_done("commit", write(flying, blindly=True, a=b"1", b=b"2")))
    await settle()
    entry = asyncio.ensure_future(flying.get_encrypted("a"))
    await settle()
    assert (notified, seen, entry.done()) == ([], [], False)
    await held.complete()
    await commit
    assert await entry == b"a\0001"
    assert seen == [("commit", [["a", "b"]])]
    flying.invalidate(["c"])
    flying.invalidate()
    assert notified[1:] == [["c"], ["all"]]


async def test_on_change_is_called_for_a_commit_that_may_have_failed(flying: Store, held: HeldStore) -> None:
    notified: list[str] = []
    flying.on_change = lambda keys: notified.extend(keys or ["all"])
    commit = asyncio.ensure_future(write(flying, blindly=True, a=b"1"))
    await settle()
    held.held.popleft()[1].set_exception(StoreError("the connection broke"))
    with pytest.raises(StoreError):
        await commit
    assert notified == ["a"]


async def test_invalidate_while_reading() -> None:
    held = HeldStore(slow=True)
    store = Store(held, ReversingCipher())
    await InmemStore.commit(held, {"a": b"a\0001"})
    read, names = asyncio.ensure_future(store.get("a")), asyncio.ensure_future(store.list())
    await asyncio.sleep(0)
    await InmemStore.commit(held, {"a": b"a\0002", "b": b"b\0"})
    store.invalidate(["a", "b"])
    assert await read == b"2"
    assert await names == ["a", "b"]
    assert await store.get("a") == b"2"


async def test_read_that_a_commit_overtakes_is_not_cached() -> None:
    held = HeldStore(slow=True)
    store = Store(held, ReversingCipher())
    reads = [asyncio.ensure_future(store.get("a")), asyncio.ensure_future(store.list())]
    await asyncio.sleep(0)
    txn = store.begin()
    txn.put("a", b"1")
    commit = asyncio.ensure_future(store.commit(txn))
    await settle()
    await held.complete()
    await asyncio.gather(commit, *reads)
    assert await store.get("a") == b"1"
    assert await store.list() == ["a"]


async def test_stale_read_that_arrives_after_a_commit_is_discarded() -> None:
    held = HeldStore()
    store = Store(held, ReversingCipher(), cache_bytes=0)
    txn = store.begin()
    await txn.get("a")
    held.gates["a"] = asyncio.Event()
    read = await start_task(store.get("a"))
    txn.put("a", b"1")
    commit = await start_task(store.commit(txn))
    await held.complete()
    await commit
    held.gates["a"].set()
    assert await read == b"1"


async def test_readers_wait_for_a_commit_that_overwrites_an_unread_key(flying: Store, held: HeldStore) -> None:
    await InmemStore.commit(held, {"a": b"a\0001", "f/gone": b"f/gone\0"})
    first = await start_task(write(flying, blindly=True, a=b"2", f__gone=None, f__new=b""))
    read, names = await start_task(flying.get("a")), await start_task(flying.list("f/"))
    in_txn = flying.begin()
    assert await in_txn.get("a") == b"2"
    assert await in_txn.list("f/") == ["new"]
    second = await start_task(write(flying, blindly=True, a=b"3"))
    assert not read.done()
    assert not names.done()
    await held.complete()
    assert await read == b"2"
    assert await names == ["new"]
    assert await flying.get("a") == b"2"
    await held.complete()
    await asyncio.gather(first, second)
    assert await flying.get("a") == b"3"


async def test_waiting_readers_see_the_old_value_if_the_commit_fails() -> None:
    held = HeldStore(slow=True)
    store = Store(held, ReversingCipher())
    await InmemStore.commit(held, {"a": b"a\0001", "f/x": b"f/x\0"})
    lost = await start_task(write(store, blindly=True, a=b"2", f__x=None, f__new=b""))
    reads = [await start_task(store.get("a")), await start_task(store.list("f/"))]
    held.gates["f/"] = asyncio.Event()
    in_txn = await start_task(store.begin().list("f/"))
    await held.fail()
    held.gates["f/"].set()
    assert await asyncio.gather(*reads, in_txn) == [b"1", ["x"], ["x"]]
    with pytest.raises(StoreError):
        await lost


async def test_a_listing_in_progress_waits_for_a_commit_that_deletes_an_unread_key() -> None:
    held = HeldStore(early=True)
    store = Store(held, ReversingCipher())
    await InmemStore.commit(held, {"f/x": b"f/x\0"})
    held.gates["f/"] = asyncio.Event()
    names = await start_task(store.list("f/"))
    gone = await start_task(write(store, blindly=True, f__x=None))
    held.gates["f/"].set()
    await settle()
    assert not names.done()
    await held.complete()
    await gone
    assert await names == []


class ReadAheadStore(InmemStore):
    """A store whose ``read_ahead`` waits until ``gate`` is set, and records the keys in ``requested``."""

    def __init__(self) -> None:
        super().__init__()
        self.requested: list[str] = []
        self.gate = asyncio.Event()
        self.gate.set()

    async def read_ahead(self, keys: Sequence[str]) -> dict[str, bytes]:
        self.requested += keys
        values = {key: value for key in keys if (value := await self.get(key)) is not None}
        await self.gate.wait()
        return values


async def test_keys_that_were_read_ahead_are_in_the_cache() -> None:
    physical = ReadAheadStore()
    await write(Store(physical, ReversingCipher()), a=b"1", b=b"2")
    store = Store(physical, ReversingCipher())
    await store.read_ahead(["a", "none"])
    assert "a" in store.cache
    assert "none" not in store.cache
    assert await store.get("a") == b"1"
    await store.read_ahead(["a", "b"])
    assert physical.requested == ["a", "none", "b"]


async def test_a_key_that_changes_during_read_ahead_is_not_cached_with_its_old_value() -> None:
    physical = ReadAheadStore()
    await write(Store(physical, ReversingCipher()), a=b"1", b=b"2")
    store = Store(physical, ReversingCipher())
    physical.gate.clear()
    reading = await start_task(store.read_ahead(["a", "b"]))
    await write(store, blindly=True, a=b"3", b=None)
    physical.gate.set()
    await reading
    assert await store.get("a") == b"3"
    assert await store.get("b") is None


@pytest.mark.parametrize("early", [False, True])
async def test_a_listing_completes_although_unread_keys_keep_being_deleted(early: bool) -> None:
    held = HeldStore(early=early, slow=True)
    store = Store(held, ReversingCipher())
    await InmemStore.commit(held, {"f/a": b"", "f/b": b"", "f/c": b""})
    first = await start_task(write(store, blindly=True, f__a=None))
    names = await start_task(store.list("f/"))
    second = await start_task(write(store, blindly=True, f__b=None))
    await held.complete()
    assert names.result() == ["b", "c"]
    await held.complete()
    await asyncio.gather(first, second)


async def test_a_listing_of_a_tree_shows_only_durable_keys(held: HeldStore, flying: Store) -> None:
    await InmemStore.commit(held, {key: key.encode() + b"\0" for key in ("e", "f/a/1", "f/a/2", "f/b", "g")})

    async def replace_key(txn: Transaction) -> None:
        await txn.get("f/a/1"), await txn.get("f/c/1")
        txn.delete("f/a/1")
        txn.put("f/c/1", b"")

    commit = asyncio.create_task(flying.run(replace_key))
    await eventually(lambda: held.held)
    assert await flying.list_tree("f/") == ["a/1", "a/2", "b"]
    await held.complete()
    await commit
    assert await flying.list_tree("f/") == ["a/2", "b", "c/1"]


async def test_a_standby_leaves_a_tree_that_changes_during_its_walk_to_the_leader(monkeypatch) -> None:
    """Otherwise, it would start again for as long as the leader writes."""
    await (physical := InmemStore()).open()
    standby = Store(physical, ReversingCipher(), follows=True)
    assert await standby.list_tree("f/") == []

    async def keys(*_):
        standby.invalidate(["f/a"])
        return []

    monkeypatch.setattr(physical, "keys", keys, raising=False)
    with pytest.raises(NeedsLeader):
        await standby.list_tree("f/")
