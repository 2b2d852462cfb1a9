"""The load generators of a node. They run in its process, so that only the cluster is measured.

Every node has all writers, which write only while it is the leader. Each value is the start time of its write, which
later shows whether a read was stale or a write was lost.
"""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Callable, Collection, Coroutine, Sequence
from itertools import takewhile
from operator import attrgetter
from typing import NamedTuple

from ..framework.errors import StoreError
from ..storage.raft.driver import Driver
from ..storage.raft.interface import Configuration, Server
from .experiments.run import STAGES
from .trace import Record

_TIME = struct.Struct(">d")
_RETRY_INTERVAL_SECONDS = 0.01
_STAGES = attrgetter(*STAGES)


class Writers(NamedTuple):
    """The writers numbered ``first`` to ``last``. Each writes ``size`` bytes and then waits ``pause`` seconds."""

    first: int
    last: int
    size: int
    pause: float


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
        self._recorded = 0  # the last entry whose stages were recorded
        engine.subscribe(self)

    def set_clients(self, writers: Sequence[Writers], readers: Sequence[Readers]) -> None:
        """Replace the running clients with these. The old ones finish their current request and stop."""
        self._generation = object()
        for write in writers:
            for number in range(write.first, write.last + 1):
                self._spawn(self._write(number, bytes(max(write.size - _TIME.size, 0)), write.pause, self._generation))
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
            self._record(("write", number, self._node, began, clock(), index))
            if index > self._recorded:
                self.record_stages()
            if pause or not index:
                await asyncio.sleep(pause if index else _RETRY_INTERVAL_SECONDS)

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
            followers = {node: (follower.round_trip, follower.fsync) for node, follower in trace.followers.items()}
            self._record(("stages", self._clock(), self._node, _STAGES(trace), followers))
        if self._engine.commit_traces:
            self._recorded = self._engine.commit_traces[-1].index

    # Listener

    def on_leader_ready(self, term: int) -> None:
        self._is_leader.set()

    def on_follower(self, term: int, leader: Server | None) -> None:
        self._is_leader.clear()

    def on_applied(self, index: int, keys: Collection[str] | None) -> None: ...

    def on_configuration_change(self, configuration: Configuration) -> None: ...

    def on_failure(self, reason: str) -> None:
        self._is_leader.clear()


def _key(writer: int) -> str:
    return f"lab/{writer}"
