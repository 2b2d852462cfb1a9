"""New fields of stored records must not prevent the previous release from reading them."""

import ast
import dataclasses
import importlib
import inspect
import sys
from annotationlib import Format
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from types import ModuleType
from typing import Any

import caveau
from caveau.common.host.optional_packages import MissingExtra
from caveau.engines.kv.records import Secret
from caveau.framework import Params
from caveau.framework.stored_record import LATER
from caveau.server.access.approvals.control_group import Approval, Factor
from caveau.server.access.quotas.quotas import KINDS as QUOTAS
from caveau.server.identity.store.mfa_records import METHOD_TYPES as METHODS
from caveau.tests.support.released import NEWEST, installed

ROOT = Path(caveau.__file__).parent
FOLDERS = ("auth", "engines", "framework", "server", "storage")
BY_KIND = {Secret, Approval, Factor, *METHODS.values(), *QUOTAS.values()}
"""Record classes that are looked up by kind, so their names do not appear in ``from_stored`` calls."""


def record_modules() -> Iterator[tuple[ModuleType, ast.Module]]:
    """Yield each module that reads records, with its AST. All others are imported too, to load their subclasses."""
    for folder in FOLDERS:
        for file in (ROOT / folder).rglob("*.py"):
            name = ".".join(file.relative_to(ROOT).with_suffix("").parts)
            try:
                module = importlib.import_module(f"caveau.{name.removesuffix('.__init__')}")
            except ModuleNotFoundError, MissingExtra:
                if sys.version_info < (3, 15):
                    raise
                continue  # The lock file has no libraries for CEL and Cassandra.
            if "from_stored(" in (source := file.read_text()):
                yield module, ast.parse(source)


def record_classes_in(module: ModuleType, tree: ast.Module) -> Iterator[Any]:
    """Yield the classes that a module passes to ``from_stored``."""
    for outer in tree.body:
        for node in ast.walk(outer):
            if isinstance(node, ast.Call) and getattr(node.func, "id", "") == "from_stored":
                name = getattr(node.args[0], "id", "")
                candidate = getattr(module, getattr(outer, "name", "") if name == "cls" else name, None)
                if inspect.isclass(candidate):
                    yield candidate


def subclasses(record: Any) -> set[Any]:
    return {record}.union(*map(subclasses, record.__subclasses__()))


@cache
def stored_records() -> set[Any]:
    """Return the classes of all records that Caveau stores."""
    read = {cls for module in [*record_modules()] for cls in record_classes_in(*module)}
    records = set().union(*map(subclasses, read | BY_KIND))
    return {cls for cls in records if cls.__module__.partition(".")[2].startswith(FOLDERS)}


def released_fields(record: Any, released: Path) -> set[str] | None:
    """Return the fields that the class itself declared in the previous release, or None if it did not exist."""
    file = released / "caveau" / Path(inspect.getfile(record)).relative_to(ROOT)
    name = record.__name__
    field_sets = [
        {
            statement.target.id
            for statement in node.body
            if isinstance(statement, ast.AnnAssign) and isinstance(statement.target, ast.Name)
        }
        for path in ([file] if file.exists() else released.rglob("*.py"))  # a module may have moved
        if f"\nclass {name}" in (source := path.read_text())
        for node in ast.parse(source).body
        if isinstance(node, ast.ClassDef) and node.name == name
    ]
    return set().union(*field_sets) if field_sets else None


def new_fields(record: Any, released: Path) -> set[str]:
    """Return the fields that the class itself has added since the release, other than later fields."""
    before = released_fields(record, released)
    fields = dataclasses.fields(record) if dataclasses.is_dataclass(record) else ()
    declared = record.specs if issubclass(record, Params) else {field.name: field for field in fields}
    own_fields = inspect.get_annotations(record, format=Format.FORWARDREF).keys() & {
        n for n, field in declared.items() if LATER not in field.metadata
    }
    return set() if before is None else own_fields - before


def test_new_fields_of_records_are_later_fields() -> None:
    """Otherwise cluster nodes that still run the previous release would fail on each new record.

    Declare the field with ``later_field``. See ``framework/stored_record.py``.
    """
    records = stored_records()
    assert len(records) > 100
    classes = {
        base for record in records for base in record.__mro__ if base.__module__.partition(".")[2].startswith(FOLDERS)
    }
    added = {f"{record.__module__}.{record.__name__}": new_fields(record, installed(NEWEST)) for record in classes}
    assert {name: fields for name, fields in added.items() if fields} == {}
