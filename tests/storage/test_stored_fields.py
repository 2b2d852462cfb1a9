"""No stored record has a new field that the released version could not do without."""

from __future__ import annotations

import ast
import dataclasses
import importlib
import inspect
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from types import ModuleType
from typing import Any

import caveau
from caveau.engines.kv.records import Secret
from caveau.framework import Params
from caveau.framework.stored_record import LATER
from caveau.server.identity.mfa.records import KINDS as METHODS
from caveau.server.requests.control_group import Approval, Factor
from caveau.server.requests.quotas import KINDS as QUOTAS
from caveau.tests.released import unpack

ROOT = Path(caveau.__file__).parent
FOLDERS = ("auth", "engines", "framework", "server", "storage")
BY_KIND = {Secret, Approval, Factor, *METHODS.values(), *QUOTAS.values()}
"""Records that are not named where they are read."""


def modules() -> Iterator[tuple[ModuleType, ast.Module]]:
    """The modules that read records. The others are imported too, because they may have subclasses."""
    for folder in FOLDERS:
        for file in (ROOT / folder).rglob("*.py"):
            name = ".".join(file.relative_to(ROOT).with_suffix("").parts)
            module = importlib.import_module(f"caveau.{name.removesuffix('.__init__')}")
            if "from_stored(" in (source := file.read_text()):
                yield module, ast.parse(source)


def named(module: ModuleType, tree: ast.Module) -> Iterator[Any]:
    """The classes with which a module calls ``from_stored``."""
    for outer in tree.body:
        for node in ast.walk(outer):
            if isinstance(node, ast.Call) and getattr(node.func, "id", "") == "from_stored":
                name = getattr(node.args[0], "id", "")
                found = getattr(module, getattr(outer, "name", "") if name == "cls" else name, None)
                if inspect.isclass(found):
                    yield found


def subclasses(record: Any) -> set[Any]:
    return {record}.union(*map(subclasses, record.__subclasses__()))


@cache
def stored_records() -> set[Any]:
    """The classes of all records that the product stores."""
    read = {each for module in [*modules()] for each in named(*module)}
    records = set().union(*map(subclasses, read | BY_KIND))
    return {each for each in records if each.__module__.partition(".")[2].startswith(FOLDERS)}


def released_fields(record: Any, released: Path) -> set[str] | None:
    """The fields that the class itself had in the released version. None if it did not exist."""
    file = released / "caveau" / Path(inspect.getfile(record)).relative_to(ROOT)
    found = [
        {each.target.id for each in node.body if isinstance(each, ast.AnnAssign) and isinstance(each.target, ast.Name)}
        for each in ([file] if file.exists() else released.rglob("*.py"))  # a module may have moved
        if f"\nclass {record.__name__}" in (source := each.read_text())
        for node in ast.parse(source).body
        if isinstance(node, ast.ClassDef) and node.name == record.__name__
    ]
    return set().union(*found) if found else None


def new_fields(record: Any, released: Path) -> set[str]:
    """The fields that the class itself has, and that the released version does not know."""
    before = released_fields(record, released)
    fields = dataclasses.fields(record) if dataclasses.is_dataclass(record) else ()
    declared = record.specs if issubclass(record, Params) else {each.name: each for each in fields}
    own = inspect.get_annotations(record).keys() & {n for n, each in declared.items() if LATER not in each.metadata}
    return set() if before is None else own - before


def test_new_fields_of_records_are_later_fields(tmp_path: Path) -> None:
    """Otherwise the nodes of a cluster that still have the released version fail on each new record. Declare the field
    with ``later_field``, see ``framework/stored_record.py``."""
    unpack(tmp_path)
    records = stored_records()
    assert len(records) > 100
    own = {base for each in records for base in each.__mro__ if base.__module__.partition(".")[2].startswith(FOLDERS)}
    found = {f"{each.__module__}.{each.__name__}": new_fields(each, tmp_path) for each in own}
    assert {name: fields for name, fields in found.items() if fields} == {}
