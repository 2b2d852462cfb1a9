"""Migrated leases are renewed and revoked by their original IDs, and expire on time."""

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.server.leasing import alive, lookup
from caveau.tests.server.offline.adoption.old_tokens import batch, lease, token
from caveau.tests.support.adopting import adopt

ID = "s." + "a" * 24
LEASE = "db/creds/web/" + "l" * 24


@pytest.fixture
def users(db):
    db.users.present.add("ann")
    return db.users.present


async def test_a_lease_is_looked_up_and_renewed(db, users):
    await adopt(db, lease(LEASE))
    assert await lookup(db, LEASE) == {
        "id": LEASE, "path": "db/creds/web", "renewable": True, "ttl": 3000, "last_renewal": None,
        "issue_time": "2025-06-15T14:56:40Z", "expire_time": "2025-06-15T15:56:40Z",
    }  # fmt: skip
    assert (await db.call("list", "sys/leases/lookup/db/creds/web")).data == {"keys": ["l" * 24]}
    response = await db.call("update", "sys/leases/renew", {"lease_id": LEASE, "increment": 7200})
    assert (response.lease_id, response.lease_duration) == (LEASE, 7200)
    db.clock.advance(7199)
    await db.reap()
    assert users == {"ann"}


async def test_credentials_are_revoked_with_the_lease(db, users):
    await adopt(db, lease(LEASE))
    await db.call("update", "sys/leases/revoke", {"lease_id": LEASE})
    assert not users
    assert not await alive(db, LEASE)


async def test_a_lease_expires_on_time_after_a_restart(db, users):
    await adopt(db, lease(LEASE))
    await db.seal()
    await db.unseal()
    db.clock.advance(2999)
    await db.reap()
    assert await alive(db, LEASE)
    db.clock.advance(1)
    await db.reap()
    assert not await alive(db, LEASE)


async def test_a_lease_is_revoked_with_its_token(db, users):
    await adopt(db, token(ID) | lease(LEASE, ID))
    await db.call("update", "auth/token/revoke", {"token": ID})
    await db.reap()
    assert not users


async def test_a_lease_is_revoked_immediately_if_its_token_is_missing(db, users):
    await adopt(db, lease(LEASE, ID))
    await db.reap()
    assert not users


async def test_a_lease_of_a_batch_token_does_not_outlive_it(db, users):
    await adopt(db, token(ID) | lease(LEASE, batch(f3=ID), token_type=2))
    response = await db.call("update", "sys/leases/renew", {"lease_id": LEASE, "increment": 7200})
    assert response.lease_duration == 3000
    await db.call("update", "auth/token/revoke", {"token": ID})
    await db.reap()
    assert not users


async def test_an_irrevocable_lease_stays_listed(db, users):
    await adopt(db, lease(LEASE, revokeErr="the database is down"))
    listed = (await db.call("read", "sys/leases", {"type": "irrevocable"})).data["leases"]
    assert [(entry["lease_id"], entry["error"]) for entry in listed] == [(LEASE, "the database is down")]
    await db.reap()
    assert users == {"ann"}
    db.clock.advance(86_400)
    await db.reap()
    assert not users


async def test_leases_without_an_engine_are_reported(db):
    report = await adopt(db, lease("nomad/creds/ops/" + "l" * 24) | lease("nomad/creds/ops/" + "m" * 24))
    assert [(skipped.path, skipped.reason) for skipped in report.warnings] == [
        ("nomad/creds/ops",
         "the credentials of its 2 leases cannot be revoked without the mount; they will be listed as irrevocable"),
    ]  # fmt: skip


async def test_a_secret_that_needs_no_revocation_just_expires(db):
    secret = {"lease": 0, "max_ttl": 0, "renewable": False, "internal_data": {"secret_type": "other"}}
    await adopt(db, lease(LEASE, secret=secret))
    with pytest.raises(InvalidRequest, match="lease is not renewable"):
        await db.call("update", "sys/leases/renew", {"lease_id": LEASE})
    db.clock.advance(3600)
    await db.reap()
    assert not await alive(db, LEASE)
