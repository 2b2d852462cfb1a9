"""The digest follows every commit, including those of an earlier release, and nothing else."""

import asyncio
import sqlite3
from contextlib import closing

import pytest
from caveau.storage.location import Location
from caveau.storage.sqlite_file import digest
from caveau.tests.storage.damage.stores import write_raft, write_sqlite

SMALL, LARGE = b"small value " * 3, b"large value " * 90
WRITES = [
    {"a": SMALL + b"1111", "b": LARGE + b"2222", "c": SMALL + b"3333", "d": LARGE + b"4444", "empty": b""},
    {"a": LARGE + b"5555", "b": SMALL + b"6666", "c": None, "d": None, "absent": None},
]


@pytest.fixture(params=["raft", "sqlite"])
def database(request, tmp_path):
    write_raft(tmp_path, WRITES) if request.param == "raft" else asyncio.run(write_sqlite(tmp_path, WRITES))
    return Location.find(tmp_path).database


def test_the_writes_of_an_earlier_release_keep_the_digest(database):
    with closing(sqlite3.connect(database, isolation_level=None)) as connection:
        for batch in WRITES:
            connection.executemany("INSERT INTO entries VALUES (?, ?)", batch.items())
            values = [value for (value,) in connection.execute("SELECT v FROM entries")]
            assert digest.stored(connection) == digest.compute(connection) == sum(map(digest.of_value, values))


@pytest.mark.parametrize("current", [b"value 5555", b"value 6666"])
def test_an_outdated_value_does_not_match(database, current):
    database.write_bytes(database.read_bytes().replace(current, b"value 1111"))
    with closing(sqlite3.connect(database)) as connection:
        assert not digest.matches(connection)


@pytest.mark.parametrize("statement", ["VACUUM", "DROP TRIGGER digest_delete"])
def test_a_digest_that_another_program_has_left_behind_is_no_alarm(database, statement):
    with closing(sqlite3.connect(database, isolation_level=None)) as connection:
        connection.execute(statement)
        connection.execute("DELETE FROM kv WHERE k = 'b'")
        assert digest.matches(connection)
        digest.create_if_absent(connection, "about" if "state" in database.name else "commits")
        assert digest.stored(connection) == digest.compute(connection)
