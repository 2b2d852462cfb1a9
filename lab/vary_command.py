"""``caveau lab -vary``, which runs an experiment for each value of a setting."""

import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from ..cli import terminal
from ..cli.errors import CommandError
from ..cli.invocation import Invocation
from . import table
from .experiment_command import Await, check_support, measure_runs, parse_with_flags, read_experiment, run_count
from .experiments.conditions import Conditions
from .experiments.experiment import Experiment
from .experiments.outcomes import failed_runs, list_runs
from .experiments.report import settings
from .experiments.speedup import describe_speedups
from .experiments.vocabulary import CONDITIONS
from .variation import NoCommits, Sample, build_rows
from .variation_report import describe_variation

_MAX_VALUES = 30


def run_variation(
    run: Invocation, directory: Path | None, disk_and_netem: Callable[[Invocation], tuple[Path, bool]], wait: Await
) -> int:
    """Print one row for each value of ``-vary``, draw them in ``directory``, and return the exit code."""
    setting, values = _parse_variation(run.flags.get_string("vary"))
    text, name = read_experiment(run) if run.args else ("", "")
    simulates, count = run.flags.is_set("seed"), run_count(run)
    experiments = {value: parse_with_flags(run, text, name, {setting: value}) for value in values}
    for experiment in experiments.values():
        check_support(run, experiment, [])
    if _is_overridden(setting, list(experiments.values())):
        terminal.warn(f"Warning: {setting} has no effect at the start, because other statements override it")
    if directory:
        from .pictures import draw_variation  # raises MissingExtra before anything is measured
    if simulates:
        samples = _simulate(setting, experiments, run.flags.get_int("seed"), count)
    else:
        samples = _measure(setting, experiments, count, disk_and_netem(run), wait)
    rows = build_rows(samples)
    failures = list(_failures(setting, samples, "seed" if simulates else "run"))
    closing = []
    if directory:
        setup = f"simulated from seed {run.flags.get_int('seed')}" if simulates else "measured on real nodes"
        page = draw_variation(directory, setting, rows, [*_fixed_settings(list(experiments.values())), setup])
        closing = [f"Open {page} to view the chart."]
    if run.flags.get_string("csv"):
        table.write(Path(run.flags.get_string("csv")), table.variation_rows(rows))
    if run.is_table:
        notes = dict.fromkeys(note for each in experiments.values() for note in describe_speedups(each, {}))
        run.echo("\n\n".join([*describe_variation(setting, rows), *notes, *failures, *closing]))
    else:
        run.print_data({"setting": setting, "rows": rows, "failed": failures})
    return int(bool(failures))


def _parse_variation(text: str) -> tuple[str, list[str]]:
    setting, _, listed = text.partition("=")
    separator = ";" if ";" in listed else ","  # no statement contains a semicolon
    values = list(dict.fromkeys(value.strip() for value in listed.split(separator)))
    if not (setting.strip() and all(values) and 2 <= len(values) <= _MAX_VALUES):
        raise CommandError(
            f"-vary needs a setting and 2 to {_MAX_VALUES} values, for example: -vary=disk-delay=1ms,10ms,50ms", 1
        )
    return setting.strip(), values


def _is_overridden(setting: str, experiments: Sequence[Experiment]) -> bool:
    """Return whether the measurement starts under the same conditions for all values of a setting."""
    if setting.split()[0].lower() not in CONDITIONS:
        return False

    def state(experiment: Experiment) -> object:
        conditions = Conditions.when_measured(experiment)
        sizes = [group.size or experiment.size for group in conditions.writers]
        return conditions.links, conditions.disks, conditions.clock_rates, conditions.writers, conditions.readers, sizes

    first, *others = map(state, experiments)
    return all(other == first for other in others)


@contextmanager
def _running(setting: str, value: str, prefix: str = "") -> Iterator[None]:
    print(f"{prefix}{setting} = {value} ...", file=sys.stderr, flush=True)
    try:
        yield
    except NoCommits:
        raise CommandError(f"With {setting} = {value}, no write was committed, so there is no latency.") from None


def _simulate(setting: str, experiments: Mapping[str, Experiment], seed: int, count: int) -> dict[str, list[Sample]]:
    from .simulation.world import silenced_nodes, simulate_each, simulate_run

    samples = {}
    for value, experiment in experiments.items():
        with _running(setting, value), silenced_nodes():
            if count == 1:  # a process pool would only add its start-up time
                samples[value] = [Sample.from_run(simulate_run(experiment, seed), seed)]
            else:
                samples[value] = list(simulate_each(experiment, range(seed, seed + count), Sample.from_run))
    return samples


def _measure(
    setting: str, experiments: Mapping[str, Experiment], count: int, disk_and_netem: tuple[Path, bool], wait: Await
) -> dict[str, list[Sample]]:
    """The values take turns, so that a change in the machine's load does not look like an effect of the setting."""
    samples: dict[str, list[Sample]] = {value: [] for value in experiments}
    values = list(experiments)
    for number in range(1, count + 1):
        for value in values if number % 2 else reversed(values):
            with _running(setting, value, f"run {number} of {count}, " * (count > 1)):
                _, result = measure_runs(experiments[value], [""], disk_and_netem, 1, wait, first_seed=number)
                samples[value].append(Sample.from_run(result, number))
    return samples


def _failures(setting: str, samples: Mapping[str, Sequence[Sample]], label: str) -> Iterator[str]:
    for value, runs in samples.items():
        for failure, numbers in failed_runs([sample.outcome for sample in runs]).items():
            where = f": failed in {list_runs(numbers, label)}" if len(runs) > 1 else ""
            yield f"With {setting} = {value}: {failure}{where}"


def _fixed_settings(experiments: Sequence[Experiment]) -> list[str]:
    """Return the statements that all experiments share, without the default timeouts."""
    first, *others = (settings(experiment, {}) for experiment in experiments)
    omitted = {"version"} if any(experiments[0].timeouts) else {"version", "election", "heartbeat"}
    return [
        _statement(name, value)
        for name, value in first.items()
        if name not in omitted and all(other.get(name) == value for other in others)
    ]


def _statement(name: str, value: str) -> str:
    if name.lower().startswith(("at", "when", "after")):
        return f"{name}: {value}"
    return f"{name} = {value}" if value else name
