"""Finds engines, auth methods, stores and seals by entry point, and imports them on first use."""

from functools import cache, lru_cache
from importlib import import_module
from operator import attrgetter
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from ... import VAULT_VERSION
from ...common.errors import InvalidRequest
from .plugin_index import ENTRY_POINTS

if TYPE_CHECKING:
    from importlib.metadata import Distribution, EntryPoints

BUILTIN_VERSION = f"v{VAULT_VERSION}+builtin.vault"
"""The version that Vault shows for built-in plugins."""

_DISTRIBUTION = __name__.partition(".")[0]
GROUPS = {"secret": "caveau.engines", "auth": "caveau.auth", "storage": "caveau.storage", "seal": "caveau.seals",
          "audit": "caveau.audit", "database": "caveau.databases"}  # fmt: skip


class Builtin(NamedTuple):
    """One of Caveau's own entry points. It needs no ``importlib.metadata``, which is large and slow to import."""

    value: str
    dist: None = None

    def load(self) -> Any:
        module, _, attribute = self.value.partition(":")
        return attrgetter(attribute)(import_module(module))


class Plugin(Protocol):
    """A ``Builtin``, or the ``EntryPoint`` of another distribution."""

    @property
    def value(self) -> str: ...

    @property
    def dist(self) -> Distribution | None: ...

    def load(self) -> Any: ...


@lru_cache(maxsize=len(GROUPS))
def installed(kind: str) -> dict[str, Plugin]:
    """Return the installed entry points of one kind (secret, auth, storage, seal, audit or database), by name."""
    points: dict[str, Plugin] = {point.name: point for point in _entry_points(kind)}
    return points | {name: Builtin(value) for name, value in ENTRY_POINTS[GROUPS[kind]].items()}


def _entry_points(kind: str) -> EntryPoints:
    from importlib.metadata import entry_points

    return entry_points(group=GROUPS[kind])


def find(kind: str, name: str) -> Plugin | None:
    """Return the entry point for a name, or None if it is not installed. Built-in ones cannot be overridden.
    This blocks."""
    value = ENTRY_POINTS[GROUPS[kind]].get(name)
    return Builtin(value) if value else installed(kind).get(name)


def load(kind: str, name: str) -> Any:
    """Import and return a plugin's factory. Raises InvalidRequest if it is not installed."""
    point = find(kind, name)
    if point is None:
        raise InvalidRequest(f"plugin not found in the catalog: {name}")
    try:
        return point.load()
    except ImportError as error:
        raise InvalidRequest(f"{kind} plugin {name!r} cannot be loaded: {error}") from error


def is_builtin(point: Plugin) -> bool:
    return point.value.partition(".")[0] == _DISTRIBUTION


def version(point: Plugin) -> str:
    """Return the version of the plugin's distribution, in Vault's format."""
    if is_builtin(point):
        return BUILTIN_VERSION
    return f"v{(point.dist and _first_version(point.dist)) or '0.0.0'}"


@cache
def _first_version(package: Distribution) -> str:
    """An upgrade replaces the package's metadata, but not the code that the server has imported."""
    return package.version


def needs_restart(kind: str, name: str) -> bool:
    """Return whether a plugin's package was upgraded or removed while the server was running. This blocks."""
    point = find(kind, name)
    if point is None or is_builtin(point):
        return False
    current = [f"v{other.dist.version}" for other in _entry_points(kind).select(name=name) if other.dist]
    return version(point) not in current
