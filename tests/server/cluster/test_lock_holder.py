"""A standalone server on PostgreSQL that has lost its connection, and with it the lock."""

import asyncio

import pytest
from caveau.common.errors import StoreUnreachable
from caveau.server.access.requests.request import LogicalRequest
from caveau.storage.postgresql.store import PostgresqlStore
from caveau.tests.server.harness import Server
from caveau.tests.support.waiting import eventually


async def test_cached_tokens_are_not_accepted_without_the_lock(postgresql):
    database = await asyncio.to_thread(postgresql.create_database)
    store = PostgresqlStore(postgresql.url(database), patience=0)
    await store.open()
    server = await Server(store).start(("kv",))

    def read(path):
        return server.core.role.handle(None, LogicalRequest("id", "read", path, token=server.root))

    async def allow_connections(allowed):
        await asyncio.to_thread(postgresql.psql, f"ALTER DATABASE {database} ALLOW_CONNECTIONS {allowed}")

    try:
        await server.call("update", "kv/wifi", {"password": "1"})
        assert (await read("kv/wifi")).data is not None
        await allow_connections(False)
        terminate = f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{database}'"
        await asyncio.to_thread(postgresql.psql, terminate)
        await eventually(lambda: not store._writer.is_leader)
        for path in ("kv/wifi", "sys/loggers"):
            with pytest.raises(StoreUnreachable):
                await read(path)
        assert not server.core.role.is_sole_writer  # otherwise, a worker process would not check
        with pytest.raises(StoreUnreachable):
            await server.core.role.is_current()

        await allow_connections(True)
        await eventually(lambda: store._writer.is_leader)
        assert (await read("kv/wifi")).data is not None
    finally:
        await server.core.stop()
        await store.close()
