"""Throughput and latency of writers under steady conditions."""

from dataclasses import dataclass, field

from .commit import Commit
from .experiments.run import Run
from .experiments.speedup import replay_savings, traced_writes
from .replay import Savings

_MAX_SAMPLES = 5000  # larger runs are sampled evenly


@dataclass(frozen=True, slots=True)
class Load:
    """The results of a steady write load. ``rate`` is commits per second, and latencies are in seconds.

    ``commits`` are those whose stages are known. ``shared`` is the average number of commits per log entry, and thus
    per fsync. ``fixed_rate`` is the number of writes per second that an open-loop writer has sent, or 0.
    ``is_random`` means that they have arrived at random.
    """

    writers: int
    rate: float
    latencies: list[float]
    longest: float
    commits: list[Commit]
    shared: float = 1.0
    fixed_rate: int = 0
    savings: Savings = field(default_factory=Savings)
    is_random: bool = False

    @property
    def label(self) -> str:
        """The value of ``writers`` in an experiment."""
        if not self.fixed_rate:
            return str(self.writers)
        return f"{self.fixed_rate}/s random" if self.is_random else f"{self.fixed_rate}/s"

    @classmethod
    def from_run(cls, run: Run) -> Load:
        """Summarize the acknowledged writes in the measured part of a run. Raises ValueError if there were none."""
        since, end = run.experiment.measured, run.experiment.end
        acknowledged = [write for write in run.writes if write.entry and write.ended >= since]
        traced = traced_writes(run)
        if not traced:
            raise ValueError("there were no commits")
        step = -(-len(acknowledged) // _MAX_SAMPLES)
        return cls(
            run.writing[0].last - run.writing[0].first + 1,
            sum(write.ended <= end for write in acknowledged) / (end - since),
            [write.ended - write.began for write in acknowledged[::step]],
            max(write.ended - write.began for write in acknowledged),
            [Commit.from_trace(write.trace, write.latency) for write in traced[::step]],
            len(acknowledged) / len({write.entry for write in acknowledged}),
            run.writing[0].rate,
            replay_savings(run.experiment, traced),
            run.writing[0].seed is not None,
        )
