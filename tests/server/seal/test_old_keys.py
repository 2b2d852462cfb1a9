"""Replaced keys decrypt nothing that is written later, even with a log of every commit."""

from dataclasses import replace

import pytest
from caveau.common.errors import InvalidRequest
from caveau.storage.encryption import handover
from caveau.storage.encryption.barrier import HANDOVER, WrongRootKey
from caveau.storage.inmem import InmemStore
from caveau.storage.seals.shamir import ShamirSeal

from .conftest import Node
from .old_keys import readable_entries
from .test_migration import static_seal


class LoggingStore(InmemStore):
    def __init__(self):
        super().__init__()
        self.log = []

    def commit(self, batch):
        self.log += [(key, value) for key, value in batch.items() if value]
        return super().commit(batch)


async def write(node, value):
    await node.store.commit({"secret": node.core.barrier.encrypt("secret", value)})


async def start(seal):
    node = Node(LoggingStore(), seal)
    (key,) = await node.open(1, 1)
    await write(node, b"before")
    return node, key


async def rekey(node, key):
    return await node.rekey.update(key, (await node.rekey.init(secret_shares=1, secret_threshold=1))["nonce"])


async def assert_locked_out(node, seal):
    await write(node, b"after")
    assert {value for key, value in await readable_entries(seal, node.store.log) if key == "secret"} == {b"before"}


async def test_a_rekey_locks_out_the_old_shares():
    node, key = await start(ShamirSeal())
    assert "warnings" not in await rekey(node, key)
    await node.core.root_key.replace()
    await assert_locked_out(node, ShamirSeal(bytes.fromhex(key)))


@pytest.mark.parametrize("starts_as_standby", [False, True])
async def test_a_new_auto_unseal_key_locks_out_the_old_one(starts_as_standby):
    old, _ = await start(static_seal("a"))
    node = Node(old.store, static_seal("b", previous_key_id="a", previous_key="61" * 32))
    await node.core.auto_unseal()
    if starts_as_standby:
        await node.core.maintain(writes=False)
    await node.core.maintain()
    await assert_locked_out(node, old.core.mechanism)


@pytest.mark.parametrize(("source", "target"), [("", "b"), ("a", "b"), ("a", "")])
async def test_a_migration_locks_out_the_old_seal(source, target):
    old, key = await start(static_seal(source) if source else ShamirSeal())
    node = Node(old.store, static_seal(target) if target else ShamirSeal(), leaving=old.seal if source else None)
    await node.core.unseal(key, migrate=True)
    if not target:
        await rekey(node, key)
    await assert_locked_out(node, old.core.mechanism if source else ShamirSeal(bytes.fromhex(key)))


async def test_only_auto_unseal_lets_a_node_follow_without_a_handover(node, auto_node):
    async def reload_after_rekey(active):
        (key,) = await active.open(1, 1)
        standby = Node(active.store, active.seal)
        await standby.core.unseal(key)
        await rekey(active, key)
        await standby.core.barrier.reload()
        return standby.core.barrier.keyring.root_key

    assert await reload_after_rekey(auto_node) == auto_node.core.barrier.keyring.root_key
    with pytest.raises(WrongRootKey):
        await reload_after_rekey(node)


async def test_a_node_that_catches_up_while_it_unseals_asks_for_the_new_shares(caplog):
    active, old_key = await start(ShamirSeal())
    standby = Node(InmemStore(), ShamirSeal())
    await standby.store.commit(dict(active.store.log))
    (new_key,) = (await rekey(active, old_key))["keys"]

    async def catch_up(barrier):
        await standby.store.commit(dict(active.store.log))
        await barrier.reload()

    core = standby.core
    core.hooks, core.storage_type, core.repair_advice = replace(core.hooks, on_unseal=catch_up), "raft", "Repair it."
    with pytest.raises(InvalidRequest, match="invalid key"):
        await core.unseal(new_key)
    assert "needs the old shares first" in caplog.text
    caplog.clear()
    with pytest.raises(InvalidRequest, match="current key shares"):
        await core.unseal(old_key)
    assert core.sealed
    assert "damaged" not in caplog.text
    assert not (await core.unseal(new_key))["sealed"]


@pytest.mark.parametrize("name", ["a", "b"])
async def test_a_node_does_not_follow_the_keys_of_another_cluster(name):
    (node, _), (other, _) = await start(static_seal("a")), await start(static_seal(name))
    other.core.barrier.handover_key = node.core.barrier.handover_key
    await other.core.root_key.replace()
    await node.store.commit(dict(other.store.log))
    with pytest.raises(WrongRootKey):
        await node.core.barrier.reload()


async def test_the_memory_of_a_sealed_node_does_not_decrypt_the_stored_handover():
    node, key = await start(ShamirSeal())
    await rekey(node, key)
    barrier = node.core.barrier
    messages = barrier.decrypt(HANDOVER, await node.store.get(HANDOVER))
    assert handover.decrypt(messages, barrier.handover_key) == barrier.keyring.root_key
    await node.core.seal()
    assert handover.decrypt(messages, barrier.handover_key) is None


async def test_a_damaged_handover_entry_is_rewritten():
    node, _ = await start(ShamirSeal())
    await node.store.commit({HANDOVER: b"damaged"})
    assert await node.core.barrier.check_entry(HANDOVER)
    await node.core.barrier.rewrite_keys()
    assert not await node.core.barrier.check_entry(HANDOVER)


def test_each_recipient_and_nobody_else_decrypts_a_handover():
    *recipients, stranger = (bytes([number]) * 32 for number in range(1, 4))
    messages = handover.encrypt(b"r" * 32, [*map(handover.public_key, recipients)])
    assert [handover.decrypt(messages, key) for key in (*recipients, stranger)] == [b"r" * 32, b"r" * 32, None]
