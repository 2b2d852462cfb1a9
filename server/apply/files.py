"""Reads a directory of declarative configuration files.

Every ``.yaml``, ``.yml``, ``.hcl`` and ``.json`` file is read, including those in subdirectories. Hidden files are
skipped, and so are files that are included as the value of a field, as in ``policy: "@shop.hcl"``.

A file whose extension differs only in letter case, such as ``home.YAML``, is reported but not read. Existing
directories may contain such files, and applying them unannounced could grant access or delete objects.
"""

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from ...common.text import NOT_TEXT_MESSAGE, decode_file_text
from .documents import DocumentItem, parse
from .entry import ConfigFilesError, DeclaredConfig, Entry
from .paths import unquote
from .references import Literal, expand_references, is_object, iter_strings, literal, referenced_names
from .sops import decrypt_file, is_encrypted
from .tree import EXTERNAL_LINK_MESSAGE, OutsideTree, Tree

_SUFFIXES = (".hcl", ".json", ".yaml", ".yml")
_SECTIONS = ("owns", "tests", "variables")
_MAX_FILE_BYTES = 64 << 20


def load(path: Path, overrides: Mapping[str, Any] | None = None, *, anywhere: bool = False) -> DeclaredConfig:
    """Load a directory or a single file. ``overrides`` sets variables. Raises ConfigFilesError if the files are
    invalid.

    A symlink to a file outside the directory is followed only if ``anywhere`` is set. Set it only if the user who
    requests the load wrote the files, or can read the linked file anyway.
    """
    reader = _Reader(Tree(path), anywhere=anywhere)
    reader.read_all()
    try:
        return reader.build_config(overrides or {})
    except ConfigFilesError as error:
        raise ConfigFilesError(
            "\n".join([str(error), *(f"{name}: {EXTERNAL_LINK_MESSAGE}" for name in reader.external_links)])
        ) from None


def load_variables(file: Path) -> dict[str, Any]:
    """Read variable values from a file, which may be encrypted. Raises ConfigFilesError if it is invalid."""
    reader = _Reader(Tree(file), anywhere=True)
    return {part.key: part.value for part in reader.parse_file(file.resolve())}


class _Reader:
    """Parses the files of a directory tree and combines them into a ``DeclaredConfig``."""

    def __init__(self, tree: Tree, *, anywhere: bool) -> None:
        self._tree = tree
        self._anywhere = anywhere
        self._parts: dict[Path, Sequence[DocumentItem]] = {}
        self._failed: dict[Path, ConfigFilesError] = {}
        self._wrong_case: list[Path] = []
        self.external_links: list[str] = []
        self._warnings: list[str] = []

    def read_all(self) -> None:
        """Parse all files. Raises ConfigFilesError if a directory cannot be read."""
        single = not self._tree.is_directory
        try:
            for path in self._tree.files():
                if single or path.name.endswith(_SUFFIXES):
                    self._read(path)
                elif path.name.lower().endswith(_SUFFIXES):
                    self._wrong_case.append(path)
        except OSError as error:
            raise ConfigFilesError(f"{error.filename} cannot be read: {error.strerror}") from None
        if not self._anywhere:
            self.external_links += map(self._display_name, self._tree.external_links)

    def _read(self, path: Path) -> None:
        """Parse a file, deferring any error. The error is ignored if the file is included as the value of a field."""
        try:
            self._parts[path] = self.parse_file(path)
        except OutsideTree:
            self.external_links.append(self._display_name(path))
        except ConfigFilesError as error:
            self._failed[path] = error

    def parse_file(self, path: Path) -> Sequence[DocumentItem]:
        """Return the top-level items of a file, decrypted if necessary. Raises ConfigFilesError or OutsideTree."""
        name = self._display_name(path)
        text = self._read_text(path, name, anywhere=self._anywhere)
        items = list(parse(name, text, self._warnings.append))
        return list(decrypt_file(name, text)) if is_encrypted(items) else items

    def build_config(self, overrides: Mapping[str, Any]) -> DeclaredConfig:
        """Combine the parsed files, except those included as field values. Raises ConfigFilesError if they are
        invalid.
        """
        included = {
            file
            for path, parts in self._parts.items()
            for part in parts
            for file in self._included_files(path, part.value)
        }
        for path, error in self._failed.items():
            if path not in included:
                raise error
        warnings = (*self._check_skipped_files(included), *dict.fromkeys(self._warnings))
        parts = [
            (path, part) for path, file_parts in self._parts.items() if path not in included for part in file_parts
        ]
        variables = self._resolve_variables(parts, overrides)
        entries: list[Entry] = []
        seen: dict[str, str] = {}
        owned: list[str] = []
        tests: list[Entry] = []
        for path, part in parts:
            origin = f"{self._display_name(path)}:{part.line}"
            if part.key == "owns":
                owned += _parse_owned_paths(part.value, origin)
            elif part.key == "tests":
                tests += _parse_tests(part.value, variables, origin)
            elif part.key != "variables":
                new_entries = list(self._entries(path, part, origin, variables))
                for entry in new_entries[:1]:
                    if seen.setdefault(entry.path, origin) != origin:
                        raise ConfigFilesError(f"{origin}: {entry.path} is already declared in {seen[entry.path]}")
                entries += new_entries
        return DeclaredConfig(
            tuple(entries), variables, tuple(owned), tuple(tests), tuple(self.external_links), warnings
        )

    def _check_skipped_files(self, included: set[Path]) -> tuple[str, ...]:
        """Return warnings about files that were not read. Raises ConfigFilesError if there are only such files."""
        warnings = tuple(
            f"{self._display_name(path)} is ignored because its extension is not in lower case. "
            f"To apply it, rename it to {path.stem}{path.suffix.lower()}"
            for path in self._wrong_case
            if path not in included
        )
        if self._parts:
            return warnings
        if warnings:
            raise ConfigFilesError("\n".join(warnings))
        return (f"no configuration file was read. File names must end in one of {', '.join(_SUFFIXES)}",)

    def _entries(self, path: Path, part: DocumentItem, origin: str, variables: Mapping[str, Any]) -> Iterator[Entry]:
        """Yield the objects of a top-level item. A list declares several objects that are created at the same path."""
        if part.key == "path" and part.labels:
            raise ConfigFilesError(
                f'{origin}: this file is a policy. Reference it from a policy object: policy = "@{path.name}"'
            )
        if "/" not in part.key.strip("/") or part.labels:
            raise ConfigFilesError(
                f"{origin}: {part.key} must be the API path of an object, or one of {', '.join(_SECTIONS)}"
            )
        key = str(expand_references(part.key, lambda name: _lookup_variable(variables, name, origin)))
        api_path = unquote(part.key) or key.strip("/")
        for fields in part.value if isinstance(part.value, list) else [part.value or {}]:
            if not isinstance(fields, dict):
                raise ConfigFilesError(f"{origin}: {api_path} must be a mapping of fields, such as type: kv")
            yield Entry(api_path, self._expand_includes(path, fields, origin), origin)

    # -- variables ---------------------------------------------------------------------------------

    def _resolve_variables(
        self, parts: Sequence[tuple[Path, DocumentItem]], overrides: Mapping[str, Any]
    ) -> dict[str, Any]:
        """Merge the declared variables with ``overrides``. Raises ConfigFilesError for an unknown or unset variable."""
        declared: dict[str, Any] = {}
        for path, part in parts:
            if part.key == "variables":
                if not isinstance(part.value, dict):
                    raise ConfigFilesError(
                        f"{self._display_name(path)}:{part.line}: variables must be a mapping of names to values"
                    )
                declared |= part.value
        used = {name for _, part in parts for name in referenced_names([part.key, part.value]) if not is_object(name)}
        if unknown := sorted(overrides.keys() - declared.keys() - used):
            raise ConfigFilesError(f"no file uses the variable {unknown[0]}")
        variables = {**declared, **overrides}
        if missing := sorted(name for name in used if variables.get(name) is None):
            raise ConfigFilesError(f"the variable {missing[0]} has no value")
        return {name: literal(value) for name, value in variables.items()}

    # -- files as values ---------------------------------------------------------------------------

    def _included_files(self, path: Path, value: Any) -> Iterator[Path]:
        """Return the files that ``value``, which is in the file ``path``, includes with ``@``."""
        return (Path(os.path.normpath(path.parent / text[1:])) for text in iter_strings(value) if text.startswith("@"))

    def _expand_includes(self, path: Path, value: Any, origin: str, field: str = "") -> Any:
        """Return ``value`` with each ``@file`` replaced by the file's content. ``\\@`` is a literal ``@``, as in the
        CLI.
        """
        if isinstance(value, dict):
            return {key: self._expand_includes(path, item, origin, key) for key, item in value.items()}
        if isinstance(value, list):
            return [self._expand_includes(path, item, origin, field) for item in value]
        if not isinstance(value, str) or isinstance(value, Literal):
            return value
        if re.match(r"\\+@", value):
            return value[1:]
        for file in self._included_files(path, value):
            # The value may be a password, so it must not appear in error messages.
            error_prefix = f"{origin}: {field} starts with @, so it refers to a file, but that file"
            try:
                return Literal(self._read_text(file, error_prefix, is_value=True))
            except OutsideTree:
                raise ConfigFilesError(f"{error_prefix} is outside the configuration directory") from None
            except ConfigFilesError as error:
                raise ConfigFilesError(f"{error}. For a literal @, start the value with \\@") from None
        return value

    def _read_text(self, path: Path, name: str, *, anywhere: bool = False, is_value: bool = False) -> str:
        """Read a text file, which error messages call ``name``. The encoding of a value is never guessed.

        Raises ConfigFilesError if it is unreadable, too large or not text, and OutsideTree if it is outside the
        directory.
        """
        try:
            if anywhere:
                with path.open("rb") as file:
                    raw = file.read(_MAX_FILE_BYTES + 1)
            else:
                raw = self._tree.read(path, _MAX_FILE_BYTES)
            if len(raw) > _MAX_FILE_BYTES:
                raise ConfigFilesError(f"{name} is larger than {_MAX_FILE_BYTES >> 20} MiB")
            return raw.decode("utf-8-sig") if is_value else decode_file_text(raw)
        except OSError as error:
            raise ConfigFilesError(f"{name} cannot be read: {error.strerror}") from None
        except UnicodeDecodeError:
            raise ConfigFilesError(f"{name} {NOT_TEXT_MESSAGE}") from None

    def _display_name(self, path: Path) -> str:
        """Return the path to show in messages: relative to the root directory, or only the file name if outside it."""
        return str(path.relative_to(self._tree.root)) if path.is_relative_to(self._tree.root) else path.name


def _lookup_variable(variables: Mapping[str, Any], name: str, origin: str) -> Any:
    """Return the value of a variable. Raises ConfigFilesError if ``name`` refers to an object instead."""
    if is_object(name):
        raise ConfigFilesError(f"{origin}: only variables can be used here, not ${{{name}}}")
    return variables[name]


def _parse_owned_paths(value: Any, origin: str) -> list[str]:
    paths = value if isinstance(value, list) else [value]
    if not all(isinstance(path, str) for path in paths):
        raise ConfigFilesError(f"{origin}: owns must be a list of paths, such as sys/policies/acl")
    return [path.strip("/") for path in paths]


def _parse_tests(value: Any, variables: Mapping[str, Any], origin: str) -> Iterator[Entry]:
    value = expand_references(value, lambda name: _lookup_variable(variables, name, origin))
    if not isinstance(value, dict) or not all(isinstance(subject_rules, dict) for subject_rules in value.values()):
        raise ConfigFilesError(f"{origin}: tests must be a mapping from each subject to what it can and cannot do")
    for subject, rules in value.items():
        yield Entry(unquote(subject) or subject, rules, origin)
