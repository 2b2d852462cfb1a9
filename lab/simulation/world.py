"""Performs an experiment with simulated nodes."""

from __future__ import annotations

import random
from functools import partial

from ...storage.raft.consensus.timeouts import Timeouts
from ..cluster import Cluster
from ..experiments.experiment import Experiment
from ..experiments.perform import perform
from ..experiments.run import Run
from .hosts import SimulatedHost
from .loop import simulate
from .wires import Wires


def simulated(experiment: Experiment, seed: int) -> Run:
    """The same seed gives the same run."""
    return simulate(_perform(experiment, seed))


async def _perform(experiment: Experiment, seed: int) -> Run:
    chance = random.Random(seed)
    names = experiment.nodes
    wires = Wires(len(names), chance)
    timeouts = partial(Timeouts.custom, experiment.election, experiment.heartbeat)
    cluster = Cluster(names, [SimulatedHost(name, names, wires, chance, timeouts) for name in names], wires)
    await cluster.start()
    return await perform(experiment, cluster)
