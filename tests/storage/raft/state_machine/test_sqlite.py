"""The SQLite state machine with its write buffer: reads see both, and a crash leaves a consistent earlier state."""

import asyncio
import shutil
import sqlite3
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
from caveau.common.errors import StoreError
from caveau.storage.inmem import InmemStore
from caveau.storage.raft.interface import Configuration, Server
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.wal import Entry
from caveau.storage.raft.state_machine.base import to_updates
from caveau.storage.raft.state_machine.sqlite import SqliteStateMachine
from caveau.storage.raft.state_machine.writer import Writer
from caveau.storage.sqlite_file.large_files import TRUNCATE_STEP_BYTES
from hypothesis import given
from hypothesis import strategies as st

CRITICAL_KEY = "keyring"


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[SqliteStateMachine]:
    path = tmp_path / "node"
    path.mkdir()
    machine = SqliteStateMachine(path, [CRITICAL_KEY])
    machine.open()
    yield machine
    machine.close()


def write(machine: SqliteStateMachine, rows: Mapping[str, bytes | None]) -> None:
    machine.apply(to_updates([Entry(commands.encode_batch(rows), machine.index + 1, 1)]))


def get(machine: SqliteStateMachine, key: str) -> bytes | None:
    assert machine.table is not None
    return machine.table.get(key)


def log_size(directory: Path) -> int:
    (log,) = directory.glob("node/state-*-wal")
    return log.stat().st_size


def after_a_crash(tmp_path: Path) -> SqliteStateMachine:
    """Open a copy of the files, as the next process would find them."""
    shutil.copytree(tmp_path / "node", tmp_path / "after", dirs_exist_ok=True)
    recovered = SqliteStateMachine(tmp_path / "after")
    recovered.open()
    return recovered


def test_applied_rows_are_readable_immediately_and_in_the_file_after_a_flush(
    machine: SqliteStateMachine, tmp_path: Path
) -> None:
    write(machine, {"a": b"1", "b": b"1"})
    machine.flush()
    write(machine, {"a": b"2", "b": None})
    assert (get(machine, "a"), get(machine, "b")) == (b"2", None)
    before = after_a_crash(tmp_path)
    assert (before.index, get(before, "a"), get(before, "b")) == (2, b"1", b"1")
    before.close()
    assert machine.flush() == machine.index == 3
    assert (get(machine, "a"), get(machine, "b")) == (b"2", None)
    after = after_a_crash(tmp_path)
    assert (after.index, get(after, "a"), get(after, "b")) == (3, b"2", None)
    after.close()


def test_a_critical_key_is_durable_as_soon_as_it_is_applied(machine: SqliteStateMachine, tmp_path: Path) -> None:
    write(machine, {"a": b"1"})
    write(machine, {CRITICAL_KEY: b"1"})
    after = after_a_crash(tmp_path)
    assert (after.index, get(after, "a"), get(after, CRITICAL_KEY)) == (3, b"1", b"1")
    after.close()


def test_a_configuration_survives_a_power_failure(machine: SqliteStateMachine, tmp_path: Path) -> None:
    configuration = Configuration((Server("a", "a:8201"), Server("b", "b:8201")), 2)
    machine.apply(to_updates([Entry(commands.encode_configuration(configuration), 2, 1)]))
    # Only a checkpoint syncs SQLite's WAL, so a power failure can lose everything that is not in the main file yet.
    shutil.copytree(tmp_path / "node", tmp_path / "after", ignore=shutil.ignore_patterns("*-wal", "*-shm"))
    after = SqliteStateMachine(tmp_path / "after")
    after.open()
    assert (after.index, after.configuration) == (2, configuration)
    after.close()


def test_a_restart_syncs_what_a_crashed_process_had_applied(
    machine: SqliteStateMachine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    configuration = Configuration((Server("a", "a:8201"), Server("b", "b:8201")), 2)
    monkeypatch.setattr(machine, "checkpoint", lambda: None)  # the process is killed first
    machine.apply(to_updates([Entry(commands.encode_configuration(configuration), 2, 1)]))
    synced: list[Path] = []
    monkeypatch.setattr("caveau.storage.raft.state_machine.sqlite.sync_path", synced.append)
    after = after_a_crash(tmp_path)
    (wal,) = tmp_path.glob("after/state-*-wal")
    assert after.configuration == configuration
    assert wal in synced
    after.close()


def test_rows_stay_buffered_after_a_failed_flush(machine: SqliteStateMachine, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object) -> None:
        raise sqlite3.OperationalError("no room")

    write(machine, {"a": b"1", "b": b"1"})
    with monkeypatch.context() as patch:
        patch.setattr(Writer, "write", full)
        with pytest.raises(StoreError, match="no room"):
            machine.flush()
        write(machine, {"b": b"2"})
    assert (get(machine, "a"), get(machine, "b")) == (b"1", b"2")
    assert machine.flush() == 3
    assert (get(machine, "a"), get(machine, "b")) == (b"1", b"2")


_KEYS = st.sampled_from(["a", "b", "d/a", "d/b", "d/e/a", "d/e/b", "d0", "é/a"])


@pytest.mark.slow
@given(
    batches=st.lists(st.dictionaries(_KEYS, st.sampled_from([b"1", b"2", None]), min_size=1), max_size=8),
    stored=st.lists(st.booleans(), min_size=8, max_size=8),
    after=st.sampled_from(["", "a", "b", "d/", "e/"]),
    limit=st.integers(0, 3),
)
def test_listings_merge_the_buffer_and_the_file(
    tmp_path_factory: pytest.TempPathFactory,
    batches: list[dict[str, bytes | None]],
    stored: list[bool],
    after: str,
    limit: int,
) -> None:
    async def compare(machine: SqliteStateMachine) -> None:
        assert machine.table is not None
        reference = InmemStore()
        for batch, written in zip(batches, stored, strict=False):
            write(machine, batch)
            await reference.commit(batch)
            if written:
                machine.flush()
        for prefix in ("", "d/", "d/e/", "é/"):
            assert await machine.table.list(prefix, after, limit) == await reference.list(prefix, after, limit)

    machine = SqliteStateMachine(tmp_path_factory.mktemp("node"))
    machine.open()
    try:
        asyncio.run(compare(machine))
    finally:
        machine.close()


def test_the_sqlite_wal_restarts_with_every_checkpoint(machine: SqliteStateMachine, tmp_path: Path) -> None:
    sizes = set()
    for _ in range(3):
        write(machine, {f"k{i}": bytes(1 << 12) for i in range(20)})
        machine.checkpoint()
        sizes.add(log_size(tmp_path))
    assert max(sizes) < 1.5 * min(sizes)


def test_a_large_sqlite_wal_is_truncated_in_steps(machine: SqliteStateMachine, tmp_path: Path) -> None:
    for i in range(6):
        write(machine, {f"k{i}": bytes(1000 << 12)})
        machine.flush()
    before = log_size(tmp_path)
    machine.checkpoint()
    write(machine, {"k": b""})
    machine.flush()
    assert log_size(tmp_path) == before - TRUNCATE_STEP_BYTES


def test_closing_the_state_machine_closes_open_snapshots(machine: SqliteStateMachine, tmp_path: Path) -> None:
    write(machine, {"k": b"v"})
    source = machine.create_snapshot()
    sink = machine.receive_snapshot(source.size_bytes)
    sink.write(source.read(0, 100))
    machine.close()
    assert not machine.open_snapshots
    with pytest.raises(ValueError, match="closed file"):
        source.read(0, 1)
    assert not list((tmp_path / "node").glob("*.part*"))
