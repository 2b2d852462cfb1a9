"""Fixtures for stores that share one database."""

import asyncio
import contextlib

import pytest
from caveau.storage.postgresql import coordinator, election, follower
from caveau.storage.postgresql.shared_store import SharedStore
from caveau.storage.raft.interface import Listener
from caveau.tests.support.postgresql_relay import Relay
from caveau.tests.support.waiting import eventually


@pytest.fixture(autouse=True)
def _quick_and_patient(monkeypatch):
    """Tick quickly, but let nothing time out on a busy machine unless a test asks for it."""
    for module in (coordinator, follower):
        monkeypatch.setattr(module, "TICK_SECONDS", 0.02)
    monkeypatch.setattr(coordinator, "_HEARTBEAT_SECONDS", 0.02)
    monkeypatch.setattr(coordinator, "_TRANSFER_TIMEOUT_SECONDS", 600.0)
    monkeypatch.setattr(follower, "LEASE_SECONDS", 600.0)
    monkeypatch.setattr(election, "SILENCE_SECONDS", 600.0)


@pytest.fixture(scope="session")
def database(postgresql):
    return postgresql.create_database()


@pytest.fixture
def url(postgresql, database):
    postgresql.psql(
        # A backend of the previous test may not have exited yet, and still hold the store lock.
        "SET client_min_messages = error; SELECT pg_terminate_backend(pid, 120000) FROM pg_stat_activity"
        " WHERE datname = current_database() AND pid <> pg_backend_pid();"
        " DROP TABLE IF EXISTS caveau_store, caveau_leader",
        database,
    )
    return postgresql.url(database)


@pytest.fixture
def psql(postgresql, database):
    return lambda sql: asyncio.to_thread(postgresql.psql, sql, database)


@pytest.fixture
async def relay(postgresql):
    relay = await Relay(postgresql).start()
    yield relay
    await relay.stop()


@pytest.fixture
async def member(url, relay):
    """A function that opens a store and joins the cluster. With ``leads``, it also waits until the store leads."""
    async with contextlib.AsyncExitStack() as stack:

        async def open_member(url=url, *, leads=False, **options):
            store = SharedStore(url, **options)
            await store.open()
            stack.push_async_callback(store.close)
            store.engine.join("", {"api_addr": "http://127.0.0.1:8200"})
            await store.engine.refresh(tick=True)
            await eventually(lambda: store.engine.is_leader or not leads)
            return store

        yield open_member
        relay.heal()


async def until_query(psql, sql):
    async def is_true():
        return await psql(sql) == "t"

    await eventually(is_true)


class Changes(Listener):
    def __init__(self, store):
        self.keys = []
        store.engine.subscribe(self)

    def on_applied(self, index, keys):
        self.keys += [None] if keys is None else keys
