"""The command line of ``caveau sync``."""

from __future__ import annotations

import os
import signal
import sys
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from ...agent.errors import format_error
from ...cli import terminal
from ...cli.command import Arity, Command
from ...cli.commands.kv_dotenv import RAW
from ...cli.errors import CommandError
from ...cli.flags import Flag
from ...cli.invocation import Invocation
from ...cli.machines.credentials import joined_machines
from ...common.durations import HOUR, SECOND
from ...common.host.systemd import notify_systemd
from .add import add
from .delivery import finish
from .errors import ProjectError
from .passes import Syncer
from .service import install, require_joined, uninstall
from .state import SERVICE_LOCK, Record, lock
from .status import NO_PROJECTS, status


def sync(run: Invocation) -> int:
    force = run.flags.get_bool("force")
    if run.flags.get_bool("watch"):
        if force or run.args:
            raise CommandError("-watch serves all projects, so it takes neither -force nor a directory.", 1)
        if not 0 < run.flags.get_int("interval") <= HOUR:
            raise CommandError("-interval must be positive, and at most 1h.", 1)
        return _watch(run.flags.get_int("interval") / SECOND)
    if force and not run.args:
        raise CommandError("-force needs the project's directory, for example: caveau sync -force .", 1)
    if not (records := _find_records(run.args) or Record.all()):
        raise CommandError(NO_PROJECTS, 1)
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    with closing(Syncer()) as syncer:
        if not syncer.run_pass(records, force=force):
            return 2
    return run.echo("The files are current.") if sys.stdout.isatty() else 0  # Cron mails any output.


def _watch(interval: float) -> int:
    if (held := lock(SERVICE_LOCK, wait=False)) is None:
        raise CommandError('"caveau sync -watch" is already running for this user.', 1)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    notify_systemd("READY=1")
    os.environ.pop("NOTIFY_SOCKET", None)  # Container runtimes would pass it on, and wait for a notification.
    with held, closing(Syncer(interval)) as syncer:
        while True:
            due = time.monotonic() + interval
            syncer.run_pass(Record.all())
            time.sleep(max(due - time.monotonic(), 0))


def remove(run: Invocation) -> int:
    with closing(Syncer()) as syncer:
        for record in _find_records(run.args or ["."]):
            with record.locked():
                state = record.load()
                if os.path.isdir(state.directory):
                    finish(state)
                record.delete(keeps_notes=bool(state.notes or state.update.paths))
            run.echo(f"Success! Caveau no longer manages {state.directory}. Its files stay as they are.")
            if copies := record.kept_copies():
                run.echo("These copies of overwritten files stay too. Delete those that you do not need:")
                run.echo("\n".join(f"  {copy}" for copy in copies))
            if state.failure == "restart":
                terminal.warn(f"Its containers do not have the last change yet. {state.message}")
            elif state.is_command_due:
                terminal.warn("Its command has not succeeded since the last change, so restart the service yourself.")
            if not syncer.source(state.machine).report(syncer.states()):
                terminal.warn("The server could not be told, and may still list the project.")
    return 0


def _find_records(directories: list[str]) -> list[Record]:
    records = []
    for name in directories:
        # A project may have been moved, with a link in its old place.
        candidates = (Record.of(Path(resolve(name))) for resolve in (os.path.abspath, os.path.realpath))
        if (record := next((each for each in candidates if each.path.exists()), None)) is None:
            advice = '"caveau sync status" lists them, and "caveau sync -help" the subcommands.'
            raise CommandError(f"{os.path.abspath(name)} is not one of this user's projects. {advice}", 1)
        records.append(record)
    return list(dict.fromkeys(records))


def _handler(work: Callable[[Invocation], int], *, only_reads: bool = False) -> Callable[[Invocation], int]:
    def handle(run: Invocation) -> int:
        if not (only_reads and joined_machines()):  # Root may look at the projects of the user whose HOME it has.
            require_joined()
        try:
            return work(run)
        except BrokenPipeError:
            raise
        except (OSError, ProjectError) as error:
            raise CommandError(format_error(error)) from None

    return handle


_PROMISE = (
    '"current" means that the files match the secrets, that any command has succeeded, and that the containers which\n'
    "had the earlier files are stopped or have the new ones. sync does not notice if you later start a container with\n"
    "another value, such as a variable from your shell. A current certificate is also valid, and not due for renewal."
)
_ANY = Arity(0, None)
_ADD = Command(
    "add", _handler(add),
    "Declares a file in the caveau.toml of the current directory, and keeps it current from now on. By default, the\n"
    "file is .env, with a variable for each field. If several secrets have a field, the last one wins. An existing\n"
    "file is taken over only if it has the same values. Without PATH, an existing caveau.toml is used as it is.\n\n"
    "    $ caveau sync add secret/nas/immich\n"
    "    $ caveau sync add -file=secrets/db_password -field=password -mode=0644 secret/nas/db\n"
    "    $ caveau sync add -file=config.yml -template=config.yml.tpl secret/nas/immich\n\n"
    "With -certificate, it writes a TLS certificate to tls.crt and its key to tls.key, and renews them. The machine\n"
    'needs the names from "caveau machine tune -certificates".\n\n'
    "    $ caveau sync add -certificate=nas.home.arpa -command='systemctl reload-or-restart nginx'",
    summary="Manage a file of the project in this directory", usage="[options] [PATH...]",
    arity=_ANY, http=False, mixes_flags=True,
    flags=(
        Flag("file", "string", "File to write. The default is .env, or tls.crt for a certificate."),
        Flag("certificate", "strings", "DNS names of a TLS certificate, separated by commas, instead of a secret."),
        Flag(
            "key-file", "string",
            "File for the certificate's key. The default is -file with the extension .key. If it is the same as -file, "
            "that file has both, as HAProxy expects.",
        ),
        Flag("command", "string", "Command to run after a change. It is split into arguments, and has no shell."),
        Flag("no-command", "bool", "Accept a certificate without a command, if the service reloads it."),
        Flag("field", "string", "Write exactly the value of this field, instead of an env file."),
        Flag("template", "string", "Render this template, in which {{ .NAME }} is a field, instead of an env file."),
        Flag("delimiters", "string", 'Other delimiters for the template, separated by a space, such as "[[ ]]".'),
        RAW,
        Flag("allow", "strings", "Variables to accept although they could control this host, separated by commas."),
        Flag("mode", "string", "Permissions, such as 0644. By default, a file keeps its own, and a new one gets 0600."),
        Flag("owner", "string", "Owner of the file, as USER, USER:GROUP or :GROUP."),
        Flag("force", "bool", "Replace files that differ from the secret, and save a copy of each."),
        Flag("machine", "string", "Machine to log in as, if this user has joined as several."),
    ),
)  # fmt: skip

SYNC = Command(
    "sync", _handler(sync),
    "Keeps the .env files and other secret files of this user's projects current, and runs each project's command\n"
    "after a change. The files are not encrypted, and stay in place, so your services start without Caveau.\n\n"
    "    $ caveau sync add secret/nas/immich    # once in each project's directory\n"
    "    $ caveau sync install                  # once on the host\n\n"
    "Without a subcommand, it makes one pass over all projects, or over those in the given directories, and exits\n"
    "with 2 if any is not current.\n\n" + _PROMISE,
    usage="[options] [DIRECTORY...]", arity=_ANY, http=False, mixes_flags=True,
    flags=(
        Flag("force", "bool", "Replace edited files, and accept older secrets and removed fields. Needs DIRECTORY."),
        Flag("watch", "bool", "Keep running, as the installed service does."),
        Flag("interval", "duration", "With -watch, how often to check. The default is 1m.", default=60 * SECOND),
    ),
    children=(
        _ADD,
        Command(
            "install", _handler(install),
            'Installs and starts a systemd service that runs "caveau sync -watch" as this user. Run it as the user\n'
            "that has joined. It calls sudo if necessary.",
            summary="Install the service that keeps the files current", http=False,
            flags=(Flag("print", "bool", "Print the unit instead of installing it."),),
        ),
        Command(
            "remove", _handler(remove),
            "Stops managing a project, by default the one in the current directory. Its files and its caveau.toml\n"
            "stay. The saved copies of earlier files are deleted.",
            summary="Stop managing a project, and keep its files", usage="[DIRECTORY...]", arity=_ANY, http=False,
        ),
        Command(
            "status", _handler(status, only_reads=True),
            "Shows the result of each project's last check, and exits with 2 if any is not current.\n\n" + _PROMISE,
            summary="Show which projects are current", http=False, formats=True,
        ),
        Command(
            "uninstall", uninstall, "Stops and removes this user's service. All files stay.",
            summary="Remove the service", usage="", http=False,
        ),
    ),
)  # fmt: skip
