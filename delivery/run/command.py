"""``caveau run``: runs a command with secrets in its environment, without a configuration file."""

from __future__ import annotations

import contextlib
import os

from ...agent.errors import format_error
from ...agent.lifetimes import SuspendAwareClock
from ...agent.supervisor import exit_code, parse_signal
from ...cli.command import Arity, Command
from ...cli.errors import CommandError
from ...cli.flags import Flag, Flags
from ...cli.invocation import Invocation
from ...common.durations import SECOND
from ..offline_copies import OfflineCopies
from ..session import MachineSession, Session
from .files import EnvFile, secret_files
from .options import LOG_LEVEL, NO_OFFLINE_COPY, program_words, reject_connection_flags, start_logging
from .runner import Program, Runner
from .selection import SELECTION_FLAGS, Selection
from .signals import die_from
from .watcher import Watcher


def run_program(run: Invocation) -> int:
    """Implement ``caveau run``: run a command with secrets in its environment, and return the exit status."""
    flags, machine, clock = run.flags, run.flags.get_string("machine"), SuspendAwareClock()
    words = program_words(run.args, "caveau run -secret=secret/app -- ./server")
    _check_combination(flags)
    selection = Selection(flags, is_machine=bool(machine))
    start_logging(flags)
    env_files = {path: EnvFile(path) for path in selection.env_files}
    try:
        change_signal = parse_signal(flags.get_string("signal")) if flags.get_string("signal") else 0
        for file in env_files.values():
            file.own_content()
    except (OSError, ValueError) as error:
        raise CommandError(format_error(error), 1) from None
    session, copies = MachineSession(machine, clock) if flags.is_set("machine") else Session(run.client, clock), None
    if isinstance(session, MachineSession):
        if flags.get_bool("print-unit"):
            from ..unit import format_unit

            return run.echo(format_unit(session.credential, _FLAGS, flags, words))
        copies = None if flags.get_bool("no-offline-copy") else OfflineCopies(session.credential)
    watcher = Watcher(session, selection.paths, flags.get_int("interval") / SECOND, clock, keeps_copies=bool(copies))
    watches = flags.get_bool("watch")
    program = Program(words, change_signal, watches, bool(machine), is_service=watches or _is_notify_unit())
    with contextlib.ExitStack() as stack:
        for file in env_files.values():
            stack.callback(file.close)
        to_environment = stack.enter_context(secret_files()) if flags.get_bool("files") else dict
        status = Runner(program, selection, copies, env_files, to_environment).run(watcher)
    if status < 0 and not program.is_service:  # Restart=on-failure would not restart a service that died from SIGTERM.
        die_from(-status)
    return exit_code(status)


def _is_notify_unit() -> bool:
    """Return whether this is the main process of a unit with ``Type=notify``, such as one from ``-print-unit``."""
    return "NOTIFY_SOCKET" in os.environ and os.environ.get("SYSTEMD_EXEC_PID") in (None, str(os.getpid()))


def _check_combination(flags: Flags) -> None:
    if flags.get_bool("watch") and flags.get_string("signal"):
        raise CommandError("-watch runs the command again, so it cannot be combined with -signal.", 1)
    if flags.is_set("machine"):
        reject_connection_flags(flags)
    elif flags.get_bool("print-unit"):
        raise CommandError('-print-unit needs -machine, because a service must log in: see "caveau machine".', 1)


_FLAGS = (
    Flag("machine", "string", 'Log in as this machine, which has joined with "caveau machine join".'),
    *SELECTION_FLAGS,
    Flag(
        "env-file",
        "strings",
        "Also write the variables to this file, for Compose's env_file, and delete it on exit. The file is not "
        'encrypted, so exclude it from backups. It has Compose\'s quoting, which "docker run --env-file" and '
        '"format: raw" do not read. Fields are skipped if such a file cannot have their names. With FILE=PATH, the '
        "file gets only that secret, and the -env variables from it. Repeat the flag with the same FILE to combine "
        "secrets. The command fails if FILE exists and it did not write that file.",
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
        "watch",
        "bool",
        "After the command has exited successfully, keep renewing leases, and run it again when a secret changes. If "
        "it fails, exit with its status.",
    ),
    Flag("interval", "duration", "How often to check for changes. The default is 1m.", default=60 * SECOND),
    NO_OFFLINE_COPY,
    Flag(
        "print-unit",
        "bool",
        "With -machine, print a systemd unit that runs this command line with -watch. The unit stays active, so a "
        "timer cannot start it again.",
    ),
    LOG_LEVEL,
)

RUN = Command(
    "run",
    run_program,
    "Runs a daemon with secrets as environment variables, and restarts it when a secret changes. For a job or an\n"
    'interactive program, use "caveau exec". For Docker Compose and other readers of files, use "caveau sync".\n\n'
    "Each field of a secret becomes a variable of the same name. Fields are skipped if their names could change\n"
    "how a shell, the dynamic loader or a language runtime behaves, such as PATH, LD_PRELOAD or PYTHONPATH.\n\n"
    "With -machine, the command logs in automatically, and also skips names such as COMPOSE_FILE and DOCKER_HOST.\n"
    "It keeps an encrypted copy of the KV secrets, and uses that while the server is down or sealed.\n\n"
    "    $ caveau run -secret=secret/shop -- ./server\n"
    "    $ caveau run -machine=nas -env=DB_PASSWORD=database/creds/shop#password -- ./server",
    summary="Run a daemon, and restart it when its secrets change",
    usage="[options] -- PROGRAM [ARGUMENT...]",
    arity=Arity(0, None),
    forwards_args=True,
    flags=_FLAGS,
)
