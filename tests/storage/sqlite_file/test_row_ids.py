"""A write to one entry never removes the value of another, even after the disk has lost a write."""

import asyncio
import sqlite3
from contextlib import closing

import pytest
from caveau.storage.location import Location
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.wal import Entry
from caveau.storage.raft.state_machine.base import to_updates
from caveau.storage.raft.state_machine.sqlite import SqliteStateMachine
from caveau.storage.sqlite.store import SqliteStore
from caveau.storage.sqlite_file import digest
from caveau.storage.sqlite_file.row_ids import use_random_ids
from caveau.tests.storage.damage.stores import overwrite, write_sqlite

OLD, A, B, NEW = (letter * 850 for letter in (b"o", b"a", b"b", b"n"))


def write_state_machine(path, batches):
    with closing(SqliteStateMachine(path)) as state:
        state.open()
        for batch in batches:
            state.apply(to_updates([Entry(commands.encode_batch(batch), state.index + 1, 1)]))


@pytest.fixture(params=["raft", "sqlite"])
def write(request, tmp_path):
    """A function that opens the store, commits batches, closes it, and returns its file."""

    def write(*batches):
        is_raft = request.param == "raft"
        write_state_machine(tmp_path, batches) if is_raft else asyncio.run(write_sqlite(tmp_path, batches))
        return max(tmp_path.glob("*.sqlite3"))

    return write


def connect(file):
    return closing(sqlite3.connect(file, isolation_level=None))


def entries(file):
    with connect(file) as connection:
        return dict(connection.execute("SELECT k, v FROM entries"))


def digest_error(file):
    with connect(file) as connection:
        return digest.stored(connection) - digest.compute(connection)


def lose_value(file, before, value):
    """Undo the last write to the page that has ``value``."""
    page = file.read_bytes().index(value) // 4096 * 4096
    overwrite(file, page, before[page : page + 4096])


def share_a_row(file):
    """Turn an empty store into one of an earlier release, in which ``a`` has lost its value and ``b`` got its row."""
    with connect(file) as connection:
        connection.execute("DELETE FROM large")
        connection.execute("INSERT INTO entries VALUES ('old', ?)", (OLD,))
    before = file.read_bytes()
    with connect(file) as connection:
        connection.execute("INSERT INTO entries VALUES ('a', ?)", (A,))
    lose_value(file, before, A)
    with connect(file) as connection:
        connection.execute("INSERT INTO entries VALUES ('b', ?)", (B,))
    assert entries(file) == {"old": OLD, "a": B, "b": B}


@pytest.mark.parametrize("replacement", [NEW, b"short", None], ids=["long", "short", "deleted"])
def test_replacing_a_lost_value_keeps_the_values_that_were_written_since(write, replacement):
    before = write({"old": OLD}).read_bytes()
    lose_value(write({"a": A}), before, A)
    stored = entries(write({"b": B}, {"a": replacement}))
    assert (stored["old"], stored["b"], stored.get("a")) == (OLD, B, replacement)


def test_an_entry_that_is_back_after_its_deletion_does_not_take_the_value_of_another(write):
    file = write({"deleted": A})
    before = file.read_bytes()
    write({"deleted": None})
    overwrite(file, 4096, before[4096:8192])  # the root of ``kv``
    assert entries(write({"b": B}, {"deleted": None})) == {"b": B}


def test_entries_that_share_a_row_are_separated_and_the_digest_still_shows_the_loss(write):
    share_a_row(file := write())
    error = digest_error(file)
    assert entries(write()) == {"old": OLD, "a": B, "b": B}  # the barrier rejects the value under the wrong key
    assert digest_error(file) == error != 0
    assert entries(write({"a": NEW})) == {"old": OLD, "a": NEW, "b": B}


def test_entries_that_refer_to_the_same_lost_row_stay_damaged(write):
    share_a_row(file := write())
    with connect(file) as connection:
        connection.execute("DELETE FROM large WHERE v = ?", (B,))
    assert entries(write({"c": NEW})) == {"old": OLD, "a": None, "b": None, "c": NEW}


def test_a_restored_copy_of_an_earlier_release_is_separated(tmp_path):
    share_a_row(copy := Location.find(asyncio.run(write_sqlite(tmp_path / "old", []))).database)

    async def restore_and_overwrite():
        store = SqliteStore(tmp_path / "new")
        await store.open()
        try:
            async with store.restoring(str(copy)) as switch:
                await switch()
            await store.commit({"a": NEW})
            return await store.get("b")
        finally:
            await store.close()

    assert asyncio.run(restore_and_overwrite()) == B


def test_only_the_first_start_reads_the_keys(write):
    with connect(write({f"key/{number}": A for number in range(1000)})) as connection:
        connection.execute("SELECT 1 FROM large").fetchone()  # loads the schema
        steps = []
        connection.set_progress_handler(lambda: steps.append(1), 100)
        use_random_ids(connection)
        assert (steps, connection.total_changes) == ([], 0)


def test_a_store_whose_keys_cannot_be_read_stops_reusing_rows_too(write, caplog):
    share_a_row(file := write())
    overwrite(file, 4096, bytes(4096))
    with connect(file) as connection:
        use_random_ids(connection)
        assert connection.execute("INSERT INTO large (v) VALUES (?)", (NEW,)).lastrowid > 3
    assert "the next start tries again" in caplog.text
