"""Turns the selected fields of secrets into variables, and skips those that are unsafe."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from ...agent.variables import format_skipped_fields
from ...cli import terminal
from ...cli.errors import CommandError
from ..fields import field_text, unsafe_names
from .selection import Selection
from .watcher import Secrets

_MAX_SUGGESTED_NAMES = 20


class Delivery(NamedTuple):
    """The variables for the command's environment, and the text of each ``-env-file``."""

    variables: dict[str, str]
    env_files: dict[str, str]


class VariableBuilder:
    """Warns only once about each skipped field, however often the secrets change."""

    def __init__(self, selection: Selection) -> None:
        self._selection = selection
        self._warnings: set[str] = set()
        self._skipped: set[str] = set()

    def check_skipped(self) -> None:
        """Raise CommandError if a user at a terminal would start a service without some of its variables.

        Without COMPOSE_PROJECT_NAME, for example, a project gets new, empty volumes. An unattended start only warns,
        so that a field that was added later cannot keep the services down after a power cut.
        """
        if self._skipped and self._selection.is_machine and sys.stderr.isatty():
            raise CommandError("The command was not started. Allow, rename or remove these fields.", 1)

    def build(self, secrets: Secrets) -> Delivery:
        """Raises CommandError if a field is missing, or cannot be written to a file."""
        selection = self._selection
        variables = self._safe_fields(secrets, selection.secrets, selection.suffix, protects_host=selection.is_machine)
        variables |= self._chosen_fields(secrets, selection.paths)
        return Delivery(variables, {file: self._env_file(secrets, file) for file in selection.env_files})

    def _env_file(self, secrets: Secrets, file: str) -> str:
        from ...cli import dotenv

        listed = self._selection.env_files[file]
        paths = [path for entry in listed for path in ([entry] if entry else self._selection.secrets)]
        # Compose takes its own settings from .env, and from any file that --env-file names.
        variables = self._safe_fields(secrets, paths, "", protects_host=True)
        for name in sorted(variables.keys() - self._selection.allowed - self._selection.chosen.keys()):
            try:
                dotenv.render({name: variables[name]})
            except dotenv.DotenvError:
                del variables[name]
                self._skipped.add(name)
                self._warn_once(format_skipped_fields(file, {name: "not usable in an env file"}, "Rename the field."))
        try:
            return dotenv.render(
                variables | self._chosen_fields(secrets, self._selection.paths if "" in listed else paths)
            )
        except dotenv.DotenvError as error:
            raise CommandError(f"Cannot write {file}: {error}", 1) from None

    def _safe_fields(
        self, secrets: Secrets, paths: Iterable[str], suffix: str, *, protects_host: bool
    ) -> dict[str, str]:
        """Return the fields that are safe as variables, and warn about the others. Later secrets take precedence."""
        variables: dict[str, str] = {}
        for path in paths:
            unsafe = unsafe_names(secrets[path], self._selection.allowed, suffix=suffix, protects_host=protects_host)
            variables |= {
                name: self._text(value) for name, value in sorted(secrets[path].items()) if name not in unsafe
            }
            if skipped := {name: reason for name, reason in unsafe.items() if name not in self._selection.chosen}:
                self._report_unsafe(path, skipped)
        return variables

    def _report_unsafe(self, path: str, skipped: Mapping[str, str]) -> None:
        remedy = f"To set one anyway, use -env=NAME={path}#FIELD"
        names = [name for name in skipped if re.fullmatch(r"\w{1,64}", name, re.ASCII)]
        if names and self._selection.is_machine:
            self._skipped.update(names)
            remedy = f"If you trust everyone who can edit it, add -allow={','.join(names[:_MAX_SUGGESTED_NAMES])}"
        self._warn_once(format_skipped_fields(path, skipped, remedy))

    def _warn_once(self, warning: str) -> None:
        if warning not in self._warnings:
            self._warnings.add(warning)
            terminal.warn(warning)

    def _chosen_fields(self, secrets: Secrets, paths: list[str]) -> dict[str, str]:
        variables = {}
        for name, (path, field) in self._selection.chosen.items():
            if field not in secrets[path]:
                raise CommandError(f"Error reading {path}: field {field} does not exist", 1)
            if path in paths:
                variables[name] = self._text(secrets[path][field])
        return variables

    def _text(self, value: Any) -> str:
        return field_text(value, exact_numbers=self._selection.is_machine)
