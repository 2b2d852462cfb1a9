"""Recreates the running containers that have an old value, all or none."""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress

from ..errors import Diagnosis, ProjectError
from ..state import State, Update
from . import advice
from .client import Compose
from .model import Container, reachable, services_of
from .notes import (
    note_changes,
    note_copies,
    note_missed_outsiders,
    notes_on,
    resolve_unknown,
    reviewed,
    with_forced_notes,
    without_restarted,
)
from .proof import Survey, survey

WATCH_SECONDS = 5  # "up -d" succeeds even if a service rejects its new value and exits.
_PASSIVE_PULL_POLICIES = (None, "missing", "if_not_present", "never")

Save = Callable[[State], None]


def update_containers(compose: Compose, state: State, save: Save, lock: int) -> str:
    """Return a line for the log. Raises ProjectError unless the project's running containers have the delivered values.

    ``save`` must make the progress durable.
    """
    result = survey(compose, state)
    save(state := _with_notes(compose, state, result))
    stale = [each for each in result.wanted if compose.is_local(each) and notes_on(each, state.notes)]
    services = _together(result, [*services_of(stale), *state.update.starting])
    if not services:
        if result.wanted:
            return "No container needs to be recreated."
        return "No services are running here, so none were recreated."
    group, guests = _members(result, services), _outside_guests(compose, result, services_of(stale))
    is_blocked = any(container.id in result.obstacles for container in group)
    if is_blocked or (guests and not compose.project.command):  # A command runs next, and may recreate the guests.
        if not (stale or any(each.state != "running" for each in group if each.service in state.update.starting)):
            return "The containers have the change."
        raise advice.held(compose, result, group, guests)
    return _bring_up(compose, state, result, _with_followers(compose, result, services), save, lock)


def _with_notes(compose: Compose, state: State, result: Survey) -> State:
    update = state.update
    if update.is_unassigned(state.notes):
        state = note_changes(compose, state, result)
        state = state._replace(notes=[*state.notes, *note_missed_outsiders(compose, state, result)])
    state = note_copies(compose, state, result)
    state = resolve_unknown(compose, state, result)
    state = reviewed(compose, without_restarted(compose, state, result.containers), result)
    created = services_of(container for container in result.wanted if container.state == "created")
    starting = created if update.starts_created else sorted({*update.starting} & {*services_of(result.wanted)})
    # A container that starts late begins an update only once it is certain to be recreated.
    return state._replace(update=_progress(state, result, starting)) if state.is_command_due else state


def _progress(state: State, result: Survey, starting: Sequence[str]) -> Update:
    noted = {each.id: own for each in result.containers if (own := notes_on(each, state.notes))}
    forced = [key for key, notes in noted.items() if any(not note.is_hash for note in notes)]
    variables = () if result.model.config else state.update.variables  # Only the model tells who has a copy.
    return Update(variables=variables, outdated=list(noted), forced=forced, starting=starting)


def _members(result: Survey, services: Collection[str]) -> list[Container]:
    return [container for container in result.wanted if container.service in services]


def _with_guests(result: Survey, services: Collection[str]) -> set[str]:
    return reachable(
        services, lambda name: services_of(result.model.network_guests(result.wanted, _members(result, [name])))
    )


def _together(result: Survey, services: Collection[str]) -> set[str]:
    """Add the network guests, and the jobs that "up" runs for all of them."""
    return reachable(_with_guests(result, services), result.model.jobs_of) & {*services_of(result.wanted)}


def _outside_guests(compose: Compose, result: Survey, services: Collection[str]) -> list[Container]:
    """Replacing a VPN container would cut off other projects, whose containers are not ours to recreate."""
    hosts = [container for container in _members(result, _with_guests(result, services)) if container.is_active]
    return compose.outside_guests(hosts, result.containers) if hosts else []


def _with_followers(compose: Compose, result: Survey, services: set[str]) -> set[str]:
    """Add what the owner's "up -d" would also restart, such as a linked service. An obstacle there holds nothing."""
    candidates = services_of(result.wanted)
    while follower := next(
        (name for name in candidates if compose.project.apply_edits or result.model.restarts_with(name, services)), ""
    ):
        candidates.remove(follower)
        added = _together(result, [follower]) - services
        is_free = not any(container.id in result.obstacles for container in _members(result, added))
        if is_free and (compose.project.command or not _outside_guests(compose, result, added)):
            services = services | added
    return services


def _with_dependencies(compose: Compose, result: Survey, services: set[str]) -> list[str]:
    """Add the dependencies that "up" would keep, so that it waits for them, and 2.26 computes its usual hash."""
    dependencies = reachable(services, lambda name: result.model.service(name).get("depends_on", ())) - services
    unfit = {each.service for each in result.wanted if each.state != "running" or each.id in result.obstacles}
    kept = _members(result, dependencies - unfit)
    with suppress(ProjectError):
        while kept:
            selection = sorted(services.union(services_of(kept)))
            ids = compose.kept_by_up(selection, kept)
            if not (changed := {each.service for each in kept if each.id not in ids}):
                return selection
            kept = [each for each in kept if each.service not in changed]
    return sorted(services)


def _bring_up(compose: Compose, state: State, result: Survey, services: set[str], save: Save, lock: int) -> str:
    model, group = result.model, _members(result, services)
    stale = [container for container in group if notes_on(container, state.notes)]
    restarted = [container for container in group if model.restarts_with(container.service, services_of(stale))]
    guests = _members(result, _with_guests(result, services_of(model.network_guests(group, [*stale, *restarted]))))
    state = reviewed(compose, with_forced_notes(state, guests), result)._replace(is_command_due=True)
    jobs = {job for service in services for job in model.jobs_of(service)}
    # A service that was failing before, and that this update does not replace, is not its failure.
    excused = {each.id for each in group if each.state == "restarting" and each.service not in state.update.starting}
    update = _progress(state, result, sorted(services - jobs))
    # A job whose container has been removed must run again if a service is recreated for its sake.
    forced = [container for container in group if container.id in update.forced]
    removed_jobs = reachable(services_of(forced), model.jobs_of) - {*services_of(result.containers)}
    selection = _with_dependencies(compose, result, services | removed_jobs)
    pulls = any(model.service(service).get("pull_policy") not in _PASSIVE_PULL_POLICIES for service in selection)
    options = ["--pull", "missing"] if pulls and not compose.project.apply_edits else []
    # A guest must be created after its host. Compose does that for a shared network, but only restarts a container with
    # a link, which then fails. Such a container and its target are therefore replaced in one command.
    first = services_of(each for each in forced if each not in guests or model.bridge_links(each.service))
    first = sorted(reachable(first, model.bridge_links).intersection(services_of([*stale, *forced])))
    save(state := state._replace(update=update))
    try:
        # Compose does not notice a changed file, and a bind mount keeps the replaced one. The second command starts
        # these containers in order, and recreates those that share their network.
        if first:
            compose.up([*options, "--no-start", "--force-recreate"], first, lock)
        compose.up([*options, "--detach"], selection, lock)
        if model.network_guests(group, group):  # Compose follows "service:", but not "container:".
            present = [container for container in compose.containers() if container.service in services]
            known = {container.id for container in result.containers}
            left = model.network_guests(present, [each for each in present if each.id not in known])
            left += [container for container in present if container.id in update.forced]
            if stranded := services_of(container for container in left if container.id in known):
                compose.up([*options, "--detach", "--force-recreate"], stranded, lock)
        # A container that "up" has kept has the current configuration, for example if only a build argument changed.
        updated = {(container.project, container.service) for container in group}
        state = state._replace(notes=[note for note in state.notes if (note.project, note.service) not in updated])
    finally:
        containers, failed = _watch(compose, update.starting, excused)
        state = state._replace(update=_progress(state, result, failed))
        save(state)  # From now on, the others are down only if their owner stops them.
    if failed:
        logs, down = (shlex.join([*compose.project.compose, verb, *failed]) for verb in ("logs", "down"))
        remedy = f'They may have rejected the new value. Run "{logs}", and correct the secret.'
        remedy += f" To leave them stopped instead, run: {down}"
        problem = f"These services have not run since the update: {', '.join(failed)}."
        raise ProjectError("command", f"{problem} {remedy}", Diagnosis("exited", failed))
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
