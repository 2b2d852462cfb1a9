"""Writes the measurements as CSV, for spreadsheets and notebooks. Times are in milliseconds unless stated otherwise."""

import csv
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Any

from .commit import Commit, latency_breakdown
from .experiments.outcomes import Outcome
from .experiments.run import Run
from .study import Findings

Row = dict[str, str | int | float | None]

_COMMIT_COLUMNS = (  # Add new ones at the end, because scripts may read them by position.
    "latency", "network", "disk", "program", "waiting", "queue", "write", "fsync", "quorum", "apply", "round_trip",
    "follower_fsync", "follower_waiting", "unexplained",
)  # fmt: skip


def study_rows(findings: Findings) -> Iterator[Row]:
    """Yield a row for each commit of a study."""
    loads = [("", load) for load in findings.all_loads] + list(findings.slow.items())
    for slow, load in loads:
        for commit in load.commits:
            yield {"writers": load.writers, "slow_disk": slow, **_row(commit, findings.ping), "rate": load.fixed_rate}


def variation_rows(rows: Iterable[Mapping[str, Any]]) -> Iterator[Row]:
    """Yield a row for each value of ``-vary``."""
    for row in rows:
        times = {"median": row["median"], "p99": row["p99"], **row["parts"]}
        columns: Row = {"value": row["value"], "rate": round(row["rate"], 1), "per_sync": round(row["shared"], 2)}
        columns |= {f"{name}_ms": _milliseconds(seconds) for name, seconds in times.items()}
        columns["runs"] = row["runs"]
        for name, (lowest, highest) in row["range"].items():
            columns |= {f"{name}_min_ms": _milliseconds(lowest), f"{name}_max_ms": _milliseconds(highest)}
            columns[f"{name}_change"] = row["change"].get(name)
        yield columns


def _milliseconds(seconds: float | None) -> float | None:
    return None if seconds is None else round(seconds * 1000, 4)


def run_rows(run: Run) -> Iterator[Row]:
    """Yield a row for each commit of an experiment. ``at_ms`` is when the write started. Other products do not report
    stages.
    """
    traces = {(stages.node, stages.trace["index"]): stages.trace for stages in run.stages}
    for write in run.writes:
        row: Row = {"writer": write.client, "leader": write.node, "at_ms": round(write.began * 1000, 4)}
        if trace := traces.get((write.node, write.entry)):
            yield row | {"index": write.entry} | _row(Commit.from_trace(trace, write.ended - write.began))
        elif write.entry and not traces:
            yield row | {"latency_ms": round((write.ended - write.began) * 1000, 4)}


def outcome_rows(results: Iterable[Outcome]) -> Iterator[Row]:
    """Yield a row with the measures of each run. Times are in seconds."""
    for outcome in results:
        row: Row = {"run": outcome.number}
        row.update(outcome.exported_measures)
        row["not as expected"] = "; ".join(outcome.failed)
        if "leaderless" in row:  # last, because scripts may read the older columns by position
            row["leaderless"] = row.pop("leaderless")
        yield row


def trace_rows(traces: Iterable[Mapping[str, Any]]) -> Iterator[Row]:
    """Yield a row for each commit trace from a running server."""
    for trace in traces:
        yield {"index": trace["index"], "bytes": trace["size"], **_row(Commit.from_trace(trace))}


def _row(commit: Commit, ping: float | None = None) -> Row:
    """Return the columns of a commit: its latency, the components that add up to it, and its stages."""
    times = asdict(commit) | asdict(latency_breakdown(commit, ping))
    return {f"{name}_ms": round(times[name] * 1000, 4) for name in _COMMIT_COLUMNS}


def write(path: Path, rows: Iterable[Row]) -> None:
    """Write rows, which must all have the same columns, to a CSV file."""
    all_rows = list(rows)
    with path.open("w", newline="") as file:
        table = csv.DictWriter(file, list(all_rows[0]) if all_rows else ["latency_ms"])
        table.writeheader()
        table.writerows(all_rows)
