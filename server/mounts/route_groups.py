"""Engines that consist of route groups, each of which is imported and created when a request first needs it.

A group only serves requests. Whatever enforces a stored restriction is loaded with its namespace.
"""

# ruff: noqa: SLF001 - only the privileged functions of this module may get a group from its engine

import functools
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from importlib import import_module
from typing import Any, ClassVar, NamedTuple, cast, dataclass_transform, override

from ...common.errors import UnsupportedOperation, UnsupportedPath
from ...framework import Context, Engine, Request, View
from ...framework.messages import Handler
from ...framework.routes import METHODS, Route
from ...framework.server_files import NO_FILES
from ...storage.transactions.prefix import PrefixView
from ...storage.transactions.restricted import RestrictedView
from .mounts import Mount


@dataclass_transform(kw_only_default=True, eq_default=False, field_specifiers=(field,))
@dataclass(eq=False, repr=False)
class RouteGroup(Engine):
    """The routes of one resource. A subclass is a dataclass, whose fields name every service that its handlers use."""

    context: Context

    @override
    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        cls.__doc__ = cls.__doc__ or cls.__name__  # otherwise it is generated from the signature, which takes long
        dataclass(cls, kw_only=True, eq=False, repr=False)

    def __post_init__(self) -> None:
        self.clock = self.context.clock


class GroupEntry(NamedTuple):
    """What the server knows about a group without importing it. All of its routes are at or below ``paths``."""

    module: str  # relative to the server's package
    name: str
    paths: tuple[str, ...]  # each ends in a slash
    in_kernel: bool = False


@functools.cache
def load_group(entry: GroupEntry) -> type[RouteGroup]:
    group: type[RouteGroup] = getattr(import_module(f"..{entry.module}", __package__), entry.name)
    return group


class _AllRoutes:
    """``Engine.routes`` for a grouped engine. It imports every group, so only the help and the OpenAPI use it."""

    def __get__(self, engine: object, engine_class: type[GroupedEngine]) -> tuple[Route, ...]:
        return engine_class.routes_for(None)


class GroupedEngine(Engine):
    """An engine that has the routes of all ``groups``. Their handlers must have distinct names."""

    groups: ClassVar[Sequence[GroupEntry]] = ()
    storage_keys: ClassVar[Mapping[str, tuple[str, ...]]] = {}
    """What ``req.storage`` covers for a group outside the kernel, by the group's name. By default, it has no keys."""
    _by_first_segment: ClassVar[dict[str, list[GroupEntry]]]

    @override
    def __init_subclass__(cls) -> None:
        path_fields = cls.path_fields  # declared by hand, because the pipeline needs them before any route
        super().__init_subclass__()
        cls.routes, cls.path_fields = _AllRoutes(), path_fields  # type: ignore[assignment]
        cls._by_first_segment = {}
        for entry in cls.groups:
            for segment in {path.partition("/")[0] for path in entry.paths}:
                cls._by_first_segment.setdefault(segment, []).append(entry)

    def __init__(self, context: Context, services: Callable[[GroupEntry, list[str]], Mapping[str, object]]) -> None:
        """``services`` returns the values for the fields of a group, given their names."""
        # ``system`` could open a transaction on all keys of the mount.
        super().__init__(replace(context, system=None, files=NO_FILES, server_credentials=False))
        self._services = services
        self._entries: dict[str, GroupEntry] = {}  # by the names of their handlers
        self._instances: dict[str, RouteGroup] = {}  # by the names of their classes

    @classmethod
    def _candidate_entries(cls, path: str | None) -> list[GroupEntry]:
        folder = f"{path}/"
        entries = cls.groups if path is None else cls._by_first_segment.get(folder.partition("/")[0], ())
        return [entry for entry in entries if path is None or folder.startswith(entry.paths)]

    @classmethod
    def routes_for(cls, path: str | None) -> tuple[Route, ...]:
        """Return the routes that may match ``path``, or all routes, with the most specific first."""
        return _merge_routes(cls.offers, tuple(cls._candidate_entries(path)))

    @classmethod
    @override
    def match(cls, op: str, path: str) -> tuple[Route, dict[str, str]]:
        routes = cls.routes_for(path)
        for route in routes:
            if route.op == op and (match := route.regex.fullmatch(path)):
                return route, {name: value for name, value in match.groupdict().items() if value is not None}
        supported = {route.op for route in routes if route.regex.fullmatch(path)}
        raise UnsupportedOperation(allowed=[op for op in METHODS if op in supported]) if supported else UnsupportedPath

    @override
    async def handle(self, req: Request) -> Any:
        """Reject the call. Any handler has this engine as ``req.mount.engine``, and would bypass the policies."""
        raise UnsupportedPath

    def entry_of(self, route: Route) -> GroupEntry:
        if route.handler not in self._entries:
            entries = self._candidate_entries(route.template.replace("[", ""))
            (self._entries[route.handler],) = (entry for entry in entries if route in load_group(entry).routes)
        return self._entries[route.handler]

    def _group_of(self, route: Route) -> RouteGroup:
        entry = self.entry_of(route)
        if entry.name not in self._instances:
            group = load_group(entry)
            names = [each.name for each in fields(group) if each.init and each.name != "context"]
            self._instances[entry.name] = group(self.context, **self._services(entry, names))
        return self._instances[entry.name]


@functools.cache
def _merge_routes(offers: Callable[[Route], bool], entries: tuple[GroupEntry, ...]) -> tuple[Route, ...]:
    routes = [route for entry in entries for route in load_group(entry).routes if offers(route)]
    return tuple(sorted(routes, key=lambda route: (route.specificity, route.handler)))


def own_storage(mount: Mount, route: Route, view: View) -> View:
    """Return the storage of the group outside the kernel that has ``route``. ``view`` is the whole store."""
    assert isinstance(mount.engine, GroupedEngine)
    keys = mount.engine.storage_keys.get(mount.engine.entry_of(route).name, ())
    return PrefixView(RestrictedView(view, tuple(mount.prefix + key for key in keys)), mount.prefix)


def route_method(engine: Engine, route: Route, name: str) -> Handler:
    """Return the handler or the existence check ``name`` of a route. Calling it bypasses authorization."""
    if isinstance(engine, GroupedEngine):
        engine = engine._group_of(route)
    method: Handler = getattr(engine, name)
    return method


def route_group[Group: Engine](engine: Engine, group: type[Group]) -> Group:
    assert isinstance(engine, GroupedEngine)
    return cast(Group, engine._group_of(group.routes[0]))
