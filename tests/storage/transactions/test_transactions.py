"""What one transaction sees and stores."""

from unittest.mock import AsyncMock

import pytest
from caveau.common.errors import Conflict, InvalidRequest, ReadOnlyStorage, Sealed
from caveau.storage.inmem import InmemStore
from caveau.storage.transactions.prefix import PrefixView
from caveau.storage.transactions.store import Store, Transaction
from caveau.tests.storage.transactions.held import ReversingCipher, write


async def test_values_are_encrypted_under_their_key(store: Store, physical: InmemStore) -> None:
    await write(store, a=b"secret")
    assert await physical.get("a") == b"a\0terces"
    assert await store.get("a") == b"secret"
    assert await Store(physical, ReversingCipher()).get("a") == b"secret"


@pytest.mark.parametrize("value", [b"1", None])
async def test_a_closed_store_stores_nothing_more(store: Store, physical: InmemStore, value: bytes | None) -> None:
    async def first(txn: Transaction) -> None:
        txn.put("a", b"0")

    async def second(txn: Transaction) -> None:
        store.close()
        if value is None:
            txn.delete("a")
        else:
            txn.put("a", value)

    await store.run(first)
    before = await physical.get("a")
    with pytest.raises(Sealed):
        await store.run(second)
    assert await physical.get("a") == before


async def test_reads_see_own_writes(store: Store) -> None:
    await write(store, a=b"1", f__x=b"", f__y=b"", g__x=b"")
    txn = store.begin()
    txn.put("b", b"2")
    txn.delete("a")
    txn.delete("g/x")
    txn.delete("f/x")
    txn.put("h/new/x", b"")
    assert await txn.get("a") is None
    assert await txn.get("b") == b"2"
    assert await txn.list() == ["b", "f/", "h/"]
    assert await txn.list("f/") == ["y"]
    assert await txn.list("h/") == ["new/"]
    assert await txn.list(after="b", limit=1) == ["f/"]
    assert await store.list() == ["a", "f/", "g/"]
    assert await store.get("a") == b"1"


async def test_page_is_full_despite_own_deletes(store: Store) -> None:
    await write(store, **{f"k{i}": b"" for i in range(9)})
    txn = store.begin()
    for i in range(5):
        txn.delete(f"k{i}")
    assert await txn.list(limit=3) == ["k5", "k6", "k7"]


async def test_reads_are_repeatable(store: Store) -> None:
    await write(store, a=b"1")
    txn = store.begin()
    assert await txn.get("a") == b"1"
    await write(store, a=b"2")
    assert await txn.get("a") == b"1"


async def test_a_transaction_never_sees_half_of_another_commit(store: Store) -> None:
    """A handler that would see part of another commit gets a Conflict immediately."""
    await write(store, a=b"1", b=b"1")
    txn = store.begin()
    await txn.get("a")
    await write(store, a=b"2", b=b"2")
    with pytest.raises(Conflict):
        await txn.get("b")


async def test_listing_and_read_are_never_of_two_states(store: Store) -> None:
    txn = store.begin()
    await txn.get("a")
    await write(store, a=b"2", p__new=b"")
    with pytest.raises(Conflict):
        await txn.list("p/")


async def test_a_later_read_advances_the_snapshot_if_earlier_reads_are_unchanged(store: Store) -> None:
    await write(store, a=b"1", b=b"1")
    txn = store.begin()
    await txn.get("a")
    await write(store, b=b"2")
    assert await txn.get("b") == b"2"
    txn.put("c", b"")
    await store.commit(txn)


async def test_nothing_is_stored_without_commit(store: Store) -> None:
    txn = store.begin()
    txn.put("a", b"1")
    store.end(txn)
    assert await store.get("a") is None


async def test_transaction_commits_once(store: Store) -> None:
    txn = store.begin()
    txn.put("a", b"1")
    await store.commit(txn)
    with pytest.raises(RuntimeError, match="already ended"):
        await store.commit(txn)


async def test_store_itself_is_read_only(store: Store) -> None:
    with pytest.raises(ReadOnlyStorage):
        store.put("a", b"")
    with pytest.raises(ReadOnlyStorage):
        store.delete("a")


async def test_keys_must_be_text(store: Store) -> None:
    """A lone surrogate would fail the whole group commit that contains it."""
    txn = store.begin()
    for bad in (lambda: txn.put("\ud800", b""), lambda: txn.delete("\ud800")):
        with pytest.raises(InvalidRequest, match="UTF-8"):
            bad()
    with pytest.raises(InvalidRequest):
        await store.get("\ud800")
    with pytest.raises(InvalidRequest):
        await store.list("\ud800/")
    txn.put("é", b"1")
    await store.commit(txn)
    assert await store.get("é") == b"1"


async def test_prefix_view(store: Store) -> None:
    txn = store.begin()
    view = PrefixView(PrefixView(txn, "mounts/"), "kv/")
    view.put("x/y", b"1")
    view.put("z", b"1")
    view.delete("z")
    assert await view.get("x/y") == b"1"
    assert await view.list() == ["x/"]
    assert await view.list("x/") == ["y"]
    await store.commit(txn)
    assert await store.get("mounts/kv/x/y") == b"1"
    with pytest.raises(ReadOnlyStorage):
        PrefixView(store, "mounts/").put("x", b"")


async def test_each_deletion_is_checked_once_however_many_subrequests_follow(store, monkeypatch) -> None:
    monkeypatch.setattr(store, "_check_deletion", check := AsyncMock())
    keys, txn = [f"key-{number}" for number in range(40)], store.begin()
    txn.delete("discarded")
    txn.rollback()
    for key in keys:
        txn.delete(key)
        await txn.check_deletions()
    assert [call.args[0] for call in check.await_args_list] == keys


async def test_a_listing_does_not_examine_every_write_of_its_transaction(store) -> None:
    examined: list[str] = []

    class Key(str):
        def startswith(self, *args):
            examined.append(self)
            return super().startswith(*args)

        def __lt__(self, other):
            examined.append(self)
            return super().__lt__(other)

    txn = store.begin()
    txn.put("folder-0/discarded", b"")
    assert await txn.list("folder-0/") == ["discarded"]
    txn.rollback()
    for number in range(500):
        txn.put(Key(f"folder-{number}/a"), b"")
    assert await txn.list("folder-0/") == ["a"]
    examined.clear()
    txn.put("folder-7/b", b"")
    assert await txn.list("folder-7/") == ["a", "b"]
    assert len(examined) < 50
