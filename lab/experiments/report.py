"""A report of runs: what ``-format=json`` prints, and ``-compare`` reads. All times are in seconds."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from ...framework.files import decoded
from ...storage.raft.consensus.timeouts import Timeouts
from ...version import version
from ..comparison import ENOUGH, METHOD, compare
from ..prediction import quantile
from .experiment import Experiment
from .measures import MEASURES
from .outcomes import Outcome
from .run import Run
from .story import figure

Report = dict[str, Any]


def settings(experiment: Experiment, made: Mapping[str, str]) -> dict[str, str]:
    """Everything with which a run was made, also what nobody has set."""
    timeouts = Timeouts.custom(experiment.election, experiment.heartbeat)
    found = {"nodes": " ".join(experiment.nodes)}
    for statement in experiment.settings:
        name, _, value = statement.text.partition("=")
        found[name.strip()] = value.strip()
    for line in experiment.text.splitlines():
        when, _, what = line.partition(":")
        if what and when.lower().startswith("at"):
            found[when.strip()] = what.strip()
    return found | {
        "election": f"{timeouts.election:g}s to {2 * timeouts.election:g}s of silence, longer if round trips are long",
        "heartbeat": f"{timeouts.heartbeat:g}s",
        **made,
        "version": version(),
    }


def report(experiment: Experiment, made: Mapping[str, str], found: Sequence[Outcome], run: Run | None) -> Report:
    """``run``: if it is the only one, with all that happened in it."""
    return {
        "title": experiment.title,
        "experiment": experiment.text,
        "settings": settings(experiment, made),
        "runs": [outcome._asdict() for outcome in found],
    } | (details(run) if run else {})


def details(run: Run) -> Report:
    """Everything that happened."""
    rows: dict[str, Sequence[Any]] = {
        "faults": run.faults,
        "writes": run.writes,
        "reads": run.reads,
        "turns": run.turns,
        "messages": run.messages,
    }
    return {
        "end": run.experiment.end,
        **{name: [row._asdict() for row in found] for name, found in rows.items()},
        "entries": [{"node": each.node, **each.trace} for each in run.stages],
    }


def load(path: Path) -> Report:
    """The settings of a report, and the measures of each run. Raises ValueError if the file is no report."""
    try:
        found = json.loads(decoded(path.read_bytes()))
        settings = dict(found["settings"])
        runs = [{"measures": {name: float(at) for name, at in run["measures"].items()}} for run in found["runs"]]
        if not runs:
            raise ValueError("it has no runs")
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise ValueError(f"{path} is not the report of an experiment, as -format=json prints it: {error!r}") from None
    return {"settings": settings, "runs": runs}


def compared(first: Report, second: Report) -> list[str]:
    """Paragraphs: which settings differ, and which measures do by more than chance."""
    settings = [
        f"    {name:<14} {first['settings'].get(name, 'none')}  ->  {second['settings'].get(name, 'none')}"
        for name in {**first["settings"], **second["settings"]}
        if first["settings"].get(name) != second["settings"].get(name)
    ]
    different = "What is different:\n" + "\n".join(settings) if settings else ""
    return [
        part for part in (different, _differences({"first": first, "second": second}), *_method(first, second)) if part
    ]


def side_by_side(reports: Mapping[str, Report]) -> list[str]:
    """Paragraphs: how each of the other programs differs from the first one, and which runs have failed."""
    (name, first), *others = reports.items()
    parts = [first["title"], *(_differences({name: first, other: second}) for other, second in others)]
    for program, each in reports.items():
        failed = Counter(what for run in each["runs"] for what in set(run["failed"]))
        parts += [f"{program} fails in {count} of {len(each['runs'])} runs: {what}" for what, count in failed.items()]
    return [part for part in (*parts, *_method(first, first)) if part]


def _differences(both: Mapping[str, Report]) -> str:
    """A table with the measures of two reports, by their headings."""
    runs = [[run["measures"] for run in each["runs"]] for each in both.values()]
    everywhere = [name for name in MEASURES if all(name in run for each in runs for run in each)]
    groups = [{name: [run[name] for run in each] for name in everywhere} for each in runs]
    differences = compare(*groups)
    rows = [f"    {'median of':<14}" + "".join(f"{heading:>10}" for heading in both)]
    for name, difference in differences.items():
        medians = [quantile(group[name], 0.5) for group in groups]
        if difference.real:
            part = max(difference.higher, 1 - difference.higher)
            what = f"{'higher' if difference.higher > 0.5 else 'lower'} in {part:.0%} of all pairs of runs"
        else:
            what = "may be chance" if medians[0] != medians[1] else ""
        shown = "".join(f"{figure(name, median):>10}" for median in medians)
        rows.append(f"    {name:<14}{shown}   {what}".rstrip())
    return "\n".join(rows)


def _method(first: Report, second: Report) -> list[str]:
    counts = [len(each["runs"]) for each in (first, second)]
    if min(counts) >= ENOUGH:
        return [METHOD]
    return [f"With {counts[0]} and {counts[1]} runs, chance can explain any difference. Add -runs=20.", METHOD]
