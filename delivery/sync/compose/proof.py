"""Establishes which containers the project's Compose command reproduces. It changes nothing."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from ..errors import Cause, ProjectError
from ..project import FILE_NAME
from ..rendering import values_of
from ..state import Proof, State, digest
from . import settings
from .client import Compose
from .model import Container, Model, reachable, real_paths, services_of


class Obstacle(NamedTuple):
    cause: Cause
    message: str


_STARTED_WITH_OLD_VALUE = Obstacle(
    "edit",
    "It was started with an old value after the last change, perhaps from a variable of your shell, which overrides "
    ".env. Unset that variable.",
)


class _Comparison(NamedTuple):
    """``has_only_old_values`` means that the service has the container's hash once its old values are put back."""

    actual: settings.Settings
    history: settings.History
    has_only_old_values: bool


class Survey(NamedTuple):
    """``wanted`` are the containers that ``up`` would cover, and ``obstacles`` says by ID why one must be left alone.

    ``matching`` has the IDs of those that have the configuration of the files as they are now. ``proven`` has
    those, running or not, in which recreating would change nothing but secrets.
    """

    containers: list[Container]
    model: Model
    wanted: list[Container]
    matching: set[str]
    proven: set[str]
    obstacles: dict[str, Obstacle]
    edited_resources: Collection[str] = ()  # the IDs of those with a network or volume that "up" would replace

    @classmethod
    def of_strays(cls, containers: list[Container], strays: list[Container], obstacle: Obstacle) -> Survey:
        """Describe the active containers from the project's directory that its command does not reach."""
        return cls(containers, Model({}), strays, set(), set(), dict.fromkeys(_ids(strays), obstacle))

    def services_by_obstacle(self, containers: Sequence[Container]) -> dict[Obstacle, list[str]]:
        obstacles = sorted({self.obstacles[each.id] for each in containers if each.id in self.obstacles})
        return {
            obstacle: services_of(each for each in containers if self.obstacles.get(each.id) == obstacle)
            for obstacle in obstacles
        }

    def explain(self, containers: Sequence[Container]) -> str:
        held = self.services_by_obstacle(containers)
        return "\n".join(f"{', '.join(services)}: {obstacle.message}" for obstacle, services in held.items())


def prove(
    compose: Compose, state: State, result: Survey, contents: Mapping[Path, bytes], *, has_old_files: bool
) -> Proof:
    """Return the proof that holds once the files have these ``contents``.

    ``has_old_files`` means that the values which are about to change are still the delivered ones.
    """
    model, holds = result.model, state.proof.basis == basis_of(compose, {})
    if not model.config and holds:
        return state.proof._replace(basis=basis_of(compose, contents))  # This may correct a value that Compose rejects.
    is_pending = state.update.is_unassigned(state.notes)
    services = {container.id: container.service for container in result.containers}
    services |= {name: name for name in model.services if model.waiters_of(name)}
    digests = {}
    for key, service in services.items():
        if key in result.matching:
            digests[key] = model.digests(service)
        elif key in state.proof.digests and (holds or is_pending or not has_old_files):
            digests[key] = state.proof.digests[key]
        elif has_old_files and model.config and not is_pending:
            digests[key] = model.digests(service)
    return Proof(basis_of(compose, contents), sorted(result.proven), digests)


def survey(compose: Compose, state: State) -> Survey:
    """Raises ProjectError if the containers cannot be listed."""
    try:
        containers = compose.containers()
        model = compose.model(services_of(containers)) if containers else Model({})
    except ProjectError as error:
        if not (strays := compose.started_here()):
            raise
        local = list(filter(compose.is_local, compose.on_host()))  # The stopped ones need notes too.
        return Survey.of_strays(local, strays, Obstacle("compose", str(error)))
    wanted = _wanted(compose, state, containers, model)
    if not wanted and (strays := [each for each in compose.started_here() if each.id not in _ids(containers)]):
        return Survey.of_strays(strays, strays, _other_options(compose, strays[0]))

    holds = state.proof.basis == basis_of(compose, {})

    def was_proven(container: Container) -> bool:
        is_half_done = container.state == "created" and container.service in state.update.starting
        if holds and (container.id in state.proof.proven or is_half_done):
            return True
        return any(container.matches(note) and note.target == model.target(container.service) for note in state.notes)

    own = [each for each in containers if compose.is_local(each) and model.service(each.service)]
    proven = {each.id for each in own if was_proven(each) and not model.has_newer_image(each)}
    doubtful = [container for container in own if container.id not in proven]
    kept, failures = _kept(compose, model, doubtful, wanted, containers)
    hashed = [each for each in own if compose.program and model.has_config_of(each, containers)]
    # A dry run would also recreate an updater's copy, a container of another version of Compose, and in 2.26 whatever
    # depends on a recreated service. None of that changes their configuration.
    edited_resources = {key for key, error in failures.items() if error.reason == "restart"}
    unchanged = {each.id for each in hashed if model.has_image_of(each) and model.has_resources_of(each)}
    proven |= kept | (unchanged - edited_resources)
    comparisons = _compare(compose, state, model, [each for each in own if each.id not in proven], containers)
    for container in own:
        if (comparison := comparisons.get(container.id)) and comparison.has_only_old_values:
            is_intact = model.has_image_of(container) and model.has_resources_of(container)
            if is_intact and container.id not in edited_resources and _predates_change(state, container):
                proven.add(container.id)

    obstacles = {}
    for container in wanted:
        obstacle = _obstacle(compose, state, model, container, containers)
        if not obstacle and container.id not in proven:
            obstacle = _difference(
                compose, state, model, container, failures.get(container.id), comparisons.get(container.id)
            )
        if obstacle:
            obstacles[container.id] = obstacle
    return Survey(containers, model, wanted, kept.union(_ids(hashed)), proven, obstacles, edited_resources)


def has_same_files(compose: Compose, container: Container) -> bool:
    """Return whether the project's command reads every file from which a container was created."""
    known = real_paths([*compose.inputs.files, *compose.inputs.env_files])
    return real_paths([*container.files, *container.env_files]) <= known


def _compare(
    compose: Compose, state: State, model: Model, containers: Sequence[Container], others: Sequence[Container]
) -> dict[str, _Comparison]:
    """Compare containers that have no proof from before the delivery, as after an undone edit or without a daemon."""
    try:
        configs = compose.configs_of(containers)
    except ProjectError:  # This user may have Compose, but not Docker's own client.
        return {}
    current: list[tuple[str, str]] = []
    for file in compose.project.files if configs else ():
        if isinstance(values := values_of(file, _read(compose.project.directory / file.path, {}) or b""), dict):
            current.extend(values.items())
    history, comparisons = settings.History(current, state.retired_values, state.added_names), {}
    for container, config in configs:
        service, actual = model.service(container.service), settings.of_container(config)
        restored = settings.with_old_values(service, actual, history)
        is_equal = model.with_service(container.service, restored).has_config_of(container, others)
        comparisons[container.id] = _Comparison(actual, history, is_equal and restored != service)
    return comparisons


def _predates_change(state: State, container: Container) -> bool:
    """The owner of a container that has got an old value since the last change may want that value."""
    notes = [note for note in state.notes if container.matches(note) and note.key not in state.started_since]
    return bool(notes) or state.update.is_unassigned(state.notes)


def _wanted(compose: Compose, state: State, containers: Sequence[Container], model: Model) -> list[Container]:
    def should_run(container: Container) -> bool:
        service = model.service(container.service)
        if not service:  # The owner's own command would ignore a service that has been removed from the file.
            return container.is_active and not has_same_files(compose, container)
        if container.is_active or (container.state == "created" and state.update.starts_created):
            return True
        # With such a policy, a new container that fails keeps restarting, so its owner must have stopped it.
        is_stopped = container.state == "exited" and service.get("restart") in ("always", "unless-stopped")
        return container.service in state.update.starting and (container.id in state.update.outdated or not is_stopped)

    services = reachable(services_of(filter(should_run, containers)), model.jobs_of)
    return [container for container in containers if container.service in services]


def _obstacle(
    compose: Compose, state: State, model: Model, container: Container, others: Sequence[Container]
) -> Obstacle | None:
    """Return a reason to leave a container alone that a dry run would not show."""
    if not compose.is_local(container):
        advice = (
            'If that is another project, give this one its own name with "name:" in its Compose file. '
            "Compose names volumes after the project, so it then starts with empty ones."
        )
        return Obstacle("elsewhere", f"It was started in {container.directory}. {advice}")
    unread = real_paths(filter(os.path.exists, container.env_files)) - real_paths(compose.inputs.env_files)
    if not model.service(container.service) or (unread and compose.program):
        return _other_options(compose, container)
    if container.state == "paused":
        return Obstacle("paused", f"It is paused. To resume it, run: docker unpause {container.name}")
    active = [other.is_active for other in others if other.service == container.service]
    is_scaled = len(active) != model.replicas(container.service) or any(active) != all(active)
    if is_scaled and container.service not in state.update.starting:
        counts = f"{sum(active)} of its {len(active)} containers run"
        return Obstacle("scale", f"{counts}, but the Compose file specifies {model.replicas(container.service)}.")
    return None


def _kept(
    compose: Compose, model: Model, doubtful: list[Container], wanted: list[Container], containers: list[Container]
) -> tuple[set[str], dict[str, ProjectError]]:
    """Return the IDs of the containers that a dry run keeps, and by ID the error of the narrowest dry run, if any."""
    # In Compose 2.26, a container's hash covers those of its dependencies that were selected along with it, so it
    # matches only in such a selection. Its labels tell which they were.
    dependencies = {container.service: container.dependencies for container in containers}
    kept, failures, errors = set[str](), dict[str, ProjectError](), dict[frozenset[str], ProjectError | None]()
    for container in doubtful:
        narrow = reachable([container.service], lambda name: dependencies.get(name, ()))
        for names in (services_of(wanted), narrow) if container in wanted else (narrow,):
            selection = frozenset(filter(model.service, names))
            if container.id not in kept and selection not in errors:
                errors[selection] = None
                try:
                    kept |= compose.kept_by_up(selection, filter(model.has_resources_of, doubtful))
                except ProjectError as error:  # 2.26 fails if it would recreate a container with a variable's secret.
                    errors[selection] = error
        if failure := errors.get(selection):
            failures[container.id] = failure
    return kept, failures


def _difference(
    compose: Compose, state: State, model: Model, container: Container,
    failure: ProjectError | None, comparison: _Comparison | None,
) -> Obstacle | None:  # fmt: skip
    """Explain why Compose would recreate a container, unless the owner has agreed to that."""
    if gone := [path for path in (*container.files, *container.env_files) if not os.path.exists(path)]:
        return Obstacle("options", f"It was started with {gone[0]}, which no longer exists.")
    if compose.program and not has_same_files(compose, container):
        return _other_options(compose, container)
    if container.config_hash in state.started_since:
        return _STARTED_WITH_OLD_VALUE
    if compose.project.apply_edits:
        return None
    if model.has_newer_image(container):
        return Obstacle("image", "A newer image has been pulled or built, and a new container would run it.")
    if failure and failure.reason == "restart":
        return Obstacle("resource", str(failure))
    if not model.has_resources_of(container):
        return Obstacle("resource", "One of its volumes or networks has another name in the project's files.")
    if comparison and comparison.has_only_old_values and not _predates_change(state, container):
        return _STARTED_WITH_OLD_VALUE
    message = (
        f"{_describe_edits(compose, model, container, comparison)} The files may have been edited since it was "
        f"started, or use a variable of your shell, which belongs in .env. {failure or ''}"
    )
    return Obstacle("edit", message.rstrip())


def _describe_edits(compose: Compose, model: Model, container: Container, comparison: _Comparison | None) -> str:
    if not model.has_image_of(container):
        return "It differs from the project's files in the image."
    if comparison:
        with suppress(ProjectError):
            image = settings.of_container(compose.image_config_of(container))
            if edits := settings.edits(model.service(container.service), comparison.actual, image, comparison.history):
                return f"It differs from the project's files in {settings.describe(edits)}."
            return "It differs from the project's files in a setting such as a port or a volume."
    return "Compose does not confirm that it matches the project's files."


def _other_options(compose: Compose, container: Container) -> Obstacle:
    command = json.dumps(compose.command_of(container))
    return Obstacle("options", f"It was started with other options. In {FILE_NAME}, set compose = {command}")


def files_read(compose: Compose) -> set[Path]:
    """Return the real paths of the Compose files and env files."""
    return set(map(Path, texts_read(compose, {})))


def basis_of(compose: Compose, contents: Mapping[Path, bytes]) -> str:
    """Return a digest of what a proof rests on. Cron may resume an update that a shell with other variables began."""
    project, texts = compose.project, texts_read(compose, contents)
    names = set(re.findall(r"\w\w+", b" ".join(texts.values()).decode(errors="replace"))) - {"PWD"}
    for path in real_paths(project.directory / file.path for file in project.files):
        if (text := _read(path, contents)) is not None:
            texts[str(path)] = text
    variables = {name: value for name, value in compose.environment.items() if name in names}
    return digest([project.compose, variables, {path: digest(text) for path, text in texts.items()}])


def texts_read(compose: Compose, contents: Mapping[Path, bytes]) -> dict[str, bytes]:
    """Return the Compose files and env files by real path, with ``contents`` in place of what is on the disk."""
    texts = dict[str, bytes]()

    def mentioned_in(path: str) -> list[str]:
        """Compose does not list the files of ``include``, ``extends`` and ``env_file``, so look for their names."""
        if (text := _read(Path(path), contents)) is None:
            return []
        texts[path] = text
        words = re.findall(r"[\w./-]+:?", text.decode(errors="replace"))  # A colon follows a mounted file.
        return [
            os.path.realpath(Path(path).parent / word) for word in words if word.endswith((".yaml", ".yml", ".env"))
        ]

    reachable(map(str, real_paths([*compose.inputs.files, *compose.inputs.env_files])), mentioned_in)
    return texts


def _read(path: Path, contents: Mapping[Path, bytes]) -> bytes | None:
    if path in contents:
        return contents[path]
    with suppress(OSError):
        if os.path.isfile(path):
            return path.read_bytes()
    return None


def _ids(containers: Sequence[Container]) -> list[str]:
    return [container.id for container in containers]
