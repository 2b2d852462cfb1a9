"""The clients of a node. They are in its process, so that nothing but the cluster is measured.

Every node has all writers. They write while it leads. The value of a write is the time when it began, which tells later
whether a read was stale or a write was lost.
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
_AGAIN = 0.01  # seconds before another attempt
_STAGES = attrgetter(*STAGES)


class Writers(NamedTuple):
    """Those with the numbers from ``first`` to ``last``. ``size``: bytes. ``pause``: seconds."""

    first: int
    last: int
    size: int
    pause: float


class Readers(NamedTuple):
    """The same. ``writers``: the numbers of those whose values they read."""

    first: int
    last: int
    pause: float
    writers: Sequence[int]


class Clients:
    """They are a ``Listener``, because they have to know whether the node leads."""

    def __init__(self, node: str, engine: Driver, record: Record, clock: Callable[[], float]) -> None:
        self._node, self._engine, self._record, self._clock = node, engine, record, clock
        self._leads = asyncio.Event()
        self._turn = object()  # the clients that are to go on
        self._tasks: set[asyncio.Task[None]] = set()
        self._recorded = 0  # the last entry whose stages are
        engine.subscribe(self)

    def serve(self, writers: Sequence[Writers], readers: Sequence[Readers]) -> None:
        """From now on, these clients write and read. Those before only complete what they have begun."""
        self._turn = object()
        for write in writers:
            for number in range(write.first, write.last + 1):
                self._begin(self._write(number, bytes(max(write.size - _TIME.size, 0)), write.pause, self._turn))
        for read in readers:
            for number in range(read.first, read.last + 1):
                self._begin(self._read(number, read, self._turn))
        self.record_stages()

    def value(self, writer: int) -> float:
        """When the last write of a writer began, as far as this node knows. -1: there was none."""
        found = self._engine.table.get(_key(writer))
        return float(_TIME.unpack_from(found)[0]) if isinstance(found, bytes) else -1.0

    def _begin(self, client: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(client)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _write(self, number: int, padding: bytes, pause: float, turn: object) -> None:
        clock, key = self._clock, _key(number)
        while True:
            await self._leads.wait()
            if turn is not self._turn:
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
                await asyncio.sleep(pause if index else _AGAIN)

    async def _read(self, number: int, readers: Readers, turn: object) -> None:
        clock, count = self._clock, 0
        while turn is self._turn:
            writer = readers.writers[(number + count) % len(readers.writers)]
            count += 1
            began = clock()
            try:
                index = await self._engine.read_index()
                found = self.value(writer)
            except StoreError:
                index, found = 0, -1.0
            self._record(("read", number, self._node, began, clock(), index, writer, found))
            await asyncio.sleep(readers.pause if index else _AGAIN)

    def record_stages(self) -> None:
        """Of the entries since the last time."""
        for trace in takewhile(lambda trace: trace.index > self._recorded, reversed(self._engine.commit_traces)):
            followers = {node: (each.round_trip, each.fsync) for node, each in trace.followers.items()}
            self._record(("stages", self._clock(), self._node, _STAGES(trace), followers))
        if self._engine.commit_traces:
            self._recorded = self._engine.commit_traces[-1].index

    # Listener

    def on_leader_ready(self, term: int) -> None:
        self._leads.set()

    def on_follower(self, term: int, leader: Server | None) -> None:
        self._leads.clear()

    def on_applied(self, index: int, keys: Collection[str] | None) -> None: ...

    def on_configuration_change(self, configuration: Configuration) -> None: ...

    def on_failure(self, reason: str) -> None:
        self._leads.clear()


def _key(writer: int) -> str:
    return f"lab/{writer}"
