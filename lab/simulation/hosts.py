"""Hosts for simulated nodes, each with a simulated process and disk."""

import asyncio
import random
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast, override

from ...common.errors import StorageDamaged, StoreError
from ...storage.raft.consensus.timeouts import Timeouts
from ...storage.raft.interface import Configuration, MembershipRefused
from ...storage.raft.log.raft_log import RaftLog
from ...storage.raft.log.segment import find_record_headers
from ...storage.raft.log.wal import SEGMENT_SUFFIX, Wal, mark_incomplete, segment_name
from ...storage.raft.node_storage import REMOVED_MARKER, NodeStorage, recover_log
from ..cluster import CORRUPT_BYTES
from ..node import Node
from ..trace import TracingTransport
from ..traced_raft import TracedDriver, TracedRaft
from ..unbatched import node_loop_class
from .disk import SimulatedDisk
from .loop import Process, timer_rate
from .machine import State
from .stored_log import StoredLog, confirmed_offsets
from .wires import SimulatedTransport, Wires
from .worker import SimulatedWorker, Stopwatch

if TYPE_CHECKING:
    from ...storage.raft.state_machine.sqlite import SqliteStateMachine

_STARTUP_SECONDS = 0.3
SYNC_SECONDS = (0.0005, 0.001)  # minimum and maximum
_WRITE_BYTES_PER_SECOND = 200e6


class TimedDisk(SimulatedDisk, Stopwatch):
    """A simulated disk whose operations take time. ``delay`` is added to each sync."""

    def __init__(self, rng: random.Random) -> None:
        SimulatedDisk.__init__(self)
        Stopwatch.__init__(self, asyncio.get_running_loop())
        self._rng = rng
        self.delay = 0.0

    @override
    def begin_operation(self, operation: str, size: int = 0) -> None:
        """Account for a disk operation on ``size`` bytes: raise an injected failure if one is due, and otherwise add
        its simulated duration to ``took``.
        """
        super().begin_operation(operation, size)
        self.took += size / _WRITE_BYTES_PER_SECOND
        if operation == "sync":
            self.took += self._rng.uniform(*SYNC_SECONDS) + self.delay


class SimulatedStorage(NodeStorage):
    commit_worker: SimulatedWorker
    background_worker: SimulatedWorker
    copy_worker: SimulatedWorker

    def __init__(self, node_id: str, disk: TimedDisk, state: State, segment_bytes: int) -> None:
        self._segment_bytes = segment_bytes
        self._node_id, self._simulated, self._state = node_id, disk, state
        self.state_machine = cast("SqliteStateMachine", state)  # with all that a driver uses of it
        self.commit_worker, self.read_worker = SimulatedWorker(disk), SimulatedWorker(disk)
        self.background_worker, self.copy_worker = (
            SimulatedWorker(disk, self._log_is_durable),
            SimulatedWorker(disk, self._log_is_durable),
        )

    def _log_is_durable(self) -> bool:
        """Return whether the condition holds that ``SqliteStateMachine.wait_for_log`` would wait for."""
        return self.state_machine.index <= self._log.durable_index

    @override
    async def bootstrap(self, configuration: Configuration) -> None:
        """Store the initial cluster membership in the state machine, and make it durable."""
        self.state_machine.configuration = configuration
        self.state_machine.checkpoint()

    @override
    async def open(self) -> RaftLog:
        """Recover the Raft log from the simulated disk, flush it, and return it. If it is damaged and peers can repair
        it, start over with a placeholder, as ``NodeStorage`` does. Raises StorageDamaged otherwise."""
        try:
            self._log = self._recover_log()
        except StorageDamaged:
            configuration = self._state.copied_configuration
            if all(voter.id == self._node_id for voter in configuration.voters):
                raise
            self._simulated.files.clear()
            mark_incomplete(self._simulated)
            self._state.reset(configuration)
            self._log = self._recover_log()
        self._log.prepare_flush()()
        return self._log

    def _recover_log(self) -> RaftLog:
        return recover_log(Wal(self._simulated, self._segment_bytes, clock=self._simulated.clock), self.state_machine)

    @override
    def delete_damaged_files(self) -> None:
        """Do nothing, because ``open`` keeps no damaged files."""

    @override
    async def was_removed(self) -> bool:
        return REMOVED_MARKER in self._simulated.names()

    @override
    async def mark_removed(self, index: int) -> None:
        self._simulated.create(REMOVED_MARKER, 0)


class SimulatedHost:
    """A ``Host`` that runs its node in a simulated process. ``engine`` and ``storage`` belong to the latest process."""

    clock_rate = 1.0
    """How fast the node's clock runs."""

    def __init__(
        self,
        name: str,
        names: Sequence[str],
        wires: Wires,
        rng: random.Random,
        timeouts: Callable[[], Timeouts],
        raft_class: type[TracedRaft],
        stresses: Collection[str] = (),
        *,
        may_lose_power: bool = False,
        batching: bool = True,
    ) -> None:
        self.has_new_disk_damage = False
        """Whether ``damage_disk`` was called since the node last opened its log."""
        self.has_erased_disk = False
        self._is_erratic, self._may_lose_power = "erratic-disks" in stresses, may_lose_power
        has_short_log = "short-log" in stresses
        self._segment_bytes = 4096 if has_short_log else 1 << 20
        self._raft_class, self._node_loop_class = raft_class, node_loop_class(batching=batching)
        self._name, self._names, self._wires, self._rng, self._timeouts = name, names, wires, rng, timeouts
        self._disk = TimedDisk(rng)
        self.stored = StoredLog()
        self._disk.on_synced = self.stored.on_synced
        self.state = State(Configuration(), padding=300_000, room=5) if has_short_log else State(Configuration())
        self._processes: list[Process] = []  # the last one is running, unless it was killed
        self._node: Node
        self._clock_offset = 0.0
        self._opening: asyncio.Future[Any] | None = None
        self._frozen: Process | None = None
        self._pending_calls: set[asyncio.Future[Any]] = set()
        self._rows: list[tuple[Any, ...]] = []

    async def launch(self) -> None:
        """Wait for the simulated startup time, and then create the node in a new simulated process, on the same
        disk.
        """
        await asyncio.sleep(_STARTUP_SECONDS)
        self._disk.took = 0.0
        self._processes.append(Process(self._disk.take_elapsed))
        self._node = self._processes[-1].context.run(self._create_node)

    def _create_node(self) -> Node:
        """Build a lab node whose Raft driver uses the simulated transport, storage and clock, with its messages
        traced.
        """
        clock, record = self._disk.clock, self._rows.append
        transport = SimulatedTransport(self._wires, self._names, self._name, clock)
        watched = TracingTransport(self._name, transport, record, clock)
        self.storage = SimulatedStorage(self._name, self._disk, self.state, self._segment_bytes)
        self.storage.copy_worker.lag = lambda: self._disk.delay  # the copy for a snapshot is a file
        if self._may_lose_power:
            self.storage.commit_worker.head_start = lambda: SYNC_SECONDS[0] + self._disk.delay
        if self._is_erratic:
            for worker in (self.storage.commit_worker, self.storage.background_worker, self.storage.copy_worker):
                worker.delay = lambda: self._rng.uniform(0, self._rng.choice((0.002, 0.002, 0.1)))
            self.storage.background_worker.lag = lambda: self._rng.uniform(0, 0.1)  # entries apply during a checkpoint
        self.engine = TracedDriver(
            self._name,
            Path(self._name),
            watched,
            record,
            lambda: clock() * self.clock_rate + self._clock_offset,
            self._raft_class,
            trace_clock=clock,
            random=self._rng.random,
            timeouts=self._timeouts(),
            storage=self.storage,
            node_loop_class=self._node_loop_class,
        )
        return Node(self._name, self.engine, watched, record, clock)

    async def call(self, method: str, **arguments: Any) -> Any:
        """Call a method of the node within its simulated process. Raises RuntimeError if the process is killed."""
        loop = asyncio.get_running_loop()
        result = loop.create_future()
        self.thaw()
        context = self._processes[-1].context
        if method == "open":  # it starts Raft's tasks, whose timers drift with the node's clock, unlike the clients'
            context = context.copy()
            context.run(timer_rate.set, lambda: self.clock_rate)
        task = loop.create_task(getattr(self._node, method)(**arguments), context=context)
        task.add_done_callback(partial(_copy_result, result))
        self._pending_calls.add(result)
        if method == "open":
            self._opening = result
        try:
            return await result
        finally:
            self._pending_calls.discard(result)

    @property
    def is_opening(self) -> bool:
        """Whether the node is still starting, which for a sole voter includes its election and first commit."""
        return self._opening in self._pending_calls

    def run(self, action: Callable[[TracedRaft], None]) -> None:
        """Call ``action`` in the node's process without waiting for it, unless the node is not running."""

        def run_and_wake() -> None:
            with suppress(StoreError):  # the node is not open
                action(self.engine.raft)
                self.engine.wake()

        asyncio.get_running_loop().call_soon(run_and_wake, context=self._processes[-1].context)

    async def set_disk_delay(self, delay: float) -> None:
        self._disk.delay = delay

    def set_clock_rate(self, rate: float) -> None:
        """Change the speed of the node's clock, without a jump."""
        if rate != self.clock_rate:
            self._clock_offset += self._disk.clock() * (self.clock_rate - rate)
            self.clock_rate = rate
            self.engine.wake()  # to set its timer again

    def freeze(self) -> None:
        """Pause the process until ``thaw``. A ``call`` takes precedence, because its caller may be the one to thaw."""
        if self._frozen is None and not self._pending_calls:
            self._frozen = self._processes[-1]
            self._frozen.pause()

    def thaw(self) -> None:
        if self._frozen is not None:
            self._frozen.resume()
            self._frozen = None

    def pause(self) -> None:
        self._processes[-1].pause()

    def resume(self) -> None:
        self._processes[-1].resume()

    async def kill(self) -> None:
        """Kill the process, and fail all pending calls."""
        self._processes[-1].kill()
        self._wires.leave(self._names.index(self._name))
        self.state.crash(power=False)
        for result in self._pending_calls:
            if not result.done():  # A call stays listed until its caller has run again.
                result.set_exception(RuntimeError("the node process exited"))

    def cut_power(self) -> None:
        """Interrupt the killed node's flush at a random operation, and lose or tear what is not synced."""
        if self.has_new_disk_damage:
            return  # the old process must not write to the replaced files
        if self.engine.is_flushing:
            self._disk.fail_after = self._rng.choice((0, 0, 0, 1, 1, 2))
            self.storage.commit_worker.run_current()
        self._disk.cut_power(self._rng)
        self.state.crash(power=True)

    async def damage_disk(self, *, erase: bool) -> None:
        """Delete the log and the state machine, or else overwrite a part of the log before its last write."""
        self.has_new_disk_damage = True
        if erase:
            self.has_erased_disk = True
            self._disk.files.clear()
            self.state.reset(Configuration())
        elif segments := sorted(name for name in self._disk.names() if name.endswith(SEGMENT_SUFFIX)):
            places = [(name, offset) for name in segments for offset in confirmed_offsets(name, self._disk.read(name))]
            # A generator of its own keeps the rest of the run the same, wherever the damage is.
            rng = random.Random(self._disk.clock())
            name, offset = places[-1] if rng.random() < 0.6 else rng.choice(places)  # the last resembles a torn write
            self._disk.files[name].unsynced.append((offset, CORRUPT_BYTES))

    def has_records_after(self, segment: int, offset: int) -> bool:
        return any(find_record_headers(self._disk.read(segment_name(segment)), segment, offset))

    def drain_rows(self) -> Iterable[Sequence[Any]]:
        """Return the trace rows recorded since the last call, and clear them."""
        rows = list(self._rows)
        self._rows.clear()
        return rows


def _copy_result(result: asyncio.Future[Any], task: asyncio.Task[Any]) -> None:
    """Copy a task's result to ``result``. Storage and membership errors become RuntimeError, as with a real process."""
    if result.done():
        return
    error = task.exception()
    if isinstance(error, StoreError | MembershipRefused):
        result.set_exception(RuntimeError(f"{type(error).__name__}: {error}"))
    elif error is not None:
        result.set_exception(error)
    else:
        result.set_result(task.result())
