"""Seal operations that overlap with each other, with sealing, or with the periodic maintenance."""

import asyncio
from types import SimpleNamespace

import pytest
from caveau.common.errors import OutcomeUnknown
from caveau.server.seal import rotation
from caveau.server.seal.root_key import STORED_ROOT
from caveau.storage.encryption.barrier import Barrier
from caveau.storage.inmem import InmemStore
from caveau.storage.seals.shamir import ShamirSeal
from caveau.tests.server.interleaving import run_after
from caveau.tests.storage.doubles import FailingStore

from .conftest import Node
from .test_migration import static_seal, submit_shares


async def test_a_finishing_root_generation_does_not_cancel_the_next_one(node, monkeypatch):
    async def start_again():
        node.root.cancel()
        await node.root.init()

    [key] = await node.open(1, 1)
    nonce = (await node.root.init())["nonce"]
    run_after(monkeypatch, node.root, "_create_encoded_token", start_again)
    assert (await node.root.update(key, nonce))["complete"]
    status = await node.root.status()
    assert (status["started"], status["nonce"] == nonce) == (True, False)


async def test_a_finishing_rekey_does_not_cancel_the_next_one(node, monkeypatch):
    async def start_again():
        node.rekey.cancel()
        await node.rekey.init(secret_shares=5, secret_threshold=3)

    [key] = await node.open(1, 1)
    nonce = (await node.rekey.init(secret_shares=1, secret_threshold=1))["nonce"]
    run_after(monkeypatch, node.core.root_key, "replace_seal_key", start_again)
    assert (await node.rekey.update(key, nonce))["complete"]
    assert (await node.rekey.status())["n"] == 5


async def test_cancelling_a_verification_that_has_not_begun_keeps_the_shares_of_the_rekey(node):
    keys = await node.open()
    nonce = (await node.rekey.init(secret_shares=1, secret_threshold=1, require_verification=True))["nonce"]
    await node.rekey.update(keys[0], nonce)
    assert (await node.rekey.cancel_verify())["nonce"] == ""
    assert (await node.rekey.update(keys[1], nonce))["complete"]


async def test_a_rekey_without_new_shares_reports_an_unknown_outcome(auto_node, monkeypatch):
    async def lose_connection():
        raise OutcomeUnknown("the connection broke")

    keys = await auto_node.open(1, 1)
    nonce = (await auto_node.rekey.init())["nonce"]
    run_after(monkeypatch, auto_node.core.root_key, "replace", lose_connection)
    with pytest.raises(OutcomeUnknown):
        await auto_node.rekey.update(keys[0], nonce)


async def test_a_seal_is_migrated_once_and_only_by_a_node_that_may_write(monkeypatch):
    async def fill_disk():
        store.failing = True

    keys = await Node(store := FailingStore(), ShamirSeal()).open(1, 1)
    first, second = Node(store, static_seal()), Node(store, static_seal())
    for node in (first, second):
        run_after(monkeypatch, node.core, "_open_barrier", fill_disk)  # Unsealing then leaves the migration pending.
        await submit_shares(node, keys, migrate=True)
        store.failing = False
    before = await store.get(STORED_ROOT)
    await second.core.maintain(writes=False)
    assert await store.get(STORED_ROOT) == before
    await first.core.maintain()
    migrated = await store.get(STORED_ROOT)
    await second.core.maintain()
    assert await store.get(STORED_ROOT) == migrated != before


async def test_a_server_that_is_sealed_during_a_health_check_does_not_rewrap_its_key(monkeypatch):
    await Node(store := InmemStore(), static_seal()).init()
    node = Node(store, static_seal("b", previous_key_id="a", previous_key=b"a".hex() * 32))
    assert await node.core.auto_unseal()
    before = await store.get(STORED_ROOT)
    run_after(monkeypatch, node.core.root_key, "check_seals", node.core.seal)
    await node.core.maintain()
    assert (node.core.sealed, await store.get(STORED_ROOT)) == (True, before)


async def test_a_barrier_that_is_sealed_during_a_reload_stays_sealed(monkeypatch):
    async def seal():
        barrier.seal()

    barrier = Barrier(InmemStore())
    await barrier.initialize(bytes(32), 0.0)
    run_after(monkeypatch, barrier, "_read_keyring", seal)
    await barrier.reload()
    assert barrier.sealed


@pytest.mark.parametrize(("active", "term"), [(True, 2), (False, 1)])
async def test_maintenance_continues_after_a_failure_and_only_the_active_node_rotates(
    node, monkeypatch, caplog, active, term
):
    async def fail():
        raise RuntimeError("the disk is full")

    async def sleep(seconds):
        if pauses:
            raise asyncio.CancelledError
        pauses.append(seconds)
        node.clock.advance(2 * 86400)

    pauses = []
    await node.open()
    await rotation.configure_rotation(node.core, interval=86400)
    run_after(monkeypatch, node.core.root_key, "check_seals", fail)
    monkeypatch.setattr(rotation, "asyncio", SimpleNamespace(sleep=sleep))
    with pytest.raises(asyncio.CancelledError):
        await rotation.maintain_periodically(node.core, active=active)
    assert "the disk is full" in caplog.text
    assert node.core.barrier.keyring.active == term
