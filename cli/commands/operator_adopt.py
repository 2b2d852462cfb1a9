"""``operator adopt``: migrate the data of a Vault or OpenBao server offline."""

from __future__ import annotations

import signal
import sys
import time
from collections.abc import Sequence, Set
from pathlib import Path
from typing import TYPE_CHECKING

from .. import files, terminal, values
from ..command import Arity, Command
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation

if TYPE_CHECKING:
    from ...server.offline.adoption.report import ProgressCallback, Report
    from ...server.seal.shares import ShareConfig
    from ...storage.vault_data import OldStore, OpensOldData


def adopt(run: Invocation) -> int:
    """Migrate a Vault or OpenBao snapshot or storage directory into the new server's storage, and print a report."""
    from ...common.errors import CaveauError
    from ...common.logs import logs
    from ...server.config import ConfigError, check, load
    from ...server.offline.adoption.run import adopt as take_over
    from ...storage.vault_data import Unreadable, WrongKeys

    if not (paths := run.flags.get_strings("config")):
        raise CommandError("Set the configuration of the new server with -config.", 1)
    logs.configure(level="error")
    dry_run = run.flags.get_bool("dry-run")
    on_progress = _progress_callback()
    # Treat SIGTERM and SIGHUP like Ctrl-C so that temporary files are removed. Ignored signals (nohup) stay ignored.
    previous_handlers = {signal.SIGTERM: signal.getsignal(signal.SIGTERM)}
    if sys.platform != "win32":
        previous_handlers[signal.SIGHUP] = signal.getsignal(signal.SIGHUP)
    for signum, handler in previous_handlers.items():
        if handler is not signal.SIG_IGN:
            signal.signal(signum, signal.default_int_handler)
    try:
        config = check(load(paths), check_addresses=False)
        old_store, seals = _open_old_server(run)
        report = take_over(old_store, config, _UnsealKeyReader(run), seals, told=on_progress, dry_run=dry_run)
    except (CaveauError, ConfigError, Unreadable, WrongKeys) as error:
        on_progress("", 0)
        raise CommandError(terminal.wrap(f"Nothing was migrated: {error}"), 1) from error
    except KeyboardInterrupt:
        on_progress("", 0)
        raise CommandError("Nothing was migrated: the command was interrupted.", 1) from None
    finally:
        for signum, handler in previous_handlers.items():
            signal.signal(signum, handler)
    on_progress("", 0)
    if not run.is_table:
        return run.print_data(report.wire())
    _print_report(run, report)
    if dry_run:
        return run.echo("\nThis was a dry run: nothing was written.")
    return run.echo(
        "\n"
        + terminal.wrap(
            f"Success! Start the new server. {report.unseal_summary} Existing tokens remain valid. Never "
            "start the old server with its data again: both servers would rotate passwords and revoke "
            "leases."
        )
    )


def _open_old_server(run: Invocation) -> tuple[OldStore, Sequence[OpensOldData]]:
    """Return the old server's storage and its auto-unseal seals, from the argument and ``-old-config``.

    Raises ConfigError if the configuration is invalid, and Unreadable if the storage cannot be read.
    """
    from ...server.config import env_variable, load
    from ...server.process.parts import make_auto_seals
    from ...storage.vault_data import FileSource, OpensOldData, old_store_from_config

    file, stores = run.flags.get_string("old-config"), [FileSource(Path(path)) for path in run.args]
    config = load([file] if file else [], {})
    if not stores and config.storage is None:
        raise CommandError("Specify a snapshot, or the storage directory of the old server.", 1)
    seals = [seal for seal in make_auto_seals(config.seals).values() if isinstance(seal, OpensOldData)]
    if stores or config.storage is None:
        return stores[0], seals
    options = dict(config.storage.options)
    if config.storage.type == "postgresql":
        options.setdefault("connection_url", env_variable("PG_CONNECTION_URL"))
    return old_store_from_config(config.storage.type, options), seals


_STALE_AFTER_SECONDS = 24 * 3600  # a running server writes at least once a day


class _UnsealKeyReader:
    """Supplies the old server's unseal keys from a file, standard input or the terminal."""

    def __init__(self, run: Invocation) -> None:
        self._run = run
        self._files = {"": run.flags.get_string("keys-file")}
        self._files |= {
            f"{path.strip('/')}/": file for path, file in run.flags.get_pairs("namespace-keys-file").items()
        }

    def __call__(self, namespace: str, config: ShareConfig, problem: str = "") -> Sequence[bytes]:
        """Return the unseal key shares for ``namespace`` ("" is the root), or an empty sequence if there are none.

        ``problem`` says why the previous shares were rejected. Only shares that were typed at a prompt can be retried.
        """
        from ...server.offline.adoption.old_keys import parse_shares

        file = self._files.get(namespace, "")
        if not file and not namespace and not sys.stdin.isatty():
            file = "-"
        if file or namespace:
            return parse_shares(files.read_keys(file)) if file and not problem else ()
        if problem:
            terminal.warn(terminal.wrap(f"One of these keys is wrong: {problem}. Enter them again."))
        shares: dict[bytes, None] = {}
        while len(shares) < config.threshold:
            shares |= dict.fromkeys(
                self._prompt_share(f"Unseal key {len(shares) + 1} of {config.threshold}", shares.keys())
            )
        return list(shares)

    def _prompt_share(self, label: str, entered: Set[bytes]) -> Sequence[bytes]:
        """Prompt for an unseal key until the input is valid and is not one of the shares already ``entered``."""
        from ...common.errors import InvalidRequest
        from ...server.offline.adoption.old_keys import parse_shares

        while True:
            text = self._run.prompt(
                f"{label} of the old server (will be hidden): ",
                lambda reason: f"The unseal keys could not be read: {reason}. Use -keys-file.",
            )
            try:
                shares = parse_shares(text)
            except InvalidRequest as error:
                terminal.warn(terminal.wrap(f"{error}. Enter it again."))
                continue
            if shares and not entered & {*shares}:
                return shares
            terminal.warn("You have already entered this key." if shares else "This is not an unseal key.")


def _progress_callback() -> ProgressCallback:
    """Return a callback that shows the current step on one line of the terminal. An empty step clears the line.

    The callback does nothing if stderr is not a terminal.
    """
    if not sys.stderr.isatty():
        return lambda step, number: None

    def show_progress(step: str, count: int) -> None:
        line = f"{step}: {count:,}" if count else step
        print(f"\r\033[K{line[: terminal.WIDTH]}", end="", file=sys.stderr, flush=True)

    return show_progress


def _print_report(run: Invocation, report: Report) -> None:
    """Print what was migrated, skipped or preserved, and the numbers of entries read and written."""
    migrated = [(area, f"{number:,}" if number else "empty") for area, number in report.migrated.items()]
    run.echo(values.format_table(("Migrated", "Entries"), migrated))
    for title, rows in (
        ("Partly migrated or not migrated:", [(skipped.path, skipped.reason) for skipped in report.warnings]),
        ("Preserved unchanged and encrypted, for a future release:", list(report.preserved.items())),
    ):
        if rows:
            run.echo(f"\n{title}\n" + "\n".join(terminal.wrap(f"{path}: {reason}", "  ") for path, reason in rows))
    counts = [(kind, f"{count.read:,}", f"{count.written:,}") for kind, count in report.counts.items()]
    run.echo("\n" + values.format_table(("Kind", "Read", "Written"), counts))
    if report.last_write:
        run.echo("\n" + terminal.wrap(_describe_last_write(report.last_write, time.time())))


def _describe_last_write(last_write: float, now: float) -> str:
    """Return a message that says when the old data was last written, with a warning if that was over a day ago."""
    timestamp = time.strftime("%Y-%m-%d at %H:%M:%S UTC", time.gmtime(last_write))
    message = f"The old data was last written on {timestamp}."
    if now - last_write < _STALE_AFTER_SECONDS:
        return message
    return (
        f"{message} If the old server was used after that, the source is an outdated copy or comes from "
        "a node that was lagging. Take a new snapshot, or use the storage directory of the last leader."
    )


ADOPT = Command(
    "adopt",
    adopt,
    "Migrates all data of a Vault or OpenBao server offline: secrets, keys, users, tokens and leases. "
    "Clients keep\n"
    "their existing tokens and credentials. SOURCE is a snapshot file, or the storage directory of a "
    "stopped server.\n"
    "SOURCE is not modified.\n\n"
    "    $ bao operator raft snapshot save old.snap\n"
    "    $ caveau operator adopt -config=/etc/caveau/caveau.hcl old.snap\n\n"
    "-config specifies the configuration of the new server. The new server's storage must be empty. Run "
    "the\ncommand as the same user as the new server.\n\n"
    "The command prompts for the unseal keys of the old server. If standard input is not a terminal, the "
    "keys are\n"
    "read from standard input. The new server uses the same unseal keys.\n\n"
    "The final report lists anything that was not fully migrated, and compares the number of entries "
    "read and\n"
    "written. To preview the report, use -dry-run.",
    usage="[options] [SOURCE]",
    arity=Arity(0, 1),
    http=False,
    formats=True,
    flags=(
        Flag("config", "strings", "The configuration of the new server: a file, or a directory. May be repeated."),
        Flag("dry-run", "bool", "Show what would be migrated, without writing anything."),
        Flag(
            "keys-file",
            "string",
            "File with the unseal keys of the old server, one per line. Use - for standard input.",
        ),
        Flag(
            "old-config",
            "string",
            "Configuration file of the old server. Required if the old server uses auto-unseal or PostgreSQL storage.",
        ),
        Flag(
            "namespace-keys-file",
            "key=value",
            "A file with the unseal keys of a namespace that has its own seal. May be repeated.",
            placeholder="NAMESPACE=FILE",
        ),
    ),
)
