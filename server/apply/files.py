"""Reads a folder of files that describe objects.

Every ``.yaml``, ``.yml``, ``.hcl`` and ``.json`` file is read, also in folders below. Hidden files are not, nor those
whose content is the value of a field, as in ``policy: "@shop.hcl"``.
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
_LARGEST = 64 << 20  # bytes


def load(place: Path, given: Mapping[str, Any] | None = None, *, anywhere: bool = False) -> Folder:
    """Read a folder, or a single file. ``given`` are the values of variables. Raises FolderError.

    A link to a file outside of the folder is followed only if the files may be ``anywhere``: if whoever wants them to
    be read has written them, or may read that file anyway.
    """
    reader = _Reader(Tree(place), anywhere=anywhere)
    reader.read_all()
    try:
        return reader.folder(given or {})
    except FolderError as error:
        raise FolderError("\n".join([str(error), *(f"{name}: {LEFT_OUT}" for name in reader.outside)])) from None


def values(file: Path) -> dict[str, Any]:
    """The values of variables in a file, which can be encrypted. Raises FolderError."""
    reader = _Reader(Tree(file), anywhere=True)
    return {part.key: part.value for part in reader.parts(file.resolve())}


class _Reader:
    def __init__(self, tree: Tree, *, anywhere: bool) -> None:
        self._tree = tree
        self._anywhere = anywhere
        self._parts: dict[Path, Sequence[Part]] = {}
        self._failed: dict[Path, FolderError] = {}
        self.outside: list[str] = []

    def read_all(self) -> None:
        """Parse all files. Raises FolderError if a folder cannot be read."""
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
        """Parse a file. An error counts only if it is not the value of a field, and may have any content."""
        try:
            self._parts[path] = self.parts(path)
        except Outside:
            self.outside.append(self._name(path))
        except FolderError as error:
            self._failed[path] = error

    def parts(self, path: Path) -> Sequence[Part]:
        """What is at the top of a file. Raises FolderError, and Outside."""
        name = self._name(path)
        text = self._text(path, name, anywhere=self._anywhere)
        found = list(parse(name, text))
        return list(decrypted(name, text)) if is_encrypted(found) else found

    def folder(self, given: Mapping[str, Any]) -> Folder:
        values = {
            file for path, parts in self._parts.items() for part in parts for file in self._named(path, part.value)
        }
        for path, error in self._failed.items():
            if path not in values:
                raise error
        parts = [(path, part) for path, found in self._parts.items() if path not in values for part in found]
        variables = self._variables(parts, given)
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
                found = list(self._entries(path, part, origin, variables))
                for entry in found[:1]:
                    if seen.setdefault(entry.path, origin) != origin:
                        raise FolderError(f"{origin}: {entry.path} is also in {seen[entry.path]}")
                entries += found
        return Folder(tuple(entries), variables, tuple(owned), tuple(tests), tuple(self.outside))

    def _entries(self, path: Path, part: Part, origin: str, variables: Mapping[str, Any]) -> Iterator[Entry]:
        """The objects of an item. A list describes several that are created at the same path."""
        if part.key == "path" and part.labels:
            raise FolderError(f'{origin}: this is a policy. Name the file where the policy is: policy = "@{path.name}"')
        if "/" not in part.key.strip("/") or part.labels:
            raise FolderError(
                f"{origin}: {part.key} is neither the path of an object nor one of {', '.join(_SECTIONS)}"
            )
        where = str(fill(part.key, lambda name: _variable(variables, name, origin))).strip("/")
        for fields in part.value if isinstance(part.value, list) else [part.value or {}]:
            if not isinstance(fields, dict):
                raise FolderError(f"{origin}: {where} needs fields, such as type: kv")
            yield Entry(where, self._with_files(path, fields, origin), origin)

    # -- variables ---------------------------------------------------------------------------------

    def _variables(self, parts: Sequence[tuple[Path, Part]], given: Mapping[str, Any]) -> dict[str, Any]:
        declared: dict[str, Any] = {}
        for path, part in parts:
            if part.key == "variables":
                if not isinstance(part.value, dict):
                    raise FolderError(f"{self._name(path)}:{part.line}: variables need names and values")
                declared |= part.value
        used = {name for _, part in parts for name in names([part.key, part.value]) if not is_object(name)}
        if unknown := sorted(given.keys() - declared.keys() - used):
            raise FolderError(f"no file uses the variable {unknown[0]}")
        variables = {**declared, **given}
        if missing := sorted(name for name in used if variables.get(name) is None):
            raise FolderError(f"the variable {missing[0]} has no value")
        return {name: literal(value) for name, value in variables.items()}

    # -- files as values ---------------------------------------------------------------------------

    def _named(self, path: Path, value: Any) -> Iterator[Path]:
        """The files whose content is a value in ``value``, which is in the file ``path``."""
        return (Path(os.path.normpath(path.parent / text[1:])) for text in texts(value) if text.startswith("@"))

    def _with_files(self, path: Path, value: Any, origin: str, field: str = "") -> Any:
        """``value`` with the content of these files. ``\\@`` is a literal ``@``, as on the command line."""
        if isinstance(value, dict):
            return {key: self._with_files(path, each, origin, key) for key, each in value.items()}
        if isinstance(value, list):
            return [self._with_files(path, each, origin, field) for each in value]
        if not isinstance(value, str) or isinstance(value, Literal):
            return value
        if re.match(r"\\+@", value):
            return value[1:]
        for file in self._named(path, value):
            # It may be a password: do not show it.
            named = f"{origin}: {field} begins with @, so it names a file, which"
            try:
                return Literal(self._text(file, named))
            except Outside:
                raise FolderError(f"{named} is outside of the folder") from None
            except FolderError as error:
                raise FolderError(f"{error}. If no file is meant, begin with \\@") from None
        return value

    def _text(self, path: Path, name: str, *, anywhere: bool = False) -> str:
        """The content of a file, which is called ``name`` in errors. Raises FolderError, and Outside."""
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
        return str(path.relative_to(self._tree.root)) if path.is_relative_to(self._tree.root) else path.name


def _variable(variables: Mapping[str, Any], name: str, origin: str) -> Any:
    if is_object(name):
        raise FolderError(f"{origin}: only variables can be used here, not ${{{name}}}")
    return variables[name]


def _paths(value: Any, origin: str) -> list[str]:
    found = value if isinstance(value, list) else [value]
    if not all(isinstance(each, str) for each in found):
        raise FolderError(f"{origin}: owns is a list of paths, such as sys/policies/acl")
    return [each.strip("/") for each in found]


def _tests(value: Any, variables: Mapping[str, Any], origin: str) -> Iterator[Entry]:
    value = fill(value, lambda name: _variable(variables, name, origin))
    if not isinstance(value, dict) or not all(isinstance(each, dict) for each in value.values()):
        raise FolderError(f"{origin}: tests name who is meant, and what they may do")
    for who, rules in value.items():
        yield Entry(who, rules, origin)
