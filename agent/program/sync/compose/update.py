"""Does what the owner's ``up -d`` would do after a delivery, or says why the owner has to."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection

from ..errors import ProjectError
from ..project import FILE_NAME
from ..state import Proof, State, Update
from .client import Compose
from .model import Container, services_of
from .proof import Survey, has_same_files, survey

WATCH_SECONDS = 5  # "up -d" succeeds even if a service rejects its new value and exits.
_PASSIVE_PULL_POLICIES = (None, "missing", "if_not_present", "never")


def update_containers(compose: Compose, state: State, save: Callable[[Update], None], lock: int) -> str:
    """Return a line for the log. Raises ProjectError unless the containers have the delivered values.

    ``save`` must make the progress durable.
    """
    result = survey(compose, state)
    save(update := _assign_changes(compose, state, result))
    if result.obstacles:
        if waiting := _waiting_for_owner(compose, state.proof, update, result):
            services = services_of([*waiting, *result.model.network_guests(result.wanted, waiting)])
            raise ProjectError(
                "restart",
                "The files are written, but the containers were left alone, because recreating them could change more "
                f'than the secret.\n{result.explanation}\nRun "up -d" as you usually do. If this message stays, add: '
                f"--force-recreate {' '.join(services)}",
            )
        return "The containers have the change."
    if not result.wanted:
        advice = 'Start them with "up -d", because "start" keeps the old variables.'
        return f"No services are running, so none were recreated. {advice}"
    affected = [each for each in result.containers if _is_affected(each, state.proof, update, result)]
    if update.starting or affected:
        _require_no_outside_guests(compose, affected, result)
        return _bring_up(compose, update, result, save, lock)
    return "No container needs to be recreated."


def _assign_changes(compose: Compose, state: State, result: Survey) -> Update:
    """Translate the changed files into the containers that predate them, so that a retry can tell those apart."""
    update, model = state.update, result.model
    if not update.paths:
        return update
    paths = [compose.project.directory / path for path in update.paths]
    forced = [
        container.id
        for container in result.containers
        if container.id in update.forced
        or model.mounts_any(container, paths, update.variables)
        or state.proof.digests.get(container.id, [])[1:] not in ([], model.digests(container.service)[1:])
    ]
    created = services_of(container for container in result.wanted if container.state == "created")
    starting = created if update.starts_created else sorted({*update.starting} & {*services_of(result.wanted)})
    return Update(outdated=[container.id for container in result.containers], forced=forced, starting=starting)


def _is_affected(container: Container, proof: Proof, update: Update, result: Survey) -> bool:
    if container.id in update.forced:
        return True
    is_same = container.id in result.matching or proof.digests.get(container.id) == result.model.digests(
        container.service
    )
    return container.id in update.outdated and not is_same


def _waiting_for_owner(compose: Compose, proof: Proof, update: Update, result: Survey) -> list[Container]:
    # A container that we cannot reproduce may use the change in a way that we cannot see. We accept that it does not
    # once the owner's own command has replaced others and kept this one, provided that we read the same files.
    has_owner_acted = any(container.id not in update.outdated for container in result.wanted)
    unclear = set(update.outdated).intersection(result.obstacles)
    return [
        container
        for container in result.wanted
        if _is_affected(container, proof, update, result)
        or (container.id in unclear and not (has_owner_acted and has_same_files(compose, container)))
        or (container.service in update.starting and container.state != "running")
    ]


def _require_no_outside_guests(compose: Compose, affected: Collection[Container], result: Survey) -> None:
    """Replacing a VPN container would cut off other projects, whose containers are not ours to recreate."""
    if compose.project.command:  # It runs next, and is where an owner recreates them.
        return
    hosts = [container for container in affected if container.is_active]
    if guests := compose.outside_guests(hosts, result.containers):
        raise ProjectError(
            "restart",
            "The files are written, but the containers were left alone, because these containers of other projects "
            f'would lose their network: {", ".join(guests)}.\nRun "up -d --force-recreate" here, and then there. To '
            f"automate this, set a command in {FILE_NAME} that recreates the other projects.",
        )


def _bring_up(compose: Compose, update: Update, result: Survey, save: Callable[[Update], None], lock: int) -> str:
    services, model = services_of(result.wanted), result.model
    jobs = {job for service in services for job in model.jobs_of(service)}
    # A service that was failing before, and that this update does not replace, is not its failure.
    excused = {each.id for each in result.wanted if each.state == "restarting" and each.service not in update.starting}
    pulls = any(model.service(service).get("pull_policy") not in _PASSIVE_PULL_POLICIES for service in services)
    options = ["--pull", "missing"] if pulls and not compose.project.apply_edits else []
    save(update := update._replace(starting=sorted(set(services) - jobs)))
    try:
        # Compose does not notice a changed file, and a bind mount keeps the replaced one. The second command starts
        # these containers in order, and recreates those that share their network.
        if forced := services_of(container for container in result.wanted if container.id in update.forced):
            compose.up([*options, "--no-start", "--force-recreate"], forced, lock)
        compose.up([*options, "--detach"], services, lock)
        if model.network_guests(result.wanted, result.wanted):  # Compose follows "service:", but not "container:".
            present = [container for container in compose.containers() if container.service in services]
            guests = model.network_guests(present, (each for each in present if each.id not in update.outdated))
            if stranded := services_of(guest for guest in guests if guest.id in update.outdated):
                compose.up([*options, "--detach", "--force-recreate"], stranded, lock)
    finally:
        containers, failed = _watch(compose, update.starting, excused)
        save(update._replace(starting=failed))  # From now on, the others are down only if their owner stops them.
    if failed:
        advice = 'See their logs, and correct the secret. To leave a service stopped, remove its container with "down".'
        raise ProjectError("command", f"These services have not run since the update: {', '.join(failed)}. {advice}")
    before = {container.id for container in result.containers}
    recreated = services_of(container for container in containers if container.id not in before)
    return f"Recreated {', '.join(recreated) or 'no container'}."


def _watch(compose: Compose, services: Collection[str], excused: Collection[str]) -> tuple[list[Container], list[str]]:
    """Return the containers, and those of the services that were seen not to run."""
    deadline, failed = time.monotonic() + WATCH_SECONDS, set[str]()
    while True:
        is_last, containers = time.monotonic() >= deadline, compose.containers()
        failed.update(each.service for each in containers if each.state != "running" and each.id not in excused)
        if is_last:
            return containers, sorted(failed.intersection(services))
        time.sleep(1)
