"""Throughput and latency of writers under steady conditions."""

from __future__ import annotations

from dataclasses import dataclass

from .commit import Commit
from .experiments.run import Run

_MAX_SAMPLES = 5000  # larger runs are sampled evenly


@dataclass(frozen=True, slots=True)
class Load:
    """The results of a steady write load. ``rate`` is commits per second, and latencies are in seconds.

    ``commits`` are those whose stages are known. ``shared`` is the average number of commits per log entry, and thus
    per fsync.
    """

    writers: int
    rate: float
    latencies: list[float]
    longest: float
    commits: list[Commit]
    shared: float = 1.0

    @classmethod
    def from_run(cls, run: Run) -> Load:
        """Summarize the acknowledged writes of a run. Raises ValueError if there were none."""
        acknowledged = [write for write in run.writes if write.entry]
        traces = {(stages.node, stages.trace["index"]): stages.trace for stages in run.stages}
        sampled = acknowledged[:: -(-len(acknowledged) // _MAX_SAMPLES) or 1]
        latencies = [write.ended - write.began for write in sampled]
        commits = [
            Commit.from_trace(traces[write.node, write.entry], latency)
            for write, latency in zip(sampled, latencies, strict=True)
            if (write.node, write.entry) in traces
        ]
        if not commits:
            raise ValueError("there were no commits")
        return cls(
            run.writing[0].last - run.writing[0].first + 1,
            len(acknowledged) / run.experiment.end,
            latencies,
            max(write.ended - write.began for write in acknowledged),
            commits,
            len(acknowledged) / len({write.entry for write in acknowledged}),
        )
