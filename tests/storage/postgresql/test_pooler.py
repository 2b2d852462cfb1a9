"""A store behind a real PgBouncer."""

import asyncio
import contextlib

import asyncpg
import pytest
from caveau.common.errors import StoreError
from caveau.framework.clients.postgresql_url import Url
from caveau.storage.postgresql import pooler as pooler_module
from caveau.storage.postgresql.sessions import Sessions
from caveau.storage.postgresql.store import PostgresqlStore
from caveau.tests.server.cluster.test_database_failover import ReplicatedDatabase, configure
from caveau.tests.support.databases import pgbouncer
from caveau.tests.support.postgresql import cluster
from caveau.tests.support.waiting import eventually

SESSION_STATE = """SELECT pg_backend_pid(),
    ARRAY(SELECT name FROM pg_settings WHERE source = 'session' ORDER BY name),
    ARRAY(SELECT name FROM pg_prepared_statements),
    ARRAY(SELECT objid FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid())"""


@pytest.fixture
async def pooler(postgresql):
    """A function that starts a PgBouncer, and returns its port."""
    stack = contextlib.ExitStack()
    yield lambda server=postgresql, **options: asyncio.to_thread(stack.enter_context, pgbouncer(server, **options))
    await asyncio.to_thread(stack.close)


def with_ports(url, *ports):
    login, _, rest = url.partition("@")
    return f"{login}@{','.join(f'127.0.0.1:{port}' for port in ports)}/{rest.partition('/')[2]}"


async def session_states(url, count):
    """Occupy that many sessions of a pooler, and return what their clients could notice."""
    async with contextlib.AsyncExitStack() as stack:
        states = []
        for _ in range(count):
            connection = await asyncpg.connect(url + "?application_name=other", statement_cache_size=0)
            stack.push_async_callback(connection.close)
            await stack.enter_async_context(connection.transaction())
            states.append(tuple(await connection.fetchrow(SESSION_STATE)))
        return sorted(states)


@pytest.mark.parametrize(("round_robin", "ha_enabled"), [(0, "true"), (1, "false")])
async def test_a_pooler_that_shares_sessions_is_rejected_and_left_unchanged(pooler, url, round_robin, ha_enabled):
    pooled = with_ports(url, await pooler(mode="transaction", size=2, settings=f"server_round_robin = {round_robin}"))
    before = await session_states(pooled, 2)
    store = PostgresqlStore.from_config({"connection_url": pooled, "ha_enabled": ha_enabled})
    with pytest.raises(StoreError, match="set its pool_mode to session"):
        await store.open()
    assert await session_states(pooled, 2) == before


async def test_the_last_session_of_a_pooler_in_session_mode_is_accepted(pooler, url, monkeypatch):
    monkeypatch.setattr(pooler_module, "_OTHER_SESSION_TIMEOUT_SECONDS", 0.02)
    connection = await Sessions(Url(with_ports(url, await pooler(mode="session", size=1)))).open()
    try:
        assert await connection.fetchval("SHOW enable_seqscan") == "off"
    finally:
        connection.terminate()


@pytest.mark.parametrize("is_writable_now", [True, False])
async def test_the_status_that_a_pooler_has_cached_is_not_trusted(pooler, postgresql, psql, is_writable_now):
    database = await asyncio.to_thread(postgresql.create_database)
    pooled = with_ports(postgresql.url(database), await pooler(mode="session"))
    await psql(f"ALTER DATABASE {database} SET default_transaction_read_only = {is_writable_now}")
    await session_states(pooled, 1)
    await psql(f"ALTER DATABASE {database} SET default_transaction_read_only = {not is_writable_now}")
    await psql(f"SELECT pg_terminate_backend(pid, 120000) FROM pg_stat_activity WHERE datname = '{database}'")
    with contextlib.nullcontext() if is_writable_now else pytest.raises(asyncpg.InterfaceError, match="accept writes"):
        (await Sessions(Url(pooled)).open()).terminate()


@pytest.mark.long
async def test_a_promotion_is_noticed_behind_one_pooler_for_each_host(pooler, member):
    stack = contextlib.ExitStack()
    try:
        primary, replica = [await asyncio.to_thread(stack.enter_context, cluster()) for _ in range(2)]
        first = await pooler(primary, mode="session")
        database = await asyncio.to_thread(ReplicatedDatabase, primary, replica)
        second = await pooler(replica, mode="session")
        await session_states(with_ports(primary.url("postgres"), second), 1)  # the pooler sees a standby
        store = await member(with_ports(primary.url("postgres"), first, second) + "?connect_timeout=3", leads=True)
        await store.commit({"before": b"v"})
        await asyncio.to_thread(primary.stop)
        await asyncio.to_thread(database.promote_replica)
        await asyncio.to_thread(configure, replica, "synchronous_standby_names", "")

        async def write():
            await store.commit({"after": b"v"})
            return True

        await eventually(write, 60, ignoring=StoreError)
        assert await store.list("") == ["after", "before"]
        await store.close()
    finally:
        await asyncio.to_thread(stack.close)
