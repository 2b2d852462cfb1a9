"""Warns about passwords that are written out in a Compose file, which no delivery reaches. It changes no status."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress

from ..errors import ProjectError
from ..project import File
from ..rendering import format_names, values_of
from ..state import Copy, State, digest
from . import settings
from .client import Compose
from .model import Model
from .proof import basis_of, texts_read

MIN_UNIQUE_LENGTH = 16  # An old password such as "postgres" may remain as the name of a user.
_MAX_COPIES = 100
_SECRET_NAME = re.compile(
    r"(?i)PASS(WORD|WD|PHRASE)|SECRET|TOKEN|CREDENTIAL|(PASS|PWD?|KEY|SALT|PEPPER)(?![a-z])",
)
# These describe a secret, as in PASSWORD_FILE or TOKEN_TTL.
_DESCRIPTIVE_NAME = re.compile(r"(?i)[_.-](FILE|PATH|DIR|NAME|ID|TTL|LENGTH|ENABLED|ENDPOINT|UR[IL])$|PUBLIC")
_SWITCHES = ("true", "false", "yes", "no", "on", "off", "0", "1")

Values = Collection[tuple[str, str]]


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
    """Keep the old values that the Compose files still have. This calls Compose only if the files have changed."""
    if (basis := basis_of(compose, {})) == state.copies_basis:
        return state
    with suppress(ProjectError):
        state = state._replace(copies=_located(compose.model_as_written(), state.copies))
    return state._replace(copies_basis=basis)


def describe_old(copies: Iterable[Copy]) -> list[str]:
    return [
        f"The Compose file has an old value of {format_names([copy.name])} in {place}, so that service has not "
        f'received the change. {_advice(copy)}, and run "docker compose up -d".'
        for copy in copies
        for place in copy.places
    ]


def describe_current(compose: Compose, values: Values) -> list[str]:
    """Return a warning for each place where a Compose file has one of these values. Raises ProjectError."""
    managed = {str((compose.project.directory / file.path).resolve()) for file in compose.project.files}
    texts = [text for path, text in texts_read(compose, {}).items() if path not in managed]
    # Most projects have no copy, and need no call of Compose. Its files double each "$".
    written = [(name, value) for name, value in values if any(value.replace("$", "$$").encode() in t for t in texts)]
    return [
        f"The Compose file has the value of {format_names([copy.name])} in {place}. A change will not reach that "
        f"service, and the file may be in Git. {_advice(copy)}."
        for copy in (_located(compose.model_as_written(), _candidates(written)) if written else ())
        for place in copy.places
    ]


def _advice(copy: Copy) -> str:
    return f"Replace the value with ${{{format_names([copy.name])}}} or another reference to the delivered file"


def _candidates(values: Values) -> list[Copy]:
    return [Copy(name, digest([name, value]), len(value)) for name, value in sorted(values)]


def _located(model: Model, copies: Sequence[Copy]) -> list[Copy]:
    written = {service: settings.of_service(model.service(service)) for service in sorted(model.services)}
    located = (copy._replace(places=_places(copy, written)) for copy in copies)
    return [copy for copy in located if copy.places]


def _places(copy: Copy, written: Mapping[str, settings.Settings]) -> list[str]:
    places = []
    for service, texts in written.items():
        if holders := [setting for setting, text in texts.items() if _has_copy(setting, text, copy)]:
            places.append(f"{settings.describe(holders)} of the service {format_names([service])}")
    return places


def _has_copy(setting: settings.Setting, text: str, copy: Copy) -> bool:
    if copy.length < MIN_UNIQUE_LENGTH:
        return setting == ("environment", copy.name) and digest([copy.name, text]) == copy.value
    parts = (text[start : start + copy.length] for start in range(len(text) - copy.length + 1))
    return any(digest([copy.name, part]) == copy.value for part in parts)
