"""The experiments that explain what a commit takes: with more writers, with worse links and disks, and without some of
the nodes."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

from .cluster import Cluster
from .experiments.conditions import Conditions
from .experiments.experiment import Experiment
from .experiments.language import read
from .experiments.measures import MEASURES
from .experiments.run import Run
from .laboratory import cluster
from .load import Load
from .perform import perform
from .prediction import Parts, predict, quantile
from .shape import Link, Site

WRITERS = (1, 8, 64)
LOSS = 0.01
"""The loss that is also studied if the links have none."""
SLOW = 0.02
"""Seconds that the syncs of a single slow disk take longer."""
_ELECTION = 3.0  # seconds, with the time before it
_ATTEMPTS = 5


@dataclass(frozen=True, slots=True)
class Effort:
    """``seconds`` for each load. ``probes``: measured round trips and syncs. ``deaths`` of the leader."""

    seconds: float
    probes: int
    deaths: int


FULL = Effort(4.0, 200, 3)
QUICK = Effort(0.8, 40, 1)


@dataclass(frozen=True, slots=True)
class Forecast:
    """Latencies with one writer, measured and predicted, in seconds."""

    loss: float
    measured: list[float]
    predicted: list[float]


@dataclass(frozen=True, slots=True)
class Findings:
    """``busy``: whether other programs used the processors. ``ping``: median round trip time. ``forecasts``: for the
    links as they are, and for links that lose packets. ``waits``: the longest time that a writer had to wait, by what
    had failed. ``slow``: one writer, while the disk of the "leader" or of a "follower" is slow. All times are in
    seconds."""

    site: Site
    busy: bool
    ping: float
    loads: list[Load]
    forecasts: list[Forecast]
    waits: dict[str, float]
    slow: dict[str, Load] = field(default_factory=dict)


async def study(
    given: Experiment, folder: Path, say: Callable[[str], None], effort: Effort, *, netem: bool = False
) -> Findings:
    """``given``: what the cluster is like. ``folder``: a directory on the disk that is studied. ``say``: called with
    each step. ``netem``: let the kernel shape the links. Raises RuntimeError or OSError if something cannot be
    measured."""
    busy = os.getloadavg()[0] > (os.cpu_count() or 1) / 2
    site = _site(given)
    say(f"starting {site.nodes} {'nodes' if site.nodes > 1 else 'node'}")
    async with cluster(given, folder, netem=netem, plain=not site.link.shaped) as running:
        tries = _Tries(given, running, site)
        say("measuring commits")
        alone, parts = await tries.sequential(effort)
        loads = [alone, *[await tries.load(effort.seconds, f"writers = {writers}") for writers in WRITERS[1:]]]
        forecasts = [Forecast(site.link.loss, alone.latencies, predict(parts))]
        waits = {_name(site.link.loss): alone.longest}
        if site.nodes > 1 and site.link.shaped and not site.link.loss:
            say("losing packets")
            load, lossy = await tries.sequential(replace(effort, seconds=2 * effort.seconds), f"loss = {LOSS:%}")
            forecasts.append(Forecast(LOSS, load.latencies, predict(lossy)))
            waits[_name(LOSS)] = load.longest
        slow: dict[str, Load] = {}
        if site.nodes > 2:
            say("slowing disks")
            for whose in ("follower", "leader"):
                delay = f"disk-delay {whose} = {(site.disk_delay + SLOW) * 1000:g}ms"
                slow[whose] = await tries.load(effort.seconds / 2, delay)
            say("killing nodes")
            waits["a follower dies"] = await tries.kill("follower", effort.seconds)
            outages = [await tries.kill("leader", _ELECTION) for _ in range(effort.deaths)]
            waits["the leader dies"] = quantile(outages, 0.5)
    trips = [trip for follower in parts.trips for trip in follower]
    return Findings(site, busy, quantile(trips, 0.5) if trips else 0.0, loads, forecasts, waits, slow)


def _name(loss: float) -> str:
    return f"{loss * 100:g} % of the packets are lost" if loss else "nothing fails"


def _site(given: Experiment) -> Site:
    conditions = Conditions(given)
    size = next(int(each.value) for each in given.settings if each.about == "size")
    link = next(iter(conditions.links.values()), Link())
    return Site(len(given.nodes), link, conditions.disks[given.nodes[0]], size)


class _Tries:
    """Experiments on the same cluster, one after another."""

    def __init__(self, given: Experiment, running: Cluster, site: Site) -> None:
        self._running = running
        self._site = site
        self._lines = [f"nodes = {' '.join(given.nodes)}", *(each.text for each in given.settings), "writers = 1"]

    def _read(self, seconds: float, *lines: str) -> Experiment:
        return read("\n".join([*self._lines, *lines, f"at {seconds:.6f}s: end"]))

    async def _run(self, seconds: float, *lines: str) -> Run:
        return await perform(self._read(seconds, *lines), self._running, settles=0.1)

    async def load(self, seconds: float, *lines: str) -> Load:
        """One writer, unless the lines say otherwise."""
        for _ in range(_ATTEMPTS):
            run = await self._run(seconds, *lines)
            nodes = {write.node for write in run.writes if write.entry}
            if nodes == {self._running.nodes[0]}:
                return Load.of(run)
            if not nodes:
                seconds *= 2  # too short for a single write
        raise RuntimeError("this machine is too busy: it stands still for so long that the leader changes")

    async def sequential(self, effort: Effort, *lines: str) -> tuple[Load, Parts]:
        """One writer, and the parts of its commits. They are measured before and after it, because other programs may
        slow down the machine."""
        await self.load(effort.seconds / 10, *lines)
        before = await self._parts(effort, *lines)
        load = await self.load(effort.seconds, *lines)
        return load, before + await self._parts(effort, *lines)

    async def _parts(self, effort: Effort, *lines: str) -> Parts:
        conditions = Conditions(self._read(1.0, *lines))
        await self._running.link(conditions.links)
        await self._running.slow(conditions.disks)
        return await self._running.parts(self._site.size, effort.probes // 2)

    async def kill(self, whose: str, seconds: float) -> float:
        """The longest time that one writer waited when this node was killed."""
        while True:
            run = await self._run(seconds, f"at {seconds / 3:.6f}s: kill {whose}")
            if any(write.entry and write.ended > run.faults[-1].since for write in run.writes):
                return MEASURES["wait"].of(run)
            seconds *= 2  # nobody has been elected yet
