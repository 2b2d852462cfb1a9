"""Conflicts between transactions, and how ``Store.run`` retries them."""

import asyncio

import pytest
from caveau.common.errors import Conflict, InvalidRequest, Unavailable
from caveau.storage.inmem import InmemStore
from caveau.storage.transactions.store import Store, Transaction
from caveau.tests.storage.transactions.held import ReversingCipher, write

# Conflicts


async def test_changed_read_conflicts(store: Store) -> None:
    await write(store, a=b"1")
    for change in ({"a": b"2"}, {"a": None}, {"a": b"3"}):
        txn = store.begin()
        await txn.get("a")
        await write(store, **change)
        txn.put("b", b"")
        with pytest.raises(Conflict):
            await store.commit(txn)
    assert await store.get("b") is None


async def test_absent_read_conflicts_once_created(store: Store) -> None:
    txn = store.begin()
    assert await txn.get("a") is None
    txn.put("a", b"mine")
    await write(store, a=b"theirs")
    with pytest.raises(Conflict):
        await store.commit(txn)
    assert await store.get("a") == b"theirs"


async def test_blind_writes_do_not_conflict(store: Store) -> None:
    txn = store.begin()
    txn.put("a", b"mine")
    await write(store, blindly=True, a=b"theirs")
    await store.commit(txn)
    assert await store.get("a") == b"mine"


@pytest.mark.parametrize(
    ("window", "change", "conflicts"),
    [
        (("p/",), {"p__new": b""}, True),
        (("p/",), {"p__new__deep": b""}, True),
        (("p/",), {"p__b": None}, True),
        (("p/",), {"p__b": b"updated"}, False),
        (("p/",), {"q__new": b""}, False),
        (("p/", "b"), {"p__a": b""}, False),
        (("p/", "b"), {"p__bb": b""}, True),
        (("p/", "", 2), {"p__c": b""}, True),
        (("p/", "", 2), {"p__e": b""}, False),
        (("p/", "", 9), {"p__e": b""}, True),
        (("none/",), {"none__x": b""}, True),
    ],
)
async def test_phantoms(store: Store, window: tuple[str], change: dict[str, bytes | None], conflicts: bool) -> None:
    await write(store, p__b=b"", p__d=b"", p__f=b"")
    txn = store.begin()
    await txn.list(*window)
    await write(store, **change)
    txn.put("out", b"")
    if conflicts:
        with pytest.raises(Conflict):
            await store.commit(txn)
    else:
        await store.commit(txn)


async def test_reader_does_not_conflict(store: Store) -> None:
    """A read-only transaction only needs to have seen one consistent state of the store."""
    txn = store.begin()
    await txn.get("a")
    await write(store, a=b"1")
    await store.commit(txn)


async def test_history_is_pruned_when_transactions_end(store: Store) -> None:
    old = store.begin()
    for i in range(100):
        await write(store, **{f"k{i}": b""})
    assert len(store._history) == 100
    young = store.begin()
    await write(store, k5=b"")
    store.end(old)
    assert len(store._history) == 1
    assert "k5" in store._history
    store.end(young)
    assert not store._history
    assert not store._active


async def test_history_is_kept_when_another_transaction_advances(store: Store) -> None:
    moving, staying, other = store.begin(), store.begin(), store.begin()
    await staying.get("b")
    await write(store, b=b"", c=b"")
    await moving.get("c")
    store.end(other)
    staying.put("x", b"")
    with pytest.raises(Conflict):
        await store.commit(staying)


async def test_history_is_bounded_even_for_a_transaction_that_never_ends(
    store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("caveau.storage.transactions.history.MAX_COMMITS", 10)
    stuck = store.begin()
    await stuck.get("other")
    for i in range(50):
        await write(store, **{f"k{i}": b""})
    assert len(store._history) == 10
    stuck.put("x", b"")
    with pytest.raises(Conflict):
        await store.commit(stuck)


# Retries


async def test_run_retries_until_there_is_no_conflict(store: Store) -> None:
    async def increment(txn: Transaction) -> int:
        value = int(await txn.get("n") or b"0") + 1
        await asyncio.sleep(0)
        txn.put("n", b"%d" % value)
        return value

    results = await asyncio.gather(*(store.run(increment) for _ in range(30)))
    assert sorted(results) == list(range(1, 31))


async def test_run_gives_up(store: Store) -> None:
    runs = 0

    async def conflicting(txn: Transaction) -> None:
        nonlocal runs
        runs += 1
        await txn.get("a")
        await write(store, a=b"%d" % runs)
        txn.put("b", b"")

    with pytest.raises(Unavailable, match="after 7 attempts"):
        await store.run(conflicting, attempts=7)
    assert runs == 7
    assert not store._active


async def create_unique(txn: Transaction, name: int) -> None:
    """Create an entry after checking that its name is unused, as a create request does."""
    assert f"{name}" not in await txn.list("names/")
    await asyncio.sleep(0)  # Yield, as a read from a shared store would.
    txn.put(f"names/{name}", b"x")


async def test_many_simultaneous_changes_of_one_list_all_succeed() -> None:
    store = Store(InmemStore(), ReversingCipher())
    await asyncio.gather(*(store.run(create_unique, 50, name) for name in range(200)))
    assert len(await store.list("names/")) == 200


async def test_a_nested_transaction_bypasses_the_conflict_queue() -> None:
    store = Store(InmemStore(), ReversingCipher())

    async def both(txn: Transaction, name: int) -> None:
        await create_unique(txn, name)
        await store.run(create_unique, 50, name + 100)

    results = await asyncio.gather(*(store.run(both, 50, name) for name in range(8)), return_exceptions=True)
    assert not [result for result in results if isinstance(result, Unavailable)]


async def test_waiting_in_the_conflict_queue_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("caveau.storage.transactions.conflict_queue._MAX_WAIT_SECONDS", 0.01)
    store = Store(InmemStore(), ReversingCipher())
    done = asyncio.Event()
    calls = [0, 0]

    async def conflicting(txn: Transaction, index: int) -> None:
        calls[index] += 1
        if calls[index] <= 3:
            raise Conflict
        if index:
            done.set()
        else:  # it waits for the other one
            await done.wait()

    async with asyncio.timeout(30):
        await asyncio.gather(store.run(conflicting, 50, 0), store.run(conflicting, 50, 1))


async def test_run_stores_nothing_of_a_handler_that_fails(store: Store) -> None:
    async def broken(txn: Transaction) -> None:
        txn.put("a", b"")
        raise InvalidRequest("no")

    with pytest.raises(InvalidRequest):
        await store.run(broken)
    assert await store.get("a") is None
    assert not store._active
