"""``caveau sync add``: declares a file in ``caveau.toml``, and registers the project."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
import tomllib
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from ...cli import dotenv, terminal
from ...cli.errors import CommandError
from ...cli.flags import Flags
from ...cli.invocation import Invocation
from ...cli.machines.credentials import default_machine, load_credential
from ...common.host.files import write_private
from ..fields import unsafe_names
from ..reading import canonical_path
from .certificates import fetch_and_plan
from .command_files import compose_files, require_trusted_commands
from .compose import copies
from .compose.client import Compose
from .compose.model import services_of
from .compose.proof import survey
from .delivery import deliver, finish
from .errors import Outage, ProjectError
from .passes import Syncer
from .plan import Change
from .processes import Processes
from .project import FILE_NAME, Project, load_project, read_project_text
from .rendering import format_names, parse_env, unmanaged_names
from .state import Record, State, Update, is_service_running
from .target import Target

_SECRET_FLAGS = ("field", "template", "delimiters", "raw", "allow")
_FILE_FLAGS = ("file", "mode", "owner", *_SECRET_FLAGS)
_QUOTED = re.compile(r"""\\.|'[^']*'|"(?:\\.|[^"\\])*\"""", re.DOTALL)
_SHELL_SYNTAX = frozenset("&|;<>$`\n")
_COMMAND_HINT = '# After a change, caveau sync can run a command:\n# command = ["systemctl", "try-restart", "NAME"]\n'
_SERVICE_VARIABLES = re.compile(r"PATH|HOME|USER|LOGNAME|SHELL|LANG|XDG_RUNTIME_DIR|DOCKER_(HOST|CONTEXT|CONFIG)")
_PROBE_TIMEOUT_SECONDS = 30


def add(run: Invocation) -> int:
    directory, flags = Path.cwd(), run.flags
    record, project_file = Record.of(directory), directory / FILE_NAME
    if flags.is_set("certificate"):
        if run.args or any(map(flags.is_set, _SECRET_FLAGS)):
            raise CommandError("Add the certificate and each secret with separate commands.", 1)
    elif flags.is_set("key-file"):
        raise CommandError("-key-file needs -certificate.", 1)
    elif not run.args and (not project_file.exists() or any(map(flags.is_set, _FILE_FLAGS))):
        raise CommandError("Name the secret, for example: caveau sync add secret/nas/immich", 1)
    previous = record.load().machine if record.path.exists() else ""
    machine = load_credential(flags.get_string("machine") or previous or default_machine()).name
    with closing(Syncer()) as syncer:
        with record.locked():
            state = finish(record.load()) if previous else State(str(directory), machine, {}, {}, {})
            try:
                text = _changed_text(directory, flags, run.args)
                project = load_project(directory, text)
                require_trusted_commands(project)
                if not previous and project.compose and (removed := record.load_removed()):
                    state = _with_earlier_notes(project, state, removed)
                force_command = "" if flags.get_bool("force") else "this command with -force"
                secrets, changes = fetch_and_plan(project, state, syncer.source(machine), force_command)
                for change in changes:
                    _require_replaceable(directory, change)
            except (ProjectError, Outage) as error:
                raise CommandError(f"Nothing was changed. {error}") from None
            if text is not None:
                mode = project_file.stat().st_mode & 0o777 if project_file.exists() else 0o644
                write_private(project_file.resolve(), text.encode(), mode)
            deliver(project, state._replace(machine=machine), secrets, changes, syncer.processes)
            record.removed_path.unlink(missing_ok=True)
        _warn_about_copies(project, changes)
        if previous not in ("", machine):
            syncer.source(previous).report(syncer.states())
        if not syncer.run_pass([record]):
            raise CommandError(
                "The project was added and its files are in place, but it is not current yet. Correct the problem "
                "above, and then run: caveau sync"
            )
        names = ", ".join(file.path for file in project.files)
        run.echo(f"Success! Caveau manages {names}. {FILE_NAME} has no secrets, so you can commit it.")
        for change in changes:
            if unmanaged := format_names(unmanaged_names(change.file, change.new.data), limit=None):
                run.echo(f"In {change.file.path}, these variables stay unmanaged because of a reference: {unmanaged}")
        _describe_updates(project, record.load())
    if not is_service_running():
        run.echo("To keep the files current, run this once on this host: caveau sync install")
    return 0


def _with_earlier_notes(project: Project, state: State, removed: State) -> State:
    """Removing and adding a project gives no container the new value, so continue the update that it interrupted.

    Notes on containers from other directories are dropped. This is how an owner says that those are unrelated.
    """
    compose, notes = _as_service(project), removed.notes
    with suppress(ProjectError):
        foreign = [container for container in compose.on_host() if not compose.is_local(container)]
        notes = [note for note in notes if not any(container.matches(note) for container in foreign)]
    return state._replace(
        notes=notes,
        is_command_due=removed.is_command_due,
        update=Update(removed.update.paths, removed.update.variables),
        retired=removed.retired,
        added_names=removed.added_names,
        start_times=removed.start_times,
        started_since=removed.started_since,
    )


def _warn_about_copies(project: Project, changes: list[Change]) -> None:
    if project.compose:
        values = {pair for change in changes for pair in copies.secrets_in(change.file, change.new.data)}
        delivered = {name for change in changes for name in change.delivered.names}
        with suppress(ProjectError):  # `_describe_updates` says that Compose does not work.
            for warning in copies.describe_current(_as_service(project), values, delivered):
                terminal.warn(warning)


def _changed_text(directory: Path, flags: Flags, paths: list[str]) -> str | None:
    """Return the project file with the new table and command, or None if it already has them."""
    table, exists = "", (directory / FILE_NAME).exists()
    if flags.is_set("certificate"):
        table = _certificate_table(flags)
    elif paths:
        table = _file_table(directory, flags, [canonical_path(path) for path in paths])
    addition = load_project(directory, f"command = []\n{table}") if table else None
    old = read_project_text(directory) if exists else ""
    if addition and not exists:
        others = sorted(path.name for path in directory.glob("*.env"))
        # No service may read a new .env.
        if paths and others and ".env" not in others and not flags.get_string("file"):
            choices = " or ".join(shlex.quote(f"-file={name}") for name in others)
            raise ProjectError("config", f"There is no .env here. Add {choices}, or -file=.env to create it.")
        text = _preamble([] if flags.get_bool("raw") else _find_compose(addition)) + table
    elif addition and not _is_declared(load_project(directory), addition, flags):
        text = old.rstrip("\n") + "\n" + table
    else:
        text = old
    text = _with_command(text, flags)
    return None if text == old else text


def _is_declared(project: Project, addition: Project, flags: Flags) -> bool:
    """Raises ProjectError if the project has one of the files with other settings."""
    compared = ["secrets", "field", "template", *filter(flags.is_set, ("delimiters", "raw", "allow", "mode"))]
    compared += ["user", "group"] * flags.is_set("owner")
    declared = {file.path: file for file in project.files}
    for new in addition.files:
        if new.path in declared and any(getattr(declared[new.path], name) != getattr(new, name) for name in compared):
            advice = 'Name another file with -file, or edit it and run "caveau sync add" without arguments.'
            raise ProjectError("config", f"{FILE_NAME} already declares {new.path} differently. {advice}")
    return all(new.path in declared for new in addition.files)


def _with_command(text: str, flags: Flags) -> str:
    command = _parse_command(flags)
    try:
        settings = tomllib.loads(text)
    except tomllib.TOMLDecodeError:
        return text  # Loading the project explains it.
    if command is None:
        if flags.is_set("certificate") and not ("command" in settings or settings.get("compose")):
            raise ProjectError(
                "config",
                "A service keeps its old certificate until it is reloaded, so add a command such as "
                "-command='systemctl reload-or-restart nginx'. If it reloads the files automatically, add -no-command.",
            )
        return text
    if "command" not in settings:
        return _format_entry("command", command) + text.replace(_COMMAND_HINT, "")
    if settings["command"] != command:
        raise ProjectError(
            "config", f"{FILE_NAME} already has another command. Edit it there, or use another directory."
        )
    return text


def _parse_command(flags: Flags) -> list[str] | None:
    if not flags.is_set("command"):
        return [] if flags.get_bool("no-command") else None
    try:
        words = shlex.split(flags.get_string("command"))
    except ValueError:
        raise CommandError("-command has an unclosed quote or a final backslash.", 1) from None
    if not words or flags.get_bool("no-command"):
        raise CommandError("Specify either a command with -command, or -no-command.", 1)
    if not _SHELL_SYNTAX.isdisjoint(_QUOTED.sub("", flags.get_string("command").strip())):
        raise CommandError("-command runs without a shell. To use one, write: -command=\"sh -c 'FIRST && SECOND'\"", 1)
    return words


def _certificate_table(flags: Flags) -> str:
    path = flags.get_string("file") or "tls.crt"
    if path.endswith(".key") and not flags.get_string("key-file"):
        raise CommandError("-file is for the certificate. Name the key's file with -key-file.", 1)
    entries = {
        "names": [name.strip() for names in flags.get_strings("certificate") for name in names.split(",")],
        "path": path,
        "key_path": flags.get_string("key-file") or f"{os.path.splitext(path)[0]}.key",
        **{name: flags.get_string(name) for name in ("mode", "owner")},
    }
    return _format_table("certificate", entries)


def _format_table(name: str, entries: dict[str, Any]) -> str:
    return f"\n[[{name}]]\n" + "".join(_format_entry(key, value) for key, value in entries.items() if value)


def _format_entry(key: str, value: object) -> str:
    return f"{key} = {json.dumps(value, ensure_ascii=False)}\n"


def _file_table(directory: Path, flags: Flags, secrets: list[str]) -> str:
    is_env = not (flags.get_string("field") or flags.get_string("template"))
    if not (path := flags.get_string("file") or (".env" if is_env else "")):
        raise CommandError("-field and -template need -file, which names the file to write.", 1)
    allowed = {name for names in flags.get_strings("allow") for name in names.split(",")}
    old, mode = Target(directory, path).read(), flags.get_string("mode")
    if old and old.data.startswith(b"# Written by caveau run"):
        advice = "Disable and stop its unit first, and delete the file if it remains."
        raise ProjectError("edited", f'"caveau run" has written {path}, and deletes it when it exits. {advice}')
    if old and is_env:
        with suppress(dotenv.DotenvError):  # The plan explains it.
            allowed.update(unsafe_names(parse_env(old.data, raw=flags.get_bool("raw"))))
    elif old:  # A container must also be able to read the file on a host where it is written anew.
        mode = mode or f"{old.mode:04o}"
    entries = {
        "path": path,
        "secret": secrets if secrets[1:] else secrets[0],
        **{name: flags.get_string(name) for name in ("field", "template", "owner")},
        "delimiters": flags.get_string("delimiters").split(),
        "mode": mode,
        "raw": flags.get_bool("raw"),
        "allow": sorted(allowed),
    }
    return _format_table("file", entries)


def _require_replaceable(directory: Path, change: Change) -> None:
    """Rehearse the first rotation of a file that is taken over. Raises ProjectError."""
    if change.old:
        target = Target(directory, change.file.path)
        try:
            target.stage(change.new._replace(data=b""), {})
        except ProjectError as error:
            advice = "Make this user the owner of the file and its directory with chown, or add the project as root."
            raise ProjectError("write", f"{error} {advice}") from None
        finally:
            target.discard()


def _as_service(project: Project) -> Compose:
    """Return a client without the variables of this shell, which the service and cron lack."""
    environment = {name: value for name, value in os.environ.items() if _SERVICE_VARIABLES.fullmatch(name)}
    return Compose(project, Processes(), environment)


def _find_compose(project: Project) -> list[str]:
    """Return the command with which the project was started, or would be. It is empty if Compose is not in use."""
    if not any(project.directory.glob("*.y*ml")):
        return []
    for words in (["docker", "compose"], ["docker-compose"]):
        with suppress(OSError, subprocess.SubprocessError):
            version = subprocess.check_output(  # noqa: S603
                [*words, "version"], stderr=subprocess.DEVNULL, timeout=_PROBE_TIMEOUT_SECONDS
            )
            if b"Docker Compose" in version:  # not version 1 or podman-compose
                compose = _as_service(project._replace(compose=tuple(words)))
                # Docker lists the newest first. Older containers may still have the labels of an earlier command.
                containers = [each for each in compose.started_here() if each.directory == project.directory]
                own = {project.directory / file.path for file in project.files}
                containers.sort(key=lambda each: own.isdisjoint(each.env_files or [project.directory / ".env"]))
                if containers:
                    return compose.command_of(containers[0])
                return words if compose_files(project.directory) else []
    return []


def _preamble(compose: list[str]) -> str:
    if compose:
        words = json.dumps(compose, ensure_ascii=False)
        return f"# After a change, caveau sync recreates the running services that use it.\ncompose = {words}\n"
    return _COMMAND_HINT


def _describe_updates(project: Project, state: State) -> None:
    """Show now whether the command reproduces the containers, and not at the first rotation."""
    if project.compose:
        try:
            result = survey(_as_service(project), state)
        except ProjectError as error:
            terminal.warn(f"A change cannot reach the containers until Compose works here. {error}")
            return
        if causes := result.explain(result.wanted):
            terminal.warn(f"Until you correct this, a change of these services will wait for you:\n{causes}")
        else:
            services = ", ".join(services_of(result.wanted)) or "none"
            print(f'A change runs "{shlex.join(project.compose)} up -d" for the running services, now: {services}.')
    elif not (project.command or project.reloads_automatically):
        print(f"To restart a service after a change, set command in {FILE_NAME}.")
