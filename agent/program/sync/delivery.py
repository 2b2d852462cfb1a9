"""Replaces a project's files together.

All new files are first written next to the old ones. Saving the state then commits the delivery, and makes the command
due. After a crash from there on, the next pass renames the remaining files, for which it needs no server.
"""

from __future__ import annotations

import shlex
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from ....cli import dotenv, terminal
from .plan import Change
from .project import FILE_NAME, Project
from .rendering import format_names, values_of
from .source import Fetched
from .state import Record, State, digest
from .target import Content, Target

_GIT_TIMEOUT_SECONDS = 10


def deliver(project: Project, state: State, secrets: Mapping[str, Fetched], changes: Sequence[Change]) -> State:
    """Carry out a plan, and return the state, which is saved. Raises ProjectError or OSError."""
    directory, record = project.directory, Record.of(project.directory)
    writes = [change for change in changes if change.new != change.old]
    committed = state._replace(
        versions={path: secret.version for path, secret in secrets.items()},
        files={change.file.path: change.delivered for change in changes},
        staged={change.file.path: _digest_of(change.old) for change in writes},
        is_command_due=state.is_command_due or any(change.is_news for change in changes),
        failure="",  # An earlier failure must not be reported while the command runs.
        message="",
    )
    try:
        for change in writes:
            Target(directory, change.file.path).stage(change.new)
            if change.objection and change.old:
                copy = record.keep_copy(change.file.path, change.old.data)
                announce(directory, f"Saved the previous {change.file.path} as {copy}.")
        record.save(committed)
    finally:
        if not (record.path.exists() and record.load().staged):
            discard_staged(project)
    committed = finish(committed)
    for change in changes:
        if change.file.path not in state.files:
            _warn_about_git(directory / change.file.path)
        if change in writes and not project.compose:
            _warn_about_quotes(directory, change)
    return committed


def finish(state: State) -> State:
    """Rename the files of a committed delivery, if there is one. Raises ProjectError or OSError."""
    if not state.staged:
        return state
    directory, files = Path(state.directory), dict(state.files)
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
    state = state._replace(files=files, staged={}, fingerprint="")
    Record.of(directory).save(state)
    return state


def discard_staged(project: Project) -> None:
    for file in project.files:
        Target(project.directory, file.path).discard()


def announce(directory: Path | str, text: str) -> None:
    with suppress(OSError):  # A log on a full disk must not interrupt a delivery.
        print(f"{directory}: {text}", flush=True)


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
    if names := dotenv.quoted_names(dict(after.items() - before.items())):
        terminal.warn(
            f'{directory / file.path} has quotes around {format_names(names)}. If Podman or "docker run" reads it, set '
            f"raw = true in {FILE_NAME}, because they keep the quotes. Compose, systemd and shells remove them."
        )
