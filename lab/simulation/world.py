"""Runs experiments on simulated nodes."""

import asyncio
import logging
import os
import random
import signal
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any
from unittest.mock import patch

from ...storage.raft.consensus import append_sender, progress
from ...storage.raft.consensus.timeouts import Timeouts
from ..cluster import Cluster
from ..experiments.experiment import Experiment
from ..experiments.outcomes import Outcome
from ..experiments.progress import check_progress
from ..experiments.run import Run
from ..perform import perform
from .faults import SimulatedFaults
from .hosts import SimulatedHost
from .invariants import Invariants
from .loop import simulate
from .observer import Observer
from .steps import Extensions
from .switches import raft_without
from .triggers import Triggers
from .wires import Wires

_MAX_OVERTIME_SECONDS = 600.0  # simulated, for the start and the recovery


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
    with ExitStack() as stack:
        if "small-batches" in experiment.stresses:
            stack.enter_context(patch.object(append_sender, "_MAX_APPEND_BYTES", 60))
            stack.enter_context(patch.object(progress, "_MAX_INFLIGHT_BYTES", 1000))
        run = simulate(_perform(experiment, seed))
    if not run.phases:
        return run  # it was aborted
    findings = run.violations if experiment.expects_progress else run.progress_warnings
    findings.extend(check_progress(run))  # only here, because real nodes also depend on the load of the machine
    return run


async def _perform(experiment: Experiment, seed: int) -> Run:
    """Start a simulated cluster with the random ``seed``, and run the experiment on it."""
    rng = random.Random(seed)
    names, stresses, loop = experiment.nodes, experiment.stresses, asyncio.get_running_loop()
    wires = Wires(len(names), rng, stresses)
    hosts: dict[str, SimulatedHost] = {}
    invariants = Invariants(hosts, loop.time)
    loop.set_exception_handler(partial(_report_exception, invariants))
    rules = [rule for rule in (*experiment.switched_off, experiment.variant) if rule]
    limits = {"max_trailing_entries": 6} if "short-log" in stresses else {}
    timeouts = {name: _timeouts(experiment, number) for number, name in enumerate(names)}
    lease_seconds = 0.0 if "leases" in experiment.switched_off else min(each().lease for each in timeouts.values())
    observer = Observer(hosts, Extensions("pre-vote" not in experiment.switched_off, lease_seconds), invariants.report)
    raft_class = invariants.observed(observer.observed(raft_without(rules, **limits)))
    triggers = Triggers(experiment) if experiment.triggers else None
    if triggers:
        raft_class, triggers.hosts = triggers.watched(raft_class), hosts
    may_lose_power = "power-cut" in experiment.keywords
    for name in names:
        hosts[name] = SimulatedHost(
            name,
            names,
            wires,
            rng,
            timeouts[name],
            raft_class,
            stresses,
            may_lose_power=may_lose_power,
            batching=experiment.batching,
        )
    cluster = Cluster(names, list(hosts.values()), wires, experiment.joining)
    faults = SimulatedFaults(hosts, wires, invariants)
    try:
        async with asyncio.timeout(experiment.end + _MAX_OVERTIME_SECONDS):
            await cluster.start()
            run = await perform(experiment, cluster, seed=seed, events=triggers, simulator=faults)
    except (RuntimeError, TimeoutError) as error:  # simulated nodes cannot blame the machine
        run = Run(experiment)
        invariants.report("the run was aborted", f"a node failed with {error!r}")
    if not (run.violations or invariants.violations):
        await faults.check_repairs(await cluster.leader())
    violations = [*invariants.violations.values(), *run.violations]
    run.violations = sorted(violations, key=lambda violation: (violation.rule is None, violation.at))
    return run


def _timeouts(experiment: Experiment, number: int) -> Callable[[], Timeouts]:
    is_slow = "mixed-timeouts" in experiment.stresses and number % 2
    return partial(Timeouts, 2) if is_slow else partial(Timeouts.custom, *experiment.timeouts)


def _report_exception(invariants: Invariants, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    # Only callbacks count. An abandoned task is reported when it is garbage-collected, which a seed cannot repeat.
    if "handle" in context:
        invariants.report("an exception was not handled", repr(context["exception"]))


def simulate_outcomes(experiment: Experiment, seeds: Iterable[int]) -> Iterator[Outcome]:
    return simulate_each(experiment, seeds, Outcome.from_run)


def simulate_each[T](experiment: Experiment, seeds: Iterable[int], summarize: Callable[[Run, int], T]) -> Iterator[T]:
    """Simulate a run for each seed in a process pool, and yield their summaries in the order of the seeds.

    ``summarize`` gets a run and its seed. It runs in the pool, because a whole run is too large to send back.
    """
    with ProcessPoolExecutor(os.cpu_count(), initializer=_init_worker) as pool:
        try:
            yield from pool.map(partial(_summary, experiment, summarize), seeds)
        except BaseException:
            pool.shutdown(cancel_futures=True)  # the runs already in progress are short
            raise


def _init_worker() -> None:
    """Set up a simulation worker process: disable logging and ignore SIGINT."""
    logging.disable()
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent process handles Ctrl-C


def _summary[T](experiment: Experiment, summarize: Callable[[Run, int], T], seed: int) -> T:
    return summarize(simulate_run(experiment, seed), seed)
