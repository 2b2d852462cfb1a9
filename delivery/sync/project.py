"""A project's ``caveau.toml``."""

from __future__ import annotations

import os
import re
import tomllib
import unicodedata
from pathlib import Path
from typing import Any, NamedTuple

from ...agent.errors import format_error
from ...common import durations
from ...common.host.owners import resolve_owner
from ...common.text import NOT_TEXT_MESSAGE, decode_file_text, unix_newlines
from ..reading import canonical_path
from .errors import ProjectError
from .trust import require_trusted

FILE_NAME = "caveau.toml"
MAX_NAME_LENGTH = 256  # of a project or a secret's path in a report
CERTIFICATE_FIELDS = ("certificate", "private_key")
BUNDLE_FIELD = "pem_bundle"  # the certificate, its chain and its key in one file
CERTIFICATE_PREFIX = "/certificate:"  # It begins the path of a certificate, and that of no secret.
_MAX_CERTIFICATE_NAMES_LENGTH = 4096
_MAX_SOURCE_BYTES = 1 << 20
_PROJECT_KEYS: dict[str, type] = {"compose": list, "command": list, "timeout": str, "apply_edits": bool}
_FILE_KEYS: dict[str, type] = {"path": str, "secret": list, "mode": str, "owner": str}
_CERTIFICATE_KEYS: dict[str, type] = {"names": list, "path": str, "key_path": str, "mode": str, "owner": str}
_TYPE_NAMES = {str: "a string in quotes", list: 'a list of strings, such as ["a", "b"]', bool: "true or false"}


class File(NamedTuple):
    """A ``[[file]]`` table, or one of the two files of a ``[[certificate]]``.

    ``template`` is the template's text. A ``mode``, ``user`` or ``group`` of -1 is not set.
    """

    path: str
    secrets: tuple[str, ...]
    field: str | None
    template: str | None
    delimiters: tuple[str, ...]
    raw: bool
    allow: tuple[str, ...]
    mode: int
    user: int
    group: int

    @property
    def is_env(self) -> bool:
        return self.field is None and self.template is None

    @property
    def is_certificate(self) -> bool:
        return self.secrets[0].startswith(CERTIFICATE_PREFIX)

    @property
    def is_key(self) -> bool:
        return self.is_certificate and self.field in ("private_key", BUNDLE_FIELD)


class Project(NamedTuple):
    directory: Path
    files: tuple[File, ...]
    compose: tuple[str, ...]
    command: tuple[str, ...]
    timeout_seconds: float
    apply_edits: bool
    reloads_automatically: bool  # it has `command = []`

    @property
    def secrets(self) -> list[str]:
        return sorted({path for file in self.files for path in file.secrets})


def certificate_names(path: str) -> list[str]:
    """Return the DNS names if ``path`` stands for a certificate, and otherwise an empty list."""
    return path.removeprefix(CERTIFICATE_PREFIX).split(",") if path.startswith(CERTIFICATE_PREFIX) else []


def load_project(directory: Path, text: str | None = None) -> Project:
    """Read the project file, or ``text`` in its place, and the templates. Raises ProjectError."""
    try:
        require_trusted(directory)
        table = _parse_toml(read_project_text(directory) if text is None else text)
        entries, certificates = _pop_tables(table, "file"), _pop_tables(table, "certificate")
        _check_keys(table, _PROJECT_KEYS)
        if not (entries or certificates):
            raise ValueError("it needs a [[file]] table for each file")
        files = tuple(_parse_file(directory, entry) for entry in entries)
        files += tuple(file for entry in certificates for file in _parse_certificate(entry))
        if certificates and not ("command" in table or table.get("compose")):
            raise ValueError(
                "a service keeps its old certificate until it is reloaded, so set command or compose. If the service "
                "reloads the files automatically, set command = []"
            )
        sources = {FILE_NAME, *(entry["template"] for entry in entries if "template" in entry)}
        taken = {os.path.realpath(directory / name) for name in sources}
        for file in files:
            if (target := os.path.realpath(directory / file.path)) in taken:
                raise ValueError(f"{file.path} is declared twice, or is a template or this file")
            taken.add(target)
            if file.raw and file.path == ".env" and table.get("compose"):
                raise ValueError(".env cannot be raw, because Compose would interpret the quotes and $ in its values")
        if not 0 < (timeout := durations.parse_nanoseconds(table.get("timeout", "10m"))) <= 24 * durations.HOUR:
            raise ValueError("timeout must be positive, and at most 24h")
    except OSError as error:
        advice = '. Run "caveau sync remove" with this path. If the project has moved, run "caveau sync add" there.'
        advice = "" if os.path.exists(directory) else advice
        raise ProjectError("config", format_error(error) + advice) from None
    except ValueError as error:
        raise ProjectError("config", f"{FILE_NAME}: {error}") from None
    compose, command = (tuple(table.get(key, ())) for key in ("compose", "command"))
    apply_edits, reloads_automatically = table.get("apply_edits", False), table.get("command") == []
    return Project(directory, files, compose, command, timeout / durations.SECOND, apply_edits, reloads_automatically)


def read_project_text(directory: Path) -> str:
    """Read the project file. Raises OSError or ProjectError."""
    try:
        return unix_newlines(decode_file_text(read_source(directory / FILE_NAME)))
    except UnicodeDecodeError:
        raise ProjectError("config", f"{FILE_NAME} {NOT_TEXT_MESSAGE}.") from None


def read_source(path: Path) -> bytes:
    """Read the project file or a template. Raises OSError or ProjectError."""
    require_trusted(path)
    if not path.is_file() or path.stat().st_size > _MAX_SOURCE_BYTES:
        raise ProjectError("config", f"{path} must be a regular file of at most 1 MiB.")
    return path.read_bytes()


def _parse_toml(text: str) -> dict[str, Any]:
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:  # Text that was copied from a web page may have invisible characters.
        position = re.search(r"line (\d+), column (\d+)", str(error))
        character = text.split("\n")[int(position[1]) - 1][int(position[2]) - 1 :][:1] if position else ""
        if character.isascii():
            raise
        name = unicodedata.name(character, "unnamed").lower()
        raise ValueError(f"{error}. Retype the character there, which is U+{ord(character):04X} ({name}).") from None


def _pop_tables(table: dict[str, Any], name: str) -> list[dict[str, Any]]:
    entries = table.pop(name, [])
    if not (isinstance(entries, list) and all(isinstance(entry, dict) for entry in entries)):
        raise ValueError(f"it needs a [[{name}]] table for each {name}")
    if misplaced := {key for entry in entries for key in entry} & _PROJECT_KEYS.keys():
        raise ValueError(f"move {min(misplaced)} above the first [[{name}]]")
    return entries


def _parse_certificate(entry: dict[str, Any]) -> list[File]:
    _check_keys(entry, _CERTIFICATE_KEYS)
    if not all(entry.get(key) for key in ("names", "path", "key_path")):
        raise ValueError("each [[certificate]] needs names, a path and a key_path")
    names = dict.fromkeys(name.lower().removesuffix(".") for name in entry["names"])
    for name in names:
        if not re.fullmatch("[a-z0-9.-]+", name):
            raise ValueError(
                f"the certificate name {name[:256]!a} must be a DNS name such as nas.home.arpa, without wildcards or "
                "underscores"
            )
    if len(text := ",".join(names)) > _MAX_CERTIFICATE_NAMES_LENGTH:
        raise ValueError(f"the names of a certificate are limited to {_MAX_CERTIFICATE_NAMES_LENGTH} characters")
    paths = _parse_path(entry["path"]), _parse_path(entry["key_path"])
    fields = {paths[0]: BUNDLE_FIELD} if paths[0] == paths[1] else dict(zip(paths, CERTIFICATE_FIELDS, strict=True))
    return [
        File(path, (CERTIFICATE_PREFIX + text,), field, None, (), False, (), *_parse_permissions(entry))
        for path, field in fields.items()
    ]


def _parse_path(path: str) -> str:
    if path.startswith("~"):
        raise ValueError("a path must be absolute, or relative to the project, and cannot start with ~")
    return str(Path(path))


def _parse_permissions(entry: dict[str, Any]) -> tuple[int, int, int]:
    """Return the mode, the user and the group."""
    if "mode" in entry and not re.fullmatch("0?[4-7][0-7]{2}", entry["mode"]):
        raise ValueError('mode must be like "0640", and let the owner read the file')
    user, _, group = entry.get("owner", "").partition(":")
    return int(entry.get("mode", "-1"), 8), *resolve_owner(user, group)


def _parse_file(directory: Path, entry: dict[str, Any]) -> File:
    if isinstance(entry.get("secret"), str):
        entry["secret"] = [entry["secret"]]
    if "template" in entry:
        _check_keys(entry, _FILE_KEYS | {"template": str, "delimiters": list})
    else:
        _check_keys(entry, _FILE_KEYS | ({"field": str} if "field" in entry else {"raw": bool, "allow": list}))
    if not entry.get("path") or not entry.get("secret"):
        raise ValueError("each [[file]] needs a path and a secret")
    secrets = tuple(map(canonical_path, entry["secret"]))
    if not all(0 < len(path) <= MAX_NAME_LENGTH and path.isprintable() and "?" not in path for path in secrets):
        raise ValueError(f"a secret's path must have 1 to {MAX_NAME_LENGTH} printable characters, and no query")
    if len(delimiters := tuple(entry.get("delimiters", ("{{", "}}")))) != 2 or not all(delimiters):
        raise ValueError('delimiters must be like ["[[", "]]"]')
    template = None
    if "template" in entry:
        template = read_source(directory / entry["template"]).decode(errors="surrogateescape")
    return File(
        _parse_path(entry["path"]), secrets, entry.get("field"), template, delimiters, entry.get("raw", False),
        tuple(entry.get("allow", ())), *_parse_permissions(entry),
    )  # fmt: skip


def _check_keys(table: dict[str, Any], types: dict[str, type]) -> None:
    for key, value in table.items():
        if key not in types:
            raise ValueError(f"unexpected key {key[:40]!a}; this table can have {', '.join(types)}")
        texts = value if isinstance(value, list) else [str(value)]
        if not isinstance(value, types[key]) or not all(isinstance(text, str) and "\0" not in text for text in texts):
            raise ValueError(f"{key} must be {_TYPE_NAMES[types[key]]}")
