"""Concurrent reads reuse their connections, because opening one costs far more CPU time than a query."""

import asyncio

import pytest
from caveau.storage.postgresql.store import PostgresqlStore


@pytest.mark.slow
async def test_repeated_bursts_of_reads_reuse_their_connections(postgresql) -> None:
    database = await asyncio.to_thread(postgresql.create_database)
    store = PostgresqlStore.from_config({"connection_url": postgresql.url(database)})

    async def backends_of_a_burst() -> set[int]:
        results = await asyncio.gather(*(store._read("SELECT pg_backend_pid()") for _ in range(10)))
        return {rows[0][0] for rows in results}

    await store.open()
    try:
        backends = set[int]().union(*[await backends_of_a_burst() for _ in range(3)])
    finally:
        await store.close()
    assert len(backends) <= 10
