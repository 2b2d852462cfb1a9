"""Turns the flags of ``caveau run`` or ``exec`` and the fields of secrets into variables."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from ...agent.variables import format_skipped_fields
from ...cli import terminal
from ...cli.errors import CommandError
from ...cli.flags import Flags
from ..fields import VARIABLE_NAME, field_text, unsafe_names
from ..reading import canonical_path
from .watcher import Secrets

FILE_SUFFIX = "_FILE"  # appended to the name of a variable that holds a file path
_MAX_SUGGESTED_NAMES = 20


class Delivery(NamedTuple):
    """The variables for the command's environment, and the text of each ``-env-file``."""

    variables: dict[str, str]
    env_files: dict[str, str]


class Selection:
    """The secrets that the flags select. Raises CommandError if a flag is malformed."""

    def __init__(self, flags: Flags, *, is_machine: bool) -> None:
        self._is_machine = is_machine
        self._suffix = FILE_SUFFIX if flags.get_bool("files") else ""
        self._secrets = [canonical_path(path) for path in flags.get_strings("secret")]
        self._chosen: dict[str, tuple[str, str]] = {}  # the path and field of each -env
        for name, source in flags.get_pairs("env").items():
            path, _, field = source.rpartition("#")
            if not path or not field or not VARIABLE_NAME.fullmatch(name):
                raise CommandError(f"-env={name}={source}: write -env=NAME=PATH#FIELD", 1)
            self._chosen[name] = canonical_path(path), field
        self.env_files: dict[str, list[str]] = {}
        """The secrets of each file. An empty path stands for those of the environment."""
        for text in flags.get_strings("env-file"):
            file, sign, path = text.partition("=")
            if not file or (sign and not canonical_path(path)):
                raise CommandError(f"-env-file={text}: write -env-file=FILE or -env-file=FILE=PATH", 1)
            self.env_files.setdefault(os.path.abspath(file), []).append(canonical_path(path))
        of_files = (path for paths in self.env_files.values() for path in paths if path)
        self.paths = list(dict.fromkeys([*self._secrets, *(path for path, _ in self._chosen.values()), *of_files]))
        if not self.paths:
            raise CommandError("No secrets specified. Use -secret=PATH or -env=NAME=PATH#FIELD.", 1)
        self._allowed = {name for names in flags.get_strings("allow") for name in names.split(",")}
        self._warnings: set[str] = set()
        self._skipped: set[str] = set()

    def check_skipped(self) -> None:
        """Raise CommandError if a user at a terminal would start a service without some of its variables.

        Without COMPOSE_PROJECT_NAME, for example, a project gets new, empty volumes. An unattended start only warns,
        so that a field that was added later cannot keep the services down after a power cut.
        """
        if self._skipped and self._is_machine and sys.stderr.isatty():
            raise CommandError("The command was not started. Allow, rename or remove these fields.", 1)

    def apply(self, secrets: Secrets) -> Delivery:
        """Raises CommandError if a field is missing, or cannot be written to a file."""
        variables = self._safe_fields(secrets, self._secrets, self._suffix, protects_host=self._is_machine)
        variables |= self._chosen_fields(secrets, self.paths)
        return Delivery(variables, {file: self._env_file(secrets, file) for file in self.env_files})

    def _env_file(self, secrets: Secrets, file: str) -> str:
        from ...cli import dotenv

        listed = self.env_files[file]
        paths = [path for entry in listed for path in ([entry] if entry else self._secrets)]
        # Compose takes its own settings from .env, and from any file that --env-file names.
        variables = self._safe_fields(secrets, paths, "", protects_host=True)
        for name in sorted(variables.keys() - self._allowed - self._chosen.keys()):
            try:
                dotenv.render({name: variables[name]})
            except dotenv.DotenvError:
                del variables[name]
                self._skipped.add(name)
                self._warn_once(format_skipped_fields(file, {name: "not usable in an env file"}, "Rename the field."))
        try:
            return dotenv.render(variables | self._chosen_fields(secrets, self.paths if "" in listed else paths))
        except dotenv.DotenvError as error:
            raise CommandError(f"Cannot write {file}: {error}", 1) from None

    def _safe_fields(
        self, secrets: Secrets, paths: Iterable[str], suffix: str, *, protects_host: bool
    ) -> dict[str, str]:
        """Return the fields that are safe as variables, and warn about the others. Later secrets take precedence."""
        variables: dict[str, str] = {}
        for path in paths:
            unsafe = unsafe_names(secrets[path], self._allowed, suffix=suffix, protects_host=protects_host)
            variables |= {
                name: self._text(value) for name, value in sorted(secrets[path].items()) if name not in unsafe
            }
            if skipped := {name: reason for name, reason in unsafe.items() if name not in self._chosen}:
                self._report_unsafe(path, skipped)
        return variables

    def _report_unsafe(self, path: str, skipped: Mapping[str, str]) -> None:
        remedy = f"To set one anyway, use -env=NAME={path}#FIELD"
        if self._is_machine and (names := [name for name in skipped if re.fullmatch(r"\w{1,64}", name, re.ASCII)]):
            self._skipped.update(names)
            remedy = f"If you trust everyone who can edit it, add -allow={','.join(names[:_MAX_SUGGESTED_NAMES])}"
        self._warn_once(format_skipped_fields(path, skipped, remedy))

    def _warn_once(self, warning: str) -> None:
        if warning not in self._warnings:
            self._warnings.add(warning)
            terminal.warn(warning)

    def _chosen_fields(self, secrets: Secrets, paths: list[str]) -> dict[str, str]:
        variables = {}
        for name, (path, field) in self._chosen.items():
            if field not in secrets[path]:
                raise CommandError(f"Error reading {path}: field {field} does not exist", 1)
            if path in paths:
                variables[name] = self._text(secrets[path][field])
        return variables

    def _text(self, value: Any) -> str:
        return field_text(value, exact_numbers=self._is_machine)
