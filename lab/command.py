"""The ``caveau lab`` command."""

import asyncio
import signal
import sys
from collections.abc import Coroutine
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ..cli.command import Arity, Command
from ..cli.errors import CommandError, require_unix
from ..cli.flags import Flag
from ..cli.invocation import Invocation
from .experiments.variants import VARIANTS

if TYPE_CHECKING:
    from .study import Findings

_MAX_NODES = 9
_FLAGS = (
    Flag("nodes", "uint", f"Number of nodes in the test cluster, from 1 to {_MAX_NODES}.", default=3),
    Flag(
        "rtt",
        "duration",
        "Network round-trip time to simulate between any two nodes. The default is 1ms.",
        default=1_000_000,
    ),
    Flag("jitter", "duration", "Maximum random amount that is added to or subtracted from the round-trip time."),
    Flag("loss", "string", "Packet loss to simulate between the nodes, as a percentage such as 1%."),
    Flag(
        "disk",
        "string",
        "Directory in which the test cluster stores its data. Choose a directory on the disk that you want to "
        "measure. The default is /var/tmp, because /tmp is often an in-memory file system.",
        default="/var/tmp",  # noqa: S108
        placeholder="directory",
    ),  # only the default
    Flag("disk-delay", "duration", "Simulate a slower disk by adding this delay to each fsync."),
    Flag("size", "uint", "Number of bytes that each commit writes.", default=256),
    Flag(
        "netem",
        "bool",
        "Run the nodes in Linux network namespaces, and delay and drop packets with the kernel's network emulator "
        "(netem). Requires root privileges. Without this flag, TCP relays between the nodes simulate delay and loss.",
    ),
    Flag("quick", "bool", "Take shorter measurements. Cannot be used with an experiment file."),
    Flag(
        "running",
        "bool",
        "Do not start a test cluster. Instead, analyze the most recent Raft commits of the server at -address.",
    ),
    Flag(
        "csv",
        "string",
        "Write the measurements to this CSV file, with one row per commit. If an experiment runs more than once, "
        "the file has one row per run instead.",
        placeholder="file",
    ),
    Flag(
        "seed",
        "uint",
        "Run the experiment as a deterministic simulation with this random seed. The same seed reproduces the same "
        "run. Requires an experiment file or -vary.",
        default=1,
    ),
    Flag(
        "runs",
        "uint",
        "Number of times to run the experiment. With -seed, each run uses the next seed. Requires an experiment file "
        "or -vary.",
        default=1,
    ),
    Flag(
        "program",
        "string",
        "Run the experiment against complete servers of this product: caveau, etcd, openbao or vault. Without this "
        "flag, the nodes run only Caveau's Raft layer. To compare products, pass a comma-separated list such as "
        "caveau,etcd. The runs then alternate between the products. Requires an experiment file.",
    ),
    Flag(
        "vary",
        "string",
        "Run the experiment for each value of one setting, such as disk-delay=1ms,10ms,50ms, and print a table of the "
        "latencies. If a value contains a comma, separate the values with semicolons. Any setting of an experiment can "
        "vary, including rtt, writers, nodes and batching. The experiment file is optional. Can be combined with "
        "-runs, -seed, -csv and -pictures.",
        placeholder="setting=values",
    ),
    Flag(
        "page",
        "string",
        "Write an HTML timeline of the run to this file. Requires an experiment file.",
        placeholder="file",
    ),
    Flag(
        "compare",
        "bool",
        "Compare two experiment reports. Pass the two report files as arguments. To create a report, run an "
        "experiment with -format=json and save the output.",
    ),
    Flag(
        "search",
        "bool",
        "Simulate random experiments until one violates safety or progress. Then shrink it, explain it, and save it "
        "as FILE, which must be new. Can be combined with -seed, -runs (by default 1000, or 100 with -maximize), "
        "-break, -maximize and -page.",
    ),
    Flag(
        "break",
        "string",
        f"Break one rule of Raft in the simulated nodes: {', '.join(VARIANTS)}. Requires -search, or -seed and an "
        'experiment file. "none" restores the rule that the file breaks.',
        placeholder="variant",
    ),
    Flag(
        "maximize",
        "string",
        "With -search, find the experiment with the highest value of this measurement, such as wait.",
        placeholder="measurement",
    ),
    Flag(
        "figure16",
        "bool",
        "Reproduce figure 16 of the Raft paper in a simulation: the time without a leader for several ranges of "
        "election timeouts. Can be combined with -runs (by default 50 for each range), -disk-delay and -pictures.",
    ),
    Flag(
        "pictures",
        "string",
        "Write latency charts and an HTML report to this directory. With an experiment file, it requires -vary.",
        placeholder="directory",
    ),
)


def lab(run: Invocation) -> int:
    """Validate the flags, and run an experiment, a comparison or a latency study."""
    from ..common.host.optional_packages import MissingExtra

    if run.flags.get_bool("search"):
        from .search_command import run_search

        others = {flag.name for flag in _FLAGS} - {"search", "break", "maximize", "seed", "runs", "page"}
        if len(run.args) > 1 or not run.is_table or any(map(run.flags.is_set, others)):
            raise CommandError(
                "-search prints text, and accepts only -seed, -runs, -break, -maximize, -page and one file.", 1
            )
        return run_search(run)
    if run.flags.is_set("maximize"):
        raise CommandError("-maximize requires -search.", 1)
    if run.flags.is_set("break") and len(run.args) != 1:
        raise CommandError("-break requires -search or an experiment file.", 1)
    if run.flags.get_bool("figure16"):
        others = {flag.name for flag in _FLAGS} - {"figure16", "runs", "disk-delay", "pictures"}
        if run.args or not run.is_table or any(map(run.flags.is_set, others)):
            raise CommandError("-figure16 prints a table, and accepts only -runs, -disk-delay and -pictures.", 1)
    elif run.flags.is_set("vary"):
        if len(run.args) > 1:
            raise CommandError("Only one experiment file can be specified.", 1)
        for name in ("running", "quick", "program", "page", "compare"):
            if run.flags.is_set(name):
                raise CommandError(f"-{name} cannot be used with -vary.", 1)
    elif run.args and not run.flags.get_bool("compare"):
        if len(run.args) > 1:
            raise CommandError("Only one experiment file can be specified.", 1)
        for name in ("running", "quick", "pictures"):
            if run.flags.is_set(name):
                raise CommandError(f"-{name} cannot be used with an experiment file.", 1)
    elif name := next((name for name in ("seed", "runs", "program", "page") if run.flags.is_set(name)), ""):
        raise CommandError(f"-{name} requires an experiment file, for example: caveau lab -{name}=... failover.txt", 1)
    if run.flags.get_bool("compare"):
        from .experiment_command import compare

        return compare(run)
    directory = Path(run.flags.get_string("pictures")) if run.flags.get_string("pictures") else None
    if directory:
        directory.mkdir(parents=True, exist_ok=True)  # before anything is measured
    if run.flags.get_string("csv"):
        Path(run.flags.get_string("csv")).touch()  # likewise, to fail early
    try:
        if run.flags.get_bool("figure16"):
            from .experiment_command import run_figure16

            return run_figure16(run, directory)
        if run.flags.is_set("vary"):
            from .vary_command import run_variation

            return run_variation(run, directory, _disk_and_netem, _run_cancellable)
        if run.args:
            from .experiment_command import run_experiment

            return run_experiment(run, _disk_and_netem, _run_cancellable)
        return _study_running_server(run, directory) if run.flags.get_bool("running") else _run_study(run, directory)
    except MissingExtra as error:
        raise CommandError(str(error), 1) from None


def _run_study(run: Invocation, directory: Path | None) -> int:
    """Run the latency study on a temporary cluster and print the results."""
    from . import table
    from .text_report import describe

    if directory:
        from .pictures import draw  # raises MissingExtra before anything is measured
    findings = _measure(run)
    text = describe(findings)
    page = draw(directory, findings, _prose(text)) if directory else None
    if run.flags.get_string("csv"):
        table.write(Path(run.flags.get_string("csv")), table.study_rows(findings))
    if not run.is_table:
        return run.print_data(asdict(findings))
    run.echo("\n\n".join(text))
    if page:
        run.echo(f"\nOpen {page} to view the charts.")
    return 0


def _study_running_server(run: Invocation, directory: Path | None) -> int:
    """Analyze the latest commits of a running server and print the results."""
    from ..cli.http.client import APIError
    from . import table
    from .commit import Commit, writes_of
    from .replay import estimate_savings
    from .text_report import describe_running_server

    with run.on_error("Error reading recent commits"):
        try:
            traces = run.client.request_data("GET", "sys/storage/raft/commits")["commits"]
        except APIError as error:
            if error.status != 404:
                raise
            raise CommandError(
                'This server has no commits to analyze, because it does not use storage "raft".'
            ) from None
    if not traces:
        raise CommandError(
            "This server has not committed any entries as the leader. Run the command against the active node."
        )
    if "parts" not in traces[0]:
        raise CommandError("This server does not measure the causes of a commit's latency. Upgrade it to this release.")
    writes = [write for trace in traces for write in writes_of(trace)]
    commits = [Commit.from_trace(write.trace, write.latency) for write in writes]
    text = describe_running_server(commits, estimate_savings(writes))
    page = None
    if directory:
        from .pictures import draw_running

        page = draw_running(directory, commits, _prose(text))
    if run.flags.get_string("csv"):
        table.write(Path(run.flags.get_string("csv")), table.trace_rows(traces))
    if not run.is_table:
        return run.print_data(traces)
    run.echo("\n\n".join(text))
    if page:
        run.echo(f"\nOpen {page} to view the chart.")
    return 0


def _prose(text: list[str]) -> list[str]:
    """Return the paragraphs of ``text`` without the terminal charts and tables."""
    return [paragraph for paragraph in text if not paragraph.startswith(" ")]


def _measure(run: Invocation) -> Findings:
    """Run the latency study with the settings from the flags, and return its findings."""
    from .experiment_command import parse_with_flags
    from .study import FULL, QUICK, study

    experiment = parse_with_flags(run)
    disk, netem = _disk_and_netem(run)
    results: list[Findings] = []

    async def work() -> None:
        effort = QUICK if run.flags.get_bool("quick") else FULL
        results.append(await study(experiment, disk, _print_progress, effort, netem=netem))

    _run_cancellable(work())
    return results[0]


def _disk_and_netem(run: Invocation) -> tuple[Path, bool]:
    """Return the directory on the disk to measure, and whether netem shapes the links. Raises CommandError."""
    from . import namespaces
    from .shape import Link

    disk, netem = Path(run.flags.get_string("disk")), run.flags.get_bool("netem")
    if not disk.is_dir():
        raise CommandError(f"-disk: {disk} is not a directory", 1)
    if netem and (reason := namespaces.unsupported_reason(Link(0.001))):
        raise CommandError(f"-netem: {reason}", 1)
    return disk, netem


def _run_cancellable(work: Coroutine[Any, Any, None]) -> None:
    """Run a measurement until it finishes or a signal cancels it. Raises CommandError if it fails or is cancelled."""
    require_unix()

    async def cancellable() -> None:
        task = asyncio.ensure_future(work)
        for number in (signal.SIGTERM, signal.SIGHUP):  # SIGHUP: the terminal was closed
            asyncio.get_running_loop().add_signal_handler(number, task.cancel)  # cancelling lets it clean up
        await task

    try:
        asyncio.run(cancellable())
    except asyncio.CancelledError:
        raise CommandError("Stopped.", 1) from None
    except (RuntimeError, OSError) as error:
        raise CommandError(f"Failed to measure the cluster: {error}") from None


def _print_progress(text: str) -> None:
    print(f"{text} ...", file=sys.stderr, flush=True)


LAB = Command(
    "lab", lab,
    "Measures the commit latency of a Raft cluster, and breaks the latency down into network, disk and processing\n"
    "time.\n\n"
    "Measure a temporary test cluster on this machine, with a simulated network latency and your real disk:\n\n"
    "    $ caveau lab -nodes=3 -rtt=2ms -disk=/var/lib\n\n"
    "Analyze the most recent commits of a running server:\n\n"
    "    $ caveau lab -running\n\n"
    "Compare the latency for several values of one setting:\n\n"
    "    $ caveau lab -vary='writers=100/s random,1000/s random' -disk-delay=5ms -runs=8\n\n"
    "Run an experiment from a file that describes the cluster, its load and the failures to inject:\n\n"
    "    $ caveau lab -page=failover.html failover.txt\n\n"
    "Run the experiment as a deterministic simulation. A simulated run is much faster than a real one, so you can\n"
    "repeat the experiment many times to find rare failures:\n\n"
    "    $ caveau lab -seed=1 -runs=1000 failover.txt\n\n"
    "Break one rule of Raft, and search for the failure that the rule prevents:\n\n"
    "    $ caveau lab -search -break=commit-old-term -page=found.html found.txt",
    summary="Measure the commit latency of a Raft cluster", usage="[options] [FILE]", arity=Arity(0, 2), flags=_FLAGS,
    formats=True,
)  # fmt: skip
