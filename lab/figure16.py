"""Repeats figure 16 of the Raft paper in the lab's simulation: ``caveau lab -figure16``.

Prints how long a cluster has no leader after its leader has stopped, for each range of election timeouts.
"""

import random
from collections.abc import Callable, Mapping, Sequence
from math import inf
from pathlib import Path

from ..common.host.optional_packages import extra
from .experiments.language import parse_experiment
from .prediction import quantile
from .simulation.world import silenced_nodes, simulate_run

Range = tuple[int, int]
"""The shortest and the longest election timeout, in milliseconds."""

RANDOMNESS = ((150, 150), (150, 151), (150, 155), (150, 175), (150, 200), (150, 300))
SCALE = ((12, 24), (25, 50), (50, 100), (100, 200), (150, 300))
LIMIT_MS = 10_000
DEFAULT_TRIALS = 50
_EXPERIMENT = """\
nodes = 5
pre-vote = off
leases = off
writers = 0
election = {shortest}ms to {longest}ms
heartbeat = {heartbeat:g}ms
disk-delay = {disk_delay}
at {stop:.3f}ms: pause leader
at {limit:.3f}ms: timeout follower
at {end:.3f}ms: end
"""


def downtime_ms(timeouts: Range, seed: int, disk_delay: str = "0ms") -> float:
    """Return the time from the leader's stop until another node has won an election, or infinity beyond the limit."""
    shortest, longest = timeouts
    stop = shortest + random.Random(seed).uniform(0, shortest / 2)  # a random point in the heartbeat interval
    # Most elections end early, so a short run saves time. The long run with the same seed starts identically. The
    # forced timeout after the limit ends a permanent split vote, which would delay the end of the run.
    for limit in (4 * longest, LIMIT_MS):
        text = _EXPERIMENT.format(
            shortest=shortest, longest=longest, heartbeat=shortest / 2, disk_delay=disk_delay, stop=stop,
            limit=stop + limit, end=stop + limit + 1,
        )  # fmt: skip
        for change in simulate_run(parse_experiment(text), seed).leader_changes:
            if change.leader == change.node and 0 < change.at * 1000 - stop < limit:
                return change.at * 1000 - stop
    return inf


def plot(downtimes: Mapping[Range, Sequence[float]], path: Path) -> None:
    """Draw the cumulative distribution for each range, in the paper's two panels."""
    from matplotlib.figure import Figure

    figure = Figure(figsize=(8, 6), layout="constrained")
    top, bottom = figure.subplots(2)
    for axes, ranges in ((top, RANDOMNESS), (bottom, SCALE)):
        for timeouts in ranges:
            values = sorted(downtimes[timeouts])
            elected = [value for value in values if value < inf]
            percent = [100 * count / len(values) for count in range(len(elected) + 1)]
            label = "{}-{} ms".format(*timeouts) + ("" if elected else ": no leader")
            axes.step([*(elected[:1] or [0]), *elected, LIMIT_MS], [*percent, percent[-1]], where="post", label=label)
        axes.set(xlabel="Time without a leader (ms)", ylabel="Trials with a new leader (%)")
        axes.legend(title="Election timeout", loc="center left", bbox_to_anchor=(1, 0.5), frameon=False)
        axes.grid(alpha=0.3)
    top.set(title="Varying the randomness", xscale="log", xlim=(50, LIMIT_MS))
    top.xaxis.set_major_formatter("{x:,.0f}")
    bottom.set(title="Varying the minimum timeout", xlim=(0, 600))
    figure.savefig(path, dpi=110)


def reproduce(trials: int, disk_delay: str, picture: Path | None, echo: Callable[[str], object]) -> None:
    """Simulate ``trials`` for each range, or a tenth without randomness, and pass the rows of a table to ``echo``.
    Raises MissingExtra before the first trial if the ``picture`` cannot be drawn."""
    if picture:
        with extra("lab", "a picture"):
            import matplotlib  # noqa: F401
    downtimes: dict[Range, list[float]] = {}
    echo(f"{'timeout (ms)':<14}{'trials':>8}{'median':>8}{'mean':>8}{'longest':>8}   (inf: over {LIMIT_MS} ms)")
    for timeouts in dict.fromkeys((*RANDOMNESS, *SCALE)):
        count = max(trials // (10 if timeouts[0] == timeouts[1] else 1), 1)
        with silenced_nodes():
            values = downtimes[timeouts] = [downtime_ms(timeouts, seed, disk_delay) for seed in range(count)]
        columns = count, quantile(values, 0.5), sum(values) / count, max(values)
        echo("{}-{}".format(*timeouts).ljust(14) + "".join(f"{value:8.0f}" for value in columns))
    if picture:
        plot(downtimes, picture)
