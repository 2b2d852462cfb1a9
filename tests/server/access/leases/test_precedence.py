"""Revocations of leases and prefixes that compete with other transactions."""

import asyncio

import pytest
from caveau.common.errors import PermissionDenied
from caveau.server.access.tokens.entry import lease_id
from caveau.server.access.tokens.token_trees import DISABLED_MOUNTS_PREFIX
from caveau.storage.transactions.conflict_queue import QUEUED
from caveau.tests.server.interleaving import run_after

from .test_records import add, inject_conflict, record, token


async def start(coroutine):
    """Return a task that has run until it finished or had to wait for another one."""
    task = asyncio.ensure_future(coroutine)
    for _ in range(100):
        await asyncio.sleep(0)
    return task


async def test_a_renewal_waits_for_a_revocation_and_then_fails(db, monkeypatch):
    (text, entry), renewals = await token(db, ttl=60), []

    async def renew():
        db.clock.advance(1)
        renewals.append(await start(db.call("update", "auth/token/renew-self", token=text)))

    run_after(monkeypatch, db.tenant.tokens.trees, "revoke", renew)
    await db.tenant.revocations.revoke(lease_id(entry))
    with pytest.raises(PermissionDenied):
        await renewals[0]


async def test_force_also_applies_to_the_attempt_after_a_conflict(db, monkeypatch):
    entry, requests = await add(db), inject_conflict(db, monkeypatch, "revoke")
    db.users.broken = "the database is down"
    await db.tenant.revocations.revoke(entry.id, force=True)
    assert (len(requests), await record(db, entry.id)) == (2, None)


async def test_a_queued_transaction_does_not_delay_the_revocation_of_a_prefix(db):
    text, _ = await token(db)

    async def revoke_meanwhile(txn):
        db.tenant.store._conflict_queue.promote(txn, QUEUED)
        await txn.list(DISABLED_MOUNTS_PREFIX)
        revocation = await start(db.tenant.revocations.revoke_prefix_later("auth/token/create"))
        assert not await db.alive(text)
        await revocation

    await db.tenant.store.run(revoke_meanwhile)


async def test_a_prefix_is_revoked_first_and_spares_the_tokens_that_are_created_during_the_cleanup(db, monkeypatch):
    (old, _), new = await token(db), []

    async def walk(prefix, original=db.tenant.leases.index.walk):
        assert not await db.alive(old)
        db.clock.advance(1)
        new.append(await db.token(["all"]))
        async for id_ in original(prefix):
            yield id_

    monkeypatch.setattr(db.tenant.leases.index, "walk", walk)
    await db.tenant.revocations.revoke_prefix("auth/token/create")
    assert {await db.alive(text) for text in new} == {True}
    assert not db.tenant.tokens.is_revoking


async def test_a_prefix_that_is_revoked_twice_in_a_millisecond_is_cleaned_up(db):
    async def disable(txn):
        db.tenant.tokens.disabled.add(txn, db.tenant.namespace, "auth/token/create/", db.clock.time())

    await db.tenant.store.run(disable)
    text, _ = await token(db)
    await db.tenant.revocations.revoke_prefix("auth/token/create")
    assert (await db.alive(text), db.tenant.tokens.is_revoking) == (False, False)
