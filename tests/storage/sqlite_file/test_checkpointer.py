"""No checkpoint starts when there are no pages to copy.

Older versions of SQLite lose rows in that case if another connection commits at the same moment. Reproducing this takes
about 10,000 attempts, so these tests inspect each checkpoint as it starts instead.
"""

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
from caveau.storage.sqlite.store import SqliteStore


@pytest.fixture
def started_checkpoints(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[tuple[int, int]]]:
    """For each checkpoint that started: the number of pages in the WAL, and how many of them were already copied."""
    checkpoints: list[tuple[int, int]] = []
    indexes: list[int] = []  # Closing one early would release SQLite's locks on the file.
    connect = sqlite3.connect

    def trace(statement: str) -> None:
        if "wal_checkpoint" in statement:
            if not indexes:
                indexes.append(os.open(next(tmp_path.glob("**/*-shm")), os.O_RDONLY))
            header = os.pread(indexes[0], 100, 0)  # https://sqlite.org/walformat.html#the_wal_index_file_format
            checkpoints.append((*struct.unpack_from("=I", header, 16), *struct.unpack_from("=I", header, 96)))

    def traced_connect(*arguments: Any, **options: Any) -> sqlite3.Connection:
        connection = connect(*arguments, **options)
        connection.set_trace_callback(trace)
        return connection

    monkeypatch.setattr(sqlite3, "connect", traced_connect)
    yield checkpoints
    for index in indexes:
        os.close(index)


def test_a_node_stores_while_it_checkpoints(started_checkpoints: list[tuple[int, int]], tmp_path: Path) -> None:
    machine = SqliteStateMachine(tmp_path)
    machine.open()
    storing = True

    def checkpoint() -> None:
        while storing:
            machine.checkpoint()

    checkpointer = Thread(target=checkpoint)
    checkpointer.start()
    for number in range(300):
        machine.apply(to_updates([Entry(commands.encode_batch({f"k{number}": b"v"}), machine.index + 1, 1)]))
        machine.flush()
    storing = False
    checkpointer.join()
    machine.checkpoint()
    machine.checkpoint()
    assert started_checkpoints
    assert [pages for pages in started_checkpoints if pages[0] and pages[0] <= pages[1]] == []
    assert machine.table is not None
    assert [number for number in range(300) if machine.table.get(f"k{number}") is None] == []
    machine.close()


async def test_deleting_absent_keys_starts_no_empty_checkpoint(
    started_checkpoints: list[tuple[int, int]], tmp_path: Path
) -> None:
    """Such a commit writes nothing to the WAL."""
    store = SqliteStore(tmp_path)
    await store.open()
    keys = [str(number) for number in range(200)]  # enough to trigger a checkpoint after the commit
    await store.commit(dict.fromkeys(keys, b"v"))
    for _ in range(5):
        await store.commit(dict.fromkeys(keys, None))
    await store.close()
    assert started_checkpoints
    assert [pages for pages in started_checkpoints if pages[0] and pages[0] <= pages[1]] == []
