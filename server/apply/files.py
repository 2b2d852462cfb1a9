"""Reads a directory of declarative configuration files.

Every ``.yaml``, ``.yml``, ``.hcl`` and ``.json`` file is read, including those in subdirectories. Hidden files are
skipped, and so are files that are included as the value of a field, as in ``policy: "@shop.hcl"``.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from ...framework.files import decoded
from .documents import Part, parse
from .entry import Entry, Folder, FolderError
from .references import Literal, fill, is_object, literal, names, texts
from .sops import decrypted, is_encrypted
from .tree import LEFT_OUT, Outside, Tree

_SUFFIXES = (".hcl", ".json", ".yaml", ".yml")
_SECTIONS = ("owns", "tests", "variables")
_LARGEST = 64 << 20


def load(path: Path, overrides: Mapping[str, Any] | None = None, *, anywhere: bool = False) -> Folder:
    """Load a directory or a single file. ``overrides`` sets variables. Raises ConfigFilesError if the files are
    invalid.

    A symlink to a file outside the directory is followed only if ``anywhere`` is set. Set it only if the user who
    requests the load wrote the files, or can read the linked file anyway.
    """
    reader = _Reader(Tree(path), anywhere=anywhere)
    reader.read_all()
    try:
        return reader.folder(overrides or {})
    except FolderError as error:
        raise FolderError("\n".join([str(error), *(f"{name}: {LEFT_OUT}" for name in reader.outside)])) from None


def values(file: Path) -> dict[str, Any]:
    """Read variable values from a file, which may be encrypted. Raises ConfigFilesError if it is invalid."""
    reader = _Reader(Tree(file), anywhere=True)
    return {part.key: part.value for part in reader.parts(file.resolve())}


class _Reader:
    """Parses the files of a directory tree and combines them into a ``DeclaredConfig``."""

    def __init__(self, tree: Tree, *, anywhere: bool) -> None:
        self._tree = tree
        self._anywhere = anywhere
        self._parts: dict[Path, Sequence[Part]] = {}
        self._failed: dict[Path, FolderError] = {}
        self.outside: list[str] = []

    def read_all(self) -> None:
        """Parse all files. Raises ConfigFilesError if a directory cannot be read."""
        single = not self._tree.is_folder
        try:
            for path in self._tree.files():
                if single or path.name.endswith(_SUFFIXES):
                    self._read(path)
        except OSError as error:
            raise FolderError(f"{error.filename} cannot be read: {error.strerror}") from None
        if not self._anywhere:
            self.outside += map(self._name, self._tree.outside)

    def _read(self, path: Path) -> None:
        """Parse a file, deferring any error. The error is ignored if the file is included as the value of a field."""
        try:
            self._parts[path] = self.parts(path)
        except Outside:
            self.outside.append(self._name(path))
        except FolderError as error:
            self._failed[path] = error

    def parts(self, path: Path) -> Sequence[Part]:
        """Return the top-level items of a file, decrypted if necessary. Raises ConfigFilesError or OutsideTree."""
        name = self._name(path)
        text = self._text(path, name, anywhere=self._anywhere)
        items = list(parse(name, text))
        return list(decrypted(name, text)) if is_encrypted(items) else items

    def folder(self, overrides: Mapping[str, Any]) -> Folder:
        """Combine the parsed files, except those included as field values. Raises ConfigFilesError if they are
        invalid.
        """
        included = {
            file for path, parts in self._parts.items() for part in parts for file in self._named(path, part.value)
        }
        for path, error in self._failed.items():
            if path not in included:
                raise error
        parts = [
            (path, part) for path, file_parts in self._parts.items() if path not in included for part in file_parts
        ]
        variables = self._variables(parts, overrides)
        entries: list[Entry] = []
        seen: dict[str, str] = {}
        owned: list[str] = []
        tests: list[Entry] = []
        for path, part in parts:
            origin = f"{self._name(path)}:{part.line}"
            if part.key == "owns":
                owned += _paths(part.value, origin)
            elif part.key == "tests":
                tests += _tests(part.value, variables, origin)
            elif part.key != "variables":
                new_entries = list(self._entries(path, part, origin, variables))
                for entry in new_entries[:1]:
                    if seen.setdefault(entry.path, origin) != origin:
                        raise FolderError(f"{origin}: {entry.path} is also in {seen[entry.path]}")
                entries += new_entries
        return Folder(tuple(entries), variables, tuple(owned), tuple(tests), tuple(self.outside))

    def _entries(self, path: Path, part: Part, origin: str, variables: Mapping[str, Any]) -> Iterator[Entry]:
        """Yield the objects of a top-level item. A list declares several objects that are created at the same path."""
        if part.key == "path" and part.labels:
            raise FolderError(f'{origin}: this is a policy. Name the file where the policy is: policy = "@{path.name}"')
        if "/" not in part.key.strip("/") or part.labels:
            raise FolderError(
                f"{origin}: {part.key} is neither the path of an object nor one of {', '.join(_SECTIONS)}"
            )
        api_path = str(fill(part.key, lambda name: _variable(variables, name, origin))).strip("/")
        for fields in part.value if isinstance(part.value, list) else [part.value or {}]:
            if not isinstance(fields, dict):
                raise FolderError(f"{origin}: {api_path} needs fields, such as type: kv")
            yield Entry(api_path, self._with_files(path, fields, origin), origin)

    # -- variables ---------------------------------------------------------------------------------

    def _variables(self, parts: Sequence[tuple[Path, Part]], overrides: Mapping[str, Any]) -> dict[str, Any]:
        """Merge the declared variables with ``overrides``. Raises ConfigFilesError for an unknown or unset variable."""
        declared: dict[str, Any] = {}
        for path, part in parts:
            if part.key == "variables":
                if not isinstance(part.value, dict):
                    raise FolderError(f"{self._name(path)}:{part.line}: variables need names and values")
                declared |= part.value
        used = {name for _, part in parts for name in names([part.key, part.value]) if not is_object(name)}
        if unknown := sorted(overrides.keys() - declared.keys() - used):
            raise FolderError(f"no file uses the variable {unknown[0]}")
        variables = {**declared, **overrides}
        if missing := sorted(name for name in used if variables.get(name) is None):
            raise FolderError(f"the variable {missing[0]} has no value")
        return {name: literal(value) for name, value in variables.items()}

    # -- files as values ---------------------------------------------------------------------------

    def _named(self, path: Path, value: Any) -> Iterator[Path]:
        """Return the files that ``value``, which is in the file ``path``, includes with ``@``."""
        return (Path(os.path.normpath(path.parent / text[1:])) for text in texts(value) if text.startswith("@"))

    def _with_files(self, path: Path, value: Any, origin: str, field: str = "") -> Any:
        """Return ``value`` with each ``@file`` replaced by the file's content. ``\\@`` is a literal ``@``, as in the
        CLI.
        """
        if isinstance(value, dict):
            return {key: self._with_files(path, item, origin, key) for key, item in value.items()}
        if isinstance(value, list):
            return [self._with_files(path, item, origin, field) for item in value]
        if not isinstance(value, str) or isinstance(value, Literal):
            return value
        if re.match(r"\\+@", value):
            return value[1:]
        for file in self._named(path, value):
            # The value may be a password, so it must not appear in error messages.
            error_prefix = f"{origin}: {field} begins with @, so it names a file, which"
            try:
                return Literal(self._text(file, error_prefix))
            except Outside:
                raise FolderError(f"{error_prefix} is outside of the folder") from None
            except FolderError as error:
                raise FolderError(f"{error}. If no file is meant, begin with \\@") from None
        return value

    def _text(self, path: Path, name: str, *, anywhere: bool = False) -> str:
        """Read a text file, which error messages call ``name``.

        Raises ConfigFilesError if it is unreadable, too large or not text, and OutsideTree if it is outside the
        directory.
        """
        try:
            if anywhere:
                with path.open("rb") as file:
                    raw = file.read(_LARGEST + 1)
            else:
                raw = self._tree.read(path, _LARGEST)
            if len(raw) > _LARGEST:
                raise FolderError(f"{name} has more than {_LARGEST >> 20} MiB")
            return decoded(raw)
        except OSError as error:
            raise FolderError(f"{name} cannot be read: {error.strerror}") from None
        except UnicodeDecodeError:
            raise FolderError(f"{name} is not text") from None

    def _name(self, path: Path) -> str:
        """Return the path to show in messages: relative to the root directory, or only the file name if outside it."""
        return str(path.relative_to(self._tree.root)) if path.is_relative_to(self._tree.root) else path.name


def _variable(variables: Mapping[str, Any], name: str, origin: str) -> Any:
    """Return the value of a variable. Raises ConfigFilesError if ``name`` refers to an object instead."""
    if is_object(name):
        raise FolderError(f"{origin}: only variables can be used here, not ${{{name}}}")
    return variables[name]


def _paths(value: Any, origin: str) -> list[str]:
    """Parse the ``owns`` section into a list of path prefixes."""
    paths = value if isinstance(value, list) else [value]
    if not all(isinstance(path, str) for path in paths):
        raise FolderError(f"{origin}: owns is a list of paths, such as sys/policies/acl")
    return [path.strip("/") for path in paths]


def _tests(value: Any, variables: Mapping[str, Any], origin: str) -> Iterator[Entry]:
    """Parse the ``tests`` section into one entry per test subject."""
    value = fill(value, lambda name: _variable(variables, name, origin))
    if not isinstance(value, dict) or not all(isinstance(subject_rules, dict) for subject_rules in value.values()):
        raise FolderError(f"{origin}: tests name who is meant, and what they may do")
    for subject, rules in value.items():
        yield Entry(subject, rules, origin)
