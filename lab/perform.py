"""Runs experiments on a real or simulated cluster."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from math import inf
from typing import Any, Protocol

from .clients import Readers, Writers
from .experiments.collecting import collect
from .experiments.conditions import ActiveStatement, Conditions
from .experiments.experiment import Clients, Experiment
from .experiments.run import Fault, Period, Run
from .shape import Link

_SETTLE_SECONDS = 1.0  # for a cluster to adapt to its links and disks
_FIRST_READER_ID = 1_000_000


class System(Protocol):
    """A running cluster of any product. ``nodes`` are the names of its nodes."""

    nodes: tuple[str, ...]

    async def leader(self) -> str:
        """Return the current leader, or the last known one. Does not wait for an election."""
        ...

    async def recover(self) -> None:
        """Wait until all nodes have caught up after the faults were removed, and the first one is the leader."""
        ...

    async def set_links(self, links: Mapping[tuple[str, str], Link]) -> None:
        """Apply new properties to the links, keyed by sender and receiver."""
        ...

    async def set_disk_delays(self, delays: Mapping[str, float]) -> None:
        """Add a delay in seconds to every later disk sync of these nodes."""
        ...

    async def pause(self, node: str) -> None: ...

    async def resume(self, node: str) -> None: ...

    async def kill(self, node: str) -> None: ...

    async def restart(self, node: str) -> None: ...

    async def set_clients(self, writers: Sequence[Writers], readers: Mapping[str, Sequence[Readers]]) -> None:
        """Replace the running clients. ``readers`` is keyed by the node that they query."""
        ...

    async def read_values(self, writers: Sequence[int]) -> Sequence[float]:
        """Return the start time of each writer's last write, from a linearizable read. It is negative if there is
        none.
        """
        ...

    def drain_rows(self) -> Iterable[Sequence[Any]]:
        """Return the trace rows recorded since the last call (see ``collecting``)."""
        ...


async def perform(experiment: Experiment, system: System, settle_seconds: float = _SETTLE_SECONDS) -> Run:
    """Run an experiment after ``settle_seconds`` of warm-up, remove all faults, and return the record of the run."""
    return await _ExperimentRunner(experiment, system, Run(experiment)).perform(settle_seconds)


class _ExperimentRunner:
    """The state of one running experiment."""

    def __init__(self, experiment: Experiment, system: System, run: Run) -> None:
        self._experiment, self._system, self._run = experiment, system, run
        self._conditions = Conditions(experiment)
        self._time = asyncio.get_running_loop().time
        self._began = 0.0
        self._clients: tuple[tuple[Clients, ...], tuple[Clients, ...]] = (), ()
        self._writers = self._readers = 0  # how many have been created
        self._links, self._disks = self._conditions.links, self._conditions.disks
        self._killed: set[str] = set()
        self._paused: set[str] = set()
        self._since: dict[ActiveStatement, float] = {}
        self._size = next(int(setting.value) for setting in experiment.settings if setting.about == "size")

    async def perform(self, settle_seconds: float) -> Run:
        """Apply the initial conditions, wait ``settle_seconds``, and then start and end each event at its scheduled
        time. Return the recorded run when the experiment is over.
        """
        experiment, conditions, system = self._experiment, self._conditions, self._system
        await system.set_links(self._links)
        await system.set_disk_delays(self._disks)
        await asyncio.sleep(settle_seconds)
        for _ in system.drain_rows():
            """From before the experiment."""
        self._began = self._time()
        self._since = dict.fromkeys(conditions.active, -inf)
        await self._apply()
        steps = [(event.at, 1, event.statement) for event in experiment.events]
        steps += [(event.until, 0, event.statement) for event in experiment.events if event.until < experiment.end]
        for at, is_start, statement in sorted(steps, key=lambda step: step[:2]):
            await self._sleep_until(at)
            if is_start:
                conditions.begin(statement, await system.leader())
            else:
                conditions.end(statement)
            await self._apply()
        await self._sleep_until(experiment.end)
        return await self._finish()

    async def _sleep_until(self, at: float) -> None:
        """Sleep until ``at`` seconds after the start of the experiment."""
        await asyncio.sleep(self._began + at - self._time())

    async def _apply(self) -> None:
        """Bring the cluster's links, disks, nodes and clients in line with the current conditions."""
        system, conditions = self._system, self._conditions
        self._record_faults()
        if conditions.links != self._links:
            self._links = conditions.links
            await system.set_links(self._links)
        if conditions.disks != self._disks:
            self._disks = conditions.disks
            await system.set_disk_delays(self._disks)
        paused = conditions.paused - conditions.killed
        for node in sorted(self._paused - paused):
            await system.resume(node)
        for node in sorted(conditions.killed - self._killed):
            await system.kill(node)
        for node in sorted(self._killed - conditions.killed):
            await system.restart(node)
        for node in sorted(paused - self._paused):
            await system.pause(node)
        self._paused, self._killed = paused, conditions.killed
        if (conditions.writers, conditions.readers) != self._clients:
            self._clients = conditions.writers, conditions.readers
            await self._update_clients()

    def _record_faults(self) -> None:
        """Note the start time of newly active statements, and record those that have ended as faults."""
        now = self._time() - self._began
        active = self._conditions.active
        for statement in [statement for statement in self._since if statement not in active]:
            if (since := self._since.pop(statement)) >= 0:
                self._run.faults.append(Fault(since, now, statement.text))
        for statement in active:
            self._since.setdefault(statement, now)

    async def _update_clients(self) -> None:
        """Replace the cluster's clients with the currently configured ones, and record their periods."""
        run, now = self._run, self._time() - self._began
        run.writing, run.reading = (
            [entry._replace(until=min(entry.until, now)) for entry in periods] for periods in (run.writing, run.reading)
        )
        writers: list[Writers] = []
        for clients in self._clients[0]:
            last = self._writers + clients.count - 1
            writers.append(Writers(self._writers, last, clients.size or self._size, clients.pause))
            run.writing.append(Period(now, self._experiment.end, *writers[-1]))
            self._writers += clients.count
        written = [number for entry in writers for number in range(entry.first, entry.last + 1)] or [0]
        readers: defaultdict[str, list[Readers]] = defaultdict(list)
        leader = await self._system.leader()
        for clients in self._clients[1]:
            (nodes,) = self._conditions.resolve((clients.on,), leader)
            for number in range(clients.count):
                node = nodes[number % len(nodes)]
                reader_id = _FIRST_READER_ID + self._readers
                readers[node].append(Readers(reader_id, reader_id, clients.pause, written))
                run.reading.append(Period(now, self._experiment.end, reader_id, reader_id, 0, clients.pause))
                self._readers += 1
        await self._system.set_clients(writers, readers)

    async def _finish(self) -> Run:
        """Remove all faults, wait for recovery, read the final values, and collect the run."""
        system, run = self._system, self._run
        ended = self._time() - self._began
        await system.set_clients((), {})
        for node in sorted(self._paused):
            await system.resume(node)
        self._conditions.active.clear()
        self._record_faults()
        run.faults = sorted(fault._replace(until=min(fault.until, ended)) for fault in run.faults)
        await system.set_links({pair: Link() for pair in self._conditions.links})
        await system.set_disk_delays(dict.fromkeys(system.nodes, 0.0))
        for node in sorted(self._killed):
            await system.restart(node)
        await system.recover()
        values = await system.read_values(list(range(self._writers)))
        collect(run, system.drain_rows(), self._began, values)
        return run
