"""``caveau exec``: reads secrets once, and replaces itself with a program that has them in its environment."""

from __future__ import annotations

import os
import signal
import sys
import time
from contextlib import suppress
from math import inf
from pathlib import Path
from typing import NoReturn

from ...agent.inheritance import check_environment
from ...cli import terminal
from ...cli.command import Arity, Command
from ...cli.errors import CommandError, require_unix
from ...cli.flags import Flag
from ...cli.invocation import Invocation
from ...cli.machines.credentials import default_machine, joined_machines
from ...common.durations import SECOND
from ..offline_copies import OfflineCopies
from ..session import MACHINE_TIMEOUT_SECONDS, MachineSession, Session
from .options import LOG_LEVEL, NO_OFFLINE_COPY, program_words, reject_connection_flags, start_logging
from .selection import SELECTION_FLAGS, Selection
from .startup import Events, Startup
from .variables import VariableBuilder
from .watcher import Watcher

_EXAMPLE = "caveau exec -secret=secret/nas/restic -- restic backup /data"
_NOT_EXECUTABLE, _NOT_FOUND = 126, 127  # the exit codes of a shell


def exec_program(run: Invocation) -> NoReturn:
    require_unix()  # On Windows, exec starts another process, and exits with 0.
    flags, words = run.flags, program_words(run.args, _EXAMPLE)
    machine = flags.get_string("machine") if flags.is_set("machine") or not joined_machines() else default_machine()
    selection = Selection(flags, is_machine=bool(machine))
    if (wait_seconds := flags.get_int("wait") / SECOND) <= 0:
        raise CommandError("-wait must be positive, or the offline copies would never be updated.", 1)
    start_logging(flags)
    session: Session
    if machine:
        reject_connection_flags(flags, 'To use your own token instead, add -machine="".')
        session = MachineSession(machine, time.monotonic, max(wait_seconds, MACHINE_TIMEOUT_SECONDS))
        copies = None if flags.get_bool("no-offline-copy") else OfflineCopies(session.credential)
    else:
        session, copies = Session(run.client, time.monotonic), None
    events = Events()
    events.follow(Watcher(session, selection.paths, inf, time.monotonic, keeps_copies=bool(copies)).read_once())
    try:
        secrets = Startup(selection.paths, copies).wait(events, wait_seconds, "If it is only slow, increase -wait.")
    except CommandError:
        if not (machine or flags.is_set("machine")):  # Root's timer, for example, cannot use another user's machine.
            terminal.warn('This user has not joined as a machine, so it needs a token. See "caveau machine join".')
        raise
    if isinstance(secrets, int):
        raise CommandError("", secrets)  # The error has been logged.
    builder = VariableBuilder(selection)
    variables = builder.build(secrets).variables
    builder.check_skipped()
    _replace_process(words, variables)


def _replace_process(words: tuple[str, ...], variables: dict[str, str]) -> NoReturn:
    sys.stderr.flush()
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, and the program would inherit that.
        signal.signal(number, signal.SIG_DFL)
    try:
        check_environment(variables)
        os.execvpe(words[0], words, _original_environment() | variables)  # noqa: S606
    except ValueError as error:
        raise CommandError(f"Cannot run {words[0]}: {error}", 1) from None
    except OSError as error:
        code = _NOT_FOUND if isinstance(error, FileNotFoundError) else _NOT_EXECUTABLE
        raise CommandError(f"Cannot run {words[0]}: {error.strerror}", code) from None


def _original_environment() -> dict[str, str]:
    """Undo the change of ``LC_CTYPE`` that Python makes in the C locale, as under cron (PEP 538)."""
    environment = dict(os.environ)
    with suppress(OSError):
        entries = os.fsdecode(Path("/proc/self/environ").read_bytes()).split("\0")
        environment.pop("LC_CTYPE", None)
        environment.update(entry.partition("=")[::2] for entry in entries if entry.startswith("LC_CTYPE="))
    return environment


EXEC = Command(
    "exec",
    exec_program,
    "Reads secrets once, and replaces itself with PROGRAM, which gets them as environment variables. Signals,\n"
    "pipes, the terminal and the exit status work as they do without Caveau. PROGRAM is never restarted.\n\n"
    "Each field of a secret becomes a variable of the same name, except for names such as PATH or LD_PRELOAD.\n\n"
    'After "caveau machine join", the command logs in as that machine. It then keeps an encrypted copy of the KV\n'
    "secrets, and uses that while the server is down or sealed. Otherwise, it uses your token.\n\n"
    f"    $ {_EXAMPLE}\n"
    "    $ caveau exec -env=PGPASSWORD=secret/nas/db#password -- pg_dump shop >shop.sql",
    summary="Run a job with secrets in its environment",
    usage="[options] -- PROGRAM [ARGUMENT...]",
    arity=Arity(0, None),
    forwards_args=True,
    flags=(
        Flag("machine", "string", 'The machine to log in as, if there are several. With "", use your own token.'),
        *SELECTION_FLAGS,
        Flag(
            "wait",
            "duration",
            "How long to wait for a slow server before using the offline copies. The default is 1m.",
            default=60 * SECOND,
        ),
        NO_OFFLINE_COPY,
        LOG_LEVEL,
    ),
)
