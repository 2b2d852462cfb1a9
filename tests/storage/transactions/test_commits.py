"""Commits in flight, failed commits, and commit callbacks."""

import asyncio

import pytest
from caveau.common.errors import Conflict, InvalidRequest, StoreError, Unavailable
from caveau.framework.storage import Batch
from caveau.storage.inmem import InmemStore
from caveau.storage.transactions.store import Store, Transaction
from caveau.tests.storage.transactions.held import HeldStore, ReversingCipher, settle, start_task, write

# In flight


async def test_only_durable_data_is_visible(flying: Store, held: HeldStore) -> None:
    first = await start_task(write(flying, a=b"1", gone=b"1", f__x=b""))
    await held.complete()
    await first
    second = await start_task(write(flying, a=b"2", b=b"2", gone=None, f__x=None, g__y=b""))
    third = await start_task(write(flying, a=b"3"))
    assert [await flying.get(k) for k in ("a", "b", "gone", "f/x", "g/y")] == [b"1", None, b"1", b"", None]
    assert await flying.list() == ["a", "f/", "gone"]
    assert await flying.list("f/") == ["x"]
    assert await flying.list("g/") == []
    await held.complete()
    assert second.done()
    assert not third.done()
    assert [await flying.get(k) for k in ("a", "b", "gone", "f/x", "g/y")] == [b"2", b"2", None, None, b""]
    assert await flying.list() == ["a", "b", "g/"]
    await held.complete()
    await third
    assert await flying.get("a") == b"3"


async def test_transactions_build_on_what_is_in_flight(flying: Store, held: HeldStore) -> None:
    async def increment(txn: Transaction) -> None:
        txn.put("n", b"%d" % (int(await txn.get("n") or b"0") + 1))
        txn.put(f"seen/{(await txn.get('n') or b'').decode()}", b"")

    commit_tasks = [await start_task(flying.run(increment)) for _ in range(3)]
    assert len(held.held) == 3
    listed = flying.begin()
    assert await listed.list("seen/") == ["1", "2", "3"]
    await held.complete(3)
    await asyncio.gather(*commit_tasks)
    assert await flying.get("n") == b"3"
    assert await flying.list("seen/") == ["1", "2", "3"]


async def test_conflict_with_a_commit_in_flight(flying: Store, held: HeldStore) -> None:
    txn = flying.begin()
    await txn.get("a")
    commit_task = await start_task(write(flying, a=b"1"))
    txn.put("b", b"")
    with pytest.raises(Conflict):
        await flying.commit(txn)
    await held.complete()
    await commit_task


async def test_reading_transaction_waits_for_what_it_read(flying: Store, held: HeldStore) -> None:
    commit_task = await start_task(write(flying, a=b"1"))
    reader, lister, other = flying.begin(), flying.begin(), flying.begin()
    assert await reader.get("a") == b"1"
    assert await lister.list() == ["a"]
    assert await other.get("b") is None
    reader_tasks = [await start_task(flying.commit(reader)), await start_task(flying.commit(lister))]
    await flying.commit(other)
    assert not any(reader_task.done() for reader_task in reader_tasks)
    await held.complete()
    await asyncio.gather(commit_task, *reader_tasks)


async def test_error_of_a_handler_waits_for_what_it_read(flying: Store, held: HeldStore) -> None:
    """An "already exists" error must not be caused by a write that may never become durable."""

    async def create(txn: Transaction) -> None:
        if await txn.get("a"):
            raise InvalidRequest("exists")
        txn.put("a", b"1")

    first = await start_task(flying.run(create))
    second = await start_task(flying.run(create))
    assert not second.done()
    await held.complete()
    await first
    with pytest.raises(InvalidRequest, match="exists"):
        await second


async def test_abandoned_commit_is_still_stored(flying: Store, held: HeldStore) -> None:
    seen: list[bytes | None] = []
    txn = flying.begin()
    txn.put("a", b"1")
    txn.on_commit(lambda: seen.append(b"called"))
    task = await start_task(flying.commit(txn))
    task.cancel()
    await settle()
    assert task.cancelled()
    await held.complete()
    assert await flying.get("a") == b"1"
    assert seen == [b"called"]


# Failure


@pytest.mark.parametrize("slow", [False, True])
async def test_failed_commit_fails_dependent_transactions(slow: bool) -> None:
    held = HeldStore(slow=slow)
    store = Store(held, ReversingCipher())
    commit_task = await start_task(write(store, a=b"0", gone=b"0"))
    await held.complete()
    await commit_task
    called: list[str] = []

    async def append(txn: Transaction) -> None:
        txn.put("a", (await txn.get("a") or b"") + b"+")
        txn.delete("gone")
        txn.on_commit(lambda: called.append("no"))

    commit_tasks = [await start_task(store.run(append)) for _ in range(2)]
    open_txn, reader = store.begin(), store.begin()
    assert await open_txn.get("a") == b"0++"
    assert await reader.get("a") == b"0++"
    reader_task = await start_task(store.commit(reader))
    await held.fail()
    for failed in commit_tasks:
        with pytest.raises(StoreError, match="disk is full"):
            await failed
    with pytest.raises(Conflict):
        await reader_task
    open_txn.put("b", b"")
    with pytest.raises(Conflict):
        await store.commit(open_txn)
    assert called == []
    assert await store.get("a") == b"0"
    assert await store.list() == ["a", "gone"]
    assert not store._pending
    retry = await start_task(store.run(append))
    await held.complete()
    await retry
    assert await store.get("a") == b"0+"
    assert await store.list() == ["a"]


async def test_commit_between_a_failure_and_its_callback() -> None:
    """The physical store has failed a batch, but its callback has not run yet.

    A transaction that read from that batch must not commit.
    """
    held = HeldStore()
    store = Store(held, ReversingCipher())
    doomed = await start_task(write(store, a=b"1"))
    txn = store.begin()
    assert await txn.get("a") == b"1"
    txn.put("b", b"built on a")
    held.held.popleft()[1].set_exception(StoreError("failed"))
    with pytest.raises(Conflict):
        await store.commit(txn)
    with pytest.raises(StoreError):
        await doomed
    assert not held.held


async def test_reader_of_failed_data_runs_again() -> None:
    held = HeldStore()
    store = Store(held, ReversingCipher())
    doomed = await start_task(write(store, a=b"1"))
    reader_task = await start_task(store.run(lambda txn: txn.get("a")))  # type: ignore[arg-type]
    await held.fail()
    assert await reader_task is None
    with pytest.raises(StoreError):
        await doomed


async def test_a_large_value_is_stored_together_with_the_others(flying: Store, held: HeldStore) -> None:
    large = bytes(range(256)) * 5000
    commit_task = await start_task(write(flying, a=b"1", b=large, c=None))
    assert await flying.get("a") is None
    await held.complete()
    await commit_task
    assert [await flying.get(key) for key in "abc"] == [b"1", large, None]


async def test_a_change_while_a_large_value_is_encrypted_is_a_conflict(store: Store) -> None:
    txn = store.begin()
    await txn.get("a")
    txn.put("b", bytes(2 << 20))
    commit = asyncio.ensure_future(store.commit(txn))
    await asyncio.sleep(0)
    await write(store, a=b"1")
    with pytest.raises(Conflict):
        await commit
    assert await store.get("b") is None


async def test_cipher_error_stores_nothing(physical: InmemStore) -> None:
    class Sealed(ReversingCipher):
        def encrypt_batch(self, writes: Batch) -> dict[str, bytes | None]:
            raise Unavailable("sealed")

    store = Store(physical, Sealed())
    with pytest.raises(Unavailable):
        await write(store, a=b"1")
    assert await store.get("a") is None
    assert not store._active
    assert not store._pending


async def test_undecryptable_entry_can_be_deleted(physical: InmemStore) -> None:
    await physical.commit({"a": b"b\0moved here from another key"})
    store = Store(physical, ReversingCipher())
    with pytest.raises(AssertionError):
        await store.get("a")
    await write(store, blindly=True, a=None)
    assert await store.get("a") is None


# Callbacks


async def test_callbacks_run_with_visibility_and_in_order(flying: Store, held: HeldStore) -> None:
    seen: list[str] = []

    async def change(txn: Transaction, name: str, store_it: bool) -> None:
        if store_it:
            txn.put(name, b"")
        txn.on_commit(lambda: seen.append(f"{name} {name in flying._pending}"))

    commit_tasks = []
    for name, store_it in (("a", True), ("nothing", False), ("b", True)):
        commit_tasks.append(await start_task(flying.run(lambda t, n=name, s=store_it: change(t, n, s))))  # type: ignore[misc]
    assert seen == []
    await held.complete()
    assert seen == ["a False", "nothing False"]
    await held.complete()
    await asyncio.gather(*commit_tasks)
    assert seen == ["a False", "nothing False", "b False"]


async def test_callback_that_fails_does_not_stop_the_others(store: Store) -> None:
    errors: list[str] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, c: errors.append(str(c["exception"])))
    seen: list[int] = []
    txn = store.begin()
    txn.on_commit(lambda: 1 / 0)  # type: ignore[arg-type, return-value]
    txn.on_commit(lambda: seen.append(1))
    await store.commit(txn)
    assert seen == [1]
    assert errors == ["division by zero"]
