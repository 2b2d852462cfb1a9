"""``caveau lab -search``."""

import sys
from collections.abc import Iterator
from pathlib import Path
from textwrap import indent

from ..cli.errors import CommandError
from ..cli.invocation import Invocation
from .experiment_command import parse_with_flags, run_count
from .experiments.measures import MEASURES
from .experiments.report import settings
from .experiments.run_summary import describe_run
from .experiments.statements import suggestion
from .simulation.schedules import random_experiment
from .simulation.search import Trial, find_maximum, find_violation
from .simulation.world import silenced_nodes
from .timeline.page import write

_DEFAULT_RUNS = 1000
_DEFAULT_RUNS_TO_MAXIMIZE = 100


def run_search(run: Invocation) -> int:
    """Search, print and save the result, and return 1 if it has a violation."""
    measure, first_seed = run.flags.get_string("maximize"), run.flags.get_int("seed")
    count = run_count(run) if run.flags.is_set("runs") else _DEFAULT_RUNS_TO_MAXIMIZE if measure else _DEFAULT_RUNS
    variant = parse_with_flags(run).variant
    heading = f"break = {variant}\n" if variant else ""
    if measure and measure not in MEASURES:
        raise CommandError(f"-maximize: unknown measurement {measure!r}{suggestion(measure, MEASURES)}", 1)
    path = Path(run.args[0]) if run.args else None
    if path and (path.exists() or not path.parent.is_dir()):
        raise CommandError(f"-search saves its result as {path}, which must be a new file in an existing directory", 1)

    def trials() -> Iterator[Trial]:
        for number, seed in enumerate(range(first_seed, first_seed + count), 1):
            _show_progress(f"experiment {number} of {count}, seed {seed}")
            yield Trial.simulate(seed, heading + random_experiment(seed))

    with silenced_nodes():
        trial = find_maximum(trials(), measure, _show_progress) if measure else find_violation(trials(), _show_progress)
    _show_progress("")
    if trial is None:
        return run.echo(f"No violation of safety or progress in {count:,} experiments.")
    text = f"# Run this experiment with -seed={trial.seed}\n{trial.text}"
    run.echo("\n\n".join([*describe_run(trial.run), indent(text, "    ")]))
    if path:
        path.write_text(f"{text}\n", encoding="utf-8")
        run.echo(f"\nTo repeat this run: caveau lab -seed={trial.seed} {path}")
        if variant:
            run.echo(f"To repeat it with the rule on: caveau lab -seed={trial.seed} -break=none {path}")
    if page := run.flags.get_string("page"):
        write(Path(page), trial.run, settings(trial.run.experiment, {"seed": f"starting at {trial.seed}"}))
        run.echo(f"\nOpen {page} to view the timeline.")
    return int(bool(trial.run.violations))


def _show_progress(text: str) -> None:
    """Print a line, which on a terminal replaces the previous one."""
    if sys.stderr.isatty():
        print(f"\r\x1b[K{text}", end="", file=sys.stderr, flush=True)
    elif text:
        print(f"{text} ...", file=sys.stderr, flush=True)
