"""Several stores that share one database: the lease, fencing, and the change log."""

import asyncio
import contextlib
import threading

import pytest
from caveau.common.errors import OutcomeUnknown, StoreError, StoreInUse
from caveau.storage.postgresql import coordinator, election, snapshots
from caveau.storage.postgresql.store import PostgresqlStore
from caveau.storage.raft.interface import NotLeader
from caveau.tests.storage.conformance import Conformance
from caveau.tests.storage.postgresql.conftest import Changes, until_query
from caveau.tests.support.waiting import eventually


class TestConformance(Conformance):
    @pytest.fixture
    async def store(self, member):
        return await member(leads=True)


async def test_a_standby_learns_of_every_acknowledged_commit_and_cannot_write(member):
    leader, standby = await member(leads=True), await member()
    changes = Changes(standby)
    for number in range(20):
        await leader.commit({f"k{number}": b"v", "gone": None})
        await standby.engine.read_index()
        assert set(changes.keys) == {f"k{number}", "gone"}
        changes.keys.clear()
    with pytest.raises(NotLeader):
        await standby.commit({"k": b"v"})


async def test_a_standby_reloads_everything_if_the_change_log_has_a_gap(member):
    leader, standby = await member(leads=True), await member()
    changes = Changes(standby)
    await leader.commit({f"k{number}": None for number in range(10_001)})
    await standby.engine.read_index()
    assert changes.keys == [None]


async def test_the_leader_prunes_the_change_log(member, psql, monkeypatch):
    monkeypatch.setattr(coordinator, "_PRUNE_INTERVAL_SECONDS", 0.0)
    leader = await member(leads=True)
    await leader.commit({"k": b"v"})
    await until_query(psql, "SELECT count(*) = 0 FROM caveau_store WHERE position('changes/'::bytea in key) > 0")
    assert await leader.get("k") == b"v"


async def test_stepping_down_does_not_wait_for_the_read_lease(member, monkeypatch):
    monkeypatch.setattr(coordinator, "TAKEOVER_WAIT_SECONDS", 600.0)
    leader, standby = await member(leads=True), await member()
    await leader.engine.transfer_leadership()
    await eventually(lambda: standby.engine.is_leader)
    assert not leader.engine.has_lease
    with pytest.raises(NotLeader):
        await leader.commit({"k": b"v"})


async def test_a_successor_waits_for_the_read_lease_and_fences_late_commits(member, relay, database, monkeypatch):
    """The old leader keeps running and notices nothing, and its commit arrives after the takeover."""
    old, new = await member(relay.url(database), leads=True), await member()
    await old.commit({"k": b"first"})
    await old.engine.refresh()
    relay.cut()
    late_commit = asyncio.ensure_future(old.commit({"k": b"late"}))
    new.engine.election.is_vacant = lambda *_, **__: True  # as if the new leader's clock ran much too fast
    await eventually(lambda: new.engine.is_leader)
    assert not old.engine.has_lease
    await new.commit({"other": b"second"})
    relay.heal()
    with pytest.raises((NotLeader, OutcomeUnknown)):
        await late_commit
    await old.engine.read_index()
    assert not old.engine.is_leader
    assert await new.get("k") == b"first"


async def test_a_commit_is_fenced_before_the_leader_notices_the_new_epoch(member, psql, monkeypatch):
    leader = await member(leads=True)
    monkeypatch.setattr(leader.engine, "_on_state", lambda sent_at: None)
    await psql("UPDATE caveau_leader SET epoch = epoch + 1")
    with pytest.raises(NotLeader):
        await leader.commit({"k": b"v"})
    assert await leader.get("k") is None


async def test_the_leader_does_not_read_its_cache_while_a_standby_can_see_a_newer_commit(member, relay, database, psql):
    leader = await member(relay.url(database), leads=True)
    await leader.commit({"k": b"old"})  # prepares the statement
    relay.cut(only_responses=True)
    commit = asyncio.ensure_future(leader.commit({"k": b"new"}))
    await until_query(psql, "SELECT value = 'new' FROM caveau_store WHERE key = 'k'")
    leader.engine._read_lease_expiry = float("inf")
    assert not leader.engine.can_read_locally
    relay.heal()
    await commit
    await leader.engine.read_index()
    await eventually(lambda: leader.engine.can_read_locally)


@pytest.mark.parametrize("is_written", [True, False])
async def test_a_commit_survives_a_lost_connection(member, relay, database, psql, is_written):
    leader = await member(relay.url(database), leads=True)
    await leader.commit({"k": b"old"})
    relay.cut(only_responses=is_written)
    commit = asyncio.ensure_future(leader.commit({"k": b"new"}))
    await until_query(psql, f"SELECT commits = {1 + is_written} FROM caveau_leader")
    relay.reset()
    relay.heal()
    await commit
    assert (await leader.get("k"), await psql("SELECT commits FROM caveau_leader")) == (b"new", "2")


async def test_a_leader_that_freezes_inside_a_transaction_is_replaced(member, relay, database, tmp_path, monkeypatch):
    """A restore holds the lock on the leader table and on all entries, which the takeover must break."""
    old, new = await member(relay.url(database), leads=True), await member()
    await old.commit({"k": b"in the snapshot"})
    await old.snapshot(str(tmp_path / "state"))
    await old.commit({"k": b"acknowledged"})
    loop, has_locks, thaw, read_page = (
        asyncio.get_running_loop(),
        asyncio.Event(),
        threading.Event(),
        snapshots._read_page,
    )

    def freeze(*arguments):
        loop.call_soon_threadsafe(has_locks.set)
        thaw.wait(120)
        return read_page(*arguments)

    monkeypatch.setattr(snapshots, "_read_page", freeze)
    async with old.restoring(str(tmp_path / "state")) as switch:
        restore = asyncio.ensure_future(switch())
        await has_locks.wait()
        relay.cut()
        monkeypatch.setattr(election, "SILENCE_SECONDS", 0.2)
        async with asyncio.timeout(50):  # before the database itself would end the idle transaction
            await eventually(lambda: new.engine.is_leader)
        monkeypatch.setattr(election, "SILENCE_SECONDS", 600.0)
        await new.commit({"other": b"v"})
        thaw.set()
        relay.heal()
        with pytest.raises(StoreError):
            await restore
    assert await new.get("k") == b"acknowledged"


@pytest.mark.parametrize(
    "rollback", ["commits = commits - 1", "epoch = epoch - 1"], ids=["lacks a commit", "lacks the epoch"]
)
async def test_servers_stop_serving_if_the_database_has_lost_writes(member, psql, rollback):
    stores = await member(leads=True), await member()
    await stores[0].commit({"k": b"v"})
    await stores[1].engine.read_index()
    await psql(f"UPDATE caveau_leader SET {rollback}")
    await eventually(lambda: all(store.engine.failure for store in stores))
    for store in stores:
        with pytest.raises(StoreError, match="has lost acknowledged writes"):
            await store.engine.read_index()
        with pytest.raises(NotLeader):
            await store.commit({"k": b"again"})


async def delay_query(store, name="read_state"):
    """Wait until the store sends this query, and return the event that lets the query reach the database."""
    is_sent, arrives, query = asyncio.Event(), asyncio.Event(), getattr(store.engine._session, name)

    async def delayed_query(*arguments):
        is_sent.set()
        await arrives.wait()
        return await query(*arguments)

    setattr(store.engine._session, name, delayed_query)
    await is_sent.wait()
    return arrives


@pytest.mark.parametrize(("is_lost", "is_query_in_flight"), [(True, False), (True, True), (False, True)])
async def test_lost_writes_are_noticed_after_another_server_has_reused_their_numbers(
    member, relay, database, psql, is_lost, is_query_in_flight
):
    old = await member(relay.url(database), leads=True)
    arrives = await delay_query(old) if is_query_in_flight else asyncio.Event()
    await old.commit({"k": b"lost"})
    relay.cut()
    if is_lost:
        await psql("UPDATE caveau_leader SET commits = 0")
    new = await member()
    new.engine.election.is_vacant = lambda *_, **__: True
    await eventually(lambda: new.engine.is_leader)
    for _ in range(2):
        await new.commit({"other": b"v"})
    relay.heal()
    arrives.set()
    await eventually(lambda: not old.engine.is_leader)
    assert ("has lost acknowledged writes" in old.engine.failure) == is_lost


async def test_a_late_response_to_a_takeover_is_not_mistaken_for_lost_writes(member):
    first, slow = await member(leads=True), await member()
    writer, is_acquired, response_arrives = slow.engine._writer, asyncio.Event(), asyncio.Event()
    acquire = writer.acquire

    async def acquire_with_late_response(lease):
        slow.engine.election.is_vacant = lambda *_, **__: False
        await acquire(lease)
        writer.lease = None
        is_acquired.set()
        await response_arrives.wait()
        writer.lease = lease
        return True

    writer.acquire = acquire_with_late_response
    slow.engine.election.is_vacant = lambda *_, **__: True
    await is_acquired.wait()
    first.engine.election.is_vacant = lambda *_, **__: True
    await eventually(lambda: first.engine.is_leader and first.engine.status.term == 3)
    await first.commit({"k": b"v"})
    await slow.engine.read_index()
    query_arrives = await delay_query(slow, "read_members")  # so that no state query is in flight
    response_arrives.set()
    await eventually(lambda: slow.engine._takeover is None or slow.engine.status.term < 3)
    query_arrives.set()
    assert await slow.engine.read_index() == 1
    assert not slow.engine.is_leader


async def test_a_lost_takeover_is_noticed_after_another_server_has_reused_its_epoch(member, psql):
    first, old = await member(leads=True), await member()
    acquire, may_acquire = old.engine._writer.acquire, asyncio.Event()

    async def delayed_acquire(lease):
        await may_acquire.wait()
        return await acquire(lease)

    old.engine._writer.acquire = delayed_acquire
    await first.engine.leave()
    await eventually(lambda: old.engine._takeover is not None)
    query_arrives = await delay_query(old)
    may_acquire.set()
    await eventually(lambda: old.engine.status.term == 2)
    await psql(
        "UPDATE caveau_store SET value = convert_to(jsonb_set(convert_from(value, 'UTF8')::jsonb, '{node}',"
        " '\"another\"')::text, 'UTF8') WHERE position('lease'::bytea in key) = 2"
    )
    query_arrives.set()
    await eventually(lambda: old.engine._takeover is None)
    assert "has lost acknowledged writes" in old.engine.failure


async def test_a_standby_reloads_everything_if_it_has_missed_an_epoch(member, psql):
    """The missed epoch may have started on a database that had lost commits, and may have reused their numbers."""
    leader, standby = await member(leads=True), await member()
    await leader.commit({"k": b"v"})
    await standby.engine.read_index()
    changes = Changes(standby)
    await psql(
        "UPDATE caveau_leader SET epoch = 3; UPDATE caveau_store SET value = convert_to(jsonb_set(jsonb_set("
        "convert_from(value, 'UTF8')::jsonb, '{epoch}', '3'), '{commits}', '1')::text, 'UTF8')"
        " WHERE position('lease'::bytea in key) = 2"
    )
    await standby.engine.read_index()
    assert None in changes.keys


async def test_a_cluster_and_an_exclusive_server_exclude_each_other(member, url, monkeypatch):
    monkeypatch.setattr(coordinator, "_EXCLUSIVE_TICK_SECONDS", 0.02)
    monkeypatch.setattr(election, "_EXCLUSIVE_GRACE_SECONDS", 0.0)
    exclusive = PostgresqlStore(url)
    await exclusive.open()
    try:
        store = await member()
        await exclusive.commit({"k": b"v"})
        await store.engine.refresh(tick=True)
        assert store.engine.leader == coordinator.EXCLUSIVE_SERVER
    finally:
        await exclusive.close()
    await eventually(lambda: store.engine.is_leader)
    with pytest.raises(StoreInUse):
        await PostgresqlStore(url).open()


async def test_a_cluster_needs_no_privilege_to_create_or_alter_tables(member, url, psql, postgresql, database):
    await psql("; ".join(PostgresqlStore(url).statements))
    await psql(
        f"CREATE ROLE {database}_user LOGIN PASSWORD 'p';"
        f"GRANT SELECT, INSERT, UPDATE, DELETE ON caveau_store, caveau_leader TO {database}_user"
    )
    restricted = postgresql.url(database, f"{database}_user", "p")
    leader, standby = await member(restricted, leads=True, create=False), await member(restricted, create=False)
    await leader.engine.transfer_leadership()
    await eventually(lambda: standby.engine.is_leader)
    await standby.commit({"k": b"v"})
    assert await leader.list("") == ["k"]


@pytest.mark.parametrize("is_shared", [True, False])
async def test_a_snapshot_restores_exactly_its_entries(member, url, tmp_path, monkeypatch, is_shared):
    monkeypatch.setattr(snapshots, "BATCH_BYTES", 1000)
    monkeypatch.setattr("caveau.framework.batches.BATCH_BYTES", 1000)
    store = await member(leads=True) if is_shared else PostgresqlStore(url)
    async with contextlib.AsyncExitStack() as stack:
        if not is_shared:
            await store.open()
            stack.push_async_callback(store.close)
        entries = {f"日本/{'k' * number}": bytes(number * 100) for number in range(1, 30)} | {"empty": b""}
        await store.commit(entries)
        assert await store.snapshot(str(tmp_path / "state")) == 1
        await store.commit({"empty": b"changed", "later": b"v", "日本/k": None})
        async with store.restoring(str(tmp_path / "state")) as switch:
            assert await switch() == 3
        assert await store.read_ahead(await store.keys("", "", 100)) == entries
        await store.commit({"later": b"again"})
