"""The messages of the status ``restart``. Each names the services, the cause, and a command that ends it."""

from __future__ import annotations

import shlex
from collections.abc import Sequence

from ..errors import Cause, Diagnosis, ProjectError
from ..project import FILE_NAME
from .client import Compose
from .model import Container, services_of
from .proof import Survey, has_same_files

_RECREATE = "up", "-d", "--force-recreate", "--no-deps"


def held(compose: Compose, result: Survey, group: Sequence[Container], guests: Sequence[Container]) -> ProjectError:
    """``group`` is what must be recreated together, and ``guests`` are other projects' containers in its network."""
    own = list(filter(compose.is_local, group))
    lines = [f"The files are written, but these services still have an old value: {', '.join(services_of(own))}."]
    if causes := result.explain(group):
        lines += ["Caveau has recreated none of them, because that could change more than the secret.", causes]
    if guests:
        names = ", ".join(sorted(guest.name for guest in guests))
        lines.append(f"Recreating them takes the network from these containers of other projects: {names}.")
    if any(container.id in result.edited_resources for container in own):  # Its other users would lose it.
        own += [each for each in result.wanted if each.id in result.edited_resources and each not in own]
    command = _recreating_command(compose, result, own)
    place = shlex.quote(str(compose.project.directory))
    lines.append(f"To recreate them, run this in {place}, with your usual variables: {shlex.join(command)}")
    for guest in guests:
        lines.append(f"Then run: {_foreign_command(guest)}" if guest.service else f"Then recreate {guest.name}.")
    if guests and not compose.project.command:
        lines.append(f"To automate this, set a command in {FILE_NAME} that recreates the other projects.")
    diagnosis = Diagnosis("guest", services_of(own))
    for obstacle, services in list(result.services_by_obstacle(group).items())[:1]:
        diagnosis = Diagnosis(obstacle.cause, services)
    if not guests and command == ["docker", "compose", *_RECREATE, *services_of(own)]:
        diagnosis = diagnosis._replace(recreate=services_of(own))
    return ProjectError("restart", "\n".join(lines), diagnosis)


def out_of_reach(compose: Compose, containers: Sequence[Container]) -> ProjectError:
    """Describe containers that the project's command does not cover."""
    lines = ["The files are written, but these containers still have an old value."]
    by_cause: dict[Cause, list[Container]] = {}
    for container in containers:
        cause: Cause
        if compose.is_local(container) and container.id in {each.id for each in compose.containers()}:
            cause = "removed"
            remedy = f"Its service is no longer in the project's files. Run: docker stop {container.name}"
        elif compose.is_local(container):
            cause = "options"
            remedy = f"It belongs to the Compose project {container.project}. Run: {_foreign_command(container)}"
        else:
            cause = "elsewhere"
            remedy = (
                f"It was started in {container.directory}, so Caveau leaves it alone. Redeploy the stack "
                f"{container.project} with the new value in its manager, or run there: {_foreign_command(container)}"
            )
        lines.append(f"{container.service} ({container.name}): {remedy}")
        by_cause.setdefault(cause, []).append(container)
    if not all(map(compose.is_local, containers)):
        lines.append(
            'If that is an unrelated project, run "caveau sync remove" and "caveau sync add" here, so that Caveau '
            "forgets those containers."
        )
    cause = min(by_cause)
    return ProjectError("restart", "\n".join(lines), Diagnosis(cause, services_of(by_cause[cause])))


def _recreating_command(compose: Compose, result: Survey, group: Sequence[Container]) -> list[str]:
    words = list(compose.project.compose)
    strangers = [each for each in group if not (result.model.config and has_same_files(compose, each))]
    if strangers and compose.program:
        words = compose.command_of(strangers[0])
    words += _RECREATE
    for service in services_of(group):
        count = sum(each.is_active for each in group if each.service == service)
        if count and count != result.model.replicas(service):
            words += ["--scale", f"{service}={count}"]
    return [*words, *services_of(group)]


def _foreign_command(container: Container) -> str:
    words = ["docker", "compose", "-p", container.project, "--project-directory", str(container.directory)]
    for flag, paths in (("--env-file", container.env_files), ("-f", container.files)):
        words += [word for path in paths for word in (flag, str(path))]
    return shlex.join([*words, *_RECREATE, container.service])
