"""Staging a snapshot for a restore, across crashes and leader changes."""

import asyncio
import shutil
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from caveau.common.errors import StoreError
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.commands import EntryKind
from caveau.storage.raft.log.wal import Entry
from caveau.storage.raft.state_machine.base import to_updates
from caveau.storage.raft.state_machine.sqlite import SqliteStateMachine
from caveau.storage.sqlite_file.table import connect
from caveau.tests.support.waiting import eventually

from ..cluster import cluster


def entry(index: int, kind: EntryKind = EntryKind.BATCH, **rows: bytes | None) -> Entry:
    plain = {EntryKind.RESTORE: commands.RESTORE, EntryKind.DROP: commands.DROP}
    return Entry(plain.get(kind) or commands.encode_batch(rows, kind), index, 1)


LOG = [
    entry(2, a=b"old", b=b"old"),
    entry(3, EntryKind.STAGE),
    entry(4, EntryKind.STAGE, a=b"new"),
    entry(5, b=b"later"),
    entry(6, EntryKind.STAGE, c=b"new"),
    entry(7, EntryKind.RESTORE),
    entry(8, d=b"last"),
]


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[SqliteStateMachine]:
    state_machine = opened(tmp_path)
    yield state_machine
    state_machine.close()


def opened(path: Path) -> SqliteStateMachine:
    machine = SqliteStateMachine(path)
    machine.open()
    return machine


def rows(machine: SqliteStateMachine) -> dict[str, bytes]:
    machine.flush()
    assert machine.table is not None
    with closing(connect(machine.table.path)) as reader:
        return dict(reader.execute("SELECT k, v FROM entries"))


def files(path: Path) -> list[str]:
    return sorted(file.name.partition("-")[0] for file in path.glob("*.sqlite3"))


def test_the_staged_snapshot_replaces_the_state_at_the_restore_entry(
    machine: SqliteStateMachine, tmp_path: Path
) -> None:
    for log_entry in LOG:
        before = rows(machine)
        machine.apply(to_updates([log_entry]))
        if log_entry.index in (3, 4, 6):
            assert rows(machine) == before
            assert machine.staging_index == 3
    assert rows(machine) == {"a": b"new", "c": b"new", "d": b"last"}
    assert (machine.index, machine.staging_index) == (8, 0)
    assert files(tmp_path) == ["state"]


def test_a_restore_is_never_ahead_of_the_durable_log(machine: SqliteStateMachine, tmp_path: Path) -> None:
    """Otherwise, this node would not start again."""

    def full(index: int) -> None:
        raise StoreError(f"entry {index} is not on disk")

    machine.apply(to_updates(LOG[:5]))
    machine.wait_for_log = full
    with pytest.raises(StoreError, match="entry 7 is not on disk"):
        machine.apply(to_updates(LOG[5:6]))
    assert (machine.index, files(tmp_path)) == (6, ["staged", "state"])


@pytest.mark.parametrize("crash", range(1, 9))
def test_replaying_the_log_after_a_crash_completes_the_restore(tmp_path: Path, crash: int) -> None:
    """A crash can leave the state file at any entry, and the staging file at least as far."""
    path, kept = tmp_path / "running", tmp_path / "kept"
    path.mkdir()
    kept.mkdir()
    machine = opened(path)
    machine.apply(to_updates([log_entry for log_entry in LOG if log_entry.index <= crash]))
    machine.checkpoint()
    for file in path.glob("state-*"):
        shutil.copy(file, kept)
    machine.apply(to_updates([log_entry for log_entry in LOG if crash < log_entry.index < 7]))
    for file in path.glob("staged-*"):
        shutil.copy(file, kept)
    machine.close()
    after = opened(kept)
    assert after.index == max(crash, 1)
    assert bool(after.staging_index) == (3 <= crash < 7)
    after.apply(to_updates([log_entry for log_entry in LOG if log_entry.index > after.index]))
    assert rows(after) == {"a": b"new", "c": b"new", "d": b"last"}
    after.close()


def test_a_missing_or_outdated_staging_file_is_reported(machine: SqliteStateMachine, tmp_path: Path) -> None:
    machine.apply(to_updates(LOG[:2]))
    short = tmp_path / "short"
    (staged,) = tmp_path.glob("staged-*.sqlite3")
    machine.close()
    shutil.copy(staged, short)
    again = opened(tmp_path)
    again.apply(to_updates(LOG[2:4]))
    again.close()
    staged.unlink()
    with pytest.raises(StoreError, match="is missing"):
        opened(tmp_path)
    shutil.copy(short, staged)
    with pytest.raises(StoreError, match="ends at entry 3, but should contain entry 4"):
        opened(tmp_path)


def test_a_dropped_staging_file_is_deleted_at_the_next_checkpoint(machine: SqliteStateMachine, tmp_path: Path) -> None:
    machine.apply(to_updates([*LOG[:3], entry(5, EntryKind.DROP)]))
    assert machine.staging_index == 0
    assert files(tmp_path) == ["staged", "state"]
    machine.checkpoint()
    assert files(tmp_path) == ["state"]
    machine.apply(to_updates([entry(6, EntryKind.RESTORE)]))
    assert rows(machine) == {"a": b"old", "b": b"old"}


@pytest.mark.simulated
async def test_a_new_leader_drops_the_staged_snapshot(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", long_timeouts=True) as three:
        leader = await three.leader()
        await leader.propose({f"k{i}": b"v" * 100 for i in range(5000)})
        await leader.snapshot(str(tmp_path / "saved"))

        async def restore_across_a_leader_change() -> None:
            async with leader.restoring(str(tmp_path / "saved")) as switch:
                await eventually(lambda: all(node._state_machine.staging_index for node in three.nodes.values()))
                await leader.propose({"kept": b"v"})
                await leader.transfer_leadership()
                await eventually(lambda: leader.leader is not None and not leader.is_leader)
                await switch()

        with pytest.raises(StoreError, match="not the leader"):
            await restore_across_a_leader_change()
        await eventually(lambda: not any(node._state_machine.staging_index for node in three.nodes.values()))
        other = await three.leader()
        await other.propose({"later": b"v"})
        for node in three.nodes.values():
            await node.read_index()
            assert node.table.get("kept") == b"v"
        async with other.restoring(str(tmp_path / "saved")) as switch:
            await three.crash(next(name for name, node in three.nodes.items() if node is not other))
            await switch()
        assert other.table.get("kept") is None


@pytest.mark.slow
@pytest.mark.simulated
async def test_a_node_that_joins_during_a_restore_gets_the_restored_state(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a") as log_entry:
        leader = log_entry.nodes["a"]
        await leader.propose({f"k{i}": b"v" * 1000 for i in range(3000)})
        await leader.snapshot(str(tmp_path / "saved"))
        await leader.propose({"late": b"v"})
        for number in range(2000):  # so that the log is compacted
            await leader.propose({"n": str(number).encode()})
        async with leader.restoring(str(tmp_path / "saved")) as switch:
            joining = asyncio.create_task(log_entry.join("b", voter=False))
            await eventually(lambda: "b" in log_entry.nodes and log_entry.nodes["b"]._supervisor.node_loop is not None)
            await asyncio.sleep(0.3)
            assert log_entry.nodes["b"].status.last_applied < leader.status.last_applied
            await switch()
        new = await joining
        await eventually(lambda: new.last_applied >= leader.last_applied, 60)
        await new.read_index()
        assert new.table.get("k0") == b"v" * 1000
        assert new.table.get("late") is None
