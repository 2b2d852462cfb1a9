"""Records that servers of different versions can share, as during a rolling upgrade.

A record is stored with the names of its fields. A later version declares new fields with ``later_field``:

    @record_class(frozen=True, slots=True)
    class Role(StoredRecord):
        url: str
        regions: tuple[str, ...] = later_field(())
        created: float = later_field(0.0, ignorable=True)

These are stored only if they are set, so that older servers can read all other records. A server rejects a record with
an unknown field, because the field could be a restriction. The stored names of ignorable fields end in ``?``.
"""

import dataclasses
from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from typing import Any, Final, Self

import orjson

from ..common.errors import StoredByNewer
from ..common.records import record_class
from .formats import jsontext
from .params import Params

_IGNORABLE: Final = "?"
LATER: Final = "later"  # metadata of later fields: the end of the stored name, and the default


@record_class(frozen=True, slots=True)
class StoredRecord:
    """The base class of records that are stored as their own entries. Lists are loaded as tuples."""

    @classmethod
    def load(cls, raw: bytes) -> Self:
        return from_stored(cls, tuples(orjson.loads(raw)))

    def dump(self) -> bytes:
        return to_stored(self)


def tuples(values: Mapping[str, Any]) -> dict[str, Any]:
    """Return ``values`` with tuples instead of lists, as frozen records have them."""
    return {name: tuple(value) if isinstance(value, list) else value for name, value in values.items()}


def later_field[T](default: T, *, ignorable: bool = False) -> T:
    """Declare a field that earlier versions do not have. ``default`` must never change, and mean the same as a record
    without the field. ``ignorable``: whether servers that do not know the field can use the record. If they change the
    record, the field is lost."""
    metadata = {LATER: (_IGNORABLE if ignorable else "", default)}
    declared: T = dataclasses.field(default=default, metadata=metadata)
    return declared


def to_stored(record: object) -> bytes:
    """Encode a record, or a value that contains some, as JSON."""
    return jsontext.dumps(record, sort_keys=False, records=stored_fields)


def stored_fields(record: Any) -> dict[str, Any]:
    """Return a record's fields by their stored names, omitting later fields that have their default value."""
    kind: Any = type(record)
    first, later = _declared_fields(kind)
    values = {name: getattr(record, name) for name in first}
    for stored, (name, default) in later.items():
        if (value := getattr(record, name)) != default:
            values[stored] = value
    return values


def from_stored[T](cls: type[T], values: Mapping[str, Any] | Sequence[Any]) -> T:
    """Create a record from its stored fields. Raises StoredByNewer.

    Some short records are stored as lists, without names. Later fields are in a mapping at the end of the list.
    """
    kind: Any = cls
    if not isinstance(values, Mapping):
        values = _list_to_fields(kind, values)
    try:
        return cls(**values)
    except TypeError:
        first, later = _declared_fields(kind)
        names = {name: name for name in first} | {stored: name for stored, (name, _) in later.items()}
        check_known(values.keys() - names)
        return cls(**{names[stored]: value for stored, value in values.items() if stored in names})


def check_known(unknown: Iterable[str]) -> None:
    """Raise StoredByNewer if a server that does not know these fields cannot ignore them."""
    if required := needed(unknown):
        raise StoredByNewer(required)


def needed(fields: Iterable[str]) -> list[str]:
    """Return the stored field names that are not marked as ignorable."""
    return sorted(name for name in fields if not name.endswith(_IGNORABLE))


def _list_to_fields(cls: Any, values: Sequence[Any]) -> dict[str, Any]:
    """Convert a record that was stored as a list to a mapping by field name."""
    first, _ = _declared_fields(cls)
    fields = dict(zip(first, values, strict=False))
    for later in values[len(first) :]:
        fields |= later
    return fields


@cache
def _declared_fields(cls: Any) -> tuple[list[str], dict[str, tuple[str, Any]]]:
    """Return the names of the original fields, and the name and default of each later field by its stored name."""
    first, later = [], {}
    for field in cls.specs.values() if issubclass(cls, Params) else dataclasses.fields(cls):
        if LATER in field.metadata:
            ending, default = field.metadata[LATER]
            later[field.name + ending] = field.name, default
        else:
            first.append(field.name)
    return first, later
