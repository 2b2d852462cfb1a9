"""How SQLite stores keep large values, and the conversion of older stores."""

import asyncio
import signal
import sqlite3
import subprocess
import sys
import threading
from contextlib import closing
from pathlib import Path

import pytest
from caveau.storage.sqlite.store import SqliteStore
from caveau.storage.sqlite_file.schema import FORMAT, convert, version

FORMAT_1 = """
PRAGMA journal_mode = WAL;
CREATE TABLE kv (k TEXT PRIMARY KEY, v BLOB NOT NULL) WITHOUT ROWID;
CREATE VIEW batch AS SELECT k, v FROM kv;
CREATE TRIGGER put INSTEAD OF INSERT ON batch WHEN new.v NOT NULL BEGIN
  INSERT INTO kv VALUES (new.k, new.v) ON CONFLICT (k) DO UPDATE SET v = excluded.v; END;
CREATE TRIGGER remove INSTEAD OF INSERT ON batch WHEN new.v IS NULL BEGIN DELETE FROM kv WHERE k = new.k; END;
PRAGMA application_id = 0x43415645;
PRAGMA user_version = 1;
"""
OLD = {
    "empty": b"",
    "a/small": b"s" * 100,
    "a/medium": b"m" * 50_000,
    **{f"b/long/{number}": bytes([number]) * 1_500_000 for number in range(3)},
}


@pytest.fixture
def old(tmp_path: Path) -> Path:
    """A store of format 1."""
    path = tmp_path / "old.db"
    with closing(sqlite3.connect(path)) as connection:
        connection.executescript(FORMAT_1)
        connection.executemany("INSERT INTO batch VALUES (?, ?)", OLD.items())
        connection.commit()
    return path


def count_large_values(path: Path) -> tuple[int, int]:
    """Return the number of keys whose value is stored separately, and the number of values in ``large``."""
    with closing(sqlite3.connect(path)) as reader:
        ((references,),) = reader.execute("SELECT count(*) FROM kv WHERE typeof(v) = 'integer'")
        ((rows,),) = reader.execute("SELECT count(*) FROM large WHERE length(v) > 1")
        return references, rows


async def test_a_long_value_leaves_nothing_behind(tmp_path: Path) -> None:
    store = SqliteStore(tmp_path / "x.db")
    await store.open()
    long = b"x" * 2000
    try:
        for values in ({"a": long, "b": long, "c": b""}, {"a": long[::-1], "b": b"short"}, {"c": long}, {"a": None}):
            await store.commit(values)
            for key, value in values.items():
                assert await store.get(key) == value
        assert count_large_values(tmp_path / "x.db") == (1, 1)
        assert await store.read_ahead(["a", "b", "c"]) == {"b": b"short", "c": long}
    finally:
        await store.close()


async def bytes_read() -> int:
    """Return how many bytes the event loop's thread has read from files so far."""
    counters = Path(f"/proc/self/task/{threading.get_native_id()}/io")
    return int((await asyncio.to_thread(counters.read_text)).split()[1])


async def test_a_search_does_not_read_the_long_values_that_it_passes(tmp_path: Path) -> None:
    store = SqliteStore(tmp_path / "x.db")
    await store.open()
    try:
        for number in range(3):
            await store.commit({f"long/{number}": bytes(31_000_000), f"long/{number}-": b""})
        before = await bytes_read()
        assert await store.get("long/1-") == b""
        assert len(await store.list("long/")) == 6
        assert await bytes_read() - before < 1_000_000
    finally:
        await store.close()


async def test_an_old_store_is_converted_when_it_is_opened(old: Path) -> None:
    store = SqliteStore(old)
    await store.open()
    try:
        assert {key: await store.get(key) for key in OLD} == OLD
        await store.commit({"a/medium": b"new", "b/long/0": None})
        assert await store.get("a/medium") == b"new"
        assert await store.list("b/long/") == ["1", "2"]
    finally:
        await store.close()
    assert count_large_values(old) == (2, 2)


@pytest.mark.slow
def test_a_conversion_survives_a_kill_at_any_statement(old: Path) -> None:
    """Each child kills itself before its n-th statement, and resumes the conversion from the previous child."""
    script = """
import os, signal, sqlite3, sys
from caveau.storage.sqlite_file.schema import convert
left = int(sys.argv[2])
def count(statement):
    global left
    left -= 1
    if not left:
        os.kill(os.getpid(), signal.SIGKILL)
connection = sqlite3.connect(sys.argv[1], isolation_level=None)
connection.set_trace_callback(count)
convert(connection)
"""
    killed = 0
    for number in (1, 2, 4, 8, 12, 16, 5, 8, 9, 10, 11, 1000):
        result = subprocess.run([sys.executable, "-c", script, old, str(number)], check=False)
        killed += result.returncode == -signal.SIGKILL
    assert result.returncode == 0
    assert killed > 6
    with closing(sqlite3.connect(old)) as reader:
        assert version(reader) == FORMAT
        assert dict(reader.execute("SELECT k, v FROM entries")) == OLD
        assert reader.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
    assert count_large_values(old) == (3, 3)


def test_a_converted_store_is_not_converted_again(old: Path) -> None:
    with closing(sqlite3.connect(old, isolation_level=None)) as connection:
        convert(connection)
        before = connection.total_changes
        convert(connection)
        assert connection.total_changes == before
