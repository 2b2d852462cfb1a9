"""A state that is staged: after every crash it is as far as the state says, and another is not lost for it."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from caveau.framework.errors import StoreError
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.commands import Kind
from caveau.storage.raft.log.wal import Entry
from caveau.storage.raft.state_machine.base import steps
from caveau.storage.raft.state_machine.sqlite import SqliteMachine
from caveau.storage.table import connect

from ..cluster import cluster, until


def entry(index: int, kind: Kind = Kind.BATCH, **rows: bytes | None) -> Entry:
    plain = {Kind.RESTORE: commands.RESTORE, Kind.DROP: commands.DROP}
    return Entry(plain.get(kind) or commands.batch(rows, kind), index, 1)


LOG = [
    entry(2, a=b"old", b=b"old"),
    entry(3, Kind.STAGE),
    entry(4, Kind.STAGE, a=b"new"),
    entry(5, b=b"later"),
    entry(6, Kind.STAGE, c=b"new"),
    entry(7, Kind.RESTORE),
    entry(8, d=b"last"),
]


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[SqliteMachine]:
    made = opened(tmp_path)
    yield made
    made.close()


def opened(path: Path) -> SqliteMachine:
    machine = SqliteMachine(path)
    machine.open()
    return machine


def rows(machine: SqliteMachine) -> dict[str, bytes]:
    machine.store()
    assert machine.table is not None
    with closing(connect(machine.table.path)) as reader:
        return dict(reader.execute("SELECT k, v FROM entries"))


def files(path: Path) -> list[str]:
    return sorted(found.name.partition("-")[0] for found in path.glob("*.sqlite3"))


def test_it_takes_the_place_of_the_state_at_one_entry(machine: SqliteMachine, tmp_path: Path) -> None:
    for one in LOG:
        before = rows(machine)
        machine.apply(steps([one]))
        if one.idx in (3, 4, 6):
            assert rows(machine) == before
            assert machine.staging == 3
    assert rows(machine) == {"a": b"new", "c": b"new", "d": b"last"}
    assert (machine.index, machine.staging) == (8, 0)
    assert files(tmp_path) == ["state"]


def test_it_is_never_ahead_of_the_log(machine: SqliteMachine, tmp_path: Path) -> None:
    """Otherwise, this node would not start again."""

    def full(index: int) -> None:
        raise StoreError(f"entry {index} is not on disk")

    machine.apply(steps(LOG[:5]))
    machine.log_first = full
    with pytest.raises(StoreError, match="entry 7 is not on disk"):
        machine.apply(steps(LOG[5:6]))
    assert (machine.index, files(tmp_path)) == (6, ["staged", "state"])


@pytest.mark.parametrize("crash", range(1, 9))
def test_after_a_crash_the_log_leads_to_the_same(tmp_path: Path, crash: int) -> None:
    """On disk is the state of any entry, and at least as much of what is staged."""
    path, kept = tmp_path / "running", tmp_path / "kept"
    path.mkdir()
    kept.mkdir()
    machine = opened(path)
    machine.apply(steps([one for one in LOG if one.idx <= crash]))
    machine.checkpoint()
    for file in path.glob("state-*"):
        shutil.copy(file, kept)
    machine.apply(steps([one for one in LOG if crash < one.idx < 7]))
    for file in path.glob("staged-*"):
        shutil.copy(file, kept)
    machine.close()
    after = opened(kept)
    assert after.index == max(crash, 1)
    assert bool(after.staging) == (3 <= crash < 7)
    after.apply(steps([one for one in LOG if one.idx > after.index]))
    assert rows(after) == {"a": b"new", "c": b"new", "d": b"last"}
    after.close()


def test_one_that_is_missing_or_too_short_is_named(machine: SqliteMachine, tmp_path: Path) -> None:
    machine.apply(steps(LOG[:2]))
    short = tmp_path / "short"
    (staged,) = tmp_path.glob("staged-*.sqlite3")
    machine.close()
    shutil.copy(staged, short)
    again = opened(tmp_path)
    again.apply(steps(LOG[2:4]))
    again.close()
    staged.unlink()
    with pytest.raises(StoreError, match="is missing"):
        opened(tmp_path)
    shutil.copy(short, staged)
    with pytest.raises(StoreError, match="ends at entry 3, and 4 was in it"):
        opened(tmp_path)


def test_what_was_dropped_goes_once_that_is_on_disk(machine: SqliteMachine, tmp_path: Path) -> None:
    machine.apply(steps([*LOG[:3], entry(5, Kind.DROP)]))
    assert machine.staging == 0
    assert files(tmp_path) == ["staged", "state"]
    machine.checkpoint()
    assert files(tmp_path) == ["state"]
    machine.apply(steps([entry(6, Kind.RESTORE)]))
    assert rows(machine) == {"a": b"old", "b": b"old"}


async def test_another_leader_drops_it(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", patient=True) as three:
        leader = await three.leader()
        await leader.propose({f"k{i}": b"v" * 100 for i in range(5000)})
        await leader.snapshot(str(tmp_path / "saved"))

        async def restore_in_vain() -> None:
            async with leader.restoring(str(tmp_path / "saved")) as switch:
                await until(lambda: all(node._machine.staging for node in three.nodes.values()))
                await leader.propose({"kept": b"v"})
                await leader.transfer()
                await until(lambda: leader.leader is not None and not leader.leading)
                await switch()

        with pytest.raises(StoreError, match="not the leader"):
            await restore_in_vain()
        await until(lambda: not any(node._machine.staging for node in three.nodes.values()))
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
async def test_a_node_that_joins_while_a_state_is_staged_gets_what_it_became(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a") as one:
        leader = one.nodes["a"]
        await leader.propose({f"k{i}": b"v" * 1000 for i in range(3000)})
        await leader.snapshot(str(tmp_path / "saved"))
        await leader.propose({"late": b"v"})
        for number in range(2000):  # so that the log does not have all
            await leader.propose({"n": str(number).encode()})
        async with leader.restoring(str(tmp_path / "saved")) as switch:
            joining = asyncio.create_task(one.join("b", voter=False))
            await until(lambda: "b" in one.nodes and one.nodes["b"]._rounds is not None)
            await asyncio.sleep(0.3)
            assert one.nodes["b"].status.applied < leader.status.applied
            await switch()
        new = await joining
        await until(lambda: new.index >= leader.index, 60)
        await new.read_index()
        assert new.table.get("k0") == b"v" * 1000
        assert new.table.get("late") is None
