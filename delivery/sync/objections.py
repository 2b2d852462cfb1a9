"""The reasons to hold a file's update until its owner decides, or uses ``-force``."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Mapping
from contextlib import suppress
from itertools import zip_longest
from pathlib import Path

from ...cli import dotenv
from ...common.host.systemd import expand_unit_name
from ...common.text import decode_file_text
from .command_files import compose_files, uses_compose
from .errors import ProjectError
from .project import FILE_NAME, File, Project
from .rendering import format_names, parse_env, values_of
from .source import Fetched, Source
from .state import Delivered, State, digest
from .target import Content, Target

_QUADLET_DIRECTORIES = ("/etc/containers/systemd", "~/.config/containers/systemd")


def place_objection(project: Project, state: State, file: File, old: Content | None) -> ProjectError | None:
    """Object if the secret would go to another disk or another user than before."""
    target, baseline = Target(project.directory, file.path), state.baselines.get(file.path)
    # A missing directory alone is no reason, because each boot empties a tmpfs such as /run.
    if not old and baseline and not os.path.ismount(baseline.mount_point):
        problem = f"{file.path} has vanished, and no disk is mounted at {baseline.mount_point}."
        advice = f"Caveau does not write it to another disk, so run: sudo mount {shlex.quote(baseline.mount_point)}"
        return ProjectError("write", f"{problem} {advice}")
    is_expected = not (old and baseline) or old.user in (0, os.geteuid(), file.user, baseline.owner)
    if old and not is_expected and not target.is_marked(old.user):
        advice = f'Caveau leaves it alone. If that user may read the secret, set owner = "{old.user}" in {FILE_NAME}.'
        return ProjectError("write", f"{file.path} has been replaced by a file of the user {old.user}. {advice}")
    return None


def edit_objection(file: File, old: bytes, new: bytes, last: Delivered | None) -> ProjectError | None:
    if last and (last.content == digest(old) or last.values == digest(values_of(file, old))):
        return None
    start = "has been edited" if last else "already exists"
    if file.is_certificate:
        return ProjectError("edited", f"{file.path} {start}, so Caveau does not replace it.")
    line = [ours == theirs for ours, theirs in zip_longest(old.split(b"\n"), new.split(b"\n"))].index(False) + 1
    detail = " in the white space at its end." if old.rstrip() == new.rstrip() else f", first in line {line}."
    if file.is_env:
        try:
            before, after = (parse_env(data, raw=file.raw) for data in (old, new))
        except dotenv.DotenvError as error:
            detail = f". Before you can import it, correct these lines:\n{error}"
        else:
            if not last and before and after and before.keys().isdisjoint(after):  # An import would erase the secret.
                problem = f"{file.path} has none of the variables of {' and '.join(file.secrets)}."
                return ProjectError("render", f"{problem} Check the secret's path, or name another file with -file.")
            # The last line of an unquoted base64 value looks like a name, so only the secret's names are shown.
            names = [name for name in after if before.get(name) != after[name]]
            extra = len(before.keys() - after.keys())
            detail = f" in {format_names(names)}." if names else "."
            detail += f" Variables that only the file has: {extra}." if extra else ""
        if not last and not file.raw and values_of(file._replace(raw=True), old) == values_of(file, new):
            advice = "If you imported it with -raw, add -raw here too."
            return ProjectError("render", f"{file.path} differs from the secret only in its quoting. {advice}")
    return ProjectError("edited", f"{file.path} {start}, and differs from {' and '.join(file.secrets)}{detail}")


def restore_objection(file: File, state: State, secrets: Mapping[str, Fetched]) -> ProjectError | None:
    for path in file.secrets:
        if secrets[path].is_rolled_back:
            return ProjectError(
                "older",
                f"The server no longer has the version {state.versions[path].number} of {path} that {file.path} has "
                "received, usually because it was restored from a backup. Caveau leaves the file alone, because it may "
                "be the only copy of the newer values.",
            )
    return None


def loss_objection(
    file: File, state: State, source: Source, secrets: Mapping[str, Fetched], lost: set[str]
) -> ProjectError | None:
    """``kv put`` in place of ``kv patch`` must not give a service an empty password, but a rollback is deliberate."""
    for path in file.secrets:
        if lost and (held := state.versions.get(path)):
            lost = lost - source.names_removed_by_rollback(path, held.number, secrets[path].version.number)
    if lost:
        return ProjectError(
            "missing",
            f"{file.path} would lose {format_names(lost)}, which the secret no longer has. Caveau leaves the file "
            'alone, because "kv put" removes fields by accident. To put a field back, run "caveau kv patch". To remove '
            "the variable, delete its line from the file.",
        )
    return None


def reference_objection(file: File, old: bytes, new: bytes) -> ProjectError | None:
    """An import expands ``URL=db://${PASSWORD}``, so a rotation of the password alone leaves the old one in the URL.

    A change of the URL alone is held too, because it would remove the reference that protects later rotations.
    """
    with suppress(dotenv.DotenvError, UnicodeDecodeError):  # Such a file has no references.
        if names := format_names(dotenv.contradicted_references(decode_file_text(old), parse_env(new, raw=False))):
            problem = f"{file.path} builds {names} from other variables, but the secret has a different result."
            advice = f"Change {names} or those variables in the secret, or edit the line in the file."
            return ProjectError("render", f"{problem} {advice}")
    return None


def quoting_objection(project: Project, file: File, changed: Mapping[str, str]) -> ProjectError | None:
    if (quoted := dotenv.quoted_names(changed)) and (unit := _quadlet_reading(project, file)):
        return ProjectError(
            "render",
            f"{file.path} would have quotes around {format_names(quoted)}, which Podman passes to the container of "
            f'{unit}. Set raw = true in the [[file]] of {FILE_NAME}, or add -raw to "caveau sync add".',
        )
    names = dotenv.compose_only_names(changed)
    if not names or uses_compose(project) or compose_files(project.directory):
        return None
    return ProjectError(
        "render",
        f"In {file.path}, only Compose would read {format_names(names)} correctly, and systemd or a shell would not. "
        "Choose a value without backticks and control characters, or deliver it as a field.",
    )


def _quadlet_reading(project: Project, file: File) -> Path | None:
    """Return a unit that gives this env file to Podman. In its other sections, systemd reads the file instead."""
    path = Path(os.path.realpath(project.directory / file.path))
    directories = project.directory, path.parent, *(Path(os.path.expanduser(name)) for name in _QUADLET_DIRECTORIES)
    for directory in directories:
        with suppress(OSError):
            for unit in filter(Path.is_file, sorted(directory.glob("*.container"))):
                section = unit.read_text(errors="replace").partition("[Container]")[2].partition("\n[")[0]
                section = expand_unit_name(section, unit.stem).replace("%h", os.path.expanduser("~"))
                names = re.findall(r"(?m)^EnvironmentFile *= *(.*\S)", section)
                if any(os.path.realpath(directory / name) == str(path) for name in names):
                    return unit
    return None
