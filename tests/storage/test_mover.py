"""No checkpoint begins with nothing to move: older versions of SQLite lose rows then, if another connection commits at
that moment. That takes some 10,000 attempts to see, so each checkpoint is looked at as it begins."""

from __future__ import annotations

import os
import sqlite3
import struct
from collections.abc import Iterator
from pathlib import Path
from threading import Thread
from typing import Any

import pytest
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.wal import Entry
from caveau.storage.raft.state_machine.base import to_updates
from caveau.storage.raft.state_machine.sqlite import SqliteStateMachine
from caveau.storage.sqlite import SqliteStore


@pytest.fixture
def begun(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[tuple[int, int]]]:
    """Of each checkpoint that has begun: how many pages SQLite's log held, and how many of them were moved before."""
    found: list[tuple[int, int]] = []
    indexes: list[int] = []  # to close one would take away the locks that SQLite has on it
    connect = sqlite3.connect

    def look(statement: str) -> None:
        if "wal_checkpoint" in statement:
            if not indexes:
                indexes.append(os.open(next(tmp_path.glob("**/*-shm")), os.O_RDONLY))
            header = os.pread(indexes[0], 100, 0)  # https://sqlite.org/walformat.html#the_wal_index_file_format
            found.append((*struct.unpack_from("=I", header, 16), *struct.unpack_from("=I", header, 96)))

    def watched(*arguments: Any, **options: Any) -> sqlite3.Connection:
        connection = connect(*arguments, **options)
        connection.set_trace_callback(look)
        return connection

    monkeypatch.setattr(sqlite3, "connect", watched)
    yield found
    for index in indexes:
        os.close(index)


def test_a_node_stores_while_it_checkpoints(begun: list[tuple[int, int]], tmp_path: Path) -> None:
    machine = SqliteStateMachine(tmp_path)
    machine.open()
    storing = True

    def checkpoint() -> None:
        while storing:
            machine.checkpoint()

    beside = Thread(target=checkpoint)
    beside.start()
    for number in range(300):
        machine.apply(to_updates([Entry(commands.encode_batch({f"k{number}": b"v"}), machine.index + 1, 1)]))
        machine.flush()
    storing = False
    beside.join()
    machine.checkpoint()
    machine.checkpoint()
    assert begun
    assert [each for each in begun if each[0] and each[0] <= each[1]] == []
    assert machine.table is not None
    assert [number for number in range(300) if machine.table.get(f"k{number}") is None] == []
    machine.close()


async def test_a_store_is_told_to_remove_what_is_not_there(begun: list[tuple[int, int]], tmp_path: Path) -> None:
    """Such a commit writes nothing into the log."""
    store = SqliteStore(tmp_path)
    await store.open()
    keys = [str(number) for number in range(200)]  # so many that their commit is followed by a checkpoint
    await store.commit(dict.fromkeys(keys, b"v"))
    for _ in range(5):
        await store.commit(dict.fromkeys(keys, None))
    await store.close()
    assert begun
    assert [each for each in begun if each[0] and each[0] <= each[1]] == []
