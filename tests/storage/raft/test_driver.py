"""A node with full, failing or stalled disks, or without a quorum."""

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
from caveau.common.errors import OutcomeUnknown, StoreError
from caveau.storage.raft.driver import Driver
from caveau.storage.raft.interface import MembershipRefused, NotLeader, Overloaded, Role, Server
from caveau.storage.raft.log.disk import Directory, File, OsFile
from caveau.storage.raft.repair import inspect
from caveau.storage.raft.state_machine.base import Update
from caveau.storage.raft.state_machine.sqlite import SqliteStateMachine
from caveau.storage.raft.store import RaftStore
from caveau.storage.sqlite_file.table import Table
from caveau.tests.simulation.simulation import stalled_disk
from caveau.tests.support.waiting import eventually

from ..full_disk import file_size_limit
from .cluster import RecordingListener, cluster


@asynccontextmanager
async def opened(path: Path, new: bool = True, critical_keys: Collection[str] = ()) -> AsyncIterator[Driver]:
    node = Driver("a", path, critical_keys=critical_keys)
    if new:
        await node.bootstrap("127.0.0.1:8201")
    await node.open()
    try:
        yield node
    finally:
        await node.close()


class QuotaDisk:
    """A ``Disk`` whose writes fail with the errno ``error`` while it is ``full``."""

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
    def __init__(self, quota: QuotaDisk, inner: File) -> None:
        self._quota, self._inner = quota, inner
        self.size = inner.size

    def write(self, data: bytes, offset: int) -> None:
        self._quota.check()
        self._inner.write(data, offset)

    def sync(self) -> None:
        self._inner.sync()

    def close(self) -> None:
        self._inner.close()


@pytest.mark.parametrize("error", [errno.ENOSPC, errno.EROFS, errno.EMFILE, errno.ENOMEM])
@pytest.mark.simulated
async def test_a_leader_with_a_full_disk_steps_down_and_resumes_when_there_is_space(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, error: int
) -> None:
    monkeypatch.setattr("caveau.storage.raft.supervisor._DISK_RETRY_INTERVAL_SECONDS", 0.05)
    quotas: dict[str, QuotaDisk] = {}
    async with cluster(
        tmp_path, "a", "b", "c", disk=lambda path: quotas.update({path.name: QuotaDisk(path)}) or quotas[path.name]
    ) as three:
        a = three.nodes["a"]
        await a.propose({"before": b"1"})
        quotas["a"].full, quotas["a"].error = True, error
        with suppress(OutcomeUnknown):  # the others may be quicker than the error
            await a.propose({"meanwhile": b"1"})
        await eventually(lambda: bool(a.status.failure))
        assert ("resumes automatically once there is free space" in a.status.failure) == (error == errno.ENOSPC)
        assert ("Download a snapshot before any restart" in a.status.failure) == (error == errno.EROFS)
        assert three.listeners["a"].events[-1] == ("failed", a.status.failure)
        with pytest.raises(StoreError, match=os.strerror(error)):
            await a.propose({"refused": b"1"})
        with pytest.raises(StoreError, match=os.strerror(error)):
            await a.read_index()
        second = await three.leader()
        assert second is not a
        await second.propose({"after": b"1"})
        assert a.status.failure
        quotas["a"].full = False
        await eventually(lambda: not a.status.failure)
        await eventually(lambda: a.table.get("after") == b"1")
        assert await a.read_index() >= second.status.commit_index
        for node in three.nodes.values():
            assert node.table.get("before") == b"1"
            assert node.table.get("refused") is None


@pytest.mark.simulated
async def test_a_node_resumes_when_its_port_is_free_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("caveau.storage.raft.supervisor._DISK_RETRY_INTERVAL_SECONDS", 0.05)
    quotas: dict[str, QuotaDisk] = {}
    async with cluster(
        tmp_path, "a", "b", disk=lambda path: quotas.update({path.name: QuotaDisk(path)}) or quotas[path.name]
    ) as two:
        a = two.nodes["a"]
        quotas["a"].full = True
        with suppress(OutcomeUnknown):
            await a.propose({"k": b"1"})
        await eventually(lambda: a._transport._listener is None)
        with socket.create_server(("127.0.0.1", two.ports["a"])):
            quotas["a"].full = False
            await eventually(lambda: "address already in use" in caplog.text)
        await (await two.leader()).propose({"k": b"2"})


@pytest.mark.simulated
async def test_a_single_node_resumes_when_its_disk_has_space(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("caveau.storage.raft.supervisor._DISK_RETRY_INTERVAL_SECONDS", 0.05)
    acknowledged = set()
    async with opened(tmp_path) as node:
        for limit in (4 << 20, 5 << 20):  # a second time, after a recovery
            with file_size_limit(limit):
                for i in range(40):
                    try:
                        await node.propose({f"{limit}/{i}": bytes(500_000)})
                    except StoreError:
                        break
                    acknowledged.add(f"{limit}/{i}")
                assert not node.is_leader
                with pytest.raises(StoreError, match="resumes automatically"):
                    await node.propose({"late": b""})
                await asyncio.sleep(0.2)
                assert node.status.failure
            await eventually(lambda: node.is_leader)
            await node.propose({"after": b""})
            acknowledged.add("after")
        assert set(await node.table.list("", limit=0)) >= {"after"}
        for key in acknowledged:
            assert node.table.get(key) is not None
    async with opened(tmp_path, new=False) as node:
        for key in acknowledged:
            assert node.table.get(key) is not None


@pytest.mark.simulated
async def test_an_io_error_stops_the_node_permanently(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("caveau.storage.raft.supervisor._DISK_RETRY_INTERVAL_SECONDS", 0.01)
    quotas: list[QuotaDisk] = []

    def open_disk(path: Path) -> QuotaDisk:
        quotas.append(QuotaDisk(path))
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


async def test_a_failed_cycle_fails_waiting_membership_changes_and_transfers(tmp_path: Path) -> None:
    quotas: list[QuotaDisk] = []

    def open_disk(path: Path) -> QuotaDisk:
        quotas.append(QuotaDisk(path))
        return quotas[-1]

    node = Driver("a", tmp_path, disk=open_disk)
    await node.bootstrap("127.0.0.1:8201")
    await node.open()
    quotas[-1].full, quotas[-1].error = True, errno.EIO
    written = node.propose({"k": b"v"})
    async with asyncio.timeout(60):
        while node._supervisor.node_loop._flush_started_at == inf:  # noqa: ASYNC110  # there is no event for this
            await asyncio.sleep(0)
        results = await asyncio.gather(
            written, node.add(Server("b", "127.0.0.1:1")), node.transfer_leadership(), return_exceptions=True
        )
    assert [type(result) for result in results] == [OutcomeUnknown, StoreError, MembershipRefused]
    await node.close()


async def test_a_cancelled_wait_for_an_index_is_unregistered(tmp_path: Path) -> None:
    async with opened(tmp_path) as node:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0):
                await node.wait_until_applied(node.last_applied + 1000)
        assert not node._raft.reads._apply_waiters


@pytest.mark.simulated
async def test_uncommitted_bytes_are_limited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("caveau.storage.raft.group_commit._MAX_UNCOMMITTED_BYTES", 1 << 20)
    async with cluster(tmp_path, "a", "b", "c") as three:
        leader = three.nodes["a"]
        await leader.propose({"k": b"v"})
        await three.crash("b")
        await three.crash("c")
        size, writes = leader._raft.log.size_bytes, []

        async def fill() -> None:
            for i in range(1000):
                leader.admit()
                writes.append(leader.propose({f"k{i}": bytes(10_000)}))
                await asyncio.sleep(0)

        with pytest.raises(Overloaded, match="already waiting to be committed"):
            await fill()
        assert 100 <= len(writes) <= 110
        assert leader._raft.log.size_bytes - size < 1_200_000
        results = await asyncio.gather(*writes, return_exceptions=True)
        assert all(isinstance(result, OutcomeUnknown) for result in results)
        leader.admit()  # nothing waits any more


async def test_uncommitted_batches_are_limited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("caveau.storage.raft.group_commit._MAX_UNCOMMITTED_BATCHES", 3)
    async with opened(tmp_path) as node:
        writes = [node.propose({"k": b""}) for _ in range(3)]
        with pytest.raises(Overloaded, match="3 writes"):
            node.admit()
        await asyncio.gather(*writes)
        node.admit()


async def test_a_full_disk_is_reported_and_a_restart_loses_nothing(tmp_path: Path) -> None:
    listener = RecordingListener()
    acknowledged = 0
    async with opened(tmp_path) as node:
        node.subscribe(listener)
        with file_size_limit(4 << 20):
            for i in range(40):
                try:
                    await node.propose({f"k{i}": bytes(500_000)})
                except StoreError:
                    break
                acknowledged += 1
        with pytest.raises(StoreError, match=r"cannot be written|disk"):
            await node.propose({"late": b""})
        assert not node.is_leader
        assert node.status.failure
        assert listener.events[-1][0] == "failed"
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
    with pytest.raises(StoreError, match=r"0000000000000001\.wal of the Raft log is damaged"):
        await Driver("a", tmp_path).open()


async def test_a_missing_log_is_an_error_at_start(tmp_path: Path) -> None:
    async with opened(tmp_path) as node:
        await node.propose({"k": b""})
    await asyncio.to_thread(lambda: segments(tmp_path)[-1].unlink())
    with pytest.raises(StoreError, match="is empty, but entry 3 was applied"):
        await Driver("a", tmp_path).open()


async def test_a_missing_state_file_is_rebuilt_from_the_log(tmp_path: Path) -> None:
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


async def test_the_wal_of_a_missing_state_file_is_not_applied_to_a_new_file(tmp_path: Path) -> None:
    async with opened(tmp_path) as node:
        await node.propose({"k": b"v"})
    wal = tmp_path / "state-0000000000000001.sqlite3-wal"
    await asyncio.to_thread(wal.write_bytes, b"frames")
    await asyncio.to_thread(wal.with_suffix(".sqlite3").unlink)
    with pytest.raises(StoreError, match="is missing, although its write-ahead log exists"):
        await Driver("a", tmp_path).open()


@pytest.mark.slow
@pytest.mark.simulated
async def test_the_log_stays_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("caveau.storage.raft.consensus.compaction._MAX_TRAILING_BYTES", 1 << 20)
    async with opened(tmp_path) as node:
        for i in range(100):
            await node.propose({f"k{i % 7}": bytes(1 << 20)})
        await eventually(lambda: node.status.first_index > 80)
        await node.propose({"after": b""})
        await node.propose({"after": b""})
        assert len(await asyncio.to_thread(segments, tmp_path)) <= 3
    async with opened(tmp_path, new=False) as node:
        assert node.table.get("after") == b""


@pytest.mark.simulated
async def test_a_single_node_keeps_no_trailing_entries(tmp_path: Path) -> None:
    async with opened(tmp_path) as node:
        for i in range(700):
            await node.propose({f"k{i % 7}": b"v"})
        async with asyncio.timeout(120):
            while node.status.last_index - node.status.first_index >= 200:
                await node.propose({"k": b"v"})


async def test_concurrent_proposals_share_one_entry(tmp_path: Path) -> None:
    async with opened(tmp_path) as node:
        before = node.status.last_index
        indexes = await asyncio.gather(*(node.propose({"shared": bytes([i]), f"k{i}": b""}) for i in range(64)))
        assert set(indexes) == {before + 1}
        assert node.table.get("shared") == bytes([63])


async def test_last_applied_advances_only_when_the_cycle_finishes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    applied, may_finish = Event(), Event()
    apply = SqliteStateMachine.apply

    def slow(machine: SqliteStateMachine, updates: Sequence[Update]) -> None:
        apply(machine, updates)
        applied.set()
        may_finish.wait(20)

    async with opened(tmp_path, critical_keys=["k"]) as node:
        before = node.last_applied
        monkeypatch.setattr(SqliteStateMachine, "apply", slow)
        write = node.propose({"k": b""})  # which a thread applies
        await asyncio.to_thread(applied.wait)
        assert (node.last_applied, node.status.last_applied) == (before, before)
        later = asyncio.ensure_future(node.wait_until_applied(before + 1))
        await asyncio.sleep(0)
        assert not later.done()
        may_finish.set()
        await later
        assert node.last_applied == await write == before + 1


async def test_an_oversized_batch_fails_together_with_the_later_ones(tmp_path: Path) -> None:
    async with opened(tmp_path) as node:
        writes = [node.propose({"k": bytes(61 << 20)}), node.propose({"behind": b""})]
        results = await asyncio.gather(*writes, return_exceptions=True)
        assert all(
            isinstance(result, StoreError) and "exceeds the maximum Raft entry size" in str(result)
            for result in results
        )
        await node.propose({"after": b""})
        assert await node.table.list("") == ["after"]


@pytest.mark.simulated
async def test_without_a_quorum_the_outcome_is_unknown_and_reads_fail(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c") as three:
        leader = three.nodes["a"]
        await leader.propose({"k": b"v"})
        await three.crash("b")
        await three.crash("c")
        with pytest.raises(OutcomeUnknown, match="leadership was lost"):
            await leader.propose({"k": b"w"})
        with pytest.raises(NotLeader, match="no leader is currently known"):
            await leader.propose({"k": b"x"})
        with pytest.raises(NotLeader):
            await leader.read_index()
        assert not leader.is_leader


async def test_an_unopened_node_and_an_invalid_multiplier_raise_errors(tmp_path: Path) -> None:
    engine = Driver("a", tmp_path)
    with pytest.raises(StoreError, match="not open"):
        await engine.propose({})
    with pytest.raises(StoreError, match="not open"):
        engine.status  # noqa: B018
    with pytest.raises(ValueError, match="between 1 and 10"):
        Driver("a", tmp_path, multiplier=11)


class StallingDisk(Directory):
    """A ``Disk`` whose syncs block until ``unblocked`` is set, and fail while it is ``full``."""

    unblocked = Event()
    unblocked.set()
    full = False

    def open(self, name: str) -> OsFile:
        return StallingFile(super().open(name))

    def create(self, name: str, size: int) -> OsFile:
        return StallingFile(super().create(name, size))


class StallingFile(OsFile):
    def __init__(self, inner: OsFile) -> None:
        super().__init__(os.dup(inner._descriptor))
        inner.close()
        self.free = Lock()

    def sync(self) -> None:
        with exclusive_access(self):
            StallingDisk.unblocked.wait()
            if StallingDisk.full:
                raise OSError(errno.ENOSPC, "full")
            super().sync()

    def write(self, data: bytes, offset: int) -> None:
        with exclusive_access(self):
            super().write(data, offset)


@contextmanager
def exclusive_access(file: StallingFile) -> Iterator[None]:
    """Assert that only one thread at a time writes the log."""
    assert file.free.acquire(blocking=False)
    try:
        yield
    finally:
        file.free.release()


async def test_even_a_fast_disk_is_never_flushed_on_the_event_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced = set()
    monkeypatch.setattr(OsFile, "sync", lambda file: synced.add(current_thread()))
    async with opened(tmp_path) as node:
        for _ in range(50):
            await node.propose({"k": b"v"})
    assert synced
    assert current_thread() not in synced


def stalling_disk_for_a(path: Path) -> Directory:
    return StallingDisk(path) if path.name == "a" else Directory(path)


async def test_a_leader_does_not_wait_for_its_own_disk_if_the_others_are_quicker(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", disk=stalling_disk_for_a, long_timeouts=True) as three:
        leader = await three.leader()
        await leader.propose({"k": b"before"})
        StallingDisk.unblocked.clear()
        try:
            async with asyncio.timeout(60):
                await leader.propose({f"k{number}": b"v" for number in range(600)})  # enough rows for a flush
                await leader.propose({"k": b"meanwhile"})
            assert leader.is_leader
            assert leader.table.get("k") == b"meanwhile"
            # If the process crashed now, the node would still have a log that reaches as far as its state.
            await asyncio.to_thread(shutil.copytree, tmp_path / "a", tmp_path / "copy")
            assert (await asyncio.to_thread(inspect, tmp_path / "copy")).applied < leader.last_applied
        finally:
            StallingDisk.unblocked.set()
        await eventually(lambda: leader._raft.log.is_durable)
        await leader.propose({"k": b"after"})


async def test_a_former_leader_waits_for_its_disk(tmp_path: Path) -> None:
    async with cluster(tmp_path, "a", "b", "c", disk=stalling_disk_for_a, long_timeouts=True) as three:
        leader, b = await three.leader(), three.nodes["b"]
        StallingDisk.unblocked.clear()
        try:
            await leader.propose({"k": b"1"})
            await leader.transfer_leadership("b")
            await eventually(lambda: b.is_leader)
            await b.propose({"k": b"2"})
            assert leader._raft.role is Role.FOLLOWER
            assert b.status.peers[0].match_index < b.status.commit_index  # it acknowledges nothing yet
        finally:
            StallingDisk.unblocked.set()
        await eventually(lambda: leader.table.get("k") == b"2")


@pytest.mark.simulated
async def test_a_leader_whose_flush_fails_gets_its_committed_entries_back_from_the_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("caveau.storage.raft.supervisor._DISK_RETRY_INTERVAL_SECONDS", 0.05)
    async with cluster(tmp_path, "a", "b", "c", disk=stalling_disk_for_a) as three:
        leader = await three.leader()
        with stalled_disk(leader):
            for number in range(5):
                index = await leader.propose({"k": b"%d" % number})
            monkeypatch.setattr(StallingDisk, "full", True)
        await eventually(lambda: bool(leader.status.failure))
        assert leader._raft.log.durable_index < index
        monkeypatch.setattr(StallingDisk, "full", False)
        await eventually(lambda: not leader.status.failure and leader.last_applied >= index)
        assert leader.table.get("k") == b"4"


async def test_reads_do_not_wait_for_a_disk_that_writes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with cluster(tmp_path, "a", "b", "c", disk=StallingDisk, long_timeouts=True) as three:
        leader = await three.leader()
        index = await leader.propose({"k": b"v"})
        for node in three.nodes.values():
            await node.wait_until_applied(index)
        StallingDisk.unblocked.clear()
        try:
            write = leader.propose({"k": b"later"})
            await eventually(lambda: all(node._raft.log.last_index > index for node in three.nodes.values()))
            async with asyncio.timeout(10):  # the disk stays stuck for longer
                for node in three.nodes.values():
                    assert await node.read_index() >= index
                    assert node.table.get("k") == b"v"
            assert not write.done()
            await eventually(lambda: leader.disk_is_busy)
            monkeypatch.setattr(Table, "get", None)  # the event loop must not read the file while the disk is busy
            assert await RaftStore(leader).get("k") == b"v"
            monkeypatch.undo()
        finally:
            StallingDisk.unblocked.set()
        await write
        assert leader.table.get("k") == await RaftStore(leader).get("k") == b"later"


@pytest.mark.simulated
async def test_a_node_with_a_full_disk_deletes_the_snapshots_of_its_transfers(tmp_path: Path) -> None:
    """They could take the very space that the node waits for."""
    async with opened(tmp_path) as node:
        await asyncio.to_thread(node.state_machine.create_snapshot)
        await asyncio.to_thread(node.state_machine.receive_snapshot(10).write, b"part")
        with file_size_limit(0):
            with pytest.raises(StoreError):
                await node.propose({"k": b"v"})
            await eventually(lambda: asyncio.to_thread(lambda: not any(tmp_path.glob("*.part*"))))
