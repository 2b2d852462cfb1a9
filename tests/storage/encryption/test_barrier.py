"""A barrier entry can be decrypted only under its original storage key, and only with the keyring that encrypted it."""

import asyncio
import random

import pytest
from caveau.common.errors import OutcomeUnknown, Sealed, StoreError
from caveau.storage.encryption.barrier import (
    KEYRING,
    ROOT,
    Barrier,
    CorruptEntry,
    WrongRootKey,
    encrypt_entries,
)
from caveau.storage.encryption.keyring import MAX_OPERATIONS, RotationConfig
from caveau.storage.inmem import InmemStore
from caveau.tests.storage.doubles import FailingStore
from caveau.tests.support.waiting import eventually
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from hypothesis import given
from hypothesis import strategies as st

ROOT_KEY = bytes(range(32))
NOW = 1_750_000_000.0


@pytest.fixture
async def store() -> InmemStore:
    store = InmemStore()
    await store.open()
    return store


@pytest.fixture
async def barrier(store: InmemStore) -> Barrier:
    barrier = Barrier(store)
    await barrier.initialize(ROOT_KEY, NOW)
    return barrier


async def test_a_caller_can_wait_until_a_rotation_has_taken_effect(barrier: Barrier) -> None:
    async with barrier._keyring_lock:
        rotation = asyncio.create_task(barrier.rotate(NOW))
        await eventually(lambda: barrier._keyring_lock._waiters)
    await barrier.wait_for_key_change()
    assert barrier.keyring.active == 2
    await rotation


async def test_layout(barrier: Barrier) -> None:
    entry = barrier.encrypt("a/b", b"hello")
    assert entry[:5] == b"\0\0\0\x01\x01"
    assert len(entry) == 5 + 5 + 12 + 16  # plus header, nonce and tag
    assert entry[5:17] != barrier.encrypt("a/b", b"hello")[5:17]
    assert barrier.decrypt("a/b", entry) == b"hello"


@pytest.mark.parametrize("size", [0, 1, 1 << 20, (5 << 20) + 3])
async def test_large_entries_round_trip(barrier: Barrier, size: int) -> None:
    plaintext = random.Random(size).randbytes(size)
    before = barrier.encryptions
    entry = await barrier.encrypt_large("a/b", plaintext)
    assert barrier.decrypt("a/b", entry) == plaintext
    assert barrier.encryptions == before + 1
    with pytest.raises(CorruptEntry):
        barrier.decrypt("a/c", entry)
    barrier.seal()
    with pytest.raises(Sealed):
        await barrier.encrypt_large("a/b", plaintext)


async def test_every_changed_byte_is_detected(barrier: Barrier) -> None:
    entry = barrier.encrypt("a/b", b"hello")
    for index in range(len(entry)):
        for flip in (0x01, 0x80, 0xFF):
            tampered = bytearray(entry)
            tampered[index] ^= flip
            with pytest.raises(CorruptEntry, match="'a/b' failed authentication"):
                barrier.decrypt("a/b", bytes(tampered))


async def test_header_of_another_term_is_noticed_even_with_its_key(barrier: Barrier) -> None:
    """Substituting another valid term number fails, because the header is authenticated too."""
    entry = barrier.encrypt("a", b"x")
    await barrier.rotate(NOW)
    with pytest.raises(CorruptEntry):
        barrier.decrypt("a", b"\0\0\0\x02" + entry[4:])


@pytest.mark.parametrize("size", [0, 3, 4, 5, 16, 17, 32])
async def test_truncated_entries_are_detected(barrier: Barrier, size: int) -> None:
    with pytest.raises(CorruptEntry):
        barrier.decrypt("a", barrier.encrypt("a", b"")[:size])


async def test_moved_entry_is_detected(barrier: Barrier) -> None:
    entry = barrier.encrypt("a/b", b"hello")
    for other in ("a/c", "a", "a/b/", ""):
        with pytest.raises(CorruptEntry):
            barrier.decrypt(other, entry)


@given(st.text(st.characters(codec="utf-8"), max_size=40), st.binary(max_size=200))
async def test_round_trip(key: str, plaintext: bytes) -> None:
    barrier = Barrier(InmemStore())
    await barrier.initialize(ROOT_KEY, NOW)
    assert barrier.decrypt(key, barrier.encrypt(key, plaintext)) == plaintext


async def test_a_sealed_barrier_rejects_operations_until_unsealed(store: InmemStore, barrier: Barrier) -> None:
    entry = barrier.encrypt("a", b"x")
    barrier.seal()
    assert barrier.sealed
    for call in (lambda: barrier.encrypt("a", b"x"), lambda: barrier.decrypt("a", entry), lambda: barrier.keyring):
        with pytest.raises(Sealed):
            call()
    with pytest.raises(Sealed):
        await barrier.rotate(NOW)
    with pytest.raises(WrongRootKey):
        await barrier.unseal(bytes(32))
    assert barrier.sealed
    await barrier.unseal(ROOT_KEY)
    assert barrier.decrypt("a", entry) == b"x"


async def test_nothing_readable_reaches_the_store(store: InmemStore, barrier: Barrier) -> None:
    stored = {key: await store.get(key) for key in (KEYRING, ROOT)}
    for value in stored.values():
        assert value is not None
        for secret in (ROOT_KEY, barrier.keyring.active_term.key, b"root_key"):
            assert secret not in value


async def test_unseal_of_an_empty_store() -> None:
    barrier = Barrier(InmemStore())
    assert not await barrier.initialized()
    with pytest.raises(StoreError, match="not initialized"):
        await barrier.unseal(ROOT_KEY)


async def test_swapped_keyring_and_root_entries_do_not_unseal(store: InmemStore, barrier: Barrier) -> None:
    keyring, root = await store.get(KEYRING), await store.get(ROOT)
    await store.commit({KEYRING: root, ROOT: keyring})
    with pytest.raises(WrongRootKey):
        await Barrier(store).unseal(ROOT_KEY)


async def test_rotation_keeps_old_entries_readable(store: InmemStore, barrier: Barrier) -> None:
    old = barrier.encrypt("a", b"old")
    assert await barrier.rotate(NOW + 5) == 2
    assert barrier.encrypt("a", b"")[:4] == b"\0\0\0\x02"
    assert barrier.decrypt("a", old) == b"old"
    assert barrier.keyring.active_term.installed == NOW + 5
    restarted = Barrier(store)
    await restarted.unseal(ROOT_KEY)
    assert restarted.decrypt("a", old) == b"old"
    assert restarted.decrypt("a", barrier.encrypt("a", b"new")) == b"new"


async def test_rekey_replaces_the_root_key(store: InmemStore, barrier: Barrier) -> None:
    entry = barrier.encrypt("a", b"x")
    await barrier.rekey(b"n" * 32, {"core/stored-root": b"wrapped"}, {"core/other": b"plain"})
    assert await store.get("core/stored-root") == b"wrapped"
    other = await store.get("core/other")
    assert other is not None
    assert barrier.decrypt("core/other", other) == b"plain"
    assert barrier.decrypt("a", entry) == b"x"
    restarted = Barrier(store)
    with pytest.raises(WrongRootKey):
        await restarted.unseal(ROOT_KEY)
    await restarted.unseal(b"n" * 32)
    assert restarted.decrypt("a", entry) == b"x"


async def test_a_term_that_could_not_be_stored_is_not_used() -> None:
    store = FailingStore()
    barrier = Barrier(store)
    await barrier.initialize(ROOT_KEY, NOW)
    store.failing = True
    with pytest.raises(StoreError, match="disk full"):
        await barrier.rotate(NOW)
    assert barrier.keyring.active == 1
    assert barrier.encrypt("a", b"")[:4] == b"\0\0\0\x01"


async def test_encryptions_are_counted(store: InmemStore, barrier: Barrier) -> None:
    for _ in range(5):
        barrier.encrypt("a", b"")
    assert barrier.encryptions == 5
    assert barrier.keyring.active_term.encryptions == 0
    await barrier.store_encryptions()
    restarted = Barrier(store)
    await restarted.unseal(ROOT_KEY)
    assert restarted.encryptions == 5
    restarted.encrypt("a", b"")
    await restarted.rotate(NOW)
    assert restarted.encryptions == 0
    assert restarted.keyring.terms[1].encryptions == 6


async def test_store_encryptions_skips_an_unchanged_count(store: InmemStore, barrier: Barrier) -> None:
    before = await store.get(KEYRING)
    await barrier.store_encryptions()
    assert await store.get(KEYRING) == before


async def test_rotation_due(barrier: Barrier) -> None:
    assert not barrier.rotation_due(NOW + 10**9)
    await barrier.configure_rotation(RotationConfig(max_operations=1_000_000, interval=86400))
    assert not barrier.rotation_due(NOW + 86399)
    assert barrier.rotation_due(NOW + 86400)
    await barrier.rotate(NOW + 86400)
    assert not barrier.rotation_due(NOW + 86400)
    assert barrier.keyring.rotation.max_operations == 1_000_000
    assert barrier.keyring.rotation.max_operations < MAX_OPERATIONS


async def test_standby_follows_rotations_and_a_rekey(store: InmemStore, barrier: Barrier) -> None:
    standby = Barrier(store)
    await standby.unseal(ROOT_KEY)
    await barrier.rotate(NOW)
    await standby.reload()
    entry = barrier.encrypt("a", b"2")
    assert standby.decrypt("a", entry) == b"2"
    await barrier.rekey(b"n" * 32)
    await standby.reload()
    assert standby.keyring == barrier.keyring
    await barrier.rotate(NOW)
    await standby.reload()
    assert standby.decrypt("a", barrier.encrypt("a", b"3")) == b"3"


async def test_standby_that_missed_a_rotation_and_a_rekey_fails_to_reload(store: InmemStore, barrier: Barrier) -> None:
    standby = Barrier(store)
    await standby.unseal(ROOT_KEY)
    await barrier.rotate(NOW)
    await barrier.rekey(b"n" * 32)
    with pytest.raises(WrongRootKey):
        await standby.reload()


class SlowStore(InmemStore):
    """Commits wait until ``release`` is set, as on a busy disk."""

    release: asyncio.Event | None = None

    def __init__(self) -> None:
        super().__init__()
        self.committing = asyncio.Event()

    async def commit(self, batch):  # type: ignore[no-untyped-def, override]
        if self.release:
            self.committing.set()
            await self.release.wait()
        await super().commit(batch)

    def finish(self) -> None:
        assert self.release is not None
        self.release.set()


@pytest.fixture
async def slow() -> tuple[SlowStore, Barrier]:
    store = SlowStore()
    barrier = Barrier(store)
    await barrier.initialize(ROOT_KEY, NOW)
    barrier.encrypt("a", b"")
    store.release = asyncio.Event()
    return store, barrier


async def test_concurrent_changes_lose_no_term(slow: tuple[SlowStore, Barrier]) -> None:
    store, barrier = slow
    changes = [
        asyncio.ensure_future(change)
        for change in (barrier.rotate(NOW), barrier.store_encryptions(), barrier.rotate(NOW))
    ]
    await store.committing.wait()
    store.finish()
    await asyncio.gather(*changes)
    fresh = Barrier(store)
    await fresh.unseal(ROOT_KEY)
    assert set(fresh.keyring.terms) == {1, 2, 3}
    assert fresh.keyring.terms[1].encryptions == 1


async def test_cancelled_rekey_is_finished(slow: tuple[SlowStore, Barrier]) -> None:
    """If the old root key stayed in memory, the next rotation would use it to encrypt the keyring.

    The new root key, which the seal now wraps, could not decrypt that keyring.
    """
    store, barrier = slow
    rekey = asyncio.ensure_future(barrier.rekey(b"n" * 32))
    await store.committing.wait()
    rekey.cancel()
    with pytest.raises(asyncio.CancelledError):
        await rekey
    store.finish()
    await barrier.rotate(NOW)
    fresh = Barrier(store)
    await fresh.unseal(b"n" * 32)
    assert set(fresh.keyring.terms) == {1, 2}


async def test_sealed_during_a_change_stays_sealed(slow: tuple[SlowStore, Barrier]) -> None:
    store, barrier = slow
    rotation = asyncio.ensure_future(barrier.rotate(NOW))
    await store.committing.wait()
    barrier.seal()
    store.finish()
    await rotation
    assert barrier.sealed


async def test_unsealed_again_during_a_rekey(slow: tuple[SlowStore, Barrier]) -> None:
    """Unsealing waits for the rekey, so that it cannot later overwrite the keyring using the old root key."""
    store, barrier = slow
    rekey = asyncio.ensure_future(barrier.rekey(b"n" * 32))
    await store.committing.wait()
    barrier.seal()
    unsealing = asyncio.ensure_future(barrier.unseal(ROOT_KEY))
    store.finish()
    await rekey
    with pytest.raises(WrongRootKey):
        await unsealing


async def test_node_that_missed_a_change_cannot_undo_it(store: InmemStore, barrier: Barrier) -> None:
    other = Barrier(store)
    await other.unseal(ROOT_KEY)
    await barrier.rotate(NOW)
    entry = barrier.encrypt("a", b"x")
    await other.configure_rotation(RotationConfig(enabled=False))
    fresh = Barrier(store)
    await fresh.unseal(ROOT_KEY)
    assert fresh.decrypt("a", entry) == b"x"
    await barrier.rekey(b"n" * 32)
    with pytest.raises(WrongRootKey):
        await other.rotate(NOW)
    await fresh.unseal(b"n" * 32)


async def test_encryptions_during_a_change_are_counted(slow: tuple[SlowStore, Barrier]) -> None:
    store, barrier = slow
    change = asyncio.ensure_future(barrier.store_encryptions())
    await store.committing.wait()
    barrier.encrypt("a", b"")
    store.finish()
    await change
    assert barrier.encryptions == 2


async def test_standby_reloads_the_encryption_count(store: InmemStore, barrier: Barrier) -> None:
    standby = Barrier(store)
    await standby.unseal(ROOT_KEY)
    for _ in range(5):
        barrier.encrypt("a", b"")
    await barrier.store_encryptions()
    await standby.reload()
    assert standby.encryptions == 5


async def test_entry_of_another_version_is_rejected(barrier: Barrier) -> None:
    """Other format versions are rejected even if the entry was encrypted with the right key."""
    aead = AESGCM(barrier.keyring.active_term.key)
    entry = encrypt_entries(aead, b"\0\0\0\x01\x02", {"a": b"x"})["a"]
    with pytest.raises(CorruptEntry):
        barrier.decrypt("a", entry)


async def test_a_new_barrier_is_sealed(store: InmemStore, barrier: Barrier) -> None:
    restarted = Barrier(store)
    assert await restarted.initialized()
    assert restarted.sealed
    assert restarted.encryptions == 0
    with pytest.raises(Sealed):
        restarted.decrypt("a", barrier.encrypt("a", b"x"))
    with pytest.raises(WrongRootKey, match=r"^the root key cannot decrypt the keyring$"):
        await restarted.unseal(bytes(32))
    barrier.seal()
    assert barrier.encryptions == 0


async def test_changes_of_the_keyring_are_announced(barrier: Barrier) -> None:
    changes = []
    barrier.on_change = lambda keys: changes.append(set(keys))
    await barrier.rotate(NOW)
    await barrier.rekey(b"n" * 32, {"core/stored-root": b"wrapped"})
    assert changes == [{KEYRING}, {KEYRING, ROOT, "core/root-handover", "core/stored-root"}]


async def test_a_rekey_succeeds_if_only_the_confirmation_was_lost(
    store: InmemStore, barrier: Barrier, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise the shares of the key that is now stored would never be returned."""
    commit = store.commit

    async def commit_and_disconnect(batch):
        await commit(batch)
        raise OutcomeUnknown("the connection was lost")

    monkeypatch.setattr(store, "commit", commit_and_disconnect)
    await barrier.rekey(b"n" * 32)
    assert barrier.keyring.root_key == b"n" * 32
    await Barrier(store).unseal(b"n" * 32)
