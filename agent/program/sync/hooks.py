"""Runs a project's ``compose`` and ``command`` after its files have changed."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path
from threading import Lock

from ...errors import format_error
from .delivery import announce
from .errors import ProjectError
from .project import FILE_NAME, Project
from .trust import require_trusted

_STOP_SECONDS = 5
# An update that failed or was interrupted leaves containers that are only created, and the retry must start them.
_ACTIVE_STATES = ("running", "restarting", "created")


def compose_files(directory: Path) -> list[Path]:
    """Return the files that Compose reads by default."""
    stems = "compose", "compose.override", "docker-compose", "docker-compose.override"
    return [path for stem in stems for suffix in ("yaml", "yml") if (path := directory / f"{stem}.{suffix}").exists()]


def require_trusted_commands(project: Project) -> None:
    """Check the Compose files, and the project's files that the commands name. Raises ProjectError or OSError."""
    directory = project.directory
    paths = {directory / word for word in (*project.compose[:1], *project.command)}
    paths = {path for path in paths if path.is_relative_to(directory)}
    paths -= {directory / file.path for file in project.files}
    if project.compose:  # An env file can name any other Compose file, in COMPOSE_FILE.
        names = [re.sub("^(--[a-z-]+=|-f=?)", "", word) for word in project.compose[1:]]
        paths.update(compose_files(directory), (directory / name for name in (".env", *names)))
    require_trusted(*filter(os.path.isfile, sorted(paths)))


class Hooks:
    """Several threads can run commands. The methods raise ProjectError."""

    def __init__(self) -> None:
        self._lock, self._is_stopped = Lock(), False
        self._processes: set[subprocess.Popen[bytes]] = set()

    def run(self, project: Project, names: Collection[str]) -> None:
        """Run the commands of a project that has just passed `require_trusted_commands`.

        ``names`` are the variables of the env files, which Compose would prefer to take from its environment.
        """
        if project.compose:
            if services := self.active_services(project, names):
                # Compose does not notice a changed file, and a bind mount would keep the replaced one.
                update = "up", "--detach", "--force-recreate", "--no-deps", "--", *services
                self._execute(project, (*project.compose, *update), names)
                announce(project.directory, f"Recreated {', '.join(services)}.")
            else:
                advice = 'Start them with "up -d", because "start" keeps the old variables.'
                announce(project.directory, f"No services are running, so none were recreated. {advice}")
        if project.command:
            self._execute(project, project.command, names)
            announce(project.directory, "The command has succeeded.")
        elif not project.compose:
            announce(project.directory, f"{FILE_NAME} has no command, so restart the service yourself.")

    def active_services(self, project: Project, names: Collection[str]) -> list[str]:
        def query(*arguments: str) -> str:
            return self._execute(project, (*project.compose, *arguments), names, subprocess.PIPE).strip()

        listing = query("ps", "--all", "--format", "json")
        try:  # Before version 2.21, Compose prints an array instead of lines.
            containers = json.loads(listing) if listing.startswith("[") else map(json.loads, listing.splitlines())
            active = {
                container["Service"]
                for container in containers
                if container["State"] in _ACTIVE_STATES
                and "com.docker.compose.oneoff=True" not in container.get("Labels", "")
            }
        except (ValueError, KeyError, TypeError):
            raise ProjectError("command", "compose needs Docker Compose 2 or newer. Use command instead.") from None
        # A container may belong to a service that has been removed from the Compose file.
        return sorted(active and active.intersection(query("--profile", "*", "config", "--services").split()))

    def stop(self) -> None:
        """Stop the commands, which stay due, and start no others."""
        with self._lock:
            self._is_stopped = True
        for process in list(self._processes):
            _stop(process)

    def _execute(
        self, project: Project, words: Sequence[str], names: Collection[str], stdout: int | None = None
    ) -> str:
        environment = {
            name: value for name, value in os.environ.items() if name not in names or name in ("PATH", "HOME")
        }
        with self._lock:
            if self._is_stopped:
                raise ProjectError("command", f"{words[0]} was interrupted.")
            try:
                process = subprocess.Popen(  # noqa: S603 - only this user can write the project file
                    words, cwd=project.directory, env=environment | {"PWD": str(project.directory)},
                    stdin=subprocess.DEVNULL, stdout=stdout, start_new_session=True,
                )  # fmt: skip
            except OSError as error:
                raise ProjectError("command", f"Cannot run {format_error(error)}.") from None
            self._processes.add(process)
        with process:
            try:
                output = process.communicate(timeout=project.timeout_seconds)[0]
            except subprocess.TimeoutExpired:
                _stop(process)
                raise ProjectError(
                    "command", f"{words[0]} exceeded the timeout of {project.timeout_seconds:g}s."
                ) from None
            finally:
                self._processes.discard(process)
        if self._is_stopped or process.returncode:  # A command may exit with 0 when it is told to stop.
            result = "was interrupted" if self._is_stopped else f"exited with status {process.returncode}"
            raise ProjectError("command", f'{words[0]} {result}. "caveau sync" runs it again, and shows its output.')
        return (output or b"").decode(errors="replace")


def _stop(process: subprocess.Popen[bytes]) -> None:
    for number in (signal.SIGTERM, signal.SIGKILL):
        with suppress(OSError, subprocess.TimeoutExpired):
            os.killpg(process.pid, number)
            process.wait(_STOP_SECONDS)
