"""Decides what a project's files become, and whether they may be replaced. It writes nothing."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from contextlib import suppress
from itertools import zip_longest
from typing import Any, NamedTuple

from ....cli import dotenv
from ....framework.host.files import decode_file_text
from .errors import ProjectError
from .project import File, Project
from .rendering import format_names, parse_env, render, values_of
from .source import Fetched
from .state import Delivered, State, digest
from .target import Content, Target


class Change(NamedTuple):
    """``is_news`` means that the service may not have these values. ``objection`` is what ``-force`` overrules."""

    file: File
    old: Content | None
    new: Content
    delivered: Delivered
    is_news: bool
    objection: ProjectError | None


def plan(project: Project, state: State, secrets: Mapping[str, Fetched], force_command: str = "") -> list[Change]:
    """Return a change for each file, even if it stays the same. Raises ProjectError.

    With ``force_command``, which messages recommend, an objection is an error.
    """
    changes = [_plan_file(project, state, file, secrets) for file in project.files]
    for change in changes if force_command else ():
        if error := change.objection:
            keep = ""
            if change.old and error.reason != "render":
                keep = f"To keep the file, {_store_advice(project, change.file)}\n"
            last = state.files.get(change.file.path)
            if error.reason == "edited" and last and last.inputs != change.delivered.inputs:
                keep = f"An update is also waiting. Keeping the file discards it, unless you copy it in first.\n{keep}"
            raise ProjectError(error.reason, f"{error}\n{keep}To take the server's values, run: {force_command}")
    return changes


def _plan_file(project: Project, state: State, file: File, secrets: Mapping[str, Fetched]) -> Change:
    fields: dict[str, Any] = {name: value for path in file.secrets for name, value in secrets[path].fields.items()}
    old, last = Target(project.directory, file.path).read(), state.files.get(file.path)
    inputs = digest([file, fields])
    if old and last and (last.inputs, last.content) == (inputs, digest(old.data)):
        data = old.data  # A template with a salted hash or a date would otherwise change each time.
    else:
        data = render(file, fields, old.data if old else None)
    base = old or Content(b"")
    wanted = file.mode, file.user, file.group
    mode, user, group = (kept if value < 0 else value for value, kept in zip(wanted, base[1:4], strict=True))
    new = Content(data, mode, user, group, base.acl)
    delivered = Delivered(digest(data), digest(values_of(file, data)), inputs, sorted(fields) if file.is_env else [])
    has_new_values = last is not None and last.values != delivered.values
    objection = None
    if not old or old.data != data:
        objection = _edit_objection(file, old.data, data, last) if old else None
        if last and has_new_values and not objection:
            objection = _loss_objection(file, state, secrets, set(last.names) - set(delivered.names))
        if old and file.is_env and not file.raw and not objection:
            objection = _reference_objection(file, old.data, data)
    return Change(file, old, new, delivered, new != old or has_new_values, objection)


def _edit_objection(file: File, old: bytes, new: bytes, last: Delivered | None) -> ProjectError | None:
    if last and (last.content == digest(old) or last.values == digest(values_of(file, old))):
        return None
    line = [ours == theirs for ours, theirs in zip_longest(old.split(b"\n"), new.split(b"\n"))].index(False) + 1
    detail = " in the white space at its end." if old.rstrip() == new.rstrip() else f", first in line {line}."
    if file.is_env:
        try:
            before, after = (parse_env(data, raw=file.raw) for data in (old, new))
        except dotenv.DotenvError as error:
            detail = f". Before you can import it, correct these lines or write out their values:\n{error}"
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
    start = "has been edited" if last else "already exists"
    return ProjectError("edited", f"{file.path} {start}, and differs from {' and '.join(file.secrets)}{detail}")


def _loss_objection(file: File, state: State, secrets: Mapping[str, Fetched], lost: set[str]) -> ProjectError | None:
    for path in file.secrets:
        if secrets[path].is_rolled_back:
            return ProjectError(
                "older",
                f"The server's history of {path} lacks the version {state.versions[path].number} that "
                f"{file.path} has received. The server may have been restored from a backup.",
            )
    if lost:  # "kv put" in place of "kv patch" must not give a service an empty password.
        return ProjectError("missing", f"{file.path} would lose {format_names(lost)}, which the secret no longer has.")
    return None


def _reference_objection(file: File, old: bytes, new: bytes) -> ProjectError | None:
    """An import expands ``URL=db://${PASSWORD}``, so a rotation of the password alone leaves the old one in the URL.

    A change of the URL alone is held too, because it would remove the reference that protects later rotations.
    """
    with suppress(dotenv.DotenvError, UnicodeDecodeError):  # Such a file has no references.
        if names := format_names(dotenv.contradicted_references(decode_file_text(old), parse_env(new, raw=False))):
            problem = f"{file.path} builds {names} from other variables, but the secret has a different result."
            advice = f"Change {names} or those variables in the secret, or edit the line in the file."
            return ProjectError("render", f"{problem} {advice}")
    return None


def _store_advice(project: Project, file: File) -> str:
    if file.template is not None:
        return "change its template or the secret to match."
    if len(file.secrets) > 1:
        return "change the secrets to match."
    path, secret = str(project.directory / file.path), file.secrets[0]
    if file.is_env:
        words = ["import", "-replace", *["-raw"] * file.raw, secret, path]
    else:
        words = ["patch", secret, f"{file.field}=@{path}"]
    return f"log in as the secret's owner and run: caveau kv {shlex.join(words)}"
