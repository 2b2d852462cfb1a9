"""The report that ``-format=json`` prints and ``-compare`` reads. All times are in seconds."""

import json
from collections import Counter
from collections.abc import Mapping, Sequence
from math import inf
from pathlib import Path
from typing import Any

from ...common.text import decode_file_text
from ...storage.raft.consensus.timeouts import Timeouts
from ...version import version
from ..comparison import METHOD, MIN_RUNS, compare
from ..prediction import quantile
from .experiment import Experiment
from .measures import MEASURES
from .outcomes import Outcome
from .progress import traffic
from .run import Run
from .run_summary import format_measure
from .waits import explain_waits, follower_lags

Report = dict[str, Any]


def settings(experiment: Experiment, setup: Mapping[str, str]) -> dict[str, str]:
    """Return all settings of a run as text, including the defaults."""
    timeouts = Timeouts.custom(*experiment.timeouts)
    values = {"nodes": " ".join(experiment.members)} | dict.fromkeys(experiment.switched_off, "off")
    if not experiment.batching:
        values["batching"] = "off"
    for statement in experiment.settings:
        name, _, value = statement.text.partition("=")
        values[name.strip()] = value.strip()
    for line in experiment.text.splitlines():
        when, _, action = line.partition(":")
        if action and when.lower().startswith(("at", "when", "after")):
            values[when.strip()] = action.strip()
    adapts = "" if experiment.max_election else ", longer if round-trip times are high"
    return values | {
        "election": f"{timeouts.election:g}s to {timeouts.election + timeouts.jitter:g}s{adapts}",
        "heartbeat": f"{timeouts.heartbeat:g}s",
        **setup,
        "version": version(),
    }


def build_report(
    experiment: Experiment, setup: Mapping[str, str], outcomes: Sequence[Outcome], run: Run | None
) -> Report:
    """Build the report of a series of runs. If there was only one, pass it as ``run`` to include its events."""
    return {
        "title": experiment.title,
        "experiment": experiment.text,
        "settings": settings(experiment, setup),
        "runs": [outcome._asdict() | {"measures": outcome.exported_measures} for outcome in outcomes],
    } | (details(run) if run else {})


def details(run: Run) -> Report:
    """Return all events of a run in JSON form."""
    rows: dict[str, Sequence[Any]] = {
        "faults": run.faults,
        "writes": run.writes,
        "reads": run.reads,
        "turns": run.leader_changes,
        "messages": run.messages,
        "states": run.states,
        "decisions": run.decisions,
        "traffic": traffic(run),
        "lags": follower_lags(run),
    }
    return {
        "end": run.experiment.end,
        **{name: [row._asdict() for row in records] for name, records in rows.items()},
        "entries": [{"node": stages.node, **stages.trace} for stages in run.stages],
        "waits": [
            {"request": request, **wait._asdict()}
            | {"causes": [{"seconds": cause.seconds, **cause.step._asdict()} for cause in causes]}
            for request, wait, causes in explain_waits(run)
        ],
    }


def load(path: Path) -> Report:
    """Read the settings and the measures of each run from a report file. Raises ValueError if it is not a report."""
    try:
        document = json.loads(decode_file_text(path.read_bytes()))
        settings = dict(document["settings"])
        runs = [
            {"measures": {name: _imported(value) for name, value in run["measures"].items()}}
            for run in document["runs"]
        ]
        if not runs:
            raise ValueError("it has no runs")
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise ValueError(f"{path} is not an experiment report created with -format=json: {error!r}") from None
    return {"settings": settings, "runs": runs}


def _imported(value: float | None) -> float:
    """Return the value of a measure in a report, where null stands for an infinite latency."""
    return inf if value is None else float(value)


def compare_reports(first: Report, second: Report) -> list[str]:
    """Return paragraphs on the settings that differ between two reports, and the measures that differ significantly."""
    settings = [
        f"    {name:<14} {first['settings'].get(name, 'none')}  ->  {second['settings'].get(name, 'none')}"
        for name in {**first["settings"], **second["settings"]}
        if first["settings"].get(name) != second["settings"].get(name)
    ]
    different = "Settings that differ:\n" + "\n".join(settings) if settings else ""
    return [
        part
        for part in (different, _format_differences({"first": first, "second": second}), *_method_notes(first, second))
        if part
    ]


def compare_programs(reports: Mapping[str, Report]) -> list[str]:
    """Return paragraphs on how each product differs from the first one, and on the failed runs."""
    (name, first), *others = reports.items()
    parts = [first["title"], *(_format_differences({name: first, other: second}) for other, second in others)]
    for program, program_report in reports.items():
        failed = Counter(failure for run in program_report["runs"] for failure in set(run["failed"]))
        parts += [
            f"{program} fails in {count} of {len(program_report['runs'])} runs: {failure}"
            for failure, count in failed.items()
        ]
    return [part for part in (*parts, *_method_notes(first, first)) if part]


def _format_differences(both: Mapping[str, Report]) -> str:
    """Format a table that compares the median measures of two reports, which are keyed by column heading."""
    runs = [[run["measures"] for run in entry["runs"]] for entry in both.values()]
    common = [name for name in MEASURES if all(name in run for entry in runs for run in entry)]
    groups = [{name: [_imported(run[name]) for run in entry] for name in common} for entry in runs]
    differences = compare(*groups)
    rows = [f"    {'median of':<14}" + "".join(f"{heading:>10}" for heading in both)]
    for name, difference in differences.items():
        medians = [quantile(group[name], 0.5) for group in groups]
        if difference.is_significant:
            fraction = max(difference.higher, 1 - difference.higher)
            verdict = f"{'higher' if difference.higher > 0.5 else 'lower'} in {fraction:.0%} of all pairs of runs"
        else:
            verdict = "not significant" if medians[0] != medians[1] else ""
        columns = "".join(f"{format_measure(name, median):>10}" for median in medians)
        rows.append(f"    {name:<14}{columns}   {verdict}".rstrip())
    return "\n".join(rows)


def _method_notes(first: Report, second: Report) -> list[str]:
    """Return the note on the statistical method, with a warning if there are too few runs."""
    counts = [len(entry["runs"]) for entry in (first, second)]
    if min(counts) >= MIN_RUNS:
        return [METHOD]
    return [
        f"With {counts[0]} and {counts[1]} runs, no difference can be statistically significant. Add -runs=20.",
        METHOD,
    ]
