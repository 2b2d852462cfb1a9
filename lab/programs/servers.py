"""A cluster of servers, and clients that ask them over HTTP."""

from __future__ import annotations

import asyncio
import signal
import sys
from collections.abc import AsyncIterator, Coroutine, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from ..clients import Readers, Writers
from ..experiments.experiment import Experiment
from ..links import Network
from ..program import Program as Process
from ..program import python
from ..shape import Link
from .program import FAILURES, Program

_LIMIT = 120.0  # seconds
_STUCK = 30.0  # after that, an operator would restart a server
_PAUSE = 0.05
_AGAIN = 0.01  # before another attempt


class Servers:
    """A ``System``. Its processes have numbers, and ``_order`` says whose names they have."""

    def __init__(self, experiment: Experiment, program: Program, network: Network, folder: Path) -> None:
        self.nodes = names = experiment.nodes
        self._program, self._network = program, network
        self._processes = [Process(folder / f"{name}.log") for name in names]
        self._order = list(range(len(names)))
        self._slow = experiment.slows_disks
        self._delays = [0.0] * len(names)  # of their disks
        self._away: set[int] = set()  # killed or paused
        self._leader, self._leads, self._term = 0, 0.0, 0
        self._turn = object()  # the clients that are to go on
        self._tasks: set[asyncio.Task[None]] = set()
        self._watching: asyncio.Task[None] | None = None  # only during an experiment: other clusters may have one
        self._starting: dict[int, asyncio.Task[None]] = {}
        self._keys: dict[int, str] = {}  # where the last acknowledged write of each writer is
        self._rows: list[tuple[Any, ...]] = []
        self._clock = asyncio.get_running_loop().time

    async def start(self) -> None:
        for number in range(len(self.nodes)):
            await self._launch(number)
        async with _limited("do not form a cluster"):
            await _first(self._form(), *(self._ended(number) for number in range(len(self.nodes))))

    async def stop(self) -> None:
        for task in (*self._tasks, *self._starting.values()):
            task.cancel()
        await asyncio.gather(*self._tasks, *self._starting.values(), return_exceptions=True)
        for process in self._processes:
            await process.stop()

    async def _launch(self, number: int) -> None:
        process = self._processes[number]
        disk = python("programs.slow_disk", str(self._delays[number])) if self._slow else []
        await process.start([*self._network.inside(number), *disk, *self._program.command(number)])
        await self._network.started(number, process.pid)

    async def _form(self) -> None:
        await self._program.form()
        await self.recover()

    async def _ended(self, number: int) -> None:
        """Waits until it ends by itself, and raises RuntimeError."""
        process = self._processes[number]
        while process.running or number in self._away:
            await asyncio.sleep(_PAUSE)
        raise RuntimeError(f"{self._name(number)} has ended: {process.last_words()}")

    async def leader(self) -> str:
        await self._find_leader()
        return self._name(self._leader)

    def _name(self, number: int) -> str:
        return self.nodes[self._order.index(number)]

    def _number(self, node: str) -> int:
        return self._order[self.nodes.index(node)]

    async def _find_leader(self) -> None:
        there = [number for number in range(len(self.nodes)) if number not in self._away]
        answers = await asyncio.gather(*(self._program.leads(number) for number in there), return_exceptions=True)
        since, leader = max(
            (answer, number) for answer, number in zip((*answers, 0.0), (*there, -1), strict=True)
            if not isinstance(answer, BaseException)
        )  # fmt: skip
        if since > self._leads:
            self._leads = since
            self._leader, before = leader, self._leader
            if leader != before or not self._term:
                self._term += 1
                self._rows.append(("turn", self._clock(), self._name(leader), self._term, self._name(leader)))

    async def _watch(self) -> None:
        """Notice who leads."""
        while True:
            await self._find_leader()
            await asyncio.sleep(_PAUSE)

    async def recover(self) -> None:
        await asyncio.gather(*self._starting.values())
        self._starting.clear()
        async with _limited("do not serve again"):
            for number in range(len(self.nodes)):
                await self._served(number)
            await self._find_leader()
        if self._watching is not None:
            self._watching.cancel()
            self._watching = None
        # Programs choose who leads, so the names change places instead.
        at = self._order.index(self._leader)
        self._order[0], self._order[at] = self._order[at], self._order[0]

    async def _served(self, number: int) -> None:
        """Wait until it serves."""
        since = self._clock()
        while not await self._serves(number):
            if self._clock() - since > _STUCK:
                node = self._name(number)
                print(f"{node} does not serve again by itself, and is restarted", file=sys.stderr, flush=True)
                await self.kill(node)
                await self.restart(node)
                await self._starting.pop(number)
                since = self._clock()
            await asyncio.sleep(_PAUSE)

    async def _serves(self, number: int) -> bool:
        try:
            await self._program.write(number, "served", "")
        except FAILURES:
            return False
        return True

    # What experiments change

    async def link(self, links: Mapping[tuple[str, str], Link]) -> None:
        self._watching = self._watching or self._begin(self._watch())
        await self._network.change({(self._number(a), self._number(b)): link for (a, b), link in links.items()})

    async def slow(self, delays: Mapping[str, float]) -> None:
        for node, delay in delays.items():
            number = self._number(node)
            self._delays[number] = delay
            self._processes[number].tell(str(delay))

    async def pause(self, node: str) -> None:
        self._signal(node, signal.SIGSTOP)

    async def resume(self, node: str) -> None:
        self._signal(node, signal.SIGCONT)

    async def kill(self, node: str) -> None:
        number = self._number(node)
        self._away.add(number)
        if starting := self._starting.pop(number, None):
            starting.cancel()
        await self._processes[number].stop()

    async def restart(self, node: str) -> None:
        number = self._number(node)
        await self._launch(number)
        self._away.discard(number)
        self._starting[number] = asyncio.create_task(self._program.returned(number))

    def _signal(self, node: str, sent: signal.Signals) -> None:
        number = self._number(node)
        (self._away.add if sent is signal.SIGSTOP else self._away.discard)(number)
        self._processes[number].signal(sent)

    # Clients

    async def serve(self, writers: Sequence[Writers], readers: Mapping[str, Sequence[Readers]]) -> None:
        self._turn = object()
        for write in writers:
            for number in range(write.first, write.last + 1):
                self._begin(self._write(number, write, self._turn))
        for node, each in readers.items():
            for read in each:
                for number in range(read.first, read.last + 1):
                    self._begin(self._read(number, self._number(node), read, self._turn))

    def _begin(self, client: Coroutine[None, None, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(client)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _write(self, number: int, writers: Writers, turn: object) -> None:
        """After an attempt that failed, it uses another key, because this attempt may still take effect at any time."""
        node, failures = self._leader, 0
        while turn is self._turn:
            began, key = self._clock(), f"{number}-{failures}"
            try:
                await self._program.write(node, key, repr(began).ljust(writers.size))
            except FAILURES:
                failures += 1
                self._rows.append(("write", number, self._name(node), began, self._clock(), 0))
                node = (node + 1) % len(self.nodes)
                await asyncio.sleep(_AGAIN)
            else:
                self._keys[number] = key
                self._rows.append(("write", number, self._name(node), began, self._clock(), 1))
                await asyncio.sleep(writers.pause)

    async def _read(self, number: int, node: int, readers: Readers, turn: object) -> None:
        count = 0
        while turn is self._turn:
            writer = readers.writers[(number + count) % len(readers.writers)]
            count += 1
            began = self._clock()
            try:
                found, entry = await self._value(node, writer), 1
            except FAILURES:
                found, entry = -1.0, 0
            self._rows.append(("read", number, self._name(node), began, self._clock(), entry, writer, found))
            await asyncio.sleep(readers.pause if entry else _AGAIN)

    async def _value(self, node: int, writer: int) -> float:
        """When the last write began whose answer the writer has."""
        text = await self._program.read(node, self._keys[writer]) if writer in self._keys else ""
        return float(text) if text else -1.0

    async def values(self, writers: Sequence[int]) -> list[float]:
        found: list[float] = []
        async with _limited("do not answer"):
            while len(found) < len(writers):
                await self._find_leader()
                try:
                    found.append(await self._value(self._leader, writers[len(found)]))
                except FAILURES:
                    await asyncio.sleep(_PAUSE)
        return found

    def rows(self) -> Iterable[Sequence[Any]]:
        rows, self._rows = self._rows, []
        return rows


@asynccontextmanager
async def _limited(failure: str) -> AsyncIterator[None]:
    """Raises RuntimeError if it takes too long."""
    try:
        async with asyncio.timeout(_LIMIT):
            yield
    except TimeoutError:
        raise RuntimeError(f"the nodes {failure}") from None


async def _first(*work: Coroutine[None, None, None]) -> None:
    """Until one of them is done. Raises its error."""
    tasks = [asyncio.ensure_future(each) for each in work]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in done:
            task.result()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
