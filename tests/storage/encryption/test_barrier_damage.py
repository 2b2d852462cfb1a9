"""The barrier tells damaged entries apart from those that another node has written with newer keys."""

import pytest
from caveau.common.errors import StoreError
from caveau.storage.encryption.barrier import KEYRING, ROOT, Barrier, CorruptEntry
from caveau.storage.inmem import InmemStore

ROOT_KEY, SECOND_ROOT_KEY, THIRD_ROOT_KEY = (bytes([number]) * 32 for number in range(3))


class InterruptedStore(InmemStore):
    """Awaits ``before_keyring_read``, once, when the keyring is next read."""

    before_keyring_read = None

    async def get(self, key):
        if key == KEYRING and (interruption := self.before_keyring_read):
            self.before_keyring_read = None
            await interruption()
        return await super().get(key)


@pytest.fixture
async def barrier():
    barrier = Barrier(InterruptedStore())
    await barrier.initialize(ROOT_KEY, 0.0)
    return barrier


@pytest.fixture
async def other_node(barrier):
    other_node = Barrier(barrier.physical)
    await other_node.unseal(ROOT_KEY)
    return other_node


async def write(barrier, key):
    await barrier.physical.commit(barrier.encrypt_batch({key: b"intact"}))


def findings(barrier):
    return {finding.subject: finding.detail for finding in barrier.health.findings("entry")}


def damaged(*keys):
    return {key: str(CorruptEntry(key)) for key in keys}


@pytest.mark.parametrize("replacement", [b"intact", None])
async def test_a_damaged_entry_is_reported_until_it_is_replaced_or_deleted(barrier, replacement):
    await barrier.physical.commit({"wifi": b"garbage"})
    assert await barrier.check_entry("wifi")
    assert findings(barrier) == damaged("wifi")
    await barrier.physical.commit(barrier.encrypt_batch({"wifi": replacement}))
    assert not await barrier.check_entry("wifi")
    assert findings(barrier) == {}


@pytest.mark.parametrize("change", ["rotation", "rekey", "restore"])
async def test_an_entry_under_another_nodes_newer_key_is_not_damaged(barrier, other_node, change):
    if change == "restore":  # the same root key and term, but another encryption key
        barrier.physical.replace({})
        await other_node.initialize(ROOT_KEY, 0.0)
    else:
        await other_node.rotate(1.0)
    if change == "rekey":
        await other_node.rekey(SECOND_ROOT_KEY)
    await write(other_node, "wifi")
    assert not await barrier.check_entry("wifi")
    assert findings(barrier) == {}


async def test_an_entry_that_is_replaced_during_the_check_is_not_damaged(barrier):
    await barrier.physical.commit({"wifi": b"garbage"})
    barrier.physical.before_keyring_read = lambda: write(barrier, "wifi")
    assert not await barrier.check_entry("wifi")
    assert findings(barrier) == {}


@pytest.mark.parametrize("is_damaged", [False, True])
async def test_an_entry_is_checked_again_with_a_keyring_that_is_loaded_meanwhile(barrier, other_node, is_damaged):
    await other_node.rotate(1.0)
    await barrier.physical.commit({"wifi": b"garbage" if is_damaged else other_node.encrypt("wifi", b"intact")})
    barrier.physical.before_keyring_read = barrier.reload
    assert await barrier.check_entry("wifi") is is_damaged


async def test_a_damaged_keyring_is_reported_until_it_is_intact_again(barrier):
    intact_entries = barrier.physical.copy()
    await barrier.physical.commit({KEYRING: b"garbage"})
    assert await barrier.check_keyring()
    assert findings(barrier) == damaged(KEYRING)
    barrier.physical.replace(intact_entries)
    assert not await barrier.check_keyring()
    assert findings(barrier) == {}


async def test_a_keyring_under_another_nodes_new_root_key_is_not_damaged(barrier, other_node):
    await other_node.rekey(SECOND_ROOT_KEY)
    assert not await barrier.check_keyring()
    await barrier.physical.commit({ROOT: None})  # without it, a rekey cannot be ruled out
    assert not await barrier.check_keyring()
    assert findings(barrier) == {}


@pytest.mark.parametrize("key", [KEYRING, ROOT])
async def test_damaged_keys_are_rewritten_from_memory(barrier, key):
    await barrier.physical.commit({key: b"garbage"})
    await (barrier.check_keyring() if key == KEYRING else barrier.check_entry(key))
    assert findings(barrier) == damaged(key)
    await barrier.rewrite_keys()
    assert findings(barrier) == {}
    restarted = Barrier(barrier.physical)
    await restarted.unseal(ROOT_KEY)
    assert restarted.decrypt(ROOT, await barrier.physical.get(ROOT)) == ROOT_KEY


async def test_a_reload_follows_a_root_key_that_is_replaced_again_meanwhile(barrier, other_node):
    async def rekey_before_the_next_read():
        barrier.physical.before_keyring_read = lambda: other_node.rekey(THIRD_ROOT_KEY)

    await other_node.rekey(SECOND_ROOT_KEY)
    barrier.physical.before_keyring_read = rekey_before_the_next_read
    await barrier.reload()
    assert barrier.keyring.root_key == THIRD_ROOT_KEY


async def test_a_shared_database_is_rekeyed_only_after_the_standbys_have_the_active_term():
    class Database(InmemStore):
        is_connected, standby_term = True, 1

        async def wait_for_standbys(self, key_term):
            if key_term > self.standby_term:
                raise StoreError("a standby lags behind")

    barrier = Barrier(Database())
    await barrier.initialize(ROOT_KEY, 0.0)
    term = await barrier.rotate(1.0)
    with pytest.raises(StoreError, match="lags behind"):
        await barrier.rekey(SECOND_ROOT_KEY)
    await Barrier(barrier.physical).unseal(ROOT_KEY)
    barrier.physical.standby_term = term
    await barrier.rekey(SECOND_ROOT_KEY)
    await Barrier(barrier.physical).unseal(SECOND_ROOT_KEY)
