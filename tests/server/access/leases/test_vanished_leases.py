"""Leases that are deleted, or cannot be stored, while the server is working on them."""

from unittest.mock import AsyncMock

from caveau.common.errors import StoreError
from caveau.framework import Lease
from caveau.tests.server.leasing import alive, issue_lease


async def test_a_secret_whose_lease_cannot_be_stored_is_named_in_the_log(db, monkeypatch, caplog):
    mount = db.tenant.router.match_lease("db/x")[0]
    with monkeypatch.context() as patch:
        patch.setattr(db.tenant.store, "run", AsyncMock(side_effect=StoreError("disk full")))
        await db.tenant.leases.roll_back(mount, Lease("user", id="db/lost"))
    assert "failed to store lease db/lost; its secret may remain valid at db/: disk full" in caplog.text


async def test_a_deferred_revocation_of_a_deleted_lease_schedules_nothing(db):
    id_ = await issue_lease(db)
    await db.tenant.revocations.revoke(id_)
    await db.tenant.revocations.revoke_later(id_)
    assert (await db.reap(), await alive(db, id_)) == (0, False)


async def test_a_lease_that_is_force_revoked_just_after_a_failed_revocation_stays_deleted(db, monkeypatch):
    id_, revocations = await issue_lease(db, ttl=60), db.tenant.revocations
    db.users.broken, revoke = "the database is down", revocations.revoke

    async def fail_then_force(id_, is_expiry):
        try:
            await revoke(id_)
        finally:
            await revoke(id_, force=True)

    monkeypatch.setattr(revocations, "revoke", fail_then_force)
    db.clock.advance(61)
    await db.reap()
    db.clock.advance(86400)
    assert (await db.reap(), await alive(db, id_), db.users.users) == (0, False, {"u1": 2})
