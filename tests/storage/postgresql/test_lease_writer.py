"""The statements that acquire, use and release the lease, each against a database that has moved on."""

import asyncio

import asyncpg
import orjson
import pytest
from caveau.common.errors import OutcomeUnknown, StoreError
from caveau.storage.postgresql import lease_writer
from caveau.storage.postgresql.cluster_rows import LEASE_KEY, Lease
from caveau.storage.postgresql.commits import CommitStatements
from caveau.storage.postgresql.database import Database
from caveau.storage.postgresql.lease_writer import LeaseWriter
from caveau.storage.raft.interface import NotLeader

LEASE = Lease(epoch=4, node="a", address="", session_lock=1, commits=7, transferred=False)


class Tables:
    """A writer, on tables that have the epoch and the commits that precede ``LEASE``."""

    def __init__(self, database):
        self.database, self.reasons = database, []
        self.writer = LeaseWriter(database, 1, self._on_lease_lost)
        self.put = CommitStatements(database, logs_changes=False).for_batch({"k": b"v"})

    def _on_lease_lost(self, reason):
        self.reasons.append(reason)
        self.writer.abandon()

    async def set_row(self, assignment):
        await self.database.fetch(f"UPDATE caveau_leader SET {assignment}")

    async def row(self):
        return tuple((await self.database.fetch("SELECT schema, epoch, commits FROM caveau_leader"))[0])

    async def entries(self):
        entries = dict(await self.database.fetch("SELECT key, value FROM caveau_store"))
        assert entries.pop(b"other") == b"untouched"
        return entries

    def failing(self, *errors, written=False, meanwhile=""):
        """Return a commit whose first attempts raise ``errors``."""
        remaining = list(errors)

        async def commit(*arguments):
            if not remaining:
                return await self.put(*arguments)
            if written:
                await self.put(*arguments)
            if meanwhile:
                await self.set_row(meanwhile)
            raise remaining.pop(0)

        return commit


@pytest.fixture
async def tables(url, monkeypatch):
    monkeypatch.setattr(lease_writer, "_RETRY_INTERVAL_SECONDS", 0.0)
    monkeypatch.setattr(lease_writer, "_RECONNECT_TIMEOUT_SECONDS", 600.0)
    database = Database(url, "caveau_store", "caveau_leader", 1, 1)
    database.open()
    for statement in (*database.statements, "INSERT INTO caveau_store VALUES ('other', 'untouched')"):
        await database.fetch(statement)
    tables = Tables(database)
    await tables.set_row("epoch = 3, commits = 7")
    yield tables
    await database.close()


@pytest.fixture
async def leading(tables):
    assert await tables.writer.acquire(LEASE)
    return tables


async def test_a_lease_is_acquired_used_and_released(tables):
    writer = tables.writer
    assert (writer.lease, writer.unsettled_epoch) == (None, 0)
    assert await writer.acquire(LEASE)
    assert [await writer.write(tables.put) for _ in range(2)] == [8, 9]
    assert await tables.row() == (2, 4, 9)
    assert orjson.loads((await tables.entries())[LEASE_KEY])["released"] is False
    for _ in range(2):
        await writer.release()
    entries = await tables.entries()
    assert (await tables.row(), entries.keys()) == ((2, 4, 9), {b"k", LEASE_KEY})
    assert orjson.loads(entries[LEASE_KEY])["released"] is True
    with pytest.raises(NotLeader):
        await writer.write(tables.put)
    assert (writer.lease, tables.reasons, await tables.row()) == (None, [], (2, 4, 9))


@pytest.mark.parametrize("change", ["epoch = 4", "commits = 8"])
async def test_a_server_that_has_missed_a_takeover_or_a_commit_does_not_acquire_the_lease(tables, change):
    await tables.set_row(change)
    before = await tables.row()
    assert not await tables.writer.acquire(LEASE)
    assert (tables.writer.lease, await tables.row(), await tables.entries()) == (None, before, {})


async def test_a_failed_attempt_to_acquire_the_lease_closes_its_connection(tables):
    """Otherwise, a statement that has timed out could still take effect much later."""
    connection = await tables.writer._connect()
    await tables.database.fetch("ALTER TABLE caveau_leader ADD CHECK (epoch = 3)")
    with pytest.raises(asyncpg.CheckViolationError):
        await tables.writer.acquire(LEASE)
    assert connection.is_closed()


async def test_a_deposed_leader_does_not_release_the_lease_of_its_successor(leading):
    await leading.set_row("epoch = 5")
    before = await leading.entries()
    await leading.writer.release()
    assert (await leading.row(), await leading.entries()) == ((2, 5, 7), before)


@pytest.mark.parametrize("change", ["epoch = 5", "commits = 8", "commits = 6"])
async def test_a_commit_is_fenced(leading, change):
    await leading.set_row(change)
    before = await leading.row()
    with pytest.raises(NotLeader):
        await leading.writer.write(leading.put)
    assert (await leading.row(), b"k" in await leading.entries()) == (before, False)
    assert (leading.writer.lease, leading.writer.unsettled_epoch) == (None, 0)
    assert "a commit was rejected" in leading.reasons[0]


async def test_a_commit_that_has_waited_is_not_sent_under_the_next_lease(leading):
    async with leading.writer._lock:
        commit = asyncio.create_task(leading.writer.write(leading.put))
        await asyncio.sleep(0)
        leading.writer.lease = next_lease = Lease(5, "a", "", 1, 7, False)
    with pytest.raises(NotLeader):
        await commit
    assert leading.writer.lease is next_lease


@pytest.mark.parametrize("written", [True, False])
async def test_a_commit_takes_effect_once_although_its_connection_breaks(leading, written):
    connection = await leading.writer._connect()
    errors = ConnectionResetError(), asyncpg.AdminShutdownError("")
    assert await leading.writer.write(leading.failing(*errors, written=written)) == 8
    assert (await leading.row(), connection.is_closed()) == ((2, 4, 8), True)


@pytest.mark.parametrize("meanwhile", ["epoch = 5, commits = 8", "commits = 6"])
async def test_another_history_does_not_confirm_a_commit_in_doubt(leading, meanwhile):
    with pytest.raises(OutcomeUnknown, match="cannot be reached"):
        await leading.writer.write(leading.failing(ConnectionResetError(), meanwhile=meanwhile))
    assert (leading.writer.lease, leading.writer.unsettled_epoch) == (None, 4)


@pytest.mark.parametrize("error", [asyncpg.DiskFullError(""), StoreError("unreadable snapshot")])
async def test_a_commit_that_was_rolled_back_keeps_the_lease(leading, error):
    with pytest.raises(type(error)) as caught:
        await leading.writer.write(leading.failing(error))
    assert caught.value is error
    assert await leading.writer.write(leading.put) == 8


@pytest.mark.parametrize("errors", [(ConnectionResetError(), asyncpg.DiskFullError("")), (RuntimeError(),)])
async def test_the_number_of_a_commit_in_doubt_is_not_used_again(leading, errors):
    with pytest.raises(OutcomeUnknown):
        await leading.writer.write(leading.failing(*errors))
    assert (leading.writer.lease, await leading.row()) == (None, (2, 4, 7))


async def test_a_commit_is_not_resent_forever(leading, monkeypatch):
    async def commit(*_):
        monkeypatch.setattr(lease_writer, "_RECONNECT_TIMEOUT_SECONDS", 0.05)
        raise ConnectionResetError

    with pytest.raises(OutcomeUnknown):
        await leading.writer.write(commit)
