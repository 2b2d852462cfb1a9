"""Lease revocation: with the owning token, on request, and after failures."""

import asyncio
from dataclasses import replace

import pytest
from caveau.common.errors import (
    InvalidRequest,
    NotFound,
    StoreError,
)
from caveau.server.access.expiry import expiry
from caveau.server.access.expiry.lease_index import escape
from caveau.server.access.leases import revocations
from caveau.server.access.leases.lease import MAX_REVOKE_ATTEMPTS, retry_delay
from caveau.server.mounts.mounts import MountEntry
from caveau.storage.inmem import InmemStore
from caveau.tests.server.harness import enable
from caveau.tests.server.leasing import CodesEngine, alive, issue_lease, lookup, mount, serve
from caveau.tests.support.problems import appears, clears


@pytest.fixture
async def codes(db):
    """The engine at ``codes/``, whose secrets exist only in storage."""
    db.core.core_engines["codes"] = CodesEngine
    return (await enable(db.tenant, MountEntry.new("codes/", "codes"))).engine


# Tokens


async def test_leases_are_revoked_with_their_token(db):
    token = await db.token(["all"], ttl="10m")
    other = await issue_lease(db)
    owned = [await issue_lease(db, token=token) for _ in range(3)]
    child = await db.token(["all"], by=token)
    owned.append(await issue_lease(db, token=child))
    await db.call("update", "auth/token/revoke", {"token": token})
    await db.reap()
    assert db.users.present == {"u1"}
    assert await alive(db, other)
    assert not any([await alive(db, id_) for id_ in owned])


async def test_leases_are_revoked_when_their_token_expires(db):
    token = await db.token(["all"], ttl="10m")
    await issue_lease(db, token=token)
    db.clock.advance(601)
    await db.reap()
    await db.reap()
    assert db.users.present == set()


async def test_a_token_with_many_leases_is_revoked_immediately_and_its_leases_later(db):
    token = await db.token(["all"])
    for _ in range(600):
        await issue_lease(db, token=token)
    await db.call("update", "auth/token/revoke", {"token": token})
    assert not await db.alive(token)
    await db.reap()
    assert db.users.present == set()
    assert not await db.keys_stored("namespaces/root/sys/lease/token/")


async def test_a_lease_of_a_batch_token_does_not_outlive_it(db):
    token = await db.token(["all"], type="batch", ttl="100s")
    response = await db.call("read", "db/creds/web", token=token)
    assert response.lease_duration == 100
    db.clock.advance(40)
    renewed = await db.call("update", "sys/leases/renew", {"lease_id": response.lease_id, "increment": 500})
    assert renewed.lease_duration == 60


async def test_a_lease_of_a_batch_token_is_revoked_with_the_parent_token(db):
    parent = await db.token(["all"])
    batch = await db.token(["all"], by=parent, type="batch")
    await issue_lease(db, token=batch)
    await db.call("update", "auth/token/revoke", {"token": parent})
    await db.reap()
    assert db.users.present == set()


async def test_a_token_is_a_lease_too(db):
    token = await db.token(["default"], ttl="1h")
    (name,) = (await db.call("list", "sys/leases/lookup/auth/token/create")).data["keys"]
    details = await lookup(db, f"auth/token/create/{name}")
    assert (details["path"], details["ttl"], details["renewable"]) == ("auth/token/create", 3600, True)
    with pytest.raises(InvalidRequest, match="tokens cannot be renewed through this endpoint"):
        await db.call("update", "sys/leases/renew", {"lease_id": details["id"]})
    await db.call("update", "sys/leases/revoke", {"lease_id": details["id"]})
    assert not await db.alive(token)
    with pytest.raises(NotFound):
        await db.call("list", "sys/leases/lookup/auth/token/create")


async def test_revoking_the_prefix_of_a_login_path_revokes_its_tokens(db):
    tokens = [await db.token(["default"]) for _ in range(3)]
    await db.call("update", "sys/leases/revoke-prefix/auth/token/create")
    assert [await db.alive(token) for token in tokens] == [False] * 3
    assert await db.alive(db.root)


# Revocation


async def test_revocation_removes_the_secret_and_the_lease(db):
    for path, data in (("sys/leases/revoke", True), ("sys/revoke", True), ("sys/leases/revoke/", False)):
        id_ = await issue_lease(db)
        await db.call("update", path if data else path + id_, {"lease_id": id_} if data else {})
        assert not await alive(db, id_)
        assert db.users.present == set()
    assert await db.call("update", "sys/leases/revoke", {"lease_id": "no/such/lease"})


async def test_a_failed_revocation_is_reported_and_keeps_the_lease(db):
    id_ = await issue_lease(db)
    db.users.broken = "connection refused"
    with pytest.raises(InvalidRequest, match="failed to revoke entry: connection refused"):
        await db.call("update", "sys/leases/revoke", {"lease_id": id_})
    assert (await lookup(db, id_))["ttl"] == 0


@pytest.mark.parametrize("path", ["sys/leases/revoke/{}", "sys/leases/revoke-prefix/db"])
async def test_after_a_failed_revocation_the_lease_is_retried_and_cannot_be_renewed(db, path):
    id_ = await issue_lease(db)
    db.users.broken = "connection refused"
    for _ in range(MAX_REVOKE_ATTEMPTS + 1):  # which must not use up the retries
        with pytest.raises(InvalidRequest, match="connection refused"):
            await db.call("update", path.format(id_))
    with pytest.raises(InvalidRequest, match="lease expired"):
        await db.call("update", "sys/leases/renew", {"lease_id": id_})
    await appears(db.core, "revocation", id_)
    db.users.broken = ""
    db.clock.advance(60)
    await db.reap()
    assert db.users.present == set()


async def test_revocation_in_the_background(db):
    id_ = await issue_lease(db)
    response = await db.call("update", "sys/leases/revoke", {"lease_id": id_, "sync": False})
    assert response.status == 202
    assert (await lookup(db, id_))["ttl"] == 0
    await db.reap()
    assert db.users.present == set()


async def test_revocation_of_all_under_a_prefix(db):
    for path in ("db/creds/a", "db/creds/a", "db/creds/b", "db/creds/ab"):
        await issue_lease(db, path)
    await db.call("update", "sys/leases/revoke-prefix/db/creds/a")
    assert db.users.present == {"u3", "u4"}
    await db.call("update", "sys/leases/revoke-prefix/db/cre")
    assert db.users.present == {"u3", "u4"}
    response = await db.call("update", "sys/revoke-prefix/db", {"sync": False})
    db.clock.advance(0.01)
    await issue_lease(db)
    await db.reap()
    assert response.status == 202
    assert db.users.present == {"u5"}  # Issued after the revocation request.


async def test_force_deletes_leases_that_cannot_be_revoked(db):
    for _ in range(3):
        await issue_lease(db)
    db.users.broken = "gone for good"
    with pytest.raises(InvalidRequest, match=r'failed to revoke "db/creds/web/\w+" \(3 / 3\): .*gone for good'):
        await db.call("update", "sys/leases/revoke-prefix/db")
    await db.call("update", "sys/leases/revoke-force/db")
    with pytest.raises(NotFound):
        await db.call("list", "sys/leases/lookup/db")


async def test_disabling_an_engine_revokes_its_leases(db):
    await issue_lease(db)
    db.users.broken = "connection refused"
    with pytest.raises(InvalidRequest, match="connection refused"):
        await db.call("delete", "sys/mounts/db")
    db.users.broken = ""
    await db.call("delete", "sys/mounts/db")
    assert db.users.present == set()
    assert db.tenant.leases.index.count("db/") == 0


async def test_an_unreachable_database_is_not_called_for_every_lease(db):
    """Each attempt may take a minute."""
    for _ in range(50):
        await issue_lease(db)
    db.users.broken = "no answer"
    for path, data in (("sys/mounts/db", None), ("sys/remount", {"from": "db", "to": "db2"})):
        db.users.users.clear()
        with pytest.raises(InvalidRequest, match="no answer"):
            await db.call("update" if data else "delete", path, data)
        assert len(db.users.users) < 10
    await db.call("update", "sys/leases/revoke-force/db")
    await db.call("delete", "sys/mounts/db")


async def test_an_interrupted_disable_revokes_the_leases_after_unseal(db):
    """The leases were issued while the engine was being disabled, just before the server was killed."""
    await issue_lease(db)
    tenant, entry = db.tenant, db.tenant.router.get("db/").entry

    async def disable(txn):
        txn.put(tenant.namespace.prefix + entry.key, replace(entry, tainted=True).dump())

    await tenant.store.run(disable)
    db.core.core_engines["users"] = lambda context: db.users
    await db.seal()
    await db.unseal()
    await asyncio.gather(*db.tenant.running_tasks("purge db/"))
    assert db.users.present == set()
    assert await db.tenant.mounts.find_conflict(db.tenant.store, "db/") is None


async def test_a_remount_revokes_the_leases(db):
    await issue_lease(db)
    await db.call("update", "sys/remount", {"from": "db", "to": "db2"})
    assert db.users.present == set()


async def test_a_request_that_began_before_its_engine_was_disabled_leaves_nothing(db):
    disabling = []

    async def disable():
        disabling.append(asyncio.create_task(db.call("delete", "sys/mounts/db")))
        while db.tenant.router.get("db/"):  # noqa: ASYNC110
            await asyncio.sleep(0)

    db.users.mid_request_hook = disable
    await issue_lease(db, "db/clash/web")
    await disabling[0]
    assert (db.users.present, db.users.users) == (set(), {"u1": 1})


async def test_a_request_that_began_before_its_engine_was_moved_has_a_valid_lease(db):
    db.users.mid_request_hook = lambda: db.call("update", "sys/remount", {"from": "db", "to": "db2"})
    id_ = await issue_lease(db, "db/clash/web")
    assert id_.startswith("db2/clash/web/")
    moved = db.tenant.router.get("db2/").engine
    await db.call("update", "sys/leases/revoke", {"lease_id": id_})
    assert moved.users == {"u1": 1}


async def test_leases_issued_during_a_remount_are_revoked(db):
    await issue_lease(db)
    drop = db.users.drop

    async def give_another(req, lease):
        db.users.drop = drop
        await issue_lease(db, "db/creds/a")
        await drop(req, lease)

    db.users.drop = give_another
    await db.call("update", "sys/remount", {"from": "db", "to": "db2"})
    db.clock.advance(0.01)
    await db.reap()
    moved = db.tenant.router.get("db2/").engine
    assert db.users.users | moved.users == {"u1": 1, "u2": 1}


# Failures


async def make_irrevocable(db, count=1):
    """Issue leases, exhaust their revocation attempts, and return their IDs."""
    await db.tenant.leases.index.count_all()
    ids = [await issue_lease(db, ttl=60) for _ in range(count)]
    db.users.broken = "no route to host"
    db.clock.advance(60)
    for _ in range(MAX_REVOKE_ATTEMPTS):
        await db.reap()
        db.clock.advance(10_000)
    return ids


async def test_failed_revocations_are_retried_with_backoff(db):
    id_ = await issue_lease(db, ttl=60)
    db.users.broken = "no route to host"
    db.clock.advance(60)
    waits, waited = [], 0
    while db.users.users.get("u1", 0) < MAX_REVOKE_ATTEMPTS:
        before = db.users.users.get("u1", 0)
        await db.reap()
        if db.users.users["u1"] > before:
            waits.append(waited)
            waited = 0
        db.clock.advance(1)
        waited += 1
    assert waits == [0, 10, 20, 40, 80, 160]
    details = await lookup(db, id_)
    assert (details["ttl"], details["renewable"]) == (0, False)
    assert "no route to host" in details["revoke_error"]
    for day in (1, 2):
        db.clock.advance(86_000)
        await db.reap()
        assert db.users.users["u1"] == MAX_REVOKE_ATTEMPTS + day - 1
        db.clock.advance(400)
        await db.reap()
        assert db.users.users["u1"] == MAX_REVOKE_ATTEMPTS + day
    db.users.broken = ""
    db.clock.advance(86_400)
    await db.reap()
    assert not await alive(db, id_)
    assert (await db.call("read", "sys/leases", {"type": "irrevocable"})).data["lease_count"] == 0


def test_retry_delays_have_jitter():
    assert [retry_delay(1, luck) for luck in (0.0, 0.5, 1.0)] == [7.5, 10.0, 12.5]


async def test_irrevocable_leases_are_listed_and_counted(db):
    ids = await make_irrevocable(db, 3)
    accessor = db.tenant.router.get("db/").entry.accessor
    listed = (await db.call("read", "sys/leases", {"type": "irrevocable"})).data
    assert listed["lease_count"] == 3
    assert sorted(lease["lease_id"] for lease in listed["leases"]) == sorted(ids)
    assert {lease["mount_id"] for lease in listed["leases"]} == {accessor}
    assert "no route to host" in listed["leases"][0]["error"]
    some = await db.call("read", "sys/leases", {"type": "irrevocable", "limit": "2"})
    assert (some.data["lease_count"], bool(some.warnings)) == (2, True)
    counted = (await db.call("read", "sys/leases/count", {"type": "irrevocable"})).data
    assert counted == {"lease_count": 3, "counts": {accessor: 3}}
    assert db.tenant.namespaces.leases.irrevocable == 3
    with pytest.raises(NotFound):
        await db.call("read", "sys/leases", {"type": "other"})
    with pytest.raises(InvalidRequest, match="limit must be 'none' or a positive integer"):
        await db.call("read", "sys/leases", {"type": "irrevocable", "limit": "-1"})


async def test_an_irrevocable_lease_can_be_revoked_once_its_engine_recovers(db):
    first, second, third = await make_irrevocable(db, 3)
    await appears(db.core, "revocation", first)
    await appears(db.core, "irrevocable_leases")
    db.users.broken = ""
    await db.call("update", "sys/leases/revoke", {"lease_id": first})
    await db.call("update", "sys/leases/revoke", {"lease_id": second, "sync": False})
    await db.reap()
    assert not await alive(db, second)
    db.users.broken = "again"
    await db.call("update", f"sys/leases/revoke-force/{third}")
    assert (await db.call("read", "sys/leases", {"type": "irrevocable"})).data["lease_count"] == 0
    assert db.tenant.namespaces.leases.irrevocable == 0
    assert db.tenant.namespaces.leases.total == 0
    await clears(db.core, "revocation")
    await clears(db.core, "irrevocable_leases")
    assert not await db.keys_stored("namespaces/root/sys/lease/i")


async def test_an_engine_that_hangs_does_not_delay_others(db):
    other = await mount(db, "db2/")
    for _ in range(40):
        await issue_lease(db, ttl=10)
    for _ in range(40):
        await issue_lease(db, "db2/creds/x", ttl=20)
    gate = asyncio.Event()

    async def hang(req, lease):
        await gate.wait()

    db.users.drop = hang
    db.clock.advance(30)
    await db.tenant.expiry.reap(db.clock.time(), wait=False)
    for _ in range(200):
        if not other.present:
            break
        await asyncio.sleep(0)
    assert other.present == set()
    assert len(db.users.present) == 40
    gate.set()
    await db.reap()


async def test_an_engine_that_hangs_does_not_delay_others_even_with_many_leases(db, monkeypatch):
    for name, number in (("_MAX_SKIPPED_ENTRIES", 16), ("_PAGE_SIZE", 8), ("_SLOW_SECONDS", 0)):
        monkeypatch.setattr(expiry, name, number)
    other = await mount(db, "db2/")
    for _ in range(60):
        await issue_lease(db, ttl=10)
    await issue_lease(db, "db2/creds/x", ttl=20)
    gate = asyncio.Event()

    async def hang(req, lease):
        await gate.wait()

    db.users.drop = hang
    db.clock.advance(30)
    for _ in range(10):
        await db.tenant.expiry.reap(db.clock.time(), wait=False)
        await asyncio.sleep(0)
    assert other.present == set()
    gate.set()
    await db.reap()


async def test_memory_does_not_grow_with_queued_revocations(db, monkeypatch):
    monkeypatch.setattr(revocations, "_MAX_TRACKED_EARLY_REVOCATIONS", 3)
    events = []
    monkeypatch.setattr(db.tenant.leases, "changed", lambda operation, id_: events.append((operation, id_)))
    ids = [await issue_lease(db) for _ in range(5)]
    for id_ in ids:
        await db.tenant.revocations.revoke_later(id_)
    assert len(db.tenant.revocations._revoked_early) == 3
    await db.reap()
    assert {id_ for operation, id_ in events if operation == "revoke"} == set(ids[2:])
    assert not db.tenant.revocations._revoked_early


async def code(db):
    return (await db.call("update", "codes/code/x")).lease_id


async def codes_left(db):
    return await db.tenant.storage(db.tenant.store, "codes/").list("code/")


async def test_storage_only_leases_expire_even_if_one_revocation_fails(db, codes):
    ids = [await code(db) for _ in range(5)]
    codes.broken = "3"
    db.clock.advance(61)
    await db.reap()
    assert await codes_left(db) == ["3"]
    assert (await db.tenant.leases.get(db.tenant.store, ids[2])).failures == 1
    codes.broken = ""
    db.clock.advance(15)
    await db.reap()
    assert await codes_left(db) == []
    assert not await db.keys_stored("namespaces/root/sys/lease/")
    assert not await db.keys_stored("namespaces/root/sys/expire/")


async def test_a_renewed_storage_only_lease_ignores_its_old_expiry(db, codes):
    id_ = await code(db)
    await db.call("update", "sys/leases/renew", {"lease_id": id_, "increment": 3600})

    async def stale(txn):
        db.tenant.expiry.add(txn, db.clock.time() + 1, "lease", escape(id_))

    await db.tenant.store.run(stale)
    db.clock.advance(61)
    await db.reap()
    assert await codes_left(db) == ["1"]
    assert await alive(db, id_)


async def test_interrupted_revocations_resume_after_the_next_unseal(db):
    token = await db.token(["all"])
    for _ in range(30):
        await issue_lease(db, token=token)
    reached = asyncio.Event()

    async def hang(req, lease):
        if int(lease.internal["user"][1:]) % 2:
            db.users.present.discard(lease.internal["user"])
        else:
            reached.set()
            await asyncio.Event().wait()

    users = db.users
    users.drop = hang
    await db.call("update", "auth/token/revoke", {"token": token})
    work = asyncio.create_task(db.reap())
    await reached.wait()
    await db.seal()  # Revocations in progress are not persisted.
    work.cancel()
    await db.unseal()
    new_engine = db.tenant.router.get("db/").engine
    await db.reap()
    assert set(new_engine.users) >= {f"u{n}" for n in range(2, 31, 2)}
    assert not await db.keys_stored("namespaces/root/sys/lease/token/")
    with pytest.raises(NotFound):
        await db.call("list", "sys/leases/lookup/db")


async def test_a_failing_store_does_not_count_as_a_failed_revocation():
    class Failing(InmemStore):
        broken = False

        def commit(self, batch):
            if self.broken:
                done = asyncio.get_running_loop().create_future()
                done.set_exception(StoreError("the disk is full"))
                return done
            return super().commit(batch)

    server, users = await serve(Failing())
    id_ = (await server.call("read", "db/creds/web", {"ttl": 60})).lease_id
    server.clock.advance(61)
    server.store.broken = True
    with pytest.raises(StoreError):
        await server.reap()
    server.store.broken = False
    entry = await server.tenant.leases.get(server.tenant.store, id_)
    assert entry.failures == 0
    await server.reap()
    assert users.present == set()
    await server.core.stop()


async def test_tidy_revokes_what_has_outlived_its_token(db):
    token = await db.token(["all"])
    id_ = await issue_lease(db, token=token)
    key = db.tenant.tokens.hash(token)

    async def lose(txn):
        txn.delete(f"namespaces/root/sys/token/id/{key}")

    await db.tenant.store.run(lose)
    first, second = await asyncio.gather(*(db.call("update", "sys/leases/tidy") for _ in range(2)))
    assert (first.status, second.warnings) == (202, ["Tidy operation already in progress."])
    await asyncio.gather(*db.tenant.running_tasks("tidy leases"))
    await db.reap()
    assert not await alive(db, id_)
    with pytest.raises(NotFound):
        await db.call("list", "sys/leases/lookup/auth")


# Namespaces


@pytest.fixture
async def below(db):
    """A second instance of the engine, mounted at ``db/`` in the namespace ``n1/``."""
    namespaces = db.tenant.namespaces
    namespace = await db.tenant.store.run(lambda txn: namespaces.create(txn, db.tenant, "n1", {}, "some-uuid"))
    users = await mount(db, tenant=await namespaces.tenant(namespace))
    users.namespace = namespace
    return users


async def test_revoking_a_token_revokes_its_leases_in_a_child_namespace(db, below):
    token = await db.token(["root"])
    response = await db.call("read", "db/creds/web", {}, token, namespace="n1/")
    assert response.lease_id.startswith("db/creds/web/")
    assert below.present == {"u1"}
    await db.call("update", "auth/token/revoke", {"token": token})
    await db.reap()
    assert below.present == set()
    with pytest.raises(NotFound):
        await db.call("list", "sys/leases/lookup/db", namespace="n1/")


async def test_deleting_a_namespace_revokes_its_leases(db, below):
    await db.call("read", "db/creds/web", {}, namespace="n1/")
    namespaces = db.tenant.namespaces
    await db.tenant.store.run(lambda txn: namespaces.delete(txn, below.namespace))
    await asyncio.gather(*namespaces._deletions)
    assert below.present == set()


async def test_a_server_sealed_while_it_deletes_a_namespace_shuts_down_its_engines(db, below):
    begun, closed = asyncio.Event(), asyncio.Event()

    async def hang(req, lease):
        begun.set()
        await asyncio.Event().wait()

    async def cleanup():
        closed.set()

    below.drop, below.cleanup = hang, cleanup
    await db.call("read", "db/creds/web", {}, namespace="n1/")
    await db.call("delete", "sys/namespaces/n1")
    await begun.wait()
    await db.seal()
    assert closed.is_set()


async def test_irrevocable_leases_can_be_listed_without_a_limit(server):
    response = await server.call("read", "sys/leases", {"type": "irrevocable", "limit": "none"})
    assert response.data["lease_count"] == 0
