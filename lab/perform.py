"""Runs experiments on a real or simulated cluster."""

import asyncio
import random
from bisect import insort
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from operator import itemgetter
from typing import Any, Protocol

from .clients import Readers, Writers
from .cluster import Cluster
from .experiments.collecting import CONTEXT_ROWS, collect
from .experiments.conditions import ActiveStatement, Conditions
from .experiments.experiment import Clients, Experiment, Statement
from .experiments.run import Fault, Firing, Period, Phase, Run
from .experiments.statements import LINK_KEYWORDS
from .experiments.vocabulary import ACTIONS, LINK_ACTIONS, SIMULATED_ACTIONS
from .shape import Link

_SETTLE_SECONDS = 1.0  # for a cluster to adapt to its links and disks
_FIRST_READER_ID = 1_000_000
_MAX_SUDDEN_DELAY_SECONDS = 0.25
"""The one-way delay to which a cluster can adapt in one step without losing its leader."""
_FAULT_KEYWORDS = ("partition", "drop", "pause", "kill", "power-cut", "clock-rate")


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


class EventSource(Protocol):
    """Watches the nodes for the events of an experiment's triggers."""

    def start(self, began: float) -> None:
        """Arm the triggers. ``began`` is the start of the experiment on the event loop's clock."""
        ...

    async def next_firing(self, until: float) -> Firing | None:
        """Return the next firing, or None ``until`` seconds after the start. Its node is held until the next call."""
        ...


class Simulator(Protocol):
    """Injects the faults that real nodes do not support."""

    def start(self, began: float) -> None: ...

    def set_clock_rate(self, node: str, rate: float) -> None: ...

    def cut_power(self, node: str) -> None:
        """Discard what a killed node has not flushed."""
        ...

    def act_on_links(self, action: str, links: Iterable[tuple[str, str]]) -> None: ...

    def act_on_node(self, action: str, node: str, leader: str) -> None: ...


async def perform(
    experiment: Experiment,
    system: System,
    settle_seconds: float = _SETTLE_SECONDS,
    *,
    seed: int = 1,
    events: EventSource | None = None,
    simulator: Simulator | None = None,
) -> Run:
    """Run an experiment after ``settle_seconds`` of warm-up, remove all faults, and return the record of the run.

    ``seed`` determines the random arrivals. Triggers need ``events``, and some faults need ``simulator``. Only a
    simulation can provide them.
    """
    return await _ExperimentRunner(experiment, system, seed, events, simulator).perform(settle_seconds)


class _ExperimentRunner:
    """The state of one running experiment."""

    def __init__(
        self, experiment: Experiment, system: System, seed: int, events: EventSource | None, simulator: Simulator | None
    ) -> None:
        self._experiment, self._system, self._run = experiment, system, Run(experiment)
        self._events, self._simulator = events, simulator
        self._arrival_seeds = random.Random(seed)
        self._conditions = Conditions(experiment)
        self._time = asyncio.get_running_loop().time
        self._began = 0.0
        self._clients: tuple[tuple[Clients, ...], tuple[Clients, ...]] = (), ()
        self._writers = self._readers = 0  # how many have been created
        self._links, self._disks = self._conditions.links, self._conditions.disks
        self._drops: dict[tuple[str, str], set[str]] = {}
        self._earlier_rows: list[Sequence[Any]] = []
        self._killed: set[str] = set()
        self._powerless: set[str] = set()
        self._paused: set[str] = set()
        self._since: dict[ActiveStatement, float | None] = {}  # None for a setting that is not a fault

    async def perform(self, settle_seconds: float) -> Run:
        """Apply the initial conditions, wait ``settle_seconds``, and then start and end each event at its scheduled
        time. Return the recorded run when the experiment is over.
        """
        experiment, conditions, system = self._experiment, self._conditions, self._system
        await self._settle(settle_seconds)
        self._earlier_rows = [row for row in system.drain_rows() if row[0] in CONTEXT_ROWS]
        self._began = self._time()
        if self._simulator:
            self._simulator.start(self._began)
        self._since = {
            active: 0.0 if active.statement.about in _FAULT_KEYWORDS else None for active in conditions.active
        }
        await self._apply()
        if self._events:
            self._events.start(self._began)
        steps = [(event.at, 1, event.statement) for event in experiment.events]
        steps += [(event.until, 0, event.statement) for event in experiment.events if event.until < experiment.end]
        order = itemgetter(0, 1)
        steps.sort(key=order)
        while True:
            if firing := await self._wait_until(steps[0][0] if steps else experiment.end):
                self._run.firings.append(firing)
                statement = firing.trigger.statement_for(firing.node)
                await self._begin(statement, firing.leader)
                if (until := firing.at + firing.trigger.length) < experiment.end:
                    insort(steps, (until, 0, statement), key=order)
            elif not steps:
                return await self._finish()
            else:
                _, is_start, statement = steps.pop(0)
                if is_start:
                    await self._begin(statement, await system.leader())
                else:
                    conditions.end(statement)
            await self._apply()

    async def _begin(self, statement: Statement, leader: str) -> None:
        if statement.about in ACTIONS:
            await self._act(statement, leader)
        else:
            self._conditions.begin(statement, leader)

    async def _settle(self, seconds: float) -> None:
        """Apply the initial conditions of links and disks, and let the timeouts adapt to them."""
        system = self._system
        if max((link.delay for link in self._links.values()), default=0.0) > _MAX_SUDDEN_DELAY_SECONDS:
            shorter = {
                pair: replace(link, delay=link.delay / 4, jitter=link.jitter / 4) for pair, link in self._links.items()
            }
            await system.set_links(shorter)
            seconds += _SETTLE_SECONDS
            await asyncio.sleep(seconds)
        await system.set_links(self._links)
        await system.set_disk_delays(self._disks)
        await asyncio.sleep(seconds)

    @property
    def _cluster(self) -> Cluster:
        """The system, for the statements that complete servers do not support."""
        assert isinstance(self._system, Cluster)
        return self._system

    async def _act(self, statement: Statement, leader: str) -> None:
        """Carry out one of the ``ACTIONS``, and record it as a fault without a duration."""
        cluster, conditions = self._cluster, self._conditions
        groups = conditions.resolve(statement.groups, leader)
        now = self._time() - self._began
        self._run.faults.append(Fault(now, now, ActiveStatement(statement, groups).text))
        if self._simulator and statement.about in LINK_ACTIONS:
            self._simulator.act_on_links(statement.about, conditions.pairs(ActiveStatement(statement, groups)))
            return
        for node in groups[0]:
            match statement.about:
                case action if action in SIMULATED_ACTIONS:
                    assert self._simulator
                    self._simulator.act_on_node(action, node, leader)
                case "timeout":
                    await cluster.time_out(node)
                case "transfer":
                    await cluster.start_transfer(leader, node)
                case "snapshot":
                    await cluster.snapshot(node)
                case "add":
                    if await cluster.was_removed(node):  # like a server, it can rejoin only without its data
                        await self._damage_disk(node, erase=True)
                    conditions.outside.discard(node)
                    await cluster.change_membership(node, is_member=True)
                case "remove":
                    conditions.outside.add(node)
                    await cluster.change_membership(node, is_member=False)
                case _:
                    await self._damage_disk(node, erase=statement.about == "lose-disk")

    async def _damage_disk(self, node: str, *, erase: bool) -> None:
        """Kill a node and damage its disk. The next ``_apply`` restarts it, unless a ``kill`` is active."""
        cluster = self._cluster
        if node in self._paused:
            self._paused = self._paused - {node}
            await cluster.resume(node)
        if node not in self._killed:
            self._killed = self._killed | {node}
            await cluster.kill(node)
        await cluster.damage_disk(node, erase=erase)

    async def _wait_until(self, at: float) -> Firing | None:
        """Wait until ``at`` seconds after the start of the experiment, or until a trigger fires."""
        if self._events:
            return await self._events.next_firing(at)
        await asyncio.sleep(self._began + at - self._time())
        return None

    def _set_clock_rates(self, rates: Mapping[str, float]) -> None:
        if self._simulator:
            for node, rate in rates.items():
                self._simulator.set_clock_rate(node, rate)

    async def _apply(self) -> None:
        """Bring the cluster's links, disks, nodes and clients in line with the current conditions."""
        system, conditions = self._system, self._conditions
        self._record_faults()
        faults = conditions.drops, conditions.paused, conditions.killed
        self._run.phases.append(Phase(self._time() - self._began, conditions.links, conditions.disks, *faults))
        self._set_clock_rates(conditions.clock_rates)
        if conditions.links != self._links:
            self._links = conditions.links
            await system.set_links(self._links)
        if conditions.disks != self._disks:
            self._disks = conditions.disks
            await system.set_disk_delays(self._disks)
        if conditions.drops != self._drops:
            self._drops = conditions.drops
            await self._cluster.set_drops(self._drops)
        paused = conditions.paused - conditions.killed
        for node in sorted(self._paused - paused):
            await system.resume(node)
        for node in sorted(conditions.killed - self._killed):
            await system.kill(node)
        for node in sorted(conditions.powerless - self._powerless):
            assert self._simulator
            self._simulator.cut_power(node)
        self._powerless = conditions.powerless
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
            since, keyword = self._since.pop(statement), statement.statement.about
            links = tuple(self._conditions.pairs(statement)) if keyword in LINK_KEYWORDS else ()
            if since is not None:
                self._run.faults.append(Fault(since, now, statement.text, links * (keyword in ("partition", "drop"))))
            if keyword in ("disk-delay", "clock-rate"):
                links = tuple((node, node) for node in (statement.groups or (self._experiment.nodes,))[0])
            if links:
                self._run.conditions.append(Fault(since or 0.0, now, statement.text, links))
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
            group = self._writers, last, clients.size or self._experiment.size, clients.pause, clients.rate
            seed = self._arrival_seeds.getrandbits(48) if clients.is_random else None
            writers.append(Writers(*group, start=self._began + now, seed=seed))
            run.writing.append(Period(now, self._experiment.end, *group, seed=seed))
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
                run.reading.append(Period(now, self._experiment.end, reader_id, reader_id, 0, clients.pause, node=node))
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
        self._set_clock_rates(dict.fromkeys(system.nodes, 1.0))
        if self._drops:
            await self._cluster.set_drops({})
        for node in sorted(self._killed):
            await system.restart(node)
        try:
            await system.recover()
        except TimeoutError:
            # A real cluster may only be on a busy machine. A simulated one, which has its own clocks, has failed.
            if not (self._experiment.alters_cluster or self._simulator):
                raise
            values, read_at = None, self._time()
        else:
            read_at = self._time()
            values = await system.read_values(list(range(self._writers)))
        collect(run, [*self._earlier_rows, *system.drain_rows()], self._began, values, read_at)
        return run
