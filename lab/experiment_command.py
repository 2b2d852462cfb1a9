"""``caveau lab FILE``, which runs an experiment, ``caveau lab -compare`` and ``caveau lab -figure16``."""

import os
import platform
import sys
from collections.abc import Callable, Coroutine, Mapping
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

from ..cli import terminal
from ..cli.errors import CommandError
from ..cli.invocation import Invocation
from ..common import durations
from ..common.text import NOT_TEXT_MESSAGE, decode_file_text
from .experiments.experiment import Experiment
from .experiments.language import ExperimentErrors, parse_experiment
from .experiments.outcomes import Outcome, summarize_runs
from .experiments.report import build_report, compare_programs, compare_reports, load
from .experiments.run import Run
from .experiments.run_summary import describe_run
from .experiments.speedup import describe_speedups, median_speedups
from .experiments.vocabulary import ACTIONS, SIMULATED_ACTIONS

Await = Callable[[Coroutine[Any, Any, None]], None]
"""Runs a coroutine that signals can cancel."""

_MAX_RUNS = 100_000
_DURATION_FLAGS = ("rtt", "jitter", "disk-delay")


def parse_with_flags(
    run: Invocation, text: str = "", name: str = "", varied: Mapping[str, str] | None = None
) -> Experiment:
    """Parse the experiment in ``text``, with the command-line flags and then ``varied`` overriding its settings. Raises
    CommandError."""
    flags = {
        setting: durations.format_go(run.flags.get_int(setting))
        for setting in _DURATION_FLAGS
        if run.flags.is_set(setting)
    }
    flags |= {setting: str(run.flags.get_int(setting)) for setting in ("nodes", "size") if run.flags.is_set(setting)}
    flags |= {setting: value for setting in ("loss", "break") if (value := run.flags.get_string(setting))}
    try:
        parsed = parse_experiment(text, name, flags | dict(varied or {}))
    except ExperimentErrors as errors:
        raise CommandError(str(errors), 1) from None
    for warning in parsed.warnings:
        terminal.warn(f"Warning: {warning}")
    return parsed


def read_experiment(run: Invocation) -> tuple[str, str]:
    """Return the text and the name of the file on the command line. Raises CommandError."""
    path = Path(run.args[0])
    try:
        return decode_file_text(path.read_bytes()), str(path)
    except UnicodeDecodeError:
        raise CommandError(f"{path} {NOT_TEXT_MESSAGE}", 1) from None
    except OSError as error:
        raise CommandError(f"{path} cannot be read: {error}", 1) from None


def run_experiment(run: Invocation, disk_and_netem: Callable[[Invocation], tuple[Path, bool]], wait: Await) -> int:
    """Run the experiment in the file named on the command line, print the results, and return the exit code.

    ``disk_and_netem`` returns the disk to measure and whether netem shapes the links.
    """
    parsed = parse_with_flags(run, *read_experiment(run))
    count, page, table = run_count(run), run.flags.get_string("page"), run.flags.get_string("csv")
    if count > 1 and page:
        raise CommandError("-page shows a single run. Omit -runs, or select one run with -seed", 1)
    simulates, programs = run.flags.is_set("seed"), _programs(run)
    check_support(run, parsed, programs)
    last: Run | None
    if simulates:
        setup = {"simulated": "nodes, links and disks", "seed": f"starting at {run.flags.get_int('seed')}"}
        run_outcomes, last = simulate_runs(parsed, run.flags.get_int("seed"), count)
    else:
        setup = {
            "disk": run.flags.get_string("disk"),
            "links": "netem" if run.flags.get_bool("netem") else "TCP relays",
        } | _describe_machine()
        by_program, last = measure_runs(parsed, programs or [""], disk_and_netem(run), count, wait)
        if len(programs) > 1:
            return _print_comparison(run, parsed, setup, by_program)
        (run_outcomes,) = by_program.values()
        if programs:
            setup["program"] = programs[0]
    single_run = last if count == 1 else None
    run_report = build_report(parsed, setup, run_outcomes, single_run)
    if page and single_run:
        from .timeline.page import write

        write(Path(page), single_run, run_report["settings"])
    if table:
        from .table import outcome_rows, run_rows
        from .table import write as write_table

        write_table(Path(table), run_rows(single_run) if single_run else outcome_rows(run_outcomes))
    if run.is_table:
        label = "seed" if simulates else "run"
        paragraphs = describe_run(single_run) if single_run else summarize_runs(parsed, run_outcomes, label)
        paragraphs += describe_speedups(parsed, median_speedups([outcome.predicted for outcome in run_outcomes]))
        run.echo("\n\n".join(paragraphs))
        if page:
            run.echo(f"\nOpen {page} to view the timeline.")
    else:
        run.print_data(run_report)
    return int(any(outcome.failed for outcome in run_outcomes))


def run_count(run: Invocation) -> int:
    count = run.flags.get_int("runs")
    if not 1 <= count <= _MAX_RUNS:
        raise CommandError(f"-runs must be from 1 to {_MAX_RUNS:,}", 1)
    return count


def check_support(run: Invocation, parsed: Experiment, programs: list[str]) -> None:
    """Raise CommandError if the experiment needs something that the selected kind of cluster cannot do."""
    simulates = run.flags.is_set("seed")
    if simulates and run.flags.get_bool("netem"):
        raise CommandError("-seed cannot be combined with -netem, because it also simulates the links", 1)
    if programs and not parsed.batching:
        raise CommandError("batching = off cannot be used with -program, because it needs bare Raft nodes", 1)
    if parsed.switched_off and not simulates:
        raise CommandError(
            f"{parsed.switched_off[0]} = off is unsafe, so it works only in a simulation. Add -seed=1", 1
        )
    if programs and (unsupported := sorted(parsed.keywords & {"drop", *ACTIONS})):
        raise CommandError(f"{unsupported[0]} cannot be used with -program, because it needs bare Raft nodes", 1)
    if programs and parsed.max_election:
        raise CommandError("a range of election timeouts cannot be used with -program. Give only the minimum", 1)
    features = {"a trigger": parsed.triggers, "break": parsed.variant, "stress": parsed.stresses}
    simulated = [name for name, value in features.items() if value]
    simulated += sorted(parsed.keywords & {"clock-rate", "power-cut", *SIMULATED_ACTIONS})
    if simulated and not simulates:
        raise CommandError(f"{simulated[0]} works only in a simulation. Add -seed=1", 1)
    if not simulates and parsed.expects_progress:
        raise CommandError("expect progress works only in a simulation. Add -seed=1", 1)
    if programs and any(expectation.measure == "leaderless" for expectation in parsed.expectations):
        raise CommandError("leaderless cannot be measured with -program, because it needs bare Raft nodes", 1)


def _programs(run: Invocation) -> list[str]:
    """Return the validated product names in ``-program``. Raises CommandError."""
    if not run.flags.get_string("program"):
        return []
    from .programs.registry import PROGRAMS

    programs = list(dict.fromkeys(name.strip() for name in run.flags.get_string("program").split(",")))
    if not PROGRAMS.keys() >= set(programs):
        raise CommandError(f"-program must be one of {', '.join(PROGRAMS)}, or a comma-separated list of them", 1)
    if run.flags.is_set("seed"):
        raise CommandError("-seed cannot be combined with -program, because only Caveau nodes can be simulated", 1)
    if len(programs) > 1 and (run.flags.get_string("page") or run.flags.get_bool("netem")):
        raise CommandError("-page and -netem cannot be used with more than one -program", 1)
    return programs


def _print_comparison(
    run: Invocation, parsed: Experiment, setup: dict[str, str], by_program: dict[str, list[Outcome]]
) -> int:
    """Print the runs of several products, comparing the first with each of the others, and return the exit code."""
    from .table import outcome_rows, write

    reports = {
        name: build_report(parsed, setup | {"program": name}, run_outcomes, None)
        for name, run_outcomes in by_program.items()
    }
    if table := run.flags.get_string("csv"):
        write(
            Path(table),
            (
                {"program": name, **row}
                for name, run_outcomes in by_program.items()
                for row in outcome_rows(run_outcomes)
            ),
        )
    if run.is_table:
        run.echo("\n\n".join(compare_programs(reports)))
    else:
        run.print_data(list(reports.values()))
    return int(any(outcome.failed for run_outcomes in by_program.values() for outcome in run_outcomes))


def simulate_runs(parsed: Experiment, seed: int, count: int) -> tuple[list[Outcome], Run | None]:
    """Simulate ``count`` runs with consecutive seeds. Returns their outcomes, and the full run if there is only one."""
    from .simulation.world import silenced_nodes, simulate_outcomes, simulate_run

    if count > 1:
        results = []
        for outcome in simulate_outcomes(parsed, range(seed, seed + count)):
            results.append(outcome)
            if len(results) % 50 == 0:
                print(f"{len(results)} of {count} runs ...", file=sys.stderr, flush=True)
        return results, None
    with silenced_nodes():
        single_run = simulate_run(parsed, seed)
    return [Outcome.from_run(single_run, seed)], single_run


def measure_runs(
    parsed: Experiment,
    programs: list[str],
    disk_and_netem: tuple[Path, bool],
    count: int,
    wait: Await,
    *,
    first_seed: int = 1,
) -> tuple[dict[str, list[Outcome]], Run]:
    """Run the experiment ``count`` times on real clusters. Returns the outcomes by product, and the last run.

    In ``programs``, "" stands for bare Raft nodes. The clusters run alternately, because the machine's speed varies by
    more than the products differ. Each run has other random arrivals, which are the same for all products.
    """
    from .laboratory import raft_cluster, server_cluster
    from .perform import System, perform

    disk, netem = disk_and_netem
    runs: list[Run] = []
    by_program: dict[str, list[Outcome]] = {program: [] for program in programs}

    async def work(numbers: range) -> None:
        async with AsyncExitStack() as stack:
            running: dict[str, System] = {}
            for program in programs:
                print(
                    f"starting {len(parsed.nodes)} nodes {program and f'of {program} '}...", file=sys.stderr, flush=True
                )
                context = (
                    server_cluster(program, parsed, disk, netem=netem)
                    if program
                    else raft_cluster(parsed, disk, netem=netem)
                )
                running[program] = await stack.enter_async_context(context)
            for number in numbers:
                prefix = f"run {number} of {count}, " * (count > 1)
                print(f"{prefix}{parsed.end * len(programs):g} s ...", file=sys.stderr, flush=True)
                for program in programs if number % 2 else reversed(programs):
                    runs[:] = [await perform(parsed, running[program], seed=first_seed + number - 1)]
                    by_program[program].append(Outcome.from_run(runs[0], number))

    async def work_on_new_clusters() -> None:
        for number in range(1, count + 1):
            await work(range(number, number + 1))

    wait(work_on_new_clusters() if parsed.alters_cluster else work(range(1, count + 1)))
    return by_program, runs[0]


def _describe_machine() -> dict[str, str]:
    """Describe this machine for the report."""
    load = ", ".join(f"{average:.1f}" for average in os.getloadavg())
    return {
        "machine": f"{platform.system()} {platform.release()}, {platform.machine()}, {os.cpu_count()} CPUs",
        "Python": platform.python_version(),
        "load before": f"{load} (over 1, 5 and 15 minutes)",
    }


def compare(run: Invocation) -> int:
    """Print a comparison of the two experiment report files in the arguments. Raises CommandError unless there are
    exactly two readable reports.
    """
    if len(run.args) != 2:
        raise CommandError("-compare needs two reports, for example: caveau lab -compare before.json after.json", 1)
    try:
        first, second = (load(Path(name)) for name in run.args)
    except (OSError, ValueError) as error:
        raise CommandError(str(error), 1) from None
    return run.echo("\n\n".join(compare_reports(first, second)))


def run_figure16(run: Invocation, directory: Path | None) -> int:
    """Print the table for figure 16 of the Raft paper, and draw the figure in ``directory``."""
    from .figure16 import DEFAULT_TRIALS, reproduce

    parse_with_flags(run)  # validates -disk-delay
    trials = run_count(run) if run.flags.is_set("runs") else DEFAULT_TRIALS
    picture = directory / "figure16.png" if directory else None
    reproduce(trials, durations.format_go(run.flags.get_int("disk-delay")), picture, run.echo)
    return run.echo(f"\nOpen {picture} to view the chart.") if picture else 0
