"""Calls Docker Compose for one project, and parses its output."""

from __future__ import annotations

import json
import os
import re
import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from ..command_files import compose_inputs
from ..errors import ProjectError
from ..processes import Processes
from ..project import FILE_NAME, Project
from .model import Container, Model, real_paths

# With "--format json", Docker would also compute the size of each container.
_COLUMNS = ("ID", "Names", "State", "Image", "Mounts", "Networks", "Labels")
_ROW_FORMAT = "{" + ",".join(f'"{name}":{{{{json .{name}}}}}' for name in _COLUMNS) + " }"
_PLAIN_OUTPUT = {"COMPOSE_ANSI": "never", "COMPOSE_PROGRESS": "plain"}
_EVENT = re.compile(r"\bContainer (\S+) +(\w+)")
_REMOVAL = re.compile(r"\b(Network|Volume) (\S+) +Remov")
_KEEPING_EVENTS = {"Running", "Created"}  # Compose 2.26 says the second of a stopped container that it would keep.


class Compose:
    """The project must have passed `require_trusted_commands`. The methods raise ProjectError."""

    def __init__(self, project: Project, processes: Processes, environment: Mapping[str, str]) -> None:
        self.project, self.environment, self._processes = project, environment, processes
        self.inputs = compose_inputs(project.directory, project.compose, environment)
        names = [os.path.basename(word) for word in project.compose]
        end = next((index + 1 for index, name in enumerate(names) if name in ("compose", "docker-compose")), 0)
        self.program = project.compose[:end]  # It is empty for a wrapper script, whose options are unknown.
        self.docker = self.program[:-1] + (() if self.program[-1:] == ("compose",) else ("docker",))

    def containers(self) -> list[Container]:
        """Return the containers that have the project's name, which another directory may have too."""
        try:
            return self._list(self.project.compose, "json")
        except ProjectError:
            if not self.program:
                raise
        # An older Compose lacks --no-trunc and shows no labels, so Docker's own client has to describe its containers.
        ids = self._query(*self.project.compose, "ps", "--all", "--quiet")[0].split()
        return [each for each in self._list(self.docker, _ROW_FORMAT) if each.id in ids] if ids else []

    def on_host(self) -> list[Container]:
        """Return all containers of the host. For a wrapper script, only the project's own are known."""
        return self._list(self.docker, _ROW_FORMAT) if self.program else self.containers()

    def started_here(self) -> list[Container]:
        """Return the active containers from this directory under any name, if Docker's own client can list them."""
        return list(filter(self.is_local, self._active_on_host()))

    def outside_guests(self, hosts: Iterable[Container], own: Iterable[Container]) -> list[Container]:
        """Return the other containers in the network namespaces of the ``hosts``, if Docker can list them."""
        modes = {f"container:{name}" for host in hosts for name in (host.id, host.name)}
        own_ids = {container.id for container in own}
        candidates = [each for each in self._active_on_host() if not any(each.networks) and each.id not in own_ids]
        return [each for each, mode in self._inspect(candidates, ".HostConfig.NetworkMode") if mode in modes]

    def settings_of(self, containers: Sequence[Container]) -> list[tuple[Container, list[str]]]:
        """Return each container's variables as NAME=VALUE, its arguments and its own labels, which contain secrets."""
        settings = []
        for container, config in self.configs_of(containers):
            labels = [text for name, text in (config.get("Labels") or {}).items() if not name.startswith("com.docker.")]
            words = (word for key in ("Env", "Entrypoint", "Cmd") for word in config.get(key) or ())
            settings.append((container, [*words, *labels]))
        return settings

    def configs_of(self, containers: Sequence[Container]) -> list[tuple[Container, dict[str, Any]]]:
        """Return Docker's ``Config`` of each container, which contains secrets."""
        return self._inspect(containers, ".Config") if self.program else []

    def image_config_of(self, container: Container) -> dict[str, Any]:
        output = self._query(*self.docker, "image", "inspect", "--format={{json .Config}}", "--", container.image)[0]
        try:
            return json.loads(output) or {}
        except ValueError:
            raise _not_understood() from None

    def start_times_of(self, containers: Sequence[Container]) -> dict[str, str]:
        times = self._inspect(containers, ".State.StartedAt") if self.program else []
        return {container.id: time for container, time in times}

    def is_local(self, container: Container) -> bool:
        return container.directory in real_paths([self.project.directory, self.inputs.directory])

    def model(self, services: Collection[str]) -> Model:
        command = *self.project.compose, "--profile", "*", "config"
        try:
            output = self._query(*command, "--format", "json")[0]
        except ProjectError:  # A profile that is not in use may lack its env file.
            known = set(self._query(*command, "--services")[0].split()).intersection(services)
            output = self._query(*self.project.compose, "config", "--format", "json", "--", *sorted(known))[0]
        return _parse_model(output)

    def model_as_written(self) -> Model:
        """Return the configuration without the values of variables and env files."""
        options = "--profile", "*", "config", "--no-interpolate", "--format", "json"
        return _parse_model(self._query(*self.project.compose, *options)[0])

    def kept_by_up(self, services: Collection[str], containers: Iterable[Container]) -> set[str]:
        """Return the IDs of the containers that ``up`` for these services would leave as they are."""
        options = "--dry-run", "up", "--no-start", "--no-deps", "--no-build", "--pull", "never"
        output = "\n".join(self._query(*self.project.compose, *options, "--", *sorted(services)))
        if removal := _REMOVAL.search(output):
            raise ProjectError(
                "restart", f"The {removal[1].lower()} {removal[2]} has been edited since it was created."
            )
        events, kept = _EVENT.findall(output), set()
        for container in containers:
            own = {event for name, event in events if name == container.name}
            # Compose is silent about a container that it keeps only if that is not running.
            is_silent = container.state != "running" and container.name not in re.findall(r"[\w.-]+", output)
            if container.service in services and (is_silent or (own and own <= _KEEPING_EVENTS)):
                kept.add(container.id)
        return kept

    def up(self, options: Sequence[str], services: Iterable[str], lock: int) -> None:
        """Compose inherits the project's ``lock``, so that if ``sync`` is killed, the next pass waits for it."""
        words = *self.project.compose, "up", *options, "--no-deps", "--", *services
        inherited = [lock] if self.program else []  # A wrapper could pass it on to a daemon.
        self._processes.run(self.project, words, self.environment, descriptors=inherited)

    def command_of(self, container: Container) -> list[str]:
        """Return the command that has created a container, without the options that are defaults."""
        directory, words = self.project.directory, list(self.program or self.project.compose)

        def add(flag: str, paths: Iterable[Path]) -> None:
            for path in paths:
                words.extend([flag, str(path.relative_to(directory) if path.is_relative_to(directory) else path)])

        if real_paths(container.env_files) != real_paths([directory / ".env"]):
            add("--env-file", container.env_files)
        files = list(filter(os.path.exists, container.files))  # A container keeps its labels when a file is renamed.
        if real_paths(files) != real_paths(compose_inputs(directory, words, self.environment).files):
            add("-f", files)
        if compose_inputs(directory, words, self.environment).directory.resolve() != container.directory:
            add("--project-directory", [container.directory])
        name = container.project
        with suppress(ProjectError):
            plain = Compose(self.project._replace(compose=tuple(words)), self._processes, self.environment)
            if plain.model([container.service]).config.get("name") == name:
                return words
        return [*words, "-p", name]

    def _active_on_host(self) -> list[Container]:
        with suppress(ProjectError):
            if self.program:
                return [container for container in self.on_host() if container.is_active]
        return []

    def _inspect(self, containers: Sequence[Container], field: str) -> list[tuple[Container, Any]]:
        if not containers:
            return []
        command = *self.docker, "inspect", "--format={{json " + field + "}}"
        try:
            output = self._query(*command, *(container.id for container in containers))[0]
        except ProjectError:
            ids = {container.id for container in self.on_host()}
            if (present := [container for container in containers if container.id in ids]) == list(containers):
                raise
            return self._inspect(present, field)  # One has been removed since it was listed.
        try:
            return list(zip(containers, map(json.loads, output.strip().split("\n")), strict=True))
        except ValueError:
            raise _not_understood() from None

    def _list(self, program: Sequence[str], row_format: str) -> list[Container]:
        output = self._query(*program, "ps", "--all", "--no-trunc", "--format", row_format)[0]
        try:
            containers = [Container.parse(json.loads(line)) for line in output.split("\n") if line]
        except (ValueError, KeyError, TypeError, AttributeError):
            raise _not_understood() from None
        return [container for container in containers if container.labels.get("oneoff") != "True"]

    def _query(self, *words: str) -> list[str]:
        try:
            return self._processes.run(self.project, words, {**self.environment, **_PLAIN_OUTPUT}, is_query=True)
        except ProjectError as error:  # Compose's own message may quote a value.
            raise ProjectError("command", f"{error} To see why, run this in the project: {shlex.join(words)}") from None


def _parse_model(output: str) -> Model:
    with suppress(ValueError):
        if isinstance(config := json.loads(output), dict):
            return Model(config)
    raise _not_understood()


def _not_understood() -> ProjectError:
    return ProjectError(
        "command",
        "Caveau does not understand the output of Compose, so it has recreated nothing. Install Docker Compose 2.20 or "
        f"newer, or replace compose in {FILE_NAME} with a command that restarts the services.",
    )
