"""Records which containers have an old value, and forgets them when they are gone."""

from __future__ import annotations

import json
import os
import re
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from ....cli import dotenv
from ..errors import ProjectError
from ..project import FILE_NAME
from ..state import Note, State, digest
from .client import Compose
from .copies import MIN_UNIQUE_LENGTH
from .model import Container, Model, reachable, real_paths, services_of
from .proof import Survey, files_read, has_same_files, texts_read
from .settings import MIN_SEARCHED_LENGTH

_ABSENCE_SECONDS = 3600  # An updater removes a container before it creates the copy.
_REFERENCE = re.compile(r"\$\$|\$\{?(\w+)")  # "$$" is a literal dollar sign.


def notes_on(container: Container, notes: Iterable[Note]) -> list[Note]:
    return [note for note in notes if container.matches(note)]


def stale_in_use(notes: Sequence[Note], containers: Sequence[Container]) -> list[Container]:
    """Return the noted containers that run, and the noted jobs whose results a running service uses."""
    active = {(each.project, each.service) for each in containers if each.is_active}
    return [
        container
        for container in containers
        for own in [notes_on(container, notes)]
        if (own and container.is_active) or any((note.project, name) in active for note in own for name in note.waiters)
    ]


def remaining(notes: Sequence[Note], containers: Sequence[Container]) -> list[Note]:
    """Omit the notes whose containers have been replaced, or have been absent for too long."""
    now, services, kept = time.time(), {(each.project, each.service) for each in containers}, []
    for note in notes:
        if any(container.matches(note) for container in containers):
            kept.append(note._replace(absent_since=0.0))
        elif note.is_hash and (note.project, note.service) not in services:
            since = note.absent_since or now
            if abs(now - since) < _ABSENCE_SECONDS:
                kept.append(note._replace(absent_since=since))
    return kept


def note_holders(
    compose: Compose, state: State, result: Survey, paths: Collection[Path], old_values: Mapping[str, str]
) -> State:
    """Search the containers that the project's files do not describe, before these ``paths`` are replaced.

    Raises ProjectError.
    """
    unmatched = [each for each in result.containers if each.id not in result.matching and compose.is_local(each)]
    outsiders, notes = _outsiders(compose, result), list(state.notes)
    for container, settings in compose.settings_of([*unmatched, *outsiders]) if old_values else ():
        for name, value in old_values.items():
            is_searchable = len(value) >= MIN_SEARCHED_LENGTH
            if f"{name}={value}" in settings or (is_searchable and any(value in text for text in settings)):
                notes.append(_note(container, by_hash=True)._replace(value=digest([name, value])))
    files = real_paths(paths)
    mounting = [each for each in outsiders if each.is_active and files & real_paths(filter(os.path.isabs, each.mounts))]
    return _with_mount_notes(state._replace(notes=notes), mounting)


def note_missed_outsiders(compose: Compose, state: State, result: Survey) -> list[Note]:
    """Repeat the search of `note_holders` if it may have failed, as when the host boots and Docker is not up yet."""
    if state.proof.digests:
        return []
    try:
        return _note_retired_values(compose, state, _outsiders(compose, result))
    except ProjectError:  # The survey has reached the daemon, so this user has Compose but not Docker's own client.
        return []


def note_successors(compose: Compose, state: State, containers: Sequence[Container]) -> State:
    """A manager has its own copy of the variables, so a redeployed stack may still have an old value.

    Raises ProjectError.
    """
    services = {(note.project, note.service) for note in state.notes if note.value}
    successors = [each for each in containers if (each.project, each.service) in services]
    notes = _note_retired_values(compose, state, [each for each in successors if not notes_on(each, state.notes)])
    keys = sorted({*state.started_since, *(note.key for note in notes)})
    return state._replace(notes=[*state.notes, *notes], started_since=keys)


def without_restarted(compose: Compose, state: State, containers: Sequence[Container]) -> State:
    """End the notes for mounted files on the containers that have started again, and so have mounted the new files.

    The first call after a delivery reads the time to compare with. An earlier start may have mounted the old file.
    """
    times, restarted = dict(state.start_times), set[str]()
    with suppress(ProjectError):  # Without Docker's own client, only a new container ends the note.
        for key, started in compose.start_times_of([each for each in containers if each.id in times]).items():
            if times[key] in ("", started):
                times[key] = started
            else:
                restarted.add(key)
    notes = [note for note in state.notes if not (note.is_forced and note.key in restarted)]
    keys = {note.key for note in notes if note.is_forced}
    return state._replace(notes=notes, start_times={key: started for key, started in times.items() if key in keys})


def _note_retired_values(compose: Compose, state: State, containers: Sequence[Container]) -> list[Note]:
    """Only digests of the old values remain, so this finds whole values, and not one within a URL."""
    retired, notes = state.retired_values, list[Note]()
    for container, settings in compose.settings_of(containers) if retired else ():
        for name, _, value in (setting.partition("=") for setting in settings):
            names = state.names if len(value) >= MIN_UNIQUE_LENGTH else [name]
            matches = retired.intersection(digest([each, value]) for each in names)
            notes += [_note(container, by_hash=True)._replace(value=match) for match in sorted(matches)]
    return notes


def _outsiders(compose: Compose, result: Survey) -> list[Container]:
    """Return this directory's containers under other project names, and what a manager may run from elsewhere."""
    own = [container for container in result.containers if compose.is_local(container)]
    others = [each for each in compose.on_host() if each.service and each.id not in {each.id for each in own}]
    elsewhere = [each for each in others if not compose.is_local(each) and not _is_other_project(compose, each)]
    services = result.model.services
    if elsewhere and not services:
        try:
            services = compose.model([]).services
        except ProjectError:  # The files may need a variable that only the manager sets.
            services = services_of(elsewhere)
    missing = set(services) - set(services_of(own))
    return [*filter(compose.is_local, others), *(each for each in elsewhere if each.service in missing)]


def _is_other_project(compose: Compose, container: Container) -> bool:
    """Such a project keeps its own notes."""
    theirs = container.directory / FILE_NAME
    return os.path.exists(theirs) and not os.path.samefile(theirs, compose.project.directory / FILE_NAME)


def note_changes(compose: Compose, state: State, result: Survey) -> State:
    """Translate the files that a delivery has changed into notes on the containers that predate it."""
    update, model, notes = state.update, result.model, list(state.notes)
    forced, mounting = list[Container](), list[Container]()
    paths = [compose.project.directory / path for path in update.paths]
    variables = _with_derived(compose, update.variables)

    def has_copied_change(container: Container, before: Sequence[str]) -> bool:
        """Compose copies some secrets into a container when it creates it. Its hash does not cover them."""
        if before and model.config and before[1] != model.digests(container.service)[1]:
            return True
        return model.has_secret_of(container.service, variables)

    for container in filter(compose.is_local, result.containers):
        if not update.paths and container.id not in update.outdated:
            continue  # In an update that 0.8.0 stored, this container is already replaced.
        before = state.proof.digests.get(container.id, [])
        has_origin = any(note.origin for note in notes_on(container, notes))
        was_forced = container.id in update.forced and not notes_on(container, state.notes)
        if was_forced or has_copied_change(container, before):
            forced.append(container)
        elif _mounted(compose, model, container, paths):
            mounting.append(container)
        if not (before and model.config) or _may_use_change(compose, container, paths, variables):
            notes.append(_note(container, by_hash=False))  # Only a new container is known to have the change.
        elif before[0] != model.digests(container.service)[0] and not has_origin:
            notes.append(_note(container, by_hash=True)._replace(origin=before[0]))
    for job in set(model.services) - set(services_of(result.containers)):  # "docker container prune" removes jobs.
        before, absent = state.proof.digests.get(job, []), Container.absent(job)
        is_changed = before != model.digests(job) or has_copied_change(absent, before)
        if before and (is_changed or _mounted(compose, model, absent, paths)):
            forced.extend(each for each in result.wanted if each.service in model.waiters_of(job))
    return with_forced_notes(_with_mount_notes(state._replace(notes=notes), mounting), forced)


def _mounted(compose: Compose, model: Model, container: Container, paths: Sequence[Path]) -> set[Path]:
    """Return those of these files whose old content a container may still use through a mount."""
    if model.config and not (container.is_active or model.waiters_of(container.service)):
        return set()  # Its next start mounts the new file.
    directory = compose.project.directory
    env_files = real_paths(directory / file.path for file in compose.project.files if file.is_env) & files_read(compose)
    return {
        path
        for path in real_paths(paths)
        if model.mounts(container, path, ignored_above=directory if path in env_files else None)
    }


def _may_use_change(compose: Compose, container: Container, paths: Sequence[Path], variables: Collection[str]) -> bool:
    """A container that was started with other files may use the change in a way that the model does not show."""
    if has_same_files(compose, container):
        return False
    if real_paths(container.env_files) & (real_paths(paths) - real_paths(compose.inputs.env_files)):
        return True
    try:
        texts = [path.read_text(errors="replace") for path in real_paths(container.files) - files_read(compose)]
    except OSError:
        return True
    patterns = *(rf"\b{re.escape(name)}\b" for name in variables), *(re.escape(path.name) for path in paths)
    return any(re.search(pattern, text) for text in texts for pattern in patterns)


def note_copies(compose: Compose, state: State, result: Survey) -> State:
    """Force the notes from a change whose effect was unknown, if the model now shows a copy or a mount of it.

    Such a note would otherwise end when the container's hash matches, although that covers neither.
    """
    model, variables = result.model, _with_derived(compose, state.update.variables)
    unknown = {note.key for note in state.notes if not (note.is_hash or note.is_forced)}
    candidates = [each for each in result.containers if each.id in unknown]
    inline = {each.service for each in candidates if variables and model.inline_contents_of(each.service)}
    if inline:
        with suppress(ProjectError):  # Any content may then have the value.
            written = compose.model_as_written()
            texts = {name: "\n".join(written.inline_contents_of(name)) for name in inline}
            inline = {name for name, text in texts.items() if set(_REFERENCE.findall(text)).intersection(variables)}
    copying = [each for each in candidates if each.service in inline or model.has_secret_of(each.service, variables)]
    files = [compose.project.directory / file.path for file in compose.project.files]
    # Docker lists a named volume without the directory that it binds.
    mounting = [
        each for each in candidates if _mounted(compose, model, each, files) - _mounted(compose, Model({}), each, files)
    ]
    return with_forced_notes(state, [*copying, *mounting])


def resolve_unknown(compose: Compose, state: State, result: Survey) -> State:
    """Settle the notes from a change whose effect was unknown, by the variables that the services refer to.

    A job without a container has no note, so the services that wait for it get a forced one. A container that has no
    use for the change loses its note, which an unapplied edit would otherwise keep.
    """
    model = result.model
    unknown = [note for note in state.notes if not (note.is_hash or note.is_forced)]
    candidates = [each for each in result.containers if notes_on(each, unknown)]
    absent_jobs = [name for name in {*model.services} - {*services_of(result.containers)} if model.waiters_of(name)]
    edited = [each for each in candidates if each.id in state.searched and each.id not in result.matching]
    if not model.config:
        return state
    state = state._replace(searched=())  # The variables are forgotten after this pass, so no later one can judge.
    if not (edited or (candidates and absent_jobs)):
        return state
    variables = _with_derived(compose, state.update.variables)
    users = _services_using(compose, model, variables)
    files = [compose.project.directory / file.path for file in compose.project.files]
    jobs = [job for job in absent_jobs if job in users or _mounted(compose, model, Container.absent(job), files)]
    waiters = {name for job in jobs for name in model.waiters_of(job)}
    waiting = [each for each in candidates if each in result.wanted and each.service in waiters]
    # If the edit has removed a reference, the search has made another note for the old value.
    unaffected = {each.id for each in edited if each.service not in users and has_same_files(compose, each)}
    notes = [note for note in state.notes if not (note in unknown and note.key in unaffected and not note.value)]
    return with_forced_notes(state._replace(notes=notes), waiting)


def _services_using(compose: Compose, model: Model, variables: Collection[str]) -> set[str]:
    """Return the services whose configuration may depend on one of these variables, or on a rendered template."""
    try:
        written = compose.model_as_written()
    except ProjectError:
        return set(model.services)
    rendered = real_paths(compose.project.directory / file.path for file in compose.project.files if not file.is_env)
    if rendered & files_read(compose):
        return set(model.services)

    def uses(name: str) -> bool:
        if rendered & real_paths(compose.inputs.directory / path for path in written.env_files_of(name)):
            return True
        references = _REFERENCE.findall(json.dumps(written.definitions_of(name)))
        names = {*references, *(model.service(name).get("environment") or ())}
        return not written.service(name) or not names.isdisjoint(variables) or model.has_secret_of(name, variables)

    return set(filter(uses, model.services))


def _with_derived(compose: Compose, variables: Collection[str]) -> set[str]:
    """Add the variables that an env file builds from these, such as a URL that contains a password."""
    references = [
        (name, _REFERENCE.findall(value))
        for path, text in texts_read(compose, {}).items()
        if path.endswith(".env") or Path(path) in real_paths(compose.inputs.env_files)
        for name, value in dotenv.templates(text.decode(errors="replace"))
    ]
    return reachable(variables, lambda source: (name for name, sources in references if source in sources))


def reviewed(compose: Compose, state: State, result: Survey) -> State:
    """Drop the notes that a rollback has ended, add the services that wait for a noted job, and record the proofs."""
    model, own, notes = result.model, list(filter(compose.is_local, result.containers)), state.notes
    for container in own:
        ended = [note for note in notes_on(container, notes) if _has_ended(note, container, result)]
        notes = [note for note in notes if note not in ended]
    waiters = {name for each in own if notes_on(each, notes) for name in model.waiters_of(each.service)}
    waiting = [each for each in result.wanted if each in own and each.service in waiters]
    state = with_forced_notes(state._replace(notes=notes), waiting)
    by_identity: dict[tuple[object, ...], Note] = {}
    for note in state.notes:
        if model.config and (noted := next((each for each in own if each.matches(note)), None)):
            target = model.target(noted.service) if noted.id in result.proven else note.target
            note = note._replace(target=target, waiters=model.waiters_of(noted.service))
        by_identity.setdefault((note.project, note.service, note.key, note.is_forced, note.origin, note.value), note)
    return state._replace(notes=list(by_identity.values()))


def _has_ended(note: Note, container: Container, result: Survey) -> bool:
    is_rolled_back = note.origin == result.model.digests(container.service)[0]
    return not note.is_forced and (container.id in result.matching or is_rolled_back)


def with_forced_notes(state: State, containers: Sequence[Container]) -> State:
    """Note containers that must be replaced, because a restart would not give them the change."""
    ids = {container.id for container in containers}
    times = {key: started for key, started in state.start_times.items() if key not in ids}
    return state._replace(notes=[*state.notes, *_forced_notes(containers)], start_times=times)


def _with_mount_notes(state: State, containers: Sequence[Container]) -> State:
    """Note containers that have mounted a replaced file. A restart ends that, unless they must be replaced anyway."""
    lasting = {note.key for note in state.notes if note.is_forced} - state.start_times.keys()
    times = {**state.start_times, **{each.id: "" for each in containers if each.id not in lasting}}
    return state._replace(notes=[*state.notes, *_forced_notes(containers)], start_times=times)


def _forced_notes(containers: Iterable[Container]) -> list[Note]:
    return [_note(container, by_hash=False)._replace(is_forced=True) for container in containers]


def _note(container: Container, *, by_hash: bool) -> Note:
    is_hash = by_hash and bool(container.config_hash)
    return Note(container.project, container.service, container.config_hash if is_hash else container.id, is_hash)
