"""Warns about passwords that are written out where no delivery reaches them. It changes no status."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from ....cli import dotenv
from ....common.text import decode_file_text
from ..errors import ProjectError
from ..project import File
from ..rendering import format_names, values_of
from ..state import Copy, State, digest
from . import settings
from .client import Compose
from .model import Model, real_paths
from .proof import basis_of

MIN_UNIQUE_LENGTH = 16  # An old password such as "postgres" may remain as the name of a user.
_MAX_COPIES = 100
_SECRET_NAME = re.compile(
    r"(?i)PASS(WORD|WD|PHRASE)|SECRET|TOKEN|CREDENTIAL|(PASS|PWD?|KEY|SALT|PEPPER)(?![a-z])",
)
# These describe a secret, as in PASSWORD_FILE or TOKEN_TTL.
_DESCRIPTIVE_NAME = re.compile(r"(?i)[_.-](FILE|PATH|DIR|NAME|ID|TTL|LENGTH|ENABLED|ENDPOINT|UR[IL])$|PUBLIC")
_SWITCHES = ("true", "false", "yes", "no", "on", "off", "0", "1")
_MAX_FILE_BYTES = 65536  # The search takes one digest for each byte.
_CONTENT = settings.Setting("file", "")
_CONTAINER = "the container of the service"
_RECREATE = 'To recreate it, run "docker compose up -d".'

Values = Collection[tuple[str, str]]


class _Readers(NamedTuple):
    """The services that name a file. An env file without any is for Compose's own interpolation."""

    services: set[str]
    is_env: bool


class _Holder(NamedTuple):
    """A service, a file or a container, with its ``texts`` and the ``services`` that get them."""

    place: str
    services: set[str]
    texts: settings.Settings

    def describe(self) -> str:
        return self.place if _CONTENT in self.texts else f"{settings.describe(self.texts)} of {self.place}"


def secrets_in(file: File, data: bytes) -> set[tuple[str, str]]:
    """Return the name and the value of each variable, or of the file's field, that is named like a secret."""
    values = values_of(file, data)
    if isinstance(values, bytes):
        values = {file.field: data.decode(errors="replace").strip()} if file.field else {}
    return {
        (name, value)
        for name, value in values.items()
        if value and value.lower() not in _SWITCHES and _SECRET_NAME.search(name) and not _DESCRIPTIVE_NAME.search(name)
    }


def with_replaced(state: State, old: Values, new: Values) -> State:
    """Remember the values that a delivery replaces, so that `reviewed` looks for them."""
    current = {copy.value for copy in _candidates(new)}  # A rollback makes a copy current again.
    known = {copy.value: copy for copy in (*_candidates(old), *state.copies) if copy.value not in current}
    return state._replace(copies=list(known.values())[:_MAX_COPIES], copies_basis="")


def reviewed(compose: Compose, state: State) -> State:
    """Keep the old values that the project's files still have, or that their containers have kept since.

    This calls Compose only if the files have changed, or while such a container exists.
    """
    if _basis(compose, state.copies_files) == state.copies_basis:
        return state
    try:
        model = compose.model_as_written()
    except ProjectError:
        return state._replace(copies_basis=_basis(compose, state.copies_files))
    files = _files_of(compose, model)
    in_files = _holders_in_files(compose, model, files, state.names)
    # A copy without places is from the latest delivery, whose own update takes care of the containers.
    in_containers = _holders_in_containers(compose) if any(copy.places for copy in state.copies) else []
    copies = []
    for copy in state.copies:
        written = _holding(copy, in_files)
        named = {service for holder in written for service in holder.services}
        left = [holder for holder in _holding(copy, in_containers if copy.places else []) if holder.services - named]
        if places := [*(holder.describe() for holder in written), *sorted({holder.place for holder in left})]:
            copies.append(copy._replace(places=places))
    paths = sorted(map(str, files))
    has_containers = any(place.startswith(_CONTAINER) for copy in copies for place in copy.places)
    return state._replace(
        copies=copies, copies_files=paths, copies_basis="" if has_containers else _basis(compose, paths)
    )


def describe_old(copies: Iterable[Copy]) -> list[str]:
    return [
        f"An old value of {format_names([copy.name])} is in {place}, which the change has not reached. "
        + (_RECREATE if place.startswith(_CONTAINER) else f'{_advice(copy)}, and run "docker compose up -d".')
        for copy in copies
        for place in copy.places
    ]


def describe_current(compose: Compose, values: Values, delivered: Collection[str]) -> list[str]:
    """Return a warning for each copy of these values, except in the ``delivered`` variables. Raises ProjectError."""
    if not values:
        return []
    model = compose.model_as_written()
    holders = _holders_in_files(compose, model, _files_of(compose, model), delivered)
    return [
        f"The value of {format_names([copy.name])} is also in {holder.describe()}. A change will not reach that copy, "
        f"and the file may be in Git. {_advice(copy)}."
        for copy in _candidates(values)
        for holder in _holding(copy, holders)
    ]


def _advice(copy: Copy) -> str:
    return f"Replace the value with ${{{format_names([copy.name])}}} or another reference to the delivered file"


def _candidates(values: Values) -> list[Copy]:
    return [Copy(name, digest([name, value]), len(value)) for name, value in sorted(values)]


def _basis(compose: Compose, paths: Iterable[str]) -> str:
    return digest([basis_of(compose, {}), [digest(_read(Path(path))) for path in paths]])


def _read(path: Path) -> bytes:
    with suppress(OSError):
        if path.is_file() and path.stat().st_size <= _MAX_FILE_BYTES:
            return path.read_bytes()
    return b""


def _files_of(compose: Compose, model: Model) -> dict[Path, _Readers]:
    """Return the files besides the Compose files from which Compose gives values to the services, by real path."""
    files = {path: _Readers(set(), is_env=True) for path in real_paths(compose.inputs.env_files)}
    for service in model.services:
        for names, is_env in ((model.env_files_of(service), True), (model.secret_files_of(service), False)):
            for path in real_paths(compose.inputs.directory / name for name in names):
                files.setdefault(path, _Readers(set(), is_env)).services.add(service)
    return files


def _holders_in_files(
    compose: Compose, model: Model, files: Mapping[Path, _Readers], delivered: Collection[str]
) -> list[_Holder]:
    """Return what the project's files have, except what a delivery writes."""
    project = compose.project
    managed = {Path(os.path.realpath(project.directory / file.path)): file for file in project.files}
    holders = [
        _Holder(f"the service {format_names([name])}", {name}, settings.of_service(model.service(name)))
        for name in sorted(model.services)
    ]
    for path, readers in sorted(files.items()):
        data = _read(path)
        if path in managed:
            texts = _additions(managed[path], data, delivered)
        else:
            texts = {_CONTENT: data.decode(errors="replace")}
            with suppress(dotenv.DotenvError, UnicodeDecodeError):
                if readers.is_env:
                    texts = _as_settings(dotenv.parse(decode_file_text(data), skip_unresolved=True))
        place = f"the file {format_names([os.path.relpath(path, os.path.realpath(project.directory))])}"
        holders.append(_Holder(place, readers.services or set(model.services), texts))
    return holders


def _additions(file: File, data: bytes, delivered: Collection[str]) -> settings.Settings:
    """Return the variables that the owner has added to a delivered file, except those that refer to others."""
    if isinstance(variables := values_of(file, data), bytes):
        return {}
    referring = re.findall(r"([\w.-]+)\s*=.*\$", data.decode(errors="replace"))
    return _as_settings({name: text for name, text in variables.items() if name not in (*delivered, *referring)})


def _as_settings(variables: Mapping[str, str]) -> settings.Settings:
    return {settings.Setting("environment", name): text for name, text in variables.items()}


def _holders_in_containers(compose: Compose) -> list[_Holder]:
    """Raises ProjectError if Docker is not running, so that the warning stays until that is known."""
    containers = list(filter(compose.is_local, compose.containers()))
    try:
        configs = compose.configs_of(containers)
    except ProjectError:  # This user may have Compose, but not Docker's own client.
        return []
    return [
        _Holder(f"{_CONTAINER} {format_names([each.service])}", {each.service}, settings.of_container(config))
        for each, config in configs
    ]


def _holding(copy: Copy, holders: Iterable[_Holder]) -> list[_Holder]:
    """Return the holders of a copy, each with only the settings that have it."""
    return [
        holder._replace(texts=texts)
        for holder in holders
        if (texts := {setting: text for setting, text in holder.texts.items() if _has_copy(setting, text, copy)})
    ]


def _has_copy(setting: settings.Setting, text: str, copy: Copy) -> bool:
    if copy.length < MIN_UNIQUE_LENGTH:
        return setting == ("environment", copy.name) and digest([copy.name, text]) == copy.value
    parts = (text[start : start + copy.length] for start in range(len(text) - copy.length + 1))
    return any(digest([copy.name, part]) == copy.value for part in parts)
