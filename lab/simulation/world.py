"""Runs experiments on simulated nodes."""

from __future__ import annotations

import logging
import os
import random
import signal
from collections.abc import Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from functools import partial

from ...storage.raft.consensus.timeouts import Timeouts
from ..cluster import Cluster
from ..experiments.experiment import Experiment
from ..experiments.outcomes import Outcome
from ..experiments.progress import check_progress
from ..experiments.run import Run
from ..perform import perform
from .hosts import SimulatedHost
from .loop import simulate
from .switches import raft_without
from .triggers import Triggers
from .wires import Wires


@contextmanager
def silenced_nodes() -> Iterator[None]:
    """Disable logging. The failures that nodes would log are recorded in the run."""
    logging.disable()
    try:
        yield
    finally:
        logging.disable(logging.NOTSET)


def simulate_run(experiment: Experiment, seed: int) -> Run:
    """Simulate one run of an experiment. The same seed gives the same run."""
    run = simulate(_perform(experiment, seed))
    findings = run.violations if experiment.expects_progress else run.progress_warnings
    findings.extend(check_progress(run))  # only here, because real nodes also depend on the load of the machine
    return run


async def _perform(experiment: Experiment, seed: int) -> Run:
    """Start a simulated cluster with the random ``seed``, and run the experiment on it."""
    rng = random.Random(seed)
    names = experiment.nodes
    wires = Wires(len(names), rng)
    timeouts = partial(Timeouts.custom, *experiment.timeouts)
    raft_class = raft_without(experiment.switched_off)
    triggers = Triggers(experiment) if experiment.triggers else None
    if triggers:
        raft_class = triggers.watched(raft_class)
    hosts = {name: SimulatedHost(name, names, wires, rng, timeouts, raft_class) for name in names}
    if triggers:
        triggers.hosts = hosts
    cluster = Cluster(names, list(hosts.values()), wires, experiment.joining)
    await cluster.start()
    return await perform(
        experiment, cluster, events=triggers, set_clock_rate=lambda node, rate: hosts[node].set_clock_rate(rate)
    )


def simulate_outcomes(experiment: Experiment, seeds: Iterable[int]) -> Iterator[Outcome]:
    """Simulate a run for each seed in a process pool, and yield the outcomes in the order of the seeds."""
    with ProcessPoolExecutor(os.cpu_count(), initializer=_init_worker) as pool:
        try:
            yield from pool.map(partial(_outcome, experiment), seeds)
        except BaseException:
            pool.shutdown(cancel_futures=True)  # the runs already in progress are short
            raise


def _init_worker() -> None:
    """Set up a simulation worker process: disable logging and ignore SIGINT."""
    logging.disable()
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent process handles Ctrl-C


def _outcome(experiment: Experiment, seed: int) -> Outcome:
    return Outcome.from_run(simulate_run(experiment, seed), seed)
