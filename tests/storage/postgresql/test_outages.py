"""Faults of a database that other applications use too: locks, poolers, switchovers and long transactions."""

import asyncio
import contextlib

import asyncpg
import pytest
from caveau.common.errors import StoreUnreachable
from caveau.storage.postgresql import coordinator, follower, read_pool, sessions
from caveau.storage.postgresql import store as store_module
from caveau.storage.postgresql.store import PostgresqlStore
from caveau.tests.support.databases import pgbouncer
from caveau.tests.support.waiting import eventually

OURS = "FROM pg_stat_activity WHERE application_name = 'caveau' AND datname = current_database()"
LOCKED = "another session holds a lock"


@pytest.fixture
async def other(url):
    """A function that opens a connection of another application."""
    async with contextlib.AsyncExitStack() as stack:

        async def connect():
            connection = await asyncpg.connect(url)
            stack.callback(connection.terminate)
            return connection

        yield connect


@pytest.fixture
async def until_true(other):
    connection = await other()

    return lambda query: eventually(lambda: connection.fetchval(query))


@contextlib.asynccontextmanager
async def locked_table(connection, mode="ACCESS EXCLUSIVE"):
    async with connection.transaction():
        await connection.execute(f"LOCK TABLE caveau_store IN {mode} MODE")
        yield


@contextlib.asynccontextmanager
async def server_setting(psql, name, value):
    """Change a setting for all sessions, including the open ones."""
    await psql(f"ALTER SYSTEM SET {name} = '{value}'")
    try:
        await psql("SELECT pg_reload_conf()")
        yield
    finally:
        await psql(f"ALTER SYSTEM RESET {name}")
        await psql("SELECT pg_reload_conf()")
        while await psql(f"SHOW {name}") == value:
            pass


def declare_outage(store):
    """Act as if the database had not worked for as long as a lease lasts."""
    store.engine._unanswered_ticks = 10**9


# Connections


async def test_connections_are_bounded_and_released_when_idle(member, other, until_true, monkeypatch):
    monkeypatch.setattr(read_pool, "_MAINTENANCE_INTERVAL_SECONDS", 0.02)
    store, observer = await member(leads=True, parallel=6), await other()
    await observer.execute("SELECT pg_advisory_lock(1)")
    reads = asyncio.gather(*(store._read("SELECT pg_advisory_xact_lock_shared(1)") for _ in range(30)))
    await until_true(f"SELECT count(*) = 4 {OURS} AND wait_event = 'advisory'")
    await until_true(f"SELECT count(*) = 6 {OURS}")
    await observer.execute("SELECT pg_advisory_unlock(1)")
    await reads
    monkeypatch.setattr(read_pool, "IDLE_SECONDS", 0.0)
    await until_true(f"SELECT count(*) = 3 {OURS}")


async def test_an_abandoned_read_is_cancelled_in_the_database(member, until_true):
    store = await member()
    read = asyncio.create_task(store._read("SELECT pg_sleep(1000)"))
    await until_true(f"SELECT count(*) = 1 {OURS} AND wait_event = 'PgSleep'")
    read.cancel()
    async with asyncio.timeout(50):  # before the statement timeout
        await until_true(f"SELECT count(*) = 0 {OURS} AND wait_event = 'PgSleep'")
    assert await store.get("k") is None


async def test_the_query_of_a_closed_connection_is_cancelled(member, until_true):
    store = await member()
    read = asyncio.create_task(store._read("SELECT pg_sleep(1000)"))
    await until_true(f"SELECT count(*) = 1 {OURS} AND wait_event = 'PgSleep'")
    await store.close()
    await asyncio.gather(read, return_exceptions=True)
    async with asyncio.timeout(50):
        await until_true(f"SELECT count(*) = 0 {OURS}")


async def test_sessions_that_outlive_their_connections_are_terminated(member, relay, database, until_true, other):
    store, observer = await member(relay.url(database), leads=True, parallel=3), await other()
    await until_true(f"SELECT count(*) = 3 {OURS}")
    old = await observer.fetchval(f"SELECT array_agg(pid)::text {OURS}")
    relay.strand()
    await store.commit({"k": b"v"})
    await until_true(f"SELECT count(*) = 3 AND bool_and(pid <> ALL('{old}')) {OURS}")


async def test_shorter_timeouts_of_the_operator_are_kept(member, url):
    store = await member(url + "?statement_timeout=20s&lock_timeout=1h")
    rows = await store._read("SELECT current_setting('statement_timeout'), current_setting('lock_timeout')")
    assert tuple(rows[0]) == ("20s", "50s")


@pytest.mark.slow
async def test_a_standby_takes_over_while_the_pooler_has_no_free_connection(member, postgresql, url):
    with contextlib.ExitStack() as stack:
        port = await asyncio.to_thread(stack.enter_context, pgbouncer(postgresql, mode="session", size=6))
        pooled = url.replace(f":{postgresql.port}/", f":{port}/")
        leader, standby = await member(pooled, leads=True), await member(pooled)
        try:
            await eventually(lambda: standby.engine._writer.backend_pid)
            assert await asyncio.gather(*(standby.list("") for _ in range(50))) == [[]] * 50
            await leader.engine._release_lease()  # but keeps its other connections
            leader.engine.election.is_vacant = lambda *_, **__: False
            await eventually(lambda: standby.engine.is_leader)
            await standby.commit({"k": b"v"})
            assert await standby.get("k") == b"v"
        finally:
            await standby.close()
            await leader.close()
            await asyncio.to_thread(stack.close)


# Locks


async def test_a_lock_is_an_outage_that_opens_no_connections(member, other, until_true, monkeypatch):
    monkeypatch.setattr(follower, "_LOCK_TIMEOUT_SHARE", 0.00005)
    store, observer = await member(leads=True), await other()
    await until_true(f"SELECT count(*) = 3 {OURS}")
    before = await observer.fetchval(f"SELECT array_agg(pid ORDER BY pid) {OURS}")
    async with locked_table(await other()):
        await eventually(lambda: store.engine._last_error)
        declare_outage(store)
        await eventually(lambda: store.engine.failure)
        with pytest.raises(StoreUnreachable, match=LOCKED):
            await store.get("k")
        assert set(await observer.fetchval(f"SELECT array_agg(pid) {OURS} AND state = 'active'") or ()) <= set(before)
    await eventually(lambda: store.engine.is_leader)
    await store.commit({"k": b"v"})


@pytest.mark.parametrize("ha_enabled", ["true", "false"])
async def test_a_server_that_starts_during_a_lock_waits(url, psql, other, monkeypatch, caplog, ha_enabled):
    monkeypatch.setattr(store_module, "_OPEN_RETRY_SECONDS", 0.01)
    monkeypatch.setattr(sessions, "LOCK_TIMEOUT_SECONDS", 0.02)
    store = PostgresqlStore.from_config({"connection_url": url, "ha_enabled": ha_enabled})
    await psql("; ".join(store.statements))
    async with locked_table(await other()):
        opening = asyncio.create_task(store.open())
        await eventually(lambda: LOCKED in caplog.text or opening.done())
    await opening
    await store.close()


# Databases that cannot be written


async def test_only_a_successful_write_renews_the_lease(member, psql):
    store = await member(leads=True)
    expiry = store.engine._lease_expiry
    await eventually(lambda: store.engine._lease_expiry > expiry)
    await psql("ALTER TABLE caveau_store ADD CONSTRAINT first_cause CHECK (false) NOT VALID")
    await eventually(lambda: store.engine._last_error)
    expiry = store.engine._lease_expiry
    await store.engine.refresh(tick=True)
    assert store.engine._lease_expiry == expiry

    declare_outage(store)
    await eventually(lambda: "first_cause" in store.engine.failure)
    assert not store.engine.is_leader
    await psql("ALTER TABLE caveau_store RENAME CONSTRAINT first_cause TO second_cause")
    await eventually(lambda: "second_cause" in store.engine.failure)
    await psql("ALTER TABLE caveau_store DROP CONSTRAINT second_cause")
    await eventually(lambda: store.engine.is_leader)


async def test_a_read_only_database_confirms_no_read(member, psql, monkeypatch):
    stores = await member(leads=True), await member()
    monkeypatch.setattr(coordinator, "_HEARTBEAT_SECONDS", 600.0)
    async with server_setting(psql, "default_transaction_read_only", "on"):
        for store in stores:
            await eventually(lambda store=store: "does not accept writes" in store.engine._last_error)
            await eventually(lambda store=store: not store.engine.has_lease)
            read = asyncio.create_task(store.engine.read_index())
            declare_outage(store)
            with pytest.raises(StoreUnreachable, match="does not accept writes"):
                await read
    await eventually(lambda: not any(store.engine.failure for store in stores))


async def test_an_exclusive_server_stops_reading_from_a_read_only_database(url, psql, caplog):
    store = PostgresqlStore(url, patience=0.0, heartbeat=0.2)
    await store.open()
    try:
        async with server_setting(psql, "default_transaction_read_only", "on"):
            await eventually(lambda: "does not accept writes" in caplog.text)
            with pytest.raises(StoreUnreachable):
                await store.get("k")
    finally:
        await store.close()


async def test_a_commit_that_waits_for_a_replica_stays_invisible_and_stalls_the_leader(
    member, psql, until_true, monkeypatch
):
    monkeypatch.setattr(coordinator, "_COMMIT_WAIT_SECONDS", 0.05)
    store = await member(leads=True)
    assert not store.engine.is_stalled
    async with server_setting(psql, "synchronous_standby_names", "missing"):
        while True:  # until the setting has taken effect
            commit = asyncio.ensure_future(store.commit({"k": b"%d" % store.engine.last_applied}))
            while not commit.done() and await psql(f"SELECT count(*) {OURS} AND wait_event = 'SyncRep'") == "0":
                pass
            if not commit.done():
                break
        await eventually(lambda: store.engine.is_stalled)
        with pytest.raises(StoreUnreachable, match="taking too long"):
            await store.engine.read_index()
        store._database.drop_connections()
        await until_true(f"SELECT count(*) = 1 {OURS} AND wait_event = 'transactionid'")  # the resent commit
        assert await store.get("k") != b"%d" % store.engine.last_applied
    await asyncio.gather(commit, return_exceptions=True)
    await eventually(lambda: not store.engine.is_stalled)


# Long transactions


async def test_commits_do_not_visit_the_old_versions_of_the_leader_row(member, other):
    store, observer = await member(leads=True), await other()
    for _ in range(10):  # after which PostgreSQL keeps a plan
        await store.commit({"k": b"v"})

    async def pages_per_commit():
        count = "SELECT pg_stat_get_xact_blocks_fetched('caveau_leader'::regclass)"
        connection = store.engine._writer._connection
        async with store.engine._writer._lock:
            await connection.execute("BEGIN")
            before = await connection.fetchval(count)
            commit = store._statements.for_batch({"k": b"v"})
            assert await commit(connection, store.engine.status.term, store.engine.last_applied + 1)
            after = await connection.fetchval(count)
            await connection.execute("ROLLBACK")
        return after - before

    long_running = await other()
    async with long_running.transaction(isolation="repeatable_read"):
        await long_running.execute("SELECT 1")
        await observer.execute(
            "DO $$ DECLARE place tid := (SELECT ctid FROM caveau_leader); BEGIN SET LOCAL enable_seqscan = off;"
            " FOR i IN 1..10000 LOOP"
            " UPDATE caveau_leader SET commits = commits WHERE ctid = place RETURNING ctid INTO place; END LOOP; END $$"
        )
        await store.commit({"k": b"v"})
        assert await observer.fetchval("SELECT pg_relation_size('caveau_leader') / 8192") > 50
        assert await pages_per_commit() < 15
    await observer.execute("VACUUM FULL caveau_leader")  # moves the row to the first page
    await store.commit({"k": b"after"})
    await store.engine.refresh()
    assert store.engine.is_leader
