"""Walks through a store that has only the required methods. ``conformance.py`` covers the built-in stores."""

import asyncio
import sqlite3
from contextlib import closing
from types import SimpleNamespace

import pytest
from caveau.common.errors import DamagedFile
from caveau.storage.inmem import InmemStore
from caveau.storage.physical.walk import key_batches, list_keys
from caveau.storage.sqlite_file.table import Table

KEYS = sorted(["a", "a-", "a/", "a//b", "a/b", "a/c/", "a/c/d/e", "a/c0", "a0", "é/日本", "z"])


@pytest.mark.parametrize("limit", [1, 2, 100])
@pytest.mark.parametrize("prefix", ["", "a/"])
async def test_a_walk_continues_after_any_key(prefix, limit):
    await (store := InmemStore()).commit(dict.fromkeys(KEYS, b""))
    minimal = SimpleNamespace(get=store.get, list=store.list)
    for after in ("", "a/c/d", "b", *KEYS):
        walked = [key async for keys in key_batches(minimal, prefix, after, limit) for key in keys]
        assert walked == [key for key in KEYS if key.startswith(prefix) and key > after]
        assert await list_keys(minimal, prefix, after, limit) == walked[:limit]


def test_a_walk_does_not_read_the_rows_before_its_prefix(tmp_path):
    with closing(sqlite3.connect(":memory:")) as reader:
        reader.execute("CREATE TABLE kv (k TEXT PRIMARY KEY, v) WITHOUT ROWID")
        reader.executemany("INSERT INTO kv VALUES (?, '')", [(f"a/{number}",) for number in range(1000)] + [("b/1",)])
        steps = []
        reader.set_progress_handler(lambda: steps.append(1), 1)
        assert Table(tmp_path, reader).keys("b/", "", 10) == ["b/1"]
    assert len(steps) < 200


@pytest.mark.parametrize("number", range(1, 8))
@pytest.mark.parametrize("limit", [1, 100])
@pytest.mark.parametrize("damaged", [b"\x03\x0db/", b"\x13\x0dA/", b"\x13\x0dz/"], ids=["number", "earlier", "later"])
def test_a_walk_under_a_prefix_does_not_skip_a_damaged_key(tmp_path, number, limit, damaged):
    """The first byte of ``damaged`` is the type of the key in the row's header."""
    file, name = tmp_path / "table", str(number).encode()
    with closing(sqlite3.connect(file)) as writer, writer:
        writer.execute("PRAGMA synchronous = OFF")
        writer.execute("CREATE TABLE kv (k TEXT PRIMARY KEY, v) WITHOUT ROWID")
        writer.executemany("INSERT INTO kv VALUES (?, '')", [(f"{folder}/{n}",) for folder in "bcd" for n in range(9)])
    file.write_bytes(file.read_bytes().replace(b"\x13\x0db/" + name, damaged + name))
    with closing(sqlite3.connect(file)) as reader:
        table = Table(file, reader)

        def walk(prefix: str) -> list[str]:
            keys = [""]
            while len(batch := table.keys(prefix, keys[-1], limit)) == limit:
                keys += batch
            return [*keys[1:], *batch]

        with pytest.raises(DamagedFile, match="out of order"):
            walk("b/")
        assert walk("d/") == [f"d/{n}" for n in range(9)]
        assert {type(key) for key in table.keys("", "", 100)} == {str}


@pytest.mark.parametrize("damaged", [b"\x03\x0dc/4", b"\x13\x0dA/4", b"\x13\x0dz/4", b"\x13\x0d\xe3/4", b"\x13\x0dc/0"])
def test_a_damaged_key_in_the_middle_of_a_folder_fails_only_the_listing_of_that_folder(tmp_path, damaged):
    file, names = tmp_path / "table", [str(number) for number in range(9)]
    with closing(sqlite3.connect(file)) as writer, writer:
        writer.execute("PRAGMA synchronous = OFF")
        writer.execute("CREATE TABLE kv (k TEXT PRIMARY KEY, v) WITHOUT ROWID")
        keys = [*(f"{folder}/{name}" for folder in "bcd" for name in names), "e/4", "f/1"]
        writer.executemany("INSERT INTO kv VALUES (?, '')", [(key,) for key in keys])
    content = file.read_bytes().replace(b"\x13\x0dc/4", damaged)
    file.write_bytes(content.replace(b"\x13\x0de/4", damaged.replace(b"c", b"e")))  # directly after the folder d/
    with closing(sqlite3.connect(file)) as reader:
        table = Table(file, reader)
        with pytest.raises(DamagedFile, match="out of order"):
            asyncio.run(table.list("c/", "", 100))
        assert [asyncio.run(table.list(prefix)) for prefix in ("b/", "d/")] == [names, names]
