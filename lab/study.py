"""The built-in series of experiments on commit latency: with more writers, with worse links and disks, and with node
failures.
"""

import os
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

from .cluster import Cluster
from .experiments.conditions import Conditions
from .experiments.experiment import Experiment
from .experiments.language import parse_experiment
from .experiments.measures import MEASURES
from .experiments.run import Run
from .experiments.statements import MAX_WRITES_PER_SECOND
from .laboratory import raft_cluster
from .load import Load
from .perform import perform
from .prediction import Baseline, predict, quantile
from .shape import Link, Site

WRITERS = (1, 8, 64)
RATE_FACTORS = (0.5, 4.0)
"""The rates of random arrivals that are studied, as multiples of one writer's throughput."""
LOSS = 0.01
"""The packet loss that is studied in addition if the links have none."""
SLOW_DISK_SECONDS = 0.02
"""The extra sync delay of the single slow disk."""
_ELECTION_RUN_SECONDS = 3.0  # length of a run in which the leader is killed, including the time before
_MAX_ATTEMPTS = 5


@dataclass(frozen=True, slots=True)
class Effort:
    """How thoroughly to measure: ``seconds`` per load, the number of round trip and sync ``probes``, and how many times
    the leader is killed (``deaths``).
    """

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
    """The results of a study. All times are in seconds.

    ``busy`` means that other processes were using the CPUs. ``ping`` is the median round trip time. ``forecasts`` are
    for the configured links and for lossy ones. ``waits`` is a writer's longest wait, by fault. ``slow`` is the load of
    one writer while the disk of the "leader" or a "follower" is slow. ``fixed_rates`` are the loads of an open-loop
    writer with random arrivals.
    """

    site: Site
    busy: bool
    ping: float
    loads: list[Load]
    forecasts: list[Forecast]
    waits: dict[str, float]
    slow: dict[str, Load] = field(default_factory=dict)
    fixed_rates: list[Load] = field(default_factory=list)

    @property
    def all_loads(self) -> list[Load]:
        return [*self.loads, *self.fixed_rates]


async def study(
    base: Experiment, directory: Path, progress: Callable[[str], None], effort: Effort, *, netem: bool = False
) -> Findings:
    """Run the study on a temporary cluster with the settings of ``base``. Raises RuntimeError or OSError if a
    measurement fails.

    ``directory`` is on the disk that is measured. ``progress`` is called for each step. With ``netem``, the kernel
    shapes the links.
    """
    busy = os.getloadavg()[0] > (os.cpu_count() or 1) / 2
    site = _site(base)
    progress(f"starting {site.nodes} {'nodes' if site.nodes > 1 else 'node'}")
    async with raft_cluster(base, directory, netem=netem, plain=not site.link.shaped) as running:
        trials = _Trials(base, running, site)
        progress("measuring commits")
        single, parts = await trials.measure_single_writer(effort)
        loads = [
            single,
            *[await trials.measure_load(effort.seconds, f"writers = {writers}") for writers in WRITERS[1:]],
        ]
        fixed_rates = [
            await trials.measure_load(effort.seconds, f"writers = {rate}/s random") for rate in _rates(loads)
        ]
        forecasts = [Forecast(site.link.loss, single.latencies, predict(parts))]
        waits = {_loss_label(site.link.loss): single.longest}
        if site.nodes > 1 and site.link.shaped and not site.link.loss:
            progress("simulating packet loss")
            load, lossy = await trials.measure_single_writer(
                replace(effort, seconds=2 * effort.seconds), f"loss = {LOSS:%}"
            )
            forecasts.append(Forecast(LOSS, load.latencies, predict(lossy)))
            waits[_loss_label(LOSS)] = load.longest
        slow: dict[str, Load] = {}
        if site.nodes > 2:
            progress("simulating slow disks")
            for role in ("follower", "leader"):
                delay = f"disk-delay {role} = {(site.disk_delay + SLOW_DISK_SECONDS) * 1000:g}ms"
                slow[role] = await trials.measure_load(effort.seconds / 2, delay)
            progress("killing nodes")
            waits["a follower dies"] = await trials.measure_outage("follower", effort.seconds)
            outages = [await trials.measure_outage("leader", _ELECTION_RUN_SECONDS) for _ in range(effort.deaths)]
            waits["the leader dies"] = quantile(outages, 0.5)
    trips = [trip for follower in parts.trips for trip in follower]
    return Findings(site, busy, quantile(trips, 0.5) if trips else 0.0, loads, forecasts, waits, slow, fixed_rates)


def _rates(loads: list[Load]) -> list[int]:
    """Return the arrival rates to study. They stay well below the highest measured throughput, because a saturated
    cluster has no steady latency."""
    limit = min(max(load.rate for load in loads) / 4, MAX_WRITES_PER_SECOND)
    return sorted({max(round(float(f"{min(loads[0].rate * factor, limit):.2g}")), 1) for factor in RATE_FACTORS})


def _loss_label(loss: float) -> str:
    """Return the label for a packet loss rate."""
    return f"{loss * 100:g} % packet loss" if loss else "no failure"


def _site(base: Experiment) -> Site:
    """Return the cluster parameters that an experiment starts with."""
    conditions = Conditions(base)
    link = next(iter(conditions.links.values()), Link())
    return Site(len(base.nodes), link, conditions.disks[base.nodes[0]], base.size)


class _Trials:
    """Runs experiments on the same cluster, one after another."""

    def __init__(self, base: Experiment, running: Cluster, site: Site) -> None:
        self._running = running
        self._site = site
        self._lines = [f"nodes = {' '.join(base.nodes)}", *(setting.text for setting in base.settings), "writers = 1"]

    def _build_experiment(self, seconds: float, *lines: str) -> Experiment:
        """Build an experiment of ``seconds`` from the base settings and ``lines``."""
        return parse_experiment("\n".join([*self._lines, *lines, f"at {seconds:.6f}s: end"]))

    async def _run(self, seconds: float, *lines: str) -> Run:
        return await perform(self._build_experiment(seconds, *lines), self._running, settle_seconds=0.1)

    async def measure_load(self, seconds: float, *lines: str) -> Load:
        """Measure a steady load, of one writer unless ``lines`` say otherwise. Retries if the leader changes or nothing
        is written.
        """
        for _ in range(_MAX_ATTEMPTS):
            run = await self._run(seconds, *lines)
            nodes = {write.node for write in run.writes if write.entry}
            if nodes == {self._running.nodes[0]}:
                return Load.from_run(run)
            if not nodes:
                seconds *= 2  # too short for a single write
        raise RuntimeError("this machine is too busy: it stalls for long enough to trigger leader elections")

    async def measure_single_writer(self, effort: Effort, *lines: str) -> tuple[Load, Baseline]:
        """Measure one writer, and the disk and network baseline.

        The baseline is measured before and after the load, because other processes may slow the machine down.
        """
        await self.measure_load(effort.seconds / 10, *lines)
        before = await self._measure_baseline(effort, *lines)
        load = await self.measure_load(effort.seconds, *lines)
        return load, before + await self._measure_baseline(effort, *lines)

    async def _measure_baseline(self, effort: Effort, *lines: str) -> Baseline:
        """Apply the link and disk conditions in the experiment ``lines``, and return the baseline latencies measured
        under them. ``effort`` determines the number of probes.
        """
        conditions = Conditions(self._build_experiment(1.0, *lines))
        await self._running.set_links(conditions.links)
        await self._running.set_disk_delays(conditions.disks)
        return await self._running.measure_baseline(self._site.size, effort.probes // 2)

    async def measure_outage(self, role: str, seconds: float) -> float:
        """Kill the node with this role, and return the longest time that a writer waited."""
        while True:
            run = await self._run(seconds, f"at {seconds / 3:.6f}s: kill {role}")
            if any(write.entry and write.ended > run.faults[-1].since for write in run.writes):
                return MEASURES["wait"].evaluate(run)
            seconds *= 2  # no leader has been elected yet
