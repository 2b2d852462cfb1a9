"""``caveau lab -vary``, which runs an experiment once for each value of a setting."""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path
from typing import Any

from ..cli.errors import CommandError
from ..cli.invocation import Invocation
from . import table
from .commit import latency_breakdown, typical_commit
from .experiment_command import Await, check_support, measure_runs, parse_with_flags, read_experiment, simulate_runs
from .experiments.outcomes import Outcome
from .experiments.run import Run
from .load import Load
from .text_report import format_variation_table

_MAX_VALUES = 30


def run_variation(
    run: Invocation, directory: Path | None, disk_and_netem: Callable[[Invocation], tuple[Path, bool]], wait: Await
) -> int:
    """Print one row for each value of ``-vary``, draw them in ``directory``, and return the exit code."""
    setting, values = _parse_variation(run.flags.get_string("vary"))
    text, name = read_experiment(run) if run.args else ("", "")
    simulates = run.flags.is_set("seed")
    experiments = {value: parse_with_flags(run, text, name, {setting: value}) for value in values}
    for experiment in experiments.values():
        check_support(run, experiment, [])
    if directory:
        from .pictures import draw_variation  # raises MissingExtra before anything is measured
    rows: list[dict[str, Any]] = []
    failures: list[str] = []
    for value, experiment in experiments.items():
        print(f"{setting} = {value} ...", file=sys.stderr, flush=True)
        if simulates:
            _, result = simulate_runs(experiment, run.flags.get_int("seed"), 1)
        else:
            _, result = measure_runs(experiment, [""], disk_and_netem(run), 1, wait)
        assert result is not None  # there is one run
        outcome = Outcome.from_run(result, 1)
        failures += [f"With {setting} = {value}: {failure}" for failure in outcome.failed]
        try:
            rows.append({"value": value, **_summarize(result, outcome)})
        except ValueError:
            raise CommandError(f"With {setting} = {value}, no write was committed, so there is no latency.") from None
    page = draw_variation(directory, setting, rows) if directory else None
    if run.flags.get_string("csv"):
        table.write(Path(run.flags.get_string("csv")), table.variation_rows(rows))
    if run.is_table:
        closing = [f"Open {page} to view the chart."] if page else []
        run.echo("\n\n".join([format_variation_table(setting, rows), *failures, *closing]))
    else:
        run.print_data({"setting": setting, "rows": rows, "failed": failures})
    return int(bool(failures))


def _parse_variation(text: str) -> tuple[str, list[str]]:
    setting, _, listed = text.partition("=")
    values = list(dict.fromkeys(value.strip() for value in listed.split(",")))
    if not (setting.strip() and all(values) and 2 <= len(values) <= _MAX_VALUES):
        raise CommandError(
            f"-vary needs a setting and 2 to {_MAX_VALUES} values, for example: -vary=disk-delay=1ms,10ms,50ms", 1
        )
    return setting.strip(), values


def _summarize(result: Run, outcome: Outcome) -> dict[str, Any]:
    """Return the throughput and the latencies of a run, in seconds. Raises ValueError if it has no commits."""
    load = Load.from_run(result)
    return {
        "rate": load.rate,
        "shared": load.shared,
        **{name: outcome.exported_measures[name] for name in ("median", "p99")},
        "parts": asdict(latency_breakdown(typical_commit(load.commits))),
    }
