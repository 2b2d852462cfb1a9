"""``caveau sync add``: declares a file in ``caveau.toml``, and registers the project."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
from contextlib import closing, suppress
from pathlib import Path

from ...cli import dotenv, terminal
from ...cli.errors import CommandError
from ...cli.flags import Flags
from ...cli.invocation import Invocation
from ...cli.machines.credentials import default_machine, load_credential
from ...common.host.files import write_private
from ..fields import unsafe_names
from ..reading import canonical_path
from .command_files import compose_files, require_trusted_commands
from .compose import copies
from .compose.client import Compose
from .compose.model import services_of
from .compose.proof import survey
from .delivery import deliver, finish
from .errors import Outage, ProjectError
from .passes import Syncer
from .plan import Change, plan
from .processes import Processes
from .project import FILE_NAME, Project, load_project, read_project_text
from .rendering import parse_env
from .state import Record, State, Update, is_service_running
from .target import Target

_FILE_FLAGS = ("file", "field", "template", "delimiters", "raw", "allow", "mode", "owner")
_SERVICE_VARIABLES = re.compile(r"PATH|HOME|USER|LOGNAME|SHELL|LANG|XDG_RUNTIME_DIR|DOCKER_(HOST|CONTEXT|CONFIG)")
_PROBE_TIMEOUT_SECONDS = 30


def add(run: Invocation) -> int:
    directory, flags = Path.cwd(), run.flags
    record, project_file = Record.of(directory), directory / FILE_NAME
    if not run.args and (not project_file.exists() or any(map(flags.is_set, _FILE_FLAGS))):
        raise CommandError("Name the secret, for example: caveau sync add secret/nas/immich", 1)
    previous = record.load().machine if record.path.exists() else ""
    machine = load_credential(flags.get_string("machine") or previous or default_machine()).name
    with closing(Syncer()) as syncer:
        with record.locked():
            state = finish(record.load()) if previous else State(str(directory), machine, {}, {}, {})
            try:
                text = _extended_text(directory, flags, run.args) if run.args else None
                project = load_project(directory, text)
                require_trusted_commands(project)
                if not previous and project.compose and (removed := record.load_removed()):
                    state = _with_earlier_notes(project, state, removed)
                secrets = {path: syncer.source(machine).read(path, state) for path in project.secrets}
                force_command = "" if flags.get_bool("force") else "this command with -force"
                changes = plan(project, state, syncer.source(machine), secrets, force_command)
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


def _extended_text(directory: Path, flags: Flags, paths: list[str]) -> str | None:
    """Return the project file with a table for the new file, or None if it already has that table."""
    table = _file_table(directory, flags, [canonical_path(path) for path in paths])
    if not (directory / FILE_NAME).exists():
        others = sorted(path.name for path in directory.glob("*.env"))
        if others and ".env" not in others and not flags.get_string("file"):  # No service may read a new .env.
            choices = " or ".join(shlex.quote(f"-file={name}") for name in others)
            raise ProjectError("config", f"There is no .env here. Add {choices}, or -file=.env to create it.")
        return _preamble([] if flags.get_bool("raw") else _find_compose(load_project(directory, table))) + table
    (new,) = load_project(directory, table).files
    for file in load_project(directory).files:
        if file.path == new.path:
            compared = ["secrets", "field", "template", *filter(flags.is_set, ("delimiters", "raw", "allow", "mode"))]
            compared += ["user", "group"] * flags.is_set("owner")
            if any(getattr(file, name) != getattr(new, name) for name in compared):
                advice = 'Name another file with -file, or edit it and run "caveau sync add" without arguments.'
                raise ProjectError("config", f"{FILE_NAME} already declares {file.path} differently. {advice}")
            return None
    return read_project_text(directory).rstrip("\n") + "\n" + table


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
    lines = (f"{key} = {json.dumps(value, ensure_ascii=False)}\n" for key, value in entries.items() if value)
    return "\n[[file]]\n" + "".join(lines)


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
    return '# After a change, caveau sync can run a command:\n# command = ["systemctl", "try-restart", "NAME"]\n'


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
    elif not project.command:
        print(f"To restart a service after a change, set command in {FILE_NAME}.")
