"""``caveau run``: runs a command with secrets in its environment, without a configuration file."""

from __future__ import annotations

import contextlib

from ...cli.command import Arity, Command
from ...cli.durations import SECOND
from ...cli.errors import CommandError
from ...cli.flags import Flag, Flags
from ...cli.global_flags import HTTP
from ...cli.invocation import Invocation
from ...server.telemetry.logs import log_levels, logs
from ..errors import format_error
from ..lifetimes import SuspendAwareClock
from ..supervisor import parse_signal
from .files import EnvFile, secret_files
from .offline_copies import OfflineCopies
from .runner import Program, Runner
from .selection import Selection
from .session import MachineSession, Session
from .watcher import Watcher


def run_program(run: Invocation) -> int:
    """Implement ``caveau run``: run a command with secrets in its environment, and return the exit status."""
    flags, machine, clock = run.flags, run.flags.get_string("machine"), SuspendAwareClock()
    words = tuple(run.args[1:] if run.args[:1] == ["--"] else run.args)
    if not words:
        raise CommandError(
            "No command specified. Add it after --, for example: caveau run -secret=secret/app -- ./server", 1
        )
    _check_combination(flags)
    selection = Selection(flags)
    env_files = {path: EnvFile(path) for path in selection.env_files}
    try:
        change_signal = parse_signal(flags.get_string("signal")) if flags.get_string("signal") else 0
        logs.configure(level=log_levels.LEVEL_NAMES[log_levels.parse(flags.get_string("log-level"))])
        for file in env_files.values():
            file.own_content()
    except (OSError, ValueError) as error:
        raise CommandError(format_error(error), 1) from None
    session, copies = MachineSession(machine, clock) if flags.is_set("machine") else Session(run.client, clock), None
    if isinstance(session, MachineSession):
        if flags.get_bool("print-unit"):
            from .unit import format_unit

            return run.echo(format_unit(session.credential, _FLAGS, flags, words))
        copies = None if flags.get_bool("no-offline-copy") else OfflineCopies(session.credential)
    watcher = Watcher(session, selection.paths, flags.get_int("interval") / SECOND, clock, keeps_copies=bool(copies))
    program = Program(words, change_signal, flags.get_bool("watch"), bool(machine))
    with contextlib.ExitStack() as stack:
        for file in env_files.values():
            stack.callback(file.close)
        to_environment = stack.enter_context(secret_files()) if flags.get_bool("files") else dict
        return Runner(program, selection, copies, env_files, to_environment).run(watcher)


def _check_combination(flags: Flags) -> None:
    if flags.get_bool("watch") and flags.get_string("signal"):
        raise CommandError("-watch runs the command again, so it cannot be combined with -signal.", 1)
    if not flags.is_set("machine"):
        if flags.get_bool("print-unit"):
            raise CommandError('-print-unit needs -machine, because a service must log in: see "caveau machine".', 1)
    elif ignored := [flag.name for flag in HTTP if flags.is_set(flag.name)]:
        raise CommandError(f"A machine connects as it did when it joined, so -{ignored[0]} cannot be used.", 1)


_FLAGS = (
    Flag("machine", "string", 'Log in as this machine, which has joined with "caveau machine join".'),
    Flag("secret", "strings", "Path of a secret whose fields become environment variables. May be repeated."),
    Flag("env", "key=value", "A variable and its source, as NAME=PATH#FIELD. May be repeated."),
    Flag("allow", "strings", "Names of fields to set although they would be skipped, separated by commas."),
    Flag(
        "env-file",
        "strings",
        "Also write the variables to this file, for Compose's env_file, and delete it on exit. With FILE=PATH, the "
        "file gets only that secret. Any other existing file is never replaced. May be repeated.",
    ),
    Flag(
        "files",
        "bool",
        "Write the values to in-memory files. Each variable is replaced by a variable with the suffix _FILE that "
        "contains the file's path. For example, PASSWORD_FILE is set instead of PASSWORD.",
    ),
    Flag(
        "signal",
        "string",
        "Signal to send instead of restarting the command when a secret changes, such as HUP. Use it with -files.",
    ),
    Flag(
        "watch", "bool", "Continue after the command has exited successfully, and run it again when a secret changes."
    ),
    Flag("interval", "duration", "How often to check for changes. The default is 1m.", default=60 * SECOND),
    Flag("no-offline-copy", "bool", "With -machine, neither keep nor use an encrypted copy of the KV secrets."),
    Flag("print-unit", "bool", "With -machine, print a systemd unit that runs this command line with -watch."),
    Flag("log-level", "string", "Log level: trace, debug, info, warn or error. The default is warn.", default="warn"),
)

RUN = Command(
    "run",
    run_program,
    "Runs PROGRAM with secrets as environment variables. PROGRAM is restarted when a secret changes. Unlike\n"
    '"caveau agent", this command needs no configuration file.\n\n'
    "Each field of a secret becomes a variable of the same name. Fields are skipped if their names could change\n"
    "how a shell, the dynamic loader or a language runtime behaves, such as PATH, LD_PRELOAD or PYTHONPATH.\n\n"
    "With -machine, the command logs in automatically, and also skips names such as COMPOSE_FILE and DOCKER_HOST.\n"
    "It keeps an encrypted copy of the KV secrets, and uses that while the server is down or sealed.\n\n"
    "    $ caveau run -secret=secret/shop -- ./server\n"
    "    $ caveau run -env=DB_PASSWORD=secret/db#password -- psql\n"
    "    $ caveau run -machine=nas -secret=secret/immich -env-file=.env -- docker compose up -d",
    summary="Run a command with secrets in its environment",
    usage="[options] -- PROGRAM [ARGUMENT...]",
    arity=Arity(0, None),
    forwards_args=True,
    flags=_FLAGS,
)
