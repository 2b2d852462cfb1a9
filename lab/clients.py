"""The load generators of a node. They run in its process, so that only the cluster is measured.

Every node has all writers, which write only while it is the leader. Each value is the start time of its write, which
later shows whether a read was stale or a write was lost.
"""

import asyncio
import struct
from collections.abc import Callable, Collection, Coroutine, Sequence
from functools import partial
from itertools import takewhile
from typing import NamedTuple

from ..common.errors import StoreError
from ..storage.raft.driver import Driver
from ..storage.raft.interface import Configuration, Overloaded, Server
from .arrivals import Arrivals
from .commit_rows import to_row
from .trace import Record

_TIME = struct.Struct(">d")
_RETRY_INTERVAL_SECONDS = 0.01


class Writers(NamedTuple):
    """The writers numbered ``first`` to ``last``. Each writes ``size`` bytes and then waits ``pause`` seconds.

    A writer with a ``rate`` is open-loop: that many writes are due per second, from the time ``start`` on.
    ``seed`` is that of its ``Arrivals``.
    """

    first: int
    last: int
    size: int
    pause: float
    rate: int = 0
    start: float = 0.0
    seed: int | None = None


class Readers(NamedTuple):
    """The readers numbered ``first`` to ``last``, which read the values of ``writers`` and wait ``pause`` seconds
    between reads.
    """

    first: int
    last: int
    pause: float
    writers: Sequence[int]


class Clients:
    """Runs the writers and readers of a node. It is a Raft ``Listener``, to know when the node is the leader."""

    def __init__(self, node: str, engine: Driver, record: Record, clock: Callable[[], float]) -> None:
        self._node, self._engine, self._record, self._clock = node, engine, record, clock
        self._is_leader = asyncio.Event()
        self._generation = object()  # identifies the current set of clients; older ones stop
        self._tasks: set[asyncio.Task[None]] = set()
        # By open-loop writer and its start, because the next run reuses the number: its next write in this term.
        self._next_writes: dict[tuple[int, float], int] = {}
        self._recorded = 0  # the last entry whose stages were recorded
        engine.subscribe(self)

    def set_clients(self, writers: Sequence[Writers], readers: Sequence[Readers]) -> None:
        """Replace the running clients with these. The old ones finish their current request and stop."""
        self._generation = object()
        for write in writers:
            for number in range(write.first, write.last + 1):
                padding = bytes(max(write.size - _TIME.size, 0))
                if write.rate:
                    self._spawn(self._write_open_loop(number, padding, write, self._generation))
                else:
                    self._spawn(self._write(number, padding, write.pause, self._generation))
        for read in readers:
            for number in range(read.first, read.last + 1):
                self._spawn(self._read(number, read, self._generation))
        self.record_stages()

    def value(self, writer: int) -> float:
        """Return the start time of a writer's last write in this node's state, or -1 if there is none."""
        raw = self._engine.table.get(_key(writer))
        return float(_TIME.unpack_from(raw)[0]) if isinstance(raw, bytes) else -1.0

    def _spawn(self, client: Coroutine[None, None, None]) -> None:
        """Run a load generator as a background task, and track it until it finishes."""
        task = asyncio.create_task(client)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _write(self, number: int, padding: bytes, pause: float, generation: object) -> None:
        """Run one writer until its ``generation`` is replaced, and record each attempt."""
        clock, key = self._clock, _key(number)
        while True:
            await self._is_leader.wait()
            if generation is not self._generation:
                return
            began = clock()
            try:
                index = await self._engine.propose({key: _TIME.pack(began) + padding})
            except StoreError:
                index = 0
            self._record_write(number, began, index)
            if pause or not index:
                await asyncio.sleep(pause if index else _RETRY_INTERVAL_SECONDS)

    async def _write_open_loop(self, number: int, padding: bytes, writers: Writers, generation: object) -> None:
        """Propose each write when it is due, without waiting for earlier ones, until ``generation`` is replaced.

        A new leader continues after the last committed write. It therefore retries the writes that have failed, and
        those that became due while there was no leader.
        """
        writer, arrivals = (number, writers.start), Arrivals(writers.rate, writers.seed)
        while True:
            await self._is_leader.wait()
            if generation is not self._generation:
                return
            if writer not in self._next_writes:
                last_due = self.value(number) - writers.start  # negative if there is none, or it is from an earlier run
                self._next_writes[writer] = arrivals.number_at(last_due) + 1 if last_due >= 0 else 0
            due = writers.start + arrivals.due_at(self._next_writes[writer])
            if (remaining := due - self._clock()) > 0:
                await asyncio.sleep(remaining)
                continue
            try:
                self._engine.admit()
            except Overloaded:
                await asyncio.sleep(_RETRY_INTERVAL_SECONDS)
                continue
            self._next_writes[writer] += 1
            committed = self._engine.propose({_key(number): _TIME.pack(due) + padding})
            committed.add_done_callback(partial(self._on_open_loop_response, number, due))

    def _on_open_loop_response(self, number: int, due: float, committed: asyncio.Future[int]) -> None:
        self._record_write(number, due, 0 if committed.exception() else committed.result())

    def _record_write(self, number: int, began: float, index: int) -> None:
        """Record an attempt that has just ended. ``index`` is its entry, or 0 if it has failed."""
        self._record(("write", number, self._node, began, self._clock(), index))
        if index > self._recorded:
            self.record_stages()

    async def _read(self, number: int, readers: Readers, generation: object) -> None:
        """Run one reader until its ``generation`` is replaced, and record each linearizable read."""
        clock, count = self._clock, 0
        while generation is self._generation:
            writer = readers.writers[(number + count) % len(readers.writers)]
            count += 1
            began = clock()
            try:
                index = await self._engine.read_index()
                value = self.value(writer)
            except StoreError:
                index, value = 0, -1.0
            self._record(("read", number, self._node, began, clock(), index, writer, value))
            await asyncio.sleep(readers.pause if index else _RETRY_INTERVAL_SECONDS)

    def record_stages(self) -> None:
        """Record the stage timings of the entries committed since the last call."""
        for trace in takewhile(lambda trace: trace.index > self._recorded, reversed(self._engine.commit_traces)):
            self._record(("stages", self._clock(), self._node, to_row(trace)))
        if self._engine.commit_traces:
            self._recorded = self._engine.commit_traces[-1].index

    # Listener

    def on_leader_ready(self, term: int) -> None:
        self._next_writes.clear()
        self._is_leader.set()

    def on_follower(self, term: int, leader: Server | None) -> None:
        self._is_leader.clear()

    def on_applied(self, index: int, keys: Collection[str] | None) -> None: ...

    def on_configuration_change(self, configuration: Configuration) -> None: ...

    def on_failure(self, reason: str) -> None:
        self._is_leader.clear()


def _key(writer: int) -> str:
    return f"lab/{writer}"
