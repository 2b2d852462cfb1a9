"""``caveau lab FILE``, which runs an experiment, and ``caveau lab -compare``."""

from __future__ import annotations

import os
import platform
import sys
from collections.abc import Callable, Coroutine
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

from ..cli import durations, terminal
from ..cli.errors import CommandError
from ..cli.invocation import Invocation
from ..framework.files import decoded
from .experiments.experiment import Experiment
from .experiments.language import Mistakes, read
from .experiments.outcomes import Outcome, summary
from .experiments.report import compared, load, report, side_by_side
from .experiments.run import Run
from .experiments.story import story

Await = Callable[[Coroutine[Any, Any, None]], None]
"""Runs a coroutine that signals can cancel."""

_MOST = 100_000
_TIMES = ("rtt", "jitter", "disk-delay")


def given(run: Invocation, text: str = "", name: str = "") -> Experiment:
    """Parse the experiment in ``text``, with the command-line flags overriding its settings. Raises CommandError."""
    flags = {setting: durations.text(run.flags.number(setting)) for setting in _TIMES if run.flags.given(setting)}
    flags |= {setting: str(run.flags.number(setting)) for setting in ("nodes", "size") if run.flags.given(setting)}
    if run.flags.text("loss"):
        flags["loss"] = run.flags.text("loss")
    try:
        parsed = read(text, name, flags)
    except Mistakes as errors:
        raise CommandError(str(errors), 1) from None
    for warning in parsed.warnings:
        terminal.warn(f"Warning: {warning}")
    return parsed


def experiment(run: Invocation, disk_and_netem: Callable[[Invocation], tuple[Path, bool]], wait: Await) -> int:
    """Run the experiment in the file named on the command line, print the results, and return the exit code.

    ``disk_and_netem`` returns the disk to measure and whether netem shapes the links.
    """
    path = Path(run.args[0])
    try:
        text = decoded(path.read_bytes())
    except (OSError, UnicodeDecodeError) as error:
        raise CommandError(f"{path} cannot be read: {error}", 1) from None
    parsed = given(run, text, str(path))
    count, page, table = run.flags.number("runs"), run.flags.text("page"), run.flags.text("csv")
    if not 1 <= count <= _MOST:
        raise CommandError(f"-runs must be from 1 to {_MOST:,}", 1)
    if count > 1 and page:
        raise CommandError("-page shows a single run. Leave out -runs, or choose one of them with -seed", 1)
    simulates, programs = run.flags.given("seed"), _programs(run)
    if simulates and run.flags.on("netem"):
        raise CommandError("-seed simulates the links too. Leave out -netem", 1)
    if simulates:
        setup = {"simulated": "nodes, links and disks", "seed": f"from {run.flags.number('seed')} on"}
        run_outcomes, last = _simulate(parsed, run.flags.number("seed"), count)
    else:
        setup = {
            "disk": run.flags.text("disk"),
            "links": "netem" if run.flags.on("netem") else "TCP relays",
        } | _machine()
        by_program, last = _measure(parsed, programs or [""], disk_and_netem(run), count, wait)
        if len(programs) > 1:
            return _side_by_side(run, parsed, setup, by_program)
        (run_outcomes,) = by_program.values()
        if programs:
            setup["program"] = programs[0]
    single_run = last if count == 1 else None
    run_report = report(parsed, setup, run_outcomes, single_run)
    if page and single_run:
        from .timeline.page import write

        write(Path(page), single_run, run_report["settings"])
    if table:
        from .table import outcomes, performed
        from .table import write as write_table

        write_table(Path(table), performed(single_run) if single_run else outcomes(run_outcomes))
    if run.table:
        run.say(
            "\n\n".join(
                story(single_run) if single_run else summary(parsed, run_outcomes, "seed" if simulates else "run")
            )
        )
        if page:
            run.say(f"\nOpen {page} to see it happen.")
    else:
        run.data(run_report)
    return int(any(outcome.failed for outcome in run_outcomes))


def _programs(run: Invocation) -> list[str]:
    """Return the validated product names in ``-program``. Raises CommandError."""
    if not run.flags.text("program"):
        return []
    from .programs.register import PROGRAMS

    programs = list(dict.fromkeys(name.strip() for name in run.flags.text("program").split(",")))
    if not PROGRAMS.keys() >= set(programs):
        raise CommandError(f"-program must be one of {', '.join(PROGRAMS)}, or several with commas between them", 1)
    if run.flags.given("seed"):
        raise CommandError("-seed simulates nodes of Caveau. Leave out -program", 1)
    if len(programs) > 1 and (run.flags.text("page") or run.flags.on("netem")):
        raise CommandError("-page and -netem are for one program at a time", 1)
    return programs


def _side_by_side(
    run: Invocation, parsed: Experiment, setup: dict[str, str], by_program: dict[str, list[Outcome]]
) -> int:
    """Print the runs of several products, comparing the first with each of the others, and return the exit code."""
    from .table import outcomes, write

    reports = {
        name: report(parsed, setup | {"program": name}, run_outcomes, None) for name, run_outcomes in by_program.items()
    }
    if table := run.flags.text("csv"):
        write(
            Path(table),
            ({"program": name, **row} for name, run_outcomes in by_program.items() for row in outcomes(run_outcomes)),
        )
    if run.table:
        run.say("\n\n".join(side_by_side(reports)))
    else:
        run.data(list(reports.values()))
    return int(any(outcome.failed for run_outcomes in by_program.values() for outcome in run_outcomes))


def _simulate(parsed: Experiment, seed: int, count: int) -> tuple[list[Outcome], Run | None]:
    """Simulate ``count`` runs with consecutive seeds. Returns their outcomes, and the full run if there is only one."""
    import logging

    from .simulation.world import outcomes, simulated

    if count > 1:
        results = []
        for outcome in outcomes(parsed, range(seed, seed + count)):
            results.append(outcome)
            if len(results) % 50 == 0:
                print(f"{len(results)} of {count} runs ...", file=sys.stderr, flush=True)
        return results, None
    logging.disable()  # the failures that nodes would log are recorded in the run
    try:
        single_run = simulated(parsed, seed)
    finally:
        logging.disable(logging.NOTSET)
    return [Outcome.of(single_run, seed)], single_run


def _measure(
    parsed: Experiment, programs: list[str], disk_and_netem: tuple[Path, bool], count: int, wait: Await
) -> tuple[dict[str, list[Outcome]], Run | None]:
    """Run the experiment ``count`` times on real clusters. Returns the outcomes by product, and the last run.

    In ``programs``, "" stands for bare Raft nodes. The clusters run alternately, because the machine's speed varies by
    more than the products differ.
    """
    from .laboratory import cluster, servers
    from .perform import System, perform

    disk, netem = disk_and_netem
    runs: list[Run] = []
    by_program: dict[str, list[Outcome]] = {program: [] for program in programs}

    async def work() -> None:
        async with AsyncExitStack() as stack:
            running: dict[str, System] = {}
            for program in programs:
                print(
                    f"starting {len(parsed.nodes)} nodes {program and f'of {program} '}...", file=sys.stderr, flush=True
                )
                context = servers(program, parsed, disk, netem=netem) if program else cluster(parsed, disk, netem=netem)
                running[program] = await stack.enter_async_context(context)
            for number in range(1, count + 1):
                prefix = f"run {number} of {count}, " * (count > 1)
                print(f"{prefix}{parsed.end * len(programs):g} s ...", file=sys.stderr, flush=True)
                for program in programs if number % 2 else reversed(programs):
                    runs[:] = [await perform(parsed, running[program])]
                    by_program[program].append(Outcome.of(runs[0], number))

    wait(work())
    return by_program, runs[0]


def _machine() -> dict[str, str]:
    """Describe this machine for the report."""
    load = ", ".join(f"{average:.1f}" for average in os.getloadavg())
    return {
        "machine": f"{platform.system()} {platform.release()}, {platform.machine()}, {os.cpu_count()} processors",
        "Python": platform.python_version(),
        "load before": f"{load} (over 1, 5 and 15 minutes)",
    }


def compare(run: Invocation) -> int:
    """Compare two reports."""
    if len(run.args) != 2:
        raise CommandError("-compare needs two reports: caveau lab -compare before.json after.json", 1)
    try:
        first, second = (load(Path(name)) for name in run.args)
    except (OSError, ValueError) as error:
        raise CommandError(str(error), 1) from None
    return run.say("\n\n".join(compared(first, second)))
