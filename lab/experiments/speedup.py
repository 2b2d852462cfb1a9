"""The latency that a run would have with faster disks or a faster network. Times are in seconds."""

from collections.abc import Mapping, Sequence
from math import inf
from statistics import median

from ..commit import TracedWrite
from ..replay import Savings, estimate_savings
from ..units import duration
from .conditions import Conditions
from .experiment import Experiment
from .measures import MEASURES
from .run import Run

Speedups = Mapping[str, Mapping[str, float]]
"""The predicted ``median`` and ``p99``, by the part that is twice as fast: ``disk`` or ``network``."""

_LABELS = {"disk": "disks that are twice as fast", "network": "a network that is twice as fast"}
_MAX_REPLAYED_WRITES = 5000


def traced_writes(run: Run) -> list[TracedWrite]:
    """Return the acknowledged writes of the measured part whose stages are known."""
    traces = {(stages.node, stages.trace["index"]): stages.trace for stages in run.stages}
    return [
        TracedWrite(write.began, write.ended - write.began, traces[write.node, write.entry])
        for write in run.writes
        if write.entry and write.ended >= run.experiment.measured and (write.node, write.entry) in traces
    ]


def replay_savings(experiment: Experiment, writes: Sequence[TracedWrite]) -> Savings:
    return estimate_savings(writes[-_MAX_REPLAYED_WRITES:], batching=experiment.batching)


def predict_speedups(run: Run) -> Speedups:
    """Return no prediction if the model in ``replay`` does not describe this run."""
    if not run.experiment.is_steady or run.violations or _has_unmodelled_links(run.experiment):
        return {}
    writes = traced_writes(run)
    typical, tail = MEASURES["median"].evaluate(run), MEASURES["p99"].evaluate(run)
    if not writes or tail == inf:
        return {}
    savings = replay_savings(run.experiment, writes)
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
