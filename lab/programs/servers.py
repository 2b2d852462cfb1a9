"""A cluster of full servers, and the HTTP clients that load it."""

import asyncio
import itertools
import signal
import sys
from collections.abc import AsyncIterator, Coroutine, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from ..arrivals import Arrivals
from ..child_process import ChildProcess as Process
from ..child_process import python_command
from ..clients import Readers, Writers
from ..experiments.experiment import Experiment
from ..links import Network
from ..shape import Link
from .program import FAILURES, Program

_TIMEOUT_SECONDS = 120.0
_STUCK_SECONDS = 30.0  # after that, an operator would restart a server
_POLL_INTERVAL_SECONDS = 0.05
_RETRY_INTERVAL_SECONDS = 0.01
_MAX_CONCURRENT_WRITES = 64  # of an open-loop writer; the time that further writes are queued counts as latency


class Servers:
    """A ``System`` of full servers. Processes are numbered, and ``_convert_order`` maps the position of each node name
    to its process.
    """

    def __init__(self, experiment: Experiment, program: Program, network: Network, directory: Path) -> None:
        self.nodes = names = experiment.nodes
        self._program, self._network = program, network
        self._processes = [Process(directory / f"{name}.log") for name in names]
        self._order = list(range(len(names)))
        self._slow = experiment.slows_disks
        self._delays = [0.0] * len(names)  # disk delays, by process
        self._unavailable: set[int] = set()  # killed or paused
        self._leader, self._leader_rank, self._term = 0, 0.0, 0
        self._generation = object()  # identifies the current set of clients; older ones stop
        self._tasks: set[asyncio.Task[None]] = set()
        # only during an experiment, so as not to disturb those on other clusters
        self._watching: asyncio.Task[None] | None = None
        self._starting: dict[int, asyncio.Task[None]] = {}
        self._keys: dict[int, str] = {}  # the key of each writer's last acknowledged write
        self._rows: list[tuple[Any, ...]] = []
        self._clock = asyncio.get_running_loop().time

    async def start(self) -> None:
        """Launch all servers and wait until they form a cluster. This fails if one exits or the time limit passes."""
        for number in range(len(self.nodes)):
            await self._launch(number)
        async with _time_limit("did not form a cluster in time"):
            await _race(self._form(), *(self._fail_on_exit(number) for number in range(len(self.nodes))))

    async def stop(self) -> None:
        """Cancel the clients and background tasks, and kill all servers."""
        for task in (*self._tasks, *self._starting.values()):
            task.cancel()
        await asyncio.gather(*self._tasks, *self._starting.values(), return_exceptions=True)
        for process in self._processes:
            await process.stop()

    async def _launch(self, number: int) -> None:
        """Start server ``number`` in the lab's network, with the slow disk wrapper if the experiment needs it."""
        process = self._processes[number]
        disk = python_command("programs.slow_disk", str(self._delays[number])) if self._slow else []
        await process.start([*self._network.command_prefix(number), *disk, *self._program.command(number)])
        await self._network.register_process(number, process.pid)

    async def _form(self) -> None:
        """Form a cluster from the running servers, and wait until every node accepts writes."""
        await self._program.form_cluster()
        await self.recover()

    async def _fail_on_exit(self, number: int) -> None:
        """Wait until a process exits unexpectedly, then raise RuntimeError with the end of its log."""
        process = self._processes[number]
        while process.running or number in self._unavailable:
            await asyncio.sleep(_POLL_INTERVAL_SECONDS)
        raise RuntimeError(f"{self._name(number)} exited: {process.log_tail()}")

    async def leader(self) -> str:
        """Find the current leader, and return its node name."""
        await self._find_leader()
        return self._name(self._leader)

    def _name(self, number: int) -> str:
        return self.nodes[self._order.index(number)]

    def _number(self, node: str) -> int:
        return self._order[self.nodes.index(node)]

    async def _find_leader(self) -> None:
        """Query the available nodes for the leader, and record a change."""
        available = [number for number in range(len(self.nodes)) if number not in self._unavailable]
        ranks = await asyncio.gather(
            *(self._program.leader_rank(number) for number in available), return_exceptions=True
        )
        since, leader = max(
            (rank, number) for rank, number in zip((*ranks, 0.0), (*available, -1), strict=True)
            if not isinstance(rank, BaseException)
        )  # fmt: skip
        if since > self._leader_rank:
            self._leader_rank = since
            self._leader, before = leader, self._leader
            if leader != before or not self._term:
                self._term += 1
                self._rows.append(("turn", self._clock(), self._name(leader), self._term, self._name(leader)))

    async def _watch_leader(self) -> None:
        """Poll for the leader until cancelled."""
        while True:
            await self._find_leader()
            await asyncio.sleep(_POLL_INTERVAL_SECONDS)

    async def recover(self) -> None:
        """Wait until restarts are complete, every node accepts writes and there is a leader. Then swap node names so
        that the leader has the first one.
        """
        await asyncio.gather(*self._starting.values())
        self._starting.clear()
        async with _time_limit("did not recover in time"):
            for number in range(len(self.nodes)):
                await self._wait_until_serving(number)
            await self._find_leader()
        if self._watching is not None:
            self._watching.cancel()
            self._watching = None
        # The product chooses its leader, so swap the names instead, to give the leader the first one.
        at = self._order.index(self._leader)
        self._order[0], self._order[at] = self._order[at], self._order[0]

    async def _wait_until_serving(self, number: int) -> None:
        """Wait until a node accepts writes, and restart it if it is stuck."""
        since = self._clock()
        while not await self._is_serving(number):
            if self._clock() - since > _STUCK_SECONDS:
                node = self._name(number)
                print(f"{node} did not recover automatically; restarting it", file=sys.stderr, flush=True)
                await self.kill(node)
                await self.restart(node)
                await self._starting.pop(number)
                since = self._clock()
            await asyncio.sleep(_POLL_INTERVAL_SECONDS)

    async def _is_serving(self, number: int) -> bool:
        """Return whether a node accepts a write."""
        try:
            await self._program.write(number, "served", "")
        except FAILURES:
            return False
        return True

    # Fault injection

    async def set_links(self, links: Mapping[tuple[str, str], Link]) -> None:
        """Apply network conditions to links, keyed by source and target node name, and start tracking the leader if
        that is not running yet.
        """
        self._watching = self._watching or self._spawn(self._watch_leader())
        await self._network.set_links({(self._number(a), self._number(b)): link for (a, b), link in links.items()})

    async def set_disk_delays(self, delays: Mapping[str, float]) -> None:
        """Set the extra seconds that each disk sync takes on the given nodes."""
        for node, delay in delays.items():
            number = self._number(node)
            self._delays[number] = delay
            self._processes[number].send_line(str(delay))

    async def pause(self, node: str) -> None:
        self._signal(node, signal.SIGSTOP)

    async def resume(self, node: str) -> None:
        self._signal(node, signal.SIGCONT)

    async def kill(self, node: str) -> None:
        """Kill a node's server to simulate a crash, and cancel its pending restart steps."""
        number = self._number(node)
        self._unavailable.add(number)
        if starting := self._starting.pop(number, None):
            starting.cancel()
        await self._processes[number].stop()

    async def restart(self, node: str) -> None:
        """Launch a killed server again, and run the product's restart steps, such as unsealing, in the background."""
        number = self._number(node)
        await self._launch(number)
        self._unavailable.discard(number)
        self._starting[number] = asyncio.create_task(self._program.on_restart(number))

    def _signal(self, node: str, sent: signal.Signals) -> None:
        """Send a signal to a node's process. SIGSTOP marks the node as unavailable, and any other signal as
        available.
        """
        number = self._number(node)
        (self._unavailable.add if sent is signal.SIGSTOP else self._unavailable.discard)(number)
        self._processes[number].signal(sent)

    # Clients

    async def set_clients(self, writers: Sequence[Writers], readers: Mapping[str, Sequence[Readers]]) -> None:
        """Replace the running clients with a task for each of these writers and readers. ``readers`` is keyed by node
        name.
        """
        self._generation = object()
        for write in writers:
            for number in range(write.first, write.last + 1):
                writer = self._write_open_loop if write.rate else self._write
                self._spawn(writer(number, write, self._generation))
        for node, groups in readers.items():
            for read in groups:
                for number in range(read.first, read.last + 1):
                    self._spawn(self._read(number, self._number(node), read, self._generation))

    def _spawn(self, client: Coroutine[None, None, None]) -> asyncio.Task[None]:
        """Run a coroutine as a background task that ``stop`` cancels, and return the task."""
        task = asyncio.create_task(client)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _write(self, number: int, writers: Writers, generation: object) -> None:
        """Run one writer until its ``generation`` is replaced.

        After a failure it switches to the next node and to a new key, because the failed write may still take effect
        later.
        """
        node, failures = self._leader, 0
        while generation is self._generation:
            began, key = self._clock(), f"{number}-{failures}"
            try:
                await self._program.write(node, key, repr(began).ljust(writers.size))
            except FAILURES:
                failures += 1
                self._rows.append(("write", number, self._name(node), began, self._clock(), 0))
                node = (node + 1) % len(self.nodes)
                await asyncio.sleep(_RETRY_INTERVAL_SECONDS)
            else:
                self._keys[number] = key
                self._rows.append(("write", number, self._name(node), began, self._clock(), 1))
                await asyncio.sleep(writers.pause)

    async def _write_open_loop(self, number: int, writers: Writers, generation: object) -> None:
        """Start each write when it is due, until ``generation`` is replaced. Every write has its own key, because
        concurrent writes may take effect in any order."""
        slots, latest = asyncio.Semaphore(_MAX_CONCURRENT_WRITES), -1

        async def write(sequence: int, due: float) -> None:
            nonlocal latest
            node, key = self._leader, f"{number}-{sequence}"
            while generation is self._generation:
                try:
                    await self._program.write(node, key, repr(due).ljust(writers.size))
                except FAILURES:
                    self._rows.append(("write", number, self._name(node), due, self._clock(), 0))
                    node = (node + 1) % len(self.nodes)
                    await asyncio.sleep(_RETRY_INTERVAL_SECONDS)
                else:
                    if sequence > latest:
                        latest, self._keys[number] = sequence, key
                    self._rows.append(("write", number, self._name(node), due, self._clock(), 1))
                    return

        arrivals = Arrivals(writers.rate, writers.seed)
        for sequence in itertools.count():
            due = writers.start + arrivals.due_at(sequence)
            await asyncio.sleep(due - self._clock())
            await slots.acquire()
            if generation is not self._generation:
                return
            self._spawn(write(sequence, due)).add_done_callback(lambda _: slots.release())

    async def _read(self, number: int, node: int, readers: Readers, generation: object) -> None:
        """Run one reader: read the writers' keys in turn from ``node`` and record each result, until the clients are
        replaced.
        """
        count = 0
        while generation is self._generation:
            writer = readers.writers[(number + count) % len(readers.writers)]
            count += 1
            began = self._clock()
            try:
                value, entry = await self._read_value(node, writer), 1
            except FAILURES:
                value, entry = -1.0, 0
            self._rows.append(("read", number, self._name(node), began, self._clock(), entry, writer, value))
            await asyncio.sleep(readers.pause if entry else _RETRY_INTERVAL_SECONDS)

    async def _read_value(self, node: int, writer: int) -> float:
        """Read the start time of a writer's last acknowledged write from a node, or -1 if there is none."""
        text = await self._program.read(node, self._keys[writer]) if writer in self._keys else ""
        return float(text) if text else -1.0

    async def read_values(self, writers: Sequence[int]) -> list[float]:
        """Read each writer's stored value from the leader, retrying on failures. A value is the start time of the write
        that stored it, or -1 if there is none.
        """
        start_times: list[float] = []
        async with _time_limit("did not respond in time"):
            while len(start_times) < len(writers):
                await self._find_leader()
                try:
                    start_times.append(await self._read_value(self._leader, writers[len(start_times)]))
                except FAILURES:
                    await asyncio.sleep(_POLL_INTERVAL_SECONDS)
        return start_times

    def drain_rows(self) -> Iterable[Sequence[Any]]:
        """Return the trace rows recorded since the last call, and clear them."""
        rows, self._rows = self._rows, []
        return rows


@asynccontextmanager
async def _time_limit(failure: str) -> AsyncIterator[None]:
    """Limit the duration of the block. Raises RuntimeError with ``failure`` on timeout."""
    try:
        async with asyncio.timeout(_TIMEOUT_SECONDS):
            yield
    except TimeoutError:
        raise RuntimeError(f"the nodes {failure}") from None


async def _race(*work: Coroutine[None, None, None]) -> None:
    """Run coroutines until the first finishes, cancel the others, and raise its error if it failed."""
    tasks = [asyncio.ensure_future(coroutine) for coroutine in work]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in done:
            task.result()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
