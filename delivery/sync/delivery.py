"""Replaces a project's files together.

All new files are first written next to the old ones. Saving the state then commits the delivery, and makes the command
due. After a crash from there on, the next pass renames the remaining files, for which it needs no server.
"""

from __future__ import annotations

import os
import re
import shlex
import stat
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from ...agent.kv_versions import History
from ...cli import dotenv, terminal
from .command_files import compose_inputs, require_trusted_commands
from .compose import copies
from .compose.client import Compose
from .compose.model import Model, real_paths
from .compose.notes import note_holders
from .compose.proof import Survey, prove, survey
from .errors import ProjectError
from .plan import Change
from .processes import Processes, environment_without
from .project import FILE_NAME, Project, load_project
from .rendering import describe_edits, format_names, values_of
from .source import Fetched
from .state import Directory, Record, State, digest, lock
from .target import Content, Target

_GIT_TIMEOUT_SECONDS = 10
_MAX_RETIRED_VALUES = 100  # for each file
_MOUNT_SOURCE = re.compile(r"""(?<![\w}./-])([./][\w./-]*):/|source"?: *["']?([./][\w./-]*)""")


class _Replacement(NamedTuple):
    """What a delivery is about to write. ``new_digests`` are those of the secrets' variables."""

    contents: Mapping[Path, bytes]
    has_old_files: bool
    old_values: Mapping[str, str]
    new_digests: set[str]
    old_secrets: copies.Values
    new_secrets: copies.Values


def deliver(
    project: Project, state: State, secrets: Mapping[str, Fetched], changes: Sequence[Change], processes: Processes
) -> State:
    """Carry out a plan, and return the state, which is saved. Raises ProjectError or OSError."""
    directory, record = project.directory, Record.of(project.directory)
    writes = [change for change in changes if change.new != change.old]
    if news := [change for change in changes if change.is_news]:
        paths = {*state.update.paths, *(change.file.path for change in news)}
        names = set(state.update.variables).union(*(change.changed_names for change in news))
        replacement = _Replacement(
            contents={(directory / change.file.path).resolve(): change.new.data for change in writes},
            has_old_files=all(change.replaces_delivered for change in news),
            old_values={name: value for change in news for name, value in change.old_values.items()},
            new_digests={each for change in news for each in (change.baseline.variables or {}).values()},
            old_secrets={pair for each in news if each.old for pair in copies.secrets_in(each.file, each.old.data)},
            new_secrets={pair for each in changes for pair in copies.secrets_in(each.file, each.new.data)},
        )
        added_names = _added_names(state, news)
        _prove_for_sharers(record, replacement, processes)
        state = _with_proof(project, state, replacement, processes)
        update = state.update._replace(paths=sorted(paths), variables=sorted(names))
        state = state._replace(update=update, added_names=added_names, started_since=())
    baselines = {
        each.file.path: state.baselines.get(each.file.path) if each in writes else each.baseline for each in changes
    }
    committed = state._replace(
        baselines={path: baseline for path, baseline in baselines.items() if baseline},
        staged_baselines={change.file.path: change.baseline for change in writes},
        versions={path: secret.version for path, secret in secrets.items()},
        files={change.file.path: change.delivered for change in changes},
        permissions={change.file.path: change.new.permissions for change in changes},
        access={change.file.path: change.new.access for change in changes},
        staged={change.file.path: _digest_of(change.old) for change in writes},
        retired={change.file.path: _retired(state, change) for change in changes},
        reverted={change.file.path: change.reverted for change in changes if change.reverted},
        directories=directories_of(project, state),
        is_command_due=state.is_command_due or bool(news),
        failure="",  # An earlier failure must not be reported while the command runs.
        message="",
    )
    try:
        for change in writes:
            Target(directory, change.file.path).stage(change.new, committed.directories)
            if change.old and (change.objection or _may_lose_values(change, state, secrets)):
                copy = record.keep_copy(change.file.path, change.old.data, is_forced=bool(change.objection))
                announce(directory, f"Saved the previous {change.file.path} as {copy}.")
        record.save(committed)
    finally:
        if not (record.path.exists() and record.load().staged):
            discard_staged(project)
    committed = finish(committed)
    for change in changes:
        path = change.file.path
        if change not in writes:
            Target(directory, path).mark(change.new.user)
        if path in committed.edited_files and committed.files[path] != state.files.get(path):
            announce(directory, describe_edits(path, change.baseline))
        has_secret = change.file.is_key or not change.file.is_certificate
        if has_secret and path not in state.files:
            _warn_about_git(directory / path)
        if has_secret and not change.old and change.new.mode & stat.S_IROTH:
            _describe_readers(project, directory / path)
        if change.old and change.file.mode < 0 and change.old.mode & ~change.new.mode & stat.S_IROTH:
            announce(directory, f'Other users can no longer read {path}. If a container must, set mode = "0644".')
        if change in writes and not project.compose:
            _warn_about_quotes(directory, change)
    return committed


def finish(state: State) -> State:
    """Rename the files of a committed delivery, if there is one. Raises ProjectError or OSError."""
    if not state.staged:
        return state
    directory, files, baselines = Path(state.directory), dict(state.files), dict(state.baselines)
    directory.stat()  # A disk that is not mounted yet must not look like deleted files.
    for path, replaced in state.staged.items():
        target = Target(directory, path)
        if _digest_of(target.read()) not in (replaced, ""):
            target.discard()  # It has been renamed already, or someone has edited the file since the plan.
        elif _digest_of(target.read(staged=True)) == files[path].content:
            target.commit()
            announce(directory, f"Wrote {path}.")
        else:  # Someone has deleted the new file, so the old one must not count as edited.
            files[path] = files[path]._replace(content=replaced, inputs="")
            continue
        if _digest_of(target.read()) != files[path].content:
            files[path] = files[path]._replace(inputs="")  # The earlier baseline stays, or old values would be edits.
        elif path in state.staged_baselines:
            baselines[path] = state.staged_baselines[path]
    state = state._replace(files=files, baselines=baselines, staged={}, staged_baselines={}, fingerprint="")
    Record.of(directory).save(state)
    return state


def directories_of(project: Project, state: State) -> dict[str, Directory]:
    """Return the directories above the project's files, as they are, or else as they were or should first be."""
    directories: dict[str, Directory] = {}
    for file in project.files:
        # Such a mode is meant for a container's user, who needs no access to the directory of a mounted file.
        if file.path not in state.files and max(file.mode, 0) & stat.S_IROTH and (file.user, file.group) == (-1, -1):
            parent = (project.directory / file.path).parent
            if not _is_mounted(project, parent):
                directories[str(parent)] = Directory(0o700)
    for path in {str(parent) for file in project.files for parent in (project.directory / file.path).parents}:
        try:
            status = Path(path).stat()
            # What was true at the last pass is no reason to let others write. The owner must be able to fill it.
            directories[path] = Directory(status.st_mode & 0o055 | 0o700, status.st_uid, status.st_gid)
        except OSError:
            if path in state.directories:
                directories[path] = state.directories[path]
    return directories


def _is_mounted(project: Project, directory: Path) -> bool:
    """Return whether a Compose file mounts this directory or one above it, so that a container's user must enter it."""
    inputs = compose_inputs(project.directory, project.compose, {})
    for path in filter(os.path.isfile, inputs.files):
        with suppress(OSError):
            sources = (short or long for short, long in _MOUNT_SOURCE.findall(path.read_text(errors="replace")))
            mounted = real_paths(inputs.directory / source for source in sources) - {*project.directory.parents}
            if any(map(directory.resolve().is_relative_to, mounted)):
                return True
    return False


def discard_staged(project: Project) -> None:
    for file in project.files:
        Target(project.directory, file.path).discard()


def announce(directory: Path | str, text: str) -> None:
    with suppress(OSError):  # A log on a full disk must not interrupt a delivery.
        print(f"{directory}: {text}", flush=True)


def _may_lose_values(change: Change, state: State, secrets: Mapping[str, Fetched]) -> bool:
    """Return whether the file's old values may be unknown to the server, although it shows no sign of a restore."""
    if change.file.is_certificate or not change.old or change.old.data == change.new.data:
        return False
    return any(
        secrets[path].history is not History.SEEN
        for path in change.file.secrets
        if not secrets[path].version.number or path in state.versions
    )


def _added_names(state: State, news: Sequence[Change]) -> list[str]:
    names = set(state.added_names if state.notes or state.is_command_due else ())
    for change in news:
        last = state.files.get(change.file.path)
        names |= set(change.delivered.names).difference(last.names if last else ())
    return sorted(names)


def _retired(state: State, change: Change) -> list[str]:
    path = change.file.path
    before = (state.baselines[path].variables if path in state.baselines else None) or {}
    known = dict.fromkeys([*state.retired.get(path, ()), *before.values()])
    current = set((change.baseline.variables or {}).values())
    return [value for value in known if value not in current][-_MAX_RETIRED_VALUES:]


def _with_proof(project: Project, state: State, replacement: _Replacement, processes: Processes) -> State:
    if not project.compose:
        return state
    require_trusted_commands(project)
    compose = Compose(project, processes, environment_without(state.names))
    result = Survey([], Model({}), [], set(), set(), {})
    notes = [note for note in state.notes if note.value not in replacement.new_digests]  # after a rollback
    noted = state._replace(notes=notes, searched=())
    with suppress(ProjectError):
        result = survey(compose, state)
    with suppress(ProjectError):
        if not result.containers:  # Docker still lists the stopped ones while the Compose file is invalid.
            result = result._replace(containers=list(filter(compose.is_local, compose.on_host())))
        noted = note_holders(compose, noted, result, replacement.contents, replacement.old_values)
        if compose.program and replacement.has_old_files:
            is_first = not (state.is_command_due or state.notes)
            searched = [each.id for each in result.containers if is_first or each.id in state.searched]
            noted = noted._replace(searched=searched)
    proof = prove(compose, state, result, replacement.contents, has_old_files=replacement.has_old_files)
    return copies.with_replaced(noted._replace(proof=proof), replacement.old_secrets, replacement.new_secrets)


def _prove_for_sharers(own: Record, replacement: _Replacement, processes: Processes) -> None:
    """Other projects that declare one of these files will find it replaced, so this is their last chance of a proof.

    One that is busy or broken gets none, and later asks for a restart.
    """
    for record in set(Record.all()) - {own}:
        with suppress(OSError, ProjectError):
            state = record.load()
            is_shared = real_paths(Path(state.directory, path) for path in state.files) & replacement.contents.keys()
            if is_shared and (held := lock(record.name, wait=False)):
                with held:
                    project = load_project(Path(state.directory))
                    record.save(_with_proof(project, record.load(), replacement, processes))


def _describe_readers(project: Project, path: Path) -> None:
    directory = shlex.quote(str(path.parent))
    if all(parent.stat().st_mode & stat.S_IXOTH for parent in path.resolve().parents):
        advice = f'set owner to the service\'s user and mode = "0600" in {FILE_NAME}.'
        # A container's user enters only what is mounted, and never the directories above that.
        if path.resolve().is_relative_to(project.directory.resolve()) and not _is_mounted(project, project.directory):
            command = shlex.join(["chmod", "o-x", str(project.directory)])
            advice += f" If only containers read it, you can instead run: {command}"
        terminal.warn(f"Every user of this host can read {path}. To prevent that, {advice}")
    elif not path.parent.stat().st_mode & stat.S_IXOTH:
        announce(
            path.parent, f"This directory is private. If a container's user must enter it, run: chmod 755 {directory}"
        )


def _digest_of(content: Content | None) -> str:
    return digest(content.data) if content else ""


def _warn_about_git(path: Path) -> None:
    command = ["git", "-c", "core.fsmonitor=", "check-ignore", "--quiet", "--", path.name]
    with suppress(OSError, subprocess.TimeoutExpired):
        result = subprocess.run(command, cwd=path.parent, capture_output=True, timeout=_GIT_TIMEOUT_SECONDS)  # noqa: S603
        if result.returncode == 1:  # It is 128 outside a repository.
            terminal.warn(
                f"Git would commit {path}. Add it to .gitignore. If it is already tracked, rotate its secrets and run: "
                f"git rm --cached {shlex.quote(str(path))}"
            )


def _warn_about_quotes(directory: Path, change: Change) -> None:
    file = change.file
    before, after = (values_of(file, content.data) if content else {} for content in (change.old, change.new))
    if file.raw or isinstance(before, bytes) or isinstance(after, bytes):
        return
    changed = dict(after.items() - before.items())
    if escaped := dotenv.escaped_names(changed, change.new.data.decode(errors="replace")):
        terminal.warn(
            f"{directory / file.path} has escapes such as \\n in {format_names(escaped)}, which systemd, shells and "
            "Podman do not decode. If one of them reads it, deliver the value as a field."
        )
    if names := set(dotenv.quoted_names(changed)).difference(escaped):
        terminal.warn(
            f'{directory / file.path} has quotes around {format_names(names)}. If Podman or "docker run" reads it, set '
            f"raw = true in {FILE_NAME}, because they keep the quotes. Compose, systemd and shells remove them."
        )
