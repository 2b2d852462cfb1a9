"""Decorators that keep the names of members and parameters which plugins of earlier releases use.

Each old name is declared next to its replacement, so it also exists in a plugin's own tests, which run no server. It is
only an alias, and performs the same checks. A renamed function or class needs just an assignment in its module, and
``moved`` keeps the old names of modules.

A class that defines or uses any new name was written later, and may use words such as ``role`` for its own purposes.
Do not rename another public name, because no rule can always tell such a helper from an override.
"""

from __future__ import annotations

import inspect
import logging
from collections.abc import Callable
from functools import wraps
from types import CodeType, FunctionType
from typing import Any, TypeVar

T = TypeVar("T")

_log = logging.getLogger(__name__)
_ROOT = __name__.partition(".")[0]


class _Alias:
    """The old name of a member, on the class that declares the new one."""

    def __init__(self, new: str) -> None:
        self.new = new

    def __get__(self, instance: object, owner: type) -> Any:
        target = owner if instance is None else instance
        # A plugin's override gets here through ``super()``. The new name would lead back to that override.
        for cls in reversed(owner.__mro__):
            if isinstance(override := vars(cls).get(self.new), _Override):
                if override.replaced is not None:
                    return override.replaced.__get__(instance, owner)
                return getattr(super(cls, target), self.new)
        member = getattr(target, self.new)
        if instance is None and inspect.iscoroutinefunction(inspect.getattr_static(owner, self.new)):
            return self._unbound(member)
        return member

    def _unbound(self, method: Any) -> Any:
        """Make ``Base.old(self)`` reach the plugin's own new method, as ``super().old()`` does."""

        @wraps(method)
        async def call(instance: object, /, *args: Any, **kwargs: Any) -> Any:
            members = (vars(cls).get(self.new) for cls in type(instance).__mro__)
            replaced = next((member.replaced for member in members if isinstance(member, _Override)), None)
            return await (replaced or method).__get__(instance)(*args, **kwargs)

        return call


class _AssignableAlias(_Alias):
    """The old name of an attribute that a plugin may assign, on the plugin's class."""

    def __set__(self, instance: object, value: object) -> None:
        setattr(instance, self.new, value)


class _Override:
    """The new name of a member that a plugin's class defines under the old one."""

    def __init__(self, old: str, replaced: Any = None) -> None:
        self.old = old
        self.replaced = replaced  # what the plugin defines under the new name

    def __get__(self, instance: object, owner: type) -> Any:
        return getattr(owner if instance is None else instance, self.old)

    def __set__(self, instance: object, value: object) -> None:
        setattr(instance, self.old, value)


def _adapt(cls: type) -> None:
    """Make what a plugin's class defines or assigns under old names take effect, unless it may be a helper."""
    members = [(base, name, member) for base in cls.__mro__ for name, member in vars(base).items()]
    renames = {name: member.new for _, name, member in members if type(member) is _Alias}
    own = [
        (name, member)
        for base, name, member in members
        if _is_plugin(base) and not isinstance(member, _Alias | _Override)
    ]
    defined = {name for name, member in own if not hasattr(member, "_routes")}  # a route handler can have any name
    used = {name for _, member in own if isinstance(member, FunctionType) for name in member.__code__.co_names}
    has_new_names = not used.union(dict(own)).isdisjoint(renames.values())
    for old, new in renames.items():
        if has_new_names:
            if old in defined and _is_override(cls, old, new, defines_new=new in defined):
                _apply_override(cls, old, new, defines_new=new in defined)
            if old in defined and not isinstance(inspect.getattr_static(cls, new, None), _Override):
                _log.warning("%s.%s does not override %s: rename it if it should", cls.__name__, old, new)
        elif old in defined and (callable(getattr(cls, old)) or not callable(getattr(cls, new, None))):
            setattr(cls, new, _Override(old))  # A plain value cannot override a method.
        elif not callable(getattr(cls, new, None)):
            setattr(cls, old, _AssignableAlias(new))


def _apply_override(cls: type, old: str, new: str, *, defines_new: bool) -> None:
    """Run ``old`` for each call of ``new``, unless that would skip the plugin's own ``new``."""
    if any(isinstance(vars(base).get(new), _Override) for base in cls.__mro__):
        return
    if defines_new and old in _reachable_names(cls, new, {}):  # It calls the old one itself.
        return
    method = getattr(cls, old)
    if not defines_new or "super" in _names_in(method) or inspect.iscoroutinefunction(method):
        setattr(cls, new, _Override(old, inspect.getattr_static(cls, new) if defines_new else None))


def _is_override(cls: type, old: str, new: str, *, defines_new: bool) -> bool:
    """Return whether a method with an old name is evidently an override, although its class has new names.

    Skipping it could drop a restriction, and treating a helper as an override would break the plugin.
    """
    method = getattr(cls, old)
    inherited = next((vars(base)[new] for base in cls.__mro__ if not _is_plugin(base) and new in vars(base)), None)
    if not (inspect.isfunction(method) and inspect.isfunction(inherited)):
        return False
    names = _names_in(method)
    calls_base = not names.isdisjoint({"super", *(base.__name__ for base in cls.__mro__[1:] if hasattr(base, new))})
    if calls_base and old in names:
        return True
    if list(inspect.signature(method).parameters) != list(inspect.signature(inherited).parameters):
        return False
    module = getattr(inspect.unwrap(method), "__globals__", {})
    if defines_new or (new in _reachable_names(cls, old, module) and not (calls_base and new in names)):
        return False  # It would bypass the new method, or call itself forever.
    return inspect.iscoroutinefunction(method) and inspect.iscoroutinefunction(inherited)


def _reachable_names(cls: type, method: str, module: dict[str, Any]) -> set[str]:
    """Return the names that a method uses, directly or through methods of its class or functions in ``module``."""
    functions = {name: value for name, value in module.items() if type(value) is FunctionType}
    names, pending = set[str](), [method]
    while pending:
        name = pending.pop()
        added = _names_in(inspect.getattr_static(cls, name, functions.get(name))) - names
        names |= added
        pending += added
    return names


def _names_in(function: Any) -> set[str]:
    """Return the global names and attributes that a function uses."""
    function = inspect.unwrap(function)
    return _names_in_code(function.__code__) if isinstance(function, FunctionType) else set()


def _names_in_code(code: CodeType) -> set[str]:
    nested = (_names_in_code(constant) for constant in code.co_consts if isinstance(constant, CodeType))
    return set(code.co_names).union(*nested)


def _is_plugin(cls: type) -> bool:
    return cls.__module__.partition(".")[0] != _ROOT


def audit_factory(factory: Callable[[Any], object]) -> Callable[[Any], object]:
    """Wrap the factory of a third-party audit device, whose class need not inherit from ``Device``."""

    def create(options: Any) -> object:
        device: Any = factory(options)
        if not hasattr(device, "start_networking") and hasattr(type(device), "open"):
            type(device).start_networking = _Override("open")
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
            if _is_plugin(cls):
                _adapt(cls)

        base.__init_subclass__ = classmethod(init_subclass)
        for old, new in renames.items():
            setattr(base, old, _Alias(new))
        return base

    return decorate
