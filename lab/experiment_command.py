"""``caveau lab FILE``, which performs an experiment, and ``caveau lab -compare``."""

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

_MOST = 100_000  # runs
_TIMES = ("rtt", "jitter", "disk-delay")


def given(run: Invocation, text: str = "", name: str = "") -> Experiment:
    """The experiment of ``text``, in which the flags on the command line replace settings. Raises CommandError."""
    flags = {setting: durations.text(run.flags.number(setting)) for setting in _TIMES if run.flags.given(setting)}
    flags |= {setting: str(run.flags.number(setting)) for setting in ("nodes", "size") if run.flags.given(setting)}
    if run.flags.text("loss"):
        flags["loss"] = run.flags.text("loss")
    try:
        parsed = read(text, name, flags)
    except Mistakes as mistakes:
        raise CommandError(str(mistakes), 1) from None
    for warning in parsed.warnings:
        terminal.warn(f"Warning: {warning}")
    return parsed


def experiment(run: Invocation, place: Callable[[Invocation], tuple[Path, bool]], wait: Await) -> int:
    """Perform the experiment in a file. ``place``: the disk to study, and whether the kernel shapes the links."""
    path = Path(run.args[0])
    try:
        text = decoded(path.read_bytes())
    except (OSError, UnicodeDecodeError) as error:
        raise CommandError(f"{path} cannot be read: {error}", 1) from None
    what = given(run, text, str(path))
    count, page, table = run.flags.number("runs"), run.flags.text("page"), run.flags.text("csv")
    if not 1 <= count <= _MOST:
        raise CommandError(f"-runs must be from 1 to {_MOST:,}", 1)
    if count > 1 and page:
        raise CommandError("-page shows a single run. Leave out -runs, or choose one of them with -seed", 1)
    simulates, programs = run.flags.given("seed"), _programs(run)
    if simulates and run.flags.on("netem"):
        raise CommandError("-seed simulates the links too. Leave out -netem", 1)
    if simulates:
        made = {"simulated": "nodes, links and disks", "seed": f"from {run.flags.number('seed')} on"}
        found, last = _simulate(what, run.flags.number("seed"), count)
    else:
        made = {
            "disk": run.flags.text("disk"),
            "links": "netem" if run.flags.on("netem") else "TCP relays",
        } | _machine()
        of_each, last = _measure(what, programs or [""], place(run), count, wait)
        if len(programs) > 1:
            return _side_by_side(run, what, made, of_each)
        (found,) = of_each.values()
        if programs:
            made["program"] = programs[0]
    only = last if count == 1 else None
    made_by = report(what, made, found, only)
    if page and only:
        from .timeline.page import write

        write(Path(page), only, made_by["settings"])
    if table:
        from .table import outcomes, performed
        from .table import write as write_table

        write_table(Path(table), performed(only) if only else outcomes(found))
    if run.table:
        run.say("\n\n".join(story(only) if only else summary(what, found, "seed" if simulates else "run")))
        if page:
            run.say(f"\nOpen {page} to see it happen.")
    else:
        run.data(made_by)
    return int(any(outcome.failed for outcome in found))


def _programs(run: Invocation) -> list[str]:
    """Those of ``-program``. Raises CommandError."""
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


def _side_by_side(run: Invocation, what: Experiment, made: dict[str, str], of_each: dict[str, list[Outcome]]) -> int:
    """Show the runs of several programs, and compare the first program with each of the others."""
    from .table import outcomes, write

    reports = {name: report(what, made | {"program": name}, found, None) for name, found in of_each.items()}
    if table := run.flags.text("csv"):
        write(Path(table), ({"program": name, **row} for name, found in of_each.items() for row in outcomes(found)))
    if run.table:
        run.say("\n\n".join(side_by_side(reports)))
    else:
        run.data(list(reports.values()))
    return int(any(outcome.failed for found in of_each.values() for outcome in found))


def _simulate(what: Experiment, seed: int, count: int) -> tuple[list[Outcome], Run | None]:
    import logging

    from .simulation.world import outcomes, simulated

    if count > 1:
        found = []
        for outcome in outcomes(what, range(seed, seed + count)):
            found.append(outcome)
            if len(found) % 50 == 0:
                print(f"{len(found)} of {count} runs ...", file=sys.stderr, flush=True)
        return found, None
    logging.disable()  # what nodes say about their failures is in the run
    try:
        only = simulated(what, seed)
    finally:
        logging.disable(logging.NOTSET)
    return [Outcome.of(only, seed)], only


def _measure(
    what: Experiment, programs: list[str], place: tuple[Path, bool], count: int, wait: Await
) -> tuple[dict[str, list[Outcome]], Run | None]:
    """On real nodes. ``programs``: whose servers they are; "" for nodes without a server. Returns the outcomes of each,
    and the last run.

    The clusters take turns, because the speed of a machine changes by more than good programs differ.
    """
    from .laboratory import cluster, servers
    from .perform import System, perform

    disk, netem = place
    runs: list[Run] = []
    found: dict[str, list[Outcome]] = {program: [] for program in programs}

    async def work() -> None:
        async with AsyncExitStack() as stack:
            running: dict[str, System] = {}
            for program in programs:
                print(
                    f"starting {len(what.nodes)} nodes {program and f'of {program} '}...", file=sys.stderr, flush=True
                )
                made = servers(program, what, disk, netem=netem) if program else cluster(what, disk, netem=netem)
                running[program] = await stack.enter_async_context(made)
            for number in range(1, count + 1):
                of = f"run {number} of {count}, " * (count > 1)
                print(f"{of}{what.end * len(programs):g} s ...", file=sys.stderr, flush=True)
                for program in programs if number % 2 else reversed(programs):
                    runs[:] = [await perform(what, running[program])]
                    found[program].append(Outcome.of(runs[0], number))

    wait(work())
    return found, runs[0]


def _machine() -> dict[str, str]:
    """What other machines may do differently."""
    load = ", ".join(f"{each:.1f}" for each in os.getloadavg())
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
