"""A node with what disks do to it, and without the others."""

from __future__ import annotations

import asyncio
import errno
import os
import shutil
import socket
from collections.abc import AsyncIterator, Collection, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from math import inf
from pathlib import Path
from threading import Event, Lock, current_thread
from typing import Any

import pytest
from caveau.framework.errors import OutcomeUnknown, StoreError
from caveau.storage.raft import node_loop as rounds
from caveau.storage.raft.driver import Driver
from caveau.storage.raft.interface import MembershipRefused, NotLeader, Overloaded, Role, Server
from caveau.storage.raft.log.disk import Directory, File, Handle
from caveau.storage.raft.repair import inspect
from caveau.storage.raft.state_machine.base import Step
from caveau.storage.raft.state_machine.sqlite import SqliteMachine
from caveau.storage.raft.store import RaftStore
from caveau.storage.table import Table

from ..full_disk import file_size_limit
from .cluster import Events, cluster, until


@asynccontextmanager
async def opened(path: Path, new: bool = True, vital: Collection[str] = ()) -> AsyncIterator[Driver]:
    node = Driver("a", path, vital=vital)
    if new:
        await node.bootstrap("127.0.0.1:8201")
    await node.open()
    try:
        yield node
    finally:
        await node.close()


class Quota:
    """A ``Disk`` that takes nothing while it is ``full``; ``error``: what it says then."""

    def __init__(self, path: Path) -> None:
        self._inner = Directory(path)
        self.full, self.error = False, errno.ENOSPC

    def check(self) -> None:
        if self.full:
            raise OSError(self.error, os.strerror(self.error))

    def create(self, name: str, size: int) -> File:
        self.check()
        return QuotaFile(self, self._inner.create(name, size))

    def open(self, name: str) -> File:
        return QuotaFile(self, self._inner.open(name))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)


class QuotaFile:
    def __init__(self, quota: Quota, inner: File) -> None:
        self._quota, self._inner = quota, inner
        self.size = inner.size

    def write(self, data: bytes, offset: int) -> None:
        self._quota.check()
        self._inner.write(data, offset)

    def sync(self) -> None:
        self._inner.sync()

    def close(self) -> None:
        self._inner.close()


@pytest.mark.parametrize("error", [errno.ENOSPC, errno.EROFS])
async def test_a_leader_whose_disk_is_full_lets_another_lead_and_goes_on_when_there_is_room(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, error: int
) -> None:
    monkeypatch.setattr("caveau.storage.raft.driver._AGAIN", 0.05)
    quotas: dict[str, Quota] = {}
    async with cluster(
        tmp_path, "a", "b", "c", disk=lambda path: quotas.update({path.name: Quota(path)}) or quotas[path.name]
    ) as three:
        a = three.nodes["a"]
        await a.propose({"before": b"1"})
        quotas["a"].full, quotas["a"].error = True, error
        with suppress(OutcomeUnknown):  # the others may be quicker than the error
            await a.propose({"meanwhile": b"1"})
        await until(lambda: bool(a.status.failure))
        assert "goes on by itself once there is room" in a.status.failure
        assert three.events["a"].seen[-1] == ("failed", a.status.failure)
        with pytest.raises(StoreError, match=os.strerror(error)):
            await a.propose({"refused": b"1"})
        with pytest.raises(StoreError, match=os.strerror(error)):
            await a.read_index()
        second = await three.leader()
        assert second is not a
        await second.propose({"after": b"1"})
        assert a.status.failure
        quotas["a"].full = False
        await until(lambda: not a.status.failure)
        await until(lambda: a.table.get("after") == b"1")
        assert await a.read_index() >= second.status.commit
        for node in three.nodes.values():
            assert node.table.get("before") == b"1"
            assert node.table.get("refused") is None


async def test_a_node_goes_on_when_its_port_is_free_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("caveau.storage.raft.driver._AGAIN", 0.05)
    quotas: dict[str, Quota] = {}
    async with cluster(
        tmp_path, "a", "b", disk=lambda path: quotas.update({path.name: Quota(path)}) or quotas[path.name]
    ) as two:
        a = two.nodes["a"]
        quotas["a"].full = True
        with suppress(OutcomeUnknown):
            await a.propose({"k": b"1"})
        await until(lambda: a._transport._listener is None)
        with socket.create_server(("127.0.0.1", two.ports["a"])):
            quotas["a"].full = False
            await until(lambda: "address already in use" in caplog.text)
        await (await two.leader()).propose({"k": b"2"})


async def test_a_node_alone_goes_on_when_there_is_room_on_its_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("caveau.storage.raft.driver._AGAIN", 0.05)
    acknowledged = set()
    async with opened(tmp_path) as node:
        for limit in (4 << 20, 5 << 20):  # also when it has run full before
            with file_size_limit(limit):
                for i in range(40):
                    try:
                        await node.propose({f"{limit}/{i}": bytes(500_000)})
                    except StoreError:
                        break
                    acknowledged.add(f"{limit}/{i}")
                assert not node.leading
                with pytest.raises(StoreError, match="goes on by itself"):
                    await node.propose({"late": b""})
                await asyncio.sleep(0.2)
                assert node.status.failure
            await until(lambda: node.leading)
            await node.propose({"after": b""})
            acknowledged.add("after")
        assert set(await node.table.list("", limit=0)) >= {"after"}
        for key in acknowledged:
            assert node.table.get(key) is not None
    async with opened(tmp_path, new=False) as node:
        for key in acknowledged:
            assert node.table.get(key) is not None


async def test_a_disk_that_fails_stops_the_node_for_good(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("caveau.storage.raft.driver._AGAIN", 0.01)
    quotas: list[Quota] = []

    def open_disk(path: Path) -> Quota:
        quotas.append(Quota(path))
        return quotas[-1]

    node = Driver("a", tmp_path, disk=open_disk)
    await node.bootstrap("127.0.0.1:8201")
    await node.open()
    quotas[-1].full, quotas[-1].error = True, errno.EIO
    with pytest.raises(OutcomeUnknown, match="Input/output error"):
        await node.propose({"k": b"v"})
    quotas[-1].full = False
    await asyncio.sleep(0.1)
    assert "Input/output error" in node.status.failure
    await node.close()


async def test_a_change_of_members_does_not_outlast_a_round_that_fails(tmp_path: Path) -> None:
    quotas: list[Quota] = []

    def open_disk(path: Path) -> Quota:
        quotas.append(Quota(path))
        return quotas[-1]

    node = Driver("a", tmp_path, disk=open_disk)
    await node.bootstrap("127.0.0.1:8201")
    await node.open()
    node.crowded = lambda: True  # so that the sync is on a thread
    quotas[-1].full, quotas[-1].error = True, errno.EIO
    written = node.propose({"k": b"v"})
    async with asyncio.timeout(60):
        while node._rounds._syncing == inf:  # noqa: ASYNC110  # nobody tells
            await asyncio.sleep(0)
        results = await asyncio.gather(
            written, node.add(Server("b", "127.0.0.1:1")), node.transfer(), return_exceptions=True
        )
    assert [type(each) for each in results] == [OutcomeUnknown, StoreError, MembershipRefused]
    await node.close()


async def test_who_no_longer_waits_for_an_entry_is_forgotten(tmp_path: Path) -> None:
    async with opened(tmp_path) as node:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0):
                await node.applied(node.index + 1000)
        assert not node._raft.reads._unapplied


async def test_what_waits_for_a_majority_is_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("caveau.storage.raft.group_commit._MOST_BYTES", 1 << 20)
    async with cluster(tmp_path, "a", "b", "c") as three:
        leader = three.nodes["a"]
        await leader.propose({"k": b"v"})
        await three.crash("b")
        await three.crash("c")
        size, waits = leader._raft.log.size, []

        async def fill() -> None:
            for i in range(1000):
                leader.admit()
                waits.append(leader.propose({f"k{i}": bytes(10_000)}))
                await asyncio.sleep(0)

        with pytest.raises(Overloaded, match="wait to be committed already"):
            await fill()
        assert 100 <= len(waits) <= 110
        assert leader._raft.log.size - size < 1_200_000
        results = await asyncio.gather(*waits, return_exceptions=True)
        assert all(isinstance(result, OutcomeUnknown) for result in results)
        leader.admit()  # nothing waits any more


async def test_so_is_how_many_wait(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("caveau.storage.raft.group_commit._MOST", 3)
    async with opened(tmp_path) as node:
        waits = [node.propose({"k": b""}) for _ in range(3)]
        with pytest.raises(Overloaded, match="3 writes"):
            node.admit()
        await asyncio.gather(*waits)
        node.admit()


async def test_a_full_disk_is_named_and_stops_the_node_which_then_starts_again(tmp_path: Path) -> None:
    events = Events()
    acknowledged = 0
    async with opened(tmp_path) as node:
        node.subscribe(events)
        with file_size_limit(4 << 20):
            for i in range(40):
                try:
                    await node.propose({f"k{i}": bytes(500_000)})
                except StoreError:
                    break
                acknowledged += 1
        with pytest.raises(StoreError, match=r"cannot be written|disk"):
            await node.propose({"late": b""})
        assert not node.leading
        assert node.status.failure
        assert events.seen[-1][0] == "failed"
    assert 0 < acknowledged < 40
    async with opened(tmp_path, new=False) as node:
        assert set(await node.table.list("")) >= {f"k{i}" for i in range(acknowledged)}
        await node.propose({"after": b""})


def segments(path: Path) -> list[Path]:
    return sorted(path.glob("*.wal"))


async def test_a_flipped_bit_in_the_log_is_an_error_at_start(tmp_path: Path) -> None:
    async with opened(tmp_path) as node:
        await node.propose({"k": b"a value that is easy to find"})
        await node.propose({"k": b"another"})

    def flip() -> None:
        data = bytearray(segments(tmp_path)[-1].read_bytes())
        data[data.index(b"easy to find")] ^= 1
        segments(tmp_path)[-1].write_bytes(data)

    await asyncio.to_thread(flip)
    with pytest.raises(StoreError, match=r"0000000000000001\.wal of the log of the cluster is damaged"):
        await Driver("a", tmp_path).open()


async def test_a_log_that_is_gone_is_an_error_at_start(tmp_path: Path) -> None:
    async with opened(tmp_path) as node:
        await node.propose({"k": b""})
    await asyncio.to_thread(lambda: segments(tmp_path)[-1].unlink())
    with pytest.raises(StoreError, match="is empty, but entry 3 was applied"):
        await Driver("a", tmp_path).open()


async def test_a_state_that_is_gone_is_led_up_again_by_the_log(tmp_path: Path) -> None:
    async with opened(tmp_path) as node:
        await node.propose({"k": b"v"})

    def remove() -> None:
        for path in tmp_path.glob("state-*"):
            path.unlink()

    await asyncio.to_thread(remove)
    node = Driver("a", tmp_path)
    await node.bootstrap("127.0.0.1:8201")
    await node.open()
    assert node.table.get("k") == b"v"
    await node.close()


@pytest.mark.slow
async def test_the_log_stays_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("caveau.storage.raft.consensus.compaction.TAIL_BYTES", 1 << 20)
    async with opened(tmp_path) as node:
        for i in range(100):
            await node.propose({f"k{i % 7}": bytes(1 << 20)})
        await until(lambda: node.status.first > 80)
        await node.propose({"after": b""})
        await node.propose({"after": b""})
        assert len(await asyncio.to_thread(segments, tmp_path)) <= 3
    async with opened(tmp_path, new=False) as node:
        assert node.table.get("after") == b""


async def test_a_node_alone_has_no_entries_in_memory_that_its_state_has(tmp_path: Path) -> None:
    async with opened(tmp_path) as node:
        for i in range(700):
            await node.propose({f"k{i % 7}": b"v"})
        async with asyncio.timeout(120):
            while node.status.last - node.status.first >= 200:  # a slow machine may have dropped some of them before
                await node.propose({"k": b"v"})


async def test_proposals_of_one_moment_are_one_entry(tmp_path: Path) -> None:
    async with opened(tmp_path) as node:
        before = node.status.last
        indexes = await asyncio.gather(*(node.propose({"shared": bytes([i]), f"k{i}": b""}) for i in range(64)))
        assert set(indexes) == {before + 1}
        assert node.table.get("shared") == bytes([63])


async def test_nothing_counts_as_applied_before_everybody_is_told(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    applied, told = Event(), Event()
    apply = SqliteMachine.apply

    def slow(machine: SqliteMachine, steps: Sequence[Step]) -> None:
        apply(machine, steps)
        applied.set()
        told.wait(20)

    async with opened(tmp_path, vital=["k"]) as node:
        before = node.index
        monkeypatch.setattr(SqliteMachine, "apply", slow)
        write = node.propose({"k": b""})  # which a thread applies
        await asyncio.to_thread(applied.wait)
        assert (node.index, node.status.applied) == (before, before)
        later = asyncio.ensure_future(node.applied(before + 1))
        await asyncio.sleep(0)
        assert not later.done()
        told.set()
        await later
        assert node.index == await write == before + 1


async def test_what_is_too_long_is_refused_with_those_behind_it(tmp_path: Path) -> None:
    async with opened(tmp_path) as node:
        waits = [node.propose({"k": bytes(61 << 20)}), node.propose({"behind": b""})]
        results = await asyncio.gather(*waits, return_exceptions=True)
        assert all(
            isinstance(result, StoreError) and "more than the cluster takes" in str(result) for result in results
        )
        await node.propose({"after": b""})
        assert await node.table.list("") == ["after"]


async def test_without_a_majority_the_outcome_is_unknown_and_reads_are_refused(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c") as three:
        leader = three.nodes["a"]
        await leader.propose({"k": b"v"})
        await three.crash("b")
        await three.crash("c")
        with pytest.raises(OutcomeUnknown, match="leadership was lost"):
            await leader.propose({"k": b"w"})
        with pytest.raises(NotLeader, match="none is known"):
            await leader.propose({"k": b"x"})
        with pytest.raises(NotLeader):
            await leader.read_index()
        assert not leader.leading


async def test_it_is_what_the_rest_takes_it_for(tmp_path: Path) -> None:
    engine = Driver("a", tmp_path)
    with pytest.raises(StoreError, match="not open"):
        await engine.propose({})
    with pytest.raises(StoreError, match="not open"):
        engine.status  # noqa: B018
    with pytest.raises(ValueError, match="between 1 and 10"):
        Driver("a", tmp_path, multiplier=11)


class Stuck(Directory):
    """Nothing is synced until ``held`` is set, or while it is ``full``."""

    held = Event()
    held.set()
    full = False

    def open(self, name: str) -> Handle:
        return StuckFile(super().open(name))

    def create(self, name: str, size: int) -> Handle:
        return StuckFile(super().create(name, size))


class StuckFile(Handle):
    def __init__(self, inner: Handle) -> None:
        super().__init__(os.dup(inner._descriptor))
        inner.close()
        self.free = Lock()

    def sync(self) -> None:
        with using(self):
            Stuck.held.wait()
            if Stuck.full:
                raise OSError(errno.ENOSPC, "full")
            super().sync()

    def write(self, data: bytes, offset: int) -> None:
        with using(self):
            super().write(data, offset)


@contextmanager
def using(file: StuckFile) -> Iterator[None]:
    """The log is written by one thread at a time."""
    assert file.free.acquire(blocking=False)
    try:
        yield
    finally:
        file.free.release()


@pytest.mark.parametrize("crowded", [False, True])
async def test_the_event_loop_waits_for_a_quick_disk_unless_others_want_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, crowded: bool
) -> None:
    monkeypatch.setattr(rounds, "_QUICK", 60.0)
    synced = set()
    monkeypatch.setattr(Handle, "sync", lambda file: synced.add(current_thread()))
    async with opened(tmp_path) as node:
        node.crowded = lambda: crowded
        synced.clear()
        await node.propose({"k": b"v"})
        assert (current_thread() in synced) is not crowded


def stuck_at_a(path: Path) -> Directory:
    return Stuck(path) if path.name == "a" else Directory(path)


async def test_a_leader_does_not_wait_for_its_own_disk_if_the_others_are_quicker(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", disk=stuck_at_a, patient=True) as three:
        leader = await three.leader()
        await leader.propose({"k": b"before"})
        Stuck.held.clear()
        try:
            async with asyncio.timeout(60):
                await leader.propose({f"k{number}": b"v" for number in range(600)})  # it is time to write the state
                await leader.propose({"k": b"meanwhile"})
            assert leader.leading
            assert leader.table.get("k") == b"meanwhile"
            # If the process ended now, the node would still have a log that reaches as far as its state.
            await asyncio.to_thread(shutil.copytree, tmp_path / "a", tmp_path / "copy")
            assert (await asyncio.to_thread(inspect, tmp_path / "copy")).applied < leader.index
        finally:
            Stuck.held.set()
        await until(lambda: leader._raft.log.written)
        await leader.propose({"k": b"after"})


async def test_a_former_leader_waits_for_its_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rounds, "_QUICK", 60.0)  # usually, the event loop would wait for it
    async with cluster(tmp_path, "a", "b", "c", disk=stuck_at_a, patient=True) as three:
        leader, b = await three.leader(), three.nodes["b"]
        Stuck.held.clear()
        try:
            await leader.propose({"k": b"1"})
            await leader.transfer("b")
            await until(lambda: b.leading)
            await b.propose({"k": b"2"})
            assert leader._raft.role is Role.FOLLOWER
            assert b.status.peers[0].match < b.status.commit  # it promises nothing yet
        finally:
            Stuck.held.set()
        await until(lambda: leader.table.get("k") == b"2")


async def test_a_leader_whose_disk_turns_out_to_be_full_gets_from_others_what_it_had_not_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("caveau.storage.raft.driver._AGAIN", 0.05)
    async with cluster(tmp_path, "a", "b", "c", disk=stuck_at_a) as three:
        leader = await three.leader()
        Stuck.held.clear()
        try:
            for number in range(5):
                index = await leader.propose({"k": b"%d" % number})
            monkeypatch.setattr(Stuck, "full", True)
        finally:
            Stuck.held.set()
        await until(lambda: bool(leader.status.failure))
        assert leader._raft.log.on_disk < index
        monkeypatch.setattr(Stuck, "full", False)
        await until(lambda: not leader.status.failure and leader.index >= index)
        assert leader.table.get("k") == b"4"


async def test_reads_do_not_wait_for_a_disk_that_writes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with cluster(tmp_path, "a", "b", "c", disk=Stuck, patient=True) as three:
        leader = await three.leader()
        index = await leader.propose({"k": b"v"})
        for node in three.nodes.values():
            await node.applied(index)
        Stuck.held.clear()
        try:
            write = leader.propose({"k": b"later"})
            await until(lambda: all(node._raft.log.last > index for node in three.nodes.values()))
            async with asyncio.timeout(10):  # the disk stays stuck for longer
                for node in three.nodes.values():
                    assert await node.read_index() >= index
                    assert node.table.get("k") == b"v"
            assert not write.done()
            await until(lambda: leader.busy)
            monkeypatch.setattr(Table, "get", None)  # on the event loop, which may not wait for what is not in memory
            assert await RaftStore(leader).get("k") == b"v"
            monkeypatch.undo()
        finally:
            Stuck.held.set()
        await write
        assert leader.table.get("k") == await RaftStore(leader).get("k") == b"later"
