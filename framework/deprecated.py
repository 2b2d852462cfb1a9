"""Decorators that keep the names of members and parameters which plugins of earlier releases use.

Each old name is declared next to its replacement, so it also exists in a plugin's own tests, which run no server. It is
only an alias, and performs the same checks. A renamed function or class needs just an assignment in its module, and
``moved`` keeps the old names of modules.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import wraps
from types import FunctionType
from typing import Any, TypeVar

T = TypeVar("T")

_ROOT = __name__.partition(".")[0]


class _OldMember:
    """The old name of a member, on the class that defines the new one."""

    def __init__(self, old: str, new: str) -> None:
        self.old, self.new = old, new

    def __get__(self, instance: object, owner: type) -> Any:
        target = owner if instance is None else instance
        # A plugin's override gets here through ``super()``. The new name would lead back to that override.
        for cls in reversed(owner.__mro__):
            if isinstance(vars(cls).get(self.new), _Override):
                return getattr(super(cls, target), self.new)
        return getattr(target, self.new)


class _OldAttribute(_OldMember):
    """The old name of an attribute that a plugin may assign, on the plugin's class."""

    def __set__(self, instance: object, value: object) -> None:
        setattr(instance, self.new, value)


class _Override:
    """The new name of a member that a plugin's class defines under the old one."""

    def __init__(self, old: str) -> None:
        self.old = old

    def __get__(self, instance: object, owner: type) -> Any:
        return getattr(owner if instance is None else instance, self.old)

    def __set__(self, instance: object, value: object) -> None:
        setattr(instance, self.old, value)


def _plugin_members(cls: type) -> Iterator[tuple[str, object]]:
    """Yield the members that a class has from third-party code."""
    for base in cls.__mro__:
        if base.__module__.partition(".")[0] != _ROOT:
            yield from (item for item in vars(base).items() if not isinstance(item[1], _OldMember | _Override))


def _adapt(cls: type, renames: Mapping[str, str]) -> None:
    """Make the server see what a plugin's class defines or assigns under old names.

    Otherwise the server would silently skip an override, or a ``problem`` that rejects insecure settings. A class that
    defines or uses any new name is left alone: it was written later, and may use words such as ``role`` for itself.
    """
    members = [*_plugin_members(cls)]
    defined = {name for name, _ in members}
    used = {name for _, member in members if isinstance(member, FunctionType) for name in member.__code__.co_names}
    if (defined | used) & {*renames.values()}:
        return
    for old, new in renames.items():
        if old in defined:
            setattr(cls, new, _Override(old))
        elif not callable(getattr(cls, new, None)):
            setattr(cls, old, _OldAttribute(old, new))


def audit_factory(factory: Callable[[Any], object]) -> Callable[[Any], object]:
    """Wrap the factory of a third-party audit device, whose class need not inherit from ``Device``."""

    def create(options: Any) -> object:
        device = factory(options)
        if not hasattr(device, "start_networking"):
            _adapt(type(device), {"open": "start_networking"})
        return device

    return create


def old_keywords(**renames: str) -> Callable[[T], T]:
    """Make a function, or the constructor of a class, accept old parameter names: ``@old_keywords(old="new")``."""

    def wrap(function: Any) -> Any:
        @wraps(function)
        def call(*args: Any, **kwargs: Any) -> Any:
            for old, new in renames.items():
                if old in kwargs and new not in kwargs:
                    kwargs[new] = kwargs.pop(old)
            return function(*args, **kwargs)

        vars(call)["old_keywords"] = renames
        return call

    def decorate(target: Any) -> Any:
        if not isinstance(target, type):
            return wrap(target)
        target.__init__ = wrap(target.__init__)  # type: ignore[misc]
        return target

    return decorate


def old_members(**renames: str) -> Callable[[T], T]:
    """Let plugins use and override the members of a class under old names: ``@old_members(old="new")``."""

    def decorate(base: Any) -> Any:
        original = vars(base).get("__init_subclass__")

        def init_subclass(cls: type, /, **kwargs: Any) -> None:  # runs before ``ABCMeta`` looks for abstract methods
            (original.__get__(None, cls) if original else super(base, cls).__init_subclass__)(**kwargs)
            if cls.__module__.partition(".")[0] != _ROOT:
                members = (member for parent in cls.__mro__ for member in vars(parent).values())
                _adapt(cls, {member.old: member.new for member in members if isinstance(member, _OldMember)})

        base.__init_subclass__ = classmethod(init_subclass)
        for old, new in renames.items():
            setattr(base, old, _OldMember(old, new))
        return base

    return decorate
