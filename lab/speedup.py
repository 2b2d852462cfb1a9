"""The latency that a run would have with faster disks or a faster network. Times are in seconds."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import inf
from statistics import median

from .experiments.conditions import Conditions
from .experiments.experiment import Experiment
from .experiments.measures import MEASURES
from .experiments.run import Run
from .load import Load
from .units import duration

Speedups = Mapping[str, Mapping[str, float]]
"""The predicted ``median`` and ``p99``, by the part that is twice as fast: ``disk`` or ``network``."""

_LABELS = {"disk": "disks that are twice as fast", "network": "a network that is twice as fast"}


def predict_speedups(run: Run) -> Speedups:
    """Return no prediction if the model in ``replay`` does not describe this run."""
    if not (run.experiment.is_steady and run.stages) or run.violations or _has_unmodelled_links(run.experiment):
        return {}
    try:
        savings = Load.from_run(run).savings
    except ValueError:
        return {}
    typical, tail = MEASURES["median"].evaluate(run), MEASURES["p99"].evaluate(run)
    if tail == inf:
        return {}
    speedups = {"disk": {"median": typical - savings.disk, "p99": tail - savings.disk_p99}}
    if len(run.experiment.nodes) > 1:
        speedups["network"] = {"median": typical - savings.network, "p99": tail - savings.network_p99}
    return speedups


def _has_unmodelled_links(experiment: Experiment) -> bool:
    """A trace shows how long a round trip took, but not whether TCP has waited for a retransmission or for bandwidth.
    Those waits do not scale with the round-trip time, and hold up later messages."""
    links = Conditions.when_measured(experiment).links.values()
    return any(link.loss or link.bandwidth for link in links)


def median_speedups(runs: Sequence[Speedups | None]) -> Speedups:
    """Combine the predictions of several runs of one experiment. There is none unless each run has one."""
    predictions = [run for run in runs if run]
    if len(predictions) < len(runs):
        return {}
    return {
        part: {name: median(run[part][name] for run in predictions) for name in latencies}
        for part, latencies in predictions[0].items()
    }


def _format_latencies(latencies: Mapping[str, float]) -> str:
    return f"median {duration(latencies['median'])}, p99 {duration(latencies['p99'])}"


def describe_speedups(experiment: Experiment, speedups: Speedups) -> list[str]:
    """Return a paragraph with the prediction, or with the reason why a steady experiment has none."""
    if speedups:
        lines = [f"    with {_LABELS[part]}: {_format_latencies(latencies)}" for part, latencies in speedups.items()]
        return ["\n".join(["Predicted latency, if the writes arrive at the same times:", *lines])]
    if experiment.is_steady and _has_unmodelled_links(experiment):
        return [
            "With packet loss or a bandwidth limit, the traces cannot predict the effect of faster disks or links. "
            "To measure it, use -vary=disk-delay=... or -vary=rtt=..."
        ]
    return []
