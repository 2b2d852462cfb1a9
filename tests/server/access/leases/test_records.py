"""The stored records of a lease and the calls to its engine, from issuance to revocation."""

import asyncio
from dataclasses import replace
from time import perf_counter

import pytest
from caveau.common.errors import Conflict, InvalidRequest, Sealed, StoreError, Unavailable
from caveau.framework import Lease, Response
from caveau.server.access.expiry.expiry import Lane
from caveau.server.access.expiry.expiry_index import DueEntry
from caveau.server.access.expiry.lease_index import escape
from caveau.server.access.leases import revocations
from caveau.server.access.leases.lease import DAY_SECONDS, MAX_REVOKE_ATTEMPTS, LeaseEntry
from caveau.server.access.leases.revocations import RevocationFailed
from caveau.server.access.requests.request import LogicalRequest
from caveau.server.access.tokens.entry import TokenEntry, lease_id
from caveau.server.access.tokens.lease_parents import own_lease_parent
from caveau.server.mounts.mounts import MountEntry
from caveau.tests.server.harness import enable
from caveau.tests.server.leasing import CodesEngine, issue_lease, mount

PREFIX = "namespaces/root/sys/"
BATCH_LOGIN = TokenEntry(type="batch", path="auth/a/login", entity_id="ann", expire_time=2e9)


@pytest.fixture
def events(db):
    """The emitted lease events, as pairs of operation and lease ID."""
    emitted = []
    db.tenant.leases.changed = lambda operation, id_: emitted.append((operation, id_))
    return emitted


async def record(db, id_):
    return await db.tenant.leases.get(db.tenant.store, id_)


async def add(db, id_="db/creds/web/a", kind="user", **fields):
    """Store a lease that expires in one minute."""
    now = db.clock.time()
    entry = replace(LeaseEntry(id_, kind, now, now + 60, now + 60, internal={"user": id_}), **fields)

    async def store(txn):
        db.tenant.leases.add(txn, entry)

    await db.tenant.store.run(store)
    return entry


async def keys(db):
    """Return the keys that belong to leases of secrets."""
    stored = [*await db.keys_stored(PREFIX + "lease/"), *await db.keys_stored(PREFIX + "expire/")]
    return {key.removeprefix(PREFIX) for key in stored if ".token." not in key and "/id/auth/" not in key}


def expiry_key(when, id_, kind="lease"):
    return f"expire/{int(when * 1000):012x}.{kind}.{escape(id_)}"


async def token(db, **parameters):
    text = await db.token(["all"], **parameters)
    return text, await db.tenant.tokens.lookup(db.tenant.store, text)


async def delete(db, key):
    await db.tenant.store.remove(key)


def inject_conflict(db, monkeypatch, method, times=1):
    """Make the first calls of an engine method conflict with another commit, and return the list that records its
    requests.
    """
    requests, original = [], getattr(db.users, method)

    async def call(request, *arguments):
        requests.append(request)
        await request.storage.get("contested")
        request.storage.put("contested", b"mine")
        if len(requests) <= times:
            key = db.tenant.router.match_lease("db/x")[0].prefix + "contested"

            async def write(txn):
                txn.put(key, b"other %d" % len(requests))

            await db.tenant.store.run(write)
        return await original(request, *arguments)

    monkeypatch.setattr(db.users, method, call)
    return requests


# Issuing and renewing


async def test_the_stored_form_of_a_lease(db):
    text, owner = await token(db)
    id_, now = await issue_lease(db, token=text, ttl=100, max_ttl=200, renewable=False), db.clock.time()
    assert await record(db, id_) == LeaseEntry(
        id_, "user", now, now + 100, now + 100, 100, 200, False, {"user": "u1"}, owner.key
    )
    assert await keys(db) == {
        f"lease/id/{id_}",
        f"lease/token/{owner.key}/root.{escape(id_)}",
        expiry_key(now + 100, id_),
    }
    assert await db.tenant.store.get(f"{PREFIX}lease/token/{owner.key}/root.{escape(id_)}") == b""
    await db.tenant.revocations.revoke(id_)
    assert await keys(db) == set()


@pytest.mark.parametrize(("path", "start"), [("creds/X", "db/creds/X/"), ("creds/", "db/creds/"), ("", "db/")])
async def test_the_id_of_a_lease_is_its_path_and_a_random_name(db, path, start):
    lease = Lease("user")
    db.tenant.leases.assign_id(db.tenant.router.match_lease("db/x")[0], path, lease)
    assert lease.id[:-24] == start


@pytest.mark.parametrize(
    ("owner", "stored_token", "bound"),
    [
        (None, "", 0.0),
        (TokenEntry(key="own", parent="parent", expire_time=2e9), "own", 0.0),
        (TokenEntry(type="batch", parent="parent", expire_time=2e9), "parent", 2e9),
        (BATCH_LOGIN, own_lease_parent(BATCH_LOGIN).key, 2e9),
    ],
    ids=["no token", "service", "batch", "batch login"],
)
async def test_the_token_to_which_a_lease_is_bound(db, owner, stored_token, bound):
    db_mount, lease = db.tenant.router.match_lease("db/x")[0], Lease("user", id="db/a")
    await db.tenant.store.run(lambda txn: db.tenant.leases.issue(txn, db_mount, lease, owner))
    entry = await record(db, "db/a")
    assert (entry.token, entry.bound, entry.expire_time) == (stored_token, bound, db.clock.time() + 3600)


async def test_a_renewal_stores_what_the_engine_returns(db, events, monkeypatch):
    entry, calls = await add(db), []

    async def renew(request, lease, increment):
        calls.append((request.op, request.path, request.id, request.mount_point, lease, increment))
        return replace(lease, ttl=7, max_ttl=900, renewable=False, internal={"new": 1})

    monkeypatch.setattr(db.users, "renew", renew)
    db.clock.advance(10)
    now = db.clock.time()
    renewed, life = await db.tenant.leases.renew(entry.id, 1)
    assert calls == [("renew", "creds/web", entry.id, "db/", entry.to_lease(), 1)]
    changes = {"ttl": 7, "max_ttl": 900, "renewable": False, "internal": {"new": 1}, "last_renewal": now}
    assert renewed == replace(entry, expire_time=now + 1, due=now + 1, **changes) == await record(db, entry.id)
    assert (life.ttl, events) == (1, [("renew", entry.id)])
    assert await keys(db) == {f"lease/id/{entry.id}", expiry_key(now + 1, entry.id)}


async def test_a_renewal_returns_the_data_and_warnings_of_the_engine(db, monkeypatch):
    async def renew(request, lease, increment):
        return replace(lease, renewal_response=Response(data={"a": 1}, warnings=["careful"]))

    entry = await add(db)
    monkeypatch.setattr(db.users, "renew", renew)
    _, renewal = await db.tenant.leases.renew(entry.id, 1)
    assert (renewal.data, renewal.warnings) == ({"a": 1}, ["careful"])


async def test_the_reasons_for_which_a_renewal_is_rejected(db):
    now = db.clock.time()
    reasons = {
        "db/missing": "lease not found",
        (await add(db, "db/a", error="x")).id: "lease is expired and has failed previous revocation attempts",
        (await add(db, "db/b", expire_time=now)).id: "lease expired",
        (await add(db, "db/c", renewable=False)).id: "lease is not renewable",
        (await add(db, "db/d", bound=now + 0.5)).id: "past the max TTL, cannot renew",
        (await add(db, "gone/creds/e")).id: "no engine is mounted at gone/creds",
        lease_id((await token(db))[1]): "tokens cannot be renewed through this endpoint",
        lease_id((await token(db, renewable=False))[1]): "lease is not renewable",
    }
    for id_, reason in reasons.items():
        with pytest.raises(InvalidRequest, match=f"^{reason}$"):
            await db.tenant.leases.renew(id_, 0)


async def test_the_description_includes_the_revocation_error_and_the_login_browser(db):
    leases, now = db.tenant.leases, db.clock.time()
    plain = await leases.describe(db.tenant.store, (await add(db)).id)
    assert (plain["id"], plain["path"], plain["ttl"], plain["renewable"]) == (
        "db/creds/web/a",
        "db/creds/web",
        60,
        True,
    )
    failed = await leases.describe(db.tenant.store, (await add(db, "db/b", error="why", last_renewal=now)).id)
    assert {name: failed[name] for name in failed.keys() - plain} == {"revoke_error": "why"}
    assert failed["last_renewal"] == failed["issue_time"]
    entry = TokenEntry("", (), "auth/token/create", now, extensions={"browser?": "Firefox"})
    entry, _ = await db.tenant.store.run(lambda txn: db.tenant.tokens.create(txn, entry))
    login = await leases.describe(db.tenant.store, lease_id(entry))
    assert (login["browser"], login["issue_time"]) == ("Firefox", plain["issue_time"])
    assert await leases.describe(db.tenant.store, "db/missing") is None


async def test_leases_are_counted_by_mount_even_if_it_is_gone(db):
    leases = db.tenant.leases
    await leases.index.count_all()
    await db.call("update", "sys/auth/a/b", {"type": "userpass"})
    entry = await add(db, "auth/a/b/login/x")
    assert leases.mount_accessor(entry.id).startswith("auth_userpass_")
    assert leases.mount_accessor("gone/a/x") == "mount-accessor-not-found"
    await add(db, "auth/c/x")
    db.tenant.router.remove("auth/a/b/")
    await add(db, "auth/a/b/login/y")
    await add(db, "gone/a/x")
    assert leases.index.counts == {"auth/a/b/": 2, "auth/": 1, "gone/": 1}


async def test_a_new_quota_counts_the_stored_logins_of_its_role(db):
    entry = TokenEntry("", (), "auth/token/create", db.clock.time(), login_role="web")
    await db.tenant.store.run(lambda txn: db.tenant.tokens.create(txn, entry))
    await add(db, "auth/token/x")
    assert await db.tenant.leases.index.watch("quota", "auth/token/", "", "web") == 1
    assert await db.tenant.leases.index.role_of("auth/token/x") == ""


async def test_an_irrevocable_lease_is_listed_until_it_is_tried_again(db):
    first, second = [await add(db, id_, error="why", failures=6, due=0.0) for id_ in ("db/a", "db/b")]
    assert await db.tenant.leases.list_irrevocable() == [first, second]
    assert await db.tenant.leases.list_irrevocable(1) == [first]
    db.tenant.namespaces.expiry_index.wakeup.clear()
    await db.tenant.revocations.revoke_later(first.id)
    now = db.clock.time()
    assert await record(db, first.id) == replace(first, error="", failures=0, due=now, expire_time=now, is_revoked=True)
    assert await db.tenant.leases.list_irrevocable() == [second]
    assert db.tenant.namespaces.expiry_index.wakeup.is_set()


async def test_a_secret_whose_request_failed_is_due_immediately_unless_its_lease_was_stored(db):
    db_mount, now, stored = db.tenant.router.match_lease("db/x")[0], db.clock.time(), await add(db)
    db.tenant.namespaces.expiry_index.wakeup.clear()
    for id_ in (stored.id, "db/lost"):
        await db.tenant.leases.roll_back(db_mount, Lease("user", internal={"user": "a"}, id=id_))
    assert await record(db, stored.id) == stored
    assert await record(db, "db/lost") == LeaseEntry("db/lost", "user", now, now, now, 0, 0, False, {"user": "a"})
    assert db.tenant.namespaces.expiry_index.wakeup.is_set()


@pytest.mark.parametrize(
    ("method", "kind", "error"),
    [
        ("renew", "inner", None),
        ("revoke", "inner", None),
        ("renew", "user", Unavailable),
        ("revoke", "user", None),
    ],
)
async def test_only_an_external_renewal_is_not_retried_after_a_conflict(db, monkeypatch, method, kind, error):
    entry, requests = await add(db, kind=kind), inject_conflict(db, monkeypatch, method)
    call = db.tenant.leases.renew(entry.id, 0) if method == "renew" else db.tenant.revocations.revoke(entry.id)
    if error:
        with pytest.raises(error):
            await call
    else:
        await call
    assert [request.op for request in requests] == [method] * (1 if error else 2)


async def test_a_revocation_that_an_engine_makes_conflict_again_fails(db, monkeypatch):
    entry, requests = await add(db, kind="user"), inject_conflict(db, monkeypatch, "revoke", times=2)
    with pytest.raises(RevocationFailed, match=r"failed to revoke entry: ."):
        await db.tenant.revocations.revoke(entry.id)
    assert len(requests) == 2


# Revoking


@pytest.mark.parametrize("kind", ["user", "inner"])
async def test_events_distinguish_expiry_from_revocation(db, events, kind):
    revoked, queued, expired = [(await add(db, f"db/{name}", kind)).id for name in "abc"]
    start = perf_counter()
    await db.tenant.revocations.revoke(revoked)
    await db.tenant.revocations.revoke_later(queued)
    await db.reap()
    db.clock.advance(60)
    await db.tenant.revocations.revoke_later(expired)
    await db.reap()
    await add(db, queued, kind)
    db.clock.advance(60)
    await db.reap()
    assert events == [("revoke", revoked), ("revoke", queued), ("expire", expired), ("expire", queued)]
    timing = db.tenant.revocations._timing.current
    assert timing.count == 4
    assert 0 < timing.total < perf_counter() - start


async def test_only_the_latest_queued_revocations_are_tracked(db, events, monkeypatch):
    monkeypatch.setattr(revocations, "_MAX_TRACKED_EARLY_REVOCATIONS", 2)
    for name in "abc":
        await db.tenant.revocations.revoke_later((await add(db, f"db/{name}")).id)
    await db.reap()
    assert sorted(events) == [("expire", "db/a"), ("revoke", "db/b"), ("revoke", "db/c")]


@pytest.mark.parametrize("kind", ["user", "inner"])
@pytest.mark.parametrize(
    "error", [Sealed(), StoreError("disk"), Conflict("other")], ids=lambda error: type(error).__name__
)
async def test_force_does_not_delete_a_lease_because_the_server_itself_failed(db, monkeypatch, kind, error):
    async def fail(request, lease):
        raise error

    entry = await add(db, kind=kind)
    monkeypatch.setattr(db.users, "revoke", fail)
    conflict = RevocationFailed if kind == "user" else Unavailable
    with pytest.raises(conflict if isinstance(error, Conflict) else type(error)):
        await db.tenant.revocations.revoke(entry.id, force=True)
    assert await record(db, entry.id) == entry


async def test_only_an_external_revocation_has_a_timeout(db, monkeypatch):
    async def revoke(request, lease):
        for _ in range(3):
            await asyncio.sleep(0)

    monkeypatch.setattr(revocations, "EXTERNAL_TIMEOUT_SECONDS", 0)
    monkeypatch.setattr(db.users, "revoke", revoke)
    await db.tenant.revocations.revoke((await add(db, "db/a", "inner")).id)
    with pytest.raises(RevocationFailed, match="failed to revoke entry: no response within"):
        await db.tenant.revocations.revoke((await add(db, "db/b")).id)


async def test_failed_revocations_are_counted_and_eventually_retried_daily(db, caplog):
    entry = await add(db, failures=MAX_REVOKE_ATTEMPTS - 2)
    db.users.broken = "x" * 400
    db.clock.advance(61)
    await db.reap()
    assert await record(db, entry.id) == replace(entry, failures=MAX_REVOKE_ATTEMPTS - 1, due=db.clock.time() + 160)
    db.clock.advance(160)
    await db.reap()
    error = ("out of retries: failed to revoke entry: " + "x" * 400)[:300]
    assert await db.tenant.leases.list_irrevocable() == [
        replace(entry, failures=MAX_REVOKE_ATTEMPTS, due=db.clock.time() + DAY_SECONDS, error=error)
    ]
    assert [line.levelname for line in caplog.records if entry.id in line.message] == ["WARNING", "ERROR"]
    assert list(db.tenant.store.problems.of_kind("revocation")) == [entry.id]
    await db.tenant.revocations.revoke(entry.id, force=True)
    assert not db.tenant.store.problems.of_kind("revocation")


@pytest.mark.parametrize("later", [False, True])
async def test_revoking_the_lease_of_a_token_revokes_the_token(db, later):
    text, entry = await token(db)
    await (db.tenant.revocations.revoke_later if later else db.tenant.revocations.revoke)(lease_id(entry))
    assert not await db.alive(text)


async def test_revoking_the_lease_of_a_token_waits_for_its_descendants(db):
    _, parent = await token(db)

    async def create_children(txn):
        for _ in range(70):
            await db.tenant.tokens.create(txn, TokenEntry(parent=parent.key, path="auth/token/create"))

    await db.tenant.store.run(create_children)
    await db.tenant.revocations.revoke(lease_id(parent))
    assert not db.tenant.tokens.is_revoking


@pytest.mark.parametrize("later", [False, True])
@pytest.mark.parametrize(
    ("prefix", "left"), [("db/X", ["db/Xa/1"]), ("db/X/", ["db/Xa/1"]), ("db/X/1", ["db/X/2", "db/Xa/1"]), ("", [])]
)
async def test_a_prefix_is_a_whole_path_or_one_lease(db, later, prefix, left):
    for id_ in ("db/X/1", "db/X/2", "db/Xa/1"):
        await add(db, id_)
    db.tenant.namespaces.expiry_index.wakeup.clear()
    await (db.tenant.revocations.revoke_prefix_later if later else db.tenant.revocations.revoke_prefix)(prefix)
    assert db.tenant.namespaces.expiry_index.wakeup.is_set() is later
    await db.reap()
    assert await keys(db) == {key for id_ in left for key in (f"lease/id/{id_}", expiry_key(db.clock.time() + 60, id_))}


async def test_a_queued_prefix_spares_the_leases_that_are_issued_afterwards(db):
    old = await add(db, "db/old")
    await db.tenant.revocations.revoke_prefix_later("db")
    assert expiry_key(db.clock.time(), "db", "leases-under") in await keys(db)
    db.clock.advance(0.0015)
    new = await add(db, "db/new", issue_time=db.clock.time())
    await db.reap()
    assert (await record(db, old.id), await record(db, new.id)) == (None, new)


async def test_a_queued_prefix_includes_the_leases_from_before_the_clock_was_set_back(db):
    old = await add(db, "db/old", issue_time=db.clock.time())
    db.clock.step(-2)
    await db.tenant.revocations.revoke_prefix_later("db")
    await db.reap()
    assert await record(db, old.id) is None


async def test_a_prefix_includes_tokens_by_default(db):
    (text, _), secret = await token(db), await add(db, "db/" + "a" * 24)
    await db.tenant.revocations.revoke_prefix("", tokens=False)
    assert (await db.alive(text), await record(db, secret.id)) == (True, None)
    await db.tenant.revocations.revoke_prefix("")
    assert not await db.alive(text)


async def test_failures_under_a_prefix_are_counted(db, monkeypatch):
    monkeypatch.setattr(revocations, "_MAX_CONCURRENT_REVOCATIONS", 1)
    for id_, kind in [("db/a", "inner"), ("db/b", "user"), ("db/c", "user")]:
        await add(db, id_, kind)
    db.users.broken = "down"
    with pytest.raises(RevocationFailed, match=r'^failed to revoke "db/b" \(2 / 3\): failed to revoke entry: down$'):
        await db.tenant.revocations.revoke_prefix("db")
    with pytest.raises(RevocationFailed, match=r"\(1 / 1\)"):
        await db.tenant.revocations.revoke_prefix("db", persist=False)
    await db.tenant.revocations.revoke_prefix("db", force=True)
    assert await keys(db) == set()


@pytest.mark.parametrize(("count", "deleted"), [(2, True), (3, False)])
async def test_few_tokens_of_a_disabled_mount_are_deleted_before_the_response(db, monkeypatch, count, deleted):
    monkeypatch.setattr(revocations, "_MAX_SYNC_REVOCATIONS", 2)
    entry = TokenEntry(path="auth/X/login", creation_time=db.clock.time())
    for _ in range(count):
        await db.tenant.store.run(lambda txn: db.tenant.tokens.create(txn, entry))
    other, _ = await token(db)

    async def disable(txn):
        return db.tenant.revocations.revoke_mount_tokens(txn, "auth/X/")

    finish = await db.tenant.store.run(disable)
    assert await keys(db) == {expiry_key(db.clock.time(), "auth/X", "leases-under")}
    db.tenant.namespaces.expiry_index.wakeup.clear()
    assert await finish() is deleted
    assert db.tenant.tokens.is_revoking is db.tenant.namespaces.expiry_index.wakeup.is_set() is (not deleted)
    if not deleted:
        await db.reap()
    assert (await keys(db), await db.keys_stored(PREFIX + "lease/id/auth/X/")) == (set(), [])
    assert await db.alive(other)


async def test_the_leases_of_a_revoked_token_are_due_immediately(db, monkeypatch):
    monkeypatch.setattr(revocations, "PAGE_SIZE", 2)
    (_, owner), (_, without_leases) = await token(db), await token(db)
    for name in "abcdef":
        await add(db, f"db/{name}.x", token=owner.key)

    async def point_to_deleted_namespace(txn):
        txn.put(f"{PREFIX}lease/token/{owner.key}/Absent.db%2Fa", b"")

    await db.tenant.store.run(point_to_deleted_namespace)
    before, soon = await keys(db), db.tenant.namespaces.expiry_index.wakeup
    soon.clear()
    await db.tenant.revocations.revoke(lease_id(without_leases))
    assert (await keys(db), soon.is_set()) == (before, False)
    await db.tenant.revocations.revoke(lease_id(owner))
    expected = {expiry_key(db.clock.time(), owner.key, "leases-of"), f"lease/revoked-token/{owner.key}"}
    assert (await keys(db) - before, soon.is_set()) == (expected, True)
    await db.reap()
    assert await keys(db) == set()
    assert db.users.users == {f"db/{name}.x": 1 for name in "abcdef"}


async def test_an_outdated_entry_of_the_expiry_index_revokes_nothing(db):
    entry = await add(db)
    before = await keys(db)

    async def add_outdated(txn):
        for id_ in (entry.id, "db/missing"):
            db.tenant.expiry.add(txn, db.clock.time(), "lease", escape(id_))

    await db.tenant.store.run(add_outdated)
    await db.reap()
    assert await keys(db) == before


async def test_the_lease_of_a_missing_engine_is_kept_for_another_attempt(db):
    entry = await add(db, "gone/a")
    db.clock.advance(60)
    await db.reap()
    assert (await record(db, entry.id)).failures == 1


async def test_tidy_repairs_the_leases_of_missing_tokens(db):
    (_, valid), (_, lost) = await token(db), await token(db)
    kept = [await add(db, "db/a"), await add(db, "db/b", token=valid.key)]
    await add(db, "db/c", token=lost.key)
    await delete(db, db.tenant.tokens.storage_key(lost.key))
    assert await db.tenant.revocations.tidy() == 2
    assert await db.keys_stored(PREFIX + "lease/id/auth/") == [f"{PREFIX}lease/id/{lease_id(valid)}"]
    assert (await record(db, "db/c")).due == db.clock.time()
    assert [await record(db, entry.id) for entry in kept] == kept


async def test_the_mount_and_a_batch_token_limit_the_lifetime(db):
    assert db.tenant.leases.lifetime("db/", Lease("user")).ttl == 3600
    _, life = await db.tenant.leases.renew((await add(db)).id, 10**6)
    assert life.ttl == 36000
    batch, _ = await token(db, type="batch", ttl=100)
    assert (await db.call("read", "db/creds/web", token=batch)).lease_duration == 100
    with pytest.raises(InvalidRequest, match="token had one use left"):
        await issue_lease(db, token=(await token(db, num_uses=1))[0])


async def test_retry_jitter_is_random(server):
    draws = {server.tenant.revocations.jitter() for _ in range(3)}
    assert len(draws) == 3
    assert all(0 <= draw < 1 for draw in draws)


async def test_different_leases_are_revoked_concurrently(db, monkeypatch):
    both = asyncio.Barrier(2)
    monkeypatch.setattr(db.users, "revoke", lambda request, lease: both.wait())
    for id_ in ("db/a", "db/b"):
        await add(db, id_)
    await db.tenant.revocations.revoke_prefix("db")
    assert await keys(db) == set()


async def test_a_failure_of_the_store_stops_the_revocation_of_a_prefix(db, monkeypatch):
    async def fail(request, lease):
        raise StoreError("disk")

    await add(db)
    monkeypatch.setattr(db.users, "revoke", fail)
    with pytest.raises(StoreError, match="disk"):
        await db.tenant.revocations.revoke_prefix("db")


async def test_tokens_with_a_later_creation_time_than_the_clock_are_deleted_with_their_mount(db):
    async def disable(txn):
        return db.tenant.revocations.revoke_mount_tokens(txn, "auth/a/")

    await db.tenant.store.run(disable)
    entry = TokenEntry(path="auth/a/login", creation_time=db.clock.time())
    await db.tenant.store.run(lambda txn: db.tenant.tokens.create(txn, entry))
    assert await (await db.tenant.store.run(disable))()
    assert await db.keys_stored(PREFIX + "lease/id/auth/a/") == []


@pytest.fixture
async def codes(db):
    db.core.core_engines["codes"] = CodesEngine
    return (await enable(db.tenant, MountEntry.new("codes/", "codes"))).engine


@pytest.mark.usefixtures("codes")
async def test_only_storage_only_expirations_share_transactions(db):
    lanes = {
        ("token", "a"): Lane("token", shared=True),
        ("leases-of", "a"): Lane("leases-of", shared=False),
        ("lease", "codes/a"): Lane("codes/", shared=True),
        ("lease", "db/a"): Lane("db/", shared=False),
        ("lease", "gone/a"): Lane("lease", shared=False),
    }
    assert {key: db.tenant.expiry.lane(DueEntry("", key[0], escape(key[1]), 0.0)) for key in lanes} == lanes


async def test_storage_only_leases_expire_in_one_transaction(db, codes, monkeypatch):
    now, calls, commits, commit = db.clock.time(), [], [], db.store.commit
    later = [await add(db, "codes/later", "code"), await add(db, "codes/never", "code", due=0.0)]
    before = await keys(db)
    due = [await add(db, f"codes/{name}", "code", due=now) for name in "ab"]

    async def add_outdated(txn):
        for id_ in ("codes/missing", *(entry.id for entry in later)):
            db.tenant.expiry.add(txn, now, "lease", escape(id_))

    async def revoke(request, lease):
        calls.append((request.op, await request.storage.get("a"), lease))

    await db.tenant.store.run(add_outdated)
    monkeypatch.setattr(codes, "revoke", revoke)
    monkeypatch.setattr(db.store, "commit", lambda batch: commits.append(batch) or commit(batch))
    await db.reap()
    assert calls == [("revoke", None, entry.to_lease()) for entry in due]
    assert (len(commits), await keys(db)) == (1, before)
    assert db.tenant.expiry.record_keys["lease"]("codes%2Fa") == PREFIX + "lease/id/codes/a"


async def test_revoking_a_token_revokes_its_leases_in_a_child_namespace(db):
    await db.call("update", "sys/namespaces/team")
    team, _ = await db.tenant.namespaces.select(LogicalRequest("", "read", "x", namespace="team/"))
    users, (text, owner) = await mount(db, tenant=team), await token(db)
    await issue_lease(db, "team/db/creds/web", text)
    await db.tenant.revocations.revoke(lease_id(owner))
    await db.reap()
    assert users.users == {"u1": 1}


@pytest.mark.parametrize("by_tidy", [False, True])
async def test_the_lease_id_of_a_missing_token_is_deleted(db, monkeypatch, by_tidy):
    _, lost = await token(db)
    await delete(db, db.tenant.tokens.storage_key(lost.key))

    async def below(prefix=""):
        yield "auth/deleted/meanwhile"
        yield lease_id(lost)

    monkeypatch.setattr(db.tenant.leases.index, "walk", below)
    await (db.tenant.revocations.tidy() if by_tidy else db.tenant.revocations.revoke_prefix_later("auth"))
    await db.reap()
    assert await db.keys_stored(PREFIX + "lease/id/") == []


async def test_the_leases_of_a_token_are_listed_up_to_a_limit(db):
    _, owner = await token(db)
    for id_ in ("db/creds/web.1/a", "db/creds/web.1/b"):
        await add(db, id_, token=owner.key)
    await add(db, "db/creds/web.1/0")
    assert await db.tenant.leases.owned_by(db.tenant.store, owner.key, 1) == [("root", "db/creds/web.1/a")]
