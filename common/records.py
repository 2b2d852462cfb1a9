"""Dataclasses that are fast to define and to instantiate.

The standard library compiles up to six methods for each class. Here it compiles only ``__init__``, and all classes
share the other methods.

``frozen=True`` makes a record hashable, and makes mypy reject assignments. Like ``typing.Final``, it is not checked at
run time: plugins extend public records with mutable dataclasses, which Python forbids for a frozen base class.
Requests, policies, mount entries and keys must not depend on a type checker, so they use the standard decorator.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from functools import cache
from operator import attrgetter
from typing import TYPE_CHECKING, Any

__all__ = ["dataclass", "record_class"]

if TYPE_CHECKING:
    from dataclasses import dataclass
    from dataclasses import dataclass as record_class
else:

    def record_class(cls=None, /, *, eq=True, frozen=False, **options):
        """Like ``dataclasses.dataclass``, except that only type checkers enforce ``frozen``."""

        def make(cls):
            namespace = cls.__dict__
            cls.__doc__ = cls.__doc__ or cls.__name__  # otherwise it is generated from the signature, which takes long
            record = dataclasses.dataclass(cls, eq=False, repr=False, match_args=False, **options)
            if "__repr__" not in namespace:
                record.__repr__ = _repr
            if eq and "__eq__" not in namespace:
                record.__eq__ = _equal
                if "__hash__" not in namespace or namespace["__hash__"] is None:
                    record.__hash__ = _hash if frozen else None
            return record

        return make if cls is None else make(cls)

    dataclass = record_class  # part of the public API


@cache
def _getter(cls: Any) -> Callable[[Any], Any]:
    """Return a function that extracts the compared fields of an instance."""
    names = [field.name for field in dataclasses.fields(cls) if field.compare]
    return attrgetter(*names) if names else lambda _: ()


def _equal(self: Any, other: object) -> Any:
    """Implement ``__eq__`` for records by comparing their field values. Return NotImplemented if the classes differ."""
    if self is other:
        return True
    values = _getter(self.__class__)
    return values(self) == values(other) if type(self) is type(other) else NotImplemented


def _hash(self: Any) -> int:
    return hash(_getter(self.__class__)(self))


def _repr(self: Any) -> str:
    """Implement ``__repr__`` for records as ``Class(field=value, ...)``, omitting fields with ``repr=False``."""
    parts = (f"{field.name}={getattr(self, field.name)!r}" for field in dataclasses.fields(self) if field.repr)
    return f"{type(self).__qualname__}({', '.join(parts)})"
