"""A state of which the last part is only in memory: it is read as one, and no crash leaves another than there was."""

from __future__ import annotations

import asyncio
import shutil
import sqlite3
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
from caveau.framework.errors import StoreError
from caveau.storage.copying import SLICE
from caveau.storage.inmem import InmemStore
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.wal import Entry
from caveau.storage.raft.state_machine.base import steps
from caveau.storage.raft.state_machine.sqlite import SqliteMachine
from caveau.storage.raft.state_machine.writer import Writer
from hypothesis import given
from hypothesis import strategies as st

VITAL = "keyring"


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[SqliteMachine]:
    path = tmp_path / "node"
    path.mkdir()
    machine = SqliteMachine(path, [VITAL])
    machine.open()
    yield machine
    machine.close()


def write(machine: SqliteMachine, rows: Mapping[str, bytes | None]) -> None:
    machine.apply(steps([Entry(commands.batch(rows), machine.index + 1, 1)]))


def get(machine: SqliteMachine, key: str) -> bytes | None:
    assert machine.table is not None
    return machine.table.get(key)


def log_size(folder: Path) -> int:
    (log,) = folder.glob("node/state-*-wal")
    return log.stat().st_size


def after_a_crash(tmp_path: Path) -> SqliteMachine:
    """What the next process finds."""
    shutil.copytree(tmp_path / "node", tmp_path / "after", dirs_exist_ok=True)
    found = SqliteMachine(tmp_path / "after")
    found.open()
    return found


def test_what_is_applied_is_read_at_once_and_in_the_file_later(machine: SqliteMachine, tmp_path: Path) -> None:
    write(machine, {"a": b"1", "b": b"1"})
    machine.store()
    write(machine, {"a": b"2", "b": None})
    assert (get(machine, "a"), get(machine, "b")) == (b"2", None)
    before = after_a_crash(tmp_path)
    assert (before.index, get(before, "a"), get(before, "b")) == (2, b"1", b"1")
    before.close()
    assert machine.store() == machine.index == 3
    assert (get(machine, "a"), get(machine, "b")) == (b"2", None)
    after = after_a_crash(tmp_path)
    assert (after.index, get(after, "a"), get(after, "b")) == (3, b"2", None)
    after.close()


def test_what_opens_the_node_is_on_disk_once_it_is_applied(machine: SqliteMachine, tmp_path: Path) -> None:
    write(machine, {"a": b"1"})
    write(machine, {VITAL: b"1"})
    after = after_a_crash(tmp_path)
    assert (after.index, get(after, "a"), get(after, VITAL)) == (3, b"1", b"1")
    after.close()


def test_what_cannot_be_written_is_still_read_and_written_later(
    machine: SqliteMachine, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(*_: object) -> None:
        raise sqlite3.OperationalError("no room")

    write(machine, {"a": b"1", "b": b"1"})
    with monkeypatch.context() as patch:
        patch.setattr(Writer, "write", full)
        with pytest.raises(StoreError, match="no room"):
            machine.store()
        write(machine, {"b": b"2"})
    assert (get(machine, "a"), get(machine, "b")) == (b"1", b"2")
    assert machine.store() == 3
    assert (get(machine, "a"), get(machine, "b")) == (b"1", b"2")


_KEYS = st.sampled_from(["a", "b", "d/a", "d/b", "d/e/a", "d/e/b", "d0", "é/a"])


@pytest.mark.slow
@given(
    batches=st.lists(st.dictionaries(_KEYS, st.sampled_from([b"1", b"2", None]), min_size=1), max_size=8),
    stored=st.lists(st.booleans(), min_size=8, max_size=8),
    after=st.sampled_from(["", "a", "b", "d/", "e/"]),
    limit=st.integers(0, 3),
)
def test_it_lists_as_one(
    tmp_path_factory: pytest.TempPathFactory,
    batches: list[dict[str, bytes | None]],
    stored: list[bool],
    after: str,
    limit: int,
) -> None:
    async def compare(machine: SqliteMachine) -> None:
        assert machine.table is not None
        whole = InmemStore()
        for batch, written in zip(batches, stored, strict=False):
            write(machine, batch)
            await whole.commit(batch)
            if written:
                machine.store()
        for prefix in ("", "d/", "d/e/", "é/"):
            assert await machine.table.list(prefix, after, limit) == await whole.list(prefix, after, limit)

    machine = SqliteMachine(tmp_path_factory.mktemp("node"))
    machine.open()
    try:
        asyncio.run(compare(machine))
    finally:
        machine.close()


def test_sqlites_log_begins_anew_with_every_checkpoint(machine: SqliteMachine, tmp_path: Path) -> None:
    sizes = set()
    for _ in range(3):
        write(machine, {f"k{i}": bytes(1 << 12) for i in range(20)})
        machine.checkpoint()
        sizes.add(log_size(tmp_path))
    assert max(sizes) < 1.5 * min(sizes)


def test_if_it_has_grown_it_is_cut_little_by_little(machine: SqliteMachine, tmp_path: Path) -> None:
    for i in range(6):
        write(machine, {f"k{i}": bytes(1000 << 12)})
        machine.store()
    before = log_size(tmp_path)
    machine.checkpoint()
    write(machine, {"k": b""})
    machine.store()
    assert log_size(tmp_path) == before - SLICE


def test_transfers_in_progress_end_when_the_node_stops(machine: SqliteMachine, tmp_path: Path) -> None:
    write(machine, {"k": b"v"})
    source, sink = machine.source(), machine.sink()
    sink.write(source.read(0, 100))
    machine.close()
    assert not machine.transfers
    with pytest.raises(ValueError, match="closed file"):
        source.read(0, 1)
    assert not list((tmp_path / "node").glob("sending*"))
