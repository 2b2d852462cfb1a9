"""``operator adopt``: take over the data of a Vault or OpenBao server."""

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
    from ...server.adoption.report import Report, Told
    from ...server.seal.shares import ShareConfig
    from ...storage.vault_data import OldStore, OpensOldData


def adopt(run: Invocation) -> int:
    from ...framework.errors import CaveauError
    from ...server.adoption.run import adopt as take_over
    from ...server.config import ConfigError, check, load
    from ...server.logs import logs
    from ...storage.vault_data import Unreadable, WrongKeys

    if not (paths := run.flags.texts("config")):
        raise CommandError("Set the configuration of the new server with -config.", 1)
    logs.configure(level="error")
    dry_run = run.flags.on("dry-run")
    told = _progress()
    # Temporary files are removed when the command is ended, or its terminal is closed, unless it runs with nohup.
    before = {signal.SIGTERM: signal.getsignal(signal.SIGTERM)}
    if sys.platform != "win32":
        before[signal.SIGHUP] = signal.getsignal(signal.SIGHUP)
    for each, handler in before.items():
        if handler is not signal.SIG_IGN:
            signal.signal(each, signal.default_int_handler)
    try:
        config = check(load(paths), here=False)
        old, seals = _old_server(run)
        report = take_over(old, config, _Keys(run), seals, told=told, dry_run=dry_run)
    except (CaveauError, ConfigError, Unreadable, WrongKeys) as error:
        told("", 0)
        raise CommandError(terminal.wrap(f"Nothing was taken over: {error}"), 1) from error
    except KeyboardInterrupt:
        told("", 0)
        raise CommandError("Nothing was taken over: the command was interrupted.", 1) from None
    finally:
        for each, handler in before.items():
            signal.signal(each, handler)
    told("", 0)
    if not run.table:
        return run.data(report.wire())
    _show(run, report)
    if dry_run:
        return run.say("\nThis was a dry run: nothing was written.")
    return run.say("\n" + terminal.wrap(
        f"Success! Start the new server. {report.opened_by} All tokens are valid as before. Never start the old server "
        "again with its data: both would change passwords and revoke leases."
    ))  # fmt: skip


def _old_server(run: Invocation) -> tuple[OldStore, Sequence[OpensOldData]]:
    """The store of the old server, and the seals that have unsealed it. Raises ConfigError and Unreadable."""
    from ...server.config import load, variable
    from ...server.process.parts import make_each_seal
    from ...storage.vault_data import Files, OpensOldData, configured

    file, given = run.flags.text("old-config"), [Files(Path(path)) for path in run.args]
    config = load([file] if file else [], {})
    if not given and config.storage is None:
        raise CommandError("Name a snapshot, or the directory of the old server's storage.", 1)
    seals = [seal for seal in make_each_seal(config.seals).values() if isinstance(seal, OpensOldData)]
    if given or config.storage is None:
        return given[0], seals
    options = dict(config.storage.options)
    if config.storage.type == "postgresql":
        options.setdefault("connection_url", variable("PG_CONNECTION_URL"))
    return configured(config.storage.type, options), seals


_OLD = 24 * 3600  # a server that runs writes at least once a day


class _Keys:
    """Gets the unseal keys from a file, standard input or the terminal."""

    def __init__(self, run: Invocation) -> None:
        self._run = run
        self._files = {"": run.flags.text("keys-file")}
        self._files |= {f"{path.strip('/')}/": file for path, file in run.flags.pairs("namespace-keys-file").items()}

    def __call__(self, namespace: str, config: ShareConfig, problem: str = "") -> Sequence[bytes]:
        from ...server.adoption.old_keys import parse_shares

        file = self._files.get(namespace, "")
        if not file and not namespace and not sys.stdin.isatty():
            file = "-"
        if file or namespace:
            return parse_shares(files.text(file)) if file and not problem else ()
        if problem:
            terminal.warn(terminal.wrap(f"One of these keys is wrong: {problem}. Enter them again."))
        found: dict[bytes, None] = {}
        while len(found) < config.threshold:
            found |= dict.fromkeys(self._typed(f"Unseal key {len(found) + 1} of {config.threshold}", found.keys()))
        return list(found)

    def _typed(self, which: str, known: Set[bytes]) -> Sequence[bytes]:
        """Ask for a key until it is complete, and not one of those that are ``known``."""
        from ...framework.errors import InvalidRequest
        from ...server.adoption.old_keys import parse_shares

        while True:
            text = self._run.prompt(
                f"{which} of the old server (will be hidden): ",
                lambda reason: f"The unseal keys could not be read: {reason}. Use -keys-file.",
            )
            try:
                shares = parse_shares(text)
            except InvalidRequest as error:
                terminal.warn(terminal.wrap(f"{error}. Enter it again."))
                continue
            if shares and not known & {*shares}:
                return shares
            terminal.warn("You have entered this key already." if shares else "This is not an unseal key.")


def _progress() -> Told:
    """Shows the current step in one line of a terminal, and nothing elsewhere. An empty step removes the line."""
    if not sys.stderr.isatty():
        return lambda step, number: None

    def told(step: str, number: int) -> None:
        line = f"{step}: {number:,}" if number else step
        print(f"\r\033[K{line[: terminal.WIDTH]}", end="", file=sys.stderr, flush=True)

    return told


def _show(run: Invocation, report: Report) -> None:
    taken = [(what, f"{number:,}" if number else "empty") for what, number in report.taken.items()]
    run.say(values.table(("Taken over", "Entries"), taken))
    for title, rows in (
        ("In part, or not at all:", [(each.path, each.why) for each in report.left]),
        ("Kept as it is, encrypted, for a later version:", list(report.kept.items())),
    ):
        if rows:
            run.say(f"\n{title}\n" + "\n".join(terminal.wrap(f"{path}: {why}", "  ") for path, why in rows))
    counts = [(kind, f"{each.read:,}", f"{each.written:,}") for kind, each in report.counts.items()]
    run.say("\n" + values.table(("Kind", "Read", "Written"), counts))
    if report.last_write:
        run.say("\n" + terminal.wrap(_age(report.last_write, time.time())))


def _age(last_write: float, now: float) -> str:
    """Say when the old data was last written, and warn if that was long ago."""
    when = time.strftime("%Y-%m-%d at %H:%M:%S UTC", time.gmtime(last_write))
    said = f"The old data was last written on {when}."
    if now - last_write < _OLD:
        return said
    return (
        f"{said} If the old server was used after that, this is an old copy, or the directory of a node that was "
        "behind: take a new snapshot, or the directory of the last leader."
    )


ADOPT = Command(
    "adopt", adopt,
    "Takes over all data of a Vault or OpenBao server: secrets, keys, users, tokens and leases. Clients go on with\n"
    "what they have. SOURCE is a snapshot file, or the directory of the storage of a server that is stopped. It is\n"
    "only read.\n\n"
    "    $ bao operator raft snapshot save old.snap\n"
    "    $ caveau operator adopt -config=/etc/caveau/caveau.hcl old.snap\n\n"
    "The configuration is that of the new server, whose store must be empty. Run the command as the same user as\n"
    "that server. It asks for the unseal keys of the old server, or reads them from standard input if that is not a\n"
    "terminal. The new server has the same unseal keys.\n\n"
    "At the end, it lists what could not be taken over, or only in part, and compares how much there was with how\n"
    "much was written. To see this first, use -dry-run.",
    usage="[options] [SOURCE]", arity=Arity(0, 1), http=False, formats=True,
    flags=(
        Flag("config", "strings", "The configuration of the new server: a file, or a directory. May be repeated."),
        Flag("dry-run", "bool", "Only show what would be taken over."),
        Flag("keys-file", "string", "A file with the unseal keys of the old server, one in each line; - is standard "
             "input."),
        Flag("old-config", "string", "The configuration of the old server, if it unseals itself, or if its data is in "
             "PostgreSQL."),
        Flag("namespace-keys-file", "key=value", "A file with the unseal keys of a namespace that has its own seal. "
             "May be repeated.", placeholder="NAMESPACE=FILE"),
    ),
)  # fmt: skip
