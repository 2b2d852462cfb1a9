"""Restores the names that plugins of earlier releases use. Each use causes a DeprecationWarning.

Importing this module adds the old names to the modules and classes in the tables below. The server imports it before
it loads a third-party plugin, and never otherwise. An old name is only an alias, so it performs the same checks as its
replacement. The tables name their targets as text, because most of them are in higher layers. ``moved``
restores the old names of modules.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Iterator, Mapping
from functools import wraps
from pkgutil import resolve_name
from types import FunctionType, ModuleType
from typing import Any

_ROOT = __name__.partition(".")[0]
_SERVERS = "engines.database.servers"

NAMES = {
    "auth.userpass": {"hash_of": "resolve_password_hash"},
    _SERVERS: {"Undone": "PluginRolledBack", "Unanswered": "DatabaseFailed"},
    f"{_SERVERS}.statements": {
        "decoded": "decode_statements", "fill": "fill_placeholders", "hidden": "redact_secret",
        "placeholders": "placeholder_values", "quoted": "sql_quote", "split": "split_statements",
    },
    "framework.listing": {
        "leaves": "list_recursive", "listed": "list_response", "listed_whole": "recursive_list_response",
    },
    "framework.server_files": {"unusable": "unusable_file_error"},
    "server.audit.device": {"Unusable": "UnusableDevice"},
    "server.audit.options": {"COMMON": "COMMON_OPTIONS"},
    "storage.listing": {
        "amended": "merge_changes", "bounds": "key_range", "child": "child_name", "past": "prefix_end",
    },
    "storage.seals.keeper": {"KeeperSeal": "KmsSeal"},
}  # fmt: skip
MEMBERS = {
    "auth.roles:StoredRoles": {"change": "upsert_role", "role": "get_role", "role_behind": "role_for_token"},
    f"{_SERVERS}:DatabaseServer": {
        "accepts": "can_log_in", "create_for": "create_with_generated_name", "longest_name": "max_username_bytes",
        "names_users": "generates_usernames", "problem": "config_error", "stored": "details_to_store",
    },
    f"{_SERVERS}.blocking:BlockingServer": {
        "as_root": "run_as_root", "explain": "format_error", "failures": "driver_errors", "fill": "run_statements",
        "login_refused": "is_login_rejected", "refused": "is_statement_rejected", "set_password": "rotation_statements",
    },
    f"{_SERVERS}.root_user:RootUser": {"changing": "track_rotation"},
    f"{_SERVERS}.statements:Dialect": {"name": "name_quote"},
    "framework.memo:Memo": {"knows": "is_cached", "remember": "prime"},
    "framework.messages:Caller": {"ask": "send"},
    "framework.messages:Request": {"further": "subrequests"},
    "framework.params:Field": {"answered": "response_type"},
    "framework.params:Spec": {"better": "is_overridden"},
    "framework.server_files:ServerFiles": {"all": "allows_all"},
    "server.audit.device:Device": {"open": "start_networking"},
    "server.audit.options:Options": {"natural": "unsigned_int"},
}  # fmt: skip
KEYWORDS = {
    f"{_SERVERS}.blocking:BlockingServer.prepare": {"given": "settings"},
    f"{_SERVERS}.blocking:BlockingServer.run_as_root": {"work": "operation"},
    f"{_SERVERS}.root_user:RootUser.run": {"work": "operation", "refused": "is_login_rejected"},
    f"{_SERVERS}.statements:Dialect.__init__": {"name": "name_quote"},
    "framework.params:Field.__init__": {"answered": "response_type"},
    "framework.server_files:ServerFiles.__init__": {"folder": "directory"},
    "framework.server_files:ServerFiles.certificates": {"given": "setting"},
    "framework.server_files:ServerFiles.check": {"given": "setting"},
    "framework.server_files:ServerFiles.path": {"given": "setting"},
    "framework.server_files:ServerFiles.text": {"given": "setting"},
    "server.audit.device:UnusableDevice.__init__": {"why": "reason"},
    "server.audit.options:Options.__init__": {"given": "values"},
    "storage.listing:merge_changes": {"lists": "list_current"},
}


def _warn(old: str, new: str, stacklevel: int = 3) -> None:
    warnings.warn(f"{old} is deprecated: use {new}", DeprecationWarning, stacklevel=stacklevel)


class _OldMember:
    """The old name of a member, on the class that defines the new one."""

    def __init__(self, old: str, new: str) -> None:
        self.old, self.new = old, new

    def __get__(self, instance: object, owner: type) -> Any:
        _warn(f"{owner.__name__}.{self.old}", self.new)
        target = owner if instance is None else instance
        # A plugin's override gets here through ``super()``. The new name would lead back to that override.
        for cls in reversed(owner.__mro__):
            if isinstance(vars(cls).get(self.new), _Override):
                return getattr(super(cls, target), self.new)
        return getattr(target, self.new)


class _OldAttribute(_OldMember):
    """The old name of an attribute that a plugin may assign, on the plugin's class."""

    def __set__(self, instance: object, value: object) -> None:
        _warn(f"{type(instance).__name__}.{self.old}", self.new)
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
            _warn(f"{cls.__name__}.{old}", new, stacklevel=1)
            setattr(cls, new, _Override(old))
        elif not callable(getattr(cls, new, None)):
            setattr(cls, old, _OldAttribute(old, new))


def audit_factory(factory: Callable[[Any], object]) -> Callable[[Any], object]:
    """Wrap the factory of a third-party audit device, whose class need not inherit from ``Device``."""

    def create(options: Any) -> object:
        device = factory(options)
        if not hasattr(device, "start_networking"):
            _adapt(type(device), MEMBERS["server.audit.device:Device"])
        return device

    return create


def _resolve(path: str) -> Any:
    return resolve_name(f"{_ROOT}.{path}")


def _restore_names(module: ModuleType, renames: Mapping[str, str]) -> None:
    """Make ``module`` provide its members under their old names."""

    def old_name(name: str) -> Any:
        if name not in renames:
            raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")
        _warn(f"{module.__name__}.{name}", f"{module.__name__}.{renames[name]}")
        return getattr(module, renames[name])

    vars(module)["__getattr__"] = old_name


def _restore_keywords(path: str, renames: Mapping[str, str]) -> None:
    """Make a function accept the old names of its parameters."""
    function = _resolve(path)

    @wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        for old, new in renames.items():
            if old in kwargs and new not in kwargs:
                _warn(f"the parameter {old} of {function.__qualname__}", new)
                kwargs[new] = kwargs.pop(old)
        return function(*args, **kwargs)

    vars(call)["old_keywords"] = renames
    owner, _, name = path.replace(":", ".").rpartition(".")
    setattr(_resolve(owner), name, call)


def _adapt_subclasses(base: Any, classes: Mapping[type, Mapping[str, str]]) -> None:
    """Adapt each third-party subclass of ``base`` when it is defined, before ``ABCMeta`` looks for abstract methods."""
    original = vars(base).get("__init_subclass__")

    def init_subclass(cls: type, /, **kwargs: Any) -> None:
        (original.__get__(None, cls) if original else super(base, cls).__init_subclass__)(**kwargs)
        if cls.__module__.partition(".")[0] != _ROOT:
            _adapt(cls, {old: new for parent in cls.__mro__ for old, new in classes.get(parent, {}).items()})

    base.__init_subclass__ = classmethod(init_subclass)


def _restore() -> None:
    for path, renames in NAMES.items():
        _restore_names(_resolve(path), renames)
    for path, renames in KEYWORDS.items():
        _restore_keywords(path, renames)
    classes = {_resolve(path): renames for path, renames in MEMBERS.items()}
    for cls, renames in classes.items():
        for old, new in renames.items():
            setattr(cls, old, _OldMember(old, new))
        if classes.keys().isdisjoint(cls.__mro__[1:]):
            _adapt_subclasses(cls, classes)


_restore()
