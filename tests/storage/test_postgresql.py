import asyncio
import contextlib
import gc
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import caveau
import pytest
from caveau.common.errors import InvalidRequest, OutcomeUnknown, StoreError, StoreInUse, StoreUnreachable
from caveau.storage.postgresql import store as store_module
from caveau.storage.postgresql.store import PostgresqlStore
from caveau.storage.transactions.store import Store
from caveau.tests.storage.doubles import PlainCipher
from caveau.tests.support.postgresql import Cluster
from caveau.tests.support.waiting import eventually

from .conformance import Conformance


@pytest.fixture(scope="module")
def database(postgresql: Cluster) -> str:
    return postgresql.create_database()


@pytest.fixture
def url(postgresql: Cluster, database: str) -> str:
    """The URL of an empty database."""
    postgresql.psql("SET client_min_messages = error; DROP TABLE IF EXISTS caveau_store, caveau_leader", database)
    return postgresql.url(database)


@pytest.fixture
async def store(url: str) -> AsyncIterator[PostgresqlStore]:
    store = PostgresqlStore(url)
    await store.open()
    yield store
    await store.close()


class TestConformance(Conformance):
    @pytest.fixture
    def store(self, store: PostgresqlStore) -> PostgresqlStore:
        return store


Psql = Callable[[str], Awaitable[str]]


@pytest.fixture
def psql(postgresql: Cluster, database: str) -> Psql:
    return lambda sql: asyncio.to_thread(postgresql.psql, sql, database)


@contextlib.asynccontextmanager
async def open_store(url: str, **options: Any) -> AsyncIterator[PostgresqlStore]:
    store = PostgresqlStore(url, **options)
    await store.open()
    try:
        yield store
    finally:
        await store.close()


# Other tests of the same process may have connections to other databases of the server.
OUR_CONNECTIONS = "FROM pg_stat_activity WHERE application_name = 'caveau' AND datname = current_database()"
KILL = f"SELECT count(pg_terminate_backend(pid)) {OUR_CONNECTIONS}"


# One server at a time


async def test_a_second_server_is_rejected_until_the_first_closes(store: PostgresqlStore, url: str) -> None:
    with pytest.raises(StoreInUse, match="another server"):
        await PostgresqlStore(url).open()
    await store.commit({"k": b"v"})
    await store.close()
    async with open_store(url) as second:
        assert await second.get("k") == b"v"


async def test_waits_at_the_start_for_a_database_that_starts_too(
    url: str, postgresql: Cluster, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(store_module, "_OPEN_RETRY_SECONDS", 0.01)
    caplog.set_level("INFO")
    await asyncio.to_thread(postgresql.stop, "fast")
    try:
        with pytest.raises(StoreUnreachable):
            await PostgresqlStore(url, retries=1).open()
        store = PostgresqlStore.from_config({"connection_url": url, "max_connect_retries": "99999"})
        caplog.clear()
        opening = asyncio.create_task(store.open())
        await eventually(lambda: "this server is waiting to start" in caplog.text)
    finally:
        await asyncio.to_thread(postgresql.start)
    await opening
    await store.close()


async def test_two_stores_can_share_a_database(store: PostgresqlStore, url: str) -> None:
    async with open_store(url, table="Other %(a)s :b", leader_table='the "other" lead\'er') as other:
        await other.commit({"k": b"theirs"})
        assert await store.get("k") is None


async def test_a_server_that_lost_the_lead_cannot_write(store: PostgresqlStore, psql: Psql) -> None:
    """The server may still hold its connection and the lock, but the epoch shows that another server has led."""
    await store.commit({"k": b"before"})
    await psql("UPDATE caveau_leader SET epoch = epoch + 1")
    with pytest.raises(StoreError, match="another server has become the leader"):
        await store.commit({"k": b"after"})
    assert "another server" in str(await store.deposed())
    with pytest.raises(StoreError, match="no longer the leader"):
        await store.get("k")
    assert await psql("SELECT convert_from(value, 'UTF8') FROM caveau_store") == "before"


# Each change runs in its own transaction. If it shared one with KILL, it could commit after the store reconnects.


async def test_a_server_stops_if_another_has_led_in_the_meantime(store: PostgresqlStore, psql: Psql) -> None:
    await psql("UPDATE caveau_leader SET epoch = epoch + 1")
    await psql(KILL)
    assert "another server was the leader in the meantime" in str(await store.deposed())


async def test_a_server_stops_if_the_database_lacks_its_commits(store: PostgresqlStore, psql: Psql) -> None:
    await store.commit({"k": b"v"})
    await psql("UPDATE caveau_leader SET commits = commits - 1")
    await psql(KILL)
    assert "has lost acknowledged writes" in str(await store.deposed())


# Broken connections


async def test_connections_are_reestablished(store: PostgresqlStore, psql: Psql) -> None:
    await asyncio.gather(*(store.get(str(i)) for i in range(8)))
    for i in range(5):
        await store.commit({"k": str(i).encode(), f"k{i}": b""})
        await psql(KILL)
        assert await store.get("k") == str(i).encode()
    assert await store.list("") == ["k", *(f"k{i}" for i in range(5))]


@pytest.mark.parametrize("breaks", [True, False])
async def test_no_connection_outlives_the_store(url: str, psql: Psql, breaks: bool) -> None:
    async with open_store(url) as store:
        await store.commit({"k": b"v"})
        reads = [asyncio.ensure_future(store.get("k")) for _ in range(64)]
        if breaks:
            await asyncio.wait(reads, return_when=asyncio.FIRST_COMPLETED)
            await psql(KILL)
            assert await asyncio.gather(*reads) == [b"v"] * 64
        else:
            await asyncio.sleep(0)
    for error in await asyncio.gather(*reads, return_exceptions=True):
        assert error == b"v" or isinstance(error, StoreError)
    gc.collect()  # A leaked connection warns, which fails the test.
    while await psql(f"SELECT count(*) {OUR_CONNECTIONS}") != "0":
        pass


async def write(store: PostgresqlStore, name: str, acknowledged: dict[str, int], stop: asyncio.Event) -> None:
    while not stop.is_set():
        number = acknowledged.get(name, 0) + 1
        await store.commit({f"a/{name}": str(number).encode(), f"b/{name}": str(number).encode()})
        acknowledged[name] = number


@pytest.mark.parametrize("mode", ["terminate", "fast", "immediate"])
async def test_a_restart_of_the_database_is_only_a_delay(url: str, postgresql: Cluster, psql: Psql, mode: str) -> None:
    """No commit fails, is lost or is partially applied, because the store determines its outcome on reconnect."""
    acknowledged: dict[str, int] = {}
    stop = asyncio.Event()
    async with open_store(url, patience=60) as store:  # Recovery is slow on a busy machine.
        async with asyncio.TaskGroup() as tasks:
            for i in range(8):
                tasks.create_task(write(store, str(i), acknowledged, stop))
            for _ in range(3):
                if mode == "terminate":
                    await psql(KILL)
                else:
                    await asyncio.to_thread(postgresql.stop, mode)
                    await asyncio.to_thread(postgresql.start)
                before = dict(acknowledged)
                while any(acknowledged.get(name, 0) < count + 2 for name, count in before.items()):  # noqa: ASYNC110
                    await asyncio.sleep(0.01)
            stop.set()
        assert len(acknowledged) == 8
        for name, number in acknowledged.items():
            assert await store.get(f"a/{name}") == await store.get(f"b/{name}") == str(number).encode()


@pytest.mark.parametrize("written", [True, False])
async def test_the_outcome_of_a_commit_is_found_out_after_a_lost_connection(
    store: PostgresqlStore, psql: Psql, monkeypatch: pytest.MonkeyPatch, written: bool
) -> None:
    await store.commit({"k": b"before"})
    for_batch, failures_left = store._statements.for_batch, [1]

    def for_batch_with_failure(batch: Any) -> Any:
        async def commit(*arguments: Any) -> bool:
            if not failures_left:
                return await for_batch(batch)(*arguments)
            failures_left.pop()
            if written:
                await for_batch(batch)(*arguments)
            raise ConnectionResetError("cut")

        return commit

    before = int(await psql("SELECT commits FROM caveau_leader"))
    monkeypatch.setattr(store._statements, "for_batch", for_batch_with_failure)
    await store.commit({"k": b"after"})
    assert await store.get("k") == b"after"
    assert int(await psql("SELECT commits FROM caveau_leader")) == before + 1
    await store.commit({"k": b"later"})
    assert await store.get("k") == b"later"


async def test_a_commit_with_an_unknown_outcome_raises_an_error(url: str, postgresql: Cluster, database: str) -> None:
    async with open_store(url, patience=0.2) as store:
        await store.commit({"k": b"before"})
        lock = "BEGIN; LOCK TABLE caveau_store IN EXCLUSIVE MODE; SELECT pg_sleep(60)"
        holding = asyncio.create_task(asyncio.to_thread(postgresql.psql, lock, database))
        lock_query = "SELECT true FROM pg_locks WHERE mode = 'ExclusiveLock' AND relation IS NOT NULL"
        while "t" not in await asyncio.to_thread(postgresql.psql, lock_query, database):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        commits = [asyncio.ensure_future(store.commit({"k": b"after"}))]
        await asyncio.sleep(0)
        commits.append(asyncio.ensure_future(store.commit({"other": b"behind"})))
        await asyncio.to_thread(postgresql.stop, "immediate")
        try:
            with pytest.raises(OutcomeUnknown, match="may or may not have been stored"):
                await commits[0]
            with pytest.raises(StoreError):
                await commits[1]
            with pytest.raises(StoreUnreachable, match="127"):
                await store.get("k")
        finally:
            await asyncio.to_thread(postgresql.start)
            await asyncio.gather(holding, return_exceptions=True)
        while True:
            with contextlib.suppress(StoreUnreachable):
                assert await store.get("k") == b"before"
                break
            await asyncio.sleep(0.01)
        await store.commit({"k": b"again"})
        assert await store.get("k") == b"again"


@pytest.mark.parametrize(
    ("break_sql", "repair_sql", "message"),
    [
        (
            "CREATE TABLE kept AS TABLE caveau_leader; DELETE FROM caveau_leader",
            "INSERT INTO caveau_leader TABLE kept; DROP TABLE kept",
            'table "caveau_leader" is empty',
        ),
        (
            "ALTER DATABASE {} SET default_transaction_read_only = on",
            "BEGIN READ WRITE; ALTER DATABASE {} RESET default_transaction_read_only; COMMIT",
            "does not accept writes",
        ),
    ],
    ids=["empty", "read-only"],
)
async def test_reconnects_once_the_database_is_fixed(
    url: str, psql: Psql, database: str, caplog: pytest.LogCaptureFixture, break_sql: str, repair_sql: str, message: str
) -> None:
    async with open_store(url, patience=0.2) as store:
        await psql(break_sql.format(database))
        await psql(KILL)
        await eventually(lambda: message in caplog.text)
        with pytest.raises(StoreUnreachable, match=message):
            await store.commit({"k": b"lost"})
        await psql(repair_sql.format(database))
        while True:
            with contextlib.suppress(StoreUnreachable):
                await store.commit({"k": b"v"})
                break
            await asyncio.sleep(0.01)
        assert await store.get("k") == b"v"


async def test_a_statement_that_fails_writes_nothing_and_breaks_nothing(store: PostgresqlStore, psql: Psql) -> None:
    await psql("ALTER TABLE caveau_store ADD CHECK (length(value) < 10)")
    with pytest.raises(StoreError) as failure:
        await store.commit({"small": b"", "k": bytes(10)})
    assert failure.value.status == 500
    await store.commit({"k": b"v"})
    assert await store.list("") == ["k"]


async def test_an_abandoned_read_leaves_the_store_as_it_was(store: PostgresqlStore) -> None:
    await store.commit({"k": b"v"})
    for _ in range(20):
        reading = asyncio.create_task(store.get("k"))
        await asyncio.sleep(0)
        reading.cancel()
        await asyncio.wait([reading])
    assert await store.get("k") == b"v"


# Database usage


async def test_commits_that_wait_are_written_together(store: PostgresqlStore, psql: Psql) -> None:
    before = int(await psql("SELECT commits FROM caveau_leader"))
    await asyncio.gather(*(store.commit({"shared": bytes([i]), f"k{i}": b""}) for i in range(64)))
    assert int(await psql("SELECT commits FROM caveau_leader")) - before <= 2
    assert await store.get("shared") == bytes([63])


async def test_read_ahead(store: PostgresqlStore) -> None:
    await store.commit({"k": b"1", "日本": b"2", "other": b"x"})
    assert await store.read_ahead(["k", "日本", "none"]) == {"k": b"1", "日本": b"2"}


async def test_a_key_too_long_for_the_index_is_an_invalid_request(store: PostgresqlStore) -> None:
    front = Store(store, PlainCipher())
    longest = bytes(range(1, 256)).decode("latin-1")[:200] * 20
    txn = front.begin()
    txn.put(longest, b"v")
    with pytest.raises(InvalidRequest, match="too long"):
        await front.commit(txn)
    while len(longest.encode()) > store.key_limit:
        longest = longest[:-1]
    txn = front.begin()
    txn.put(longest, b"v")
    await front.commit(txn)
    assert await store.get(longest) == b"v"


@pytest.mark.parametrize(("configured", "used"), [("off", "on"), ("local", "on"), ("remote_apply", "remote_apply")])
async def test_commits_wait_for_the_disk_and_synchronous_replicas(url, psql, database, configured, used):
    await psql(f"ALTER DATABASE {database} SET synchronous_commit = {configured}")
    try:
        async with open_store(url) as store:
            assert store._writer is not None
            connection = await store._writer.connected()
            assert await connection.fetchval("SHOW synchronous_commit") == used
    finally:
        await psql(f"ALTER DATABASE {database} RESET synchronous_commit")


async def test_tables_of_others_are_left_alone(url: str, psql: Psql) -> None:
    await psql("CREATE TABLE caveau_store (parent_path text, path text, key text, value bytea)")
    with pytest.raises(StoreError, match="another application"):
        await PostgresqlStore(url).open()


async def test_a_newer_schema_is_rejected(store: PostgresqlStore, url: str, psql: Psql) -> None:
    await store.close()
    await psql("UPDATE caveau_leader SET schema = 3")
    with pytest.raises(StoreError, match="newer Caveau"):
        await PostgresqlStore(url).open()


async def test_tables_are_not_created_if_disabled(url: str, psql: Psql) -> None:
    with pytest.raises(StoreError, match="is missing"):
        await PostgresqlStore(url, create=False).open()
    await psql("; ".join(PostgresqlStore(url).statements))
    async with open_store(url, create=False) as store:
        await store.commit({"k": b""})


async def test_errors_in_the_url_are_reported_without_the_password(
    postgresql: Cluster, database: str, url: str
) -> None:
    expected_errors = {
        postgresql.url(database, password="hunter2"): "password is wrong",
        postgresql.url("nowhere", password="secret-of-the-database"): "database does not exist",
        url.replace(str(postgresql.port), "1"): "cannot be reached",
        url + "?sslmode=hunter2": "sslmode",
    }
    for bad_url, text in expected_errors.items():
        with pytest.raises((StoreError, InvalidRequest), match=text) as failure:
            await PostgresqlStore(bad_url).open()
        assert "hunter2@" not in str(failure.value)
        assert "secret-of" not in str(failure.value)


async def test_a_user_that_may_not_make_tables(url: str, psql: Psql, postgresql: Cluster, database: str) -> None:
    await psql("CREATE ROLE weak LOGIN PASSWORD 'weak'")
    try:
        with pytest.raises(StoreError, match="lacks a permission"):
            await PostgresqlStore(postgresql.url(database, "weak", "weak")).open()
    finally:
        await psql("DROP ROLE weak")


async def test_an_unopened_store_raises_an_error(url: str) -> None:
    store = PostgresqlStore(url)
    for operation in (store.get("k"), store.list(""), store.read_ahead(["k"]), store.commit({})):
        with pytest.raises(StoreError, match="not open"):
            await operation


@pytest.mark.parametrize(
    ("settings", "text"),
    [
        ({}, "needs connection_url"),
        ({"connection_url": "postgres://db/x", "max_parallel": "-1"}, "max_parallel must be a number"),
        ({"connection_url": "postgres://db/x", "ha_enabled": "perhaps"}, "ha_enabled must be true or false"),
        ({"connection_url": "postgres://db/x", "ha_enabled": "true", "performance_multiplier": "11"}, "at most 10"),
        ({"connection_url": "postgres://db/x", "table": "t" * 64}, "1 to 63 bytes"),
    ],
)
def test_wrong_settings(settings: dict[str, str], text: str) -> None:
    with pytest.raises(InvalidRequest, match=text):
        PostgresqlStore.from_config(settings)


def test_settings() -> None:
    PostgresqlStore.from_config({
        "connection_url": "postgresql://u:p@a,b/x", "table": "t", "ha_table": "h", "ha_enabled": "true",
        "max_parallel": "128", "max_idle_connections": "2", "skip_create_table": "true",
        "max_connect_retries": "1",
    })  # fmt: skip


def test_the_documented_schema_matches() -> None:
    text = (Path(caveau.__file__).parent / "docs" / "details" / "postgresql.md").read_text()
    documented = text.split("```sql\n")[1].split("```")[0]
    statements = PostgresqlStore("postgres://db/x").statements
    assert re.sub(r"\s", "", documented).lower() == re.sub(r'[\s"]', "", ";".join(statements) + ";").lower()
